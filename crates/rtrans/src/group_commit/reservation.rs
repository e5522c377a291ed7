//! Exclusive access to the store between two rounds: for trims, single controls, rollbacks, suspending and closing.

use std::sync::PoisonError;

use super::Commit;
use super::queue::{FailedRound, Queue, Turn};
use super::round::Outcome;
use super::settled::Settled;
use crate::error::Error;
use crate::options::Level;
use crate::store::Store;
use crate::sync::MutexGuard;
use crate::tail_page::Tail;

impl Commit {
    /// Calls `work` with the store, after all earlier entries have been written. The next round fills meanwhile, so
    /// `work` must change neither the next id nor the epoch.
    pub(crate) fn with_store<T>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.reserve(Turn::Reserved, |store| self.work_on(store, work))
    }

    /// Like [`Commit::with_store`], but no record is accepted until the work is done.
    pub(crate) fn without_appends<T>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.reserve(Turn::Exclusive, |store| self.work_on(store, work))
    }

    /// Calls `read` with the store between two rounds, under the queue's lock.
    ///
    /// # Errors
    /// If the log is shut down. The store's state may then never have been durable, or another writer may have
    /// changed it.
    pub(crate) fn ask<T>(&self, question: impl FnOnce(&Store) -> T) -> Result<T, Error> {
        let mut queue = self.wait_for_store();
        queue.exclusive_waiters -= 1;
        let answer = queue.store.as_ref().map(question);
        self.hand_over(queue);
        self.expect_open().and(answer.ok_or(Error::Closed))
    }

    /// Makes everything durable, and releases all file descriptors and buffers. The next write reacquires them.
    pub(crate) fn rest(&self) -> Result<(), Error> {
        let rested = self.reserve(Turn::Reserved, |store| {
            self.expect_open()?;
            if !store.ownership().is_resting {
                self.work_on(store, Store::finish)?;
            }
            if store.ownership().can_rest() {
                self.close_files(store);
                store.ownership().rest();
            }
            Ok(())
        });
        self.free_buffers();
        rested.map_err(Error::poison)
    }

    pub(crate) fn free_buffers(&self) {
        self.queue().free_buffers();
    }

    /// Reopens the lock and the files if the log is suspended. The check before each write then detects whether they
    /// were changed meanwhile. After a retryable error the log stays suspended.
    pub(super) fn wake(&self, store: &mut Store) -> Result<(), Error> {
        if store.ownership().is_resting {
            store.ownership().wake()?;
            store.open_files()?;
            self.tail.wake()?;
            store.ownership().is_resting = false;
        }
        Ok(())
    }

    /// Rejects new entries, and makes the queued ones durable. Shuts down the log and its threads, even if that fails.
    pub(crate) fn close(&self) -> Result<(), Error> {
        self.queue().is_closing = true;
        let finished = self.reserve(Turn::Exclusive, |store| {
            let finished = self.finish(store).map_err(Error::poison);
            let failure = finished.as_ref().err().filter(|error| error.ends_writing());
            self.end(store, failure.unwrap_or(&Error::Closed));
            if let Store::Format2(writer) = store {
                writer.close_last_file();
            }
            finished
        });
        self.end_thread();
        self.queue().free_buffers();
        finished
    }

    /// Makes everything durable, and marks a clean shutdown in `tail`. Without that mark, the next recovery takes
    /// longer but has the same result.
    fn finish(&self, store: &mut Store) -> Result<(), Error> {
        match self.work_on(store, Store::finish) {
            // The log is still suspended, so everything is durable.
            Err(Error::NoHandles(_)) if store.ownership().is_resting => return Ok(()),
            finished => finished?,
        }
        drop(self.tail.write_durably(&Tail { is_clean: true, ..store.tail() }));
        Ok(())
    }

    /// Shuts the log down, unless it already is: closes the files, and unlocks the consumer names and the directory.
    /// Nothing is written afterwards, and every call returns `why`.
    pub(super) fn end(&self, store: &mut Store, why: &Error) {
        if self.ending.get().is_some() {
            return;
        }
        self.close_files(store);
        // The names are released first, so that the next owner of the directory finds them free.
        self.names.close();
        store.ownership().prepare_release();
        self.ending.end(why, || store.ownership().release());
    }

    fn close_files(&self, store: &mut Store) {
        self.jobs.finish();
        self.tail.rest();
        store.close_files();
    }

    /// Checks that the log is intact, runs `work`, and updates `tail` before any later write.
    fn work_on<T>(
        &self,
        store: &mut Store,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.expect_open()?;
        self.wake(store)?;
        let done = self.expect_intact(store, Level::Os).and_then(|()| work(store));
        self.write_tail(&store.tail(), done.as_ref().err());
        self.jobs.put(store.take_jobs());
        // `work` has several steps, and may have run out of file descriptors halfway. `NoHandles` would wrongly
        // promise that the log is unchanged.
        done.map_err(|error| match error {
            Error::NoHandles(error) => Error::Io(error),
            other => other,
        })
    }

    /// Commits the open round, and calls `work` with exclusive access to the store. A fatal error of `work` shuts the
    /// log down.
    fn reserve<T>(&self, turn: Turn, work: impl FnOnce(&mut Store) -> Result<T, Error>) -> Result<T, Error> {
        let mut queue = self.wait_for_store();
        queue.turn = turn;
        if !queue.is_idle() {
            self.round(queue);
            queue = self.queue();
        }

        let mut store = queue.store.take().expect("nobody else takes a store that is reserved");
        drop(queue);
        let before = store.next();
        let done = work(&mut store);
        let has_moved = store.next() != before;
        if let Some(error) =
            done.as_ref().err().map(|error| error.clone().poison()).filter(Error::ends_writing)
        {
            self.end(&mut store, &error);
        }

        let settled = Settled::of(store.state());
        let failure = self.failure();
        let mut queue = self.queue();
        queue.epoch = store.state().epoch;
        queue.first = store.state().first;
        queue.store = Some(store);
        queue.settled = settled;
        queue.failure = failure;
        // If the log was shut down, the entries that were queued during the work fail too.
        let failed = queue.failure.clone().map(|error| (queue.fail(&error, false), error));
        queue.renumber();
        queue.turn = Turn::Free;
        queue.exclusive_waiters -= 1;
        self.hand_over(queue);

        if let Some((FailedRound { round, waiters, claim }, error)) = failed {
            self.moved.end();
            let ended_at = self.clock.monotonic();
            round.end(Outcome { level: Level::Os, upto: 0, error: Some(error), claim, ended_at }, &waiters);
        } else if has_moved {
            self.moved.notify_all();
        }
        self.wake_room_waiters();
        done
    }

    /// Waits until the store is available, with priority over the next round. The caller must decrement
    /// `exclusive_waiters`.
    fn wait_for_store(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue();
        queue.exclusive_waiters += 1;
        while !queue.is_at_rest() {
            queue = self.idle.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        queue
    }
}
