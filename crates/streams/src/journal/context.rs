//! `JournalContext`: the state shared by replication rounds, checkpoints, and the callers that wait for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};

use host::{Clock, locked};

use crate::error::Error;
use crate::journal::JournalSettings;
use crate::journal::audit::WrittenCheckpoint;
use crate::journal::image::{Image, ObjectId};
use crate::journal::local_position::LocalPosition;
use crate::journal::progress::RoundProgress;
use crate::journal::standbys::Standbys;
use crate::journal::store::JournalStore;
use crate::log::stream_log::StreamLog;
use crate::metadata::claim::Ack;
use crate::metadata::dir::StreamsDir;
use crate::metadata::ownership::Ownership;

#[derive(Debug)]
pub(super) struct JournalContext {
    pub(super) settings: JournalSettings,
    /// As of this process's start: the last journal entry whose upload the data directory had begun, and whether the
    /// journal had all of the directory's acknowledged changes.
    pub(super) position_at_open: LocalPosition,
    pub(super) store: JournalStore,
    pub(super) dir: Arc<StreamsDir>,
    pub(super) ownership: Arc<Ownership>,
    pub(super) clock: Clock,
    /// The state of the data directory that has been replicated to the bucket so far.
    pub(super) image: Arc<Mutex<Image>>,
    pub(super) written_checkpoint: Mutex<WrittenCheckpoint>,
    /// Audits have read back the objects up to this one.
    pub(super) last_verified: Mutex<Option<ObjectId>>,
    pub(super) progress: RoundProgress,
    /// Set unless the journal runs in a simulation, where no thread may be started.
    pub(super) has_threads: OnceLock<()>,
    /// The logs to replicate, by table.
    pub(super) logs: Mutex<BTreeMap<String, Weak<StreamLog>>>,
    pub(super) standbys: Mutex<Standbys>,
    /// How many numbers this process has allocated for parts (journal objects with bytes of data files).
    pub(super) parts_allocated: AtomicU64,
}

impl JournalContext {
    /// The fencing check: fails if the bucket has a later claim. Uses the journal's client with its short timeout.
    pub(super) fn ensure_owner(&self) -> Result<(), Error> {
        self.ownership.ensure_owner_via(&self.store.claims)
    }

    /// Returns whether a standby may be waiting for the short failover timeout.
    pub(super) fn misses_standby(&self) -> bool {
        locked(&self.standbys).is_one_missed(self.clock.monotonic())
    }

    /// Allocates a number for a part (a journal object with bytes of data files). Numbers are unique within this claim,
    /// so that a delayed request cannot hit a newer object.
    pub(super) fn next_part(&self) -> u64 {
        self.parts_allocated.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the logs that have not been closed, by table, and forgets the others.
    pub(super) fn open_logs(&self) -> BTreeMap<String, Arc<StreamLog>> {
        let mut logs = locked(&self.logs);
        let mut open = BTreeMap::new();
        for (table, log) in logs.iter() {
            if let Some(log) = log.upgrade()
                && !log.is_closed()
            {
                open.insert(table.clone(), log);
            }
        }
        logs.retain(|table, _| open.contains_key(table));
        open
    }

    /// Handles a failure of the local disk, and returns `error` for the caller to propagate. With `--ack bucket`,
    /// replication stops for good, so that a standby takes over: the bucket has every acknowledged change.
    pub(super) fn on_disk_failure(&self, error: Error) -> Error {
        if self.settings.ack == Ack::Bucket {
            self.progress.update(|state| state.stop(error.clone()));
        }
        error
    }
}
