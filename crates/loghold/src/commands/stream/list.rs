//! `loghold streams`: lists the streams of a daemon.

use std::time::Duration;

use quantity::{show_bytes, show_duration};

use crate::args::stream::ServerArguments;
use crate::commands::stream::client::Client;
use crate::commands::stream::report::{Listing, Row};
use crate::exit::{Exit, Outcome};
use crate::output::print_rows;
use crate::runtime::runtime;
use crate::settings::Settings;

const HEADINGS: [&str; 7] = ["STREAM", "TABLE", "ROWS", "RATE", "UNSEALED", "LAG", "SIZE"];

pub(crate) fn run(server: &ServerArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(server, settings)?;
    let Listing { streams, .. } = runtime()?.block_on(client.get(&[]))?;
    if streams.is_empty() {
        client.notes.say("there is no stream yet: `loghold append NAME FILE` makes one");
    }
    print_rows(settings.format, &HEADINGS, &streams, |stream| cells(&stream.known).into())
}

/// Returns the cells below [`HEADINGS`].
pub(super) fn cells(row: &Row) -> [String; 7] {
    let decimals = if row.rate > 0.0 && row.rate < 10.0 { 2 } else { 0 };
    [
        row.name.clone(),
        row.table.clone(),
        row.rows.map_or_else(|| "unknown".to_owned(), |rows| rows.to_string()),
        format!("{:.decimals$}/s", row.rate),
        row.unsealed.to_string(),
        row.lag_ms.map_or_else(|| "none".to_owned(), |lag| show_duration(Duration::from_millis(lag))),
        show_bytes(row.bytes),
    ]
}
