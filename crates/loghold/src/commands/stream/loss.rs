//! `loghold stream accept-loss`: acknowledges that data in a stream's store is permanently lost.

use reqwest::Method;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::reports::loss::LossReport;

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    ask(&Method::DELETE, name, server, settings)?.print(settings.format)
}

pub(super) fn run_if_confirmed(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let find_loss = || ask(&Method::GET, name, server, settings);
    let report = find_loss()?;
    if report.is_empty() {
        return report.print(settings.format);
    }
    report.confirm(find_loss)?;
    run(name, server, settings)
}

fn ask(method: &Method, name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<LossReport> {
    let client = Client::new(server, settings)?;
    runtime()?.block_on(client.ask(|| client.request(method.clone(), &[name, "loss"], &[])))
}
