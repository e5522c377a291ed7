//! `SegmentSet`: the read side of format 2, an ordered list of data files that all readers share. Finding a file takes
//! no lock: the list is copy-on-write, and the bounds of the log are atomics.
//!
//! A *slot* is one entry of the list. An *absent* file is in remote storage, and has only a stub on the local disk. A
//! *skip* is a range of ids that never had records. A rollback starts a new file, which *supersedes* the records of
//! earlier files from its first id on.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use arc_swap::ArcSwap;
use host::{Disk, if_exists};

use super::absent::{self, AbsentFiles, FETCHED, SequentialWriter};
use super::batch::HOLE;
use super::index_file::BatchEntry;
use super::segment::{Segment, data_path};
use super::segment_header::SegmentHeader;
use crate::append_key::KeyedAppend;
use crate::control::Control;
use crate::error::{Corruption, Error};
use crate::parameters::Parameters;
use crate::record::{Peeked, Record, RecordBatch, SelectedRecords};
use crate::skips::Skips;
use crate::timelines::PublishedTimelines;

/// How many data files are opened before the unused ones are closed. Each file and each index needs a memory
/// mapping, and a process can usually have 65,530 of them.
const OPENED_MAX: u64 = 1024;

/// If mapped files keep their descriptors open, each log may use this fraction (1/N) of the process's spare
/// descriptors.
const LOGS_SHARING_HANDLES: u64 = 16;

/// After this many bytes were read with the hint `in_passing`, the resident pages of all mapped files are released.
const PASSED_BYTES_MAX: u64 = 8 << 20;

/// The reading side of a log.
#[derive(Debug)]
pub(crate) struct SegmentSet {
    pub(crate) disk: Disk,
    pub(crate) parameters: Parameters,
    slots: ArcSwap<Vec<Arc<Slot>>>,
    /// How many files were opened.
    opened: AtomicU64,
    /// The bytes read with the hint `in_passing` since the resident pages were last released.
    bytes_in_passing: AtomicU64,
    /// Records before this one are trimmed.
    pub(crate) first: AtomicU64,
    /// The id after the last record that may be read. It is published after the record's bytes and its entry
    /// in the table.
    next: AtomicU64,
    /// The visibility limit: records from this id on are hidden from readers, even if they are durable.
    first_hidden: AtomicU64,
    /// The number of the last batch that the writer has written.
    batches: AtomicU64,
    /// The remote storage of absent files. Locked during a fetch.
    remote: OnceLock<Mutex<Arc<dyn AbsentFiles>>>,
    /// Files whose index was missing or invalid when they were read.
    unindexed: Mutex<Vec<Weak<Segment>>>,
    pub(crate) timelines: PublishedTimelines,
    /// A skip is published before `next` passes it, and withdrawn after a rollback has moved `next` back. So a reader
    /// loads the bounds first.
    skips: ArcSwap<Skips>,
}

/// One data file in the list. It is opened when it is first read.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) header: SegmentHeader,
    segment: OnceLock<Arc<Segment>>,
}

impl Slot {
    pub(crate) fn closed(header: SegmentHeader) -> Arc<Slot> {
        Arc::new(Slot { header, segment: OnceLock::new() })
    }

    pub(crate) fn opened(segment: Arc<Segment>) -> Arc<Slot> {
        let header = segment.header;
        Arc::new(Slot { header, segment: OnceLock::from(segment) })
    }

    pub(crate) fn get(&self) -> Option<&Arc<Segment>> {
        self.segment.get()
    }
}

impl SegmentSet {
    /// Creates the reading side of a log that has no files yet.
    pub(crate) fn new(disk: &Disk, parameters: &Parameters) -> SegmentSet {
        SegmentSet {
            disk: disk.clone(),
            parameters: *parameters,
            slots: ArcSwap::default(),
            opened: AtomicU64::new(0),
            bytes_in_passing: AtomicU64::new(0),
            first: AtomicU64::new(1),
            next: AtomicU64::new(1),
            first_hidden: AtomicU64::new(u64::MAX),
            batches: AtomicU64::new(0),
            remote: OnceLock::new(),
            unindexed: Mutex::new(Vec::new()),
            timelines: PublishedTimelines::default(),
            skips: ArcSwap::default(),
        }
    }

    /// Returns the first id, and the id after the last record. Both are equal if there are no records.
    pub(crate) fn bounds(&self) -> (u64, u64) {
        let next = self.next.load(Ordering::Acquire);
        (self.first.load(Ordering::Acquire).min(next), next)
    }

    /// Like [`SegmentSet::bounds`], without the hidden records.
    pub(crate) fn visible_bounds(&self) -> (u64, u64) {
        let (first, next) = self.bounds();
        (first, next.min(self.first_hidden.load(Ordering::Acquire).max(first)))
    }

    pub(crate) fn hide_from(&self, first: u64) {
        self.first_hidden.store(first, Ordering::Release);
    }

    pub(crate) fn batches_written(&self) -> u64 {
        self.batches.load(Ordering::Acquire)
    }

    /// Records that all batches before `next_seq` are written.
    pub(crate) fn note_written(&self, next_seq: u64) {
        self.batches.store(next_seq.saturating_sub(1), Ordering::Release);
    }

    pub(crate) fn slots(&self) -> Arc<Vec<Arc<Slot>>> {
        self.slots.load_full()
    }

    /// Makes the records before `next` visible to readers. They must already be in the tables of their files.
    pub(crate) fn publish(&self, next: u64) {
        self.next.store(next, Ordering::Release);
    }

    pub(crate) fn publish_skips(&self, skips: &Skips) {
        if **self.skips.load() != *skips {
            self.skips.store(Arc::new(skips.clone()));
        }
    }

    pub(crate) fn with_skips<T>(&self, read: impl FnOnce(&Skips) -> T) -> T {
        read(&self.skips.load())
    }

    /// Returns the length of a data file in bytes.
    pub(crate) fn bytes_of(&self, slot: &Slot) -> Result<u64, Error> {
        Ok(absent::measure(&self.disk, &self.path_of(slot))?.0)
    }

    pub(crate) fn path_of(&self, slot: &Slot) -> PathBuf {
        data_path(&self.parameters, slot.header.number)
    }

    /// Returns where the data of a full file ends, and its length. `None` if it is absent.
    pub(crate) fn written(&self, slot: &Arc<Slot>, end: u64) -> Result<Option<(u64, u64)>, Error> {
        if self.is_slot_absent(slot) {
            return Ok(None);
        }
        let segment = self.open(slot, end)?;
        let end = u64::from(segment.table().end());
        Ok(Some((end.min(segment.map.len()), segment.map.len())))
    }

    pub(crate) fn fetch_from(&self, source: Arc<dyn AbsentFiles>) {
        self.remote.get_or_init(|| Mutex::new(source));
    }

    pub(crate) fn is_absent(&self, id: u64) -> bool {
        self.slots
            .load()
            .iter()
            .rev()
            .find(|slot| slot.header.first <= id)
            .is_some_and(|slot| self.is_slot_absent(slot))
    }

    pub(crate) fn is_slot_absent(&self, slot: &Slot) -> bool {
        slot.get().is_none()
            && absent::measure(&self.disk, &self.path_of(slot)).is_ok_and(|(_, is_absent)| is_absent)
    }

    /// Replaces a stub by the file from remote storage. Does nothing if the file is local, or no remote storage is set.
    pub(crate) fn fetch(&self, slot: &Slot) -> Result<(), Error> {
        let Some(source) = self.remote.get() else { return Ok(()) };
        let source = source.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.path_of(slot);
        if !self.is_slot_absent(slot) {
            return Ok(());
        }
        let fill = |file: &host::File| {
            source.fetch(slot.header.number, &slot.header.encode(), &mut SequentialWriter { file, offset: 0 })
        };
        self.disk.publish_written(Path::new(FETCHED), fill)?;
        self.disk.replace(Path::new(FETCHED), &path)?;
        // The remote storage may lose the file later, so a crash must not bring the stub back.
        path.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))?;

        // A trim first removes a file from the list, and then deletes it. If one ran during the fetch, the file must
        // not stay.
        if self.slots().iter().all(|kept| kept.header != slot.header) {
            if_exists(self.disk.remove_file(&path))?;
        }
        Ok(())
    }

    /// Marks the records before `first` as trimmed.
    pub(crate) fn trim(&self, first: u64) {
        self.first.fetch_max(first, Ordering::AcqRel);
    }

    /// Moves the trim point back to `first`, after a rollback into trimmed ids.
    pub(crate) fn untrim(&self, first: u64) {
        self.first.fetch_min(first, Ordering::AcqRel);
    }

    /// Returns the keyed appends that the files of these records mention, except those that were rolled back.
    pub(crate) fn keyed_appends(&self, mut ids: Range<u64>) -> Result<Vec<KeyedAppend>, Error> {
        let mut appends = Vec::new();
        while !ids.is_empty() {
            let slots = self.slots.load();
            let (segment, end) = match self.segment_of(&slots, ids.start) {
                // The keys of a missing or corrupt file are lost with its records.
                Err(Error::Corrupt(_)) => {
                    let mut firsts = slots.iter().map(|slot| slot.header.first);
                    ids.start = firsts.find(|first| *first > ids.start).unwrap_or(ids.end);
                    continue;
                }
                found => found?,
            };
            let mut scanner = segment.scanner();
            while let Some(batch) = scanner.next_batch()? {
                for control in batch.controls {
                    if let Control::Keyed(append) = control
                        && append.first.get().saturating_add(append.count.into()) <= end
                    {
                        appends.push(append);
                    }
                }
            }
            segment.release();
            ids.start = end;
        }
        Ok(appends)
    }

    /// Appends a new file. It supersedes the records of earlier files from its own first id on.
    pub(crate) fn push(&self, segment: Arc<Segment>) {
        self.count_opened(&segment);
        let mut slots = self.slots().to_vec();
        slots.push(Slot::opened(segment));
        self.slots.store(Arc::new(without_superseded(slots)));
    }

    /// Closes the third last file, to free its in-memory table: by now its index is on disk. The last two files stay
    /// open.
    pub(crate) fn close_full(&self) {
        let mut slots = self.slots().to_vec();
        let full = slots.len().saturating_sub(2);
        if let Some(slot) = slots.get_mut(..full).and_then(|full| full.last_mut()) {
            *slot = Slot::closed(slot.header);
            self.slots.store(Arc::new(slots));
        }
    }

    /// Replaces all files.
    pub(crate) fn replace(&self, slots: Vec<Arc<Slot>>) {
        self.slots.store(Arc::new(without_superseded(slots)));
    }

    /// Removes the files from the list whose records are all trimmed, and returns whether there were any.
    pub(crate) fn drop_before(&self, first: u64) -> bool {
        let slots = self.slots();
        // A file is no longer needed if the next one begins at or before the first record that is kept.
        let trimmed_count = slots
            .windows(2)
            .take_while(|pair| pair.get(1).is_some_and(|next| next.header.first <= first))
            .count();
        let (_, kept_slots) = slots.split_at(trimmed_count);
        if trimmed_count > 0 {
            self.slots.store(Arc::new(kept_slots.to_vec()));
        }
        trimmed_count > 0
    }

    /// Returns the files whose index was missing or invalid, and clears the list of them.
    pub(crate) fn take_unindexed(&self) -> Vec<Weak<Segment>> {
        std::mem::take(&mut self.unindexed.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads a record, which must be within the bounds and not skipped.
    pub(crate) fn read(&self, id: u64) -> Result<Record, Error> {
        let slots = self.slots.load();
        let (segment, end) = self.segment_of(&slots, id)?;
        segment.read(id).map_err(|error| self.fit_to_gap(error, segment, id, end))
    }

    /// Reads a prefix of `ids`: at least one record, and about `bytes_max` bytes. Reuses the capacity of `buffer`.
    pub(crate) fn run(
        &self,
        ids: Range<u64>,
        bytes_max: usize,
        buffer: Vec<u8>,
    ) -> Result<RecordBatch, Error> {
        let slots = self.slots.load();
        let (segment, end) = self.segment_of(&slots, ids.start)?;
        let run = segment.run(ids.start..ids.end.min(end), bytes_max, buffer);
        run.map_err(|error| self.fit_to_gap(error, segment, ids.start, end))
    }

    pub(crate) fn peek(&self, id: u64) -> Option<Peeked> {
        self.segment_of(&self.slots.load(), id).ok()?.0.peek(id)
    }

    pub(crate) fn count_read_in_passing(&self, bytes: usize) {
        if self.bytes_in_passing.fetch_add(bytes as u64, Ordering::Relaxed) >= PASSED_BYTES_MAX {
            self.release();
        }
    }

    /// Releases the resident pages of all mapped files, until they are read again.
    pub(crate) fn release(&self) {
        self.bytes_in_passing.store(0, Ordering::Relaxed);
        self.slots().iter().filter_map(|slot| slot.get()).for_each(|segment| segment.release());
    }

    /// Adds the first records in `ids` that have one of these types to `selected`, up to about one run. Adds at least
    /// one, unless none matches. Returns the id at which the search continues.
    pub(crate) fn select(
        &self,
        types: &[u32],
        ids: Range<u64>,
        selected: &mut SelectedRecords,
    ) -> Result<u64, Error> {
        let Range { start: mut from, end } = ids;
        while from < end && selected.is_empty() {
            // The list is loaded again for each file, because an old one would keep all of its files open.
            let slots = self.slots.load();
            let (segment, segment_end) = self.segment_of(&slots, from)?;
            let next = segment.select(types, from..segment_end.min(end), selected);
            from = next.map_err(|error| self.fit_to_gap(error, segment, from, segment_end))?;
        }
        Ok(from)
    }

    /// Returns the first record that was appended at `micros` or later, see [`TimeSearch`]. `now` is the current time.
    /// Both are in microseconds since 1970.
    pub(crate) fn seek_time(&self, micros: u64, now: u64) -> Result<Option<u64>, Error> {
        let (mut from, next) = self.visible_bounds();
        let mut search = TimeSearch::new(micros, now);
        loop {
            // The list is loaded again for each file, because an old one would keep all of its files open.
            let slots = self.slots.load();
            let Some(slot) = slots.first() else { break };
            from = self.skips.load().first_from(from.max(slot.header.first));
            if from >= next {
                break;
            }

            // The creation times in the headers let the search skip absent files, so that it fetches at most one.
            let next_index = slots.partition_point(|slot| slot.header.first <= from);
            if let Some([this_file, next_file]) = slots.get(next_index.saturating_sub(1)..=next_index)
                && self.remote.get().is_some()
                && self.is_slot_absent(this_file)
            {
                if next_file.header.created_at < micros {
                    from = next_file.header.first;
                    search.first = None;
                    continue;
                }
                if this_file.header.created_at >= micros {
                    return Ok(search.first.or(Some(from)));
                }
            }

            let (segment, end) = self.segment_of(&slots, from)?;
            if search.visit(segment, &(from..end.min(next)))? {
                break;
            }
            from = end;
        }
        Ok(search.first)
    }

    /// Returns the file that contains a record, and the id after the last record of that file.
    fn segment_of<'a>(&self, slots: &'a [Arc<Slot>], id: u64) -> Result<(&'a Arc<Segment>, u64), Error> {
        let next_index = slots.partition_point(|slot| slot.header.first <= id);
        let slot = next_index.checked_sub(1).and_then(|index| slots.get(index));
        let Some(slot) = slot else { return Err(self.missing_file_error(id, slots)) };
        let end = slots.get(next_index).map_or(u64::MAX, |next| next.header.first);
        Ok((self.open(slot, end)?, end))
    }

    /// Returns the file of a slot, and opens it if necessary. If two threads do this at once, both may open
    /// it, and one result is kept.
    fn open<'a>(&self, slot: &'a Arc<Slot>, end: u64) -> Result<&'a Arc<Segment>, Error> {
        if let Some(segment) = slot.segment.get() {
            return Ok(segment);
        }
        let end = self.skips.load().end_before(end).max(slot.header.first);
        let open = || Segment::open_full(&self.disk, slot.header, &self.parameters, end);
        let segment = Arc::new(match open() {
            Err(error) if absent::is_absent_error(&error) => self.fetch(slot).and_then(|()| open()),
            opened => opened,
        }?);
        self.count_opened(&segment);
        if segment.index().is_none() {
            self.unindexed.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(&segment));
        }
        Ok(slot.segment.get_or_init(|| segment))
    }

    /// Counts an opened file, and closes the unused ones whenever the count reaches a multiple of the limit.
    fn count_opened(&self, opened: &Segment) {
        let limit = if opened.map.keeps_handle() {
            (host::spare_handles() as u64 / LOGS_SHARING_HANDLES).clamp(1, OPENED_MAX)
        } else {
            OPENED_MAX
        };
        if self.opened.fetch_add(1, Ordering::Relaxed).saturating_add(1).is_multiple_of(limit) {
            self.close_unused();
        }
    }

    /// Closes the files that nobody reads at the moment, except for the last one.
    pub(crate) fn close_unused(&self) {
        self.slots.rcu(|slots| {
            let last = slots.len().saturating_sub(1);
            let is_idle = |slot: &Slot| slot.get().is_some_and(|segment| Arc::strong_count(segment) == 1);
            let closed = |(index, slot): (usize, &Arc<Slot>)| {
                if index < last && is_idle(slot) { Slot::closed(slot.header) } else { Arc::clone(slot) }
            };
            slots.iter().enumerate().map(closed).collect::<Vec<_>>()
        });
    }

    /// Makes the error of record `id` name its whole gap, and nothing else. `end` is the first id of the next file.
    ///
    /// A file's table may end before the gap does. It may also list ids that a rollback has given to a later file since.
    #[cold]
    fn fit_to_gap(&self, error: Error, segment: &Segment, id: u64, end: u64) -> Error {
        let Error::Corrupt(corruption) = error else { return error };
        let upto = end.min(self.bounds().1);
        if (segment.next()..upto).contains(&id) {
            let corruption = Corruption::of(&segment.path, "the records after its last one are missing");
            return self.with_records_around(corruption, id, segment.next()..upto);
        }
        let Some((first, last)) = corruption.ids else { return corruption.into() };
        self.with_records_around(corruption, id, first.get()..last.next().get().min(end))
    }

    /// Returns the error for a record that is before the first file but not trimmed. Its file is missing, or all
    /// files are.
    #[cold]
    fn missing_file_error(&self, id: u64, slots: &[Arc<Slot>]) -> Error {
        let upto = slots.first().map_or(self.bounds().1, |slot| slot.header.first);
        let corruption = Corruption::of(Path::new(""), "a data file is missing").with_lost_ids(id, id);
        self.with_records_around(corruption, id, 1..upto)
    }

    /// Returns a corruption that names the records around `id` in `unreadable`, without trimmed and skipped ids.
    fn with_records_around(&self, corruption: Corruption, id: u64, unreadable: Range<u64>) -> Error {
        let untrimmed = unreadable.start.max(self.bounds().0)..unreadable.end;
        match self.with_skips(|skips| skips.runs(untrimmed).find(|run| run.contains(&id))) {
            Some(run) => corruption.with_lost_ids(run.start, run.end.saturating_sub(1)).into(),
            None => corruption.into(),
        }
    }
}

/// Drops the files that a later file has completely superseded, after a rollback.
pub(crate) fn without_superseded(slots: Vec<Arc<Slot>>) -> Vec<Arc<Slot>> {
    let mut kept: Vec<Arc<Slot>> = Vec::with_capacity(slots.len());
    for slot in slots {
        while kept.last().is_some_and(|last| last.header.first >= slot.header.first) {
            kept.pop();
        }
        kept.push(slot);
    }
    kept
}

#[cfg(test)]
#[path = "../../tests/unit/segments.rs"]
mod file_tests;

/// The tolerance for a clock that steps back. Within it, new timestamps stand still until the clock has caught up.
/// Beyond it, the earlier timestamps count as wrong.
const CLOCK_TOLERANCE_MICROS: u64 = 60_000_000;

/// The year 2020, in which this format did not exist yet. A clock with an earlier time was never set.
const EARLIEST_VALID_MICROS: u64 = 1_577_836_800_000_000;

/// Returns the timestamp of a new batch, given the timestamp `last` of the previous one.
///
/// Timestamps are monotonic, unless the clock was clearly ahead before. An unset clock never moves them back.
pub(crate) fn next_time(last: u64, now: u64) -> u64 {
    let was_ahead = last > now.saturating_add(CLOCK_TOLERANCE_MICROS) && now >= EARLIEST_VALID_MICROS;
    if was_ahead { now } else { last.max(now) }
}

/// The search for the first record that was appended at a given time or later, file by file.
///
/// A timestamp in the future comes from a wrong clock, and is ignored. Its record was appended at some time before
/// the next record with a plausible timestamp.
#[derive(Debug)]
pub(crate) struct TimeSearch {
    micros: u64,
    /// Times after this one are in the future.
    latest_plausible: u64,
    /// The first record after the last one that is known to be older.
    first: Option<u64>,
}

impl TimeSearch {
    pub(crate) fn new(micros: u64, now: u64) -> TimeSearch {
        TimeSearch {
            micros,
            latest_plausible: now.saturating_add(CLOCK_TOLERANCE_MICROS).max(micros),
            first: None,
        }
    }

    /// Searches the records of a file that are in a range of ids. Returns true if the search is over.
    pub(crate) fn visit(&mut self, segment: &Segment, ids: &Range<u64>) -> Result<bool, Error> {
        let Some(latest) = segment.latest_time() else { return Ok(false) };
        // Most files contain only older records.
        if latest < self.micros {
            self.first = None;
            return Ok(false);
        }
        segment.find_batch(ids, |id, batch| self.is_match(id, batch))
    }

    fn is_match(&mut self, id: u64, batch: BatchEntry) -> bool {
        if batch.offset == HOLE {
            return false;
        }
        if batch.appended_at < self.micros {
            self.first = None;
            return false;
        }
        self.first.get_or_insert(id);
        batch.appended_at <= self.latest_plausible
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = EARLIEST_VALID_MICROS + 1_000_000_000_000;
    const YEAR: u64 = 31_536_000_000_000;

    /// Returns the place of the batch that is found among batches with these times.
    fn find(times: &[u64], micros: u64, now: u64) -> Option<u64> {
        let mut search = TimeSearch::new(micros, now);
        for (id, appended_at) in (0..).zip(times) {
            if search.is_match(id, BatchEntry { offset: 0, ordinal: 0, appended_at: *appended_at }) {
                break;
            }
        }
        search.first
    }

    #[test]
    fn times_go_back_only_from_a_clock_that_was_ahead_to_one_that_is_set() {
        assert_eq!(next_time(NOW, NOW + 5), NOW + 5);
        assert_eq!(next_time(NOW + 5, NOW), NOW + 5, "a small step");
        assert_eq!(next_time(NOW + YEAR, NOW), NOW);
        assert_eq!(next_time(NOW, 7_000_000), NOW, "1970");
        assert_eq!(next_time(0, 7_000_000), 7_000_000, "1970, and nothing was written before");
    }

    #[test]
    fn the_first_record_that_is_late_enough_is_found_whatever_one_clock_said() {
        let ahead = NOW + YEAR;
        assert_eq!(find(&[10, 20, 30], 20, NOW), Some(1));
        assert_eq!(find(&[10, 20, 30], 31, NOW), None);
        // The time in the future is wrong: that record was appended at 20, at 30 or in between, and not
        // later.
        assert_eq!(find(&[10, 20, ahead, 30, 40], 20, NOW), Some(1));
        assert_eq!(find(&[10, 20, ahead, 30, 40], 25, NOW), Some(2));
        assert_eq!(find(&[10, 20, ahead, 30, 40], 35, NOW), Some(4));
        assert_eq!(find(&[10, ahead, ahead], 20, NOW), Some(1));
        // The clock was set back for a while. Records from before that are not left out.
        assert_eq!(find(&[10, 20, 5, 30], 15, NOW), Some(1));
    }
}
