//! `JournalContext`: the state shared by replication rounds, checkpoints, and the callers that wait for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use host::{Clock, locked};

use crate::error::Error;
use crate::log::stream_log::StreamLog;
use crate::site::claim::{Ack, Tenure};
use crate::site::dir::StreamsDir;
use crate::site::journal::JournalSettings;
use crate::site::journal::image::Image;
use crate::site::journal::marks::Marks;
use crate::site::journal::shelf::Shelf;
use crate::site::journal::standing::Standing;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) settings: JournalSettings,
    /// The position that the directory had when this process opened it.
    pub(super) before: Standing,
    pub(super) shelf: Shelf,
    pub(super) dir: Arc<StreamsDir>,
    pub(super) tenure: Arc<Tenure>,
    pub(super) clock: Clock,
    /// The state of the directory that the bucket is known to have.
    pub(super) image: Arc<Mutex<Image>>,
    pub(super) marks: Marks,
    /// The logs to replicate, by table.
    pub(super) logs: Mutex<BTreeMap<String, Weak<StreamLog>>>,
    /// How many part numbers this process has allocated.
    pub(super) parts: AtomicU64,
}

impl Shared {
    /// The fencing check: fails if the bucket has a later claim. Uses the journal's client with its short timeout.
    pub(super) fn expect_own(&self) -> Result<(), Error> {
        self.tenure.expect_own_at(&self.shelf.store)
    }

    /// Allocates a part number that is unique within this claim, so that a delayed request cannot hit a newer object.
    pub(super) fn next_part(&self) -> u64 {
        self.parts.fetch_add(1, Ordering::Relaxed) + 1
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

    /// With `--ack bucket`, a disk failure stops replication for good, because a failover loses nothing. Returns the
    /// error for the caller to propagate.
    pub(super) fn on_disk_failure(&self, error: Error) -> Error {
        if self.settings.ack == Ack::Bucket {
            self.marks.change(|state| state.end_with(error.clone()));
        }
        error
    }
}
