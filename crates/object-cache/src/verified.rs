//! `Verified`: the blocks of an entry that have matched their checksums. They may be sent without another
//! check, until the file is written or its bytes have to come from the device again.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use host::{File, locked};

/// Cloning is cheap, and all clones change together. It is kept while its entry is closed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Verified(Arc<Mutex<Blocks>>);

#[derive(Debug, Default)]
struct Blocks {
    /// The file's time of change before the first block was verified.
    changed: Option<i128>,
    /// One for each block, up to the last verified one.
    is_verified: Vec<bool>,
}

impl Verified {
    /// Returns the end of the verified blocks with which this range begins.
    pub(crate) fn end_in(&self, file: &File, mut blocks: Range<usize>) -> usize {
        let known = self.of(file);
        let end = blocks.end;
        blocks.find(|block| known.is_verified.get(*block) != Some(&true)).unwrap_or(end)
    }

    /// Notes blocks that were read after a call of [`Verified::end_in`].
    pub(crate) fn add(&self, blocks: Range<usize>) {
        let is_verified = &mut locked(&self.0).is_verified;
        is_verified.resize(is_verified.len().max(blocks.end), false);
        is_verified.get_mut(blocks).unwrap_or_default().fill(true);
    }

    pub(crate) fn clear(&self) {
        locked(&self.0).is_verified.clear();
    }

    /// Writes bytes that belong to no block. All blocks stay verified.
    pub(crate) fn write_beside(&self, file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        let mut known = self.of(file);
        file.write_all_at(bytes, at)?;
        known.changed = file.changed_ns();
        Ok(())
    }

    /// Returns the blocks. None is verified if the file has changed since the last call.
    fn of(&self, file: &File) -> MutexGuard<'_, Blocks> {
        let mut known = locked(&self.0);
        let changed = file.changed_ns();
        if changed.is_none() || changed != known.changed {
            *known = Blocks { changed, is_verified: Vec::new() };
        }
        known
    }
}
