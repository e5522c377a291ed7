//! `Erasures`: the unfinished erasure requests of one stream, persisted in its data directory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::locked;
use rtrans::{Likeness, Place, Reader, TransId};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::log::damage::DamageCheck;
use crate::log::renumbering::IdShift;
use crate::metadata::dir::StreamsDir;

/// One erasure request and its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ErasureRequest {
    /// The number of records in the original request.
    pub(super) count: u64,
    /// The sorted ids of the records whose rows may still be in the table.
    pub(super) records: Vec<u64>,
    /// The ids of the records whose rows have been removed from the table. They are kept because the records may be
    /// sealed from the log again if the store is restored from a backup or loses manifests.
    #[serde(default)]
    pub(super) taken_out: Vec<u64>,
    /// The log's timeline (its branch in the history of rollbacks) at the request's last record. It distinguishes the
    /// request's records from later ones that reuse their ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) timeline: Option<u64>,
    /// Whether this process has verified that the table has no rows for the records in `taken_out`.
    #[serde(skip)]
    pub(super) is_checked: bool,
    /// The manifest epoch that began after the request's rows were removed from the table. Cleared once the chunk files
    /// that contained them, and their cached copies, are deleted.
    pub(super) epoch: Option<u64>,
    /// An upper limit on the ids of the request's records in the log. `None` once they have been trimmed from the log.
    pub(super) last_in_log: Option<u64>,
    /// Whether a Kafka connection is still reading records that this erasure would trim from the log. Persisted, so
    /// that the trim also waits for that client after a restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_read: bool,
    /// The monotonic time since which no new table snapshot contains the erased rows.
    #[serde(skip)]
    pub(super) unseen_since: Duration,
}

#[derive(Debug)]
pub(super) struct Erasures {
    dir: Arc<StreamsDir>,
    table: String,
    /// The unfinished erasure requests, or `None` until they are loaded from disk. Locked while they are written.
    requests: Mutex<Option<Vec<ErasureRequest>>>,
    pub(super) obstacles: Mutex<ErasureObstacles>,
    /// Whether erased rows may have reappeared in the table. Snapshots fail while this is set.
    rows_may_have_reappeared: AtomicBool,
    erased_cache: Mutex<ErasedCache>,
}

/// Caches the ids of erased records, which readers of the log skip. Each change to the erasure requests installs a new
/// `OnceLock`, so ids computed from the old requests can only fill one that is no longer used.
type ErasedCache = Arc<OnceLock<Arc<[u64]>>>;

/// What kept a stream's erasure requests from finishing at the latest attempt.
#[derive(Clone, Debug, Default)]
pub(super) struct ErasureObstacles {
    pub(super) failure: Option<String>,
    pub(super) log_blocked_by: Option<String>,
    /// The monotonic time at which the last chunk file that still contains erased rows will be deleted.
    pub(super) files_deleted_at: Option<Duration>,
}

/// The records that must be neither served nor sealed again.
#[derive(Debug)]
pub(super) struct ErasedIds {
    /// The ids in the unfinished requests, sorted.
    pub(super) ids: Vec<u64>,
    /// Any record up to this id may have been erased too: the data directory was restored from a backup, and lacks the
    /// erasure request that listed the ids. 0 if no request was lost.
    pub(super) unknown_upto: u64,
}

/// The point from which a log's records are sealed into a table that already exists, as after a failover, and the
/// mapping between the record ids of log and table.
#[derive(Clone, Copy, Debug)]
pub(super) struct JoinPoint {
    /// From this record on, the table has the log's records under shifted ids. Earlier records have the same ids in
    /// both.
    pub(super) start: TransId,
    pub(super) shift: IdShift,
    /// The table's last record id at the time when the log joined the table, that is, became the source of its further
    /// rows.
    pub(super) sealed: u64,
    /// Whether the log is only now becoming the source of the table's rows. `false` if it already was, and the join
    /// point was derived from the table's chunks.
    pub(super) is_new: bool,
}

impl JoinPoint {
    /// Creates the join point for a log whose records are sealed into an existing table from now on. The record
    /// `in_log` gets the id `in_table`.
    pub(super) fn new(in_log: TransId, in_table: TransId) -> JoinPoint {
        let shift = IdShift { old: in_log, new: in_table };
        JoinPoint { start: in_log, shift, sealed: in_table.get() - 1, is_new: true }
    }
}

impl Erasures {
    pub(super) fn new(dir: &Arc<StreamsDir>, table: &str) -> Erasures {
        Erasures {
            dir: Arc::clone(dir),
            table: table.to_owned(),
            requests: Mutex::default(),
            obstacles: Mutex::default(),
            rows_may_have_reappeared: AtomicBool::new(false),
            erased_cache: Mutex::default(),
        }
    }

    pub(super) fn all(&self) -> Result<Vec<ErasureRequest>, Error> {
        self.read(<[ErasureRequest]>::to_vec)
    }

    fn read<T>(&self, read: impl FnOnce(&[ErasureRequest]) -> T) -> Result<T, Error> {
        let mut cached = locked(&self.requests);
        let requests = match cached.take() {
            Some(requests) => requests,
            None => self.dir.erasures(&self.table)?,
        };
        Ok(read(cached.insert(requests)))
    }

    /// Updates the requests durably, and drops the finished ones. After an error, the requests are reloaded from disk
    /// at their next use.
    pub(super) fn update(
        &self,
        change: impl FnOnce(&mut Vec<ErasureRequest>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut cached = locked(&self.requests);
        let before = match cached.take() {
            Some(requests) => requests,
            None => self.dir.erasures(&self.table)?,
        };
        let mut requests = before.clone();
        change(&mut requests)?;
        requests.retain(|request| request.is_in_files() || request.is_in_log() || request.is_unchecked());
        if requests != before {
            self.invalidate_erased_cache();
            self.dir.save_erasures(&self.table, &requests)?;
        }
        *cached = Some(requests);
        Ok(())
    }

    /// Adds a request to erase `records`, which are sorted ids in `log`.
    pub(super) fn add(&self, records: Vec<u64>, log: &Reader) -> Result<(), Error> {
        let mut request = ErasureRequest::new(records);
        request.bind_to_log(log);
        self.update(|requests| {
            requests.push(request);
            Ok(())
        })
    }

    /// Adds a request to trim all records up to `last` from the log. Used if the data directory was restored from a
    /// backup that predates an erasure, so that it is unknown which of those records were erased.
    pub(super) fn purge_log_upto(&self, last: u64) -> Result<(), Error> {
        self.update(|requests| {
            requests.push(ErasureRequest { last_in_log: Some(last), ..ErasureRequest::default() });
            Ok(())
        })
    }

    /// Requires the table to be checked again for erased rows, because records are about to be sealed a second time. If
    /// erased rows could reappear that way, table snapshots fail until the check is done.
    pub(super) fn require_table_check(&self) -> Result<(), Error> {
        self.update(|requests| {
            for request in requests {
                request.is_checked = false;
                self.rows_may_have_reappeared.fetch_or(request.is_unchecked(), Ordering::SeqCst);
            }
            Ok(())
        })
    }

    pub(super) fn mark_table_checked(&self) {
        self.rows_may_have_reappeared.store(false, Ordering::SeqCst);
    }

    /// Fails while records that were sealed a second time may have brought erased rows back into the table. Does not
    /// block.
    pub(super) fn ensure_table_checked(&self) -> Result<(), Error> {
        if self.rows_may_have_reappeared.load(Ordering::SeqCst) {
            return Err(Error::unavailable(
                "records were sealed again, and the erased ones are being removed",
            ));
        }
        Ok(())
    }

    /// Fails if the row of record `first`, or of a later one, was removed from the table. Such a record was sealed, so
    /// it looks unsealed only if the table is lost or was replaced by an older one.
    pub(super) fn ensure_none_taken_out_from(&self, first: u64) -> Result<(), Error> {
        let is_affected =
            |request: &ErasureRequest| request.taken_out.last().is_some_and(|last| *last >= first);
        if self.read(|requests| requests.iter().any(is_affected))? {
            return Err(Error::unavailable("the table has lost sealed records, and some of them are erased"));
        }
        Ok(())
    }

    /// Returns the ids of the erased records, which must never be sealed into the table again.
    pub(super) fn erased_ids(&self) -> Result<ErasedIds, Error> {
        Ok(collect_erased_ids(&self.all()?))
    }

    /// Like [`Erasures::erased_ids`], but in the numbering of the log that readers currently see. The log may just have
    /// been replaced by a copy whose record ids are shifted to match the table's, and which the store has not yet
    /// recorded as the table's log.
    pub(super) fn erased_ids_in_current_log(&self) -> Result<ErasedIds, Error> {
        let requests = match self.joining_requests()? {
            Some(requests) => requests,
            None => self.all()?,
        };
        Ok(collect_erased_ids(&requests))
    }

    pub(super) fn erased_cache(&self) -> ErasedCache {
        Arc::clone(&locked(&self.erased_cache))
    }

    pub(super) fn invalidate_erased_cache(&self) {
        *locked(&self.erased_cache) = ErasedCache::default();
    }

    /// Returns the erasure requests with shifted record ids, if the stream's log has just been replaced by a copy whose
    /// ids are shifted to match the table's. The store may not have recorded that copy as the table's log yet.
    pub(super) fn joining_requests(&self) -> Result<Option<Vec<ErasureRequest>>, Error> {
        self.dir.replacement_erasures(&self.table)
    }

    /// Returns the error of the latest attempt to carry out the erasure requests. Does not block.
    pub(super) fn failure(&self) -> Option<String> {
        locked(&self.obstacles).failure.clone()
    }
}

fn collect_erased_ids(requests: &[ErasureRequest]) -> ErasedIds {
    let mut ids: Vec<u64> = requests.iter().flat_map(ErasureRequest::record_ids).collect();
    ids.sort_unstable();
    let without_ids = requests.iter().filter(|request| request.record_ids().next().is_none());
    let unknown_upto = without_ids.filter_map(|request| request.last_in_log).max().unwrap_or(0);
    ErasedIds { ids, unknown_upto }
}

impl ErasureRequest {
    /// Creates a request to erase `records`, which must be sorted.
    pub(super) fn new(records: Vec<u64>) -> ErasureRequest {
        ErasureRequest {
            count: records.len() as u64,
            last_in_log: records.last().copied(),
            records,
            ..ErasureRequest::default()
        }
    }

    pub(super) fn record_ids(&self) -> impl Iterator<Item = u64> {
        self.records.iter().chain(&self.taken_out).copied()
    }

    /// Saves the timeline of the request's last record in `log`, so that a later reuse of its ids can be detected.
    pub(super) fn bind_to_log(&mut self, log: &Reader) {
        self.timeline = self.record_ids().max().and_then(TransId::new).map(|last| log.place(last).timeline());
    }

    /// Translates the request's record ids from the numbering of the `old` log to the table's, when the log is
    /// renumbered to match its table. A record that is in neither the log nor the table is dropped, because its id will
    /// be reused for another record.
    pub(super) fn renumber(&mut self, old: DamageCheck<'_>, joint: JoinPoint) -> Result<(), Error> {
        let last = self.record_ids().max().and_then(TransId::new);
        let end = old.log.next_id().get() - 1;
        let (in_log, in_table) = match last.zip(self.timeline) {
            Some((last, timeline)) => match old.look(Place::new(last, timeline), None)? {
                Likeness::Same => (last.get().min(end), joint.sealed),
                Likeness::Until(shared) => (shared.map_or(0, TransId::get), joint.sealed),
                Likeness::Other => (0, joint.sealed),
            },
            None if joint.is_new => (end, joint.sealed),
            // A request without a timeline was written by an earlier Loghold version, and already uses the table's ids.
            None => (0, u64::MAX),
        };
        let is_shifted = |id| (joint.start.get()..=in_log).contains(&id);
        let translate = |id: &u64| {
            if is_shifted(*id) { Some(joint.shift.apply(*id)) } else { (*id <= in_table).then_some(*id) }
        };
        for ids in [&mut self.records, &mut self.taken_out] {
            *ids = ids.iter().filter_map(translate).collect();
            ids.sort_unstable();
        }
        self.last_in_log = self
            .last_in_log
            .map(|last| last.min(end))
            .filter(|last| joint.shift.is_zero() || *last >= joint.start.get())
            .map(|last| joint.shift.apply(last));
        Ok(())
    }

    pub(super) fn is_in_table(&self) -> bool {
        !self.records.is_empty()
    }

    pub(super) fn is_unchecked(&self) -> bool {
        !self.is_checked && !self.taken_out.is_empty()
    }

    pub(super) fn is_in_files(&self) -> bool {
        self.is_in_table() || self.epoch.is_some()
    }

    pub(super) fn is_in_log(&self) -> bool {
        self.last_in_log.is_some()
    }
}
