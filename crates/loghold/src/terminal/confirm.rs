//! Asks the user before something is lost for good.

use std::io::{self, BufRead, BufReader, IsTerminal};
use std::path::Path;

use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::open;
use crate::terminal::output::{plain, print_message};

/// Fails unless the user agrees. `action` completes "this would". Without a terminal there is nobody to ask.
pub(crate) fn confirm(action: &str) -> Outcome<()> {
    if !io::stdin().is_terminal() {
        return Err(unasked(action));
    }
    ask(action, io::stdin().lock())
}

/// Like [`confirm`], for a command that has read its input from stdin.
pub(crate) fn confirm_after_input(action: &str) -> Outcome<()> {
    let terminal = io::stderr().is_terminal().then(|| open(Path::new("/dev/tty")).ok()).flatten();
    ask(action, BufReader::new(terminal.ok_or_else(|| unasked(action))?))
}

fn unasked(action: &str) -> Failure {
    Failure::usage(format!("this would {action}")).hint("add --yes to do so")
}

fn ask(action: &str, mut terminal: impl BufRead) -> Outcome<()> {
    let (first, rest) = action.split_at_checked(1).unwrap_or_default();
    print_message(&format!("{}{}? [y/N]", first.to_uppercase(), plain(rest)));
    let mut answer = String::new();
    terminal.read_line(&mut answer).map_err(|error| Failure::io("reading the answer", &error))?;
    let agrees = matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    agrees.then_some(()).ok_or_else(|| Failure::new(Exit::Error, "nothing was removed"))
}
