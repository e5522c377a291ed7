//! `loghold stream rm`: removes a stream with its records and its table.

use std::io::{self, IsTerminal};

use quantity::counted;
use reqwest::Method;
use serde_json::Value;

use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::report::Row;
use crate::exit::{Exit, Failure, Outcome};
use crate::output::{plain, print_message, print_object};
use crate::runtime::runtime;
use crate::settings::Settings;

pub(super) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let removed: Value = runtime()?.block_on(client.ask(|| client.request(Method::DELETE, &[name], &[])))?;
    print_object(settings.format, &removed, || vec![("removed", name.to_owned())])
}

/// Asks the user first. Without a terminal there is nobody to ask, so nothing is removed.
pub(super) fn run_if_confirmed(name: &str, server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let row: Row = runtime()?.block_on(Client::new(server, settings)?.get(&[name]))?;
    let rows = row.rows.map_or_else(|| "all its rows".to_owned(), |rows| counted(rows, "row"));
    let what = format!("the stream {name} and the table {} with {rows}", row.table);
    if !io::stdin().is_terminal() {
        return Err(Failure::usage(format!("this would remove {what} for good")).hint("add --yes to do so"));
    }
    print_message(&format!("Remove {} for good? [y/N]", plain(&what)));
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Failure::io("reading the answer", &error))?;
    if !matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        return Err(Failure::new(Exit::Error, "nothing was removed"));
    }
    run(name, server, settings)
}
