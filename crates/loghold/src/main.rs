//! The `loghold` program: parses the command line, runs the command, and ends with its exit code.

mod args;
mod commands;
mod config;
mod dispatch;
mod health;
mod import;
mod operations;
mod plans;
mod process;
#[cfg(feature = "nats")]
mod relay;
mod reports;
mod server;
mod terminal;
mod text;

use std::process::ExitCode;

use crate::process::exit::Outcome;
use crate::process::size_limit;
use crate::terminal::{logs, output};

fn main() -> ExitCode {
    host::survive_size_limit();
    host::tune_allocator();
    #[cfg(feature = "engine")]
    if let Some(memory) = memory_as_engine() {
        return engine::run(memory).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    match run().map_err(size_limit::explained) {
        Ok(code) => code,
        Err(failure) => {
            output::print_failure(&failure);
            failure.exit.into()
        }
    }
}

/// Returns the memory of the engine, if a daemon has started this process to be that.
#[cfg(feature = "engine")]
fn memory_as_engine() -> Option<u64> {
    let mut words = std::env::args_os().skip(1);
    words.next().filter(|first| first == query_wire::COMMAND)?;
    words.next()?.to_str()?.parse().ok()
}

fn run() -> Outcome<ExitCode> {
    let arguments = config::completed(
        &args::command().try_get_matches().unwrap_or_else(|error| output::end_with_usage(&error)),
    )?
    .0;
    output::use_colors(arguments.global.color);
    logs::show(&arguments.global);
    dispatch::run(arguments)
}
