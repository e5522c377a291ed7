//! Erasure (for example under the GDPR): deletes the values of specific records from a stream's table, store and log,
//! and from the server's caches.
//!
//! An erasure request is persisted before any work starts, and every step is idempotent, so an erasure resumes after a
//! restart.

use std::time::Duration;

use host::locked;
use quantity::counted;
use rtrans::{Likeness, Log, Place, TransId};
use sealer::Dataset;

use crate::error::{Error, Limit, WrongLog};
use crate::id_set::IdSet;
use crate::metadata::deletions::Deletions;
use crate::output::NextStep;
use crate::panic_guard::catch_panic;
use crate::stream::NamedStream;
use crate::stream::deletion::requests::{ErasureRequest, records_of};
use crate::task::blocking;

/// The maximum number of records that may await erasure from one table.
pub const ERASED_MAX: usize = 1_000_000;

/// The limit on the set of a stream's erased ids, so that its metadata fits into one file of 64 MiB. An id takes about two
/// bytes at most.
const ERASED_IDS_MIB_MAX: usize = 32;

/// How often a blocked or failed erasure is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of a stream's erasures. Each count is a number of records in unfinished requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ErasureProgress {
    /// Records whose rows may still be in the table.
    pub in_table: u64,
    /// Records whose values may still be in replaced files of the store, or in cached copies of those files.
    pub in_files: u64,
    /// The time until the chunk files that erasures have replaced are deleted from the store.
    pub remaining_grace: Option<Duration>,
    /// Records that may still be in a data file of the log.
    pub in_log: u64,
    /// What prevents the removal of erased records from the log, such as the names of consumers that have not read
    /// them.
    pub log_blocked_by: Option<String>,
    /// Whether the stream is a compacted topic that keeps its whole log, with the erased records.
    pub is_log_kept: bool,
    /// The error of the last attempt to advance the erasures. The attempt will be retried.
    pub failure: Option<String>,
    /// When the server opened the stream, in Unix milliseconds. An erasure requested before that time may have been
    /// lost in a failover or a restore.
    pub opened_ms: u64,
}

impl NamedStream {
    /// Persists an erasure request. The stream's maintenance task carries it out.
    pub(crate) fn begin_erasure(&self, mut records: Vec<u64>, as_of: Option<Place>) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        records.sort_unstable();
        records.dedup();
        if records.is_empty() {
            return Ok(());
        }

        let _aligned = self.lock_aligned()?;
        // The selection cannot have seen the rows that a repair brings back into a gap. Without one, no request waits for the
        // store, and an outage refuses none.
        if output.table_status().is_some_and(|table_status| has_gap(&table_status.dataset))
            && let Err(refusal @ Error::Invalid(_)) = self.ensure_no_unfinished_repair()
        {
            return Err(refusal);
        }
        let log = self.log().writer()?;
        let last_id = log.next_id().get() - 1;
        self.ensure_unchanged_since(&log, as_of)?;
        // An id that is not assigned yet would erase a future record.
        if let Some(unknown) = records.iter().find(|record| !(1..=last_id).contains(record)) {
            let message =
                format!("the stream {} has no record {unknown}: its last one is {last_id}", self.name());
            return Err(Error::Invalid(message));
        }

        // Finalizing the log's records forbids rolling them back, which would reassign the ids in the request to other
        // records.
        if let Some(last) = log.next_id().previous() {
            log.finalize(last)?;
        }
        if state.metadata().deletions.erased.bytes() > ERASED_IDS_MIB_MAX << 20 {
            return Err(Limit::ErasedIds(ERASED_IDS_MIB_MAX).into());
        }

        let request = ErasureRequest::new(records.into_iter().collect(), log.reader());
        state.erasures.update(|pending| {
            let requested = pending.iter().chain([&request]).filter(|request| request.count > 0);
            if requested.map(|request| request.records.len()).sum::<u64>() > ERASED_MAX as u64 {
                return Err(Error::unavailable(format!(
                    "{} are already waiting to be erased",
                    counted(ERASED_MAX, "record")
                )));
            }
            pending.push(request);
            Ok(())
        })?;

        locked(&state.erasures.obstacles).failure = None;
        output.wake_keeper();
        Ok(())
    }

    /// Persists a request to remove all present records from the log, once they are sealed and every consumer has read
    /// them. Their rows stay.
    pub(crate) fn begin_purge(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let _aligned = self.lock_aligned()?;
        self.log().writer()?.sync()?;
        let last = self.seal_all()?;
        if last == 0 {
            return state.publish_metadata();
        }
        // A trimmed record stays in its data file, so there is work even if the log shows none.
        let first = self.known_first_id().unwrap_or(self.reader()?.first_id());
        let count = (last + 1).saturating_sub(first.get()).max(1);
        // Without this, the request would keep the records in the base.
        state.update_metadata(|metadata, _| metadata.deletions.purged_upto = last)?;
        state.erasures.add(ErasureRequest::purge(last, count))?;
        output.wake_keeper();
        state.publish_metadata()
    }

    /// Fails if the log no longer has the record at `as_of`, its last one when the client selected the ids to erase.
    /// Those ids may then refer to other records.
    fn ensure_unchanged_since(&self, log: &Log, as_of: Option<Place>) -> Result<(), Error> {
        if let Some(place) = as_of
            && (place.id >= log.next_id() || log.reader().look(place)? != Likeness::Same)
        {
            return Err(WrongLog::ChangedSince(self.name().to_owned()).into());
        }
        Ok(())
    }

    /// Returns the place of the stream's last record: its id, and the timeline that tells it from a record that reuses
    /// the id after a rollback. First aligns the log's ids with the table's.
    ///
    /// # Errors
    /// [`Error::WrongLog`] if the record at `as_of`, an earlier result of this method, is gone. Those of the log, and
    /// those of the store unless the ids were aligned before.
    pub fn last_place(&self, as_of: Option<Place>) -> Result<Option<Place>, Error> {
        let _aligned = self.lock_aligned()?;
        let log = self.log().writer()?;
        self.ensure_unchanged_since(&log, as_of)?;
        Ok(log.next_id().previous().map(|last| log.reader().place(last)))
    }

    /// Returns the progress of the stream's erasures.
    ///
    /// # Errors
    /// Those of the disk.
    pub async fn erasure_progress(&self) -> Result<ErasureProgress, Error> {
        let stream = self.clone();
        blocking(move || stream.unless_removed(NamedStream::erasure_progress_blocking)).await
    }

    pub(crate) fn erasure_progress_blocking(&self) -> Result<ErasureProgress, Error> {
        let state = &self.state;
        let obstacles = locked(&state.erasures.obstacles).clone();
        let requests = state.erasures.all()?;
        let now = self.log().clock.monotonic();
        let count = |is_pending: fn(&ErasureRequest) -> bool| -> u64 {
            requests.iter().filter(|request| is_pending(request)).map(|request| request.count).sum()
        };
        let in_table = count(ErasureRequest::is_in_table);
        let in_files = count(ErasureRequest::is_in_files);
        let in_log = count(ErasureRequest::is_in_log);
        let grace_left = match obstacles.files_deleted_at {
            Some(at) if in_table == 0 => at.saturating_sub(now),
            _ => state.settings().maintenance.grace,
        };
        Ok(ErasureProgress {
            in_table,
            in_files,
            remaining_grace: (in_files > 0).then_some(grace_left),
            in_log,
            log_blocked_by: if in_log > 0 { obstacles.log_blocked_by } else { None },
            is_log_kept: self.is_compacted() && !self.settings().is_log_compacted,
            failure: obstacles.failure,
            opened_ms: state.opened_ms,
        })
    }

    /// Advances all pending erasures, and returns when to run again. The chunk files that an erasure replaces are
    /// deleted by regular table maintenance, once their grace period ends.
    pub(crate) fn advance_erasures(&self) -> NextStep {
        let erasures = &self.state.erasures;
        let result = catch_panic(|| {
            if erasures.all()?.is_empty() {
                let mut obstacles = locked(&erasures.obstacles);
                obstacles.log_blocked_by = None;
                obstacles.files_deleted_at = None;
                return Ok(());
            }
            drop(self.lock_aligned()?);
            // Every erasure step runs even if an earlier one fails, so that a failure in the log, the table or the
            // caches does not block erasing from the others.
            let steps = [
                catch_panic(|| self.lock_aligned().and_then(|_aligned| self.erase_from_table())),
                catch_panic(|| self.erase_from_log()),
                catch_panic(|| self.erase_from_files()),
            ];
            steps.into_iter().collect::<Result<(), Error>>()
        });
        let mut obstacles = locked(&erasures.obstacles);
        obstacles.failure = result.err().map(|error| error.to_string());
        if obstacles.failure.is_some() || obstacles.log_blocked_by.is_some() {
            return NextStep::After(RETRY_INTERVAL);
        }
        match obstacles.files_deleted_at {
            Some(at) => NextStep::After(at.saturating_sub(self.now()).max(RETRY_INTERVAL)),
            None => NextStep::WhenWoken,
        }
    }

    /// Publishes the requested ids in the stream's metadata, and then removes their rows.
    pub(crate) fn erase_from_table(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let requests = state.erasures.all()?;
        let records = records_of(&requests);
        let Some(last) = records.last() else { return Ok(()) };
        if last > self.seal_all()? {
            return Err(Error::unavailable(format!(
                "record {last} cannot be sealed yet: is a relay of the log stalled?"
            )));
        }

        let log = self.reader()?;
        let ids: Vec<u64> = records.iter().collect();
        let places = ids.iter().filter_map(|id| Some(log.place(TransId::new(*id)?)));
        let mut erased = Deletions { erased: records, ..Deletions::default() };
        erased.erased_on.extend(places.map(|place| (place.timeline(), place.id.get())));
        state.update_metadata(|metadata, _| metadata.deletions = metadata.deletions.union(&erased))?;
        // The commit point of the erasure: from here on, every server that takes over finishes it.
        state.publish_metadata()?;

        let epoch = output.erase(&ids)?.ok_or(Error::Interrupted)?.epoch;
        // Wakes table maintenance, which determines when the grace period of the replaced chunk files ends.
        output.wake_keeper();

        state.update_metadata(|metadata, _| metadata.deletions.applied = metadata.deletions.erased.len())?;
        state.erasures.update(|pending| {
            for request in pending.iter_mut().filter(|request| {
                request.is_in_table() && requests.iter().any(|handled| handled.records == request.records)
            }) {
                request.records = IdSet::default();
                request.epoch = Some(epoch);
                request.unseen_since = self.now();
            }
            Ok(())
        })
    }

    /// Evicts the cached copies of the chunk files that an erasure has replaced, once table maintenance has deleted
    /// those files from the store.
    fn erase_from_files(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let requests = state.erasures.all()?;
        let epochs = || requests.iter().filter_map(|request| request.epoch);
        let left = epochs().filter_map(|epoch| output.remaining_grace(epoch)).max();
        locked(&state.erasures.obstacles).files_deleted_at = left.map(|left| self.now().saturating_add(left));
        let Some(swept) = epochs().filter(|epoch| output.remaining_grace(*epoch).is_none()).max() else {
            return Ok(());
        };
        let done = requests.iter().filter(|request| request.epoch.is_some_and(|epoch| epoch <= swept));
        let unseen_since = done.map(|request| request.unseen_since).max().unwrap_or_default();
        state.node.cache.evict(&state.metadata().folder(), self.now().saturating_sub(unseen_since))?;
        state.erasures.update(|pending| {
            for request in pending {
                request.epoch.take_if(|epoch| *epoch <= swept);
            }
            Ok(())
        })
    }

    fn now(&self) -> Duration {
        self.state.node.clock.monotonic()
    }
}

fn has_gap(table: &Dataset) -> bool {
    table.shared_chunks().array_windows().any(|[one, next]| one.last_transid + 1 < next.first_transid)
}
