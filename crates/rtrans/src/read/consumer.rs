//! `Consumer`: a named reader with a durable position, like a Kafka consumer with its committed offset.
//!
//! A `Follow` iterator reads the records, and a `PositionTracker` commits the position. A position is stored in the log
//! or in the consumer's own file. Each write raises its *generation*, a version number, and the higher one wins.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::follow::{Follow, Visibility};
use super::position_tracker::PositionTracker;
use super::reader::Reader;
use super::roles;
use super::start_ids;
#[cfg(feature = "async")]
use crate::blocking_task::{self, BlockingTask};
use crate::consumer_name::ConsumerName;
use crate::control::Position;
use crate::error::Error;
use crate::group_commit::QueuedEntry;
use crate::ids::TransId;
use crate::name_locks::NameLock;
#[cfg(feature = "async")]
use crate::options::Threads;
use crate::positions;
use crate::record::Record;
use crate::ticket::Ticket;
#[cfg(feature = "async")]
use crate::worker::Worker;

/// A batch ends after the record that reaches this size, even if more records were requested.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The committed position and lag of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ConsumerStatus {
    /// The consumer's name.
    pub name: String,
    /// The committed position: the last record that the consumer has processed, or `None` if it has processed none.
    pub position: Option<TransId>,
    /// The number of records that the consumer has yet to process.
    pub lag: u64,
}

/// A named consumer with at-least-once delivery: after a crash it resumes after its last committed position.
///
/// A consumer from [`Log::consumer`](crate::Log::consumer) writes its positions with the group commits of the log. One
/// from [`Reader::consumer`], for a log that another process writes, writes and fsyncs a position file of its own.
/// Neither keeps a file descriptor open to lock its name.
///
/// A consumer from a log stops working when that log is closed or fails. All its reads and commits then return the
/// error of [`Log::failure`](crate::Log::failure), and the next consumer with the same name resumes after its last
/// commit.
///
/// ```
/// use rtrans::{Log, Options, TypeNo};
///
/// # let sim = host::sim::SimDisk::new(1);
/// # let log = Log::open_on(&sim.disk(), &host::Clock::system(), Options::default())?;
/// log.append(TypeNo(1), b"one")?;
/// let mut sealer = log.consumer("sealer")?;
/// for record in sealer.next_batch(100)? {
///     sealer.commit(record.id)?;
/// }
/// assert_eq!(log.consumers()?[0].lag, 0);
/// # Ok::<(), rtrans::Error>(())
/// ```
#[doc(alias("backend", "consumer group"))]
pub struct Consumer {
    tracker: PositionTracker,
    follow: Follow,
    /// The previous position, if the consumer was rewound while it was closed.
    set_back_from: Option<TransId>,
    /// There was no consumer of this name before.
    is_new: bool,
    /// The last asynchronous commit, which may still be pending.
    last_commit: Option<QueuedEntry>,
    /// Writes positions for futures. Created when the first future is polled.
    #[cfg(feature = "async")]
    worker: Option<Worker>,
    /// A write on `worker` whose future may have been dropped. It holds the newer tracker, so every call waits for it
    /// first.
    #[cfg(feature = "async")]
    pending_write: Option<BlockingTask<WriteOutcome>>,
}

/// The result of a position write on the worker thread, with the updated tracker.
#[cfg(feature = "async")]
struct WriteOutcome {
    tracker: PositionTracker,
    result: Result<(), Error>,
}

impl Reader {
    /// Opens the consumer of this name, in this process.
    ///
    /// Unlike [`Log::consumer`](crate::Log::consumer), this stores nothing, so that the caller can choose where a
    /// [new](Consumer::is_new) consumer starts. Retention waits for that one from its first read or
    /// [`Consumer::reset`] on.
    ///
    /// # Errors
    /// [`Error::Locked`] while another consumer uses the name, in this process or in another one. [`Error::BadName`].
    /// The error from [`Log::failure`](crate::Log::failure) if this process was the writer.
    pub fn consumer(&self, name: &str) -> Result<Consumer, Error> {
        let name = ConsumerName::new(name)?;
        let disk = self.segments.disk();
        self.ensure_open()?;
        let lock = self.lock_name(&name)?;

        let (mut position, stored_id) = opening_position(self, &name, &lock)?;
        let is_new = position == Position::default() || position.is_removed;
        position.is_removed = false;
        let from = match TransId::new(position.transid) {
            Some(last_processed) => last_processed.next(),
            None if is_new => self.first_id(),
            // If a forced trim has since passed the consumer's start id, its first read reports that.
            None => start_ids::read(disk, &name)?.min(self.first_id()),
        };

        let reader = self.clone();
        let is_registered = !is_new;
        Ok(Consumer {
            tracker: PositionTracker {
                name,
                reader,
                returned_id: 0,
                returned_timeline: 0,
                pending_commits: VecDeque::new(),
                position,
                is_registered,
                restart_at: None,
                failure: None,
                lock,
            },
            follow: self.follow(from),
            set_back_from: TransId::new(stored_id).filter(|stored_id| stored_id.get() > position.transid),
            is_new,
            last_commit: None,
            #[cfg(feature = "async")]
            worker: None,
            #[cfg(feature = "async")]
            pending_write: None,
        })
    }

    /// Like [`Reader::consumer`], but does not block its thread.
    ///
    /// # Errors
    /// Same as [`Reader::consumer`].
    #[cfg(feature = "async")]
    pub async fn consumer_async(&self, name: &str) -> Result<Consumer, Error> {
        let threads = self.commit().map_or(Threads::Own, |commit| commit.options.threads);
        let reader = self.clone();
        let name = name.to_owned();
        blocking_task::run(threads, move || reader.consumer(&name)).await
    }

    /// Removes a consumer durably, even while another process writes the log. The consumer no longer holds back
    /// retention, and a later consumer with this name starts afresh. Returns `false` if there was no such consumer.
    ///
    /// # Errors
    /// The errors of [`Reader::consumer`].
    pub fn remove_consumer(&self, name: &str) -> Result<bool, Error> {
        let name = ConsumerName::new(name)?;
        let disk = self.segments.disk();
        self.refresh()?;
        if !positions::all(disk, &self.state()?)?.contains_key(&name) {
            return Ok(false);
        }

        let lock = self.lock_name(&name)?;
        let in_file = self.with_name_lock(&lock, || positions::read_durably(disk, &name))?;
        let (current_position, _) = stored_position(self, &name, in_file)?;
        self.with_name_lock(&lock, || {
            let generation = current_position.generation.saturating_add(1);
            positions::write(disk, &name, Position { generation, is_removed: true, ..current_position })?;
            roles::forget(disk, &name)?;
            Ok(true)
        })
    }
}

impl Consumer {
    /// Returns the consumer's name.
    pub fn name(&self) -> &str {
        self.tracker.name.as_str()
    }

    /// Returns the committed position, or `None` if the consumer has committed nothing.
    pub fn position(&self) -> Option<TransId> {
        self.tracker.id()
    }

    /// Returns the previous position, if the consumer was rewound because records that it had processed were rolled
    /// back while it was closed, or because an older backup was restored.
    pub fn set_back_from(&self) -> Option<TransId> {
        self.set_back_from
    }

    /// Returns true if no consumer with this name existed before. A new consumer starts at the first remaining record,
    /// unless [`Consumer::reset`] sets another position.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the next records: at most `max`, and at most a few MiB. The result is empty if the consumer has caught
    /// up.
    ///
    /// Each call continues after the last record that was returned, committed or not. A consumer that was just opened
    /// starts after its committed position.
    ///
    /// # Errors
    /// The errors of [`Follow::next_within`].
    pub fn next_batch(&mut self, max: usize) -> Result<Vec<Record>, Error> {
        self.wait_batch(max, Duration::ZERO)
    }

    /// Like [`Consumer::next_batch`], but waits for the first record, for at most `timeout`.
    pub fn wait_batch(&mut self, max: usize, timeout: Duration) -> Result<Vec<Record>, Error> {
        if max == 0 {
            return self.tracker.reader.ensure_open().map(|()| Vec::new());
        }
        self.wait_for_pending_write();
        if !self.tracker.is_registered {
            self.tracker.register(self.follow.position());
            self.reposition();
        }
        let first = self.follow.next_within(timeout);
        self.collect_batch(max, first, Visibility::Appended)
    }

    /// Like [`Consumer::next_batch`], but waits for the first record, as long as necessary and without blocking its
    /// thread. The writer may be in any process. If the future is dropped before it is ready, no records are consumed.
    ///
    /// # Errors
    /// The errors of [`Consumer::next_batch`].
    #[cfg(feature = "async")]
    pub async fn batch(&mut self, max: usize) -> Result<Vec<Record>, Error> {
        if max == 0 {
            return self.tracker.reader.ensure_open().map(|()| Vec::new());
        }
        self.await_pending_write().await;
        if !self.tracker.is_registered {
            let next = self.follow.position();
            let register = move |tracker: &mut PositionTracker| {
                tracker.register(next);
                Ok(())
            };
            self.write_on_worker(register).await?;
        }
        let first = std::future::poll_fn(|context| self.follow.poll_record(context)).await;
        self.collect_batch(max, first, self.follow.visibility_for_futures())
    }

    /// Builds a batch from `first` and the following records that are available without waiting for an append.
    fn collect_batch(
        &mut self,
        max: usize,
        first: Result<Option<Record>, Error>,
        visibility: Visibility,
    ) -> Result<Vec<Record>, Error> {
        let mut records: Vec<Record> = Vec::new();
        let mut bytes = 0usize;
        let mut next = first;
        loop {
            match next {
                Ok(Some(record)) => {
                    self.tracker.returned_id = record.id.get();
                    self.tracker.returned_timeline = self.follow.timeline();
                    bytes += record.bytes.len();
                    records.push(record);
                }
                Ok(None) => break,
                Err(error) if records.is_empty() => {
                    // The caller learns of the rollback here, so its next commits refer to the log after the
                    // rollback.
                    let last_kept = self.follow.position().map_or(0, |next| next.get() - 1);
                    self.tracker.returned_id = self.tracker.returned_id.min(last_kept);
                    self.tracker.returned_timeline = self.follow.timeline();
                    return Err(error);
                }
                Err(error) => {
                    // The next call returns the error. These records come first, so that none is skipped.
                    self.follow.error = Some(error);
                    break;
                }
            }

            if records.len() >= max || bytes >= BATCH_BYTES_MAX {
                break;
            }
            next = self.follow.try_next(visibility);
        }
        Ok(records)
    }

    /// Durably commits the position: all records up to and including `id` are processed. If some of them were rolled
    /// back after they were read, the commit covers only the others, and the next batch reports the rollback.
    ///
    /// # Errors
    /// [`Error::Backwards`] if a later record was committed: [`Consumer::reset`] moves a consumer back.
    /// [`Error::BeyondEnd`] if the record does not exist yet. [`Error::Poisoned`] if a write or an fsync failed, now or
    /// earlier; then the previous position may still be in effect. For a consumer of a [`Log`](crate::Log), the whole
    /// log is poisoned. If another process writes the log, only this consumer is poisoned: it can still read, and the
    /// next consumer with the same name makes the position that it finds durable.
    pub fn commit(&mut self, id: TransId) -> Result<(), Error> {
        self.wait_for_pending_write();
        self.tracker.advance(id)
    }

    /// Like [`Consumer::commit`], but does not block its thread, whichever process writes the log. If the future is
    /// dropped before it is ready, the position may still be committed.
    ///
    /// # Errors
    /// The errors of [`Consumer::commit`].
    #[cfg(feature = "async")]
    pub async fn save(&mut self, id: TransId) -> Result<(), Error> {
        self.await_pending_write().await;
        self.write_on_worker(move |tracker| tracker.advance(id)).await
    }

    /// Seeks forwards or backwards, and commits the position durably. The next batch starts after `id`. `None` is the
    /// position before the first remaining record.
    pub fn reset(&mut self, id: Option<TransId>) -> Result<(), Error> {
        self.wait_for_pending_write();
        let result = self.tracker.reset(id);
        self.reposition();
        result
    }

    /// Like [`Consumer::reset`], but does not block its thread. If the future is dropped before it is ready, the
    /// consumer may still be reset.
    #[cfg(feature = "async")]
    pub async fn reset_async(&mut self, id: Option<TransId>) -> Result<(), Error> {
        self.await_pending_write().await;
        self.write_on_worker(move |tracker| tracker.reset(id)).await
    }

    /// Like [`Consumer::commit`], but does not wait. The next group commit writes the position.
    ///
    /// The consumer's name stays locked until then. Dropping the consumer blocks until the commit is written, unless
    /// one of its futures was polled: then a background thread waits instead, and so does the next consumer with this
    /// name from the same log.
    ///
    /// # Errors
    /// The errors of [`Consumer::commit`], from this call or from the ticket. [`Error::Unsupported`] if another process
    /// writes the log, because this process then has no group commit.
    pub fn commit_async(&mut self, id: TransId) -> Result<Ticket, Error> {
        self.wait_for_pending_write();
        let Some(commit) = self.tracker.reader.commit().cloned() else {
            return Err(Error::Unsupported {
                what: "a consumer cannot join the group commit of a log that another process writes",
                instead: "use `commit`, or `save` in a task",
            });
        };
        let queued = self.tracker.advance_with(&commit, id)?;
        self.last_commit = Some(queued.clone());
        Ok(Ticket::new(queued, &commit))
    }

    /// Writes the position into the consumer's own file, whether or not this process writes the log.
    pub(crate) fn write_file(&mut self, id: Option<TransId>) -> Result<(), Error> {
        self.tracker.write_file(id)
    }

    /// Repositions the iterator if the last write of the position requires that.
    fn reposition(&mut self) {
        if let Some(from) = self.tracker.restart_at.take() {
            self.follow = self.tracker.reader.follow(from);
        }
    }

    #[cfg(not(feature = "async"))]
    #[expect(clippy::unused_self, reason = "without futures no write is pending")]
    fn wait_for_pending_write(&mut self) {}
}

#[cfg(feature = "async")]
impl Consumer {
    /// Runs `write` on a copy of the tracker, on the worker thread if there is one. No other write may be pending.
    async fn write_on_worker(
        &mut self,
        write: impl FnOnce(&mut PositionTracker) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), Error> {
        let mut tracker = self.tracker.clone();
        let work = move || {
            let result = write(&mut tracker);
            WriteOutcome { tracker, result }
        };
        let outcome = match &self.worker {
            Some(worker) => self.pending_write.insert(BlockingTask::start(worker, work)).await,
            None => work(),
        };
        self.apply_write(outcome)
    }

    /// Starts an async call: creates the worker, and awaits the write of an earlier future that was dropped.
    async fn await_pending_write(&mut self) {
        if self.tracker.reader.commit().is_none_or(|commit| commit.options.threads == Threads::Own) {
            self.worker.get_or_insert_with(blocking_task::worker);
        }
        if let Some(pending_write) = &mut self.pending_write {
            let outcome = pending_write.await;
            // The future that wanted this result was dropped.
            drop(self.apply_write(outcome));
        }
    }

    /// Blocks until the write of a dropped future has finished.
    fn wait_for_pending_write(&mut self) {
        if let Some(pending_write) = self.pending_write.take() {
            // The future that wanted this result was dropped.
            drop(self.apply_write(pending_write.wait()));
        }
    }

    fn apply_write(&mut self, outcome: WriteOutcome) -> Result<(), Error> {
        self.tracker = outcome.tracker;
        self.pending_write = None;
        self.reposition();
        outcome.result
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Consumer");
        fields.field("name", &self.name()).field("position", &self.position());
        fields.field("reader", &self.tracker.reader).finish_non_exhaustive()
    }
}

impl Drop for Consumer {
    /// Keeps the name locked until the last commit has completed, because the next consumer of this name may be in
    /// another process, and must find the position on disk.
    fn drop(&mut self) {
        let pending = self.last_commit.take().filter(|queued| queued.round.outcome.get().is_none());
        #[cfg(feature = "async")]
        let worker = self.worker.as_ref().filter(|_| pending.is_some() || self.pending_write.is_some());
        let pending = pending.zip(self.tracker.reader.commit().cloned());
        let lock = Arc::clone(&self.tracker.lock);
        let release = move || {
            if let Some((queued, commit)) = pending {
                // A caller that needs the outcome has the ticket.
                drop(commit.wait_for(&queued));
            }
            lock.release();
        };

        #[cfg(feature = "async")]
        if let Some(worker) = worker {
            self.tracker.lock.begin_release();
            return worker.put(release);
        }
        release();
    }
}

/// Returns the position at which a consumer resumes, after making it durable. Also returns the id that was stored,
/// before any rollback or clamping.
fn opening_position(reader: &Reader, name: &ConsumerName, lock: &NameLock) -> Result<(Position, u64), Error> {
    let disk = reader.segments.disk();
    let synced = reader.synced().and_then(|synced| synced.get(name).copied());
    let is_durable = synced.is_some() && positions::read(disk, name)? == synced;
    if reader.commit().is_none() && !is_durable {
        positions::sync_all(disk)?;
    }

    reader.refresh()?;
    let read = if is_durable { positions::read } else { positions::read_durably };
    let in_file = reader.with_name_lock(lock, || read(disk, name))?;
    let (mut position, stored_id) = stored_position(reader, name, in_file)?;

    let last = reader.segments.bounds().1.saturating_sub(1);
    if position.transid > last {
        // A backup was restored, or a power failure removed records. Other records may get their ids before
        // the consumer's next commit, so the position is corrected now.
        position = Position { transid: last, generation: position.generation.saturating_add(1), ..position };
        reader.with_name_lock(lock, || positions::write(disk, name, position))?;
    }
    Ok((position, stored_id))
}

/// Returns the stored position of a consumer, from the log or from its file, whichever is newer. Also returns the id
/// that was stored, which may have been rolled back since.
fn stored_position(
    reader: &Reader,
    name: &ConsumerName,
    in_file: Option<Position>,
) -> Result<(Position, u64), Error> {
    let newest_position =
        reader.with_state(|state| positions::later(in_file, state.positions.get(name).copied(), state))?;
    let stored_id = in_file.filter(|in_file| in_file.generation == newest_position.generation);
    if newest_position.is_removed {
        return Ok((Position { transid: 0, ..newest_position }, 0));
    }
    Ok((newest_position, stored_id.map_or(newest_position.transid, |stored_id| stored_id.transid)))
}
