//! `Action`: the work that the catalogue's `State` gives to the task loop. `State` only decides, and the loop starts
//! a task for each action, which does the I/O and reports back under the id `task`.
//!
//! A *hidden* chunk was published, but readers no longer find it, because it is deleted, corrupt or unavailable. An
//! *intent* is the journal record of such a change. `dir` is a position in the list of data directories.

use std::sync::Arc;

use crate::cancel::CancelToken;
use crate::catalogue::entry::{HiddenCopy, WantedChunk};
use crate::catalogue::leases::LeaseWork;
use crate::catalogue::progress::StagingProgress;
use crate::data_chunk::ChunkId;
use crate::on_disk::record::{HideReason, Record};

/// A task for the task loop to start.
#[derive(Debug)]
pub(crate) enum Action {
    /// Download and publish a chunk.
    Download(DownloadOrder),
    /// Move the directory of a hidden, unpinned chunk to the trash and delete it, or move it to quarantine.
    Remove(Removal),
    /// Delete the staged parts (the partial download) of a chunk.
    Discard { task: u64, id: ChunkId, dir: u16 },
    /// Write intents to the journal and fsync it, in this order.
    WriteIntents(Vec<Intent>),
    /// Write or remove the file of a lease, which keeps chunks on disk until it expires.
    Lease(LeaseWork),
    /// Check whether the files of unavailable chunks are back.
    Recheck(Vec<HiddenCopy>),
}

/// A download to run.
#[derive(Debug)]
pub(crate) struct DownloadOrder {
    pub(crate) task: u64,
    pub(crate) wanted: WantedChunk,
    /// The data directory that the chunk goes to.
    pub(crate) dir: u16,
    /// The number of consecutive failed attempts before this one.
    pub(crate) attempts: u32,
    /// Cancels the download. Hashing of files that are already on disk stops at the next segment.
    pub(crate) cancel: CancelToken,
    pub(crate) progress: Arc<StagingProgress>,
}

/// A removal to run.
#[derive(Debug)]
pub(crate) struct Removal {
    pub(crate) task: u64,
    pub(crate) record: Record,
    /// Why the chunk is removed. A corrupt chunk is moved to quarantine instead of being deleted.
    pub(crate) why: HideReason,
    /// Other data directories, from which the chunk is deleted too, because somebody may have put a copy there.
    pub(crate) elsewhere: Vec<u16>,
}

/// A change of a chunk's visibility, which is written to the journal so that it survives a crash.
#[derive(Debug, Clone)]
pub(crate) struct Intent {
    pub(crate) record: Record,
    /// Why the chunk is hidden. `None` if a hidden chunk becomes visible again.
    pub(crate) hidden: Option<HideReason>,
}
