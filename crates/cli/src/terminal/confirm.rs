//! Confirmation prompts for irreversible operations.

use std::io::{self, BufRead, BufReader, IsTerminal};
use std::path::Path;

use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::input::open;
use crate::terminal::output::{escape_control, print_message};

/// Prompts the user, and fails unless the reply is yes. `action` completes the sentence "this would …". Also fails if
/// stdin is not a terminal.
pub fn confirm(action: &str) -> CommandResult<()> {
    if !io::stdin().is_terminal() {
        return Err(confirmation_required(action));
    }
    prompt(action, io::stdin().lock())
}

/// Like [`confirm`], but reads the reply from `/dev/tty`, for a command that has consumed stdin.
pub fn confirm_after_input(action: &str) -> CommandResult<()> {
    if !io::stderr().is_terminal() {
        return Err(confirmation_required(action));
    }
    let terminal = open(Path::new("/dev/tty")).map_err(|_| confirmation_required(action))?;
    prompt(action, BufReader::new(terminal))
}

fn confirmation_required(action: &str) -> CommandError {
    CommandError::usage(format!("this would {action}")).hint("add --yes to confirm")
}

fn prompt(action: &str, mut terminal: impl BufRead) -> CommandResult<()> {
    let (first, rest) = action.split_at_checked(1).unwrap_or_default();
    print_message(&format!("{}{}? [y/N]", first.to_uppercase(), escape_control(rest)));
    let mut reply = String::new();
    terminal.read_line(&mut reply).map_err(|error| CommandError::io("reading the confirmation", &error))?;
    let agrees = matches!(reply.trim().to_ascii_lowercase().as_str(), "y" | "yes");
    if agrees { Ok(()) } else { Err(CommandError::new(Exit::Error, "nothing was removed")) }
}
