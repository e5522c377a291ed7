//! `loghold tail`: prints the last records of a stream, and those that follow.

use std::io::{self, IsTerminal, Write};

use reqwest::{Method, Response};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::args::OutputFormat;
use crate::args::settings::Settings;
use crate::args::stream::TailArguments;
use crate::commands::stream::client::{ANSWER_MAX, Client, PAUSE};
use crate::commands::stream::report;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{run_until_stopped, runtime};
use crate::process::stop_signal::Until;
use crate::reports::protocol::Refusal;
use crate::terminal::output::{Stream, plain};

const LINES: u64 = 10;

struct Tail<'a> {
    arguments: &'a TailArguments,
    client: Client,
    out: Stream,
    /// Whether a person reads the records, whose terminal they must not steer.
    is_for_terminal: bool,
    /// The place of the last record that was printed.
    at: Option<String>,
}

/// A line of the answer: a record, or a problem in the place of records.
#[derive(Deserialize)]
struct Line {
    at: Option<String>,
    text: Option<String>,
    hex: Option<String>,
    problem: Option<Refusal>,
}

pub(crate) fn run(arguments: &TailArguments, settings: &Settings) -> Outcome<Exit> {
    let client = Client::new(&arguments.server, settings)?;
    let is_for_terminal = settings.format == OutputFormat::Table && io::stdout().is_terminal();
    let mut tail = Tail { arguments, client, out: Stream::new(settings.format), is_for_terminal, at: None };
    let exit = run_until_stopped(runtime()?, Until::default(), tail.print_all())?;
    tail.out.end().map(|()| exit)
}

impl Tail<'_> {
    async fn print_all(&mut self) -> Outcome<Exit> {
        let TailArguments { stream, follow, lines, consumer, .. } = self.arguments;
        let report::Stream { first, next, consumers, .. } = self.client.get(&[&stream.name]).await?;
        let first = first.unwrap_or(next);
        let lines = lines.unwrap_or(if consumer.is_some() { u64::MAX } else { LINES });
        let from = next.saturating_sub(lines).max(first);
        // A consumer that exists begins at its own position, which `from` would override.
        let is_known = consumers.iter().any(|known| Some(&known.name) == consumer.as_ref());
        let (limit, from) = ((next - if is_known { first } else { from }).to_string(), from.to_string());
        let mut query = vec![if *follow { ("follow", "true") } else { ("limit", limit.as_str()) }];
        query.extend((!is_known).then_some(("from", from.as_str())));
        query.extend(consumer.as_deref().map(|name| ("consumer", name)));
        loop {
            let request = || {
                let request = self.client.request(Method::GET, &[&stream.name, "records"], &query);
                self.at.iter().fold(request, |request, at| request.header("last-event-id", at))
            };
            let answer = self.client.open(request).await?;
            let is_whole = self.print_answer(answer).await?;
            match (follow, is_whole) {
                (true, _) => tokio::time::sleep(PAUSE).await,
                (false, true) => return Ok(Exit::Done),
                (false, false) => {
                    return Err(Failure::new(
                        Exit::Incomplete,
                        "the daemon's answer ended before its last record",
                    ));
                }
            }
        }
    }

    /// Returns whether the answer came to its end. The daemon sends a blank line while there are no records, so
    /// a long silence means that the connection is lost.
    async fn print_answer(&mut self, mut answer: Response) -> Outcome<bool> {
        let mut pending = Vec::new();
        while let Ok(Ok(chunk)) = tokio::time::timeout(ANSWER_MAX, answer.chunk()).await {
            let Some(chunk) = chunk else { return Ok(pending.is_empty()) };
            let end = chunk.iter().rposition(|byte| *byte == b'\n').map(|end| pending.len() + end + 1);
            pending.extend_from_slice(&chunk);
            let Some(end) = end else { continue };
            let (rest, before) = (pending.split_off(end), self.at.clone());
            let lines = pending.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
            lines.into_iter().try_for_each(|line| self.print_line(line))?;
            pending = rest;
            self.out.flush()?;
            if self.at != before {
                self.commit().await?;
            }
        }
        Ok(false)
    }

    fn print_line(&mut self, line: &[u8]) -> Outcome<()> {
        let foreign = |error: serde_json::Error| self.client.foreign(&error.to_string());
        let whole: &RawValue = serde_json::from_slice(line).map_err(foreign)?;
        let Line { at, text, hex, problem } = serde_json::from_slice(line).map_err(foreign)?;
        if let Some(problem) = problem {
            // The daemon goes on after records that were trimmed or rolled back, as `tail` does with a file.
            let is_gap = ["trimmed", "rolled_back"].contains(&problem.code.as_str());
            let failure = Failure::from(problem);
            return is_gap.then(|| self.client.notes.say(&failure.message)).ok_or(failure);
        }
        let bytes = text.map_or_else(|| hex::decode(hex.unwrap_or_default()), |text| Ok(text.into_bytes()));
        let bytes = bytes.map_err(|error| self.client.foreign(&error.to_string()))?;
        let text = |out: &mut dyn Write, _| {
            if self.is_for_terminal {
                return writeln!(out, "{}", plain(&String::from_utf8_lossy(&bytes)));
            }
            out.write_all(&bytes)?;
            out.write_all(b"\n")
        };
        self.out.write(|| whole, text)?;
        self.at = at;
        Ok(())
    }

    /// Moves the consumer behind what was flushed. After a crash before this, those records are printed again.
    async fn commit(&self) -> Outcome<()> {
        let (Some(consumer), Some(at)) = (&self.arguments.consumer, &self.at) else { return Ok(()) };
        let path = [self.arguments.stream.name.as_str(), "consumers", consumer];
        let request = || self.client.request(Method::PUT, &path, &[("position", at)]).timeout(ANSWER_MAX);
        self.client.ask(request).await.map(|IgnoredAny| ())
    }
}
