//! `Erasures`: the unfinished erasure requests of one stream, persisted in its data directory.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::locked;
use rtrans::{Likeness, Place, Reader, TransId};
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::damage::DamageCheck;
use crate::metadata::dir::StreamsDir;
use crate::stream::deletion::unreadable::UnreadableRecords;

/// One erasure request and its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ErasureRequest {
    /// The number of records that a user has asked for. 0 if recovery has made the request.
    pub(crate) count: u64,
    /// The records whose rows may still be in the table.
    pub(crate) records: IdSet,
    /// Where earlier versions kept the ids whose rows were removed. They return to `records`, and so reach the metadata.
    #[serde(default, skip_serializing)]
    taken_out: IdSet,
    /// The log's timeline (its branch in the history of rollbacks) at the request's last record. It distinguishes the
    /// request's records from later ones that reuse their ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) timeline: Option<u64>,
    /// Whether the rows were erased before, and have come back. Queries fail until they are gone again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_reappeared: bool,
    /// The manifest epoch that began after the request's rows were removed from the table. Cleared once the chunk files
    /// that contained them, and their cached copies, are deleted.
    pub(crate) epoch: Option<u64>,
    /// An upper limit on the ids of the request's records in the log. `None` once they have been trimmed from the log.
    pub(crate) last_in_log: Option<u64>,
    /// Only earlier versions have used this.
    #[serde(default, skip_serializing)]
    is_read: bool,
    /// The monotonic time since which no new table snapshot contains the erased rows.
    #[serde(skip)]
    pub(crate) unseen_since: Duration,
}

#[derive(Debug)]
pub(crate) struct Erasures {
    dir: Arc<StreamsDir>,
    table: String,
    /// The unfinished erasure requests, or `None` until they are loaded from disk. Locked while they are written.
    requests: Mutex<Option<Vec<ErasureRequest>>>,
    pub(crate) obstacles: Mutex<ErasureObstacles>,
    unreadable: Mutex<UnreadableCache>,
}

/// Each change installs a new `OnceLock`, so a value computed from the old state can only fill one that is no longer used.
type UnreadableCache = Arc<OnceLock<Arc<UnreadableRecords>>>;

/// What kept a stream's erasure requests from finishing at the latest attempt.
#[derive(Clone, Debug, Default)]
pub(crate) struct ErasureObstacles {
    pub(crate) failure: Option<String>,
    pub(crate) log_blocked_by: Option<String>,
    /// The monotonic time at which the last chunk file that still contains erased rows will be deleted.
    pub(crate) files_deleted_at: Option<Duration>,
}

impl Erasures {
    pub(crate) fn new(dir: &Arc<StreamsDir>, table: &str) -> Erasures {
        Erasures {
            dir: Arc::clone(dir),
            table: table.to_owned(),
            requests: Mutex::default(),
            obstacles: Mutex::default(),
            unreadable: Mutex::default(),
        }
    }

    pub(crate) fn all(&self) -> Result<Vec<ErasureRequest>, Error> {
        let mut cached = locked(&self.requests);
        let requests = self.load(cached.take())?;
        Ok(cached.insert(requests).clone())
    }

    fn load(&self, cached: Option<Vec<ErasureRequest>>) -> Result<Vec<ErasureRequest>, Error> {
        match cached {
            Some(requests) => Ok(requests),
            None => Ok(self.dir.erasures(&self.table)?.into_iter().map(ErasureRequest::migrated).collect()),
        }
    }

    /// Returns the records whose rows are still to be removed.
    pub(crate) fn pending(&self) -> Result<IdSet, Error> {
        Ok(records_of(&self.all()?))
    }

    /// Like [`Erasures::pending`], without the requests that recovery has made.
    pub(crate) fn requested(&self) -> Result<IdSet, Error> {
        let mut requests = self.all()?;
        requests.retain(|request| request.count > 0);
        Ok(records_of(&requests))
    }

    /// Updates the requests durably, and drops the finished ones. After an error, the requests are reloaded from disk
    /// at their next use.
    pub(crate) fn update(
        &self,
        change: impl FnOnce(&mut Vec<ErasureRequest>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut cached = locked(&self.requests);
        let before = self.load(cached.take())?;
        let mut requests = before.clone();
        change(&mut requests)?;
        requests.retain(|request| request.is_in_files() || request.is_in_log());
        requests.dedup_by(|later, earlier| earlier.absorb(later));
        if requests != before {
            self.invalidate_unreadable();
            self.dir.save_erasures(&self.table, &requests)?;
        }
        *cached = Some(requests);
        Ok(())
    }

    pub(crate) fn add(&self, request: ErasureRequest) -> Result<(), Error> {
        if !request.is_in_table() && !request.is_in_log() {
            return Ok(());
        }
        self.update(|requests| {
            requests.push(request);
            Ok(())
        })
    }

    pub(crate) fn ensure_no_row_reappeared(&self) -> Result<(), Error> {
        if self.all()?.iter().any(|request| request.has_reappeared && request.is_in_table()) {
            return Err(Error::unavailable("erased rows are being removed after a failover or a recovery"));
        }
        Ok(())
    }

    pub(super) fn unreadable_cache(&self) -> UnreadableCache {
        Arc::clone(&locked(&self.unreadable))
    }

    pub(crate) fn invalidate_unreadable(&self) {
        *locked(&self.unreadable) = UnreadableCache::default();
    }

    /// Returns the error of the latest attempt to carry out the erasure requests. Does not block.
    pub(crate) fn failure(&self) -> Option<String> {
        locked(&self.obstacles).failure.clone()
    }
}

pub(super) fn records_of(requests: &[ErasureRequest]) -> IdSet {
    requests.iter().fold(IdSet::default(), |all, request| all.union(&request.records))
}

impl ErasureRequest {
    /// Creates a request to erase `records` of `log`.
    pub(crate) fn new(records: IdSet, log: &Reader) -> ErasureRequest {
        let mut request = ErasureRequest {
            count: records.len(),
            last_in_log: records.last(),
            records,
            ..ErasureRequest::default()
        };
        request.bind_to_log(log);
        request
    }

    /// Creates a request to remove the `count` records up to `last` from the log alone.
    pub(crate) fn purge(last: u64, count: u64) -> ErasureRequest {
        ErasureRequest { count, last_in_log: Some(last), ..ErasureRequest::default() }
    }

    /// Creates a request for erased records whose rows may still be in the table.
    pub(super) fn unfinished(records: IdSet) -> ErasureRequest {
        ErasureRequest { records, ..ErasureRequest::default() }
    }

    /// Creates a request for erased records whose rows have come back.
    pub(super) fn reappeared(records: IdSet) -> ErasureRequest {
        ErasureRequest { has_reappeared: true, ..ErasureRequest::unfinished(records) }
    }

    pub(crate) fn migrated(self) -> ErasureRequest {
        ErasureRequest { records: self.records.union(&self.taken_out), taken_out: IdSet::default(), ..self }
    }

    /// Takes over a later request if both only wait for the log, as those of a compacted topic do for ever.
    fn absorb(&mut self, later: &ErasureRequest) -> bool {
        if self.is_in_files() || later.is_in_files() || (self.count == 0) != (later.count == 0) {
            return false;
        }
        self.count += later.count;
        self.last_in_log = self.last_in_log.max(later.last_in_log);
        true
    }

    /// Saves the timeline of the request's last record in `log`, so that a later reuse of its ids can be detected.
    pub(crate) fn bind_to_log(&mut self, log: &Reader) {
        self.timeline = self.records.last().and_then(TransId::new).map(|last| log.place(last).timeline());
    }

    /// Returns those of its records that `log` has had. The request may have been made for another copy of the log.
    pub(crate) fn records_in(&self, log: DamageCheck<'_>) -> Result<IdSet, Error> {
        let likeness = match self.records.last().and_then(TransId::new).zip(self.timeline) {
            Some((last, timeline)) => log.look(Place::new(last, timeline), None)?,
            None => Likeness::Same,
        };
        let end = match likeness {
            Likeness::Same => log.log.next_id(),
            Likeness::Until(shared) => TransId::after(shared),
            Likeness::Other => TransId::FIRST,
        };
        Ok(self.records.within(0..end.get()))
    }

    pub(crate) fn is_in_table(&self) -> bool {
        !self.records.is_empty()
    }

    pub(crate) fn is_in_files(&self) -> bool {
        self.is_in_table() || self.epoch.is_some()
    }

    pub(crate) fn is_in_log(&self) -> bool {
        self.last_in_log.is_some()
    }
}
