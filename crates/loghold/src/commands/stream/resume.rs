//! `loghold stream resume`: resumes a paused table.

use reqwest::Method;
use serde_json::Value;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::output::print_object;

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let response: Value =
        runtime()?.block_on(client.ask(|| client.request(Method::DELETE, &[name, "pause"], &[])))?;
    let was_paused = response.get("was_paused") == Some(&Value::Bool(true));
    if !was_paused {
        client.doubt_nothing_done("ended a pause");
    }
    let outcome = if was_paused { "resumed" } else { "not paused" };
    print_object(settings.format, &response, || vec![(outcome, name.to_owned())])
}
