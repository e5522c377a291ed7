//! Informational messages for the user, as opposed to a command's results and errors.

use std::collections::HashMap;
use std::io::{self, IsTerminal, Write, stderr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use serde_json::Map;

use crate::args::settings::Settings;
use crate::process::exit::CommandError;
use crate::terminal::ipc::{OperationMessage, OperationRequest, ResponseWriter};
use crate::terminal::output::{json_line, json_logs_enabled, note_line, print_error, print_message};

/// A suppressed message is printed again after this time.
const REPEAT_INTERVAL: Duration = Duration::from_hours(1);

/// Prints informational messages. It knows the verbosity and the destination, which is usually stderr.
#[derive(Debug, Clone)]
pub struct Notes {
    is_quiet: bool,
    is_verbose: bool,
    destination: Destination,
    /// When each recent message was printed, if repetitions are suppressed.
    printed: Option<Arc<Mutex<HashMap<String, Duration>>>>,
}

#[derive(Debug, Clone)]
enum Destination {
    Stderr,
    /// Messages go to the server's log. In JSON format, each line names the job (a command that runs inside the server)
    /// that wrote it.
    ServerLog(Arc<str>),
    /// Messages go to the CLI process on whose behalf the server runs an operation.
    Client(ResponseWriter),
}

impl Notes {
    /// Returns an instance that prints to stderr, and follows `--quiet` and `--verbose`.
    pub fn new(settings: &Settings) -> Notes {
        Notes {
            is_quiet: settings.global.quiet,
            is_verbose: settings.global.verbose,
            destination: Destination::Stderr,
            printed: None,
        }
    }

    /// Returns an instance that suppresses all notes, for callers that only need an operation's result.
    pub fn quiet() -> Notes {
        Notes { is_quiet: true, is_verbose: false, destination: Destination::Stderr, printed: None }
    }

    /// Returns an instance for a job, which is a command that runs inside the server.
    pub fn for_job(name: &str, settings: &Settings) -> Notes {
        Notes { destination: Destination::ServerLog(name.into()), ..Notes::new(settings) }
    }

    /// Returns an instance for an operation that the server runs on behalf of a CLI process. It forwards messages to
    /// that process, at that process's verbosity.
    pub fn for_client<O>(request: &OperationRequest<O>, response: &ResponseWriter) -> Notes {
        Notes {
            is_quiet: request.is_quiet,
            is_verbose: request.is_verbose,
            destination: Destination::Client(response.clone()),
            printed: None,
        }
    }

    /// Returns an instance for a command that repeats its work. It prints each message at most once an hour.
    #[must_use]
    pub fn without_duplicates(&self) -> Notes {
        Notes { printed: Some(Arc::default()), ..self.clone() }
    }

    /// Returns an instance that prints every message, also one that was just printed.
    #[must_use]
    pub fn with_duplicates(&self) -> Notes {
        Notes { printed: None, ..self.clone() }
    }

    /// Returns whether notes are suppressed, as with `--quiet`.
    pub fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    /// Returns whether details are wanted, as with `--verbose`.
    pub fn is_verbose(&self) -> bool {
        self.is_verbose
    }

    /// Returns whether progress bars can be shown on stderr.
    pub(crate) fn has_terminal(&self) -> bool {
        matches!(self.destination, Destination::Stderr) && stderr().is_terminal()
    }

    /// Prints a message with the prefix `note:`, unless `--quiet` is set.
    pub fn note(&self, text: &str) {
        match &self.destination {
            _ if self.is_quiet || self.is_repetition(text) => {}
            Destination::Client(response) => drop(response.send(&OperationMessage::Note(text.to_owned()))),
            _ => print_message(&self.to_json_line("info", text).unwrap_or_else(|| note_line(text))),
        }
    }

    /// Prints a line without a prefix, such as progress, even if `--quiet` is set.
    pub fn print_line(&self, line: &str) {
        match &self.destination {
            _ if self.is_repetition(line) => {}
            Destination::Client(response) => drop(response.send(&OperationMessage::Line(line.to_owned()))),
            _ => print_message(&self.to_json_line("info", line).unwrap_or_else(|| line.to_owned())),
        }
    }

    /// Logs the error of a job that runs inside the server.
    pub fn print_error(&self, failure: &CommandError) {
        match self.to_json_line("error", &failure.message) {
            _ if self.is_repetition(&failure.message) => {}
            Some(line) => print_message(&line),
            None => print_error(failure),
        }
    }

    /// Returns whether a message is suppressed, and otherwise notes that it is printed.
    fn is_repetition(&self, text: &str) -> bool {
        let Some(printed) = &self.printed else { return false };
        let now = Clock::system().monotonic();
        let is_recent = |at: &Duration| now.saturating_sub(*at) < REPEAT_INTERVAL;
        let mut printed = locked(printed);
        if printed.get(text).is_some_and(is_recent) {
            return true;
        }
        printed.retain(|_, at| is_recent(at));
        printed.insert(text.to_owned(), now);
        false
    }

    /// Formats a message as a JSON line. Returns `None` unless JSON logging is enabled.
    fn to_json_line(&self, level: &str, text: &str) -> Option<String> {
        let mut fields = Map::new();
        if let Destination::ServerLog(name) = &self.destination {
            fields.insert("command".to_owned(), (&**name).into());
        }
        json_logs_enabled().then(|| json_line(level, text, fields))
    }
}

/// Lets a job (a command that runs inside the server) write its regular output to the server's log, line by line and
/// without the `note:` prefix.
impl Write for Notes {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        for line in String::from_utf8_lossy(lines).lines() {
            self.print_line(line);
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Deduplicates the warnings of a retry or polling loop, by remembering the last one.
#[derive(Debug, Default)]
pub struct WarningDeduplicator(Option<String>);

impl WarningDeduplicator {
    /// Prints `problem`, unless the previous call had the same one. `None` means that the problem is resolved.
    pub fn report(&mut self, notes: &Notes, problem: Option<String>) {
        if problem != self.0
            && let Some(problem) = &problem
        {
            notes.note(problem);
        }
        self.0 = problem;
    }
}
