//! `VerifiedBlocks`: the blocks (32 KiB units) of a cache file that have passed their checksum.
//!
//! A zero-copy send passes memory-mapped bytes to a socket without reading them, so it cannot verify them. It may
//! only send blocks that an earlier read has verified. They stay verified until the file is modified, or its bytes
//! leave the page cache.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use host::{File, locked};

/// Clones share their state, so the cache's index keeps the set while the file is closed.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerifiedBlocks(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The file's change time (ctime) from before the first block was verified.
    changed_ns: Option<i128>,
    /// A flag for each block, up to the last verified one.
    is_verified: Vec<bool>,
}

impl VerifiedBlocks {
    /// Returns the first block of the range that is not verified, or else the end of the range.
    pub(crate) fn prefix_end(&self, file: &File, mut blocks: Range<usize>) -> usize {
        let state = self.lock_current(file);
        let end = blocks.end;
        blocks.find(|block| state.is_verified.get(*block) != Some(&true)).unwrap_or(end)
    }

    /// Marks blocks as verified. Call [`VerifiedBlocks::prefix_end`] before reading them, because it records the
    /// file's change time. Otherwise its next call may find a different time, and clear the set.
    pub(crate) fn add(&self, blocks: Range<usize>) {
        let is_verified = &mut locked(&self.0).is_verified;
        is_verified.resize(is_verified.len().max(blocks.end), false);
        is_verified.get_mut(blocks).unwrap_or_default().fill(true);
    }

    pub(crate) fn clear(&self) {
        locked(&self.0).is_verified.clear();
    }

    /// Writes to the file's header without invalidating the verified blocks.
    pub(crate) fn write_header(&self, file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut state = self.lock_current(file);
        file.write_all_at(bytes, at)?;
        state.changed_ns = file.changed_ns();
        Ok(())
    }

    /// Locks the set, and clears it if the file has changed since the last call.
    fn lock_current(&self, file: &File) -> MutexGuard<'_, State> {
        let mut state = locked(&self.0);
        let changed_ns = file.changed_ns();
        if changed_ns.is_none() || changed_ns != state.changed_ns {
            *state = State { changed_ns, is_verified: Vec::new() };
        }
        state
    }
}
