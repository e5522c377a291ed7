//! Reads a file in hashed blocks. A load reads each file up to three times, and a rotation may overwrite it in between. So
//! the later passes get no byte that the first one has not seen.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::os::unix::fs::FileExt;

use xxhash_rust::xxh3::xxh3_64;

pub(super) const BLOCK_BYTES: u64 = 256 << 10;

/// The bytes that the first pass has read.
#[derive(Clone, Debug, Default)]
pub(super) struct SeenBytes {
    pub(super) len: u64,
    hashes: Vec<u64>,
}

enum Pass<'a> {
    First(&'a mut SeenBytes),
    Later(SeenBytes, &'a Cell<u64>),
}

/// It does not move the file's offset.
pub(super) struct BlockReader<'a> {
    file: File,
    /// Where the first block begins in the file.
    start: u64,
    pass: Pass<'a>,
    block: Cursor<Vec<u8>>,
    blocks_read: usize,
    is_at_end: bool,
}

/// The rest of a file from an offset.
struct Tail<'a>(&'a File, u64);

impl SeenBytes {
    /// Returns the reader of the first pass, which ends where the file first does.
    pub(super) fn record(&mut self, file: File, start: u64) -> BlockReader<'_> {
        BlockReader::new(file, start, Pass::First(self))
    }

    /// Continues the first pass over a file that has grown, and returns the reader of its new bytes. Returns `None`, and
    /// is useless afterwards, unless the first and the last block that were seen are unchanged.
    pub(super) fn extend(&mut self, file: File, start: u64) -> Option<BlockReader<'_>> {
        self.replay(file.try_clone().ok()?, start, &Cell::new(0)).read_block().ok()?;

        let last_block = self.len.checked_sub(1)? / BLOCK_BYTES;
        let seen_bytes = self.len - last_block * BLOCK_BYTES;
        let blocks_read = usize::try_from(last_block).ok()?;
        let seen_hash = *self.hashes.get(blocks_read)?;
        self.hashes.truncate(blocks_read);
        self.len -= seen_bytes;

        let mut reader = BlockReader { blocks_read, ..self.record(file, start) };
        reader.read_block().ok()?;
        reader.block.set_position(seen_bytes);
        let seen = reader.block.get_ref().get(..usize::try_from(seen_bytes).ok()?)?;
        (xxh3_64(seen) == seen_hash).then_some(reader)
    }

    /// Returns a reader that fails instead of returning other bytes, and adds those that it reads to `bytes_read`.
    pub(super) fn replay<'a>(&self, file: File, start: u64, bytes_read: &'a Cell<u64>) -> BlockReader<'a> {
        BlockReader::new(file, start, Pass::Later(self.clone(), bytes_read))
    }
}

impl<'a> BlockReader<'a> {
    fn new(file: File, start: u64, pass: Pass<'a>) -> BlockReader<'a> {
        BlockReader { file, start, pass, block: Cursor::default(), blocks_read: 0, is_at_end: false }
    }

    /// Moves a new reader of a later pass to an offset within the bytes that were seen.
    pub(super) fn skip_to(mut self, offset: u64) -> io::Result<BlockReader<'a>> {
        self.blocks_read = usize::try_from(offset / BLOCK_BYTES).map_err(io::Error::other)?;
        self.read_block()?;
        self.block.set_position(offset % BLOCK_BYTES);
        Ok(self)
    }

    fn read_block(&mut self) -> io::Result<()> {
        let offset = self.blocks_read as u64 * BLOCK_BYTES;
        let wanted = match &self.pass {
            Pass::First(_) => BLOCK_BYTES,
            Pass::Later(seen, _) => BLOCK_BYTES.min(seen.len - offset),
        };
        let mut bytes = std::mem::take(&mut self.block).into_inner();
        bytes.clear();
        let len = Tail(&self.file, self.start + offset).take(wanted).read_to_end(&mut bytes)? as u64;
        let hash = xxh3_64(&bytes);
        match &mut self.pass {
            Pass::First(seen) => {
                seen.len += len;
                seen.hashes.push(hash);
            }
            Pass::Later(seen, _) if wanted > 0 && seen.hashes.get(self.blocks_read) != Some(&hash) => {
                return Err(io::Error::other("the file was truncated or overwritten while it was read"));
            }
            Pass::Later(_, bytes_read) => bytes_read.set(bytes_read.get() + len),
        }
        self.block = Cursor::new(bytes);
        self.blocks_read += 1;
        self.is_at_end = len < BLOCK_BYTES;
        Ok(())
    }
}

impl Read for BlockReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.block.position() == self.block.get_ref().len() as u64 && !self.is_at_end {
            self.read_block()?;
        }
        self.block.read(buffer)
    }
}

impl Read for Tail<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.0.read_at(buffer, self.1)?;
        self.1 += len as u64;
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_pass_ignores_growth_and_returns_no_overwritten_byte() {
        for len in [5, BLOCK_BYTES, 2 * BLOCK_BYTES + 1] {
            let file = tempfile::tempfile().unwrap();
            file.set_len(len).unwrap();
            let mut seen = SeenBytes::default();
            io::copy(&mut seen.record(file.try_clone().unwrap(), 0), &mut io::sink()).unwrap();
            let replay = || {
                let mut bytes = Vec::new();
                let result = seen.replay(file.try_clone().unwrap(), 0, &Cell::new(0)).read_to_end(&mut bytes);
                assert!(!bytes.contains(&1));
                result.ok().map(|len| len as u64)
            };
            file.write_all_at(&[1], len).unwrap();
            assert_eq!(replay(), Some(len));
            file.write_all_at(&[1], len - 1).unwrap();
            assert_eq!(replay(), None);
        }
    }
}
