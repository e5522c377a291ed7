//! `loghold stream accept-loss`: acknowledges that data in a stream's store is permanently lost.

use reqwest::Method;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::ApiClient;
use crate::process::exit::{CommandResult, Exit};
use crate::process::runtime::current_thread_runtime;
use crate::reports::loss::LossReport;

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    request_loss(&Method::DELETE, name, server, settings)?.print(settings.format)
}

pub(super) fn run_if_confirmed(
    name: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let find_loss = || request_loss(&Method::GET, name, server, settings);
    let report = find_loss()?;
    if report.is_empty() {
        return report.print(settings.format);
    }
    report.confirm(find_loss)?;
    run(name, server, settings)
}

fn request_loss(
    method: &Method,
    name: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> CommandResult<LossReport> {
    let client = ApiClient::new(server, settings)?;
    current_thread_runtime()?
        .block_on(client.fetch_json(|| client.stream_request(method.clone(), &[name, "loss"], &[])))
}
