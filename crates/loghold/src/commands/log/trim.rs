//! `loghold log trim`: removes records from the beginning of a log.

use rtrans::{Create, Options};
use streams::trim;

use crate::args::log::TrimArguments;
use crate::commands::log::Context;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::reports::protocol::Trimmed;
use crate::terminal::output::{or_none, print_object};

pub(crate) fn run(context: &Context, arguments: &TrimArguments) -> Outcome<Exit> {
    if arguments.before == Some(0) {
        return Err(Failure::usage("ids begin with 1: before 0 there is nothing to trim"));
    }
    if let Some(served) = context.served()? {
        return print(context, served.trim(arguments)?);
    }
    let log = context.writer(&Options { create: Create::Never, ..Options::default() })?;
    let trimmed = trim(&log, &arguments.into())?;
    log.close()?;
    print(context, trimmed.into())
}

pub(super) fn print(context: &Context, mut trimmed: Trimmed) -> Outcome<Exit> {
    for note in std::mem::take(&mut trimmed.notes) {
        context.notes.say(&note);
    }
    print_object(context.format, &trimmed, || {
        vec![
            ("first", or_none(trimmed.first)),
            ("last", or_none(trimmed.last)),
            ("records removed", trimmed.records_removed.to_string()),
        ]
    })
}
