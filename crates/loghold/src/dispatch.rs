//! Runs the command that the command line names.

use std::io::{IsTerminal, stdin};
use std::process::ExitCode;

use cli::args::log::LogCommand;
use cli::args::settings::Settings;
use cli::args::{Arguments, ChunkCommand, Command, DebugCommand, Output, OutputFormat};
use cli::config;
use cli::process::exit::{CommandError, CommandResult};

use crate::commands::{backup, debug, man, status};
use crate::standalone::{apply, chunk, demo, fleet, lease, log, sealing, sql_init, with};

/// Runs a command to its end.
pub(crate) fn run(arguments: Arguments) -> CommandResult<ExitCode> {
    let settings = Settings::resolve(&arguments.global, |name| std::env::var_os(name));

    let prints_records = match &arguments.command {
        Command::Log(log) => matches!(log.command, LogCommand::Read(_) | LogCommand::Tail(_)),
        command => {
            matches!(command, Command::Read(_) | Command::Tail(_) | Command::Sql(_) | Command::Query(_))
        }
    };
    // The raw format prints bare bytes, which makes sense only for records and query results.
    if settings.format == OutputFormat::Raw && !prints_records {
        return Err(CommandError::usage(
            "-o raw applies only to records: `loghold tail`, `loghold log read`, `loghold log tail` and \
             `loghold read`",
        ));
    }
    if matches!(arguments.global.output, Output::Csv | Output::Sheet | Output::Parquet | Output::Vertical)
        && !matches!(arguments.command, Command::Query(_))
    {
        return Err(CommandError::usage(
            "-o vertical, -o sheet, -o csv and -o parquet apply only to the rows of `loghold query`",
        ));
    }

    // Raise the limit on open files, except for `with` and `sql`: the program that they start would inherit the higher
    // limit, and may not handle it.
    if !matches!(arguments.command, Command::With(_) | Command::Sql(_)) {
        host::allow_handles();
    }

    let exit = match arguments.command {
        Command::Append(arguments) => client::append::run(&arguments, &settings),
        Command::Query(arguments) if arguments.sql.is_none() && stdin().is_terminal() => {
            client::prompt::run(&arguments, &settings)
        }
        Command::Query(arguments) => client::query::run(&arguments, &settings),
        Command::Sql(arguments) => client::sql::run(&arguments, &settings),
        Command::Tail(arguments) => client::tail::run(&arguments, &settings),
        Command::Streams(server) => client::list::run(&server, &settings),
        Command::Stream(command) => client::run(&command, &settings),
        Command::Erase(arguments) => client::everywhere::run(&arguments, &settings),
        Command::Alert(command) => client::alert::run(&command, &settings),
        Command::View(command) => client::view::run(&command, &settings),
        Command::Backup(arguments) => backup::run(&arguments, &settings),
        Command::Chunk(command) => chunk::run(command, settings),
        Command::Apply(arguments) => apply::run(arguments, &settings),
        Command::Files(arguments) => chunk::run(ChunkCommand::Files(arguments), settings),
        Command::Lease(command) => lease::run(&command, settings),
        Command::With(arguments) => return with::run(&arguments, &settings),
        Command::SqlInit(arguments) => sql_init::run(&arguments, &settings),
        Command::Log(arguments) => log::run(arguments, &settings),
        Command::Seal(arguments) => sealing::seal::run(&arguments, &settings),
        Command::Read(arguments) => sealing::read::run(&arguments, &settings),
        Command::Find(arguments) => sealing::find::run(&arguments, &settings),
        Command::Store(command) => sealing::store::run(&command, &settings),
        Command::Fleet(command) => fleet::run(&command, &settings),
        Command::Status { check, watched } => status::run(&watched, settings, check),
        Command::Top { interval, watched } => status::top::run(interval, &watched, settings),
        Command::Serve(arguments) => {
            if arguments.json_messages {
                cli::terminal::output::enable_json_logs();
            }
            server::run()
        }
        Command::Config(command) => config::show(&command, &settings),
        Command::Debug(DebugCommand::Bundle(watched)) => debug::bundle(&watched, settings),
        Command::Demo(arguments) => demo::run(&arguments, &settings),
        Command::Completions { shell } => man::completions(shell),
        Command::Man { command } => man::run(&command),
    };
    exit.map(ExitCode::from)
}
