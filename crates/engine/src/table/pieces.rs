//! `Pieces`: the parts of files that were read last, so that the next query need not get them through the pipe.
//!
//! The name of a file never stands for other bytes, and a query learns only the names of the files that it may read.

use std::ops::Range;
use std::sync::Mutex;

use bytes::Bytes;
use datafusion::execution::cache::lru_queue::LruQueue;

use crate::link::locked;

/// What an entry takes besides its bytes.
const ENTRY_BYTES: usize = 400;

/// The name of a file, and a range in it.
pub(super) type Place = (String, Range<u64>);

pub(crate) struct Pieces {
    bytes_max: usize,
    kept: Mutex<(LruQueue<Place, Bytes>, usize)>,
}

impl Pieces {
    pub(crate) fn new(bytes_max: usize) -> Pieces {
        Pieces { bytes_max, kept: Mutex::new((LruQueue::new(), 0)) }
    }

    pub(super) fn get(&self, place: &Place) -> Option<Bytes> {
        locked(&self.kept).0.get(place).cloned()
    }

    pub(super) fn keep(&self, place: Place, piece: &Bytes) {
        let (kept, bytes) = &mut *locked(&self.kept);
        if kept.put(place, piece.clone()).is_none() {
            *bytes += piece.len() + ENTRY_BYTES;
        }
        while *bytes > self.bytes_max
            && let Some((_, oldest)) = kept.pop()
        {
            *bytes = bytes.saturating_sub(oldest.len() + ENTRY_BYTES);
        }
    }
}

impl std::fmt::Debug for Pieces {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pieces").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}
