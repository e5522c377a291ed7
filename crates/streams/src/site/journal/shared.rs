//! `Shared`: what the rounds of a journal, its checkpoints and the callers who wait for them have in common.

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
    /// The standing of the directory when this process opened it.
    pub(super) before: Standing,
    pub(super) shelf: Shelf,
    pub(super) dir: Arc<StreamsDir>,
    pub(super) tenure: Arc<Tenure>,
    pub(super) clock: Clock,
    /// What the bucket is known to have.
    pub(super) image: Arc<Mutex<Image>>,
    pub(super) marks: Marks,
    /// By their tables.
    pub(super) logs: Mutex<BTreeMap<String, Weak<StreamLog>>>,
    /// How many parts this process has named.
    pub(super) parts: AtomicU64,
}

impl Shared {
    /// Asks the bucket whether there is a later claim.
    pub(super) fn expect_own(&self) -> Result<(), Error> {
        self.tenure.expect_own_at(&self.shelf.store)
    }

    /// Returns a number that no other part of this claim has, so that a late request never meets a later object.
    pub(super) fn next_part(&self) -> u64 {
        self.parts.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn open_logs(&self) -> BTreeMap<String, Arc<StreamLog>> {
        let open = |log: &Weak<StreamLog>| log.upgrade().filter(|log| !log.is_closed());
        let mut logs = locked(&self.logs);
        let found: BTreeMap<_, _> =
            logs.iter().filter_map(|(table, log)| Some((table.clone(), open(log)?))).collect();
        logs.retain(|table, _| found.contains_key(table));
        found
    }

    /// An owner that holds its answers ends when its disk fails, because a standby can go on without any loss.
    pub(super) fn expect_disk_well(&self, found: Result<(), Error>) -> Result<(), Error> {
        if let (Err(error), Ack::Bucket) = (&found, self.settings.ack) {
            self.marks.change(|state| state.end_with(error.clone()));
        }
        found
    }
}
