//! `loghold query`: has the daemon answer SQL, and prints the rows.

use std::io::{IsTerminal, stdin, stdout};
use std::path::Path;

use query_wire::{Format, Heading};
use reqwest::Method;
use reqwest::header::ACCEPT;

use crate::args::settings::Settings;
use crate::args::stream::QueryArguments;
use crate::args::{Output, OutputFormat};
use crate::commands::stream::client::Client;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::read_text;
use crate::process::runtime::runtime;
use crate::reports::query::{BROKEN_OFF, media_type};
use crate::terminal::output::{print, print_rows};

const SQL_BYTES_MAX: usize = 1 << 20;

/// So many of the last bytes of an answer have the reason why it has broken off.
const REASON_BYTES_MAX: usize = 4096;

type Row = Vec<Option<String>>;

pub(crate) fn run(arguments: &QueryArguments, settings: &Settings) -> Outcome<Exit> {
    let sql = match arguments.sql.as_deref() {
        None if stdin().is_terminal() => {
            return Err(Failure::usage("no query is given").hint("try `loghold query 'SHOW TABLES'`"));
        }
        None | Some("-") => String::from_utf8(read_text(Path::new("-"), SQL_BYTES_MAX)?)
            .map_err(|_| Failure::usage("the query is not UTF-8"))?,
        Some(sql) => sql.to_owned(),
    };
    let client = Client::new(&arguments.server, settings)?;
    let format = match (settings.given.output, settings.format) {
        (Output::Parquet, _) if stdout().is_terminal() => {
            return Err(Failure::usage("Parquet is no text").hint("add > FILE.parquet"));
        }
        (Output::Parquet, _) => Format::Parquet,
        (Output::Csv, _) => Format::Csv,
        (_, OutputFormat::Json) => Format::Json,
        (_, OutputFormat::Jsonl) => Format::Lines,
        (_, format) => return print_cells(format, runtime()?.block_on(cells(&client, &sql))?),
    };
    runtime()?.block_on(ask(&client, &sql, format, |piece| print(|out| out.write_all(piece)).map(drop)))?;
    Ok(Exit::Done)
}

fn print_cells(format: OutputFormat, (headings, rows): (Vec<Heading>, Vec<Row>)) -> Outcome<Exit> {
    let texts = |row: &Row, null: &str| {
        row.iter().map(|cell| cell.as_deref().unwrap_or(null).to_owned()).collect::<Vec<_>>()
    };
    if format == OutputFormat::Raw {
        return print(|out| rows.iter().try_for_each(|row| writeln!(out, "{}", texts(row, "").join("\t"))));
    }
    let names: Vec<&str> = headings.iter().map(|heading| heading.name.as_str()).collect();
    print_rows(format, &names, &rows, |row| texts(row, "NULL"))
}

/// Returns the whole answer as texts.
pub(super) async fn cells(client: &Client, sql: &str) -> Outcome<(Vec<Heading>, Vec<Row>)> {
    let mut answer = Vec::new();
    let keep = |piece: &[u8]| {
        answer.extend_from_slice(piece);
        Ok(())
    };
    ask(client, sql, Format::Cells, keep).await?;
    let foreign = |error: serde_json::Error| client.foreign(&error.to_string());
    let mut lines = answer.split_inclusive(|byte| *byte == b'\n');
    let headings = serde_json::from_slice(lines.next().unwrap_or_default()).map_err(foreign)?;
    Ok((headings, lines.map(serde_json::from_slice).collect::<Result<_, _>>().map_err(foreign)?))
}

pub(super) async fn ask(
    client: &Client,
    sql: &str,
    format: Format,
    mut take: impl FnMut(&[u8]) -> Outcome<()>,
) -> Outcome<()> {
    let body = serde_json::json!({ "sql": sql }).to_string();
    let request = || {
        client
            .request_in_api(Method::POST, &["query"], &[])
            .header(ACCEPT, media_type(format))
            .body(body.clone())
    };
    let (mut answer, mut last) = (client.open(request).await?, Vec::new());
    let is_whole = loop {
        let piece = match answer.chunk().await {
            Ok(Some(piece)) => piece,
            end => break end.is_ok(),
        };
        take(&piece)?;
        last.extend_from_slice(&piece);
        last.drain(..last.len().saturating_sub(REASON_BYTES_MAX));
    };
    // A value may have the same words, but its quote is closed. Only the binary format could end otherwise.
    let last = String::from_utf8_lossy(&last);
    let reason = last
        .rsplit_once(BROKEN_OFF)
        .map(|(_, reason)| reason)
        .filter(|reason| !reason.contains('"') && !reason.ends_with("PAR1"));
    match reason.or((!is_whole).then_some("the connection was lost")) {
        Some(reason) => Err(Failure::new(Exit::Incomplete, format!("the answer is incomplete: {reason}"))),
        None => Ok(()),
    }
}
