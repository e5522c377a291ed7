//! Rewrites a file's contents to disk, bypassing the page cache. Recovery needs this for data that an earlier process
//! may have failed to sync. After a failed fsync, the kernel marks the pages as clean although they may not be on disk,
//! so another fsync would not write them.

use std::ops::Range;
use std::{iter, mem};

use host::File;

use crate::error::Error;
use crate::pieces::in_pieces;

/// The size of an aligned window, which is read completely before any of it is written.
///
/// A direct write evicts whole *folios* (groups of pages) from the page cache, which may extend beyond the written
/// range. Bytes that a failed fsync has left only in such a folio would be lost, unless they were read first. No folio
/// crosses a window: it is aligned to its length, which is a power of two, and at most 2 MiB with 4 KiB pages.
const WINDOW_BYTES: u64 = 32 << 20;

/// Writes a file again, from the block that contains `from` on, and syncs it. No other process may write to
/// the file during this call.
///
/// The last block is written in full, because direct I/O needs whole blocks. The file is truncated to its old length
/// before the fsync. A crash in between leaves trailing zeros.
pub(crate) fn rewrite(file: &File, from: u64) -> Result<(), Error> {
    let len = file.len()?;
    let block = File::BLOCK_BYTES as u64;
    let from = from.min(len.saturating_sub(1)) / block * block;

    for window in windows(from..len) {
        let count = bytes_in(&window);
        let mut bytes = vec![0; count.next_multiple_of(File::BLOCK_BYTES)];
        file.read_exact_at(bytes.get_mut(..count).unwrap_or_default(), window.start)?;
        let write_again =
            |bytes| in_pieces(bytes, window.start, |piece, offset| file.rewrite_at(piece, offset));
        match write_again(&bytes) {
            // On a disk with smaller blocks there may be no space for the rest of the last block. The write then goes
            // through the page cache.
            Err(Error::DiskFull(_)) => write_again(bytes.get(..count).unwrap_or_default())?,
            written => written?,
        }
    }

    // Needed even if the length looks right: after a failed fsync, the length too may be only in memory.
    file.set_len(len)?;
    Ok(file.sync()?)
}

/// Splits a range at the multiples of [`WINDOW_BYTES`]. Each window must be read completely before any of it is
/// written.
pub(crate) fn windows(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let mut start = range.start;
    iter::from_fn(move || {
        let end = (start / WINDOW_BYTES + 1).saturating_mul(WINDOW_BYTES).min(range.end);
        (start < range.end).then(|| mem::replace(&mut start, end)..end)
    })
}

/// Returns the length of a window in bytes.
pub(crate) fn bytes_in(window: &Range<u64>) -> usize {
    usize::try_from(window.end.saturating_sub(window.start)).unwrap_or(usize::MAX)
}
