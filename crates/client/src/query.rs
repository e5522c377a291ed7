//! `loghold query`: runs a SQL query on the server, and prints the rows.

use std::io::{IsTerminal, stdout};
use std::path::Path;
use std::time::Duration;

use api::reports::query::{ABORT_MARKER, media_type};
use bytes::Bytes;
use cli::args::settings::Settings;
use cli::args::stream::QueryArguments;
use cli::args::{Output, OutputFormat};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::read_text;
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print;
use cli::terminal::result::ResultPrinter;
use cli::terminal::table::Row;
use query_wire::{Format, ResultColumn};
use reqwest::header::ACCEPT;
use reqwest::{Method, Response};
use serde::de::DeserializeOwned;
use tokio::time::{MissedTickBehavior, interval};

use crate::client::ApiClient;

const SQL_BYTES_MAX: usize = 1 << 20;

/// How many trailing bytes of a response are searched for the error message of an aborted query.
const TRAILER_BYTES_MAX: usize = 4096;

/// How long rows wait for the rest of their batch before they are printed.
const FLUSH_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the query in `arguments`, or the one on stdin if none is given, and prints its result.
pub fn run(arguments: &QueryArguments, settings: &Settings) -> CommandResult<Exit> {
    let sql = match arguments.sql.as_deref() {
        None | Some("-") => String::from_utf8(read_text(Path::new("-"), SQL_BYTES_MAX)?)
            .map_err(|_| CommandError::usage("the query is not UTF-8"))?,
        Some(sql) => sql.to_owned(),
    };
    let mut client = ApiClient::new(&arguments.server, settings)?;
    client.bypasses_cache = arguments.no_cache;
    current_thread_runtime()?.block_on(print_query(&client, &sql, settings))?;
    Ok(Exit::Done)
}

/// Runs a query, and prints its result in the chosen format. Dropping the future cancels the query.
pub(crate) async fn print_query(client: &ApiClient, sql: &str, settings: &Settings) -> CommandResult<()> {
    let format = match (settings.global.output, settings.format) {
        (Output::Parquet, _) if stdout().is_terminal() => {
            return Err(CommandError::usage("cannot write Parquet to a terminal").hint("add > FILE.parquet"));
        }
        (Output::Parquet, _) => Format::Parquet,
        (Output::Csv, _) => Format::Csv,
        (Output::Sheet, _) => Format::Sheet,
        (_, OutputFormat::Json) => Format::Json,
        (_, OutputFormat::Jsonl) => Format::Lines,
        (output, _) => return print_text(client, sql, output).await,
    };
    stream_query(client, sql, format, |bytes| print(|out| out.write_all(bytes)).map(drop)).await
}

/// Runs a query, and prints it in one of the formats that the command renders itself.
async fn print_text(client: &ApiClient, sql: &str, output: Output) -> CommandResult<()> {
    let mut reader = RowReader::open(client, sql).await?;
    let mut printer = ResultPrinter::new(output, &reader.columns, &client.notes);
    let mut flush_timer = interval(FLUSH_INTERVAL);
    flush_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    flush_timer.reset();
    loop {
        tokio::select! {
            biased;
            row = reader.next_row() => match row {
                Ok(Some(row)) => printer.push(row)?,
                Ok(None) => return printer.finish(),
                Err(failure) => return printer.flush().and(Err(failure)),
            },
            _ = flush_timer.tick() => printer.flush()?,
        }
    }
}

/// Runs a query with a small result, and returns its columns and all rows, with each value as a string.
pub(crate) async fn query_rows(
    client: &ApiClient,
    sql: &str,
) -> CommandResult<(Vec<ResultColumn>, Vec<Row>)> {
    let mut reader = RowReader::open(client, sql).await?;
    let mut rows = Vec::new();
    while let Some(row) = reader.next_row().await? {
        rows.push(row);
    }
    Ok((reader.columns, rows))
}

/// Runs a query, and streams the response body to `on_bytes`. Fails if the response is incomplete.
pub(crate) async fn stream_query(
    client: &ApiClient,
    sql: &str,
    format: Format,
    mut on_bytes: impl FnMut(&[u8]) -> CommandResult<()>,
) -> CommandResult<()> {
    let mut response = QueryResponse::open(client, sql, format).await?;
    while let Some(bytes) = response.next_piece().await? {
        on_bytes(&bytes)?;
    }
    Ok(())
}

/// Decodes a response in [`Format::Cells`].
struct RowReader<'a> {
    client: &'a ApiClient,
    response: QueryResponse,
    columns: Vec<ResultColumn>,
    /// The part of the last piece that is not decoded yet, and the start of a line from the pieces before it.
    piece: Bytes,
    line: Vec<u8>,
    /// Why a line could not be decoded. It is reported only if the response is complete, because an aborted one ends
    /// in such lines.
    parse_error: Option<String>,
}

impl<'a> RowReader<'a> {
    async fn open(client: &'a ApiClient, sql: &str) -> CommandResult<RowReader<'a>> {
        let response = QueryResponse::open(client, sql, Format::Cells).await?;
        let mut reader = RowReader {
            client,
            response,
            columns: Vec::new(),
            piece: Bytes::new(),
            line: Vec::new(),
            parse_error: None,
        };
        reader.columns =
            reader.next_line().await?.ok_or_else(|| client.unexpected_response("the response is empty"))?;
        Ok(reader)
    }

    /// This is cancel safe.
    async fn next_row(&mut self) -> CommandResult<Option<Row>> {
        self.next_line().await
    }

    async fn next_line<T: DeserializeOwned>(&mut self) -> CommandResult<Option<T>> {
        loop {
            if self.parse_error.is_none() {
                let end = self.piece.iter().position(|byte| *byte == b'\n');
                self.line
                    .extend_from_slice(&self.piece.split_to(end.map_or(self.piece.len(), |end| end + 1)));
                if end.is_some() {
                    match serde_json::from_slice(&std::mem::take(&mut self.line)) {
                        Ok(value) => return Ok(Some(value)),
                        Err(error) => self.parse_error = Some(error.to_string()),
                    }
                }
            }
            let Some(piece) = self.response.next_piece().await? else { break };
            self.piece = piece;
        }
        match &self.parse_error {
            Some(error) => Err(self.client.unexpected_response(error)),
            None if self.line.is_empty() => Ok(None),
            None => Err(self.client.unexpected_response("the response ends in the middle of a line")),
        }
    }
}

/// The body of a query's response. Dropping it closes the connection, which cancels the query.
struct QueryResponse {
    response: Response,
    /// The last bytes so far.
    trailer: Vec<u8>,
}

impl QueryResponse {
    async fn open(client: &ApiClient, sql: &str, format: Format) -> CommandResult<QueryResponse> {
        let body = serde_json::json!({ "sql": sql }).to_string();
        let parameters: &[_] = if client.bypasses_cache { &[("cache", "false")] } else { &[] };
        let request = || {
            client
                .api_request(Method::POST, &["query"], parameters)
                .header(ACCEPT, media_type(format))
                .body(body.clone())
        };
        Ok(QueryResponse { response: client.fetch_streaming(request).await?, trailer: Vec::new() })
    }

    /// Returns the next bytes, or `None` at the end. Fails there if the response is incomplete. This is cancel safe.
    async fn next_piece(&mut self) -> CommandResult<Option<Bytes>> {
        // Printing blocks the runtime, which would otherwise not notice a signal while the server is ahead.
        tokio::task::yield_now().await;
        let is_complete = match self.response.chunk().await {
            Ok(Some(bytes)) => {
                self.trailer.extend_from_slice(&bytes);
                self.trailer.drain(..self.trailer.len().saturating_sub(TRAILER_BYTES_MAX));
                return Ok(Some(bytes));
            }
            end => end.is_ok(),
        };
        // The server reports an error in mid-response by appending `ABORT_MARKER` and the reason. A value may contain the
        // same text, but is then followed by a closing quote or, in Parquet, by the final `PAR1` magic.
        let trailer = String::from_utf8_lossy(&self.trailer);
        let reason = trailer
            .rsplit_once(ABORT_MARKER)
            .map(|(_, reason)| reason)
            .filter(|reason| !reason.contains('"') && !reason.ends_with("PAR1"));
        let reason = match reason {
            Some(reason) => reason,
            None if is_complete => return Ok(None),
            None => "the connection was lost",
        };
        Err(CommandError::new(Exit::Incomplete, format!("the result is incomplete: {reason}")))
    }
}
