//! `StartupContents`: what the data manager found in its data directories when it was opened. The catalogue is
//! initialized from it. A chunk's *sequence* is its number in the order of publication.

use std::sync::Arc;

use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::entry::StagedParts;
use crate::catalogue::leases::LoadedLease;
use crate::data_chunk::ChunkId;
use crate::on_disk::record::{HideReason, Record};

/// The contents of the data directories at startup.
#[derive(Debug, Default)]
pub(crate) struct StartupContents {
    /// Chunks that readers may use. They load fastest if most are sorted by dataset, first block and sequence.
    pub(crate) ready: Vec<Arc<ReadyChunk>>,
    /// Published chunks that readers must not find, because they are deleted, corrupt or unavailable.
    pub(crate) hidden: Vec<(Record, HideReason)>,
    /// Hidden chunks that are to be removed, and whose directories could not be accessed. They may be gone already.
    pub(crate) unverified: Vec<ChunkId>,
    /// Chunks that are in the index but not on disk.
    pub(crate) absent: Vec<Record>,
    /// Partial downloads.
    pub(crate) staged: Vec<(ChunkId, StagedParts)>,
    /// The leases (durable pins that expire) in each data directory.
    pub(crate) leases: Vec<LoadedLease>,
}

impl StartupContents {
    /// Returns the highest sequence number of all published chunks.
    pub(crate) fn last_sequence(&self) -> u64 {
        let ready = self.ready.iter().map(|ready_chunk| ready_chunk.sequence());
        let hidden = self.hidden.iter().map(|(record, _)| record).chain(&self.absent);
        ready.chain(hidden.map(|record| record.sequence)).max().unwrap_or_default()
    }
}
