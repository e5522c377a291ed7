//! `loghold fleet join`: runs a worker that keeps local copies of the chunks that its fleet assigns to it.

use api::chunk_operations::context::Context;
use api::chunk_operations::join::open_fleet_store;
use api::chunk_operations::join::print;
use cli::args::fleet::JoinArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::OutputWriter;

pub(super) fn run(arguments: &JoinArguments, settings: &Settings) -> CommandResult<Exit> {
    open_fleet_store(&arguments.meeting, settings)?;
    let context = Context::new(settings.clone());
    let access = context.access(|context| context.open_for_store(&arguments.meeting.fleet))?;
    let mut out = OutputWriter::new(settings.format);
    access.run_streaming(arguments, &mut |row| print(row, &mut out))
}
