//! `loghold log truncate`: removes records from the end of a log.

use cli::args::log::TruncateArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use rtrans::{Create, Log, Options};
use streams::{Truncate, truncate};

use crate::standalone::log::LogContext;
use crate::standalone::log::trim::print_trimmed;

pub(crate) fn run(context: &LogContext, arguments: TruncateArguments) -> CommandResult<Exit> {
    let options = Options { create: Create::Never, ..Options::default() };
    // Use `Log::open_follower`, because `Log::open` rejects a replica's log, which must be truncatable too.
    let log = match context.open(&options, Log::open_follower) {
        Err(failure) if failure.exit == Exit::Locked => {
            let served = context.find_server()?.ok_or(failure)?;
            return print_trimmed(context, served.truncate(arguments)?);
        }
        log => log?,
    };
    let trimmed = truncate(&log, Truncate { after: arguments.after, force: arguments.force })
        .map_err(CommandError::from_truncate)?;
    log.close()?;
    print_trimmed(context, trimmed.into())
}
