//! `loghold stream resume`: resumes a paused table.

use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_object;
use reqwest::Method;
use serde_json::Value;

use crate::client::ApiClient;

pub(crate) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let response: Value = current_thread_runtime()?
        .block_on(client.fetch_json(|| client.stream_request(Method::DELETE, &[name, "pause"], &[])))?;
    let was_paused = response.get("was_paused") == Some(&Value::Bool(true));
    if !was_paused {
        client.warn_if_retried("resumed the stream");
    }
    let outcome = if was_paused { "resumed" } else { "not paused" };
    print_object(settings.format, &response, || vec![(outcome, name.to_owned())])
}
