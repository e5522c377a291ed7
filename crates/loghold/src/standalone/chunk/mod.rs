//! `loghold chunk`: the commands that manage the data manager's local chunks.

mod files;
pub(crate) mod get;
pub(crate) mod import;
mod remote;
pub(crate) mod verify;
pub(crate) mod why;

use api::chunk_operations::context::Context;
use api::reports::chunk::print_chunks;
use cli::args::ChunkCommand;
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::print_lines;

pub(crate) fn run(command: ChunkCommand, settings: Settings) -> CommandResult<Exit> {
    let context = Context::new(settings);
    let format = context.settings.format;
    match command {
        ChunkCommand::Get(arguments) => get::run(&context, &arguments),
        ChunkCommand::Rm(arguments) => {
            print_chunks(format, &context.access(Context::open_manager)?.run(&arguments)?)
        }
        ChunkCommand::Ls(arguments) => {
            let mut reports = Vec::new();
            context.access(Context::open_for_reading)?.run_streaming(&arguments, &mut |report| {
                reports.push(report);
                Ok(())
            })?;
            print_chunks(format, &reports)
        }
        ChunkCommand::Find(arguments) => {
            let found = context.access(Context::open_for_reading)?.run(&arguments)?;
            print_lines(format, &[found], |found| {
                [found.path.to_path_buf().as_os_str().as_encoded_bytes(), b"  ", found.id.as_bytes()].concat()
            })
        }
        ChunkCommand::Why(arguments) => why::run(&context, &arguments),
        ChunkCommand::Wait(arguments) => {
            context.access(Context::open_manager)?.run(&arguments)?;
            Ok(Exit::Done)
        }
        ChunkCommand::Files(arguments) => files::run(&context, &arguments),
        ChunkCommand::Verify(arguments) => verify::run(&context, &arguments),
        ChunkCommand::Import(arguments) => import::run(&context, &arguments),
    }
}
