//! The commands for streams. Each is a client of the server's HTTP API.

pub mod alert;
pub mod append;
mod batches;
pub mod client;
mod confirm;
mod dependents;
mod drop_column;
mod erase;
mod erase_ambiguity;
mod erase_selection;
pub mod everywhere;
mod follow;
mod index;
mod latest;
pub mod list;
mod load;
mod loss;
mod parquet;
mod parsed_rows;
mod pin;
pub mod prompt;
pub mod query;
mod record_ids;
mod record_set;
mod report;
mod resume;
mod resume_hint;
mod rm;
mod sender;
mod set;
mod show;
pub mod sql;
mod sql_tokens;
pub mod tail;
pub mod view;

use cli::args::settings::Settings;
use cli::args::stream::StreamCommand;
use cli::process::exit::{CommandResult, Exit};

/// Runs a subcommand of `loghold stream`.
pub fn run(command: &StreamCommand, settings: &Settings) -> CommandResult<Exit> {
    match command {
        StreamCommand::Show { stream, server } => show::run(&stream.name, server, settings),
        StreamCommand::Pin { stream, column: Some(column), kind: Some(kind), server, .. } => {
            pin::run(&stream.name, column, kind, server, settings)
        }
        StreamCommand::Pin { stream, server, .. } => pin::cancel(&stream.name, server, settings),
        StreamCommand::DropColumn { stream, column, purge_log, yes, server } => {
            drop_column::run(&stream.name, column, *purge_log, *yes, server, settings)
        }
        StreamCommand::Set { stream, settings: changes, yes, server } => {
            set::run(&stream.name, changes, *yes, server, settings)
        }
        StreamCommand::Erase(arguments) => erase::run(arguments, settings),
        StreamCommand::AcceptLoss { stream, yes: true, server } => loss::run(&stream.name, server, settings),
        StreamCommand::AcceptLoss { stream, yes: false, server } => {
            loss::run_if_confirmed(&stream.name, server, settings)
        }
        StreamCommand::Index { stream, server } => index::run(&stream.name, server, settings),
        StreamCommand::Resume { stream, server } => resume::run(&stream.name, server, settings),
        StreamCommand::RmConsumer { stream, consumer, server } => {
            rm::remove_consumer(&stream.name, consumer, server, settings)
        }
        StreamCommand::Rm { stream, yes: true, server } => rm::run(&stream.name, server, settings),
        StreamCommand::Rm { stream, yes: false, server } => {
            rm::run_if_confirmed(&stream.name, server, settings)
        }
    }
}
