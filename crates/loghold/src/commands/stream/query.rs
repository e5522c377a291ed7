//! `loghold query`: runs a SQL query on the server, and prints the rows.

use std::io::{IsTerminal, stdin, stdout};
use std::path::Path;

use query_wire::{Format, ResultColumn};
use reqwest::Method;
use reqwest::header::ACCEPT;

use crate::args::settings::Settings;
use crate::args::stream::QueryArguments;
use crate::args::{Output, OutputFormat};
use crate::commands::stream::client::ApiClient;
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::input::read_text;
use crate::process::runtime::current_thread_runtime;
use crate::reports::query::{ABORT_MARKER, media_type};
use crate::terminal::output::{print, print_rows};

const SQL_BYTES_MAX: usize = 1 << 20;

/// How many trailing bytes of a response are searched for the error message of an aborted query.
const TRAILER_BYTES_MAX: usize = 4096;

type Row = Vec<Option<String>>;

pub(crate) fn run(arguments: &QueryArguments, settings: &Settings) -> CommandResult<Exit> {
    let sql = match arguments.sql.as_deref() {
        None if stdin().is_terminal() => {
            return Err(CommandError::usage("no query is given").hint("try `loghold query 'SHOW TABLES'`"));
        }
        None | Some("-") => String::from_utf8(read_text(Path::new("-"), SQL_BYTES_MAX)?)
            .map_err(|_| CommandError::usage("the query is not UTF-8"))?,
        Some(sql) => sql.to_owned(),
    };
    let client = ApiClient::new(&arguments.server, settings)?;
    let format = match (settings.global.output, settings.format) {
        (Output::Parquet, _) if stdout().is_terminal() => {
            return Err(CommandError::usage("Parquet is no text").hint("add > FILE.parquet"));
        }
        (Output::Parquet, _) => Format::Parquet,
        (Output::Csv, _) => Format::Csv,
        (_, OutputFormat::Json) => Format::Json,
        (_, OutputFormat::Jsonl) => Format::Lines,
        (_, format) => {
            let (headings, rows) = current_thread_runtime()?.block_on(query_rows(&client, &sql))?;
            return print_cells(format, &headings, &rows);
        }
    };
    current_thread_runtime()?
        .block_on(stream_query(&client, &sql, format, |bytes| print(|out| out.write_all(bytes)).map(drop)))?;
    Ok(Exit::Done)
}

fn print_cells(format: OutputFormat, headings: &[ResultColumn], rows: &[Row]) -> CommandResult<Exit> {
    let to_strings = |row: &Row, null: &str| {
        row.iter().map(|cell| cell.as_deref().unwrap_or(null).to_owned()).collect::<Vec<_>>()
    };
    if format == OutputFormat::Raw {
        return print(|out| {
            rows.iter().try_for_each(|row| writeln!(out, "{}", to_strings(row, "").join("\t")))
        });
    }
    let names: Vec<&str> = headings.iter().map(|heading| heading.name.as_str()).collect();
    print_rows(format, &names, rows, |row| to_strings(row, "NULL"))
}

/// Runs a query, and returns its columns and all rows, with each value as a string.
pub(super) async fn query_rows(
    client: &ApiClient,
    sql: &str,
) -> CommandResult<(Vec<ResultColumn>, Vec<Row>)> {
    let mut response = Vec::new();
    let collect = |bytes: &[u8]| {
        response.extend_from_slice(bytes);
        Ok(())
    };
    stream_query(client, sql, Format::Cells, collect).await?;
    let parse_error = |error: serde_json::Error| client.unexpected_response(&error.to_string());
    let mut lines = response.split_inclusive(|byte| *byte == b'\n');
    let headings = serde_json::from_slice(lines.next().unwrap_or_default()).map_err(parse_error)?;
    Ok((headings, lines.map(serde_json::from_slice).collect::<Result<_, _>>().map_err(parse_error)?))
}

/// Runs a query, and streams the response body to `on_bytes`. Fails if the response is incomplete.
pub(super) async fn stream_query(
    client: &ApiClient,
    sql: &str,
    format: Format,
    mut on_bytes: impl FnMut(&[u8]) -> CommandResult<()>,
) -> CommandResult<()> {
    let body = serde_json::json!({ "sql": sql }).to_string();
    let request = || {
        client
            .api_request(Method::POST, &["query"], &[])
            .header(ACCEPT, media_type(format))
            .body(body.clone())
    };
    let mut response = client.fetch_streaming(request).await?;
    let mut trailer = Vec::new();
    let is_complete = loop {
        let bytes = match response.chunk().await {
            Ok(Some(bytes)) => bytes,
            end => break end.is_ok(),
        };
        on_bytes(&bytes)?;
        trailer.extend_from_slice(&bytes);
        trailer.drain(..trailer.len().saturating_sub(TRAILER_BYTES_MAX));
    };
    // The server reports an error in mid-response by appending `ABORT_MARKER` and the reason. A value may contain the
    // same text, but is then followed by a closing quote or, in Parquet, by the final `PAR1` magic.
    let trailer = String::from_utf8_lossy(&trailer);
    let reason = trailer
        .rsplit_once(ABORT_MARKER)
        .map(|(_, reason)| reason)
        .filter(|reason| !reason.contains('"') && !reason.ends_with("PAR1"));
    let reason = match reason {
        Some(reason) => reason,
        None if is_complete => return Ok(()),
        None => "the connection was lost",
    };
    Err(CommandError::new(Exit::Incomplete, format!("the answer is incomplete: {reason}")))
}
