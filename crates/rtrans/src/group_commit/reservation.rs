//! *Reservations*: exclusive access to the store between two rounds of the group commit. The *store* is the writer of
//! the log's files, which the leader of a round otherwise has. Trims, rollbacks, single metadata writes, suspending and
//! closing all reserve it.
//!
//! A *suspended* log has closed its file descriptors while it is idle, but keeps its lock. The file `tail` publishes
//! the writer's progress to other processes, and is updated after each piece of work.

use std::sync::PoisonError;

use super::GroupCommit;
use super::committed_positions::CommittedPositions;
use super::queue::{FailedRound, Queue, StoreAccess};
use super::round::Outcome;
use crate::error::Error;
use crate::options::Level;
use crate::store::Store;
use crate::sync::MutexGuard;
use crate::tail_file::Tail;

impl GroupCommit {
    /// Calls `work` with the store, after all earlier entries have been written. The next round fills meanwhile, so
    /// `work` must change neither the next id nor the fencing epoch.
    pub(crate) fn with_store<T>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.reserve(StoreAccess::Reserved, |store| self.work_on(store, work))
    }

    /// Like [`GroupCommit::with_store`], but no record is accepted until the work is done.
    pub(crate) fn without_appends<T>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.reserve(StoreAccess::Exclusive, |store| self.work_on(store, work))
    }

    /// Calls `read` with the store between two rounds, under the queue's lock. It must do no I/O.
    ///
    /// # Errors
    /// If the log is shut down. The store's state may then never have been durable, or another writer may have
    /// changed it.
    pub(crate) fn inspect_store<T>(&self, read: impl FnOnce(&mut Store) -> T) -> Result<T, Error> {
        let result = self.inspect_closed_store(read);
        self.ensure_open().and(result.ok_or(Error::Closed))
    }

    /// Like [`GroupCommit::inspect_store`], but also works after the log was shut down.
    pub(crate) fn inspect_closed_store<T>(&self, read: impl FnOnce(&mut Store) -> T) -> Option<T> {
        let mut queue = self.wait_for_store();
        queue.exclusive_waiters -= 1;
        let result = queue.store.as_mut().map(read);
        self.wake_successor(queue);
        result
    }

    /// Makes everything durable, and releases all file descriptors and buffers. The next write reacquires them.
    pub(crate) fn suspend(&self) -> Result<(), Error> {
        let result = self.reserve(StoreAccess::Reserved, |store| {
            self.ensure_open()?;
            if !store.ownership().is_suspended {
                self.work_on(store, Store::finish)?;
            }
            if store.ownership().can_suspend() {
                self.close_files(store);
                store.ownership().suspend();
            }
            Ok(())
        });
        self.free_buffers();
        result.map_err(Error::poison)
    }

    pub(crate) fn free_buffers(&self) {
        self.queue().free_buffers();
    }

    /// Reopens the lock and the files if the log is suspended. The check before each write then detects whether they
    /// were changed meanwhile. After a retryable error the log stays suspended.
    pub(super) fn resume(&self, store: &mut Store) -> Result<(), Error> {
        if store.ownership().is_suspended {
            store.ownership().resume()?;
            store.open_files()?;
            self.tail.resume()?;
            store.ownership().is_suspended = false;
        }
        Ok(())
    }

    /// Rejects new entries, and makes the queued ones durable. Shuts down the log and its threads, even if that fails.
    pub(crate) fn close(&self) -> Result<(), Error> {
        self.queue().is_closing = true;
        let finished = self.reserve(StoreAccess::Exclusive, |store| {
            let finished = self.finish(store).map_err(Error::poison);
            let failure = finished.as_ref().err().filter(|error| error.is_fatal());
            self.shut_down(store, failure.unwrap_or(&Error::Closed));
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
            Err(Error::NoHandles(_)) if store.ownership().is_suspended => return Ok(()),
            finished => finished?,
        }
        drop(self.tail.write_durably(&Tail { is_clean: true, ..store.tail() }));
        Ok(())
    }

    /// Shuts the log down, unless it already is: closes the files, and unlocks the consumer names and the directory.
    /// Nothing is written afterwards, and every call returns `why`.
    pub(super) fn shut_down(&self, store: &mut Store, why: &Error) {
        if self.shutdown.get().is_some() {
            return;
        }
        self.close_files(store);
        // The locks on consumer names are released first, so that the next owner of the directory finds them free.
        self.names.close();
        store.ownership().prepare_release();
        self.shutdown.end(why, || store.ownership().release());
    }

    fn close_files(&self, store: &mut Store) {
        self.jobs.finish();
        self.tail.suspend();
        store.close_files();
    }

    /// Checks that the log is intact, runs `work`, and updates `tail` before any later write.
    fn work_on<T>(
        &self,
        store: &mut Store,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.ensure_open()?;
        self.resume(store)?;
        let result = self.ensure_intact(store, Level::Os).and_then(|()| work(store));
        self.write_tail(&store.tail(), result.as_ref().err());
        self.jobs.put(store.take_jobs());
        // `work` has several steps, and may have run out of file descriptors halfway. `NoHandles` would wrongly
        // promise that the log is unchanged.
        result.map_err(|error| match error {
            Error::NoHandles(error) => Error::Io(error),
            other => other,
        })
    }

    /// Commits the open round, and calls `work` with exclusive access to the store. A fatal error of `work` shuts the
    /// log down.
    fn reserve<T>(
        &self,
        access: StoreAccess,
        work: impl FnOnce(&mut Store) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut queue = self.wait_for_store();
        queue.access = access;
        if !queue.is_idle() {
            self.run_round(queue);
            queue = self.queue();
        }

        let mut store = queue.store.take().expect("nobody else takes a store that is reserved");
        drop(queue);
        let first_before = store.state().first;
        let next_before = store.next();
        let result = work(&mut store);
        let has_news = store.next() != next_before || store.has_freed_quota(first_before);
        if let Some(error) = result.as_ref().err().map(|error| error.clone().poison()).filter(Error::is_fatal)
        {
            self.shut_down(&mut store, &error);
        }

        let committed = CommittedPositions::of(store.state());
        let failure = self.failure();
        let mut queue = self.queue();
        queue.epoch = store.state().epoch;
        queue.first = store.state().first;
        queue.store = Some(store);
        queue.committed = committed;
        queue.failure = failure;
        // If the log was shut down, the entries that were queued during the work fail too.
        let failed_round = queue.failure.clone().map(|error| (queue.fail(&error, false), error));
        queue.renumber();
        queue.renew_quota();
        queue.access = StoreAccess::Free;
        queue.exclusive_waiters -= 1;
        self.wake_successor(queue);

        if let Some((FailedRound { round, waiters, failure_id }, error)) = failed_round {
            self.changed.end();
            let ended_at = self.clock.monotonic();
            round.end(
                Outcome { level: Level::Os, upto: 0, error: Some(error), failure_id, ended_at },
                &waiters,
            );
        } else if has_news {
            self.changed.notify_all();
        }
        self.wake_admission_waiters();
        result
    }

    /// Waits until the store is available, with priority over the next round. The caller must decrement
    /// `exclusive_waiters`.
    fn wait_for_store(&self) -> MutexGuard<'_, Queue> {
        let mut queue = self.queue();
        queue.exclusive_waiters += 1;
        while !queue.is_store_available() {
            queue = self.idle.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        queue
    }
}
