//! `loghold stream set`: updates stream settings, and asks for confirmation if they would delete rows.

use api::reports::settings::{SetReport, SettingReport};
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_object;
use quantity::{counted, parse_age};
use reqwest::Method;
use streams::Setting;

use crate::client::ApiClient;
use crate::confirm::confirm_for_stream;
use crate::dependents::warn_of_expiring_views;

pub(crate) fn run(
    name: &str,
    changes: &[Setting],
    yes: bool,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let runtime = current_thread_runtime()?;
    let send = |flag: Option<&str>| -> CommandResult<SetReport> {
        let mut query: Vec<_> = changes.iter().map(|setting| (setting.name(), setting.value())).collect();
        if let Some(flag) = flag {
            query.push((flag, "true"));
        }
        runtime.block_on(client.fetch_json(|| client.stream_request(Method::PATCH, &[name], &query)))
    };

    if changes.iter().any(is_expiry_by_age) {
        client.notes.note(&format!(
            "expire counts from a record's arrival, not from a timestamp in the record. To remove rows by \
             event time, run `loghold stream erase {name} --where \"COLUMN < 'DATE'\"`"
        ));
    }
    if changes
        .iter()
        .any(|setting| setting.name() == "expire" && !["never", "default"].contains(&setting.value()))
    {
        runtime.block_on(warn_of_expiring_views(&client, name));
    }

    let rows = if yes { 0 } else { send(Some("dry-run"))?.rows_removed_max };
    if rows > 0 {
        let action = format!("permanently remove up to {} of {name}", counted(rows, "row"));
        confirm_for_stream(name, |_| action, server, settings)?;
    }

    let report = send((yes || rows > 0).then_some("yes"))?;
    print_object(settings.format, &report, || {
        let mut lines: Vec<_> = report.settings.iter().map(SettingReport::line).collect();
        if report.rows_removed_max > 0 {
            lines.push(("removing", format!("up to {}", counted(report.rows_removed_max, "row"))));
        }
        lines
    })
}

fn is_expiry_by_age(setting: &Setting) -> bool {
    setting.name() == "expire" && setting.value().split(',').any(|limit| parse_age(limit.trim()).is_ok())
}
