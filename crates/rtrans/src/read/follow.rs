//! `Follow`: tails a log, like `tail -f`. It reports when records that it has returned are rolled back.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
#[cfg(feature = "async")]
use std::task::{Context, Poll, ready};
use std::time::Duration;

use host::Watch;

use super::reader::Reader;
use super::scan::id_after;
#[cfg(feature = "async")]
use super::writer_watcher::WriterWatcher;
use crate::error::Error;
use crate::ids::{Place, TransId};
#[cfg(feature = "async")]
use crate::options::Threads;
use crate::record::{IntoRecords, RUN_BYTES, Record, RecordBatch};
use crate::timelines::Timelines;

/// An iterator that tails the log from a given record on, including future records. Created by [`Reader::follow`].
///
/// The iterator blocks until the next record arrives, and ends when it is stopped. If records that it has returned are
/// rolled back, it returns [`Error::RolledBack`] once, and then continues with the records that replaced them.
///
/// If the iterator comes from a [`Log`](crate::Log) that is closed or fails, its next item is [`Error::Closed`] or the
/// failure, even if it has not returned all records. That item is the last one.
///
/// With the feature `async` the iterator is also a stream, for any runtime and for a writer in any process.
///
/// ```
/// use std::time::Duration;
/// use rtrans::{Log, Options, TransId, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// let mut follow = log.follow(TransId::FIRST);
/// log.append(TypeNo(1), b"news")?;
/// assert_eq!(follow.next_within(Duration::from_secs(1))?.map(|record| record.bytes), Some(b"news".to_vec()));
/// assert_eq!(follow.next_within(Duration::ZERO)?, None);
/// # Ok::<(), rtrans::Error>(())
/// ```
pub struct Follow {
    reader: Reader,
    /// The id at which reading continues. It moves past skipped ids only when the record after them is returned, so
    /// that a rollback which removes only skipped ids is not reported as an error.
    next: u64,
    /// The timelines at the last read. If the log has a later one, some of the returned records may have been
    /// rolled back.
    timelines: Arc<Timelines>,
    records: Option<IntoRecords>,
    /// Reports writes by another process.
    watch: Option<Watch>,
    /// Waits for those writes on a thread, on behalf of a future.
    #[cfg(feature = "async")]
    watcher: Option<WriterWatcher>,
    /// The iterator has returned its last item.
    is_finished: bool,
    /// An error that the next call returns first.
    pub(crate) error: Option<Error>,
    is_stopped: Arc<AtomicBool>,
}

/// The callback of [`Follow::next_announced`], if there is one.
type Announce<'a> = Option<&'a mut dyn FnMut(usize)>;

/// Which records a read can see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// All appended records, including those of pending tickets. The read may block for their commit.
    Appended,
    /// Only records that are already visible. The read does not wait for a commit.
    #[cfg(feature = "async")]
    Readable,
}

/// Stops a [`Follow`] from another thread.
#[derive(Clone, Debug)]
pub struct FollowStop {
    is_stopped: Arc<AtomicBool>,
    reader: Reader,
}

impl FollowStop {
    /// Stops the iterator within 250 ms, or immediately if the writer is in this process.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        if let Some(commit) = self.reader.commit() {
            commit.changed.notify_all();
        }
    }
}

impl Follow {
    pub(crate) fn new(reader: Reader, from: TransId) -> Follow {
        let timelines = reader.segments.timelines().get();
        Follow {
            reader,
            next: from.get(),
            timelines,
            records: None,
            watch: None,
            #[cfg(feature = "async")]
            watcher: None,
            is_finished: false,
            error: None,
            is_stopped: Arc::default(),
        }
    }

    /// Returns a handle that stops this iterator from another thread.
    pub fn stop_handle(&self) -> FollowStop {
        FollowStop { is_stopped: Arc::clone(&self.is_stopped), reader: self.reader.clone() }
    }

    /// Returns the id at which reading continues. The next record has a later one if that id was skipped.
    pub fn position(&self) -> Option<TransId> {
        TransId::new(self.next)
    }

    /// Waits for the next record, for at most `timeout`. Returns `None` on timeout, or if the iterator was stopped.
    ///
    /// # Errors
    /// [`Error::RolledBack`], [`Error::Trimmed`] and [`Error::Corrupt`] are returned once each, and the next call
    /// continues after the missing records. Once the iterator's log is closed or has failed, every call returns the
    /// error of [`Log::failure`](crate::Log::failure). [`Error::Replaced`], on every call, if another process has moved
    /// or removed the directory, for example to restore a backup.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<Record>, Error> {
        self.wait_for_next(timeout, None)
    }

    /// Like [`Follow::next_within`], for a caller with a memory budget. Before each read of the log, `announce` is
    /// called with the number of bytes that this iterator will hold until the next read. `announce` may block.
    ///
    /// # Errors
    /// The errors of [`Follow::next_within`].
    pub fn next_announced(
        &mut self,
        timeout: Duration,
        announce: &mut dyn FnMut(usize),
    ) -> Result<Option<Record>, Error> {
        self.wait_for_next(timeout, Some(announce))
    }

    fn wait_for_next(
        &mut self,
        timeout: Duration,
        mut announce: Announce<'_>,
    ) -> Result<Option<Record>, Error> {
        let mut time_left = timeout;
        loop {
            if let Some(record) = self.try_next_announced(Visibility::Appended, &mut announce)? {
                return Ok(Some(record));
            }
            if time_left.is_zero() || self.is_stopped.load(Ordering::Acquire) {
                return Ok(None);
            }
            let mut watch = self.watch.take();
            let waited = self.reader.wait(&mut watch, time_left, || self.has_update());
            self.watch = watch;
            time_left = time_left.saturating_sub(waited?);
        }
    }

    /// Returns the next record, or registers the waker for when there may be one. Returns `None` if the iterator was
    /// stopped.
    #[cfg(feature = "async")]
    pub(crate) fn poll_record(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Record>, Error>> {
        loop {
            if let Some(record) = self.try_next(self.visibility_for_futures())? {
                return Poll::Ready(Ok(Some(record)));
            }
            if self.is_stopped.load(Ordering::Acquire) {
                return Poll::Ready(Ok(None));
            }
            if let Some(commit) = self.reader.commit() {
                if !commit.changed.register(context.waker(), || self.has_update()) {
                    return Poll::Pending;
                }
                continue;
            }

            let reader = self.reader.clone();
            let next = self.next;
            let timeline = self.timeline();
            let is_ready = move || has_moved(&reader, next, timeline);
            ready!(self.watcher.get_or_insert_with(WriterWatcher::new).poll_wait(
                context,
                &self.reader,
                is_ready
            ))?;
            if !self.has_update() {
                // Yields to other tasks before the next wait.
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
    }

    /// Returns which records a future can see. With `Threads::None`, the future must commit pending tickets itself.
    #[cfg(feature = "async")]
    pub(crate) fn visibility_for_futures(&self) -> Visibility {
        let has_no_threads =
            self.reader.commit().is_some_and(|commit| commit.options.threads == Threads::None);
        if has_no_threads { Visibility::Appended } else { Visibility::Readable }
    }

    /// Returns true if the next call has something to return, or if the iterator was stopped.
    fn has_update(&self) -> bool {
        has_moved(&self.reader, self.next, self.timeline()) || self.is_stopped.load(Ordering::Acquire)
    }

    /// Converts an error into an item of the iterator. A permanent error ends the iteration.
    fn item_for_error(&mut self, error: Error) -> Option<Result<Record, Error>> {
        let is_closed = matches!(error, Error::Closed);
        self.is_finished = is_closed || error.is_fatal();
        // A program that stops its iterator and then closes the log expects no error.
        (!is_closed || !self.is_stopped.load(Ordering::Acquire)).then_some(Err(error))
    }

    /// Returns the place of a record that this iterator has returned. Programs that store or forward records need the
    /// place, because an id may be reused.
    pub fn place(&self, id: TransId) -> Place {
        Place { id, timeline: self.timelines.of(id.get()) }
    }

    /// Returns the timeline of the records that were read so far.
    pub(crate) fn timeline(&self) -> u64 {
        self.timelines.current()
    }

    /// Returns the next record if it already exists.
    pub(crate) fn try_next(&mut self, visibility: Visibility) -> Result<Option<Record>, Error> {
        self.try_next_announced(visibility, &mut None)
    }

    #[inline]
    fn try_next_announced(
        &mut self,
        visibility: Visibility,
        announce: &mut Announce<'_>,
    ) -> Result<Option<Record>, Error> {
        self.reader.ensure_open()?;
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        self.check_rollback()?;
        if let Some(record) = self.take_buffered() {
            return Ok(Some(record));
        }

        if visibility == Visibility::Appended && unread_ids(&self.reader, self.next).is_empty() {
            self.reader.refresh()?;
            self.check_rollback()?;
        }
        if let Some(announce) = announce {
            self.records = None;
            let next = unread_ids(&self.reader, self.next).next().and_then(TransId::new);
            let Some(next) = next else { return Ok(None) };
            announce(self.reader.peek(next).map_or(0, |record| record.len).max(RUN_BYTES));
            self.check_rollback()?;
        }

        let mut batch = self.read_batch();
        let is_worth_retry = |error: &Error| match self.reader.commit() {
            // The writer has published its changes, so there is no need to wait for its round.
            Some(_) => matches!(error, Error::Corrupt(_) | Error::Io(_)),
            None => self.reader.refresh_for_retry(error),
        };
        if batch.as_ref().is_err_and(is_worth_retry) {
            self.check_rollback()?;
            batch = self.read_batch();
            // Corrupt records are skipped only after a second read has confirmed the corruption.
            if let Err(error @ Error::Corrupt(_)) = &batch {
                self.next = id_after(error, unread_ids(&self.reader, self.next).start);
            }
        }
        self.records = batch?.map(IntoIterator::into_iter);
        Ok(self.take_buffered())
    }

    /// Returns the next buffered record.
    fn take_buffered(&mut self) -> Option<Record> {
        let record = self.records.as_mut()?.next()?;
        self.next = record.id.get().saturating_add(1);
        Some(record)
    }

    /// Reads a batch from the next record on. Returns `None` at the end of the log.
    fn read_batch(&mut self) -> Result<Option<RecordBatch>, Error> {
        let ids = unread_ids(&self.reader, self.next);
        if let Err(error) = self.reader.ensure_not_trimmed(ids.start) {
            self.next = id_after(&error, self.next);
            return Err(error);
        }
        if ids.is_empty() {
            return Ok(None);
        }
        self.reader.while_open(|| self.reader.segments.run(ids, RUN_BYTES, Vec::new())).map(Some)
    }

    /// Checks for rollbacks. Returns an error if one has removed records that were already read.
    fn check_rollback(&mut self) -> Result<(), Error> {
        let published = self.reader.segments.timelines();
        if published.current() == self.timeline() {
            return Ok(());
        }
        let timelines = published.get();
        let rolled_back_to = timelines.rolled_back_to(self.timeline());
        self.timelines = timelines;
        self.records = None;
        match rolled_back_to {
            Some(after) if after.saturating_add(1) < self.next => {
                self.next = after.saturating_add(1);
                Err(Error::RolledBack { after: TransId::new(after) })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the ids from the first one at or after `id` that is not skipped, to the end of the log.
fn unread_ids(reader: &Reader, id: u64) -> Range<u64> {
    let end = reader.segments.bounds().1;
    reader.segments.with_skips(|skips| skips.first_from(id))..end
}

/// Returns true if the log has a record from `id` on, or has left `timeline`.
fn has_moved(reader: &Reader, id: u64, timeline: u64) -> bool {
    !unread_ids(reader, id).is_empty() || reader.segments.timelines().current() != timeline
}

impl fmt::Debug for Follow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follow")
            .field("reader", &self.reader)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

impl Iterator for Follow {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Result<Record, Error>> {
        while !self.is_finished {
            match self.next_within(Duration::MAX) {
                Ok(Some(record)) => return Some(Ok(record)),
                Ok(None) if self.is_stopped.load(Ordering::Acquire) => break,
                Ok(None) => {}
                Err(error) => return self.item_for_error(error),
            }
        }
        None
    }
}

#[cfg(feature = "async")]
impl futures_core::Stream for Follow {
    type Item = Result<Record, Error>;

    /// A writer in this process wakes the stream. For one in another process, a thread waits while the stream does.
    fn poll_next(self: std::pin::Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let follow = self.get_mut();
        if follow.is_finished {
            return Poll::Ready(None);
        }
        Poll::Ready(match ready!(follow.poll_record(context)) {
            Ok(record) => record.map(Ok),
            Err(error) => follow.item_for_error(error),
        })
    }
}
