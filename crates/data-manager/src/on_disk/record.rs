//! `Record`: what is remembered of a published chunk, and `Hidden`: why it is not visible.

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
    /// The size of all its files.
    pub(crate) bytes: u64,
    /// File names, sorted and joined by `/`.
    pub(crate) names: Arc<str>,
    /// The position of its data directory.
    pub(crate) dir: u16,
    /// Its number in the order of publication. If two chunks begin at the same block, the one with the higher
    /// number is used.
    pub(crate) sequence: u64,
    /// Its directory, relative to the data directory. Only for a chunk in another program's layout, where it
    /// does not follow from the fields above.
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
pub(crate) enum Hidden {
    /// It is to be removed.
    Unwanted,
    /// Its bytes were read and differ from what was published. Its directory is to be moved to quarantine.
    Damaged,
    /// It was missing or could not be read. It becomes visible again when it is back.
    Away,
}
