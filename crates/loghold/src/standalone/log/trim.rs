//! `loghold log trim`: removes records from the beginning of a log.

use api::reports::protocol::Trimmed;
use cli::args::log::TrimArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::{or_none, print_object};
use rtrans::{Create, Options};
use streams::trim;

use crate::standalone::log::LogContext;

pub(crate) fn run(context: &LogContext, arguments: &TrimArguments) -> CommandResult<Exit> {
    if arguments.before == Some(0) {
        return Err(CommandError::usage("ids start at 1: there is nothing to trim before 0"));
    }
    if let Some(served) = context.find_server()? {
        return print_trimmed(context, served.trim(arguments)?);
    }
    let log = context.writer(&Options { create: Create::Never, ..Options::default() })?;
    let trimmed = trim(&log, &arguments.into())?;
    log.close()?;
    print_trimmed(context, trimmed.into())
}

pub(super) fn print_trimmed(context: &LogContext, mut trimmed: Trimmed) -> CommandResult<Exit> {
    for note in std::mem::take(&mut trimmed.notes) {
        context.notes.note(&note);
    }
    print_object(context.format, &trimmed, || {
        vec![
            ("first", or_none(trimmed.first)),
            ("last", or_none(trimmed.last)),
            ("records removed", trimmed.records_removed.to_string()),
        ]
    })
}
