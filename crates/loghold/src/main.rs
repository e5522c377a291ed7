//! The `loghold` program: parses the command line, runs the command, and ends with its exit code.

mod commands;
mod dispatch;
mod standalone;

use std::process::ExitCode;

use cli::process::exit::CommandResult;
use cli::process::size_limit;
use cli::terminal::{logs, output};
use cli::{args, config};

fn main() -> ExitCode {
    host::survive_size_limit();
    host::tune_allocator();
    #[cfg(feature = "engine")]
    if let Some((memory, mode)) = engine_arguments() {
        return match engine::run(memory, mode) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE,
        };
    }
    #[cfg(feature = "engine")]
    if std::env::args_os().nth(1).is_some_and(|flag| flag == query_wire::PROBE_FLAG) {
        let printed = engine::probe().and_then(|found| Ok(serde_json::to_writer(std::io::stdout(), &found)?));
        return if printed.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    match run().map_err(size_limit::with_size_limit_hint) {
        Ok(code) => code,
        Err(failure) => {
            output::print_error(&failure);
            failure.exit.into()
        }
    }
}

/// If a server has spawned this process as its SQL engine, returns the engine's memory limit and mode.
#[cfg(feature = "engine")]
fn engine_arguments() -> Option<(u64, query_wire::MemoryMode)> {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next()? != query_wire::ENGINE_FLAG {
        return None;
    }
    let memory = arguments.next()?.to_str()?.parse().ok()?;
    Some((memory, query_wire::MemoryMode::from_name(arguments.next()?.to_str()?)?))
}

fn run() -> CommandResult<ExitCode> {
    let command_line: Vec<_> = std::env::args_os().collect();
    let matches = args::parse(&command_line).unwrap_or_else(|error| output::exit_with_usage(&error));
    let arguments = config::load(&matches)?.0;
    output::set_color_choice(arguments.global.color);
    logs::init(&arguments.global);
    dispatch::run(arguments)
}
