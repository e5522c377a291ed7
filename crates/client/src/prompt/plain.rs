//! Reads the prompt's input with only the terminal's own line editing, for `TERM=dumb` and for a redirected stdout.

use std::io::{self, BufRead, Write};

use cli::process::exit::{CommandError, CommandResult};
use cli::process::interrupts::Interrupts;

use super::statements::split;

/// Reads lines until they are complete statements. Returns `None` at the end of the input.
pub(super) async fn read(prompt: &str, interrupts: &mut Interrupts) -> CommandResult<Option<String>> {
    let mut input = String::new();
    show(prompt);
    loop {
        let mut next_line = tokio::task::spawn_blocking(read_line);
        let line = loop {
            if let Some(line) = interrupts.run(&mut next_line).await {
                break line.unwrap_or_else(|error| Err(error.into()));
            }
            // The terminal has discarded the current line, and the same read gets the next one.
            input.clear();
            show(&format!("\n{prompt}"));
        };
        let line = line.map_err(|error| CommandError::io("reading the terminal", &error))?;
        if line.is_empty() {
            show("\n");
            return Ok(None);
        }
        let Ok(line) = String::from_utf8(line) else {
            input.clear();
            show(&format!("the input is not UTF-8\n{prompt}"));
            continue;
        };
        input.push_str(&line);
        if split(&input).is_some() {
            return Ok(Some(input));
        }
        show(&format!("{:>width$}", "...> ", width = prompt.len()));
    }
}

fn read_line() -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    io::stdin().lock().read_until(b'\n', &mut line)?;
    Ok(line)
}

/// Writes to stderr, so that stdout gets only results.
fn show(text: &str) {
    let _ignored = io::stderr().write_all(text.as_bytes());
}
