//! `HotBlocks`: which blocks (32 KiB units of caching) of an object are read repeatedly, such as the columns of a
//! dashboard. Eviction keeps these *hot* blocks, and drops the rest of the object first.

use std::collections::HashMap;
use std::ops::Range;

use crate::entry::{Usage, usage_after_read};
use crate::sizes::BLOCK_BYTES;

/// Only reads below this offset are tracked, which limits the memory for one object.
const TRACKED_BYTES: u64 = 1 << 30;

/// A block is no longer hot if it has not been read for this long.
const HOT_FOR_S: u64 = 24 * 3600;

/// The usage of each block that this process has read, by block number. It is not persisted.
#[derive(Debug, Default)]
pub(crate) struct HotBlocks(HashMap<u64, Usage>);

impl HotBlocks {
    /// Counts a use of each block in this byte range. Reads in quick succession count as one query, and so as one use.
    pub(crate) fn record_read(&mut self, range: &Range<u64>, now_s: u64) {
        for block in range.start / BLOCK_BYTES..range.end.min(TRACKED_BYTES).div_ceil(BLOCK_BYTES) {
            let usage = self.0.entry(block).or_default();
            *usage = usage_after_read(*usage, now_s).unwrap_or(*usage);
        }
    }

    /// Returns the numbers of the blocks that several queries have read, the last one within [`HOT_FOR_S`].
    pub(crate) fn hot(&self, now_s: u64) -> impl Iterator<Item = u64> {
        let is_hot = move |usage: &Usage| usage.times > 1 && now_s.abs_diff(usage.last_s) < HOT_FOR_S;
        self.0.iter().filter(move |(_, usage)| is_hot(usage)).map(|(block, _)| *block)
    }
}
