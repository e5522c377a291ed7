//! Group commit: many callers add records to one buffer, and one of them, the *leader*, writes and fsyncs it for all.
//!
//! An *entry* is one caller's request: records, *controls* (metadata such as consumer positions), or nothing if it only
//! waits for earlier entries. The *store* is the writer of the log's files here, not a bucket. The file `tail` tells
//! readers in other processes what is committed.
//!
//! A *round* is one group commit. It goes through four states:
//!
//! 1. *Open*: callers add their entries to the queue, and wait.
//! 2. *Gathering*: a caller that finds no leader becomes the leader. It waits until as many callers have arrived as in
//!    the last round, but at most for a fraction of the fsync latency (like Postgres's `commit_delay`).
//! 3. *In progress*: the leader takes the records and the [`Store`] out of the queue, writes and fsyncs. Only then do
//!    the records become visible to readers. Other callers fill the next round meanwhile.
//! 4. *Ended*: the leader puts the store back, and wakes the round's waiters. It also wakes one waiter of the next
//!    round to lead that round. If only tickets (asynchronous appends) wait, the log's commit thread leads.
//!
//! One mutex protects the queue. It is never held during a write or an fsync, so a future may lock it.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`queue`], [`round`] | the state under the mutex; how the waiters of a round get its outcome |
//! | [`admission`] | adds an entry to the open round, with backpressure |
//! | [`size_limit`] | makes space for an entry under a size limit |
//! | [`reservation`] | exclusive access to the store: trims, rollbacks, suspending and closing |
//! | [`commit_thread`] | the on-demand thread that leads the rounds of tickets |
//! | [`shutdown`] | why the log was shut down, which every later call returns |
//! | [`committed_positions`] | a copy of the consumer positions, for callers that must not wait for a round |
//! | [`unreported`] | failures of tickets that no caller has seen |

mod admission;
mod commit_thread;
mod committed_positions;
mod queue;
mod reservation;
mod round;
mod shutdown;
mod size_limit;
mod unreported;

use std::sync::{Arc, PoisonError, Weak};

use host::Clock;

use crate::control::LogState;
use crate::error::Error;
use crate::format2::jobs::BackgroundJobs;
use crate::frame::PendingBatch;
pub(crate) use crate::group_commit::queue::{Entry, QueuedEntry};
use crate::group_commit::queue::{FailedRound, Queue, StoreAccess, TakenRound};
use crate::group_commit::round::{Outcome, Signal};
use crate::group_commit::shutdown::Shutdown;
use crate::ids::TransId;
use crate::metrics::{LatencyHistogram, Metrics};
use crate::name_locks::NameLocks;
use crate::options::{Level, Options};
use crate::store::Store;
use crate::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use crate::sync::{Condvar, Mutex, MutexGuard, thread};
use crate::tail_file::{Tail, TailFile};
use crate::watched_file::CheckLevel;

/// The limit on write buffers that are kept for reuse.
const BUFFERS_MAX: usize = 32;

/// A buffer that has grown beyond this is not kept.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The group commit of one log.
#[derive(Debug)]
pub(crate) struct GroupCommit {
    /// A reference to this value, from which the commit thread gets its own `Arc`.
    this: Weak<GroupCommit>,
    queue: Mutex<Queue>,
    /// Signalled when the queue may admit more entries.
    admission_ready: Condvar,
    /// The number of threads and futures that wait for admission. It grows only under the queue's lock, so a thread
    /// that frees space sees all waiters. While it is 0, a round skips the system call that would wake them.
    admission_waiters: AtomicUsize,
    /// Signalled when all callers that the gathering leader expects have arrived.
    gathered: Condvar,
    /// Signalled when a round has ended and a caller waits for exclusive access to the store.
    idle: Condvar,
    /// Whether tickets have records that are not visible yet. A reader's refresh then waits for their commit.
    is_pending: AtomicBool,
    pub(crate) options: Options,
    pub(crate) clock: Clock,
    tail: TailFile,
    jobs: BackgroundJobs,
    /// Makes space under the size limit for the appends of futures, which must not block.
    #[cfg(feature = "async")]
    space_worker: crate::worker::Worker,
    syncs: LatencyHistogram,
    /// The latency from the end of a round until each waiting caller runs again.
    wakes: LatencyHistogram,
    /// Wakes followers after each round that had records, and appends that wait for space after each trim.
    pub(crate) changed: Signal,
    pub(crate) shutdown: Shutdown,
    /// The locks on consumer names, which are released together with the directory lock.
    pub(crate) names: Arc<NameLocks>,
}

impl GroupCommit {
    pub(crate) fn new(
        store: Store,
        options: Options,
        clock: &Clock,
        tail: TailFile,
        jobs: BackgroundJobs,
    ) -> Arc<GroupCommit> {
        Arc::new_cyclic(|this| GroupCommit {
            this: Weak::clone(this),
            queue: Mutex::new(Queue::new(store)),
            admission_ready: Condvar::new(),
            admission_waiters: AtomicUsize::new(0),
            gathered: Condvar::new(),
            idle: Condvar::new(),
            is_pending: AtomicBool::new(false),
            options,
            clock: clock.clone(),
            tail,
            jobs,
            #[cfg(feature = "async")]
            space_worker: crate::blocking_task::worker(),
            syncs: LatencyHistogram::default(),
            wakes: LatencyHistogram::default(),
            changed: Signal::default(),
            shutdown: Shutdown::default(),
            names: Arc::default(),
        })
    }

    /// Waits for the round of an entry, and returns the durability level that the entry has reached.
    pub(crate) fn wait_for(&self, queued: &QueuedEntry) -> Result<Level, Error> {
        if let Some(outcome) = queued.round.outcome.get() {
            return outcome.result_for(queued.needed);
        }
        let queue = self.queue();
        if !Arc::ptr_eq(&queue.round, &queued.round) {
            // The round is in progress, and its leader unparks only the threads that were waiting when it began.
            drop(queue);
            return queued.round.wait().result_for(queued.needed);
        }
        self.wait_in_open_round(queue, queued)
    }

    /// Waits for the round of a ticket. A failure is marked as reported, so that no later sync returns it again.
    pub(crate) fn wait_and_report(&self, queued: &QueuedEntry) -> Result<Level, Error> {
        self.wait_for(queued).inspect_err(|_| {
            if let Some(failure_id) = queued.round.outcome.get().and_then(|outcome| outcome.failure_id) {
                self.queue().unreported.mark_reported(failure_id);
            }
        })
    }

    /// Makes all earlier entries durable, and returns the id of the last record. If a failure has not been reported
    /// by any ticket, returns that instead, once.
    pub(crate) fn sync(&self) -> Result<Option<TransId>, Error> {
        self.after_sync(self.put_and_wait(Entry::default()).map(|(queued, _)| queued))
    }

    /// Completes a sync, given the result of the empty entry that it has queued.
    pub(crate) fn after_sync(&self, synced: Result<QueuedEntry, Error>) -> Result<Option<TransId>, Error> {
        let earlier_failures = self.ensure_failures_reported();
        let next = synced?.next;
        earlier_failures.map(|()| TransId::new(next.saturating_sub(1)))
    }

    /// Fails, once, if an append has failed and no ticket has reported that.
    pub(crate) fn ensure_failures_reported(&self) -> Result<(), Error> {
        match self.queue().unreported.take() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Leads the open round if it has no leader.
    fn lead_or_join(&self, queue: MutexGuard<'_, Queue>) {
        if queue.is_free() {
            self.lead(queue);
        } else {
            self.join(queue);
        }
    }

    /// Unlocks the queue, and wakes the gathering leader if all expected callers have arrived.
    fn join(&self, queue: MutexGuard<'_, Queue>) {
        let is_gathered = queue.is_gathered();
        drop(queue);
        if is_gathered {
            self.gathered.notify_one();
        }
    }

    /// Waits for the open round, which contains the entry. If the round has no leader, this thread leads it.
    fn wait_in_open_round(
        &self,
        mut queue: MutexGuard<'_, Queue>,
        queued: &QueuedEntry,
    ) -> Result<Level, Error> {
        queue.waiters.push(thread::current());
        self.lead_or_join(queue);

        let mut has_slept = false;
        loop {
            if let Some(outcome) = queued.round.outcome.get() {
                if has_slept {
                    self.wakes.record(self.clock.monotonic().saturating_sub(outcome.ended_at));
                }
                return outcome.result_for(queued.needed);
            }

            thread::park();
            has_slept = true;
            // If the round has no outcome yet, the previous leader has woken this thread to lead it.
            if queued.round.outcome.get().is_none() {
                let queue = self.queue();
                // The wake-up may also be spurious, while the round is in progress or just ending.
                if Arc::ptr_eq(&queue.round, &queued.round) {
                    self.lead_or_join(queue);
                }
            }
        }
    }

    /// Waits until all earlier entries have reached a durability level.
    pub(crate) fn flush(&self, level: Level) -> Result<(), Error> {
        if level < Level::Disk && !self.is_pending.load(Ordering::Acquire) {
            return self.ensure_open();
        }
        self.put_and_wait(Entry { level, ..Entry::default() }).map(drop)
    }

    /// Commits a position that holds back retention further than before (a new or rewound consumer), and waits until
    /// it is durable.
    pub(crate) fn hold_back(&self, entry: Entry<'_>) -> Result<(), Error> {
        self.queue().holding_back += 1;
        let result = self.put_and_wait(entry);
        self.queue().holding_back -= 1;
        result.map(drop)
    }

    /// Calls `read` with the positions and timelines as of the last completed round, normally without waiting.
    ///
    /// While a [`GroupCommit::hold_back`] is in progress, this waits for the current round. The caller may compute a
    /// trim point from the positions, and must not miss the lower one.
    pub(crate) fn with_positions<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Error> {
        let queue = self.queue();
        if queue.holding_back > 0 {
            drop(queue);
            return self.inspect_store(|store| read(store.state()));
        }
        let result = read(&queue.committed.state);
        drop(queue);
        self.ensure_open().map(|()| result)
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let counters = self.queue().metrics;
        counters.with_latencies(&self.syncs, &self.wakes)
    }

    /// Returns why the log was shut down; `None` while it is open.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.shutdown.get().cloned()
    }

    /// Returns the error of [`GroupCommit::failure`], if there is one.
    #[inline]
    pub(crate) fn ensure_open(&self) -> Result<(), Error> {
        match self.shutdown.get() {
            Some(why) => Err(why.clone()),
            None => Ok(()),
        }
    }

    /// Leads one round, and wakes the leader of the next one.
    fn lead(&self, queue: MutexGuard<'_, Queue>) {
        self.run_round(queue);
        self.wake_successor(self.queue());
    }

    /// Wakes whoever uses the store next: a caller that waits for exclusive access, or else a leader for the open
    /// round.
    fn wake_successor(&self, queue: MutexGuard<'_, Queue>) {
        if queue.store.is_none() {
            return;
        }
        if queue.exclusive_waiters > 0 {
            drop(queue);
            self.idle.notify_one();
            return;
        }

        let commit_thread = queue.commit_thread.as_ref().filter(|_| queue.has_tickets());
        let leader = queue.waiters.first().or(commit_thread).cloned();
        drop(queue);
        if let Some(leader) = leader {
            leader.unpark();
        }
        self.wake_admission_waiters();
    }

    /// Runs the open round: writes its batches, fsyncs them if any caller requested that, and wakes the waiters.
    fn run_round(&self, mut queue: MutexGuard<'_, Queue>) {
        queue = self.gather(queue);
        let Some(mut store) = queue.store.take() else { return };
        let tickets_need = queue.tickets_need;
        let TakenRound { batches, round, level, waiters } = queue.take();
        let failure = queue.failure.clone();
        drop(queue);

        let is_open = failure.is_none();
        let mut error = failure
            .or_else(|| self.resume(&mut store).and_then(|()| self.ensure_intact(&store, level)).err());
        let mut sync_latency = None;
        let first_before = store.state().first;
        let next_before = store.next();
        let mut highest_position = None;
        for mut batch in batches {
            if error.is_none() {
                error = store.write(&mut batch).err();
                highest_position = highest_position.max(batch.highest_position());
            }
            self.recycle_batch(batch, error.is_none());
        }

        // After a retryable error, such as a full disk, the batches before the failed one are still committed.
        let can_continue = error.as_ref().is_none_or(Error::is_retryable);
        if level == Level::Disk && can_continue {
            let began = self.clock.monotonic();
            error = store.sync().err().or(error);
            let took = self.clock.monotonic().saturating_sub(began);
            self.syncs.record(took);
            sync_latency = Some(took);
        } else if can_continue {
            store.publish();
        }

        // After any other error, no record of the round counts as committed.
        let committed_end = if error.as_ref().is_none_or(Error::is_retryable) { store.next() } else { 0 };
        if let Some(highest_position) = highest_position.filter(|_| error.is_none()) {
            // Consumers have advanced, so a size limit may trim files. After a retryable error, a later commit or
            // append does.
            error = store.trim_processed_files(highest_position).err().filter(|error| !error.is_retryable());
        }
        let has_news = store.next() != next_before || store.has_freed_quota(first_before);
        if is_open {
            // `tail` is written after the fsync, so that it never claims more than is durable.
            self.write_tail(&store.tail_after_round(), error.as_ref());
            // Jobs are queued before the store is put back, because closing the log waits first for the store and
            // then for the jobs.
            self.jobs.put(store.take_jobs());
        }
        let error = error.map(Error::poison);
        if let Some(error) = error.as_ref().filter(|error| error.is_fatal()) {
            self.shut_down(&mut store, error);
        }

        let mut queue = self.queue();
        if sync_latency.is_some() {
            queue.metrics.sync_waiters += waiters.len() as u64;
        }
        queue.delay.record(
            waiters.len(),
            store.next().saturating_sub(next_before),
            sync_latency.unwrap_or_default(),
        );
        queue.first = store.state().first;
        queue.store = Some(store);
        queue.committed.end_round();
        let failed_next_round = error.as_ref().map(|error| queue.fail(error, tickets_need > committed_end));
        queue.renumber();
        if self.is_pending.load(Ordering::Relaxed) {
            // Cleared only once the records are visible, because their producers expect to read their own writes.
            self.is_pending.store(!queue.is_empty(), Ordering::Release);
        }
        let is_shut_down = queue.failure.is_some();
        drop(queue);

        if is_shut_down {
            self.changed.end();
        }
        let failure_id = failed_next_round.as_ref().and_then(|failed| failed.failure_id);
        let outcome =
            Outcome { level, upto: committed_end, error, failure_id, ended_at: self.clock.monotonic() };
        if let Some(FailedRound { round, waiters, .. }) = failed_next_round {
            round.end(Outcome { upto: 0, ..outcome.clone() }, &waiters);
        }
        round.end(outcome, &waiters);
        if has_news {
            self.changed.notify_all();
        }
        self.wake_admission_waiters();
    }

    /// Checks before a commit that this writer still owns the log, and that no other program has changed its files.
    fn ensure_intact(&self, store: &Store, level: Level) -> Result<(), Error> {
        match store.ensure_intact(level)? {
            CheckLevel::Length => Ok(()),
            CheckLevel::Full => self.tail.ensure_intact(&store.tail()),
        }
    }

    /// Writes `tail` after a commit, unless the file may belong to another log by now.
    fn write_tail(&self, tail: &Tail, error: Option<&Error>) {
        if error.is_some_and(Error::is_ownership_lost) {
            self.tail.leave();
        } else {
            drop(self.tail.write(tail));
        }
    }

    /// Delays the commit briefly, until as many callers have arrived as in the last round.
    fn gather<'a>(&self, mut queue: MutexGuard<'a, Queue>) -> MutexGuard<'a, Queue> {
        let Some(delay_max) = queue.delay_max() else { return queue };
        queue.access = StoreAccess::Gathering;
        let must_keep_waiting = |queue: &mut Queue| !queue.is_gathered() && queue.failure.is_none();
        let waited = self.gathered.wait_timeout_while(queue, delay_max, must_keep_waiting);
        let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        queue.access = StoreAccess::Free;
        queue
    }

    /// Accounts for a batch that was written or has failed, and keeps its buffers for reuse.
    fn recycle_batch(&self, batch: PendingBatch, is_written: bool) {
        let mut queue = self.queue();
        if is_written {
            queue.metrics.records += batch.count();
            queue.metrics.bytes += batch.payload_bytes();
            queue.committed.note_written(batch.controls);
        }
        queue.bytes -= batch.pushed;
        if queue.spare.len() < BUFFERS_MAX && batch.buffer.capacity() <= BUFFER_BYTES_MAX {
            queue.spare.push((batch.buffer, batch.offsets));
        }
        drop(queue);
        self.wake_admission_waiters();
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
