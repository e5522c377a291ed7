//! `SubPool`: one section of a memory pool, with a priority queue of the tasks that wait for its memory.
//!
//! A task that discovers its size incrementally (decompression, for example) holds memory while it waits for more. With
//! a FIFO queue, a flood of such tasks would livelock. So the waiter that holds the most memory has priority, other
//! waiters that hold memory time out quickly and release it, and waiters that hold nothing come last, in FIFO order.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{Either, select};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// How long a waiter that already holds memory may queue behind a higher-priority waiter before it fails.
const PREEMPTION_TIMEOUT: Duration = Duration::from_secs(1);

/// A waiter's position in the queue. The smallest value is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    held_units: Reverse<u32>,
    arrival: u64,
}

#[derive(Debug)]
pub(crate) struct SubPool {
    pub(crate) free: Arc<Semaphore>,
    pub(crate) units: u32,
    /// Waiters that hold no memory queue on this FIFO lock, and only its holder enters the priority queue. That avoids
    /// a thundering herd when the priority queue changes.
    fifo_lock: Mutex<()>,
    queue: watch::Sender<BTreeSet<Priority>>,
    arrivals: AtomicU64,
}

/// Guard that removes a waiter from the priority queue when dropped.
struct QueueEntry<'p> {
    sub_pool: &'p SubPool,
    priority: Priority,
}

impl SubPool {
    pub(crate) fn new(units: u32) -> SubPool {
        SubPool {
            free: Arc::new(Semaphore::new(units as usize)),
            units,
            fifo_lock: Mutex::default(),
            queue: watch::Sender::default(),
            arrivals: AtomicU64::new(0),
        }
    }

    /// Waits for `missing_units`, for a caller that already holds `held_units`. Returns `None` if the caller timed out
    /// behind a higher-priority waiter, and must release what it holds.
    pub(crate) async fn acquire(&self, held_units: u32, missing_units: u32) -> Option<OwnedSemaphorePermit> {
        let _fifo_guard = if held_units == 0 { Some(self.fifo_lock.lock().await) } else { None };
        let arrival = self.arrivals.fetch_add(1, Ordering::Relaxed);
        let entry =
            QueueEntry { sub_pool: self, priority: Priority { held_units: Reverse(held_units), arrival } };
        self.queue.send_if_modified(|queue| queue.insert(entry.priority));
        let mut queue = self.queue.subscribe();
        loop {
            let at_front =
                async { queue.wait_for(|queue| queue.first() == Some(&entry.priority)).await.is_ok() };
            if held_units == 0 {
                at_front.await;
            } else {
                timeout(PREEMPTION_TIMEOUT, at_front).await.ok()?;
            }
            let preempted =
                async { queue.wait_for(|queue| queue.first() != Some(&entry.priority)).await.is_ok() };
            // If a higher-priority waiter arrives, this one drops its semaphore future, which passes the permits (units
            // of memory) that it has collected so far to the next waiter.
            let acquire = Arc::clone(&self.free).acquire_many_owned(missing_units);
            if let Either::Left((granted, _)) = select(pin!(acquire), pin!(preempted)).await {
                return granted.ok();
            }
        }
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.sub_pool.queue.send_if_modified(|queue| queue.remove(&self.priority));
    }
}
