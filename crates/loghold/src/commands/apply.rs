//! `loghold apply`: downloads the sealed chunks of a store into the hold (the local chunk cache), as its desired state.
//! It can also follow the store and download new chunks as they are sealed.

use crate::args::apply::ApplyArguments;
use crate::args::settings::Settings;
use crate::operations::apply::{open, print};
use crate::operations::context::Context;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::Stream;

pub(crate) fn run(mut arguments: ApplyArguments, settings: &Settings) -> Outcome<Exit> {
    // The server may run this operation, and it has a different working directory.
    arguments.log = arguments.log.map(|log| std::path::absolute(&log).unwrap_or(log));
    let context = Context::new(settings.clone());
    let access = context.access(|context| {
        // Open the store first, so that a missing store fails before a hold is created.
        open(&arguments, settings)?;
        context.hold_for(&arguments.from)
    })?;
    let mut out = Stream::new(settings.format);
    let exit = access.ask_for_rows(&arguments, &mut |row| print(&row, &mut out))?;
    out.end()?;
    Ok(exit)
}
