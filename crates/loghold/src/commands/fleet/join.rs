//! `loghold fleet join`: runs a worker that keeps local copies of the chunks that its fleet assigns to it.

use crate::args::fleet::JoinArguments;
use crate::args::settings::Settings;
use crate::operations::context::Context;
use crate::operations::join::print;
use crate::operations::join::store_of;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::Stream;

pub(super) fn run(arguments: &JoinArguments, settings: &Settings) -> Outcome<Exit> {
    store_of(&arguments.meeting, settings)?;
    let context = Context::new(settings.clone());
    let access = context.access(|context| context.hold_for(&arguments.meeting.fleet))?;
    let mut out = Stream::new(settings.format);
    access.ask_for_rows(arguments, &mut |row| print(row, &mut out))
}
