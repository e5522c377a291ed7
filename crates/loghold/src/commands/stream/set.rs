//! `loghold stream set`: stores settings of a stream, and asks first if they would remove rows.

use quantity::counted;
use reqwest::Method;
use streams::Setting;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::question::confirm_for;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::reports::settings::{SetReport, SettingReport};
use crate::terminal::output::print_object;

pub(super) fn run(
    name: &str,
    wanted: &[Setting],
    yes: bool,
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let (client, runtime) = (Client::new(server, settings)?, runtime()?);
    let ask = |switch: Option<&str>| -> Outcome<SetReport> {
        let query = wanted.iter().map(|setting| (setting.name(), setting.value()));
        let query: Vec<_> = query.chain(switch.map(|switch| (switch, "true"))).collect();
        runtime.block_on(client.ask(|| client.request(Method::PATCH, &[name], &query)))
    };
    let rows = if yes { 0 } else { ask(Some("dry-run"))?.rows_removed_max };
    if rows > 0 {
        let action = format!("remove up to {} of {name} for good", counted(rows, "row"));
        confirm_for(name, |_| action, server, settings)?;
    }
    let report = ask((yes || rows > 0).then_some("yes"))?;
    print_object(settings.format, &report, || {
        let removed = (report.rows_removed_max > 0)
            .then(|| ("removing", format!("up to {}", counted(report.rows_removed_max, "row"))));
        report.settings.iter().map(SettingReport::line).chain(removed).collect()
    })
}
