//! `Reader`: every way to read a log, in the writer's process and in others.
//!
//! A *ticket* is the handle of an asynchronous append, which is *pending* until a group commit has written it. To
//! *refresh* is to make the latest appends visible. *Trimmed* records were removed from the start of the log, *lost*
//! ones are corrupt, and *skipped* ids never had a record.

use std::collections::HashMap;
use std::fmt;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use host::{Clock, Watch};

use super::consumer::ConsumerStatus;
use super::follow::Follow;
use super::read_only::{ReadOnlyLog, ensure_in_place, open_dir};
use super::scan::{Batches, Scan, ScanRev};
use crate::bytes::micros_of;
use crate::consumer_name::ConsumerName;
use crate::control::{LogState, Position};
use crate::error::Error;
use crate::group_commit::GroupCommit;
use crate::ids::{Place, TransId};
use crate::name_locks::{NameLock, NameLocks};
use crate::options::{Level, Threads};
use crate::ownership;
use crate::parameters::Parameters;
use crate::positions;
use crate::record::{Peeked, Record};
use crate::sources::Sources;
use crate::store::Segments;
use crate::timelines::Likeness;

/// Reads a log. Cloning is cheap, and all clones read the same log.
///
/// A record becomes visible only when it has reached the durability level that its producer requested. Without a
/// running writer, a reader may have to fsync the last files to ensure that.
///
/// If another process writes the log, a reader sees new records after [`Reader::refresh`]. Following, scanning and
/// [`Reader::last`] refresh automatically.
///
/// The reader of a [`Log`](crate::Log) stops working when that log is closed or fails, because a later writer may roll
/// its records back. Every fallible call then returns the error of [`Log::failure`](crate::Log::failure), and for an
/// iterator that is the last item. A reader from [`Reader::open`] outlives all writers.
///
/// ```
/// use rtrans::{Log, Options, Reader, TransId, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let disk = sim.disk();
/// let log = Log::open_on(&disk, &host::Clock::system(), Options::default())?;
/// log.append(TypeNo(1), b"hello")?;
///
/// let reader = Reader::open_on(&disk)?;
/// assert_eq!(reader.read(TransId::FIRST)?.map(|record| record.bytes), Some(b"hello".to_vec()));
/// assert_eq!(reader.scan(..).count(), 1);
/// # Ok::<(), rtrans::Error>(())
/// ```
#[derive(Clone)]
pub struct Reader {
    pub(crate) segments: Segments,
    pub(crate) parameters: Parameters,
    pub(crate) source: Source,
    pub(crate) names: Arc<NameLocks>,
}

/// A point in a log's history, used to detect later rollbacks. Created by [`Reader::moment`], or from a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment(u64);

impl Moment {
    /// Returns the point in the log's history at a timestamp, by the writer's clock.
    pub fn at(time: SystemTime) -> Moment {
        Moment(micros_of(time))
    }
}

/// How a reader learns of new records.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// The writer is this process.
    GroupCommit(Arc<GroupCommit>),
    /// The writer, if there is one, is another process.
    Files(Arc<ReadOnlyLog>),
}

/// The ids `from..end` that a scan will read.
struct ResolvedRange {
    from: u64,
    end: u64,
    /// The error of a failed refresh, which the scan returns first.
    error: Option<Error>,
}

impl Reader {
    /// Opens the log in a directory for reading, with or without a running writer. This takes no lock and
    /// changes no file.
    ///
    /// # Errors
    /// [`Error::NotALog`] if the directory has no log, and [`Error::Corrupt`] if its parameters are corrupt.
    pub fn open(dir: impl AsRef<Path>) -> Result<Reader, Error> {
        Reader::open_on(&open_dir(dir.as_ref())?)
    }

    /// Like [`Reader::open`], but does not block its thread.
    ///
    /// # Errors
    /// Same as [`Reader::open`].
    #[cfg(feature = "async")]
    pub async fn open_async(dir: impl AsRef<Path>) -> Result<Reader, Error> {
        let dir = dir.as_ref().to_owned();
        crate::blocking_task::run(Threads::Own, move || Reader::open(dir)).await
    }

    pub(crate) fn new(segments: Segments, parameters: Parameters, source: Source) -> Reader {
        let names = match &source {
            Source::GroupCommit(commit) => Arc::clone(&commit.names),
            Source::Files(_) => Arc::default(),
        };
        Reader { segments, parameters, source, names }
    }

    /// Returns the parameters that the log was created with.
    pub fn parameters(&self) -> Parameters {
        self.parameters
    }

    /// Returns the id of the first record, or `None` if there are no records.
    pub fn first(&self) -> Option<TransId> {
        let (first, next) = self.segments.bounds();
        TransId::new(first).map(|first| self.first_from(first)).filter(|first| first.get() < next)
    }

    /// Returns the id of the last readable record, or `None` if there are no records.
    ///
    /// The reader of a [`Log`](crate::Log) reads this from memory, so records of pending tickets are not included. Call
    /// [`Reader::refresh`] first to wait for them. With [`Threads::None`] this call commits them, because there is no
    /// background thread. A reader from [`Reader::open`] inspects the files, and may have to fsync what a killed writer
    /// has left.
    pub fn last(&self) -> Option<TransId> {
        // If the refresh fails, the records that are already visible are used.
        drop(self.catch_up());
        self.last_seen()
    }

    /// Returns the first id that is not trimmed: that of the first remaining record, unless it is
    /// [skipped](crate::Log::skip_to) or the log is empty.
    pub fn first_id(&self) -> TransId {
        TransId::new(self.segments.bounds().0).unwrap_or(TransId::FIRST)
    }

    /// Returns the id after the last readable record, even if that record was trimmed, and after any ids that were
    /// [skipped](crate::Log::skip_to) since. Visibility is the same as for [`Reader::last`].
    pub fn next_id(&self) -> TransId {
        // If the refresh fails, the records that are already visible are used.
        drop(self.catch_up());
        TransId::new(self.segments.bounds().1).unwrap_or(TransId::FIRST)
    }

    /// Returns the last id that is not trimmed. Unlike [`Reader::last`], it may be a [skipped](crate::Log::skip_to) one.
    pub fn last_id(&self) -> Option<TransId> {
        self.next_id().previous().filter(|last| *last >= self.first_id())
    }

    /// Returns the first id from `id` on that is not [skipped](crate::Log::skip_to).
    pub fn first_from(&self, id: TransId) -> TransId {
        TransId::new(self.segments.with_skips(|skips| skips.first_from(id.get()))).unwrap_or(id)
    }

    /// Counts the records in a range without reading them. Lost records count, and trimmed or
    /// [skipped](crate::Log::skip_to) ids do not. Does not refresh, so call [`Reader::next_id`] for the range's end.
    pub fn count(&self, ids: Range<TransId>) -> u64 {
        self.segments.count(ids.start.get()..ids.end.get())
    }

    /// Returns the id at which the last `count` records of a range begin, or the range's start if it has fewer. The range
    /// must be within [`Reader::first_id`] and [`Reader::next_id`].
    pub fn start_of_last(&self, ids: Range<TransId>, count: u64) -> TransId {
        let start =
            self.segments.with_skips(|skips| skips.start_of_last(ids.start.get()..ids.end.get(), count));
        TransId::new(start).unwrap_or(ids.start)
    }

    pub(crate) fn last_seen(&self) -> Option<TransId> {
        let (first, next) = self.segments.bounds();
        let end = self.segments.with_skips(|skips| skips.end_before(next));
        TransId::new(end.saturating_sub(1)).filter(|_| first < end)
    }

    /// Returns the last id that a conditional append must find, if its caller expects `last` as the last record. That
    /// is the last of the skipped ids that follow the record, or else `last`. 0 stands for a log without records.
    pub(crate) fn with_following_skip(&self, last: u64) -> u64 {
        let following_id = if last == 0 { self.segments.bounds().0 } else { last.saturating_add(1) };
        self.segments
            .with_skips(|skips| skips.containing(following_id).map_or(last, |ids| ids.end.saturating_sub(1)))
    }

    /// Makes all records appended so far, by any process, visible to this reader. Waits for pending tickets.
    pub fn refresh(&self) -> Result<(), Error> {
        match &self.source {
            Source::GroupCommit(commit) => commit.flush(Level::Os),
            Source::Files(read_only) => read_only.refresh(),
        }
    }

    /// Like [`Reader::refresh`], but does not wait for pending tickets if the commit thread will commit them.
    fn catch_up(&self) -> Result<(), Error> {
        match self.commit() {
            Some(commit) if commit.options.threads == Threads::Own => commit.ensure_open(),
            _ => self.refresh(),
        }
    }

    /// Reads one record. Returns `None` if it does not exist yet, or if its id was [skipped](crate::Log::skip_to).
    ///
    /// # Errors
    /// [`Error::Trimmed`] if the record was trimmed, and [`Error::Corrupt`] if it is corrupt.
    pub fn read(&self, id: TransId) -> Result<Option<Record>, Error> {
        if id.get() >= self.segments.bounds().1 {
            self.refresh()?;
        }
        match self.read_without_refresh(id) {
            Err(error) if self.refresh_for_retry(&error) => self.read_without_refresh(id),
            read => read,
        }
    }

    /// Returns the length and timestamp of a record, or `None` if the record cannot be found. Allocates no memory for
    /// the payload, unless the log is compressed or in format 1. The length is not verified against a checksum.
    pub fn peek(&self, id: TransId) -> Option<Peeked> {
        let (first, next) = self.segments.bounds();
        let exists = (first..next).contains(&id.get()) && self.first_from(id) == id;
        let seen = || Ok(exists.then(|| self.segments.peek(id.get())).flatten());
        self.while_open(seen).ok()?.or_else(|| {
            self.read(id)
                .ok()?
                .map(|record| Peeked { len: record.bytes.len(), appended_at: record.appended_at })
        })
    }

    /// Reads a record, if it exists according to the last refresh.
    fn read_without_refresh(&self, id: TransId) -> Result<Option<Record>, Error> {
        self.while_open(|| {
            self.ensure_not_trimmed(id.get())?;
            if id.get() >= self.segments.bounds().1 || self.first_from(id) != id {
                return Ok(None);
            }
            self.segments.read(id.get()).map(Some)
        })
    }

    /// Returns [`Error::Trimmed`] for a record before the first one that exists.
    pub(crate) fn ensure_not_trimmed(&self, id: u64) -> Result<(), Error> {
        match TransId::new(self.segments.bounds().0) {
            Some(first) if id < first.get() => Err(Error::Trimmed { first }),
            _ => Ok(()),
        }
    }

    /// Refreshes after a failed read, and returns true if another try makes sense. The writer may have
    /// trimmed, rolled back or reused the file meanwhile.
    #[cold]
    pub(crate) fn refresh_for_retry(&self, error: &Error) -> bool {
        if !matches!(error, Error::Corrupt(_) | Error::Io(_)) {
            return false;
        }
        if let Source::Files(read_only) = &self.source {
            read_only.forget_tail();
        }
        self.refresh().is_ok()
    }

    /// Reads records in order. A range without a start begins at the first record that exists.
    ///
    /// The scan ends with the last record that exists when it starts. A corrupt record is returned as an error, and the
    /// scan continues after it. [Skipped](crate::Log::skip_to) ids are passed without an error.
    ///
    /// A range that reaches beyond the readable records waits for pending tickets. `..reader.next_id()` does not.
    pub fn scan(&self, range: impl RangeBounds<TransId>) -> Scan {
        Scan::new(self.batches(range))
    }

    /// Reads records in order, in batches. This is the fastest way to read, because it does not allocate per record.
    pub fn batches(&self, range: impl RangeBounds<TransId>) -> Batches {
        let ResolvedRange { from, end, error } = self.resolve(&range);
        Batches::new(self.clone(), from, end, error)
    }

    /// Reads records from the last to the first.
    pub fn scan_rev(&self, range: impl RangeBounds<TransId>) -> ScanRev {
        let ResolvedRange { from, end, error } = self.resolve(&range);
        ScanRev { reader: self.clone(), from, end, error }
    }

    /// Reads the last `count` records, in order.
    pub fn tail(&self, count: u64) -> Scan {
        let ResolvedRange { from, end, error } = self.resolve(&(..));
        let from = self.segments.with_skips(|skips| skips.start_of_last(from..end, count));
        Scan::new(Batches::new(self.clone(), from, end, error))
    }

    /// Returns the first record that was appended at or after this timestamp, by the writer's clock, or `None` if there
    /// is none.
    ///
    /// A timestamp in the future is attributed to a wrong clock. Such a record is treated as having the timestamp of
    /// the next record.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, which stores no timestamps.
    pub fn seek_time(&self, time: SystemTime) -> Result<Option<TransId>, Error> {
        self.refresh()?;
        let now = match &self.source {
            Source::GroupCommit(commit) => commit.clock.wall(),
            Source::Files(_) => Clock::system().wall(),
        };
        self.while_open(|| self.segments.seek_time(micros_of(time), micros_of(now)))
    }

    /// Tails the log: reads records starting at `from`, and then waits for new ones.
    ///
    /// A writer in this process wakes the reader directly. If the writer is in another process, the operating system
    /// wakes the reader, which then also checks four times a second whether it was stopped, and whether a log has
    /// appeared or was replaced.
    pub fn follow(&self, from: TransId) -> Follow {
        Follow::new(self.clone(), from)
    }

    /// Returns the place (id and timeline) of a record in the current log.
    pub fn place(&self, id: TransId) -> Place {
        Place { id, timeline: self.segments.timelines().get().of(id.get()) }
    }

    /// Checks whether the log has diverged from a record that was read earlier, given its place from [`Follow::place`].
    ///
    /// # Errors
    /// The errors of [`Reader::refresh`].
    pub fn look(&self, place: Place) -> Result<Likeness, Error> {
        self.refresh()?;
        Ok(self.segments.timelines().get().likeness(place))
    }

    /// Returns the committed position of each consumer. As with [`Reader::last`], pending tickets are not included.
    /// Waits for an fsync only while a consumer of this log is being created or rewound.
    ///
    /// # Errors
    /// If the position files cannot be read, and the errors of [`Reader::refresh`].
    pub fn consumers(&self) -> Result<Vec<ConsumerStatus>, Error> {
        self.catch_up()?;
        let state = self.with_positions(LogState::clone)?;
        let positions = self.while_open(|| positions::all(self.segments.disk(), &state))?;
        Ok(positions.into_iter().map(|(name, position)| self.status(&name, position)).collect())
    }

    fn status(&self, name: &ConsumerName, position: Position) -> ConsumerStatus {
        ConsumerStatus {
            name: name.as_str().to_owned(),
            position: TransId::new(position.transid),
            lag: self.segments.count(position.transid.saturating_add(1)..u64::MAX),
        }
    }

    /// Returns the committed position of one consumer, or `None` if no consumer has this name.
    ///
    /// # Errors
    /// [`Error::BadName`], and the errors of [`Reader::consumers`].
    pub fn consumer_status(&self, name: &str) -> Result<Option<ConsumerStatus>, Error> {
        let name = ConsumerName::new(name)?;
        self.catch_up()?;
        let in_file = positions::read(self.segments.disk(), &name)?;
        let position = self.with_positions(|state| {
            let in_log = state.positions.get(&name).copied();
            (in_file.is_some() || in_log.is_some()).then(|| positions::later(in_file, in_log, state))
        })?;
        Ok(position.filter(|position| !position.is_removed).map(|position| self.status(&name, position)))
    }

    /// Returns the current point in the log's history, for [`Reader::expect_kept`].
    pub fn moment(&self) -> Moment {
        Moment(self.segments.timelines().current())
    }

    /// Returns [`Error::RolledBack`] if record `id` was rolled back after `since`, so that its id may now belong to
    /// another record.
    ///
    /// # Errors
    /// Also the errors of [`Reader::refresh`].
    pub fn expect_kept(&self, id: TransId, since: Moment) -> Result<(), Error> {
        self.refresh()?;
        match self.segments.timelines().get().rolled_back_to(since.0) {
            Some(after) if after < id.get() => Err(Error::RolledBack { after: TransId::new(after) }),
            _ => Ok(()),
        }
    }

    /// Returns [`Error::Replaced`] if the log was moved, removed or replaced. This is for programs that keep a reader
    /// open for a long time.
    ///
    /// # Errors
    /// Also fails if the directory cannot be inspected, or if this reader's log is closed or has failed.
    pub fn expect_in_place(&self) -> Result<(), Error> {
        ensure_in_place(self.segments.disk())?;
        self.ensure_open()
    }

    /// Checks that the log is the leader. Returns [`Error::Follower`] if it follows a log on another machine, and so
    /// rejects appends.
    ///
    /// # Errors
    /// Also fails if the directory cannot be inspected.
    pub fn expect_first(&self) -> Result<(), Error> {
        let disk = self.segments.disk();
        if ownership::is_follower(disk)? {
            Err(Error::Follower { path: disk.root().to_owned() })
        } else {
            Ok(())
        }
    }

    /// Demotes the log to a follower after a failover to another machine. The current writer is fenced before its next
    /// acknowledgement, and no program can append through [`Log::open`](crate::Log::open) any more.
    ///
    /// # Errors
    /// If the demotion cannot be written to disk, or if this reader's log is closed or has failed.
    pub fn hand_over(&self) -> Result<(), Error> {
        self.ensure_open()?;
        ownership::hand_over(self.segments.disk())?;
        if let Some(commit) = self.commit() {
            // Its followers and consumers learn of this now, and not only with the next append.
            drop(commit.with_store(|_| Err::<(), _>(Error::taken_over(None, self.segments.disk().root()))));
        }
        Ok(())
    }

    /// Returns the failure of the log, if this process was its writer and has stopped.
    #[inline]
    pub(crate) fn ensure_open(&self) -> Result<(), Error> {
        match self.commit() {
            Some(commit) => commit.ensure_open(),
            None => Ok(()),
        }
    }

    /// Runs `read`, and discards its result if the log was shut down meanwhile, because the next writer may be
    /// changing the files.
    pub(crate) fn while_open<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        self.ensure_open()?;
        let read = read();
        self.ensure_open()?;
        read
    }

    /// Locks the name of a consumer.
    pub(crate) fn lock_name(&self, name: &ConsumerName) -> Result<Arc<NameLock>, Error> {
        let colliding_names: Vec<_> = self.with_positions(|state| {
            let is_new = !state.positions.contains_key(name);
            let names = state.positions.keys();
            names
                .filter(|other| is_new && host::may_collide(other.as_str(), name.as_str()))
                .cloned()
                .collect()
        })?;
        self.names
            .take(self.segments.disk(), name, &colliding_names)
            .map_err(|error| self.shutdown_reason_or(error))
    }

    /// Writes the files of a consumer, unless the log was shut down. See [`NameLock::while_held`].
    pub(crate) fn with_name_lock<T>(
        &self,
        lock: &NameLock,
        write: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        lock.while_held(write).map_err(|error| self.shutdown_reason_or(error))
    }

    /// If a shutdown has released the name locks, replaces `error` by the reason for the shutdown.
    fn shutdown_reason_or(&self, error: Error) -> Error {
        match self.commit() {
            Some(commit) if self.names.is_closed() => commit.shutdown.wait().clone(),
            _ => error,
        }
    }

    /// Adds the `Debug` fields that identify the log.
    pub(crate) fn describe<'s, 'a, 'b>(
        &self,
        fields: &'s mut fmt::DebugStruct<'a, 'b>,
    ) -> &'s mut fmt::DebugStruct<'a, 'b> {
        let (first, next) = self.segments.bounds();
        fields.field("dir", &self.segments.disk().root()).field("ids", &(first..next))
    }

    /// Returns a copy of the log's state.
    pub(crate) fn state(&self) -> Result<LogState, Error> {
        self.with_state(LogState::clone)
    }

    pub(crate) fn with_state<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Error> {
        match &self.source {
            Source::GroupCommit(commit) => commit.inspect_store(|store| read(store.state())),
            Source::Files(read_only) => read_only.with_state(read),
        }
    }

    /// Like [`Reader::with_state`], but only positions and timelines are valid, and it normally does not wait for a
    /// round in progress.
    fn with_positions<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Error> {
        match &self.source {
            Source::GroupCommit(commit) => commit.with_positions(read),
            Source::Files(read_only) => read_only.with_state(read),
        }
    }

    /// Returns the ranges of records that a repair has marked as lost or whose ids were skipped, each as its first and
    /// last id. Reading a lost record still returns an error.
    pub fn gaps(&self) -> Result<Vec<(TransId, TransId)>, Error> {
        let lost = self.state()?.lost;
        let first = self.segments.bounds().0;
        let ids = |(from, last): (u64, u64)| TransId::new(from.max(first)).zip(TransId::new(last));
        Ok(lost.into_iter().filter_map(ids).filter(|(from, last)| from <= last).collect())
    }

    /// Returns the ingestion progress of each [source](crate::Batch::source), including appends that are not durable
    /// yet.
    ///
    /// # Errors
    /// I/O errors, and the error from [`Log::failure`](crate::Log::failure).
    pub fn sources(&self) -> Result<Sources, Error> {
        self.with_state(|state| state.sources.clone())
    }

    /// Refreshes, and resolves the bounds of `range` against the records that exist now.
    fn resolve(&self, range: &impl RangeBounds<TransId>) -> ResolvedRange {
        let end = match range.end_bound() {
            Bound::Included(id) => id.get().saturating_add(1),
            Bound::Excluded(id) => id.get(),
            Bound::Unbounded => u64::MAX,
        };
        let error = if end <= self.segments.bounds().1 { self.catch_up() } else { self.refresh() }.err();
        let (first, next) = self.segments.bounds();
        let from = match range.start_bound() {
            Bound::Included(id) => id.get(),
            Bound::Excluded(id) => id.get().saturating_add(1),
            Bound::Unbounded => first,
        };
        ResolvedRange { from, end: end.min(next), error }
    }

    pub(crate) fn commit(&self) -> Option<&Arc<GroupCommit>> {
        match &self.source {
            Source::GroupCommit(commit) => Some(commit),
            Source::Files(_) => None,
        }
    }

    /// Returns the positions that this process has synced, if another process writes the log.
    pub(crate) fn synced(&self) -> Option<MutexGuard<'_, HashMap<ConsumerName, Position>>> {
        match &self.source {
            Source::GroupCommit(_) => None,
            Source::Files(log) => Some(log.synced.lock().unwrap_or_else(PoisonError::into_inner)),
        }
    }

    /// Waits until the log may have changed, for at most `timeout`. Returns how much of that time has passed.
    pub(crate) fn wait(
        &self,
        watch: &mut Option<Watch>,
        timeout: Duration,
        is_ready: impl Fn() -> bool,
    ) -> Result<Duration, Error> {
        match &self.source {
            Source::GroupCommit(commit) => {
                let began = commit.clock.monotonic();
                let timed_out = commit.changed.wait(timeout, is_ready);
                // A simulated clock may not have advanced, so a timeout counts as the full duration.
                Ok(if timed_out { timeout } else { commit.clock.monotonic().saturating_sub(began) })
            }
            Source::Files(read_only) => read_only.wait(watch, timeout, is_ready),
        }
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe(&mut f.debug_struct("Reader")).finish_non_exhaustive()
    }
}
