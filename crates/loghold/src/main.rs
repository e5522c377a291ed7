//! The `loghold` program: parses the command line, runs the command, and ends with its exit code.

mod absent;
mod args;
mod block_range;
mod chunk_report;
mod commands;
mod config;
mod context;
mod exit;
mod fetched;
mod file_list;
mod health;
mod id_prefix;
mod import;
mod input;
mod keep;
mod logs;
mod mirror;
mod notes;
mod operation;
mod output;
mod owner;
mod path_report;
mod progress;
mod protocol;
mod record_range;
#[cfg(feature = "nats")]
mod relay;
mod remote;
mod runtime;
mod selection;
mod settings;
mod size_limit;
mod stop;
mod stop_signal;
mod store_dir;
mod timestamp;
mod wishes;

use std::process::ExitCode;

use clap::FromArgMatches;

use crate::args::Arguments;
use crate::exit::Outcome;

fn main() -> ExitCode {
    host::survive_size_limit();
    match run().map_err(size_limit::explained) {
        Ok(code) => code,
        Err(failure) => {
            output::print_failure(&failure);
            failure.exit.into()
        }
    }
}

fn run() -> Outcome<ExitCode> {
    let words: Vec<_> = std::env::args_os().collect();
    let given = config::complete(words.clone(), args::command().get_matches_from(words))?;
    let arguments = Arguments::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    output::use_colors(arguments.global.color);
    logs::show(&arguments.global);
    commands::run(arguments)
}
