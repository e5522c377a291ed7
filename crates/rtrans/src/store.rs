//! `Store` and `Segments`: the write side and the read side of a log's files. Both dispatch to format 1 or format 2.
//! This store is the log's local directory, and not the store of sealed chunks.
//!
//! A *control* is a change to the log's metadata. *Marks* are the controls for consumer positions and timelines, which
//! format 1 keeps in a file of that name. A position past the end of the log is *clamped*: moved back to the last
//! record. The file `tail` tells other processes and the next recovery how far the log is written and durable.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::{Clock, Disk, File};

use crate::consumer_name::ConsumerName;
use crate::control::{Control, LogState, Position};
use crate::error::Error;
use crate::format2::pool::{BackgroundJob, SegmentPool};
use crate::frame::PendingBatch;
use crate::ids::TransId;
use crate::options::{Level, Threads};
use crate::ownership::Ownership;
use crate::parameters::Parameters;
use crate::positions;
use crate::record::{Peeked, RUN_BYTES, Record, RecordBatch, SelectedRecords};
use crate::recovery::{Clamped, Recovery};
use crate::size_limit::Quota;
use crate::skips::Skips;
use crate::tail_file::Tail;
use crate::timelines::PublishedTimelines;
use crate::watched_file::CheckLevel;
use crate::{format1, format2};

/// The write side of a log. The leader of a group commit has exclusive access to it.
#[derive(Debug)]
pub(crate) enum Store {
    Format1(Box<Format1>),
    Format2(Box<format2::Writer>),
}

/// The write side of format 1. Its data files cannot store consumer positions, so those go into position files, which
/// are written and synced after the records.
#[derive(Debug)]
pub(crate) struct Format1 {
    disk: Disk,
    ownership: Ownership,
    writer: format1::Writer,
    state: LogState,
    /// `state` has positions or timelines that could not be written when the log was opened.
    has_unwritten_marks: bool,
    durable_next: u64,
    /// The number of the directory that the lock watches for changes.
    watched_dir: Option<u32>,
    /// Positions that wait for the next sync. Written any earlier, a position could be ahead of the log after a power
    /// failure.
    positions: BTreeMap<ConsumerName, (File, Position)>,
}

/// A log that was opened for writing.
pub(crate) struct OpenedStore {
    pub(crate) store: Store,
    pub(crate) segments: Segments,
    pub(crate) recovery: Recovery,
    /// The files that background jobs work on. Format 1 has no such jobs.
    pub(crate) pool: Option<Arc<SegmentPool>>,
}

/// The read side of a log, shared by all readers.
#[derive(Clone, Debug)]
pub(crate) enum Segments {
    Format1(Arc<format1::SegmentSet>),
    Format2(Arc<format2::SegmentSet>),
}

impl Store {
    /// Opens a log for writing. `tail` is the content of the file `tail`.
    pub(crate) fn open(
        disk: &Disk,
        clock: &Clock,
        parameters: &Parameters,
        tail: Option<Tail>,
        threads: Threads,
        ownership: Ownership,
    ) -> Result<OpenedStore, Error> {
        if parameters.format_version == 1 {
            return Format1::open(disk, parameters, tail, threads, ownership);
        }
        let format2::writer::Opened { writer, segments, recovery, pool } =
            format2::writer::open(disk, clock, parameters, tail, threads, ownership)?;
        let store = Store::Format2(Box::new(writer));
        Ok(OpenedStore { store, segments: Segments::Format2(segments), recovery, pool: Some(pool) })
    }

    /// Checks that the log still belongs to this writer, and that no other program has changed the files that new
    /// records need. Returns how thoroughly it has checked. At [`Level::Disk`] it may defer some checks to the sync.
    ///
    /// Call this before a commit writes, so that the writes cannot corrupt a backup that was restored over the log.
    /// To callers, a change during a commit is indistinguishable from one just after it.
    pub(crate) fn ensure_intact(&self, level: Level) -> Result<CheckLevel, Error> {
        match self {
            Store::Format1(v1) => {
                let check_level = v1.ownership.ensure_owner()?;
                v1.writer.ensure_intact(check_level).map(|()| check_level)
            }
            Store::Format2(writer) => writer.ensure_intact(level),
        }
    }

    /// Writes a batch to the page cache. Its records become visible after [`Store::sync`] or [`Store::publish`].
    /// After a [retryable](Error::is_retryable) error, the log is unchanged.
    pub(crate) fn write(&mut self, outgoing: &mut PendingBatch) -> Result<(), Error> {
        if outgoing.first != self.next() {
            // A gap or a duplicate id would be permanent.
            let what = format!("bug: record {} was to be written as record {}", outgoing.first, self.next());
            return Err(io::Error::other(what).into());
        }

        // New records reuse the ids that a clamped consumer has seen, so none may survive a crash without the fork that
        // clamps it. Trims and position commits do not depend on the fork, and must work on a full disk.
        match self.write_unwritten_marks() {
            Err(error) if error.is_retryable() && outgoing.count() == 0 => {}
            written => written?,
        }

        self.state().adjust(&mut outgoing.controls);
        match self {
            Store::Format1(v1) => v1.write(outgoing),
            Store::Format2(writer) => writer.write(outgoing),
        }
    }

    /// Makes all writes durable, and then visible. An error is never retryable: nothing written since the last sync
    /// may count as durable.
    pub(crate) fn sync(&mut self) -> Result<(), Error> {
        if self.ownership().is_suspended {
            return Ok(());
        }
        let synced = match self {
            Store::Format1(v1) => v1.sync(),
            Store::Format2(writer) => writer.sync(),
        };
        synced.map_err(Error::non_retryable)?;
        self.publish();
        Ok(())
    }

    /// Makes all writes visible to readers. They must have reached the durability level that their producers requested.
    pub(crate) fn publish(&self) {
        match self {
            Store::Format1(v1) => v1.writer.publish(),
            Store::Format2(writer) => writer.publish(),
        }
    }

    /// Makes all writes durable, and removes the padding of format 1, before the log is closed or suspended.
    pub(crate) fn finish(&mut self) -> Result<(), Error> {
        self.sync()?;
        if let Store::Format1(v1) = self {
            v1.writer.finish().map_err(Error::non_retryable)?;
        }
        Ok(())
    }

    /// Closes all files. What was written to them is durable, or the log has failed.
    pub(crate) fn close_files(&mut self) {
        match self {
            Store::Format1(v1) => {
                v1.watched_dir = None;
                v1.positions.clear();
                v1.writer.suspend();
            }
            Store::Format2(writer) => writer.suspend(),
        }
    }

    /// Reopens the files that appends need. May be repeated after a retryable error.
    pub(crate) fn open_files(&mut self) -> Result<(), Error> {
        match self {
            Store::Format1(v1) => v1.writer.resume(),
            Store::Format2(writer) => writer.resume(),
        }
    }

    pub(crate) fn ownership(&mut self) -> &mut Ownership {
        match self {
            Store::Format1(v1) => &mut v1.ownership,
            Store::Format2(writer) => &mut writer.ownership,
        }
    }

    /// Returns the id of the next record.
    pub(crate) fn next(&self) -> u64 {
        match self {
            Store::Format1(v1) => v1.writer.next(),
            Store::Format2(writer) => writer.at.next,
        }
    }

    pub(crate) fn state(&self) -> &LogState {
        match self {
            Store::Format1(v1) => &v1.state,
            Store::Format2(writer) => &writer.state,
        }
    }

    pub(crate) fn tail(&self) -> Tail {
        match self {
            Store::Format1(v1) => v1.tail(),
            Store::Format2(writer) => writer.tail(),
        }
    }

    /// Returns the contents of `tail` after a round. Records that are written but not visible mean that the round has
    /// failed.
    pub(crate) fn tail_after_round(&self) -> Tail {
        let tail = self.tail();
        Tail { has_failed: tail.next < self.next(), ..tail }
    }

    pub(crate) fn take_jobs(&mut self) -> Vec<BackgroundJob> {
        match self {
            Store::Format1(_) => Vec::new(),
            Store::Format2(writer) => writer.take_jobs(),
        }
    }

    /// Removes all records after `after`, durably.
    pub(crate) fn roll_back(&mut self, after: u64, now_micros: u64) -> Result<(), Error> {
        match self {
            Store::Format1(v1) => v1.roll_back(after, now_micros).map_err(Error::non_retryable),
            Store::Format2(writer) => writer.roll_back(after, now_micros),
        }
    }

    /// Deletes the files whose records are all before `first`. In format 2, the caller must have committed the new
    /// first id.
    pub(crate) fn drop_before(&mut self, first: u64) -> Result<(), Error> {
        match self {
            Store::Format1(v1) => {
                let first = v1.writer.trim_before(first)?;
                v1.state.apply(&Control::First(first));
            }
            Store::Format2(writer) => writer.drop_before(first),
        }
        Ok(())
    }

    /// Writes a single control, durably. On a full disk it uses the space that is reserved for this.
    pub(crate) fn commit_control(&mut self, control: Control) -> Result<(), Error> {
        self.commit_controls(vec![control])
    }

    /// Like [`Store::commit_control`], but commits several controls atomically.
    pub(crate) fn commit_controls(&mut self, controls: Vec<Control>) -> Result<(), Error> {
        let mut outgoing = PendingBatch::new(self.next(), Vec::new(), Vec::new());
        outgoing.controls = controls;
        self.write(&mut outgoing)?;
        self.sync()
    }

    /// Stores the controls that recovery has derived from position files, with one fsync. If disk space or file
    /// descriptors run out, the call succeeds: the controls are applied in memory, and written before the next batch.
    fn write_controls(&mut self, controls: Vec<Control>) -> Result<(), Error> {
        let written = match self {
            Store::Format1(v1) => {
                for control in &controls {
                    v1.state.apply(control);
                }
                v1.publish_marks()
            }
            Store::Format2(writer) => {
                let mut outgoing = PendingBatch::new(writer.at.next, Vec::new(), Vec::new());
                outgoing.controls = controls;
                let written = writer.write(&mut outgoing);
                if written.as_ref().is_err_and(Error::is_retryable) {
                    outgoing.controls.iter().for_each(|control| writer.state.apply(control));
                }
                // A failed fsync is never retryable, even if the disk was only full.
                written.and_then(|()| writer.sync().map_err(Error::non_retryable))
            }
        };
        if written.as_ref().is_err_and(Error::is_retryable) {
            *self.has_unwritten_marks() = true;
            return Ok(());
        }
        written
    }

    /// Makes up for a failure in [`Store::write_controls`]. It writes the current positions and timelines, because
    /// applying the original controls a second time would undo their clamping.
    fn write_unwritten_marks(&mut self) -> Result<(), Error> {
        if !*self.has_unwritten_marks() {
            return Ok(());
        }
        match self {
            Store::Format1(v1) => v1.publish_marks()?,
            Store::Format2(writer) => {
                let mut outgoing = PendingBatch::new(writer.at.next, Vec::new(), Vec::new());
                outgoing.controls = writer.state.marks();
                writer.write(&mut outgoing)?;
            }
        }
        *self.has_unwritten_marks() = false;
        Ok(())
    }

    fn has_unwritten_marks(&mut self) -> &mut bool {
        match self {
            Store::Format1(v1) => &mut v1.has_unwritten_marks,
            Store::Format2(writer) => &mut writer.has_unwritten_marks,
        }
    }

    /// Returns what the queue may admit, or `None` if the log has no size limit.
    pub(crate) fn quota(&self) -> Option<Quota> {
        match self {
            Store::Format1(_) => None,
            Store::Format2(writer) => writer.quota(),
        }
    }

    /// Returns true if a log with a size limit was trimmed since it began at `first_before`, so that waiting appends
    /// may fit.
    pub(crate) fn has_freed_quota(&self, first_before: u64) -> bool {
        self.state().first != first_before && self.quota().is_some()
    }

    /// Under a size limit, trims the files that all consumers have processed, after one has committed this position.
    pub(crate) fn trim_processed_files(&mut self, committed: u64) -> Result<(), Error> {
        match self {
            Store::Format1(_) => Ok(()),
            Store::Format2(writer) => writer.trim_processed_files(committed),
        }
    }

    pub(crate) fn fit_files_to_retention(&mut self, bytes_max: u64) {
        if let Store::Format2(writer) = self {
            writer.fit_files_to_retention(bytes_max);
        }
    }

    /// Returns true if the format can store controls in its batches, as format 2 does.
    pub(crate) fn has_controls(&self) -> bool {
        matches!(self, Store::Format2(_))
    }
}

impl Format1 {
    fn open(
        disk: &Disk,
        parameters: &Parameters,
        tail: Option<Tail>,
        threads: Threads,
        ownership: Ownership,
    ) -> Result<OpenedStore, Error> {
        let known_durable = tail.map(|tail| tail.durable_seq);
        let format1::Opened { mut writer, segments, mut recovery } =
            format1::open(disk, parameters, known_durable)?;
        writer.open_last_files()?;

        let mut state = match format1::marks::read(disk) {
            Err(Error::Corrupt(corruption)) => {
                recovery.damaged.push(corruption);
                LogState::default()
            }
            read => read?,
        };
        state.apply(&Control::First(segments.bounds().0));
        segments.timelines.put(&state.timelines);

        let v1 = Format1 {
            disk: disk.clone(),
            ownership,
            durable_next: writer.next(),
            watched_dir: None,
            writer: if threads == Threads::Own { writer.with_thread() } else { writer },
            state,
            has_unwritten_marks: false,
            positions: BTreeMap::new(),
        };
        let store = Store::Format1(Box::new(v1));
        Ok(OpenedStore { store, segments: Segments::Format1(segments), recovery, pool: None })
    }

    fn write(&mut self, outgoing: &mut PendingBatch) -> Result<(), Error> {
        // The position files are opened first. That may fail for lack of disk space or file descriptors, and the log
        // is still unchanged then.
        let mut files = Vec::new();
        for control in &outgoing.controls {
            if let Control::Position { name, position } = control {
                files.push((name.clone(), (positions::open(&self.disk, name)?, *position)));
            }
        }

        self.writer.write(outgoing)?;
        if let Some(dir) = self.writer.dir().filter(|dir| self.watched_dir != Some(*dir)) {
            self.ownership.watch_dir(&format1::dir_path(dir));
            self.watched_dir = Some(dir);
        }

        outgoing.controls.iter().for_each(|control| self.state.apply(control));
        // Only the last position of each consumer is written. The other slot of its file keeps the durable
        // one.
        self.positions.extend(files);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), Error> {
        self.writer.sync()?;
        self.ownership.ensure_still_owner()?;
        // Positions are written after the records, so that they are never ahead of the log.
        for (file, position) in std::mem::take(&mut self.positions).into_values() {
            positions::write_to(&file, position)?;
        }
        self.durable_next = self.writer.next();
        Ok(())
    }

    fn tail(&self) -> Tail {
        Tail {
            log_id: 1,
            next: self.writer.segments.bounds().1,
            durable_next: self.durable_next,
            durable_seq: self.durable_next.saturating_sub(1),
            first: self.state.first,
            pid: std::process::id(),
            ..Tail::default()
        }
    }

    fn roll_back(&mut self, after: u64, now_micros: u64) -> Result<(), Error> {
        // The positions are reset first, so that a crash in between leaves them too low, never too high.
        self.begin_timeline(after, now_micros)?;
        // Even if a later step fails, the removed records must not be reported as durable, or the next recovery
        // would report them as lost.
        self.durable_next = self.durable_next.min(after.saturating_add(1));
        self.writer.truncate_after(after)?;
        // The records that are left become durable here.
        self.writer.sync()?;
        self.durable_next = self.writer.next();
        // Begin another timeline before new records get the removed ids: a reader that noticed the first one
        // early may have read the removed records again.
        self.begin_timeline(after, now_micros)
    }

    /// Begins a timeline after a record, durably.
    fn begin_timeline(&mut self, after: u64, now_micros: u64) -> Result<(), Error> {
        self.state.apply(&Control::Fork(self.state.timelines.fork(after, now_micros)));
        match self.publish_marks() {
            Err(error) if error.is_retryable() => self.set_back_files(),
            published => published,
        }
    }

    /// Resets the positions in the existing position files, as a fallback if `marks` cannot be written. A consumer in
    /// another process that is still processing removed records may commit them afterwards.
    fn set_back_files(&self) -> Result<(), Error> {
        for (name, position) in positions::all(&self.disk, &self.state)? {
            if positions::read(&self.disk, &name)?.is_some_and(|in_file| in_file.transid > position.transid) {
                let position = Position { generation: position.generation.saturating_add(1), ..position };
                positions::write(&self.disk, &name, position)?;
            }
        }
        Ok(())
    }

    fn publish_marks(&self) -> Result<(), Error> {
        let published = format1::marks::write(&self.disk, &self.state);
        self.writer.segments.timelines.put(&self.state.timelines);
        published
    }
}

impl Segments {
    /// Returns the directory that contains the log.
    pub(crate) fn disk(&self) -> &Disk {
        match self {
            Segments::Format1(v1) => &v1.files.disk,
            Segments::Format2(v2) => &v2.disk,
        }
    }

    /// Returns the first id, and the id after the last record. Both are equal if there are no records.
    pub(crate) fn bounds(&self) -> (u64, u64) {
        match self {
            Segments::Format1(v1) => v1.bounds(),
            Segments::Format2(v2) => v2.visible_bounds(),
        }
    }

    /// Calls `read` with the skipped ids. Format 1 has none.
    pub(crate) fn with_skips<T>(&self, read: impl FnOnce(&Skips) -> T) -> T {
        match self {
            Segments::Format1(_) => read(&Skips::default()),
            Segments::Format2(v2) => v2.with_skips(read),
        }
    }

    /// Counts the records with these ids that are in the log, intact or lost.
    pub(crate) fn count(&self, ids: Range<u64>) -> u64 {
        let (first, next) = self.bounds();
        self.with_skips(|skips| skips.count(ids.start.max(first)..ids.end.min(next)))
    }

    pub(crate) fn read(&self, id: u64) -> Result<Record, Error> {
        match self {
            Segments::Format1(v1) => v1.read(id),
            Segments::Format2(v2) => v2.read(id),
        }
    }

    /// Returns a record's length and timestamp, or `None` if finding them needs a full read.
    pub(crate) fn peek(&self, id: u64) -> Option<Peeked> {
        match self {
            Segments::Format1(_) => None,
            Segments::Format2(v2) => v2.peek(id),
        }
    }

    /// Reads a prefix of `ids`: at least one record, and about `bytes_max` bytes. Reuses the capacity of `buffer`.
    pub(crate) fn run(
        &self,
        ids: Range<u64>,
        bytes_max: usize,
        buffer: Vec<u8>,
    ) -> Result<RecordBatch, Error> {
        match self {
            Segments::Format1(v1) => v1.read_run(ids.start, ids.end, bytes_max),
            Segments::Format2(v2) => v2.run(ids, bytes_max, buffer),
        }
    }

    /// Adds the first records in `ids` that have one of these types to `found`, up to about [`RUN_BYTES`]. Returns
    /// the id at which the search continues. There may be more matches even if none was added.
    pub(crate) fn select(
        &self,
        types: &[u32],
        ids: Range<u64>,
        found: &mut SelectedRecords,
    ) -> Result<u64, Error> {
        match self {
            // The index entries contain the types, but reading them is no cheaper than reading the records.
            Segments::Format1(v1) => {
                let batch = v1.read_run(ids.start, ids.end, RUN_BYTES)?;
                batch
                    .records()
                    .filter(|record| types.contains(&record.type_no.0))
                    .for_each(|record| found.push(record));
                Ok(batch.first().get().saturating_add(batch.len() as u64))
            }
            Segments::Format2(v2) => v2.select(types, ids, found),
        }
    }

    pub(crate) fn seek_time(&self, micros: u64, now: u64) -> Result<Option<TransId>, Error> {
        match self {
            Segments::Format1(_) => Err(Error::Unsupported {
                what: "format 1 does not store append timestamps",
                instead: "import the log into a new log of format 2, or search by the records' content",
            }),
            Segments::Format2(v2) => Ok(v2.seek_time(micros, now)?.and_then(TransId::new)),
        }
    }

    /// Counts bytes that were read with the hint [`Batches::in_passing`](crate::Batches::in_passing). Format 1 maps
    /// no files, and ignores it.
    pub(crate) fn count_read_in_passing(&self, bytes: usize) {
        if let Segments::Format2(segments) = self {
            segments.count_read_in_passing(bytes);
        }
    }

    /// Returns the timelines of the log. A new one begins with each rollback, and in format 2 with each
    /// writer.
    pub(crate) fn timelines(&self) -> &PublishedTimelines {
        match self {
            Segments::Format1(v1) => &v1.timelines,
            Segments::Format2(v2) => &v2.timelines,
        }
    }
}

/// Imports the positions that consumers in other processes have written to their files, durably and with one commit.
/// A position must never go back once it was observed, and its writer may have been killed before its fsync.
///
/// A position past the last record shows that records which a consumer has seen are missing, after a power failure or
/// a restore. A new timeline then begins. In format 1, where a rollback has several steps, one also begins after every
/// unclean shutdown. Returns the consumers whose positions were reset.
pub(crate) fn adopt_positions(
    disk: &Disk,
    store: &mut Store,
    was_closed: bool,
    now_micros: u64,
) -> Result<Vec<Clamped>, Error> {
    positions::sync_all(disk)?;
    let state = store.state();
    let last = store.next().saturating_sub(1);
    let positions = positions::all(disk, state)?;

    let positions_past_end = positions.iter().filter(|(_, position)| position.transid > last);
    let clamped: Vec<Clamped> = positions_past_end
        .map(|(name, position)| Clamped { name: name.as_str().to_owned(), from: position.transid, to: last })
        .collect();
    let timelines = positions.values().map(|position| position.timeline);
    let future_timeline = timelines.filter(|timeline| state.timelines.is_ahead(*timeline)).max();

    let mut controls = Vec::new();
    for (name, position) in positions {
        let stored = state.positions.get(&name);
        if stored.is_none_or(|stored| stored.generation < position.generation) {
            controls.push(Control::Position { name, position });
        }
    }
    if !clamped.is_empty() || future_timeline.is_some() || !was_closed && !store.has_controls() && last > 0 {
        controls.push(Control::Fork(
            state.timelines.fork(last, now_micros.max(future_timeline.unwrap_or(0).saturating_add(1))),
        ));
    }

    if let Store::Format2(writer) = store
        && writer.keep_in_position_files(&controls)?
    {
        return Ok(clamped);
    }
    if !controls.is_empty() {
        store.write_controls(controls)?;
    }
    Ok(clamped)
}
