//! `loghold log trim`: removes records from the beginning of a log.

use rtrans::{Consumers, Create, Log, Options, Retention, TransId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::args::log::TrimArguments;
use crate::commands::log::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::output::{or_none, print_object};

/// The records that remain after a trim. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Trimmed {
    first: Option<u64>,
    last: Option<u64>,
    records_removed: u64,
    /// Remarks for people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    notes: Vec<String>,
}

/// Why nothing was removed.
#[derive(Debug)]
pub(crate) enum NotTrimmed {
    /// Only force removes these records: a consumer has not seen them, or they are sealed.
    Refused(String),
    Failed(Failure),
}

impl Trimmed {
    pub(super) fn with_notes(self, notes: Vec<String>) -> Trimmed {
        Trimmed { notes, ..self }
    }
}

impl NotTrimmed {
    /// Returns the failure of the command. The hint is for a refusal.
    pub(super) fn failure(self, hint: &str) -> Failure {
        match self {
            NotTrimmed::Refused(what) => Failure::new(Exit::Error, what).hint(hint),
            NotTrimmed::Failed(failure) => failure,
        }
    }
}

impl<E: Into<Failure>> From<E> for NotTrimmed {
    fn from(error: E) -> NotTrimmed {
        NotTrimmed::Failed(error.into())
    }
}

pub(crate) fn run(context: &Context, arguments: &TrimArguments) -> Outcome<Exit> {
    if arguments.before == Some(0) {
        return Err(Failure::usage("ids begin with 1: before 0 there is nothing to trim"));
    }
    if let Some(served) = context.served()? {
        return print(context, served.trim(arguments)?);
    }
    let log = context.writer(&Options { create: Create::Never, ..Options::default() })?;
    let trimmed = trim(&log, arguments).map_err(|error| error.failure(UNSEEN_HINT))?;
    log.close()?;
    print(context, trimmed)
}

/// What to do about a consumer that has not seen all of the records.
pub(crate) const UNSEEN_HINT: &str = "remove only what they have seen with --seen-by-all, or a consumer that is not coming back with `loghold log consumers rm`; --force removes the records all the same, and they are told";

/// Removes the first records of a log.
pub(crate) fn trim(log: &Log, arguments: &TrimArguments) -> Result<Trimmed, NotTrimmed> {
    let first = first_that_stays(log, arguments)?;
    let mut notes = Vec::new();
    // A consumer may be behind records that are gone already. It does not block a trim that removes nothing.
    let blockers = if first > log.first_id() { log.who_blocks(first)? } else { Vec::new() };
    if !blockers.is_empty() {
        let behind: Vec<String> = blockers
            .iter()
            .map(|blocker| match blocker.position {
                Some(position) => format!("{} (at {position})", blocker.consumer),
                None => format!("{} (has seen nothing)", blocker.consumer),
            })
            .collect();
        let message = format!("not all records before {first} were seen by {}", behind.join(", "));
        if !arguments.force {
            return Err(NotTrimmed::Refused(message));
        }
        notes.push(message);
    }
    let trimmed =
        if arguments.dry_run { after_trim(log, first)? } else { left(log, log.trim_before(first)?.records) };
    let is_coarse = log.parameters().format_version == 1;
    if is_coarse && (arguments.dry_run || trimmed.first.is_some_and(|kept| kept < first.get())) {
        notes.push("format 1 removes whole directories only: some records before that one stay".to_owned());
    }
    if arguments.dry_run {
        notes.push("nothing was removed: this is what --dry-run would leave".to_owned());
    }
    Ok(trimmed.with_notes(notes))
}

/// Returns the first record that exceeds none of the given bounds.
fn first_that_stays(log: &Log, arguments: &TrimArguments) -> Outcome<TransId> {
    let TrimArguments { before, older_than, keep_records, keep_bytes, seen_by_all, .. } = *arguments;
    let policy = Retention {
        bytes_max: keep_bytes,
        age_max: older_than,
        // Without another bound, the consumers alone decide.
        records_max: if arguments.is_bounded() { keep_records } else { Some(0) },
        consumers: Consumers::Ignore,
    };
    let first = log.first_kept(&policy)?.max(before.and_then(TransId::new)).unwrap_or_else(|| log.first_id());
    if !seen_by_all {
        return Ok(first);
    }
    let seen = log.consumers()?.into_iter().map(|consumer| TransId::after(consumer.position)).min();
    let nobody = || {
        Failure::new(Exit::NotFound, "the log has no consumers, so that nothing was seen by all")
            .hint("leave out --seen-by-all, and say what is to stay")
    };
    Ok(first.min(seen.ok_or_else(nobody)?))
}

/// Returns what a trim would leave.
fn after_trim(log: &Log, first: TransId) -> Outcome<Trimmed> {
    let (next, there) = (log.next_id(), log.first_id());
    if first > next {
        return Err(rtrans::Error::BeyondEnd { id: first, last: next.previous() }.into());
    }
    let kept = there.max(first);
    let [first, last] = [Some(kept), next.previous()].map(|id| id.filter(|_| kept < next).map(TransId::get));
    Ok(Trimmed { first, last, records_removed: kept.get() - there.get(), notes: Vec::new() })
}

/// Returns what the log has now.
pub(super) fn left(log: &Log, records_removed: u64) -> Trimmed {
    let [first, last] = [log.first(), log.last()].map(|id| id.map(TransId::get));
    Trimmed { first, last, records_removed, notes: Vec::new() }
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
