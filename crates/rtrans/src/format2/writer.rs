//! The write side of format 2. Batches are appended to the last data file, and an fsync makes them durable. When that
//! file is full, the writer rotates to a new one, which begins with a snapshot of the log's state.

mod size_limit;

use std::path::Path;
use std::sync::{Arc, Weak};

use host::{Clock, Disk, File, spare_handles};

use crate::bytes::micros_of;
use crate::codec::Codec;
use crate::control::{self, Control, LogState};
use crate::error::Error;
use crate::format2::batch::{self, BatchStamp, Cursor};
use crate::format2::batch_scanner::first_batch_at;
use crate::format2::index_file::index_path;
use crate::format2::pool::{BackgroundJob, FIRST_BYTES, SegmentPool};
use crate::format2::recover::{self, ScannedLog};
use crate::format2::segment::Segment;
use crate::format2::segment_header::{SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::format2::segments::{SegmentSet, Slot, next_time};
use crate::format2::writer::size_limit::SizeLimit;
use crate::frame::{BATCH_HEADER_BYTES, PendingBatch};
use crate::ids::unique_number;
use crate::options::{Level, Threads};
use crate::ownership::Ownership;
use crate::parameters::Parameters;
use crate::pieces::in_pieces;
use crate::recovery::Recovery;
use crate::rewrite;
use crate::tail_file::Tail;
use crate::timelines::Fork;
use crate::watched_file::{CheckLevel, WatchedFile};

/// The space reserved at the end of each file for batches without records, so that position commits and trims still
/// work on a full disk.
const RESERVE_BYTES_MAX: u64 = 64 << 10;

/// The fraction (1/N) of the reserve that only trims may use. Trims free disk space, so they must be possible however
/// many positions were written before. A tiny file reserves `TRIM_BYTES`, enough for one trim.
const TRIMS_OF_RESERVE: u64 = 4;
const TRIM_BYTES: u64 = 128;

/// The limit on full files that stay open and unsynced, if the process has that many descriptors. At the limit, they
/// are synced without a request.
const UNSYNCED_MAX: usize = 1024;

/// How many of the newest unsynced files are checked before a commit. All of them are checked before their fsync.
const CHECKED_MAX: usize = 8;

/// How many syncs of one file make it worthwhile to fill the next one with zeros. A few large commits gain
/// nothing by it.
const SYNCS_TO_ZERO: u32 = 16;

/// The growth factor of data files, up to `max_size_data_file`. A busy log reaches the default size with its fourth
/// file.
const GROWTH: u64 = 4;

/// How many files fit on a disk at least, so that preallocation cannot fill a small one.
const FILES_PER_DISK_MIN: u64 = 64;

/// How many files fit into a size limit at least. Disk space is freed in whole files.
const FILES_PER_LIMIT_MIN: u64 = 8;

/// Each file repeats the log's state. It has space for this many times as many bytes of batches, whatever limits its
/// length otherwise, so that the snapshots cost a fixed fraction of what is appended.
const BYTES_PER_SNAPSHOT_BYTE: u64 = 3;

/// The writing side of a log.
#[derive(Debug)]
pub(crate) struct Writer {
    clock: Clock,
    log_id: u64,
    /// Cached, because every commit writes it to `tail`.
    pid: u32,
    pub(crate) ownership: Ownership,
    /// When the log was opened, in microseconds.
    opened_at: u64,
    /// The last record was written on a timeline of this writer.
    has_timeline: bool,
    segments: Arc<SegmentSet>,
    pub(crate) pool: Arc<SegmentPool>,
    /// The file that is being written, or `None` before the first record.
    active: Option<ActiveFile>,
    /// The current length of data files, which grows with use.
    file_bytes: u64,
    /// The limits on that length that follow from the size of the disk, and from the last retention by size.
    file_bytes_of_disk: u64,
    file_bytes_of_retention: u64,
    /// The size of the snapshot in the last file that this writer has begun.
    snapshot_bytes: u64,
    limit: Option<SizeLimit>,
    /// Whether the last file was begun after the limit had made space for it.
    is_file_within_limit: bool,
    /// Earlier files with bytes that are not synced yet.
    unsynced: Vec<WatchedFile>,
    /// The next batch, in the file that is being written.
    pub(crate) at: Cursor,
    /// The value of `at` at the last fsync.
    durable: Cursor,
    /// The timestamp of the last batch.
    time: u64,
    /// The number of fsyncs of the active file.
    syncs: u32,
    pub(crate) state: LogState,
    /// `state` has positions or timelines that could not be written when the log was opened.
    pub(crate) has_unwritten_marks: bool,
    jobs: Vec<BackgroundJob>,
}

#[derive(Debug)]
struct ActiveFile {
    segment: Arc<Segment>,
    watched: WatchedFile,
    is_dirty: bool,
}

/// A log that was opened for writing.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) writer: Writer,
    pub(crate) segments: Arc<SegmentSet>,
    pub(crate) recovery: Recovery,
    pub(crate) pool: Arc<SegmentPool>,
}

/// Opens a log for writing. Its end is repaired durably before anything is appended.
pub(crate) fn open(
    disk: &Disk,
    clock: &Clock,
    parameters: &Parameters,
    tail: Option<Tail>,
    threads: Threads,
    ownership: Ownership,
) -> Result<Opened, Error> {
    let mut found = recover::find(disk, parameters, tail, threads)?;
    let pool = Arc::new(SegmentPool::new(disk, parameters));
    pool.put_aside(&found.set_aside)?;
    pool.discard(&found.discarded)?;
    let last = found.slots.last().map(|last| last.header.number);
    if let Some(last) = last {
        pool.remove_index(last)?;
    }
    pool.sync_names_after(last)?;

    let now = micros_of(clock.wall());
    if found.log_id == 0 {
        found.log_id = unique_number(now, u64::from(std::process::id()));
    }
    let recovery = std::mem::take(&mut found.recovery);
    let active = reopen(disk, &found)?;
    if let Some(active) = &active {
        ownership.watch_dir(active.dir());
    }

    // Only the stored trim point defines the first id. Untrimmed records that are missing before the first file must
    // be reported as lost.
    let first = found.state.first.max(1);
    let segments = Arc::new(SegmentSet::new(disk, parameters));
    segments.replace(found.slots.clone());
    segments.publish_skips(&found.state.skips);
    segments.publish(found.at.next);
    segments.note_written(found.at.seq);
    segments.timelines.put(&found.state.timelines);

    let mut writer = Writer {
        clock: clock.clone(),
        log_id: found.log_id,
        pid: std::process::id(),
        ownership,
        opened_at: now,
        has_timeline: false,
        segments: Arc::clone(&segments),
        pool: Arc::clone(&pool),
        file_bytes: active.as_ref().map_or(0, |active| active.segment.map.len()).max(FIRST_BYTES),
        file_bytes_of_disk: u64::MAX,
        file_bytes_of_retention: u64::MAX,
        snapshot_bytes: 0,
        limit: None,
        is_file_within_limit: false,
        active,
        unsynced: Vec::new(),
        at: found.at,
        durable: found.at,
        time: found.time,
        syncs: 0,
        state: found.state,
        has_unwritten_marks: false,
        jobs: Vec::new(),
    };

    writer.fit_files_to_disk();
    writer.state.first = first;
    writer.drop_before(first);
    writer.note_missing_indexes(&found.slots);
    Ok(Opened { writer, segments, recovery, pool })
}

/// Opens the last file to continue writing it.
///
/// Data that has survived a process crash may be only in the page cache, so it is synced before it counts as durable.
/// Batch headers after the end of the log are zeroed, because they could pass for the successors of new batches.
fn reopen(disk: &Disk, found: &ScannedLog) -> Result<Option<ActiveFile>, Error> {
    let Some(segment) = found.slots.last().and_then(|slot| slot.get()) else { return Ok(None) };
    let file = disk.edit_file(&segment.path)?;
    rewrite(&file, segment, durable_in(found, segment), found.at.position)?;
    for position in &found.stale {
        file.write_all_at(&[0; BATCH_HEADER_BYTES], *position)?;
    }
    for slot in &found.slots {
        if let Some(earlier) = slot.get().filter(|earlier| earlier.header.number != segment.header.number) {
            let file = disk.edit_file(&earlier.path)?;
            rewrite(&file, earlier, durable_in(found, earlier), earlier.table().end().into())?;
            file.sync()?;
        }
    }
    file.sync()?;

    let mut header = [0; SEGMENT_HEADER_BYTES];
    file.read_exact_at(&mut header, 0)?;
    let mut watched = WatchedFile::new(&segment.path, file)?;
    watched.note_header(&header);
    watched.note_end(found.at.position)?;
    Ok(Some(ActiveFile { segment: Arc::clone(segment), watched, is_dirty: false }))
}

/// Returns up to where a file is known to be on disk.
fn durable_in(found: &ScannedLog, segment: &Segment) -> u64 {
    found.durable.map_or(0, |(number, position)| if number == segment.header.number { position } else { 0 })
}

/// Writes existing bytes again, with the whole blocks that contain them, and always including the block of
/// the next write.
///
/// After a failed fsync the page cache treats these bytes as clean, and the next fsync would skip them. The failed
/// fsync may have been that of an earlier recovery, which writes after the data that is known to be durable.
fn rewrite(file: &File, segment: &Segment, from: u64, to: u64) -> Result<(), Error> {
    let block = File::BLOCK_BYTES as u64;
    let from = from.min(to) / block * block;
    let to = to.saturating_add(1).next_multiple_of(block).min(segment.map.len());
    for window in rewrite::windows(from..to) {
        let mut bytes = vec![0; rewrite::bytes_in(&window)];
        segment.map.read_exact_at(&mut bytes, window.start)?;
        in_pieces(&bytes, window.start, |piece, at| file.rewrite_at(piece, at))?;
    }
    Ok(())
}

/// Returns the size of a batch before compression.
fn batch_bytes(batch: &PendingBatch) -> u64 {
    batch.buffer.len().saturating_add(control::len_of(&batch.controls)) as u64
}

/// Returns the space after the snapshot of a file that is begun for a batch of `len` bytes, or for none.
fn space_for(len: u64, snapshot_bytes: u64) -> u64 {
    if len == 0 { 0 } else { len.max(snapshot_bytes.saturating_mul(BYTES_PER_SNAPSHOT_BYTE)) }
}

impl ActiveFile {
    fn dir(&self) -> &Path {
        self.segment.path.parent().unwrap_or(Path::new(""))
    }
}

impl Writer {
    /// Takes the pending background jobs, which the caller submits.
    pub(crate) fn take_jobs(&mut self) -> Vec<BackgroundJob> {
        let unindexed = self.segments.take_unindexed();
        self.jobs.extend(unindexed.iter().filter_map(Weak::upgrade).map(BackgroundJob::Index));
        std::mem::take(&mut self.jobs)
    }

    /// Returns the current contents for the file `tail`.
    pub(crate) fn tail(&self) -> Tail {
        Tail {
            log_id: self.log_id,
            next: self.segments.bounds().1,
            durable_next: self.durable.next,
            durable_seq: self.durable_seq(),
            number: self.active.as_ref().map_or(0, |active| active.segment.header.number),
            position: self.durable.position,
            first: self.state.first,
            pid: self.pid,
            ..Tail::default()
        }
    }

    /// Returns the number of the last durable batch.
    fn durable_seq(&self) -> u64 {
        self.durable.seq.saturating_sub(1)
    }

    /// Checks the log and its files before a commit. Earlier files are included until they are synced, because
    /// recovery ends the log at the first unsynced batch that is missing.
    pub(crate) fn ensure_intact(&self, level: Level) -> Result<CheckLevel, Error> {
        let check_level = self.ownership.ensure_owner()?;
        if (check_level, level) == (CheckLevel::Length, Level::Disk) {
            return Ok(check_level);
        }
        if let Some(active) = &self.active {
            active.watched.ensure_intact(&self.segments.disk, check_level)?;
        }
        if check_level == CheckLevel::Full {
            for watched in self.unsynced.iter().rev().take(CHECKED_MAX) {
                watched.ensure_intact(&self.segments.disk, check_level)?;
            }
        }
        Ok(check_level)
    }

    /// Closes all files. The last one stays mapped for readers.
    pub(crate) fn suspend(&mut self) {
        self.unsynced.clear();
        if let Some(active) = &mut self.active {
            active.watched.suspend();
        }
        self.pool.suspend();
        self.segments.close_unused();
        // One read can map a whole small file, and a thousand idle logs would take a quarter of a gigabyte.
        self.segments.release();
    }

    /// Closes the last file too, at shutdown. NFS and FUSE cannot remove the directory of an open file.
    pub(crate) fn close_last_file(&mut self) {
        self.active = None;
        self.segments.replace(self.segments.slots().iter().map(|slot| Slot::closed(slot.header)).collect());
    }

    /// Opens the last file again.
    pub(crate) fn resume(&mut self) -> Result<(), Error> {
        let Some(active) = &mut self.active else { return Ok(()) };
        self.ownership.watch_dir(active.dir());
        active.watched.resume(&self.segments.disk)
    }

    /// Makes all writes visible to readers.
    pub(crate) fn publish(&self) {
        self.segments.timelines.put(&self.state.timelines);
        self.segments.publish(self.at.next);
    }

    /// Writes a batch to the page cache. It is durable after [`Writer::sync`], and visible after [`Writer::publish`].
    ///
    /// After an error the log is unchanged: the next batch overwrites what was written of this one.
    pub(crate) fn write(&mut self, outgoing: &mut PendingBatch) -> Result<(), Error> {
        // Records from another log already have a timeline.
        let has_one = outgoing.controls.iter().any(|control| matches!(control, Control::Fork(_)));
        let has_records = outgoing.count() > 0;
        if has_records && !has_one && !self.has_timeline {
            let timeline = self.state.timelines.next(self.opened_at);
            let after = self.at.next.saturating_sub(1);
            outgoing.controls.insert(0, Control::Fork(Fork { timeline, after, is_rollback: false }));
        }

        let len = batch_bytes(outgoing);
        if !self.has_space(len, outgoing) {
            if self.limit.is_some() && outgoing.has_only_positions() {
                return self.write_to_position_files(outgoing);
            }
            if has_records {
                self.rotate(self.at.next, len)?;
            } else {
                self.rotate_for_controls(self.at.next, len, &outgoing.controls)?;
            }
        }
        self.write_here(outgoing)?;
        if has_records {
            self.has_timeline = !has_one;
        }
        Ok(())
    }

    /// Makes everything durable that was written. The commit point of a batch is the return of the last sync
    /// in this function.
    ///
    /// After an error, nothing that was written since the last sync may ever count as durable.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        for watched in &self.unsynced {
            watched.ensure_intact(&self.segments.disk, CheckLevel::Full)?;
            watched.file()?.sync()?;
        }
        self.unsynced.clear();
        if let Some(ActiveFile { watched, is_dirty, .. }) = &mut self.active {
            if *is_dirty {
                watched.file()?.begin_sync()?;
            }
            // These checks take no extra time, because the device is writing the bytes meanwhile.
            self.ownership.ensure_still_owner()?;
            watched.ensure_intact(&self.segments.disk, CheckLevel::Length)?;
            if *is_dirty {
                watched.file()?.sync()?;
                *is_dirty = false;
                self.syncs += 1;
            }
        }
        self.durable = self.at;
        Ok(())
    }

    /// Removes the records after `after`, durably.
    ///
    /// The commit point is the fsync of a new data file that begins after that record, and so supersedes the later
    /// records in earlier files. Consumer positions after the record are reset.
    pub(crate) fn roll_back(&mut self, after: u64, now_micros: u64) -> Result<(), Error> {
        let before = self.state.clone();
        let fork = before.timelines.fork(after, now_micros);
        self.state.apply(&Control::Fork(fork));
        if let Err(error) = self.rotate_for_controls(after.saturating_add(1), 0, &[]) {
            self.state = before;
            return Err(error);
        }
        self.sync().map_err(Error::non_retryable)?;
        self.segments.untrim(after.saturating_add(1));
        self.segments.publish_skips(&self.state.skips);
        self.publish();
        Ok(())
    }

    /// Continues at the record `next`, durably. The commit point is the sync of a new data file that begins there.
    pub(crate) fn skip_to(&mut self, next: u64, timeline: u64) -> Result<(), Error> {
        let first = self.at.next;
        if next <= first {
            return Ok(());
        }
        self.sync().map_err(Error::non_retryable)?;

        let before = self.state.clone();
        self.state.apply(&Control::Fork(Fork {
            timeline,
            after: first.saturating_sub(1),
            is_rollback: false,
        }));
        if self.state.first >= first {
            self.state.apply(&Control::First(next));
        } else {
            self.state.apply(&Control::Skipped { first, last: next.saturating_sub(1) });
        }

        // Files grow anew, so that a series of gaps does not allocate a full-length file each.
        self.file_bytes = FIRST_BYTES;
        if let Err(error) = self.rotate_for_controls(next, 0, &[]) {
            self.state = before;
            return Err(error);
        }
        self.sync().map_err(Error::non_retryable)?;
        self.has_timeline = false;
        self.drop_before(self.state.first);
        self.segments.publish_skips(&self.state.skips);
        self.publish();
        Ok(())
    }

    /// Durably sets the first id of a log that has no file yet. The commit point is the fsync of its first file.
    ///
    /// The earlier ids get a timeline, so that this log is distinguishable from all others even before it has a record.
    pub(crate) fn begin_at(&mut self, first: u64) -> Result<(), Error> {
        if self.active.is_some() || self.at.next > 1 {
            return Err(Error::Unsupported {
                what: "the first id of a non-empty log cannot be changed",
                instead: "create a new log",
            });
        }

        let before = self.state.clone();
        let timeline = self.state.timelines.next(self.opened_at);
        self.state.apply(&Control::Fork(Fork { timeline, after: 0, is_rollback: false }));
        self.state.apply(&Control::First(first));
        if let Err(error) = self.rotate(first, 0) {
            self.state = before;
            return Err(error);
        }
        self.sync().map_err(Error::non_retryable)?;
        self.segments.trim(first);
        self.publish();
        Ok(())
    }

    /// Retires the files whose records are all before `first`. The caller must have committed that trim point.
    pub(crate) fn drop_before(&mut self, first: u64) {
        self.segments.trim(first);
        if self.segments.drop_before(first) {
            self.jobs.push(BackgroundJob::Retire { first_kept: self.first_file_number() });
        }
    }

    /// Returns the first id of the file after the one that contains `id`. Rotates if there is no such file yet.
    pub(crate) fn end_file_of(&mut self, id: u64) -> Result<u64, Error> {
        let slots = self.segments.slots();
        if let Some(later) = slots.iter().find(|slot| slot.header.first > id) {
            return Ok(later.header.first);
        }
        if slots.last().is_some_and(|last| last.header.first < self.at.next) {
            self.rotate_for_controls(self.at.next, 0, &[])?;
            self.sync().map_err(Error::non_retryable)?;
            self.publish();
        }
        Ok(self.at.next)
    }

    pub(crate) fn file_end_of(&self, id: u64) -> u64 {
        self.segments
            .slots()
            .iter()
            .map(|slot| slot.header.first)
            .find(|first| *first > id)
            .unwrap_or(self.at.next)
    }

    /// Removes the files that have only trimmed records.
    pub(crate) fn remove_freed_files(&mut self) -> Result<(), Error> {
        self.drop_before(self.state.first);
        self.pool.remove_before(self.first_file_number())
    }

    fn first_file_number(&self) -> u64 {
        self.segments.slots().first().map_or(0, |slot| slot.header.number)
    }

    fn next_file_number(&self) -> u64 {
        self.active.as_ref().map_or(0, |active| active.segment.header.number.saturating_add(1))
    }

    /// If all records are trimmed, continues in a short file and removes the others.
    pub(crate) fn shrink_if_empty(&mut self) -> Result<(), Error> {
        let Some(active) = &self.active else { return Ok(()) };
        if self.state.first < self.at.next || self.file_bytes <= FIRST_BYTES {
            return Ok(());
        }
        self.pool.forget_prepared(active.segment.header.number.saturating_add(1))?;
        self.rotate_to(self.at.next, 0, FIRST_BYTES)?;
        // The log's state alone may need a longer file, which the next call must not replace again.
        self.file_bytes = FIRST_BYTES;
        self.sync().map_err(Error::non_retryable)?;
        self.publish();
        self.remove_freed_files()
    }

    /// Requests the indexes of full files that were never written to disk. Whether an existing index is right
    /// is checked when it is used.
    fn note_missing_indexes(&mut self, slots: &[Arc<Slot>]) {
        let SegmentSet { disk, parameters, .. } = &*self.segments;
        for (slot, after) in slots.iter().zip(slots.iter().skip(1)) {
            if let Some(segment) = slot.get() {
                self.jobs.push(BackgroundJob::Index(Arc::clone(segment)));
            } else if disk.stat(&index_path(parameters, slot.header.number)).is_err() {
                // The file is read by the job, so that opening the log takes no longer.
                self.jobs.push(BackgroundJob::Reindex { header: slot.header, end: after.header.first });
            }
        }
    }

    fn has_space(&self, len: u64, outgoing: &PendingBatch) -> bool {
        let Some(active) = &self.active else { return false };
        let count = outgoing.count();
        let is_trim = || outgoing.controls.iter().any(|control| matches!(control, Control::First(_)));
        let kept = match count {
            0 if is_trim() => 0,
            0 => (self.reserve() / TRIMS_OF_RESERVE).max(TRIM_BYTES),
            // The queue has admitted the batch with the full reserve, but trims may have been written since.
            _ if self.limit.is_some() => self.reserve() / 2,
            _ => self.reserve(),
        };
        let end = self.at.position.saturating_add(len).saturating_add(kept);
        let records = self.at.next.saturating_sub(active.segment.header.first).saturating_add(count);
        end <= active.segment.map.len() && records <= u64::from(self.segments.parameters.index_num_per_file)
    }

    fn reserve(&self) -> u64 {
        let of_limit = self.limit.as_ref().map_or(u64::MAX, SizeLimit::file_bytes_max);
        let file_bytes =
            self.segments.parameters.max_size_data_file.min(self.file_bytes_of_retention).min(of_limit);
        RESERVE_BYTES_MAX.min(file_bytes / 16)
    }

    fn write_here(&mut self, outgoing: &mut PendingBatch) -> Result<(), Error> {
        let durable_upto = self.durable_seq();
        let Some(active) = &mut self.active else { return Err(Error::Closed) };
        self.time = next_time(self.time, micros_of(self.clock.wall()));
        outgoing.appended_at = outgoing.original_time.unwrap_or(self.time);
        let SegmentHeader { generation, codec, .. } = active.segment.header;
        let codec = Codec::from_number(codec).unwrap_or_default();
        let batch = batch::encode(outgoing, BatchStamp { generation, seq: self.at.seq, durable_upto, codec });

        // This is set before the first byte, because a write that fails half way leaves bytes that a later
        // sync has to cover.
        active.is_dirty = true;
        let offset = self.at.position;
        in_pieces(&outgoing.buffer, offset, |piece, at| active.watched.file()?.write_all_at(piece, at))?;
        active.watched.note_write(&outgoing.buffer, offset);

        active
            .segment
            .update_table(|in_memory| in_memory.push(&batch, offset, &outgoing.offsets, &outgoing.types));
        self.at = batch.after(offset, self.segments.parameters.data_blk_size.into());
        self.segments.note_written(self.at.seq);
        for control in &outgoing.controls {
            self.state.apply(control);
        }
        self.segments.timelines.put(&self.state.timelines);
        if outgoing.count() > 0 {
            self.request_next_file();
        }
        Ok(())
    }

    /// Requests the preparation of the next file once this one is half full.
    fn request_next_file(&mut self) {
        let Some(active) = &self.active else { return };
        let number = active.segment.header.number.saturating_add(1);
        let is_requested = self.jobs.iter().any(|job| matches!(job, BackgroundJob::Prepare { .. }));
        if self.is_half_full(0) && !is_requested && !self.pool.is_prepared(number) && self.may_prepare() {
            let len = self.prepared_bytes();
            let is_zeroed = self.syncs >= SYNCS_TO_ZERO;
            self.jobs.push(BackgroundJob::Prepare { number, len, is_zeroed });
        }
    }

    fn is_half_full(&self, pending: u64) -> bool {
        let end = self.at.position.saturating_add(pending);
        self.active.as_ref().is_some_and(|active| end >= active.segment.map.len() / 2)
    }

    /// Returns the length of the next file. Files grow only if the current one is half full, so a rollback causes no
    /// growth.
    /// A `pending` batch counts as use, or batches of just under half a file would each get a file of their own.
    fn next_file_bytes(&self, pending: u64) -> u64 {
        let growth = if self.is_half_full(pending) { GROWTH } else { 1 };
        self.file_bytes.saturating_mul(growth).min(self.file_bytes_max())
    }

    fn file_bytes_max(&self) -> u64 {
        let of_parameters = self.segments.parameters.max_size_data_file;
        let of_limit = self.limit.as_ref().map_or(u64::MAX, SizeLimit::file_bytes_max);
        of_parameters.min(self.file_bytes_of_disk).min(self.file_bytes_of_retention).min(of_limit)
    }

    /// Returns the length of a prepared file. It leaves a margin for a state that grows until the file is used.
    fn prepared_bytes(&self) -> u64 {
        let of_state = self.snapshot_bytes.saturating_mul(BYTES_PER_SNAPSHOT_BYTE + 2);
        self.next_file_bytes(0).max(of_state)
    }

    pub(crate) fn fit_files_to_disk(&mut self) {
        // Some network and FUSE file systems report no size.
        if let Ok(space) = self.segments.disk.space()
            && space.total > 0
        {
            self.file_bytes_of_disk = (space.total / FILES_PER_DISK_MIN).max(FIRST_BYTES);
        }
    }

    /// Shortens the new files of a log that retention keeps at `bytes_max`.
    pub(crate) fn fit_files_to_retention(&mut self, bytes_max: u64) {
        self.file_bytes_of_retention = (bytes_max / FILES_PER_LIMIT_MIN).max(FIRST_BYTES);
        if self.file_bytes_of_retention < self.segments.parameters.max_size_data_file {
            // A recycled file has the full length.
            self.pool.never_reuse();
        }
    }

    /// Returns the shortest file that holds a snapshot, and then `len` bytes.
    fn file_bytes_for(&self, snapshot_bytes: u64, len: u64) -> u64 {
        let block = self.segments.parameters.data_blk_size;
        let parts = [first_batch_at(block), snapshot_bytes, len, self.reserve(), 2 * u64::from(block)];
        parts.into_iter().fold(0, u64::saturating_add)
    }

    /// Rotates to a new data file, which begins at record `first` with a snapshot of the log's state, and has space
    /// for a batch of `len` bytes.
    fn rotate(&mut self, first: u64, len: u64) -> Result<(), Error> {
        self.rotate_to(first, len, self.next_file_bytes(len))
    }

    /// Like [`Writer::rotate`], with the planned length of the new file.
    fn rotate_to(&mut self, first: u64, len: u64, file_bytes: u64) -> Result<(), Error> {
        let number = self.next_file_number();
        let start = first_batch_at(self.segments.parameters.data_blk_size);
        let mut first_batch = PendingBatch::new(first, Vec::new(), Vec::new());
        first_batch.controls = self.state.controls();
        first_batch.appended_at = self.time;
        let snapshot_bytes = batch_bytes(&first_batch);
        let block = u64::from(self.segments.parameters.data_blk_size);
        let needed = self.file_bytes_for(snapshot_bytes, len);
        let wanted = self.file_bytes_for(snapshot_bytes, space_for(len, snapshot_bytes));

        let is_synced_often = self.active.is_none() || self.syncs >= SYNCS_TO_ZERO;
        if self.unsynced.len() >= UNSYNCED_MAX.min(spare_handles()) {
            self.sync().map_err(Error::non_retryable)?;
        }
        let file = match self.pool.take(number, wanted, file_bytes, is_synced_often) {
            Err(Error::DiskFull(_)) if needed < wanted => self.pool.take(number, needed, needed, false)?,
            taken => taken?,
        };

        let now = micros_of(self.clock.wall());
        let header = SegmentHeader {
            codec: self.segments.parameters.need_compress,
            metadata_crc: self.segments.parameters.checksum(),
            log_id: self.log_id,
            number,
            generation: unique_number(now, number),
            first,
            first_seq: self.at.seq,
            durable_seq: self.durable_seq(),
            created_at: now,
            key_id: 0,
        };
        let SegmentHeader { generation, first_seq: seq, durable_seq: durable_upto, .. } = header;
        let stamp = BatchStamp { generation, seq, durable_upto, codec: Codec::None };
        let batch = batch::encode(&mut first_batch, stamp);
        let mut bytes = header.encode().to_vec();
        bytes.resize(usize::try_from(start).unwrap_or(0), 0);
        bytes.extend_from_slice(&first_batch.buffer);

        // This comes before the first byte, so that a failure leaves the log unchanged.
        let segment = Arc::new(Segment::open(&self.segments.disk, header, &self.segments.parameters)?);
        let mut watched = WatchedFile::new(&segment.path, file)?;
        in_pieces(&bytes, 0, |piece, at| watched.file()?.write_all_at(piece, at))
            .map_err(Error::non_retryable)?;
        watched.note_header(&header.encode());
        watched.note_write(&bytes, 0);
        segment.update_table(|in_memory| in_memory.push(&batch, start, &[], &[]));

        // From here on nothing can fail, and the new file takes over.
        self.count_rotation(number, segment.map.len());
        let active = ActiveFile { segment: Arc::clone(&segment), watched, is_dirty: true };
        self.ownership.watch_dir(active.dir());
        if let Some(full) = self.active.replace(active) {
            if full.is_dirty {
                self.unsynced.push(full.watched);
            }
            self.jobs.push(BackgroundJob::Index(full.segment));
        }

        self.at = batch.after(start, block);
        self.segments.note_written(self.at.seq);
        self.syncs = 0;
        self.snapshot_bytes = snapshot_bytes;
        self.file_bytes = file_bytes.max(segment.map.len());
        // Nothing in the new file is durable yet, and `tail` now refers to that file.
        self.durable.position = 0;
        if first < self.segments.bounds().1 {
            self.segments.publish(first);
        }
        self.segments.push(segment);
        Ok(())
    }
}
