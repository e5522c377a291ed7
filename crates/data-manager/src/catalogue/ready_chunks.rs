//! `ReadyChunks`: the catalogue's set of *ready* chunks, which are downloaded and visible to readers. It indexes them
//! by id and by block. Readers get clones of the index by block as their snapshots.

use std::mem;
use std::sync::Arc;

use crate::catalogue::by_id::ById;
use crate::catalogue::chunk_ref::{Locations, ReadyChunk};
use crate::catalogue::snapshot::Snapshot;
use crate::data_chunk::ChunkId;

/// The ready chunks.
#[derive(Debug, Default)]
pub(crate) struct ReadyChunks {
    pub(crate) by_id: ById,
    by_block: Snapshot,
    /// The parts of their paths that the chunks share.
    pub(crate) locations: Locations,
    /// Whether the chunks have changed since the last snapshot.
    is_changed: bool,
}

impl ReadyChunks {
    pub(crate) fn new(locations: Locations) -> ReadyChunks {
        ReadyChunks { locations, is_changed: true, ..ReadyChunks::default() }
    }

    /// Adds the chunks that were found at startup. This is fastest if they are sorted by dataset, first block and
    /// order of publication.
    pub(crate) fn load(&mut self, chunks: Vec<Arc<ReadyChunk>>) {
        self.by_id.reserve(chunks.len());
        for ready_chunk in &chunks {
            self.by_id.insert(Arc::clone(ready_chunk));
        }
        self.by_block = Snapshot::from_sorted(chunks);
        self.is_changed = true;
    }

    pub(crate) fn insert(&mut self, ready_chunk: Arc<ReadyChunk>) {
        self.by_id.insert(Arc::clone(&ready_chunk));
        self.by_block.insert(ready_chunk);
        self.is_changed = true;
    }

    /// Removes a chunk, and returns the reference that this set had.
    pub(crate) fn remove(&mut self, id: &ChunkId) -> Option<Arc<ReadyChunk>> {
        let ready_chunk = self.by_id.remove(id)?;
        self.by_block.remove(&ready_chunk);
        self.is_changed = true;
        Some(ready_chunk)
    }

    pub(crate) fn get(&self, id: &ChunkId) -> Option<&Arc<ReadyChunk>> {
        self.by_id.get(id)
    }

    /// Returns a snapshot for readers, if the chunks have changed since the last call.
    pub(crate) fn changed(&mut self) -> Option<Snapshot> {
        mem::take(&mut self.is_changed).then(|| self.by_block.clone())
    }
}
