//! An LRU cache of byte ranges of files, which saves later queries from fetching them again through the pipe between
//! the engine process and the server.
//!
//! Entries never become stale, because files are immutable and their names are never reused. All clients can share the
//! cache, because a query learns only the names of the files that it is authorized to read.

use std::ops::Range;
use std::sync::Mutex;

use bytes::Bytes;
use datafusion::execution::cache::lru_queue::LruQueue;

use crate::ipc::locked;

/// The memory overhead of a cache entry, in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 400;

/// A byte range of a file.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct FileRange {
    pub(super) file: String,
    pub(super) range: Range<u64>,
}

pub(crate) struct RangeCache {
    bytes_max: usize,
    state: Mutex<CacheState>,
}

struct CacheState {
    entries: LruQueue<FileRange, Bytes>,
    bytes: usize,
}

impl RangeCache {
    pub(crate) fn new(bytes_max: usize) -> RangeCache {
        RangeCache { bytes_max, state: Mutex::new(CacheState { entries: LruQueue::new(), bytes: 0 }) }
    }

    pub(super) fn get(&self, key: &FileRange) -> Option<Bytes> {
        locked(&self.state).entries.get(key).cloned()
    }

    pub(super) fn insert(&self, key: FileRange, data: &Bytes) {
        let mut state = locked(&self.state);
        if state.entries.put(key, data.clone()).is_none() {
            state.bytes += data.len() + ENTRY_OVERHEAD_BYTES;
        }
        while state.bytes > self.bytes_max
            && let Some((_, oldest)) = state.entries.pop()
        {
            state.bytes = state.bytes.saturating_sub(oldest.len() + ENTRY_OVERHEAD_BYTES);
        }
    }
}

impl std::fmt::Debug for RangeCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pieces").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}
