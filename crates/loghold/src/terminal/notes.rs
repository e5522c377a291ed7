//! `Notes`: messages to the user on stderr, besides results and errors.

use std::io::{self, IsTerminal, Write, stderr};
use std::sync::Arc;

use serde_json::Map;

use crate::args::settings::Settings;
use crate::process::exit::Failure;
use crate::terminal::asker::{Answer, Asked, Said};
use crate::terminal::output::{json_line, note_line, print_failure, print_message, says_json};

/// How much is said, and where.
#[derive(Debug, Clone)]
pub(crate) struct Notes {
    is_quiet: bool,
    is_verbose: bool,
    to: To,
}

#[derive(Debug, Clone)]
enum To {
    Stderr,
    /// The log of `serve`. In JSON, each line names the command that runs inside `serve`.
    Log(Arc<str>),
    /// The process that has asked `serve` for an operation.
    Asker(Answer),
}

impl Notes {
    pub(crate) fn new(settings: &Settings) -> Notes {
        Notes { is_quiet: settings.given.quiet, is_verbose: settings.given.verbose, to: To::Stderr }
    }

    /// Says nothing, for callers that read a report.
    pub(crate) fn none() -> Notes {
        Notes { is_quiet: true, is_verbose: false, to: To::Stderr }
    }

    /// For a command that runs inside `serve`.
    pub(crate) fn of_job(name: &str, settings: &Settings) -> Notes {
        Notes { to: To::Log(name.into()), ..Notes::new(settings) }
    }

    /// For a process that has asked `serve` for an operation, as quiet or verbose as it wants.
    pub(crate) fn to_asker<O>(asked: &Asked<O>, answer: &Answer) -> Notes {
        Notes { is_quiet: asked.is_quiet, is_verbose: asked.is_verbose, to: To::Asker(answer.clone()) }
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

    /// Says something that the user should know.
    pub(crate) fn say(&self, text: &str) {
        match &self.to {
            _ if self.is_quiet => {}
            To::Asker(answer) => drop(answer.say(&Said::Note(text.to_owned()))),
            _ => print_message(&self.json("info", text).unwrap_or_else(|| note_line(text))),
        }
    }

    /// Prints a line that is not a note, such as progress.
    pub(crate) fn tell(&self, line: &str) {
        match &self.to {
            To::Asker(answer) => drop(answer.say(&Said::Line(line.to_owned()))),
            _ => print_message(&self.json("info", line).unwrap_or_else(|| line.to_owned())),
        }
    }

    /// Reports why a command inside `serve` has failed.
    pub(crate) fn fail(&self, failure: &Failure) {
        match self.json("error", &failure.message) {
            Some(line) => print_message(&line),
            None => print_failure(failure),
        }
    }

    /// Returns a message as JSON, if lines on stderr are for programs.
    fn json(&self, level: &str, text: &str) -> Option<String> {
        let mut more = Map::new();
        if let To::Log(name) = &self.to {
            more.insert("command".to_owned(), (&**name).into());
        }
        says_json().then(|| json_line(level, text, more))
    }
}

/// Takes the output of a command, whose lines are no notes.
impl Write for Notes {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        String::from_utf8_lossy(lines).lines().for_each(|line| self.tell(line));
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The last problem of a loop, so that the same one is not said again and again.
#[derive(Debug, Default)]
pub(crate) struct LastProblem(Option<String>);

impl LastProblem {
    /// Says what is wrong now, unless that was the last problem, too. `None` means that all is well.
    pub(crate) fn say(&mut self, notes: &Notes, problem: Option<String>) {
        if let Some(problem) = problem.as_ref().filter(|_| problem != self.0) {
            notes.say(problem);
        }
        self.0 = problem;
    }
}
