//! `OffsetTable`: locates the records and batches of one data file. The table is in memory while the file grows, and in
//! `index.N` once the file is full. A record's *ordinal* is its index within the file, counted from 0. Its *frame* is
//! its stored form, with length and checksum. A *hole* is a range of lost records, whose offsets are `HOLE`.

use std::ops::Range;
use std::sync::Arc;

use crate::error::Error;
use crate::format2::batch::{BatchHeader, HOLE, runs};
use crate::format2::batch_scanner::first_batch_at;
use crate::format2::index_file::{BatchEntry, IndexFile};
use crate::format2::segment_header::SegmentHeader;
use crate::frame::BATCH_HEADER_BYTES;

/// The offsets, types and timestamps of a data file's records.
#[derive(Debug)]
pub(crate) enum OffsetTable {
    InMemory(MemoryTable),
    OnDisk(Arc<IndexFile>),
}

/// Consecutive records of one batch, which are read together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub(crate) offset: u32,
    /// An upper bound on the offset at which the records end.
    pub(crate) end: u32,
    pub(crate) count: u32,
    pub(crate) appended_at: u64,
}

/// The location of a record that was found by its type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLocation {
    pub(crate) ordinal: u32,
    /// See [`OffsetTable::offset`].
    pub(crate) offset: Option<u32>,
    pub(crate) appended_at: u64,
}

impl OffsetTable {
    /// Returns where a record's frame begins: `HOLE` if it is lost, and `None` if the batches are compressed.
    #[inline]
    pub(crate) fn offset(&self, ordinal: u32) -> Result<Option<u32>, Error> {
        match self {
            OffsetTable::InMemory(in_memory) if in_memory.is_batched => Ok(None),
            OffsetTable::InMemory(in_memory) => {
                Ok(Some(in_memory.offsets.get(ordinal as usize).copied().unwrap_or(HOLE)))
            }
            OffsetTable::OnDisk(index) if index.is_batched() => Ok(None),
            OffsetTable::OnDisk(index) => Ok(Some(index.offset(ordinal)?)),
        }
    }

    pub(crate) fn batch(&self, number: usize) -> Result<Option<BatchEntry>, Error> {
        match self {
            OffsetTable::InMemory(in_memory) => Ok(in_memory.batches.get(number).copied()),
            OffsetTable::OnDisk(index) => Ok(index.batch(narrow(number as u64))?),
        }
    }

    pub(crate) fn count(&self) -> u32 {
        match self {
            OffsetTable::InMemory(in_memory) => in_memory.count(),
            OffsetTable::OnDisk(index) => index.header.count,
        }
    }

    /// Returns where the data ends.
    pub(crate) fn end(&self) -> u32 {
        match self {
            OffsetTable::InMemory(in_memory) => in_memory.end,
            OffsetTable::OnDisk(index) => index.header.end,
        }
    }

    /// Returns the batch that contains a record, and its number.
    pub(crate) fn batch_of(&self, ordinal: u32) -> Result<Option<(usize, BatchEntry)>, Error> {
        if ordinal >= self.count() {
            return Ok(None);
        }
        let number = match self {
            OffsetTable::InMemory(in_memory) => in_memory.batch_of(ordinal),
            OffsetTable::OnDisk(index) => index.batch_of(ordinal)?,
        };
        let Some(number) = number else { return Ok(None) };
        Ok(self.batch(number)?.map(|batch| (number, batch)))
    }

    /// Splits the records `ordinal..end` into one piece for each batch. Stops at a hole, and at the first later batch
    /// that begins at the file offset `limit` or beyond it.
    pub(crate) fn pieces(&self, ordinal: u32, end: u32, limit: u32) -> Result<Vec<Piece>, Error> {
        let mut pieces = Vec::new();
        let mut offset = self.offset(ordinal)?.unwrap_or(HOLE);
        let mut from = ordinal;
        let mut current_batch = self.batch_of(ordinal)?;
        while let Some((number, batch)) = current_batch {
            let next = self.batch(number.saturating_add(1))?;
            let end_ordinal = next.map_or_else(|| self.count(), |next| next.ordinal).min(end);
            let next = next.filter(|next| next.offset != HOLE);
            let end_offset = next.map_or_else(|| self.end(), |next| next.offset);
            let count = end_ordinal.saturating_sub(from);
            pieces.push(Piece { offset, end: end_offset, count, appended_at: batch.appended_at });
            from = end_ordinal;
            offset = end_offset.saturating_add(BATCH_HEADER);
            current_batch = next
                .filter(|next| next.offset < limit && next.ordinal < end)
                .map(|next| (number.saturating_add(1), next));
        }
        Ok(pieces)
    }

    /// Finds at most `count_max` records in `range` that may have one of these types. Lost records may have any type.
    /// Also returns the ordinal at which the search continues. Stops early at a record for which the table has no
    /// batch.
    pub(crate) fn find(
        &self,
        types: &[u32],
        range: Range<u32>,
        count_max: usize,
    ) -> Result<(Vec<RecordLocation>, u32), Error> {
        let from = range.start;
        let end = range.end.min(self.count());
        let has_holes = match self {
            OffsetTable::InMemory(in_memory) => in_memory.has_holes,
            OffsetTable::OnDisk(index) => index.has_holes,
        };
        let mut types = types.to_vec();
        if has_holes {
            // In the table, lost records have the type 0.
            types.push(0);
        }

        let ordinals = match self {
            OffsetTable::InMemory(in_memory) => in_memory.find(&types, from..end, count_max),
            OffsetTable::OnDisk(index) => index.find(&types, from..end, count_max)?,
        };
        let next = ordinals.last().filter(|_| ordinals.len() == count_max).map_or(end, |last| last + 1);

        let mut locations = Vec::with_capacity(ordinals.len());
        // Consecutive records are mostly in the same batch.
        let mut batch_ordinals = 0..0;
        let mut appended_at = 0;
        for ordinal in ordinals {
            if !batch_ordinals.contains(&ordinal) {
                // The table has no batch for this record. The search continues with it, and reports the
                // corruption.
                let Some((number, batch)) = self.batch_of(ordinal)? else { return Ok((locations, ordinal)) };
                let end_ordinal = self.batch(number.saturating_add(1))?.map_or(u32::MAX, |next| next.ordinal);
                batch_ordinals = batch.ordinal..end_ordinal;
                appended_at = batch.appended_at;
            }
            locations.push(RecordLocation { ordinal, offset: self.offset(ordinal)?, appended_at });
        }
        Ok((locations, next))
    }
}

/// The length of a batch header, as a `u32`.
pub(crate) const BATCH_HEADER: u32 = 48;
const _: () = assert!(BATCH_HEADER as usize == BATCH_HEADER_BYTES);

/// How many lost records a table can list, in addition to the records that fit into a file of its size.
const HOLE_RECORDS_MAX: u64 = 1 << 21;

/// Returns the highest id that can be in a file, or lost from it. Ids on disk may be wrong, and must not cause large
/// allocations.
pub(super) fn last_possible(first: u64, file_bytes: u64) -> u64 {
    first.saturating_add(HOLE_RECORDS_MAX).saturating_add(file_bytes / 8)
}

/// The in-memory form of an [`OffsetTable`]. Batches without records have no entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryTable {
    /// The id of the first record.
    first: u64,
    /// See [`last_possible`].
    last_possible: u64,
    /// The size of a block in the data file.
    block: u64,
    /// Whether the batches are compressed, so that records are found only by their batch.
    pub(crate) is_batched: bool,
    /// The offset of each record. Empty if the batches are compressed.
    pub(crate) offsets: Vec<u32>,
    pub(crate) types: Vec<u32>,
    pub(crate) batches: Vec<BatchEntry>,
    /// Some records are lost.
    has_holes: bool,
    /// Where the data ends.
    pub(crate) end: u32,
    /// The number of the next batch.
    pub(crate) next_seq: u64,
}

impl MemoryTable {
    /// Creates the table of a file without batches.
    pub(crate) fn new(header: &SegmentHeader, block: u32, file_bytes: u64) -> MemoryTable {
        MemoryTable {
            first: header.first,
            last_possible: last_possible(header.first, file_bytes),
            block: block.into(),
            is_batched: header.codec != 0,
            end: narrow(first_batch_at(block)),
            next_seq: header.first_seq,
            ..MemoryTable::default()
        }
    }

    /// Returns how many records there are, including lost ones.
    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.types.len()).unwrap_or(u32::MAX)
    }

    /// Adds a batch that begins at `offset`, and the lost records before it. `frames` says where its records begin,
    /// counted from the first of them. If some of them are lost, each run of readable ones counts as a batch of its
    /// own.
    pub(crate) fn push(&mut self, header: &BatchHeader, offset: u64, frames: &[u32], types: &[u32]) {
        self.push_hole(header.first);
        let mut end = 0usize;
        for run in runs(frames) {
            let start = end;
            end = start.saturating_add(run.len());
            let Some(first) = run.first().copied().filter(|first| *first != HOLE) else {
                self.push_hole(header.first.saturating_add(end as u64));
                continue;
            };
            // Readers expect records directly after a batch header, so the entry points to where this run's header
            // would be.
            let skipped = if self.is_batched { 0 } else { u64::from(first) };
            self.batches.push(BatchEntry {
                offset: narrow(offset + skipped),
                ordinal: self.count(),
                appended_at: header.appended_at,
            });

            if !self.is_batched {
                let frames_at = offset + u64::from(BATCH_HEADER);
                self.offsets.extend(run.iter().map(|frame| narrow(frames_at + u64::from(*frame))));
            }
            self.types.extend_from_slice(types.get(start..end).unwrap_or_default());
        }
        self.push_hole(header.next());
        let next_batch = header.after(offset, self.block);
        self.end = narrow(next_batch.position);
        self.next_seq = next_batch.seq;
    }

    /// Marks the records from the end of the table to before `upto` as lost (a *hole*). A hole that is too long for
    /// the table is omitted. Readers still get the same error, because the next file's header says where its records
    /// begin.
    pub(crate) fn push_hole(&mut self, upto: u64) {
        let count = upto.saturating_sub(self.first.saturating_add(self.count().into()));
        if count == 0 || upto > self.last_possible {
            return;
        }
        self.has_holes = true;
        let last = self.batches.last().copied();
        // Adjacent lost records are one entry.
        if last.is_none_or(|last| last.offset != HOLE) {
            let appended_at = last.map_or(0, |last| last.appended_at);
            self.batches.push(BatchEntry { offset: HOLE, ordinal: self.count(), appended_at });
        }
        let len = self.types.len().saturating_add(narrow(count) as usize);
        self.types.resize(len, 0);
        if !self.is_batched {
            self.offsets.resize(len, HOLE);
        }
    }

    /// See [`OffsetTable::find`](super::table::OffsetTable::find).
    fn find(&self, types: &[u32], ordinals: Range<u32>, count_max: usize) -> Vec<u32> {
        let column = self.types.get(ordinals.start as usize..ordinals.end as usize).unwrap_or_default();
        let column = ordinals.zip(column);
        match types {
            [one] => column.filter(|row| row.1 == one).map(|row| row.0).take(count_max).collect(),
            _ => column.filter(|row| types.contains(row.1)).map(|row| row.0).take(count_max).collect(),
        }
    }

    /// Returns the earliest and the latest time of a batch with records, or `None` if there are no records.
    pub(crate) fn times(&self) -> Option<(u64, u64)> {
        let batches = self.batches.iter().filter(|batch| batch.offset != HOLE);
        let times = batches.map(|batch| batch.appended_at);
        times.clone().min().zip(times.max())
    }

    /// Returns the number of the batch that contains a record.
    pub(crate) fn batch_of(&self, ordinal: u32) -> Option<usize> {
        self.batches.partition_point(|batch| batch.ordinal <= ordinal).checked_sub(1)
    }
}

/// Narrows a count or an offset within a file to 32 bits, which the size limits guarantee to be enough. A larger
/// number from a corrupt file saturates below `HOLE`.
pub(super) fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX).min(HOLE - 1)
}
