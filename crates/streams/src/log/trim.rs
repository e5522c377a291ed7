//! Removes records from either end of a log, unless somebody still needs them.

use std::time::Duration;

use rtrans::{Consumers, Log, Retention, TransId};

use crate::error::Error;

/// Which of the first records are to go. Each bound that is given applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Trim {
    /// The first record that stays.
    pub before: Option<u64>,
    /// Records that are older go.
    pub older_than: Option<Duration>,
    /// So many of the last records stay.
    pub keep_records: Option<u64>,
    /// About so many bytes of the last records stay.
    pub keep_bytes: Option<u64>,
    /// Only records that all consumers have seen go.
    pub seen_by_all: bool,
    /// Records go even if a consumer has not seen them.
    pub force: bool,
    /// Nothing goes, and the result says what would stay.
    pub dry_run: bool,
}

/// Which of the last records are to go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncate {
    /// The last record that stays; 0 removes all.
    pub after: u64,
    /// Records go even if they are sealed.
    pub force: bool,
}

/// The records that remain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trimmed {
    /// The first of them.
    pub first: Option<u64>,
    /// The last of them.
    pub last: Option<u64>,
    /// How many went.
    pub records_removed: u64,
    /// Remarks for people.
    pub notes: Vec<String>,
}

impl Trim {
    /// Returns whether a bound is given besides the positions of the consumers.
    pub fn is_bounded(&self) -> bool {
        self.older_than.is_some() || self.before.or(self.keep_records).or(self.keep_bytes).is_some()
    }
}

/// Removes the first records of a log.
///
/// # Errors
/// [`Error::Unseen`], [`Error::NoConsumers`], and those of the log.
pub fn trim(log: &Log, arguments: &Trim) -> Result<Trimmed, Error> {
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
            return Err(Error::Unseen(message));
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
    Ok(Trimmed { notes, ..trimmed })
}

/// Returns the first record that exceeds none of the given bounds.
fn first_that_stays(log: &Log, arguments: &Trim) -> Result<TransId, Error> {
    let Trim { before, older_than, keep_records, keep_bytes, seen_by_all, .. } = *arguments;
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
    Ok(first.min(seen.ok_or(Error::NoConsumers)?))
}

/// Returns what a trim would leave.
fn after_trim(log: &Log, first: TransId) -> Result<Trimmed, Error> {
    let (next, there) = (log.next_id(), log.first_id());
    if first > next {
        return Err(rtrans::Error::BeyondEnd { id: first, last: next.previous() }.into());
    }
    let kept = there.max(first);
    let [first, last] = [Some(kept), next.previous()].map(|id| id.filter(|_| kept < next).map(TransId::get));
    Ok(Trimmed { first, last, records_removed: kept.get() - there.get(), notes: Vec::new() })
}

/// Rolls a log back. Sealed records go only by force, because the store would then have records that the log
/// does not have.
///
/// # Errors
/// [`Error::Sealed`], and those of the log.
pub fn truncate(log: &Log, arguments: Truncate) -> Result<Trimmed, Error> {
    let last = TransId::new(arguments.after);
    let mut notes = Vec::new();
    if let Some(sealed) = sealed_after(log, last)? {
        if !arguments.force {
            return Err(Error::Sealed(sealed));
        }
        notes.push(format!(
            "{sealed}. The sealed records stay in the store, and `loghold store continue --plan PLAN` lets sealing go on. For a named stream, restart the daemon with --take-over instead"
        ));
    }
    let next = log.next_id();
    log.truncate_after(last)?;
    Ok(Trimmed { notes, ..left(log, next.get().saturating_sub(log.next_id().get())) })
}

/// Describes the sealers that have sealed records after `last`, if there are any. `None` as `last` stands for
/// the place before the first record that is left.
fn sealed_after(log: &Log, last: Option<TransId>) -> Result<Option<String>, Error> {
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

/// Returns what the log has now.
fn left(log: &Log, records_removed: u64) -> Trimmed {
    let [first, last] = [log.first(), log.last()].map(|id| id.map(TransId::get));
    Trimmed { first, last, records_removed, notes: Vec::new() }
}
