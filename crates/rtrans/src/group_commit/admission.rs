//! Admission, the first step of the group commit: adds an *entry* (one caller's records and metadata) to the *open
//! round*, which is written next. The caller waits while the queue is full (backpressure), and during work that may
//! change the next id, such as a rollback.
//!
//! A round is written by its *leader*, normally a caller that waits for it. The caller of a *ticket* (an asynchronous
//! append) does not wait, so its admission must also find a leader.

#[cfg(feature = "async")]
use std::sync::Arc;
use std::sync::PoisonError;
#[cfg(feature = "async")]
use std::task::{Poll, Waker};

use super::GroupCommit;
use super::queue::{Admission, Entry, Queue, QueuedEntry};
#[cfg(feature = "async")]
use super::round::WAKERS_MAX;
use crate::error::Error;
use crate::options::{Level, Threads};
#[cfg(feature = "async")]
use crate::size_limit::FileSpace;
use crate::sync::MutexGuard;
use crate::sync::atomic::Ordering;

impl GroupCommit {
    /// Adds an entry to the open round, and waits until the entry has reached its durability level.
    pub(crate) fn put_and_wait(&self, entry: Entry<'_>) -> Result<(QueuedEntry, Level), Error> {
        let mut queue = self.admit(&entry)?;
        let queued = queue.push(&entry, &self.options);
        let level = self.wait_in_open_round(queue, &queued)?;
        Ok((queued, level))
    }

    /// Adds an entry to the open round, and returns without waiting for that round.
    pub(crate) fn put(&self, entry: Entry<'_>) -> Result<QueuedEntry, Error> {
        Ok(self.push_ticket(self.admit(&entry)?, &entry))
    }

    /// Like [`GroupCommit::put`], but does not block its thread.
    #[cfg(feature = "async")]
    pub(crate) async fn put_async(self: &Arc<Self>, entry: Entry<'_>) -> Result<QueuedEntry, Error> {
        if self.options.threads == Threads::None {
            // No other thread would drain the queue.
            return self.put(entry);
        }
        loop {
            match std::future::poll_fn(|context| self.poll_put(entry, context.waker())).await? {
                Ok(queued) => return Ok(queued),
                Err(needed_space) => self.make_space_async(needed_space).await?,
            }
        }
    }

    /// Tries to add the entry. The outer result says whether it was rejected. The inner one has the queued entry, or
    /// the space that the size limit must free first. While the entry has to wait, `waker` is registered for its
    /// admission.
    #[cfg(feature = "async")]
    fn poll_put(
        &self,
        entry: Entry<'_>,
        waker: &Waker,
    ) -> Poll<Result<Result<QueuedEntry, FileSpace>, Error>> {
        let mut queue = self.queue();
        match queue.admits(&entry, &self.options)? {
            Admission::Now => return Poll::Ready(Ok(Ok(self.push_ticket(queue, &entry)))),
            Admission::NeedsSpace(needed_space) => return Poll::Ready(Ok(Err(needed_space))),
            Admission::Later => {}
        }

        if queue.admission_wakers.len() >= WAKERS_MAX {
            // The list is full, so the future must poll again instead of waiting.
            drop(queue);
            waker.wake_by_ref();
        } else if !queue.admission_wakers.iter().any(|registered| registered.will_wake(waker)) {
            queue.admission_wakers.push(waker.clone());
            self.admission_waiters.fetch_add(1, Ordering::Relaxed);
        }
        Poll::Pending
    }

    /// Wakes the threads and futures that wait for admission.
    pub(super) fn wake_admission_waiters(&self) {
        if self.admission_waiters.load(Ordering::Relaxed) == 0 {
            return;
        }
        let wakers = std::mem::take(&mut self.queue().admission_wakers);
        self.admission_waiters.fetch_sub(wakers.len(), Ordering::Relaxed);
        self.admission_ready.notify_all();
        for waker in wakers {
            waker.wake();
        }
    }

    /// Adds the admitted entry of a ticket, for which no thread waits, and finds a leader for its round.
    fn push_ticket(&self, mut queue: MutexGuard<'_, Queue>, entry: &Entry<'_>) -> QueuedEntry {
        let queued = queue.push(entry, &self.options);
        queue.tickets_need = queue.tickets_need.max(queued.needed);
        // The flag changes only under the queue's lock, so this check does not race.
        if !self.is_pending.load(Ordering::Relaxed) {
            self.is_pending.store(true, Ordering::Release);
        }

        // While the store is in use, nobody needs to be woken: its user wakes the next leader when it is done.
        let is_free = queue.is_free();
        match &queue.commit_thread {
            Some(commit_thread) if is_free => {
                let commit_thread = commit_thread.clone();
                drop(queue);
                commit_thread.unpark();
            }
            None if !queue.has_thread && self.options.threads == Threads::Own => {
                self.start_for_tickets(queue);
            }
            // Without background threads, the caller itself writes the round as soon as a batch is full.
            None if !queue.has_thread && is_free && !queue.full.is_empty() => self.lead(queue),
            _ => self.join(queue),
        }
        queued
    }

    /// Waits until the queue admits the entry, and returns the locked queue. Without a commit thread, the caller
    /// leads rounds to free space.
    fn admit(&self, entry: &Entry<'_>) -> Result<MutexGuard<'_, Queue>, Error> {
        let mut queue = self.queue();
        loop {
            match queue.admits(entry, &self.options)? {
                Admission::Now => return Ok(queue),
                Admission::Later if queue.is_free() && !queue.has_thread => {
                    self.lead(queue);
                    queue = self.queue();
                }
                Admission::Later => {
                    self.admission_waiters.fetch_add(1, Ordering::Relaxed);
                    queue = self.admission_ready.wait(queue).unwrap_or_else(PoisonError::into_inner);
                    self.admission_waiters.fetch_sub(1, Ordering::Relaxed);
                }
                Admission::NeedsSpace(needed_space) => {
                    drop(queue);
                    self.make_space(needed_space)?;
                    queue = self.queue();
                }
            }
        }
    }
}
