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
        return match engine::run(memory) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE,
        };
    }
    match run().map_err(size_limit::explained) {
        Ok(code) => code,
        Err(failure) => {
            output::print_failure(&failure);
            failure.exit.into()
        }
    }
}

/// If a server has spawned this process as its SQL engine, returns the engine's memory limit.
#[cfg(feature = "engine")]
fn memory_as_engine() -> Option<u64> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != query_wire::COMMAND {
        return None;
    }
    arguments.next()?.to_str()?.parse().ok()
}

fn run() -> Outcome<ExitCode> {
    let matches = args::command().try_get_matches().unwrap_or_else(|error| output::end_with_usage(&error));
    let arguments = config::completed(&matches)?.0;
    output::use_colors(arguments.global.color);
    logs::show(&arguments.global);
    dispatch::run(arguments)
}
