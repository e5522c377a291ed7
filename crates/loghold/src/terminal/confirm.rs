//! Confirmation prompts for irreversible operations.

use std::io::{self, BufRead, BufReader, IsTerminal};
use std::path::Path;

use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::open;
use crate::terminal::output::{plain, print_message};

/// Prompts the user, and fails unless the reply is yes. `action` completes the sentence "this would …". Also fails if
/// stdin is not a terminal.
pub(crate) fn confirm(action: &str) -> Outcome<()> {
    if !io::stdin().is_terminal() {
        return Err(unasked(action));
    }
    ask(action, io::stdin().lock())
}

/// Like [`confirm`], but reads the reply from `/dev/tty`, for a command that has consumed stdin.
pub(crate) fn confirm_after_input(action: &str) -> Outcome<()> {
    if !io::stderr().is_terminal() {
        return Err(unasked(action));
    }
    let terminal = open(Path::new("/dev/tty")).map_err(|_| unasked(action))?;
    ask(action, BufReader::new(terminal))
}

fn unasked(action: &str) -> Failure {
    Failure::usage(format!("this would {action}")).hint("add --yes to do so")
}

fn ask(action: &str, mut terminal: impl BufRead) -> Outcome<()> {
    let (first, rest) = action.split_at_checked(1).unwrap_or_default();
    print_message(&format!("{}{}? [y/N]", first.to_uppercase(), plain(rest)));
    let mut reply = String::new();
    terminal.read_line(&mut reply).map_err(|error| Failure::io("reading the answer", &error))?;
    let agrees = matches!(reply.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    if agrees { Ok(()) } else { Err(Failure::new(Exit::Error, "nothing was removed")) }
}
