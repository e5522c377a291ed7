//! The index file `index.N` of format 2: the offset, type and timestamp of each record in the full data file `data.N`.
//!
//! The index is derived data, and can be rebuilt. It has checksums, and each record that it points to is verified
//! separately. A record's *ordinal* is its index within the file, counted from 0. A *hole* is a range of lost records.
//!
//! After the header come the record offsets, an entry for each batch, the dictionary of the types that occur, and a
//! *code* for each record: the position of its type in that dictionary. Flags say which of these parts are omitted.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Disk, Map};
use memchr::{memchr_iter, memchr2_iter};

use super::batch::HOLE;
use super::segment_header::SegmentHeader;
use super::table::MemoryTable;
use crate::bytes::{crc32, has_crc, on_disk, u32_at, with_crc};
use crate::parameters::Parameters;

const MAGIC: &[u8; 8] = b"LOGHIDX2";
const VERSION: u16 = 1;
const HEADER_BYTES: usize = 96;

/// Flag: offsets have 32 bits each, because the deltas of some group do not fit into 16.
const IS_WIDE: u16 = 1;
/// Flag: there are no record offsets, because the batches are compressed. Records are found by their batch.
const IS_BATCHED: u16 = 2;
/// Flag: there is a column with the type of each record, as an index into the dictionary of types.
const HAS_CODES: u16 = 4;
/// Flag: the types do not fit into the dictionary, so any type may occur.
const HAS_MANY_TYPES: u16 = 8;

/// How many records share one base offset. A group consists of the base, the number of the first record's batch, and
/// a 16-bit delta for each record.
const GROUP: u32 = 64;
const GROUP_HEADER_BYTES: u64 = 8;
const GROUP_BYTES: u64 = GROUP_HEADER_BYTES + 2 * 64;
const GROUP_HOLE: u16 = u16::MAX;

const BATCH_ENTRY_BYTES: usize = 16;

/// The capacity of the dictionary of types. Each code has one byte.
const TYPES_MAX: usize = 255;

/// How many bytes of the column of types are searched at a time.
const WINDOW_BYTES: usize = 4096;

on_disk! {
    /// The header of an index.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct IndexHeader {
        version: u16 at 8,
        flags: u16 at 10,
        /// The number of types in the dictionary.
        types: u32 at 12,
        pub(crate) number: u64 at 16,
        pub(crate) generation: u64 at 24,
        pub(crate) first: u64 at 32,
        pub(crate) count: u32 at 40,
        batches: u32 at 44,
        pub(crate) time_min: u64 at 48,
        pub(crate) time_max: u64 at 56,
        /// Where the data ends in the data file.
        pub(crate) end: u32 at 64,
        /// The number of the first batch after this file.
        next_seq: u64 at 72,
        body_len: u32 at 80,
        body_crc: u32 at 84,
    }
}

on_disk! {
    /// Where a batch begins, and which record of the file is its first.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct BatchEntry {
        /// `HOLE` for a run of lost records.
        pub(crate) offset: u32 at 0,
        pub(crate) ordinal: u32 at 4,
        /// Microseconds since 1970.
        pub(crate) appended_at: u64 at 8,
    }
}

/// An index on disk.
#[derive(Debug)]
pub(crate) struct IndexFile {
    pub(crate) header: IndexHeader,
    map: Map,
    /// The types that occur, in order.
    types: Vec<u32>,
    /// Some records are lost.
    pub(crate) has_holes: bool,
}

/// Encodes the index of a full data file.
pub(crate) fn encode(data_header: &SegmentHeader, table: &MemoryTable) -> Vec<u8> {
    let mut flags = if table.is_batched { IS_BATCHED } else { 0 };
    let mut body = encode_narrow(table).unwrap_or_else(|| {
        flags |= IS_WIDE;
        table.offsets.iter().flat_map(|offset| offset.to_le_bytes()).collect()
    });
    for batch in &table.batches {
        let mut entry = [0; BATCH_ENTRY_BYTES];
        batch.put_into(&mut entry);
        body.extend_from_slice(&entry);
    }

    let types = distinct_types(&table.types).unwrap_or_else(|| {
        flags |= HAS_MANY_TYPES;
        Vec::new()
    });
    body.extend(types.iter().flat_map(|type_no| type_no.to_le_bytes()));
    if types.len() > 1 {
        flags |= HAS_CODES;
        let code = |type_no: &u32| {
            types.binary_search(type_no).ok().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
        };
        body.extend(table.types.iter().map(code));
    }

    let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
    let (time_min, time_max) = table.times().unwrap_or_default();
    let header = IndexHeader {
        version: VERSION,
        flags,
        types: count(types.len()),
        number: data_header.number,
        generation: data_header.generation,
        first: data_header.first,
        count: table.count(),
        batches: count(table.batches.len()),
        time_min,
        time_max,
        end: table.end,
        next_seq: table.next_seq,
        body_len: count(body.len()),
        body_crc: crc32(&body),
    };
    let header: [u8; HEADER_BYTES] = with_crc(MAGIC, |bytes| header.put_into(bytes));
    [&header, body.as_slice()].concat()
}

/// Returns the sorted distinct types, or `None` if they do not fit into the dictionary.
fn distinct_types(types: &[u32]) -> Option<Vec<u32>> {
    let mut distinct: Vec<u32> = Vec::new();
    for type_no in types {
        // Usually there are few types, in long runs.
        if let Err(index) = distinct.binary_search(type_no) {
            if distinct.len() == TYPES_MAX {
                return None;
            }
            distinct.insert(index, *type_no);
        }
    }
    Some(distinct)
}

/// Encodes offsets as groups of a base and 16-bit deltas. Returns `None` if a delta does not fit.
fn encode_narrow(table: &MemoryTable) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for (first, group) in (0..).step_by(GROUP as usize).zip(table.offsets.chunks(GROUP as usize)) {
        let batch = table.batch_of(first).unwrap_or(0);
        let base = group.iter().copied().find(|offset| *offset != HOLE).unwrap_or(0);
        bytes.extend_from_slice(&base.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(batch).unwrap_or(u32::MAX).to_le_bytes());
        for index in 0..GROUP as usize {
            let delta = match group.get(index).copied() {
                None | Some(HOLE) => GROUP_HOLE,
                Some(offset) => {
                    let delta = u16::try_from(offset.checked_sub(base)?).ok()?;
                    Some(delta).filter(|delta| *delta != GROUP_HOLE)?
                }
            };
            bytes.extend_from_slice(&delta.to_le_bytes());
        }
    }
    Some(bytes)
}

impl IndexFile {
    /// Opens the index of a data file. Returns `None` if the index is missing, is corrupt, or belongs to another
    /// file, and so must be rebuilt.
    pub(crate) fn open(disk: &Disk, path: &Path, data_header: &SegmentHeader) -> Option<IndexFile> {
        let index = disk.open_file(path).ok()?;
        let len = index.len().ok()?;
        let mut bytes = [0; HEADER_BYTES];
        index.read_exact_at(&mut bytes, 0).ok()?;
        if !bytes.starts_with(MAGIC) || !has_crc(&bytes) {
            return None;
        }
        let header = IndexHeader::read_from(&bytes).filter(|header| header.version == VERSION)?;
        let matches_data_file = (header.number, header.generation, header.first)
            == (data_header.number, data_header.generation, data_header.first)
            && len == HEADER_BYTES as u64 + u64::from(header.body_len)
            && u64::from(header.body_len) == header.body_bytes();
        if !matches_data_file || header.types as usize > TYPES_MAX {
            return None;
        }

        let map = index.map(len).ok()?;
        let mut types = vec![0; header.types as usize * 4];
        map.read_exact_at(&mut types, header.types_offset()).ok()?;
        let types = types.as_chunks::<4>().0.iter().filter_map(|bytes| u32_at(bytes, 0)).collect();
        let mut index = IndexFile { header, map, types, has_holes: false };
        // The index was not synced when it was written, so all of it is verified here. The times and types
        // are trusted afterwards: if the index had a wrong type for a record, a search for the right type
        // would skip it.
        index.has_holes = index.header.has_holes_in(&index.verified_body()?);
        Some(index)
    }

    /// Returns everything after the header, or `None` if that does not match its checksum.
    pub(crate) fn verified_body(&self) -> Option<Vec<u8>> {
        let mut body = vec![0; self.header.body_len as usize];
        self.map.read_exact_at(&mut body, HEADER_BYTES as u64).ok()?;
        (crc32(&body) == self.header.body_crc).then_some(body)
    }

    pub(crate) fn release(&self) {
        self.map.release();
    }

    /// Returns true if records can be found only by their batches.
    pub(crate) fn is_batched(&self) -> bool {
        self.header.flags & IS_BATCHED != 0
    }

    /// Returns where the frame of a record begins in the data file, or `HOLE` if the record is lost.
    #[inline]
    pub(crate) fn offset(&self, ordinal: u32) -> io::Result<u32> {
        if ordinal >= self.header.count {
            return Ok(HOLE);
        }
        if self.header.flags & IS_WIDE != 0 {
            return self.u32_at(HEADER_BYTES as u64 + u64::from(ordinal) * 4);
        }
        let group = HEADER_BYTES as u64 + u64::from(ordinal / GROUP) * GROUP_BYTES;
        let base = self.u32_at(group)?;
        let mut delta = [0; 2];
        self.map.read_exact_at(&mut delta, group + GROUP_HEADER_BYTES + u64::from(ordinal % GROUP) * 2)?;
        Ok(match u16::from_le_bytes(delta) {
            GROUP_HOLE => HOLE,
            delta => base.saturating_add(u32::from(delta)),
        })
    }

    /// Returns the batch with this number in the file, counted from 0.
    pub(crate) fn batch(&self, number: u32) -> io::Result<Option<BatchEntry>> {
        if number >= self.header.batches {
            return Ok(None);
        }
        let mut bytes = [0; BATCH_ENTRY_BYTES];
        self.map.read_exact_at(&mut bytes, self.header.batch_entry_offset(number))?;
        Ok(BatchEntry::read_from(&bytes))
    }

    /// Returns the number of the batch that contains a record.
    ///
    /// A group of offsets contains the number of its first record's batch. The batch in question is that one,
    /// or one of the next few.
    pub(crate) fn batch_of(&self, ordinal: u32) -> io::Result<Option<usize>> {
        let mut low = 0;
        let mut high = self.header.batches;
        if high == 0 {
            return Ok(None);
        }
        if self.header.flags & (IS_WIDE | IS_BATCHED) == 0 {
            let group = HEADER_BYTES as u64 + u64::from(ordinal / GROUP) * GROUP_BYTES;
            low = self.u32_at(group + 4)?.min(high - 1);
            // Each record of the group may have its own batch.
            high = high.min(low.saturating_add(ordinal % GROUP).saturating_add(1));
        }
        // Binary search. Batch `low` begins at or before the record, as batch 0 always does, and batch `high` begins
        // after it.
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            let first = self.u32_at(self.header.batch_entry_offset(middle) + 4)?;
            if first <= ordinal {
                low = middle;
            } else {
                high = middle;
            }
        }
        Ok(Some(low as usize))
    }

    /// See [`OffsetTable::find`](super::table::OffsetTable::find).
    pub(crate) fn find(&self, types: &[u32], ordinals: Range<u32>, count_max: usize) -> io::Result<Vec<u32>> {
        if self.header.flags & HAS_MANY_TYPES != 0 {
            return Ok(ordinals.take(count_max).collect());
        }
        let codes: Vec<u8> = types
            .iter()
            .filter_map(|type_no| self.types.binary_search(type_no).ok())
            .filter_map(|code| u8::try_from(code).ok())
            .collect();
        if codes.is_empty() {
            return Ok(Vec::new());
        }
        if self.header.flags & HAS_CODES == 0 {
            return Ok(ordinals.take(count_max).collect());
        }

        let column = self.header.types_offset() + u64::from(self.header.types) * 4;
        let mut window = [0; WINDOW_BYTES];
        let mut matching_ordinals = Vec::with_capacity(count_max);
        let Range { start: mut from, end } = ordinals;
        while from < end && matching_ordinals.len() < count_max {
            let len = WINDOW_BYTES.min((end - from) as usize);
            let window = window.get_mut(..len).unwrap_or_default();
            self.map.read_exact_at(window, column + u64::from(from))?;
            let count_left = count_max - matching_ordinals.len();
            let ordinal = |index: usize| from.saturating_add(u32::try_from(index).unwrap_or(u32::MAX));
            match codes.as_slice() {
                [one] => matching_ordinals.extend(memchr_iter(*one, window).take(count_left).map(ordinal)),
                [one, two] => {
                    matching_ordinals.extend(memchr2_iter(*one, *two, window).take(count_left).map(ordinal));
                }
                _ => {
                    let matches = (0..).zip(window.iter()).filter(|(_, code)| codes.contains(code));
                    matching_ordinals.extend(matches.take(count_left).map(|(index, _)| ordinal(index)));
                }
            }
            from = ordinal(len);
        }
        Ok(matching_ordinals)
    }

    fn u32_at(&self, offset: u64) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.map.read_exact_at(&mut bytes, offset)?;
        Ok(u32::from_le_bytes(bytes))
    }
}

impl IndexHeader {
    fn offsets_bytes(&self) -> u64 {
        if self.flags & IS_BATCHED != 0 {
            0
        } else if self.flags & IS_WIDE != 0 {
            u64::from(self.count) * 4
        } else {
            u64::from(self.count.div_ceil(GROUP)) * GROUP_BYTES
        }
    }

    /// Returns where the entry of a batch begins.
    fn batch_entry_offset(&self, number: u32) -> u64 {
        HEADER_BYTES as u64 + self.offsets_bytes() + u64::from(number) * BATCH_ENTRY_BYTES as u64
    }

    /// Returns true if records are lost, from the entries of the batches in the body.
    fn has_holes_in(&self, body: &[u8]) -> bool {
        let start = usize::try_from(self.offsets_bytes()).unwrap_or(usize::MAX);
        let (entries, _) = body.get(start..).unwrap_or_default().as_chunks::<BATCH_ENTRY_BYTES>();
        let mut entries =
            entries.iter().take(self.batches as usize).filter_map(|entry| BatchEntry::read_from(entry));
        entries.any(|entry| entry.offset == HOLE)
    }

    fn types_offset(&self) -> u64 {
        self.batch_entry_offset(self.batches)
    }

    fn body_bytes(&self) -> u64 {
        let codes = if self.flags & HAS_CODES == 0 { 0 } else { u64::from(self.count) };
        self.types_offset() - HEADER_BYTES as u64 + u64::from(self.types) * 4 + codes
    }
}

/// Returns the path of the index of data file `number`.
pub(crate) fn index_path(parameters: &Parameters, number: u64) -> PathBuf {
    let per_dir = u64::from(parameters.index_file_num_per_dir);
    PathBuf::from(format!("{}/index.{}", number / per_dir, number % per_dir))
}
