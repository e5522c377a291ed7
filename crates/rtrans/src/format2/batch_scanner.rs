//! `BatchScanner`: reads a data file batch by batch, and verifies each batch completely. It can also search for the
//! next valid batch after an invalid one. `recover` decides whether an invalid batch is a torn write or corruption.
//!
//! A *batch* is one atomic write, with a sequence number (`seq`). To *salvage* a corrupt batch is to recover those of
//! its records that still match their checksums. To speed up recovery, helper threads verify later *parts* of the file
//! ahead of the scanner.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

use memchr::memmem;

use super::batch::{self, BatchHeader, Body, Cursor, HOLE, runs, salvage};
use super::segment::Segment;
use super::segment_header::SEGMENT_HEADER_BYTES;
use super::table::last_possible;
use crate::control::Control;
use crate::error::Error;
use crate::frame::BATCH_HEADER_BYTES;
use crate::tail_file::Tail;

/// The size limit of the read buffer, which fits into the CPU cache. A larger batch is still read at once.
const WINDOW_BYTES: u64 = 64 << 10;

/// The size of the first read, which is small because a tailing reader usually finds a single batch. Each further
/// read doubles it.
const FIRST_BYTES: u64 = 4 << 10;

/// The limit on bytes verified by one search after corruption, in multiples of the file's length. Batches of a valid
/// file do not overlap, so the limit only bounds the work on crafted input.
const SEARCH_FILES_MAX: u64 = 2;

/// The largest size of a decompressed batch: a record of the largest size, and its header.
const RAW_BYTES_MAX: usize = (1 << 30) + (1 << 20);

/// A batch that a scanner has read.
#[derive(Debug)]
pub(crate) struct FoundBatch {
    /// The offset of the batch in its file.
    pub(crate) offset: u64,
    pub(crate) header: BatchHeader,
    /// Where its records begin, counted from the first one. These offsets have no meaning if the batch is
    /// compressed. In a corrupt batch, a lost record has `HOLE`, and lost records at the end have no entry.
    pub(crate) offsets: Vec<u32>,
    pub(crate) types: Vec<u32>,
    pub(crate) controls: Vec<Control>,
}

/// A corrupt range of a data file, and the records lost in it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostRange {
    /// The position in the data file.
    pub(crate) position: u64,
    /// The first lost record. It is the same as `upto` if the corruption cost no record.
    pub(crate) first: u64,
    /// The first record after it that is not lost.
    pub(crate) upto: u64,
}

impl FoundBatch {
    /// Returns the corrupt ranges between `expected`, where a batch should have begun, and the end of this batch.
    pub(crate) fn lost_since(&self, expected: Cursor) -> Vec<LostRange> {
        let mut lost = Vec::new();
        let mut first = self.header.first;
        for run in runs(&self.offsets) {
            let upto = first.saturating_add(run.len() as u64);
            if run.starts_with(&[HOLE]) {
                lost.push(LostRange { position: self.offset, first, upto });
            }
            first = upto;
        }
        if first < self.header.next() {
            lost.push(LostRange { position: self.offset, first, upto: self.header.next() });
        }
        if self.header.first > expected.next || lost.is_empty() {
            lost.insert(
                0,
                LostRange { position: expected.position, first: expected.next, upto: self.header.first },
            );
        }
        lost
    }
}

/// A summary of the batch headers at and after the position where a scan has stopped.
#[derive(Debug, Default)]
pub(crate) struct LaterHeaders {
    /// The positions of headers of this generation, whether or not their batches are complete.
    pub(crate) headers: Vec<u64>,
    /// The highest batch that was durable according to one of them.
    pub(crate) durable_upto: u64,
    /// Where the last of these batches ends, as far as its bytes exist.
    pub(crate) end: u64,
}

/// The batches that helper threads verify in later parts of a file.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// Where each part begins, and the channel that delivers all of its batches at once.
    pub(super) parts: VecDeque<(u64, Receiver<Vec<FoundBatch>>)>,
    /// The batches that were delivered, in the order of their positions.
    pub(super) batches: VecDeque<FoundBatch>,
}

impl ReadAhead {
    /// Returns the batch that begins here, if a thread has found it complete.
    pub(crate) fn take(&mut self, position: u64) -> Option<FoundBatch> {
        while let Some((_, found)) = self.parts.pop_front_if(|(from, _)| *from <= position) {
            // A thread that failed or could not be started delivers nothing. The scanner then reads that part itself.
            self.batches.extend(found.recv().unwrap_or_default());
        }
        while self.batches.pop_front_if(|batch| batch.offset < position).is_some() {}
        self.batches.pop_front_if(|batch| batch.offset == position)
    }
}

/// A sequential reader of the batches in a data file.
#[derive(Debug)]
pub(crate) struct BatchScanner<'a> {
    segment: &'a Segment,
    block: u64,
    /// The next batch.
    pub(crate) at: Cursor,
    /// A buffer that grows to the size of the largest batch. It is filled up to `window_len`.
    window: Vec<u8>,
    window_offset: u64,
    window_len: usize,
    /// How much the next read takes, unless a batch needs more.
    next_read_bytes: u64,
    /// What other threads have already read.
    ahead: ReadAhead,
}

impl Segment {
    /// Returns a scanner at the first batch of the file.
    pub(crate) fn scanner(&self) -> BatchScanner<'_> {
        let header = &self.header;
        let block = self.data_blk_size;
        BatchScanner {
            segment: self,
            block: block.into(),
            at: Cursor { position: first_batch_at(block), seq: header.first_seq, next: header.first },
            window: Vec::new(),
            window_offset: 0,
            window_len: 0,
            next_read_bytes: FIRST_BYTES,
            ahead: ReadAhead::default(),
        }
    }
}

impl BatchScanner<'_> {
    /// Returns the next batch, if it is complete and has the expected number and first record.
    pub(crate) fn next_batch(&mut self) -> Result<Option<FoundBatch>, Error> {
        let batch = match self.ahead.take(self.at.position) {
            Some(batch) => Some(batch),
            None => self.read(self.at.position)?,
        };
        let batch =
            batch.filter(|batch| (batch.header.seq, batch.header.first) == (self.at.seq, self.at.next));
        if let Some(batch) = &batch {
            self.resume(batch);
        }
        Ok(batch)
    }

    /// Moves the cursor past `batch`.
    pub(crate) fn resume(&mut self, batch: &FoundBatch) {
        self.at = batch.header.after(batch.offset, self.block);
    }

    /// Searches the rest of the file for headers of the expected batch and of later ones.
    pub(crate) fn later_headers(&mut self) -> Result<LaterHeaders, Error> {
        let mut later_headers = LaterHeaders::default();
        let mut position = self.at.position;
        while let Some((at, header)) = self.next_header(position, self.at.seq)? {
            later_headers.headers.push(at);
            later_headers.durable_upto = later_headers.durable_upto.max(header.durable_upto());
            later_headers.end =
                later_headers.end.max(at.saturating_add(header.batch_bytes())).min(self.segment.map.len());
            position = at.saturating_add(self.block);
        }
        later_headers.end = self.end_of_nonzero_bytes(later_headers.end)?;
        Ok(later_headers)
    }

    /// Returns the offset after the last non-zero byte between the cursor and `end`, or the cursor's offset if there
    /// is none.
    fn end_of_nonzero_bytes(&mut self, end: u64) -> Result<u64, Error> {
        let start = self.at.position;
        let mut end = end;
        while end > start {
            let from = end.saturating_sub(WINDOW_BYTES).max(start);
            let last = self.bytes(from, end.saturating_sub(from))?.iter().rposition(|byte| *byte != 0);
            if let Some(last) = last {
                return Ok(from.saturating_add(last as u64).saturating_add(1));
            }
            end = from;
        }
        Ok(start)
    }

    /// Returns true if nothing was ever written where the next batch should be.
    pub(crate) fn is_blank(&mut self) -> Result<bool, Error> {
        let end = self.at.position.saturating_add(BATCH_HEADER_BYTES as u64).min(self.segment.map.len());
        Ok(self.end_of_nonzero_bytes(end)? == self.at.position)
    }

    /// Searches from the cursor on for the first intact batch with sequence number `seq` or higher.
    pub(crate) fn next_intact(&mut self, seq: u64) -> Result<Option<FoundBatch>, Error> {
        self.search(seq, 0)
    }

    /// Continues after a corrupt batch: returns its salvageable part, or that of the first later batch that can be
    /// identified. Batches up to `durable_upto` had been durable.
    pub(crate) fn next_salvaged(&mut self, durable_upto: u64) -> Result<Option<FoundBatch>, Error> {
        let Cursor { seq, next, .. } = self.at;
        let last_possible = last_possible(self.segment.header.first, self.segment.map.len());
        let found = self.search(seq, durable_upto)?;
        let is_possible = |header: &BatchHeader| header.first >= next && header.next() <= last_possible;
        let Some(batch) = found.filter(|batch| is_possible(&batch.header)) else { return Ok(None) };
        let is_next = batch.header.seq == seq.saturating_add(1) && seq <= durable_upto;
        let headerless = if is_next { self.salvage_headerless(&batch)? } else { None };
        Ok(Some(headerless.unwrap_or(batch)))
    }

    /// Returns the first batch from the cursor on whose sequence number is at least `seq`, and which is intact or had
    /// been durable. A corrupt batch up to `durable_upto` is salvaged.
    fn search(&mut self, seq: u64, durable_upto: u64) -> Result<Option<FoundBatch>, Error> {
        let mut budget_bytes = self.segment.map.len().saturating_mul(SEARCH_FILES_MAX);
        let mut position = self.at.position;
        while let Some((header_offset, header)) = self.next_header(position, seq)? {
            position = header_offset.saturating_add(self.block);
            let Some(budget_left) = budget_bytes.checked_sub(u64::from(header.body_len)) else { continue };
            budget_bytes = budget_left;
            if let Some(batch) = self.read(header_offset)? {
                return Ok(Some(batch));
            }
            if header.seq <= durable_upto {
                return self.salvage(header_offset, header, Some(header.digest)).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the first header from a position on that has this number or a higher one.
    fn next_header(&mut self, from: u64, seq: u64) -> Result<Option<(u64, BatchHeader)>, Error> {
        let mut position = from;
        while position.saturating_add(BATCH_HEADER_BYTES as u64) <= self.segment.map.len() {
            if let Some(header) = self.header(position)?.filter(|header| header.seq >= seq) {
                return Ok(Some((position, header)));
            }
            position = self.skip(position)?;
        }
        Ok(None)
    }

    /// Salvages the batch before `next`, assuming that only its header is corrupt. Its records are then between the
    /// cursor and `next`.
    fn salvage_headerless(&mut self, next: &FoundBatch) -> Result<Option<FoundBatch>, Error> {
        let Cursor { position, seq, next: first } = self.at;
        let body = next.offset.saturating_sub(position).saturating_sub(BATCH_HEADER_BYTES as u64);
        let count = next.header.first.saturating_sub(first);
        let (Ok(body_len), Ok(count @ 1..)) = (u32::try_from(body), u32::try_from(count)) else {
            return Ok(None);
        };
        let header = BatchHeader { flags: 0, seq, first, body_len, count, ..next.header };
        let batch = self.salvage(position, header, None)?;
        Ok((!batch.offsets.is_empty()).then_some(batch))
    }

    /// Salvages the batch at `position`. `header` is its header, or a reconstruction of it.
    fn salvage(
        &mut self,
        position: u64,
        header: BatchHeader,
        digest: Option<u32>,
    ) -> Result<FoundBatch, Error> {
        let body_at = position.saturating_add(BATCH_HEADER_BYTES as u64);
        let len = u64::from(header.body_len).min(self.segment.map.len().saturating_sub(body_at));
        let Body { offsets, types, controls, .. } = salvage(&header, digest, self.bytes(body_at, len)?);
        Ok(FoundBatch { offset: position, header, offsets, types, controls })
    }

    /// Returns the next position at which a header may begin. Every header begins with the same two bytes.
    fn skip(&mut self, position: u64) -> Result<u64, Error> {
        let block = self.block;
        let bytes_left = self.segment.map.len().saturating_sub(position);
        let window = self.bytes(position, bytes_left.min(WINDOW_BYTES))?;
        let stride = usize::try_from(block).unwrap_or(usize::MAX);
        // This must be fast: recovery after a crash searches the whole unused rest of the last file.
        let magic_offset =
            memmem::find_iter(window, &batch::MAGIC).find(|at| *at > 0 && at.is_multiple_of(stride));
        let blocks = magic_offset.unwrap_or(window.len()) / stride.max(1);
        Ok(position.saturating_add(block.saturating_mul(blocks.max(1) as u64)))
    }

    fn header(&mut self, position: u64) -> Result<Option<BatchHeader>, Error> {
        let generation = self.segment.header.generation;
        if position.saturating_add(BATCH_HEADER_BYTES as u64) > self.segment.map.len() {
            return Ok(None);
        }
        let bytes = self.bytes(position, BATCH_HEADER_BYTES as u64)?;
        Ok(BatchHeader::decode(bytes, generation))
    }

    /// Returns the header and the body of the batch at a position, or `None` if the header is corrupt or the file
    /// ends too early.
    pub(crate) fn batch_at(&mut self, position: u64) -> Result<Option<(BatchHeader, &[u8])>, Error> {
        let Some(header) = self.header(position)? else { return Ok(None) };
        if position.saturating_add(header.batch_bytes()) > self.segment.map.len() {
            return Ok(None);
        }
        let bytes = self.bytes(position, header.batch_bytes())?;
        Ok(Some((header, bytes.get(BATCH_HEADER_BYTES..).unwrap_or_default())))
    }

    /// Reads and verifies the batch at a position, whatever its number is.
    fn read(&mut self, position: u64) -> Result<Option<FoundBatch>, Error> {
        let generation = self.segment.header.generation;
        let Some((header, body)) = self.batch_at(position)? else { return Ok(None) };
        let intact_body = batch::open(&header, body, generation, RAW_BYTES_MAX);
        let Some(Body { offsets, types, controls, .. }) = intact_body else { return Ok(None) };
        Ok(Some(FoundBatch { offset: position, header, offsets, types, controls }))
    }

    /// Returns bytes of the file. Following bytes are read with them and kept for the next call.
    fn bytes(&mut self, position: u64, len: u64) -> Result<&[u8], Error> {
        let window_end = self.window_offset.saturating_add(self.window_len as u64);
        if position < self.window_offset || position.saturating_add(len) > window_end {
            let read_len = len.max(self.next_read_bytes).min(self.segment.map.len().saturating_sub(position));
            self.next_read_bytes = self.next_read_bytes.saturating_mul(2).min(WINDOW_BYTES);
            let read_len = usize::try_from(read_len).unwrap_or(0);
            if self.window.len() < read_len {
                self.window.resize(read_len, 0);
            }
            // If the read fails partway, the buffer is invalid.
            self.window_len = 0;
            self.segment.map.read_exact_at(self.window.get_mut(..read_len).unwrap_or_default(), position)?;
            self.window_offset = position;
            self.window_len = read_len;
        }
        let start = usize::try_from(position.saturating_sub(self.window_offset)).unwrap_or(usize::MAX);
        let end = start.saturating_add(usize::try_from(len).unwrap_or(usize::MAX));
        Ok(self.window.get(..self.window_len).and_then(|filled| filled.get(start..end)).unwrap_or_default())
    }
}

/// Returns where the first batch of a file begins.
pub(crate) fn first_batch_at(data_blk_size: u32) -> u64 {
    (SEGMENT_HEADER_BYTES as u64).next_multiple_of(u64::from(data_blk_size.max(1)))
}

/// The smallest part that is worth a thread. A smaller one takes less than a millisecond.
const PART_BYTES_MIN: u64 = 2 << 20;

/// How many threads read a file at once. Each of them may keep a batch as large as the file, so this limits
/// the memory.
const PARTS_MAX: u64 = 4;

/// How many batches each thread keeps at most, at about 200 bytes each. A file of tiny batches has a million.
const BATCHES_MAX: usize = 1 << 16;

/// Estimates the offset up to which the file with this number and length contains batches. The estimate affects only
/// the speed of recovery.
pub(crate) fn written_upto(tail: Option<Tail>, number: u64, len: u64, is_last: bool) -> u64 {
    match tail.filter(|tail| tail.number == number) {
        Some(tail) => tail.position.min(len),
        // The end of the last file is not known, and threads would read the empty part after it for nothing.
        None if is_last => 0,
        None => len,
    }
}

/// Returns in how many parts this many bytes are read. `cores` is called only if its result matters.
pub(crate) fn parts_of(bytes: u64, cores: impl FnOnce() -> u64) -> u64 {
    let parts = (bytes / PART_BYTES_MIN).min(PARTS_MAX);
    if parts < 2 { 1 } else { parts.min(cores()).max(1) }
}

/// Returns how many cores this process may use.
pub(crate) fn cores() -> u64 {
    thread::available_parallelism().map_or(1, |cores| cores.get() as u64)
}

/// Calls `scan` with a scanner for the file. Meanwhile, helper threads verify all but the first of `parts` equal
/// parts of the data before `upto`.
pub(crate) fn scan_in_parallel<T>(
    segment: &Segment,
    upto: u64,
    parts: u64,
    scan: impl FnOnce(BatchScanner<'_>) -> T,
) -> T {
    let mut main_scanner = segment.scanner();
    let start = main_scanner.at.position;
    let block = main_scanner.block.max(1);
    let part_bytes = upto.saturating_sub(start) / parts.max(1) / block * block;
    thread::scope(|scope| {
        for part in 1..parts {
            let from = start.saturating_add(part_bytes.saturating_mul(part));
            let (sender, receiver) = sync_channel(1);
            let verify_part =
                move || drop(sender.send(read_part(segment, from..from.saturating_add(part_bytes))));
            if thread::Builder::new().name("rtrans-start".to_owned()).spawn_scoped(scope, verify_part).is_ok()
            {
                main_scanner.ahead.parts.push_back((from, receiver));
            }
        }
        scan(main_scanner)
    })
}

/// Finds the intact batches that begin in a part of a file. Stops at an error or after [`BATCHES_MAX`] batches. The
/// main scanner reads whatever is left, and reports any corruption.
fn read_part(segment: &Segment, part: Range<u64>) -> Vec<FoundBatch> {
    let mut scanner = segment.scanner();
    scanner.at.position = part.start;
    let mut batches = Vec::new();
    while scanner.at.position < part.end
        && batches.len() < BATCHES_MAX
        && let Ok(Some(batch)) = scanner.next_intact(0)
    {
        scanner.resume(&batch);
        batches.push(batch);
    }
    batches
}

#[cfg(test)]
#[path = "../../tests/unit/read_ahead.rs"]
mod tests;
