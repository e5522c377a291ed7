//! `loghold streams`: lists the streams of a server.

use std::time::Duration;

use api::reports::table::{StreamRow, StreamsReport};
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_rows;
use quantity::{counted, show_bytes, show_duration};

use crate::client::ApiClient;

/// The headings of the table of streams.
pub const HEADINGS: [&str; 9] =
    ["STREAM", "TABLE", "ROWS", "RATE", "UNSEALED", "LAG", "SIZE", "MISFITS", "CONSUMERS"];

/// Prints one row for each stream of the server.
pub fn run(server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let StreamsReport { streams, .. } = current_thread_runtime()?.block_on(client.get(&[]))?;
    if streams.is_empty() {
        client.notes.note("there are no streams yet: `loghold append NAME FILE` creates one");
    }
    print_rows(settings.format, &HEADINGS, &streams, |stream| cells(stream).into())
}

/// Returns a stream's table row, in the order of [`HEADINGS`].
pub fn cells(row: &StreamRow) -> [String; 9] {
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
