//! `loghold log truncate`: removes records from the end of a log.

use rtrans::{Create, Log, Options};
use streams::{Truncate, truncate};

use crate::args::log::TruncateArguments;
use crate::commands::log::Context;
use crate::commands::log::trim::print;
use crate::process::exit::{Exit, Failure, Outcome};

pub(crate) fn run(context: &Context, arguments: TruncateArguments) -> Outcome<Exit> {
    let options = Options { create: Create::Never, ..Options::default() };
    // Open the log as a follower, so that a replica's log can be truncated too.
    let log = match context.open(&options, Log::open_follower) {
        Err(failure) if failure.exit == Exit::Locked => {
            let served = context.served()?.ok_or(failure)?;
            return print(context, served.truncate(arguments)?);
        }
        log => log?,
    };
    let trimmed = truncate(&log, Truncate { after: arguments.after, force: arguments.force })
        .map_err(Failure::of_truncate)?;
    log.close()?;
    print(context, trimmed.into())
}
