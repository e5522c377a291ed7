//! `loghold apply`: downloads the sealed chunks of a store into the data manager, as its desired state. It can also
//! follow the store and download new chunks as they are sealed.

use api::chunk_operations::apply::{open, print};
use api::chunk_operations::context::Context;
use cli::args::apply::ApplyArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::OutputWriter;

pub(crate) fn run(mut arguments: ApplyArguments, settings: &Settings) -> CommandResult<Exit> {
    // The log path is made absolute, because the command may be forwarded to a running server, which has a different
    // working directory.
    arguments.log = arguments.log.map(|log| std::path::absolute(&log).unwrap_or(log));
    let context = Context::new(settings.clone());
    let access = context.access(|context| {
        // Open the store before the data manager, so that a missing store does not leave a new, empty data directory
        // behind.
        open(&arguments, settings)?;
        context.open_for_store(&arguments.from)
    })?;
    let mut out = OutputWriter::new(settings.format);
    let exit = access.run_streaming(&arguments, &mut |row| print(&row, &mut out))?;
    out.finish()?;
    Ok(exit)
}
