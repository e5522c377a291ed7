//! `loghold tail`: prints the last records of a stream, and optionally follows new ones.

use std::io::{self, IsTerminal, Write};

use api::reports::protocol::ProblemResponse;
use api::reports::stream::{LogReport, StreamReport};
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::stream::TailArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::process::stop_signal::Cancellation;
use cli::terminal::output::{OutputWriter, escape_control};
use quantity::counted;
use reqwest::{Method, Response};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::client::{ApiClient, RESPONSE_TIMEOUT, RETRY_DELAY};

const DEFAULT_LINES: u64 = 10;

struct Tail<'a> {
    arguments: &'a TailArguments,
    client: ApiClient,
    out: OutputWriter,
    /// Whether records go to a terminal, in which case their control characters are escaped.
    is_for_terminal: bool,
    /// The position of the last printed record. A reconnect resumes after it.
    position: Option<String>,
}

/// One line of the response: a record, or an error.
#[derive(Deserialize)]
struct ResponseLine {
    at: Option<String>,
    text: Option<String>,
    hex: Option<String>,
    problem: Option<ProblemResponse>,
}

/// Prints records until the last one, or with `--follow` until a signal stops the command.
pub fn run(arguments: &TailArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(&arguments.server, settings)?;
    let is_for_terminal = settings.format == OutputFormat::Table && io::stdout().is_terminal();
    let mut tail =
        Tail { arguments, client, out: OutputWriter::new(settings.format), is_for_terminal, position: None };
    let exit = run_until_stopped(current_thread_runtime()?, Cancellation::default(), tail.print_all())?;
    tail.out.finish()?;
    Ok(exit)
}

impl Tail<'_> {
    async fn print_all(&mut self) -> CommandResult<Exit> {
        let TailArguments { stream, follow, lines, consumer, .. } = self.arguments;
        let StreamReport { row, log: LogReport { first, next, consumers, .. }, .. } =
            self.client.get_stream(&stream.name).await?;
        let first = first.unwrap_or(next);
        let lines = lines.unwrap_or(if consumer.is_some() { u64::MAX } else { DEFAULT_LINES });
        let from = next.saturating_sub(lines).max(first);

        // An existing consumer must resume at its committed position, so the request omits the parameter `from`, which
        // would override it.
        let consumer_exists = consumers.iter().any(|existing| Some(&existing.name) == consumer.as_ref());
        let limit = (next - if consumer_exists { first } else { from }).to_string();
        let from = from.to_string();
        let mut query = vec![if *follow { ("follow", "true") } else { ("limit", limit.as_str()) }];
        if !consumer_exists {
            query.push(("from", from.as_str()));
        }
        if let Some(name) = consumer {
            query.push(("consumer", name.as_str()));
        }

        loop {
            let request = || {
                let request = self.client.stream_request(Method::GET, &[&stream.name, "records"], &query);
                match &self.position {
                    Some(position) => request.header("last-event-id", position),
                    None => request,
                }
            };
            let response = self.client.fetch_streaming(request).await?;
            let is_complete = self.print_response(response).await?;
            match (follow, is_complete) {
                (true, _) => tokio::time::sleep(RETRY_DELAY).await,
                (false, true) => {
                    // An existing consumer gets no record whenever it has caught up, which needs no explanation.
                    if self.position.is_none() && next > 1 && lines > 0 && !consumer_exists {
                        self.note_no_records(row.rows);
                    }
                    return Ok(Exit::Done);
                }
                (false, false) => {
                    return Err(CommandError::new(
                        Exit::Incomplete,
                        "the server's response ended before the last record",
                    ));
                }
            }
        }
    }

    fn note_no_records(&self, rows: Option<u64>) {
        let table = rows.map(|rows| format!("; the table has {} for `loghold query`", counted(rows, "row")));
        self.client.notes.note(&format!(
            "the log has no record to show, because the latest records are only for the table, or an erasure or log \
             retention removed them{}",
            table.unwrap_or_default()
        ));
    }

    /// Prints a streaming response, and returns whether it was complete. The server sends blank lines as keepalives, so
    /// a read timeout means that the connection is lost.
    async fn print_response(&mut self, mut response: Response) -> CommandResult<bool> {
        let mut pending = Vec::new();
        while let Ok(Ok(chunk)) = tokio::time::timeout(RESPONSE_TIMEOUT, response.chunk()).await {
            let Some(chunk) = chunk else { return Ok(pending.is_empty()) };
            let end = chunk.iter().rposition(|byte| *byte == b'\n').map(|end| pending.len() + end + 1);
            pending.extend_from_slice(&chunk);
            let Some(end) = end else { continue };
            let rest = pending.split_off(end);
            let before = self.position.clone();
            for line in pending.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                self.print_line(line)?;
            }
            pending = rest;
            self.out.flush()?;
            if self.position != before {
                self.commit().await?;
            }
        }
        Ok(false)
    }

    fn print_line(&mut self, line: &[u8]) -> CommandResult<()> {
        let parse_error = |error: serde_json::Error| self.client.unexpected_response(&error.to_string());
        let json: &RawValue = serde_json::from_slice(line).map_err(parse_error)?;
        let ResponseLine { at, text, hex, problem } = serde_json::from_slice(line).map_err(parse_error)?;
        if let Some(problem) = problem {
            // Trimmed or rolled-back records are not fatal: the server continues after them, as `tail` does when a file
            // is truncated.
            let is_gap = ["trimmed", "rolled_back"].contains(&problem.code.as_str());
            let failure = CommandError::from(problem);
            if !is_gap {
                return Err(failure);
            }
            self.client.notes.note(&failure.message);
            return Ok(());
        }

        let bytes = match text {
            Some(text) => text.into_bytes(),
            None => hex::decode(hex.unwrap_or_default())
                .map_err(|error| self.client.unexpected_response(&error.to_string()))?,
        };

        let text = |out: &mut dyn Write, _| {
            if self.is_for_terminal {
                return writeln!(out, "{}", escape_control(&String::from_utf8_lossy(&bytes)));
            }
            out.write_all(&bytes)?;
            out.write_all(b"\n")
        };
        self.out.write(|| json, text)?;
        self.position = at;
        Ok(())
    }

    /// Commits the consumer's position after the flushed records. Delivery is at least once: after a crash before the
    /// commit, those records are printed again.
    async fn commit(&self) -> CommandResult<()> {
        let Some(consumer) = &self.arguments.consumer else { return Ok(()) };
        let Some(at) = &self.position else { return Ok(()) };
        let path = [self.arguments.stream.name.as_str(), "consumers", consumer];
        let request =
            || self.client.stream_request(Method::PUT, &path, &[("position", at)]).timeout(RESPONSE_TIMEOUT);
        self.client.fetch_json::<IgnoredAny>(request).await?;
        Ok(())
    }
}
