//! `loghold stream rm`: removes a stream with its records and its table. `loghold stream rm-consumer` removes
//! one of its consumers.

use quantity::counted;
use reqwest::Method;
use serde_json::Value;

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::question::confirm_for;
use crate::commands::stream::report::Stream;
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::output::print_object;

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let removed: Value = runtime()?.block_on(client.ask(|| client.request(Method::DELETE, &[name], &[])))?;
    client.notes.say("backups keep their copies, and so do machines that keep chunks of its store");
    print_object(settings.format, &removed, || vec![("removed", name.to_owned())])
}

/// Asks the user first. Without a terminal there is nobody to ask, so nothing is removed.
pub(super) fn run_if_confirmed(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let action = |Stream { row, .. }: &Stream| {
        let rows = row.rows.map_or_else(|| "all its rows".to_owned(), |rows| counted(rows, "row"));
        format!("remove the stream {name} and the table {} with {rows} for good", row.table)
    };
    confirm_for(name, action, server, settings)?;
    run(name, server, settings)
}

pub(super) fn consumer(
    stream: &str,
    name: &str,
    server: &ServerArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let request = || client.request(Method::DELETE, &[stream, "consumers", name], &[]);
    let left: Value = runtime()?.block_on(client.ask(request))?;
    print_object(settings.format, &left, || vec![("removed", format!("the consumer {name} of {stream}"))])
}
