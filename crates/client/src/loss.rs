//! `loghold stream accept-loss`: acknowledges that data in a stream's store is permanently lost.

use api::reports::loss::LossReport;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use reqwest::Method;

use crate::client::ApiClient;

pub(crate) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    request_loss(&Method::DELETE, name, server, settings)?.print(settings.format)
}

pub(crate) fn run_if_confirmed(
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
