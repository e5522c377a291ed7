//! `Action`: the work that the state gives to the loop. Pure.

use std::sync::Arc;

use crate::cancel::Cancel;
use crate::catalogue::entry::{HiddenCopy, Wanted};
use crate::catalogue::leases::LeaseWork;
use crate::catalogue::progress::StagingProgress;
use crate::data_chunk::ChunkId;
use crate::on_disk::record::{Hidden, Record};

/// A task for the loop to start.
#[derive(Debug)]
pub(crate) enum Action {
    /// Download and publish a chunk.
    Download(Order),
    /// Move the directory of a hidden, unpinned chunk away, and delete it or keep it in quarantine.
    Remove(Removal),
    /// Delete staged parts that are no longer wanted.
    Discard { task: u64, id: ChunkId, dir: u16 },
    /// Make intents durable, in this order.
    Note(Vec<Intent>),
    /// Write or remove the file of a lease.
    Lease(LeaseWork),
    /// Check whether chunks that were away are back.
    Look(Vec<HiddenCopy>),
}

/// A download to run.
#[derive(Debug)]
pub(crate) struct Order {
    pub(crate) task: u64,
    pub(crate) wanted: Wanted,
    /// The data directory that the chunk goes to.
    pub(crate) dir: u16,
    pub(crate) attempts: u32,
    /// Set when the download is stopped from outside. Hashing of files that are already on disk stops at the
    /// next segment.
    pub(crate) cancel: Cancel,
    pub(crate) progress: Arc<StagingProgress>,
}

/// A removal to run.
#[derive(Debug)]
pub(crate) struct Removal {
    pub(crate) task: u64,
    pub(crate) record: Record,
    /// A damaged chunk is kept in quarantine.
    pub(crate) why: Hidden,
    /// Other data directories, from which the chunk is deleted too, because somebody may have put a copy there.
    pub(crate) elsewhere: Vec<u16>,
}

/// A decision that must survive a crash.
#[derive(Debug, Clone)]
pub(crate) struct Intent {
    pub(crate) record: Record,
    /// Why the chunk is hidden. `None` if it was hidden and is shown again.
    pub(crate) hidden: Option<Hidden>,
}
