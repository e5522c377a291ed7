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
//! The queue has the only lock. A round writes, syncs and wakes without it. Only `inspect` calls other code
//! under the lock, and a log that is closed syncs `tail` that way.

mod queue;
mod round;
mod unclaimed;

use std::sync::{Arc, PoisonError};

use host::Clock;

use crate::error::Error;
use crate::format2::pool::BackgroundJobs;
use crate::frame::Outgoing;
pub(crate) use crate::group_commit::queue::{Entry, Queued};
use crate::group_commit::queue::{Queue, Turn};
use crate::group_commit::round::{Outcome, Signal};
use crate::ids::TransId;
use crate::metrics::{Metrics, Times};
use crate::options::{Level, Options, WhenFull};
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
    queue: Mutex<Queue>,
    /// Room has become free.
    room: Condvar,
    /// How many callers wait for that. It changes under the queue's lock, so that a thread that makes room sees all of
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
}

impl Commit {
    pub(crate) fn new(
        store: Store,
        options: Options,
        clock: &Clock,
        tail: TailPage,
        jobs: BackgroundJobs,
    ) -> Commit {
        Commit {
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
        }
    }

    /// Puts an entry into the open round, and waits until it has reached its level.
    pub(crate) fn put_and_wait(&self, entry: Entry<'_>) -> Result<(Queued, Level), Error> {
        let mut queue = self.admit(&entry)?;
        let queued = queue.push(&entry, &self.options);
        let level = self.wait_in(queue, &queued)?;
        Ok((queued, level))
    }

    /// Puts an entry into the open round, and returns at once.
    pub(crate) fn put(&self, entry: Entry<'_>) -> Result<Queued, Error> {
        let mut queue = self.admit(&entry)?;
        let queued = queue.push(&entry, &self.options);
        queue.tickets_need = queue.tickets_need.max(queued.needed);
        // It is set and cleared under the lock.
        if !self.is_pending.load(Ordering::Relaxed) {
            self.is_pending.store(true, Ordering::Release);
        }
        // A leader that is at work chooses the next one itself.
        let is_free = queue.is_free();
        match &queue.commit_thread {
            Some(commit_thread) if is_free => {
                let commit_thread = commit_thread.clone();
                drop(queue);
                commit_thread.unpark();
            }
            None if is_free && !queue.full.is_empty() => self.lead(queue),
            _ => self.join(queue),
        }
        Ok(queued)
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
        let synced = self.put_and_wait(Entry { level: Level::Disk, ..Entry::default() });
        let all_written = self.expect_claimed();
        let (queued, _) = synced?;
        all_written.map(|()| TransId::new(queued.next.saturating_sub(1)))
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
                self.lead_or_join(self.queue());
            }
        }
    }

    /// Waits until everything that was put in so far has reached a level.
    pub(crate) fn flush(&self, level: Level) -> Result<(), Error> {
        if level < Level::Disk && (!self.is_pending.load(Ordering::Acquire) || self.failure().is_some()) {
            return Ok(());
        }
        self.put_and_wait(Entry { level, ..Entry::default() }).map(|_| ())
    }

    /// Calls `work` with the store, after everything that was put in before has been written, and before another entry is
    /// accepted.
    pub(crate) fn with_store<T>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut queue = self.wait_for_rest();
        queue.turn = Turn::Exclusive;
        if !queue.is_idle() {
            self.round(queue);
            queue = self.queue();
        }
        let mut has_moved = false;
        let done = match (queue.failure.clone(), queue.store.take()) {
            (None, Some(mut store)) => {
                drop(queue);
                let before = store.next();
                let done = self.expect_intact(&store, Level::Os).and_then(|()| work(&mut store));
                has_moved = store.next() != before;
                let jobs = store.take_jobs();
                // The tail shows this work before any later write.
                self.write_tail(&store.tail(), done.as_ref().err());
                self.jobs.put(jobs);
                queue = self.queue();
                (queue.epoch, queue.first) = (store.state().epoch, store.state().first);
                queue.store = Some(store);
                done
            }
            (failure, store) => {
                queue.store = store;
                Err(failure.unwrap_or(Error::Closed))
            }
        };
        // The work has several steps. A step that got no file handle may leave the earlier ones done, so the error
        // must not look like the harmless one of an append, after which the log is as before.
        let done = done.map_err(|error| match error {
            Error::NoHandles(error) => Error::Io(error),
            other => other,
        });
        if let Some(error) =
            done.as_ref().err().map(|error| error.clone().poison()).filter(Error::ends_writing)
        {
            queue.failure.get_or_insert(error);
        }
        queue.renumber();
        queue.turn = Turn::Free;
        queue.exclusive_waiters -= 1;
        self.hand_over(queue);
        if has_moved {
            self.moved.notify_all();
        }
        self.wake_room_waiters();
        done
    }

    /// Calls `inspect` with the store between two rounds, also after a failure.
    pub(crate) fn inspect<T>(&self, inspect: impl FnOnce(&Store) -> T) -> Result<T, Error> {
        let mut queue = self.wait_for_rest();
        queue.exclusive_waiters -= 1;
        let inspected = queue.store.as_ref().map(inspect);
        self.hand_over(queue);
        inspected.ok_or(Error::Closed)
    }

    /// Makes everything durable and closes the queue, in one step: otherwise a record could be acknowledged after the
    /// mark of a clean end was made.
    pub(crate) fn finish(&self) -> Result<(), Error> {
        self.with_store(|store| {
            store.finish()?;
            self.queue().failure.get_or_insert(Error::Closed);
            Ok(())
        })
    }

    /// Accepts nothing from now on, and ends the log's threads.
    pub(crate) fn close(&self) {
        let mut queue = self.queue();
        queue.failure.get_or_insert(Error::Closed);
        queue.is_closed = true;
        let commit_thread = queue.commit_thread.take();
        drop(queue);
        if let Some(commit_thread) = commit_thread {
            commit_thread.unpark();
        }
        self.tail.leave();
        self.jobs.stop();
        self.moved.end();
    }

    /// Notes in `tail` that the log was closed and ends here.
    pub(crate) fn write_clean_end(&self) {
        // Without the note the next start takes longer, and finds the same.
        drop(self.inspect(|store| self.tail.write_durably(&Tail { is_clean: true, ..store.tail() })));
    }

    pub(crate) fn metrics(&self) -> Metrics {
        let counted = self.queue().metrics;
        counted.with_times(&self.syncs, &self.wakes)
    }

    /// Returns why the log accepts nothing any more; `None` while it does.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.queue().failure.clone()
    }

    /// Waits until no round is under way, before the next one begins. The caller counts itself out again.
    fn wait_for_rest(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue();
        queue.exclusive_waiters += 1;
        while !queue.is_at_rest() {
            queue = self.idle.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        queue
    }

    /// Wakes the callers that wait for room.
    fn wake_room_waiters(&self) {
        if self.room_waiters.load(Ordering::Relaxed) > 0 {
            self.room.notify_all();
        }
    }

    /// Locks the queue when there is room for the entry, and checks the entry's conditions.
    fn admit(&self, entry: &Entry<'_>) -> Result<MutexGuard<'_, Queue>, Error> {
        let len: usize = entry.records.iter().map(|record| Outgoing::bytes_of(record.payload.len())).sum();
        let mut queue = self.queue();
        loop {
            if let Some(failure) = &queue.failure {
                return Err(failure.clone());
            }
            let is_reserved = queue.turn == Turn::Exclusive;
            let bytes_max = self.options.in_flight_bytes_max;
            // An entry that is larger than the limit is accepted when nothing else is in flight.
            let has_room = queue.bytes == 0 || queue.bytes.saturating_add(len) <= bytes_max;
            if has_room && !is_reserved {
                break;
            }
            if !is_reserved && self.options.when_full == WhenFull::Refuse {
                return Err(Error::Full { in_flight_bytes_max: bytes_max as u64 });
            }
            if queue.is_free() && queue.commit_thread.is_none() {
                self.lead(queue);
                queue = self.queue();
            } else {
                self.room_waiters.fetch_add(1, Ordering::Relaxed);
                queue = self.room.wait(queue).unwrap_or_else(PoisonError::into_inner);
                self.room_waiters.fetch_sub(1, Ordering::Relaxed);
            }
        }
        if entry.epoch.is_some_and(|epoch| epoch < queue.epoch) {
            return Err(Error::Fenced { epoch: queue.epoch });
        }
        if let Some(expected) = entry.expect_last {
            queue.expect_last(expected)?;
        }
        Ok(queue)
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
        let mut error = failure.or_else(|| self.expect_intact(&store, level).err());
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
        // After the sync, so that the tail never promises too much.
        self.write_tail(&store.tail_after_round(), error.as_ref());
        // Before the store is returned: a caller that closes the log waits for the store, and then ends the jobs.
        self.jobs.put(store.take_jobs());
        let error = error.map(Error::poison);
        let mut queue = self.queue();
        queue.metrics.sync_waiters += synced.map_or(0, |_| waiters.len() as u64);
        queue.delay.note(waiters.len(), store.next().saturating_sub(before), synced.unwrap_or_default());
        queue.store = Some(store);
        let later = error.as_ref().map(|error| queue.fail(error, tickets_need > upto));
        queue.renumber();
        if self.is_pending.load(Ordering::Relaxed) {
            // Cleared only when the records can be read: the callers that put them in look for them.
            self.is_pending.store(!queue.is_empty(), Ordering::Release);
        }
        drop(queue);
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

    /// Leads the rounds of tickets in this thread, until the log is closed.
    pub(crate) fn serve(&self) {
        let scheduling = self.options.scheduling.apply_here();
        loop {
            let mut queue = self.queue();
            queue.metrics.scheduling = scheduling;
            if queue.is_closed {
                return;
            }
            if queue.has_tickets() && queue.is_free() {
                self.lead(queue);
                continue;
            }
            queue.commit_thread.get_or_insert_with(thread::current);
            drop(queue);
            thread::park();
        }
    }
}
