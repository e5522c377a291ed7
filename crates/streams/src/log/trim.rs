//! Trims the oldest records of a log (manual retention) and truncates the newest (rollback), unless consumers still
//! need them.

use std::time::Duration;

use rtrans::{ConsumerStatus, Consumers, Log, Retention, TransId};

use crate::error::{Error, Unconsumed};
use crate::log::group_name::is_group_consumer;

/// Selects the oldest records to remove. Every limit that is set applies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Trim {
    /// Removes the records before this id.
    pub before: Option<u64>,
    /// Removes the records older than this age.
    pub older_than: Option<Duration>,
    /// Keeps at most this many of the newest records.
    pub keep_records: Option<u64>,
    /// Keeps about this many bytes of the newest records.
    pub keep_bytes: Option<u64>,
    /// Removes only records that all consumers have read.
    pub seen_by_all: bool,
    /// Removes records even if a consumer has not read them.
    pub force: bool,
    /// Removes nothing, and reports what would remain.
    pub dry_run: bool,
}

/// Selects the newest records to roll back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Truncate {
    /// The last record to keep. 0 removes all records.
    pub after: u64,
    /// Removes records even if they are sealed.
    pub force: bool,
}

/// The result of a trim or a truncation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trimmed {
    /// The id of the first remaining record.
    pub first: Option<u64>,
    /// The id of the last remaining record.
    pub last: Option<u64>,
    /// The number of records removed.
    pub records_removed: u64,
    /// Notes to show to the user.
    pub notes: Vec<String>,
}

impl Trim {
    /// Returns whether any limit is set, apart from the consumer positions.
    pub fn has_limit(&self) -> bool {
        self.older_than.is_some() || self.before.or(self.keep_records).or(self.keep_bytes).is_some()
    }
}

/// Removes the oldest records of a log.
///
/// # Errors
/// [`Error::Unconsumed`], [`Error::NoConsumers`], and those of the log.
pub fn trim(log: &Log, params: &Trim) -> Result<Trimmed, Error> {
    let first = first_retained(log, params)?;
    // Check for lagging consumers only if the trim removes records. A consumer whose position is before the log start
    // would otherwise block even a trim that removes nothing.
    let blockers = if first > log.first_id() { blocking_consumers(log, first)? } else { Vec::new() };
    let mut notes = Vec::from_iter(ensure_consumed(&blockers, first, params.force)?);

    let trimmed = if params.dry_run {
        preview_trim(log, first)?
    } else {
        trim_result(log, log.trim_before(first)?.records)
    };

    let is_coarse = log.parameters().format_version == 1;
    if is_coarse && (params.dry_run || trimmed.first.is_some_and(|kept| kept < first.get())) {
        notes.push("format 1 removes whole directories only: some earlier records remain".to_owned());
    }
    if params.dry_run {
        notes.push("nothing was removed (--dry-run): this shows what would remain".to_owned());
    }
    Ok(Trimmed { notes, ..trimmed })
}

/// Fails if there are consumers that need a record before `first`. With `force`, returns a note on them instead.
pub(crate) fn ensure_consumed(
    blockers: &[ConsumerStatus],
    first: TransId,
    force: bool,
) -> Result<Option<String>, Error> {
    if blockers.is_empty() {
        return Ok(None);
    }
    let behind: Vec<String> = blockers
        .iter()
        .map(|blocker| match blocker.position {
            Some(position) => format!("{} (at {position})", blocker.name),
            None => format!("{} (has seen nothing)", blocker.name),
        })
        .collect();
    let message = format!("not all records before {first} were seen by {}", behind.join(", "));
    if force { Ok(Some(message)) } else { Err(Unconsumed::Consumers(message).into()) }
}

/// Returns the consumers that would miss something if the log began at `first`.
///
/// Unlike [`Log::who_blocks`], this includes a sealer or a Kafka group that has only skipped ids left. A sealer must seal
/// every id, and a client whose offset is before the start of the log would skip to its end.
pub(crate) fn blocking_consumers(log: &Log, first: TransId) -> Result<Vec<ConsumerStatus>, Error> {
    let reader = log.reader();
    reader.refresh()?;
    let mut consumers = log.consumers()?;
    consumers.retain(|consumer| {
        let unread = TransId::after(consumer.position).max(log.first_id())..first.min(log.next_id());
        let needs_every_id =
            || is_group_consumer(&consumer.name) || chunk_store::is_sealer(reader, &consumer.name);
        !unread.is_empty() && (reader.count(unread) > 0 || needs_every_id())
    });
    Ok(consumers)
}

/// Returns the first record that is within all the given limits.
pub(crate) fn first_retained(log: &Log, params: &Trim) -> Result<TransId, Error> {
    let Trim { before, older_than, keep_records, keep_bytes, seen_by_all, .. } = *params;
    let policy = Retention {
        bytes_max: keep_bytes,
        age_max: older_than,
        // Without any limit, only the consumer positions restrict the trim.
        records_max: if params.has_limit() { keep_records } else { Some(0) },
        consumers: Consumers::Ignore,
    };
    let first = log.first_kept(&policy)?.max(before.and_then(TransId::new)).unwrap_or_else(|| log.first_id());
    if !seen_by_all {
        return Ok(first);
    }
    let seen = log.consumers()?.into_iter().map(|consumer| TransId::after(consumer.position)).min();
    Ok(first.min(seen.ok_or(Error::NoConsumers)?))
}

/// Returns what a trim before `first` would leave, for a dry run.
fn preview_trim(log: &Log, first: TransId) -> Result<Trimmed, Error> {
    let next = log.next_id();
    let oldest = log.first_id();
    if first > next {
        return Err(rtrans::Error::BeyondEnd { id: first, last: next.previous() }.into());
    }
    let kept = oldest.max(first);
    let has_records = log.reader().count(kept..next) > 0;
    Ok(Trimmed {
        first: has_records.then(|| log.reader().first_from(kept).get()),
        last: log.last().filter(|_| has_records).map(TransId::get),
        records_removed: log.reader().count(oldest..kept),
        notes: Vec::new(),
    })
}

/// Rolls a log back. Removing sealed records requires `force`, because the store would then have records that the log
/// lacks.
///
/// # Errors
/// [`Error::Sealed`], and those of the log.
pub fn truncate(log: &Log, params: Truncate) -> Result<Trimmed, Error> {
    let last = TransId::new(params.after);
    let mut notes = Vec::new();
    if let Some(sealed) = describe_sealed_after(log, last)? {
        if !params.force {
            return Err(Error::Sealed(sealed));
        }
        notes.push(format!(
            "{sealed}. The sealed records stay in the store, and `loghold store continue --plan PLAN` resumes \
             sealing. For a named stream, restart the server with --take-over instead"
        ));
    }
    let removed = log.reader().count(TransId::after(last)..log.next_id());
    log.truncate_after(last)?;
    Ok(Trimmed { notes, ..trim_result(log, removed) })
}

/// Returns a message that lists the sealers which have sealed records after `last`, if there are any. If `last` is
/// `None`, all retained records count.
fn describe_sealed_after(log: &Log, last: Option<TransId>) -> Result<Option<String>, Error> {
    let first_removed = last.map_or_else(|| log.first_id(), TransId::next);
    // `Log` itself rejects a rollback into records that are trimmed or marked as final. Let it report that, because an
    // error about sealed records would suggest `force`, which cannot help.
    if first_removed < log.first_id() || log.finalized()?.is_some_and(|upto| first_removed <= upto) {
        return Ok(None);
    }
    let consumers = log.consumers()?;
    let sealers = consumers.iter().filter_map(|consumer| {
        let name = &consumer.name;
        let position = consumer.position?;
        let is_cut = position >= first_removed && chunk_store::is_sealer(log.reader(), name);
        is_cut.then(|| format!("the consumer {name} has sealed the records up to {position}"))
    });
    let sealers: Vec<String> = sealers.collect();
    Ok((!sealers.is_empty()).then(|| sealers.join(", and ")))
}

/// Returns the result of a trim or truncation from the log's current range.
fn trim_result(log: &Log, records_removed: u64) -> Trimmed {
    let first = log.first().map(TransId::get);
    let last = log.last().map(TransId::get);
    Trimmed { first, last, records_removed, notes: Vec::new() }
}
