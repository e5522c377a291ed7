//! `loghold log truncate`: removes records from the end of a log.

use rtrans::{Create, Log, Options, TransId};

use crate::args::log::TruncateArguments;
use crate::commands::log::Context;
use crate::commands::log::trim::{NotTrimmed, Trimmed, left, print};
use crate::exit::{Exit, Failure, Outcome};

/// What to do about records that are sealed.
pub(crate) const SEALED_HINT: &str = "keep the sealed records, or remove them from the log all the same with --force (`force=true` over HTTP); they stay in the store";

pub(crate) fn run(context: &Context, arguments: TruncateArguments) -> Outcome<Exit> {
    let options = Options { create: Create::Never, ..Options::default() };
    // A log that follows one on another machine can be truncated, too.
    let log = match context.open(&options, Log::open_follower) {
        Err(failure) if failure.exit == Exit::Locked => {
            let served = context.served()?.ok_or(failure)?;
            return print(context, served.truncate(arguments)?);
        }
        log => log?,
    };
    let trimmed = truncate(&log, arguments).map_err(|error| error.failure(SEALED_HINT))?;
    log.close()?;
    print(context, trimmed)
}

/// Rolls a log back. Sealed records go only by force, because the store would then have records that the log
/// does not have.
pub(crate) fn truncate(log: &Log, arguments: TruncateArguments) -> Result<Trimmed, NotTrimmed> {
    let last = TransId::new(arguments.after);
    let mut notes = Vec::new();
    if let Some(sealed) = sealed_after(log, last)? {
        if !arguments.force {
            return Err(NotTrimmed::Refused(format!("sealed records would be removed: {sealed}")));
        }
        notes.push(format!(
            "{sealed}. The sealed records stay in the store, and `loghold store continue --plan PLAN` lets sealing go on"
        ));
    }
    let next = log.next_id();
    log.truncate_after(last).map_err(|error| match error {
        rtrans::Error::Trimmed { .. } => {
            Failure::from(error).hint("--after 0 removes all records that are there")
        }
        error => error.into(),
    })?;
    Ok(left(log, next.get().saturating_sub(log.next_id().get())).with_notes(notes))
}

/// Describes the sealers that have sealed records after `last`, if there are any. `None` as `last` stands for
/// the place before the first record that is left.
fn sealed_after(log: &Log, last: Option<TransId>) -> Outcome<Option<String>> {
    let first_removed = last.map_or_else(|| log.first_id(), TransId::next);
    // The log refuses these rollbacks by itself, and force would not help.
    if first_removed < log.first_id() || log.finalized()?.is_some_and(|upto| first_removed <= upto) {
        return Ok(None);
    }
    let consumers = log.consumers()?;
    let sealers = consumers.iter().filter_map(|consumer| {
        let (name, position) = (&consumer.name, consumer.position?);
        let is_cut = position >= first_removed && chunk_store::is_sealer(log.reader(), name);
        is_cut.then(|| format!("the consumer {name} has sealed the records up to {position}"))
    });
    Ok(Some(sealers.collect::<Vec<_>>().join(", and ")).filter(|sealers| !sealers.is_empty()))
}
