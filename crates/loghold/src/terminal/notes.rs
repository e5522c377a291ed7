//! Informational messages for the user, as opposed to a command's results and errors.

use std::io::{self, IsTerminal, Write, stderr};
use std::sync::Arc;

use serde_json::Map;

use crate::args::settings::Settings;
use crate::process::exit::Failure;
use crate::terminal::asker::{Answer, Asked, Said};
use crate::terminal::output::{json_line, note_line, print_failure, print_message, says_json};

/// Prints informational messages. It knows the verbosity and the destination, which is usually stderr.
#[derive(Debug, Clone)]
pub(crate) struct Notes {
    is_quiet: bool,
    is_verbose: bool,
    to: To,
}

#[derive(Debug, Clone)]
enum To {
    Stderr,
    /// The server's log. In JSON format, each line has the name of the job that wrote it.
    Log(Arc<str>),
    /// The CLI process on whose behalf the server runs an operation.
    Asker(Answer),
}

impl Notes {
    pub(crate) fn new(settings: &Settings) -> Notes {
        Notes { is_quiet: settings.given.quiet, is_verbose: settings.given.verbose, to: To::Stderr }
    }

    /// Returns an instance that suppresses all notes, for callers that only need an operation's result.
    pub(crate) fn none() -> Notes {
        Notes { is_quiet: true, is_verbose: false, to: To::Stderr }
    }

    /// Returns an instance for a job, which is a command that runs inside the server.
    pub(crate) fn of_job(name: &str, settings: &Settings) -> Notes {
        Notes { to: To::Log(name.into()), ..Notes::new(settings) }
    }

    /// Returns an instance that forwards messages to the client of an operation, at the client's verbosity.
    pub(crate) fn to_asker<O>(request: &Asked<O>, response: &Answer) -> Notes {
        Notes { is_quiet: request.is_quiet, is_verbose: request.is_verbose, to: To::Asker(response.clone()) }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    pub(crate) fn is_verbose(&self) -> bool {
        self.is_verbose
    }

    /// Returns whether progress bars can be shown on stderr.
    pub(crate) fn has_terminal(&self) -> bool {
        matches!(self.to, To::Stderr) && stderr().is_terminal()
    }

    /// Prints a message with the prefix `note:`, unless `--quiet` is set.
    pub(crate) fn say(&self, text: &str) {
        match &self.to {
            _ if self.is_quiet => {}
            To::Asker(response) => drop(response.say(&Said::Note(text.to_owned()))),
            _ => print_message(&self.json("info", text).unwrap_or_else(|| note_line(text))),
        }
    }

    /// Prints a line without a prefix, such as progress, even if `--quiet` is set.
    pub(crate) fn tell(&self, line: &str) {
        match &self.to {
            To::Asker(response) => drop(response.say(&Said::Line(line.to_owned()))),
            _ => print_message(&self.json("info", line).unwrap_or_else(|| line.to_owned())),
        }
    }

    /// Logs the error of a job that runs inside the server.
    pub(crate) fn fail(&self, failure: &Failure) {
        match self.json("error", &failure.message) {
            Some(line) => print_message(&line),
            None => print_failure(failure),
        }
    }

    /// Formats a message as a JSON line. Returns `None` unless JSON logging is enabled.
    fn json(&self, level: &str, text: &str) -> Option<String> {
        let mut fields = Map::new();
        if let To::Log(name) = &self.to {
            fields.insert("command".to_owned(), (&**name).into());
        }
        says_json().then(|| json_line(level, text, fields))
    }
}

/// Lets a job write its regular output to the log, line by line and without the `note:` prefix.
impl Write for Notes {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        for line in String::from_utf8_lossy(lines).lines() {
            self.tell(line);
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Deduplicates the warnings of a retry or polling loop, by remembering the last one.
#[derive(Debug, Default)]
pub(crate) struct LastProblem(Option<String>);

impl LastProblem {
    /// Prints `problem`, unless the previous call had the same one. `None` means that the problem is resolved.
    pub(crate) fn say(&mut self, notes: &Notes, problem: Option<String>) {
        if problem != self.0
            && let Some(problem) = &problem
        {
            notes.say(problem);
        }
        self.0 = problem;
    }
}
