//! Records as readers get them: a single [`Record`], consecutive records in a [`RecordBatch`], and the results of a
//! scan by type. A batch holds its records as *frames*: each is a header (checksum, length, type) and the payload.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use crate::bytes::{micros_of, time_of};
use crate::frame::{FRAME_HEADER_BYTES, FrameHeader, UnframedRecord};
use crate::ids::{TransId, TypeNo};

/// The approximate size of one read of consecutive records (a *run*).
pub(crate) const RUN_BYTES: usize = 256 << 10;

/// A record, verified against its checksum.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Record {
    /// The record's id.
    pub id: TransId,
    /// The record's user-defined type.
    pub type_no: TypeNo,
    /// The append timestamp, by the writer's clock, with microsecond precision. `None` in format 1, which stores no
    /// timestamps.
    pub appended_at: Option<SystemTime>,
    /// The payload.
    pub bytes: Vec<u8>,
}

impl Record {
    pub(crate) fn as_ref(&self) -> RecordRef<'_> {
        RecordRef { id: self.id, type_no: self.type_no, appended_at: self.appended_at, bytes: &self.bytes }
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Record {{ id: {}, type_no: {}, {} bytes }}", self.id, self.type_no, self.bytes.len())
    }
}

/// Consecutive records in one buffer, all verified. Reading them does not allocate per record.
///
/// ```
/// # use rtrans::{Log, Options, TypeNo, TransId};
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// log.append(TypeNo(7), b"first")?;
/// log.append(TypeNo(7), b"second")?;
///
/// let mut bytes = 0;
/// for batch in log.batches(..) {
///     for record in batch?.records() {
///         bytes += record.bytes.len();
///     }
/// }
/// assert_eq!(bytes, 11);
/// # Ok::<(), rtrans::Error>(())
/// ```
#[derive(Clone)]
pub struct RecordBatch {
    pub(crate) first: TransId,
    pub(crate) count: u32,
    pub(crate) times: AppendTimes,
    /// The frames, one after the other from the offset `start` on. They are complete and verified.
    pub(crate) frames: Arc<Vec<u8>>,
    pub(crate) start: usize,
}

/// A record's metadata, from [`Reader::peek`](crate::Reader::peek).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Peeked {
    /// The payload length, in bytes.
    pub len: usize,
    /// The append timestamp. `None` in format 1.
    pub appended_at: Option<SystemTime>,
}

/// A record inside a [`RecordBatch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// The record's id.
    pub id: TransId,
    /// The record's user-defined type.
    pub type_no: TypeNo,
    /// The append timestamp, by the writer's clock, with microsecond precision. `None` in format 1, which stores no
    /// timestamps.
    pub appended_at: Option<SystemTime>,
    /// The payload.
    pub bytes: &'a [u8],
}

impl RecordRef<'_> {
    /// Copies the record, so that it no longer depends on the batch.
    pub fn to_record(&self) -> Record {
        Record {
            id: self.id,
            type_no: self.type_no,
            appended_at: self.appended_at,
            bytes: self.bytes.to_vec(),
        }
    }
}

impl RecordBatch {
    /// Creates a batch with one record.
    pub(crate) fn of(record: &Record) -> RecordBatch {
        let mut frames = Vec::new();
        UnframedRecord::new(record.type_no.0, &record.bytes).push_to(&mut frames, record.id.get());
        let times =
            record.appended_at.map_or_else(AppendTimes::default, |time| AppendTimes::one(micros_of(time)));
        RecordBatch { first: record.id, count: 1, times, frames: Arc::new(frames), start: 0 }
    }

    /// Returns the id of the first record.
    pub fn first(&self) -> TransId {
        self.first
    }

    /// Returns the number of records, which is at least 1.
    #[expect(clippy::len_without_is_empty, reason = "a batch is never empty")]
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Returns an iterator over the records, in order.
    pub fn records(&self) -> Records<'_> {
        Records { batch: self, next: Cursor { frame_offset: self.start, ..Cursor::default() } }
    }

    /// Returns the record at the cursor `next`, and advances the cursor.
    #[inline]
    fn take(&self, next: &mut Cursor) -> Option<RecordRef<'_>> {
        if next.index >= self.count {
            return None;
        }
        let header = FrameHeader::read(self.frames.get(next.frame_offset..)?)?;
        let begin = next.frame_offset.wrapping_add(FRAME_HEADER_BYTES);
        let end = begin.wrapping_add(header.len as usize);
        let bytes = self.frames.get(begin..end)?;
        let id = TransId::new(self.first.get().wrapping_add(u64::from(next.index)))?;
        // Advances to the timestamp that applies to this record.
        while let Some((first_index, micros)) = self.times.0.get(next.times)
            && *first_index <= next.index
        {
            next.appended_at = Some(time_of(*micros));
            next.times = next.times.wrapping_add(1);
        }
        next.index = next.index.wrapping_add(1);
        next.frame_offset = end;
        Some(RecordRef { id, type_no: TypeNo(header.type_no), appended_at: next.appended_at, bytes })
    }
}

/// The cursor of an iterator over a batch.
#[derive(Clone, Debug, Default)]
struct Cursor {
    /// The index of the next record in the batch.
    index: u32,
    /// Where the next frame begins.
    frame_offset: usize,
    /// The number of entries of [`AppendTimes`] that were consumed. `appended_at` is the timestamp of the last one.
    times: usize,
    appended_at: Option<SystemTime>,
}

impl IntoIterator for RecordBatch {
    type Item = Record;
    type IntoIter = IntoRecords;

    fn into_iter(self) -> IntoRecords {
        IntoRecords { next: Cursor { frame_offset: self.start, ..Cursor::default() }, batch: self }
    }
}

/// An iterator over the records of a [`RecordBatch`], which copies the bytes of each.
#[derive(Clone, Debug)]
pub struct IntoRecords {
    batch: RecordBatch,
    next: Cursor,
}

impl Iterator for IntoRecords {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        self.batch.take(&mut self.next).map(|record| record.to_record())
    }
}

impl fmt::Debug for RecordBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordBatch {{ first: {}, count: {} }}", self.first, self.count)
    }
}

/// An iterator over the records of a [`RecordBatch`], which borrows their bytes.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    batch: &'a RecordBatch,
    next: Cursor,
}

impl<'a> Iterator for Records<'a> {
    type Item = RecordRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<RecordRef<'a>> {
        self.batch.take(&mut self.next)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let remaining = self.batch.count.saturating_sub(self.next.index) as usize;
        (remaining, Some(remaining))
    }
}

/// The run-length encoded timestamps of a batch. Each entry has the index of the first record with a new timestamp,
/// and that timestamp in microseconds since 1970.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendTimes(Vec<(u32, u64)>);

impl AppendTimes {
    /// Gives all records the same timestamp.
    pub(crate) fn one(micros: u64) -> AppendTimes {
        AppendTimes(vec![(0, micros)])
    }

    /// Sets the timestamp of the records from index `from` on.
    pub(crate) fn push(&mut self, from: u32, micros: u64) {
        if self.0.last().is_none_or(|(_, last)| *last != micros) {
            self.0.push((from, micros));
        }
    }
}

/// How much memory [`SelectedRecords`] keeps for the next records. This is several times the size of one read, so that
/// only unusually large records need a new allocation each time.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// A reusable buffer for the records that a scan by type has selected, in id order.
#[derive(Debug, Default)]
pub(crate) struct SelectedRecords {
    /// Contains the records, and perhaps other bytes between them.
    pub(crate) bytes: Vec<u8>,
    pub(crate) rows: Vec<Row>,
    /// How many records were already returned.
    returned_count: usize,
}

/// The metadata of a selected record, and the range of its payload in the buffer.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) id: TransId,
    pub(crate) type_no: TypeNo,
    pub(crate) appended_at: Option<SystemTime>,
    pub(crate) bytes: Range<usize>,
}

impl SelectedRecords {
    /// Removes all records. The buffer keeps its memory, up to [`KEPT_BYTES_MAX`].
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES_MAX);
        self.rows.clear();
        self.returned_count = 0;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Copies a record into the buffer.
    pub(crate) fn push(&mut self, record: RecordRef<'_>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(record.bytes);
        let bytes = start..self.bytes.len();
        let RecordRef { id, type_no, appended_at, .. } = record;
        self.rows.push(Row { id, type_no, appended_at, bytes });
    }

    /// Returns a copy of the next record.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<Record> {
        let row = self.rows.get(self.returned_count)?;
        self.returned_count = self.returned_count.wrapping_add(1);
        let bytes = self.bytes.get(row.bytes.clone()).unwrap_or_default().to_vec();
        Some(Record { id: row.id, type_no: row.type_no, appended_at: row.appended_at, bytes })
    }
}
