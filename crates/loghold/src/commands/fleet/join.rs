//! `loghold fleet join`: runs a worker that keeps local copies of the chunks that its fleet assigns to it.

use crate::args::fleet::JoinArguments;
use crate::args::settings::Settings;
use crate::operations::context::Context;
use crate::operations::join::open_fleet_store;
use crate::operations::join::print;
use crate::process::exit::{CommandResult, Exit};
use crate::terminal::output::OutputWriter;

pub(super) fn run(arguments: &JoinArguments, settings: &Settings) -> CommandResult<Exit> {
    open_fleet_store(&arguments.meeting, settings)?;
    let context = Context::new(settings.clone());
    let access = context.access(|context| context.open_for_store(&arguments.meeting.fleet))?;
    let mut out = OutputWriter::new(settings.format);
    access.run_streaming(arguments, &mut |row| print(row, &mut out))
}
