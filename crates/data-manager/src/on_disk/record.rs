//! `Record`: what a data directory's index stores about a published chunk. The catalogue uses the same type in
//! memory. `HideReason` says why a chunk in the index is hidden from readers.

use std::path::PathBuf;
use std::sync::Arc;

use crate::data_chunk::{BlockRange, ChunkId, DatasetId};
use crate::on_disk::layout;

/// What is stored about a published chunk, in memory and in the index. The URLs of its files are only in the
/// chunk's manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) id: ChunkId,
    pub(crate) dataset_id: DatasetId,
    pub(crate) block_range: BlockRange,
    /// The total size of the chunk's files.
    pub(crate) bytes: u64,
    /// File names, sorted and joined by `/`.
    pub(crate) names: Arc<str>,
    /// The position of the chunk's data directory in `Options::data_dirs`.
    pub(crate) dir: u16,
    /// The publication order. If two chunks begin at the same block, lookups return the one with the higher number.
    pub(crate) sequence: u64,
    /// The directory of a chunk in another program's layout, relative to the data directory. The path of any other
    /// chunk is derived from the fields above.
    pub(crate) foreign_path: Option<Arc<str>>,
}

impl Record {
    /// Returns the chunk's path, relative to its data directory.
    pub(crate) fn path(&self) -> PathBuf {
        match &self.foreign_path {
            Some(path) => PathBuf::from(&**path),
            None => layout::chunk_path(&self.dataset_id, &self.block_range, &self.id),
        }
    }
}

/// Why a chunk in the index is not visible.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HideReason {
    /// The chunk was deleted, and its files are to be removed.
    Unwanted,
    /// The chunk is corrupt: its bytes differ from what was published. Its directory is to be moved to quarantine.
    Damaged,
    /// The chunk is unavailable: its files were missing or unreadable. It becomes visible again when they are back.
    Away,
}
