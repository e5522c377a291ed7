//! The `loghold` program: parses the command line, runs the command, and ends with its exit code.

mod absent;
mod args;
mod block_range;
mod chunk_report;
mod commands;
mod config;
mod confirm;
mod context;
mod dispatch;
mod exit;
mod fetched;
mod fields;
mod file_list;
mod health;
mod id_prefix;
mod import;
mod input;
mod logs;
mod loss_report;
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
mod secrets;
mod selection;
mod server;
mod settings;
mod size_limit;
mod stop;
mod stop_signal;
mod store_dir;
mod table_report;
mod timestamp;
mod wishes;

use std::process::ExitCode;

use crate::exit::Outcome;

fn main() -> ExitCode {
    host::survive_size_limit();
    host::tune_allocator();
    match run().map_err(size_limit::explained) {
        Ok(code) => code,
        Err(failure) => {
            output::print_failure(&failure);
            failure.exit.into()
        }
    }
}

fn run() -> Outcome<ExitCode> {
    let arguments = config::completed(&args::command().get_matches())?.0;
    output::use_colors(arguments.global.color);
    logs::show(&arguments.global);
    dispatch::run(arguments)
}
