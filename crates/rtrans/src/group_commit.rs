//! The group commit: many callers put records into one buffer, and one of them writes and syncs it for all.
//!
//! A round is one such buffer. It goes through four states:
//!
//! 1. *Open*: callers add their records to the queue, and wait.
//! 2. *Gathering*: a caller that finds no leader becomes the leader. It waits for a part of the time of a sync, until as
//!    many callers have come as last time.
//! 3. *Under way*: the leader takes the records and the store out of the queue, writes and syncs. Only then do
//!    readers get the records. Other callers fill the next round meanwhile.
//! 4. *Ended*: the leader returns the store, and wakes everybody who waits for the round. It also wakes one of those who
//!    wait for the next round, to lead that. If only tickets wait, the log's own thread leads.
//!
//! The queue has the only lock. A round writes, syncs and wakes without it, so that a future may take it.
//!
//! | Where | What |
//! |---|---|
//! | [`admission`] | how an entry gets into the open round, and waits for room |
//! | [`reservation`] | work that needs the store for itself: trims, rollbacks, resting, closing |
//! | [`own_thread`] | the thread that leads the rounds of tickets, for as long as there are some |
//! | [`ending`] | why the log has ended, which all calls return from then on |
//! | [`settled`] | the positions of consumers, for callers that must not wait for a round |

mod admission;
mod ending;
mod own_thread;
mod queue;
mod reservation;
mod round;
mod settled;
mod unclaimed;

use std::sync::{Arc, PoisonError, Weak};

use host::Clock;

use crate::control::LogState;
use crate::error::Error;
use crate::format2::jobs::BackgroundJobs;
use crate::frame::Outgoing;
use crate::group_commit::ending::Ending;
pub(crate) use crate::group_commit::queue::{Entry, Queued};
use crate::group_commit::queue::{Queue, Turn};
use crate::group_commit::round::{Outcome, Signal};
use crate::ids::TransId;
use crate::metrics::{Metrics, Times};
use crate::name_locks::NameLocks;
use crate::options::{Level, Options};
use crate::store::Store;
use crate::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use crate::sync::{Condvar, Mutex, MutexGuard, thread};
use crate::tail_page::{Tail, TailPage};
use crate::witness::Scrutiny;

/// Buffers that are kept to be filled again.
const BUFFERS_MAX: usize = 32;

/// A buffer that has grown beyond this is not kept.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The group commit of one log.
#[derive(Debug)]
pub(crate) struct Commit {
    /// This one itself, for its thread.
    this: Weak<Commit>,
    queue: Mutex<Queue>,
    /// Room has become free.
    room: Condvar,
    /// How many threads and futures wait for that. It changes under the queue's lock, so that a thread that makes room sees all of
    /// them. Without it each round would pay for a system call that wakes nobody.
    room_waiters: AtomicUsize,
    /// As many callers have come as the gathering leader waits for.
    gathered: Condvar,
    /// No round is under way, and a caller wants the store for itself.
    idle: Condvar,
    /// Some records of tickets are not readable yet. Readers have them committed first.
    is_pending: AtomicBool,
    pub(crate) options: Options,
    pub(crate) clock: Clock,
    tail: TailPage,
    jobs: BackgroundJobs,
    syncs: Times,
    /// Callers that were woken by the end of their round.
    wakes: Times,
    /// Wakes followers after each round that had records.
    pub(crate) moved: Signal,
    pub(crate) ending: Ending,
    /// The names of the log's consumers, which are given up with its directory.
    pub(crate) names: Arc<NameLocks>,
}

impl Commit {
    pub(crate) fn new(
        store: Store,
        options: Options,
        clock: &Clock,
        tail: TailPage,
        jobs: BackgroundJobs,
    ) -> Arc<Commit> {
        Arc::new_cyclic(|this| Commit {
            this: Weak::clone(this),
            queue: Mutex::new(Queue::new(store)),
            room: Condvar::new(),
            room_waiters: AtomicUsize::new(0),
            gathered: Condvar::new(),
            idle: Condvar::new(),
            is_pending: AtomicBool::new(false),
            options,
            clock: clock.clone(),
            tail,
            jobs,
            syncs: Times::default(),
            wakes: Times::default(),
            moved: Signal::default(),
            ending: Ending::default(),
            names: Arc::default(),
        })
    }

    /// Waits for the round of an entry.
    pub(crate) fn wait_for(&self, queued: &Queued) -> Result<Level, Error> {
        if let Some(outcome) = queued.round.outcome.get() {
            return outcome.of(queued.needed);
        }
        let queue = self.queue();
        if !Arc::ptr_eq(&queue.round, &queued.round) {
            // The round is under way, and its leader wakes only the waiters that it took along.
            drop(queue);
            return queued.round.wait().of(queued.needed);
        }
        self.wait_in(queue, queued)
    }

    /// Waits for the round of a ticket. Its caller learns of a failure here, so no later sync has to report it.
    pub(crate) fn claim(&self, queued: &Queued) -> Result<Level, Error> {
        self.wait_for(queued).inspect_err(|_| {
            if let Some(number) = queued.round.outcome.get().and_then(|outcome| outcome.claim) {
                self.queue().unclaimed.claim(number);
            }
        })
    }

    /// Makes everything durable that was put in so far, and returns the last record of it. A failure that no ticket
    /// has claimed is returned instead, once.
    pub(crate) fn sync(&self) -> Result<Option<TransId>, Error> {
        self.after_sync(self.put_and_wait(Entry::default()).map(|(queued, _)| queued))
    }

    /// Returns the result of a sync, from that of its empty entry.
    pub(crate) fn after_sync(&self, synced: Result<Queued, Error>) -> Result<Option<TransId>, Error> {
        let all_written = self.expect_claimed();
        let next = synced?.next;
        all_written.map(|()| TransId::new(next.saturating_sub(1)))
    }

    /// Returns a failure that no ticket has claimed, once.
    pub(crate) fn expect_claimed(&self) -> Result<(), Error> {
        self.queue().unclaimed.take().map_or(Ok(()), Err)
    }

    /// Leads the open round if it has no leader.
    fn lead_or_join(&self, queue: MutexGuard<'_, Queue>) {
        if queue.is_free() {
            self.lead(queue);
        } else {
            self.join(queue);
        }
    }

    /// Wakes the gathering leader if all callers have come.
    fn join(&self, queue: MutexGuard<'_, Queue>) {
        let is_gathered = queue.is_gathered();
        drop(queue);
        if is_gathered {
            self.gathered.notify_one();
        }
    }

    /// Waits for the open round, which has the entry. If it has no leader, this thread leads it.
    fn wait_in(&self, mut queue: MutexGuard<'_, Queue>, queued: &Queued) -> Result<Level, Error> {
        queue.waiters.push(thread::current());
        self.lead_or_join(queue);
        let mut has_slept = false;
        loop {
            if let Some(outcome) = queued.round.outcome.get() {
                if has_slept {
                    self.wakes.note(self.clock.monotonic().saturating_sub(outcome.ended_at));
                }
                return outcome.of(queued.needed);
            }
            thread::park();
            has_slept = true;
            // Without an outcome, the last leader has woken this thread to lead the round.
            if queued.round.outcome.get().is_none() {
                let queue = self.queue();
                // A thread may also wake for no reason, while its round is under way or just ending.
                if Arc::ptr_eq(&queue.round, &queued.round) {
                    self.lead_or_join(queue);
                }
            }
        }
    }

    /// Waits until everything that was put in so far has reached a level.
    pub(crate) fn flush(&self, level: Level) -> Result<(), Error> {
        if level < Level::Disk && !self.is_pending.load(Ordering::Acquire) {
            return self.expect_open();
        }
        self.put_and_wait(Entry { level, ..Entry::default() }).map(drop)
    }

    /// Puts in a position that makes trims keep more than before, and waits until it is durable.
    pub(crate) fn hold_back(&self, entry: Entry<'_>) -> Result<(), Error> {
        self.queue().holding_back += 1;
        let done = self.put_and_wait(entry);
        self.queue().holding_back -= 1;
        done.map(drop)
    }

    /// Calls `read` with the positions and the timelines after the last round. It waits for the round under way only
    /// during [`Commit::hold_back`], because its caller may choose a trim by them.
    pub(crate) fn with_positions<T>(&self, read: impl FnOnce(&LogState) -> T) -> Result<T, Error> {
        let queue = self.queue();
        if queue.holding_back > 0 {
            drop(queue);
            return self.ask(|store| read(store.state()));
        }
        let answer = read(&queue.settled.state);
        drop(queue);
        self.expect_open().map(|()| answer)
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let counted = self.queue().metrics;
        counted.with_times(&self.syncs, &self.wakes)
    }

    /// Returns why the log accepts nothing any more; `None` while it does.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.ending.get().cloned()
    }

    /// Returns the error of [`Commit::failure`], if there is one.
    #[inline]
    pub(crate) fn expect_open(&self) -> Result<(), Error> {
        self.ending.get().map_or(Ok(()), |why| Err(why.clone()))
    }

    /// Leads one round, and wakes the leader of the next one.
    fn lead(&self, queue: MutexGuard<'_, Queue>) {
        self.round(queue);
        self.hand_over(self.queue());
    }

    /// Wakes a leader for the open round, if there is anything in it.
    fn hand_over(&self, queue: MutexGuard<'_, Queue>) {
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
        self.wake_room_waiters();
    }

    /// Writes the open round, and syncs it if a caller asked for that.
    fn round(&self, mut queue: MutexGuard<'_, Queue>) {
        queue = self.gather(queue);
        let Some(mut store) = queue.store.take() else { return };
        let tickets_need = queue.tickets_need;
        let (outgoing, round, level, waiters) = queue.take();
        let failure = queue.failure.clone();
        drop(queue);
        let is_open = failure.is_none();
        let mut error =
            failure.or_else(|| self.wake(&mut store).and_then(|()| self.expect_intact(&store, level)).err());
        let mut synced = None;
        let before = store.next();
        for mut batch in outgoing {
            if error.is_none() {
                error = store.write(&mut batch).err();
            }
            self.give_back(batch, error.is_none());
        }
        let is_clean = error.as_ref().is_none_or(Error::is_harmless);
        if level == Level::Disk && is_clean {
            let began = self.clock.monotonic();
            error = store.sync().err().or(error);
            let took = self.clock.monotonic().saturating_sub(began);
            self.syncs.note(took);
            synced = Some(took);
        } else if is_clean {
            store.publish();
        }
        let upto = if error.as_ref().is_none_or(Error::is_harmless) { store.next() } else { 0 };
        let has_moved = store.next() != before;
        if is_open {
            // After the sync, so that the tail never promises too much.
            self.write_tail(&store.tail_after_round(), error.as_ref());
            // Before the store is returned: a caller that closes the log waits for the store, and then for the jobs.
            self.jobs.put(store.take_jobs());
        }
        let error = error.map(Error::poison);
        if let Some(error) = error.as_ref().filter(|error| error.ends_writing()) {
            self.end(&mut store, error);
        }
        let mut queue = self.queue();
        queue.metrics.sync_waiters += synced.map_or(0, |_| waiters.len() as u64);
        queue.delay.note(waiters.len(), store.next().saturating_sub(before), synced.unwrap_or_default());
        queue.store = Some(store);
        queue.settled.end_round();
        let later = error.as_ref().map(|error| queue.fail(error, tickets_need > upto));
        queue.renumber();
        if self.is_pending.load(Ordering::Relaxed) {
            // Cleared only when the records can be read: the callers that put them in look for them.
            self.is_pending.store(!queue.is_empty(), Ordering::Release);
        }
        let has_ended = queue.failure.is_some();
        drop(queue);
        if has_ended {
            self.moved.end();
        }
        let claim = later.as_ref().and_then(|(_, _, claim)| *claim);
        let outcome = Outcome { level, upto, error, claim, ended_at: self.clock.monotonic() };
        if let Some((round, waiters, _)) = later {
            round.end(Outcome { upto: 0, ..outcome.clone() }, &waiters);
        }
        round.end(outcome, &waiters);
        if has_moved {
            self.moved.notify_all();
        }
        self.wake_room_waiters();
    }

    /// Checks before a commit that readers will find its records.
    fn expect_intact(&self, store: &Store, level: Level) -> Result<(), Error> {
        match store.expect_intact(level)? {
            Scrutiny::Length => Ok(()),
            Scrutiny::Whole => self.tail.expect_intact(&store.tail()),
        }
    }

    /// Writes `tail` after a commit, unless the file may belong to another log by now.
    fn write_tail(&self, tail: &Tail, error: Option<&Error>) {
        if error.is_some_and(Error::is_loss_of_log) {
            self.tail.leave();
        } else {
            drop(self.tail.write(tail));
        }
    }

    /// Waits a little, until as many callers have come as in the last round.
    fn gather<'a>(&self, mut queue: MutexGuard<'a, Queue>) -> MutexGuard<'a, Queue> {
        let Some(delay_max) = queue.delay_max() else { return queue };
        queue.turn = Turn::Gathering;
        let is_few = |queue: &mut Queue| !queue.is_gathered() && queue.failure.is_none();
        let waited = self.gathered.wait_timeout_while(queue, delay_max, is_few);
        let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        queue.turn = Turn::Free;
        queue
    }

    /// Returns a buffer to the queue, to be filled again. Its records were appended if they found room.
    fn give_back(&self, batch: Outgoing, is_written: bool) {
        let mut queue = self.queue();
        if is_written {
            queue.metrics.records += batch.count();
            queue.metrics.bytes += batch.payload_bytes();
            queue.settled.note_written(batch.controls);
        }
        queue.bytes -= batch.pushed;
        if queue.spare.len() < BUFFERS_MAX && batch.buffer.capacity() <= BUFFER_BYTES_MAX {
            queue.spare.push((batch.buffer, batch.offsets));
        }
        drop(queue);
        self.wake_room_waiters();
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
