//! `loghold apply`: makes the sealed chunks of a store the wanted set, and fetches them. It can continue with
//! new chunks as they are sealed.

use crate::args::apply::ApplyArguments;
use crate::args::settings::Settings;
use crate::operations::apply::{open, print};
use crate::operations::context::Context;
use crate::process::exit::{Exit, Outcome};
use crate::terminal::output::Stream;

pub(crate) fn run(mut arguments: ApplyArguments, settings: &Settings) -> Outcome<Exit> {
    // `serve` has another working directory.
    arguments.log = arguments.log.map(|log| std::path::absolute(&log).unwrap_or(log));
    let context = Context::new(settings.clone());
    let access = context.access(|context| {
        // If the store does not exist, this fails before a hold is created.
        open(&arguments, settings)?;
        context.hold_for(&arguments.from)
    })?;
    let mut out = Stream::new(settings.format);
    let ended = access.ask_for_rows(&arguments, &mut |row| print(&row, &mut out));
    ended.and_then(|exit| out.end().map(|()| exit))
}
