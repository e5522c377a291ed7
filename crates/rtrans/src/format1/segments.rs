//! `SegmentSet`: the read side of format 1. Reading a record by id takes two reads, of its index entry and of its data.
//! Consecutive records are read together, as a *run*. The bounds of the log are two atomics.
//!
//! A writer in this process sets the bounds itself. Otherwise a *refresh* finds them in the files: from the numbered
//! directories, and from the last used *slot*, which is the place of a record's entry in an index file. On a caching
//! mount such as NFS, a record is *late* if its index entry has arrived but its data has not.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, Disk, locked};

use super::files::{Dirs, Files, list_dirs};
use super::geometry::{DATA_HEADER_BYTES, Slot, is_blank};
use super::marks;
use super::stored::{
    LocatedRecord, PayloadEncoding, RecordFormat, UNCHECKED_BYTES_MAX, detect_format, id_out_of_range,
};
use crate::error::Error;
use crate::frame::{FRAME_HEADER_BYTES, UnframedRecord};
use crate::ids::{TransId, TypeNo};
use crate::parameters::Parameters;
use crate::read_limit::ReadLimit;
use crate::record::{AppendTimes, Record, RecordBatch};
use crate::tail_file;
use crate::timelines::PublishedTimelines;

/// How many entries are read at once for a run of records. An entry usually has 36 bytes.
const RUN_ENTRIES_MAX: u64 = 1024;

/// The largest gap between two records that is read along with them instead of being skipped.
const GAP_BYTES_MAX: u64 = 4096;

/// How long a record may lag behind its index entry on a caching mount: NFS refreshes the length of a file once a
/// minute. A record that is still unreadable after this time is corrupt.
const LATE_MAX: Duration = Duration::from_secs(90);

/// How many of the last records are checked when one is late.
const LATE_RECORDS_MAX: u64 = 1024;

/// A log of format 1 that is open for reading. All readers share it with the writer, which sets its bounds.
#[derive(Debug)]
pub(crate) struct SegmentSet {
    pub(crate) files: Files,
    pub(crate) format: RecordFormat,
    /// The writer, if there is one, is in another process, so the files decide where the log begins and ends.
    has_external_writer: bool,
    /// Hides records that are not durable yet from readers in other processes. `None` for an integrity check, which
    /// reads everything. Locked for a whole refresh, so that an older result cannot replace a newer one.
    pub(super) read_limit: Option<Mutex<ReadLimit>>,
    /// Records before this one are trimmed.
    first: AtomicU64,
    /// The id after the last record. It is published after the record's bytes and its entry.
    next: AtomicU64,
    /// The torn end that was found when the log was opened, if the log is only read.
    torn: Option<TornEnd>,
    /// Since when a record has lagged behind its index entry, in monotonic milliseconds; 0 if none does.
    late_since: AtomicU64,
    pub(crate) timelines: PublishedTimelines,
}

/// Records at the end that the next writer will truncate, because they are incomplete or follow an incomplete one.
#[derive(Clone, Copy, Debug)]
struct TornEnd {
    /// The first incomplete record.
    first: u64,
    /// The id after the last slot that was ever written.
    next: u64,
}

impl SegmentSet {
    /// Opens a log for reading up to the last slot that was ever written, even if the records at the end are torn
    /// (incomplete).
    pub(crate) fn as_found(disk: &Disk, parameters: &Parameters) -> Result<SegmentSet, Error> {
        let files = Files::new(disk);
        let format = detect_format(&files, parameters, &list_dirs(&files)?)?;
        let segments = SegmentSet { has_external_writer: true, ..SegmentSet::of(files, format) };
        let (_, first, next) = segments.find_bounds()?;
        segments.publish_first(first);
        segments.publish_next(next);
        Ok(segments)
    }

    /// Hides the torn end, whose first record is `first`. The next writer will truncate it.
    pub(super) fn end_before(&mut self, first: u64) {
        self.torn = Some(TornEnd { first, next: self.bounds().1 });
        self.publish_next(first);
    }

    /// Creates the reading side of a log that has no records yet. The caller sets its bounds.
    pub(crate) fn of(files: Files, format: RecordFormat) -> SegmentSet {
        SegmentSet {
            files,
            format,
            has_external_writer: false,
            read_limit: None,
            first: AtomicU64::new(1),
            next: AtomicU64::new(1),
            torn: None,
            late_since: AtomicU64::new(0),
            timelines: PublishedTimelines::default(),
        }
    }

    /// Returns the first record, and the id after the last one.
    pub(crate) fn bounds(&self) -> (u64, u64) {
        // `first` is read before `next`, and both only grow except in a rollback, so `first` is never higher.
        let first = self.first.load(Ordering::Acquire);
        (first, self.next.load(Ordering::Acquire).max(first))
    }

    pub(crate) fn publish_first(&self, first: u64) {
        self.first.store(first, Ordering::Release);
    }

    pub(crate) fn publish_next(&self, next: u64) {
        self.next.store(next, Ordering::Release);
    }

    /// Reads a record and verifies it.
    ///
    /// # Errors
    /// [`Error::Corrupt`] names what is wrong and where. [`Error::Trimmed`] and [`Error::RolledBack`] if the
    /// record was removed while it was being read.
    pub(crate) fn read(&self, id: u64) -> Result<Record, Error> {
        self.read_unexplained(id).map_err(|error| self.explain_error(id, error))
    }

    /// Reads a run of the records `from..end`, which begins at `from` and has at least one record.
    ///
    /// The result has about `bytes_max` bytes at most, unless the first record alone has more. It ends before a corrupt
    /// record.
    pub(crate) fn read_run(&self, from: u64, end: u64, bytes_max: usize) -> Result<RecordBatch, Error> {
        match self.try_read_run(from, end, bytes_max)? {
            Some(batch) => Ok(batch),
            // The first record is large or corrupt, or the files have changed meanwhile. Reading it alone returns
            // the record or the right error.
            None => Ok(RecordBatch::of(&self.read(from)?)),
        }
    }

    /// Updates the bounds and timelines to what a writer in another process has appended, trimmed or rolled back.
    pub(crate) fn refresh(&self) -> Result<(), Error> {
        if !self.has_external_writer {
            return Ok(());
        }
        let mut read_limit = self.read_limit.as_ref().map(locked);
        let (dirs, first, next) = self.find_bounds()?;
        let next = self.remaining_torn_start(next).unwrap_or(next);

        // The timelines are read after the end of the log, and published before the new end. So a reader
        // knows a timeline before it sees records of it.
        let timelines = marks::read_or_default(&self.files.disk)?.timelines;
        if let Some(last_surviving) =
            timelines.rolled_back_to(self.timelines.current()).filter(|_| read_limit.is_some())
        {
            // The records that have taken these ids may not be durable yet.
            self.next.fetch_min(last_surviving.saturating_add(1), Ordering::AcqRel);
        }
        self.timelines.put(&timelines);

        let published_next = self.next.load(Ordering::Acquire);
        let next = if next > published_next { self.arrived_end(published_next, next) } else { next };
        let (next, sync_result) = match &mut read_limit {
            Some(read_limit) if next > published_next => {
                let (readable_end, sync_result) = self.readable_end(read_limit, &dirs, next);
                (readable_end.max(published_next), sync_result)
            }
            _ => (next, Ok(())),
        };

        self.first.fetch_max(first, Ordering::AcqRel);
        if let Some(dir) = dirs.numbers.first() {
            self.files.close_before(*dir);
        }
        if next >= published_next {
            self.next.fetch_max(next, Ordering::AcqRel);
        } else if self.is_slot_empty(published_next.saturating_sub(1))? {
            // The end has moved back. That alone proves no rollback, because another thread may have published a newer
            // end. An empty slot of the last published record does.
            self.next.store(next, Ordering::Release);
        }
        sync_result
    }

    /// Returns the id after the last of the new records `published_next..next` whose data has arrived. A late record is
    /// not corrupt, and the next call checks it again. After [`LATE_MAX`] without progress, this returns `next`.
    fn arrived_end(&self, published_next: u64, next: u64) -> u64 {
        // Reopening the files revalidates the cache (close-to-open consistency).
        self.files.close_all();
        let is_readable = |id: &u64| self.read_unexplained(*id).is_ok();
        let now = u64::try_from(Clock::system().monotonic().as_millis()).unwrap_or(u64::MAX).max(1);
        let late_since = self.late_since.load(Ordering::Acquire);
        let has_timed_out =
            late_since > 0 && u128::from(now.saturating_sub(late_since)) > LATE_MAX.as_millis();
        if is_readable(&next.saturating_sub(1)) || has_timed_out {
            self.late_since.store(0, Ordering::Release);
            return next;
        }

        let checked_ids = published_next.max(next.saturating_sub(LATE_RECORDS_MAX))..next;
        let arrived_end = checked_ids.into_iter().find(|id| !is_readable(id)).unwrap_or(next);
        if late_since == 0 || arrived_end > published_next {
            self.late_since.store(now, Ordering::Release);
        }
        arrived_end
    }

    /// Returns the first record of the torn end that was found at the open, if that end is still there. `next` is the
    /// current end of the slots. If it has changed, a writer has recovered the log, and an unreadable record is
    /// corruption.
    fn remaining_torn_start(&self, next: u64) -> Option<u64> {
        let torn = self.torn.filter(|torn| torn.next == next)?;
        self.read_unexplained(torn.first).is_err().then_some(torn.first)
    }

    /// Returns the directories, the first id, and the id after the last record.
    ///
    /// After a clean shutdown, the log ends where `tail` says. Records that are missing before that must be reported
    /// as lost.
    fn find_bounds(&self) -> Result<(Dirs, u64, u64), Error> {
        let clean_tail = tail_file::read(&self.files.disk).filter(|tail| tail.is_clean);
        let dirs = list_dirs(&self.files)?;
        let (first, next) = self.bounds_of_slots(&dirs)?;
        // If `tail` has changed during the search, a writer has opened the log, and the old end no longer counts.
        let unchanged_tail = clean_tail.filter(|tail| tail_file::read(&self.files.disk) == Some(*tail));
        Ok((dirs, first, next.max(unchanged_tail.map_or(0, |tail| tail.durable_next))))
    }

    /// Returns the first id and the id after the last used slot, without consulting `tail`.
    pub(super) fn bounds_of_slots(&self, dirs: &Dirs) -> Result<(u64, u64), Error> {
        let Some(lowest_dir) = dirs.numbers.first() else { return Ok((1, 1)) };
        let first = self.format.geometry.first_of(*lowest_dir).ok_or_else(|| id_out_of_range(u64::MAX))?;
        let last = self.last_written(dirs)?;
        let next =
            last.map_or(Some(first), |last| last.checked_add(1)).ok_or_else(|| id_out_of_range(u64::MAX))?;
        Ok((first, next.max(first)))
    }

    /// Returns true if the slot of a record is blank now, or if its file is missing.
    fn is_slot_empty(&self, id: u64) -> Result<bool, Error> {
        let stride = self.format.layout.stride();
        let Some(slot) = self.format.geometry.slot_of(id) else { return Ok(true) };
        let mut bytes = vec![0; stride as usize];
        let read = self.files.read(slot.key(), &mut bytes, slot.offset(stride))?;
        Ok(read < bytes.len() || is_blank(&bytes))
    }

    /// Like [`SegmentSet::read`], but reports a record that was trimmed or rolled back as corrupt.
    fn read_unexplained(&self, id: u64) -> Result<Record, Error> {
        let located = self.format.find(&self.files, id)?;
        let stored = RecordFormat::fetch(&self.files, &located)?;
        let bytes = match self.format.encoding {
            PayloadEncoding::Raw => stored,
            _ => self.format.decode_payload(&located, &stored)?.into_owned(),
        };
        let id = TransId::new(id).ok_or_else(|| id_out_of_range(id))?;
        Ok(Record { id, type_no: TypeNo(located.entry.type_no), appended_at: None, bytes })
    }

    /// Finds out whether an unreadable record is corrupt, or was trimmed or rolled back meanwhile.
    fn explain_error(&self, id: u64, error: Error) -> Error {
        // If the refresh fails too, the caller gets the first error.
        if !matches!(error, Error::Corrupt(_)) || self.refresh().is_err() {
            return error;
        }
        match self.bounds() {
            (first, _) if id < first => TransId::new(first).map_or(error, |first| Error::Trimmed { first }),
            (_, next) if id >= next => Error::RolledBack { after: TransId::new(next.saturating_sub(1)) },
            _ => error,
        }
    }

    /// Reads a run with one read of its data file. Returns `None` if the first record must be read alone: because it is
    /// large or invalid, or because the file ends before the run does.
    fn try_read_run(&self, from: u64, end: u64, bytes_max: usize) -> Result<Option<RecordBatch>, Error> {
        let run = self.locate_run(from, end, bytes_max)?;
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(None) };
        if run.len() == 1 && first.entry.len > UNCHECKED_BYTES_MAX {
            return Ok(None);
        }
        let mut bytes = vec![0; usize::try_from(last.end().saturating_sub(first.offset)).unwrap_or(0)];
        if self.files.read(first.key(), &mut bytes, first.offset)? < bytes.len() {
            return Ok(None);
        }

        let mut frames = Vec::with_capacity(bytes.len());
        let mut count = 0u32;
        for located in &run {
            if count > 0 && frames.len() >= bytes_max {
                break;
            }
            let start = usize::try_from(located.offset.saturating_sub(first.offset)).unwrap_or(usize::MAX);
            let end = start.saturating_add(DATA_HEADER_BYTES).saturating_add(located.entry.len as usize);
            if self.push_frame(located, bytes.get(start..end).unwrap_or_default(), &mut frames).is_err() {
                break;
            }
            count = count.saturating_add(1);
        }

        let first = TransId::new(from).ok_or_else(|| id_out_of_range(from))?;
        let times = AppendTimes::default();
        let frames = Arc::new(frames);
        Ok((count > 0).then_some(RecordBatch { first, count, times, frames, start: 0 }))
    }

    /// Verifies a stored record, and appends it to `frames` in the encoding of a [`RecordBatch`].
    fn push_frame(&self, located: &LocatedRecord, bytes: &[u8], frames: &mut Vec<u8>) -> Result<(), Error> {
        let payload = self.format.decode_payload(located, RecordFormat::verify(located, bytes)?)?;
        UnframedRecord::new(located.entry.type_no, &payload).push_to(frames, located.id);
        Ok(())
    }

    /// Returns the records from `from` on that follow each other in one data file, according to their
    /// entries.
    fn locate_run(&self, from: u64, end: u64, bytes_max: usize) -> Result<Vec<LocatedRecord>, Error> {
        let stride = self.format.layout.stride();
        let slot = self.format.geometry.slot_of(from).ok_or_else(|| id_out_of_range(from))?;
        let slots_left = self.format.geometry.per_file.saturating_sub(u64::from(slot.number));
        // Even an empty record takes a frame header of `bytes_max`, which limits how many entries are worth reading.
        let records_that_fit = (bytes_max / FRAME_HEADER_BYTES).max(1) as u64;
        let count =
            end.saturating_sub(from).min(slots_left).min(RUN_ENTRIES_MAX).min(records_that_fit).max(1);
        let mut entries = vec![0; usize::try_from(count.saturating_mul(u64::from(stride))).unwrap_or(0)];
        let read = self.files.read(slot.key(), &mut entries, slot.offset(stride))?;
        entries.truncate(read);

        let mut run: Vec<LocatedRecord> = Vec::new();
        let slots = (slot.number..=u32::MAX).map(|number| Slot { number, ..slot });
        let ids_and_slots = (from..=u64::MAX).zip(slots);
        for ((id, slot), bytes) in ids_and_slots.zip(entries.chunks_exact(stride.max(1) as usize)) {
            let Ok(located) = self.format.locate(id, slot, bytes) else { break };
            if let (Some(first), Some(last)) = (run.first(), run.last()) {
                let gap = located.offset.checked_sub(last.end()).filter(|_| located.key() == last.key());
                let is_near = gap.is_some_and(|gap| gap <= GAP_BYTES_MAX);
                if !is_near || located.end().saturating_sub(first.offset) > bytes_max as u64 {
                    break;
                }
            }
            run.push(located);
        }
        Ok(run)
    }
}
