//! `Blocks`: a block-aligned buffer for direct I/O.

use std::fmt::Debug;
use std::io;
use std::ops::DerefMut;
use std::panic::{RefUnwindSafe, UnwindSafe};

use memmap2::MmapMut;

use crate::file::File;

/// The size of a huge page on common CPUs. A device transfers a huge page in one piece. Small pages need hundreds of
/// pieces, which takes a virtual disk 50% longer.
const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A buffer for one range of a file, for [`File::write_blocks`] and [`File::read_blocks`].
///
/// Each byte has the same offset within its block in memory as in the file. Direct I/O requires this alignment.
///
/// ```
/// use host::{Blocks, File};
///
/// let mut blocks = Blocks::new(5_000, 100);
/// assert_eq!(blocks.take(&[7; 10_000]), 2 * File::BLOCK_BYTES - 100, "it ends where a block does");
/// assert!(blocks.is_full());
/// blocks.restart(8_192);
/// assert!(blocks.is_empty());
/// ```
#[derive(Debug)]
pub struct Blocks {
    memory: Memory,
    begin: usize,
    end: usize,
    /// The file offset of the first byte.
    offset: u64,
}

impl Blocks {
    /// Allocates a buffer for `bytes_max` bytes at the file offset `offset`, rounded up to the end of a block.
    #[must_use]
    pub fn new(bytes_max: usize, offset: u64) -> Blocks {
        let capacity =
            bytes_max.saturating_add(offset_in_block(offset)).max(1).next_multiple_of(File::BLOCK_BYTES);
        let mut blocks = Blocks { memory: Memory::new(capacity), begin: 0, end: 0, offset };
        blocks.restart(offset);
        blocks
    }

    /// Empties the buffer, and moves it to the file offset `offset`.
    pub fn restart(&mut self, offset: u64) {
        self.begin = offset_in_block(offset);
        self.end = self.begin;
        self.offset = offset;
    }

    /// Appends as many bytes as fit, and returns their number.
    pub fn take(&mut self, bytes: &[u8]) -> usize {
        let free = self.free_space();
        let (taken, _) = bytes.split_at(bytes.len().min(free.len()));
        if let Some(target) = free.get_mut(..taken.len()) {
            target.copy_from_slice(taken);
        }
        self.end += taken.len();
        taken.len()
    }

    /// Calls `read` with the free space and its file offset, until the buffer is full or `read` returns 0.
    pub(crate) fn fill(
        &mut self,
        mut read: impl FnMut(&mut [u8], u64) -> io::Result<usize>,
    ) -> io::Result<()> {
        while !self.is_full() {
            let next = self.offset.saturating_add(self.len() as u64);
            let read = read(self.free_space(), next)?;
            if read == 0 {
                break;
            }
            self.end += read;
        }
        Ok(())
    }

    /// Returns the buffered bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.memory.bytes().get(self.begin..self.end).unwrap_or_default()
    }

    /// Returns the file offset of the first byte.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.end - self.begin
    }

    /// Returns true if the buffer has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.end == self.begin
    }

    /// Returns true if the buffer has no free space. Its bytes then end at a block boundary of the file.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.end == self.memory.capacity
    }

    /// Returns the free space. It is smaller if the first byte is inside a block, so that a full buffer always ends
    /// at a block boundary.
    fn free_space(&mut self) -> &mut [u8] {
        self.memory.bytes_mut().get_mut(self.end..).unwrap_or_default()
    }
}

/// Memory that is aligned to a block, or to a huge page if it is at least that large.
#[derive(Debug)]
struct Memory {
    pages: Box<dyn Pages>,
    start: usize,
    capacity: usize,
}

/// Ordinary heap memory, or an anonymous mapping with huge pages.
trait Pages: DerefMut<Target = [u8]> + Debug + Send + Sync + RefUnwindSafe + UnwindSafe {}
impl Pages for Vec<u8> {}
impl Pages for MmapMut {}

impl Memory {
    fn new(capacity: usize) -> Memory {
        let large = if capacity < HUGE_PAGE_BYTES { None } else { huge_pages(capacity) };
        let align = if large.is_some() { HUGE_PAGE_BYTES } else { File::BLOCK_BYTES };
        let pages = large.unwrap_or_else(|| Box::new(vec![0; capacity.saturating_add(align)]));
        // `align_offset` may fail to find the boundary. Unaligned memory only costs speed.
        let start = pages.as_ptr().align_offset(align) % align;
        Memory { pages, start, capacity }
    }

    fn bytes(&self) -> &[u8] {
        self.pages.get(self.start..self.start + self.capacity).unwrap_or_default()
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        self.pages.get_mut(self.start..self.start + self.capacity).unwrap_or_default()
    }
}

/// Maps `capacity` bytes plus one huge page for alignment, which takes no memory until it is touched. Returns `None`
/// if the mapping fails.
fn huge_pages(capacity: usize) -> Option<Box<dyn Pages>> {
    let pages = MmapMut::map_anon(capacity.checked_add(HUGE_PAGE_BYTES)?).ok()?;
    // A kernel without huge pages falls back to small ones.
    #[cfg(target_os = "linux")]
    pages.advise(memmap2::Advice::HugePage).unwrap_or_default();
    Some(Box::new(pages))
}

/// Returns the offset of a byte within its block.
pub(crate) fn offset_in_block(offset: u64) -> usize {
    usize::try_from(offset % File::BLOCK_BYTES as u64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_lie_in_memory_as_in_the_file_up_to_the_end_of_a_block() {
        let page = HUGE_PAGE_BYTES as u64;
        for (capacity, offset) in [20_480, HUGE_PAGE_BYTES, 5 << 20]
            .into_iter()
            .flat_map(|capacity| [0, 1, 4_095, 4_096, page + 77].map(|offset| (capacity, offset)))
        {
            let mut blocks = Blocks::new(capacity, 0);
            blocks.restart(offset);
            let mut taken = 0;
            while !blocks.is_full() {
                taken += blocks.take(&[u8::try_from(taken % 251).unwrap(); 777]);
                assert_eq!(blocks.len(), taken);
            }
            assert_eq!(blocks.bytes().as_ptr().addr() % File::BLOCK_BYTES, offset_in_block(offset));
            assert_eq!(taken, capacity - offset_in_block(offset));
            assert_eq!(blocks.take(&[1]), 0);
        }
    }

    #[test]
    fn a_fill_asks_for_what_is_missing_until_nothing_comes() {
        let file: Vec<u8> = (0..9_000).map(|at| u8::try_from(at % 251).unwrap()).collect();
        let mut requests = Vec::new();
        let mut blocks = Blocks::new(5_000, 4_000);
        let read = |free: &mut [u8], offset: u64| {
            requests.push((offset, free.len()));
            let rest = &file[usize::try_from(offset).unwrap().min(file.len())..];
            let count = rest.len().min(free.len()).min(3_000);
            free[..count].copy_from_slice(&rest[..count]);
            Ok(count)
        };
        blocks.fill(read).unwrap();
        assert_eq!(requests, [(4_000, 8_288), (7_000, 5_288), (9_000, 3_288)]);
        assert_eq!(blocks.bytes(), &file[4_000..]);
    }
}
