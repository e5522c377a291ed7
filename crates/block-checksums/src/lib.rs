//! Checksums over all bytes of a Parquet file, by which a reader verifies any range of it. This crate does no I/O.
//!
//! Parquet's own checksums cover only the data of pages, but a result also depends on page headers, statistics, indexes and
//! Bloom filters. So the file is divided into *blocks*, and a *table* with the CRC-32 of each lies directly before the
//! footer, where other readers do not look. `docs/formats/checksums.md` describes the stored form.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

/// The size of a block. A read grows by less than two of them.
pub const BLOCK_BYTES: u64 = BLOCK as u64;
const BLOCK: usize = 16 << 10;

const MAGIC: &[u8; 8] = b"LOGHSUM1";
const CHECKSUM_BYTES: u64 = 4;
/// The table's own offset, and [`MAGIC`].
const TRAILER_BYTES: u64 = 16;
/// A Parquet file ends with the length of its footer and `PAR1`.
const END_BYTES: usize = 8;

/// Computes the table of a file from its bytes, in their order.
#[derive(Clone, Debug, Default)]
pub struct Builder {
    table: Vec<u8>,
    block: crc32fast::Hasher,
    block_bytes: usize,
    offset: u64,
}

/// The table of one file. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Checksums {
    table: Bytes,
    /// Where the table is. The blocks after it are counted from its end.
    place: Range<u64>,
    file_bytes: u64,
}

/// Some bytes of a file do not match their checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptError(Range<u64>);

impl Builder {
    /// Adds the next bytes before the footer.
    pub fn add(&mut self, mut bytes: &[u8]) {
        self.offset += bytes.len() as u64;
        while let Some(part) =
            bytes.split_off(..bytes.len().min(BLOCK - self.block_bytes)).filter(|part| !part.is_empty())
        {
            self.block.update(part);
            self.block_bytes += part.len();
            if self.block_bytes == BLOCK {
                self.end_block();
            }
        }
    }

    /// Inserts the table into `rest`, the bytes of the file that were not added. Returns `None` if they lack its footer.
    pub fn finish(mut self, rest: &mut Vec<u8>) -> Option<()> {
        let footer_start = usize::try_from(footer_start(rest, rest.len() as u64)?).ok()?;
        let (data, footer) = rest.split_at_checked(footer_start)?;
        self.add(data);
        self.end_block();
        let table_start = self.offset;
        self.add(footer);
        self.end_block();
        self.table.extend(table_start.to_le_bytes());
        self.table.extend(MAGIC);
        rest.reserve_exact(self.table.len());
        rest.splice(footer_start..footer_start, self.table);
        Some(())
    }

    fn end_block(&mut self) {
        if std::mem::take(&mut self.block_bytes) > 0 {
            self.table.extend(std::mem::take(&mut self.block).finalize().to_le_bytes());
        }
    }
}

fn footer_start(tail: &[u8], file_bytes: u64) -> Option<u64> {
    let (length, _) = tail.last_chunk::<END_BYTES>()?.split_first_chunk()?;
    file_bytes.checked_sub(u64::from(u32::from_le_bytes(*length)) + END_BYTES as u64)
}

impl Checksums {
    /// Returns an upper bound on the size of a file's table.
    pub fn bytes_max(file_bytes: u64) -> u64 {
        (file_bytes / BLOCK_BYTES + 2) * CHECKSUM_BYTES + TRAILER_BYTES
    }

    /// Returns a range that ends with the table, if the file has one. `tail` has at least the last eight bytes.
    ///
    /// # Errors
    /// If those are not the end of a Parquet file.
    pub fn locate(tail: &[u8], file_bytes: u64) -> Result<Range<u64>, CorruptError> {
        let corrupt = || CorruptError(file_bytes.saturating_sub(END_BYTES as u64)..file_bytes);
        let end = footer_start(tail, file_bytes).ok_or_else(corrupt)?;
        Ok(end.saturating_sub(Checksums::bytes_max(file_bytes))..end)
    }

    /// Reads the table with which `bytes` end, at the offset `end`. Returns `None` for a file without one.
    ///
    /// A corrupt checksum can only make an intact block fail, so the table needs none itself.
    ///
    /// # Errors
    /// If the table does not fit the file.
    pub fn parse(bytes: &[u8], end: u64, file_bytes: u64) -> Result<Option<Checksums>, CorruptError> {
        let Some((checksums, start)) = bytes.strip_suffix(MAGIC).and_then(<[u8]>::split_last_chunk) else {
            return Ok(None);
        };
        let start = u64::from_le_bytes(*start);
        let blocks = start.div_ceil(BLOCK_BYTES) + file_bytes.saturating_sub(end).div_ceil(BLOCK_BYTES);
        let skipped = (checksums.len() as u64).checked_sub(blocks * CHECKSUM_BYTES);
        match skipped.and_then(|skipped| bytes.get(usize::try_from(skipped).ok()?..)) {
            Some(table) if end.checked_sub(start) == Some(table.len() as u64) => {
                Ok(Some(Checksums { table: Bytes::copy_from_slice(table), place: start..end, file_bytes }))
            }
            _ => Err(CorruptError(end.saturating_sub(TRAILER_BYTES)..end)),
        }
    }

    /// Returns the arguments from which [`Checksums::parse`] makes this table again, besides the file's size.
    pub fn stored(&self) -> (&[u8], u64) {
        (&self.table, self.place.end)
    }

    /// Returns the range that must be read to verify `range`.
    pub fn blocks_around(&self, range: &Range<u64>) -> Range<u64> {
        if range.is_empty() {
            return range.clone();
        }
        self.block_at(range.start).1.start..self.block_at(range.end - 1).1.end.max(range.end)
    }

    /// Returns the part `range` of `bytes`, which must be those of [`Checksums::blocks_around`] that range.
    ///
    /// # Errors
    /// If a block does not match its checksum, or is missing.
    pub fn verified(&self, range: &Range<u64>, bytes: &Bytes) -> Result<Bytes, CorruptError> {
        let blocks = self.blocks_around(range);
        let part = |range: &Range<u64>| {
            let position = |offset: u64| usize::try_from(offset - blocks.start).ok();
            bytes.get(position(range.start)?..position(range.end)?)
        };
        let mut next = blocks.start;
        while next < blocks.end {
            let (checksum, block) = self.block_at(next);
            let matches = |checksum: &[u8]| {
                part(&block).is_some_and(|bytes| crc32fast::hash(bytes).to_le_bytes() == checksum)
            };
            if block.end <= next || !checksum.is_none_or(matches) {
                return Err(CorruptError(block));
            }
            next = block.end;
        }
        part(range).map(|part| bytes.slice_ref(part)).ok_or_else(|| CorruptError(range.clone()))
    }

    /// Returns the checksum and the range of the block that has a byte. The table itself counts as blocks without one.
    fn block_at(&self, offset: u64) -> (Option<&[u8]>, Range<u64>) {
        let (region, first_index) = match offset {
            _ if offset < self.place.start => (0..self.place.start, Some(0)),
            _ if offset < self.place.end => (self.place.clone(), None),
            _ => (self.place.end..self.file_bytes, Some(self.place.start.div_ceil(BLOCK_BYTES))),
        };
        let index = (offset - region.start) / BLOCK_BYTES;
        let start = region.start + index * BLOCK_BYTES;
        let checksum = first_index.map(|first| {
            let (checksums, _) = self.table.as_chunks::<4>();
            usize::try_from(first + index)
                .ok()
                .and_then(|index| checksums.get(index))
                .map_or(&[][..], |checksum| checksum)
        });
        (checksum, start..region.end.min(start + BLOCK_BYTES))
    }
}

impl fmt::Display for CorruptError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "it is corrupt: the bytes {} to {} do not match their checksum", self.0.start, self.0.end)
    }
}

impl std::error::Error for CorruptError {}
