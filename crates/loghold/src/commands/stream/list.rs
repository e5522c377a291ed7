//! `loghold streams`: lists the streams of a server.

use std::time::Duration;

use quantity::{counted, show_bytes, show_duration};

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::commands::stream::client::ApiClient;
use crate::process::exit::{CommandResult, Exit};
use crate::process::runtime::current_thread_runtime;
use crate::reports::table::{StreamRow, StreamsReport};
use crate::terminal::output::print_rows;

pub(crate) const HEADINGS: [&str; 9] =
    ["STREAM", "TABLE", "ROWS", "RATE", "UNSEALED", "LAG", "SIZE", "MISFITS", "CONSUMERS"];

pub(crate) fn run(server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let StreamsReport { streams, .. } = current_thread_runtime()?.block_on(client.get(&[]))?;
    if streams.is_empty() {
        client.notes.note("there are no streams yet: `loghold append NAME FILE` creates one");
    }
    print_rows(settings.format, &HEADINGS, &streams, |stream| cells(stream).into())
}

/// Returns a stream's table row, in the order of [`HEADINGS`].
pub(crate) fn cells(row: &StreamRow) -> [String; 9] {
    let decimals = if row.rate > 0.0 && row.rate < 10.0 { 2 } else { 0 };
    [
        row.name.clone(),
        row.table.clone(),
        row.rows.map_or_else(|| "unknown".to_owned(), |rows| rows.to_string()),
        format!("{:.decimals$}/s", row.rate),
        row.unsealed.to_string(),
        row.lag_ms.map_or_else(|| "none".to_owned(), |lag| show_duration(Duration::from_millis(lag))),
        show_bytes(row.bytes),
        row.misfits.to_string(),
        consumers_cell(row),
    ]
}

fn consumers_cell(row: &StreamRow) -> String {
    let Some(slowest) = &row.slowest_consumer else { return "none".to_owned() };
    let behind = format!("{} is {} behind", slowest.name, counted(slowest.lag, "record"));
    match (row.consumer_count, slowest.lag) {
        (1, 0) => format!("{} is caught up", slowest.name),
        (1, _) => behind,
        (count, 0) => format!("{count} are caught up"),
        (count, _) => format!("{count}, of which {behind}"),
    }
}
