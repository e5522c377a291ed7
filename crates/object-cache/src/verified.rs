//! `VerifiedBlocks`: the blocks of an entry that have passed their checksum. They can be sent zero-copy without another
//! check, until the file is modified or its bytes leave the page cache.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use host::{File, locked};

/// Clones share their state, so the set survives while its entry is closed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verified(Arc<Mutex<Blocks>>);

#[derive(Debug, Default)]
struct Blocks {
    /// The file's change time (ctime) from before the first block was verified.
    changed: Option<i128>,
    /// A flag for each block, up to the last verified one.
    is_verified: Vec<bool>,
}

impl Verified {
    /// Returns the first block of the range that is not verified, or else the end of the range.
    pub(crate) fn end_in(&self, file: &File, mut blocks: Range<usize>) -> usize {
        let known = self.of(file);
        let end = blocks.end;
        blocks.find(|block| known.is_verified.get(*block) != Some(&true)).unwrap_or(end)
    }

    /// Marks blocks as verified. This only lasts if [`VerifiedBlocks::prefix_end`] recorded the change time before
    /// they were read.
    pub(crate) fn add(&self, blocks: Range<usize>) {
        let is_verified = &mut locked(&self.0).is_verified;
        is_verified.resize(is_verified.len().max(blocks.end), false);
        is_verified.get_mut(blocks).unwrap_or_default().fill(true);
    }

    pub(crate) fn clear(&self) {
        locked(&self.0).is_verified.clear();
    }

    /// Writes to the file's header without invalidating the verified blocks.
    pub(crate) fn write_beside(&self, file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut known = self.of(file);
        file.write_all_at(bytes, at)?;
        known.changed = file.changed_ns();
        Ok(())
    }

    /// Locks the set, and clears it if the file has changed since the last call.
    fn of(&self, file: &File) -> MutexGuard<'_, Blocks> {
        let mut known = locked(&self.0);
        let changed = file.changed_ns();
        if changed.is_none() || changed != known.changed {
            *known = Blocks { changed, is_verified: Vec::new() };
        }
        known
    }
}
