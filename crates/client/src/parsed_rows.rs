//! Shows what a pin that parses text has made of the newest rows, so that a wrong pattern is noticed at once.

use api::reports::stream::StreamReport;
use cli::args::OutputFormat;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::{print, print_rows};
use reqwest::Method;
use serde::Deserialize;

use crate::client::{ApiClient, RESPONSE_TIMEOUT};

const SHOWN_ROWS: usize = 3;

/// The column of the strings that do not match.
const TEXT: &str = "_text";

#[derive(Debug, Deserialize)]
pub(crate) struct NewestRows {
    columns: Vec<String>,
    rows: Vec<Vec<Option<String>>>,
}

impl NewestRows {
    /// Errors are ignored, because the pin is already set.
    pub(crate) async fn fetch(client: &ApiClient, stream: &str) -> Option<NewestRows> {
        let request = client.stream_request(Method::GET, &[stream, "rows"], &[("limit", "100")]);
        let response = request.timeout(RESPONSE_TIMEOUT).send().await.ok()?;
        serde_json::from_slice(&response.bytes().await.ok()?).ok()
    }

    /// Prints the last values that the pin of `path` has matched, or their fields.
    pub(crate) fn print(&self, stream: &StreamReport, path: &str) -> CommandResult<Exit> {
        let parent =
            stream.columns.iter().find(|column| column.path == path).map_or(path, |column| &column.name);
        let prefix = if path == TEXT { String::new() } else { format!("{parent}.") };
        let is_field = |name: &str| {
            ((name == parent && path != TEXT)
                || name.strip_prefix(&prefix).is_some_and(|field| field != TEXT))
                && stream.columns.iter().any(|column| column.name == name)
        };
        let mut fields: Vec<(usize, &str)> =
            self.columns.iter().map(String::as_str).enumerate().filter(|(_, name)| is_field(name)).collect();
        let has_value = |row: &[Option<String>], at: usize| row.get(at).is_some_and(Option::is_some);
        let is_parsed = |row: &&Vec<Option<String>>| fields.iter().any(|(at, _)| has_value(row, *at));
        let mut rows: Vec<_> = self.rows.iter().filter(is_parsed).take(SHOWN_ROWS).collect();
        if rows.is_empty() {
            return Ok(Exit::Done);
        }
        rows.reverse();
        fields.retain(|(at, _)| rows.iter().any(|row| has_value(row, *at)));
        let headings: Vec<&str> = fields.iter().map(|(_, name)| *name).collect();
        print(|out| writeln!(out, "\nThe last parsed rows:"))?;
        print_rows(OutputFormat::Table, &headings, &rows, |row| {
            fields.iter().map(|(at, _)| row.get(*at).cloned().flatten().unwrap_or_default()).collect()
        })
    }
}
