//! `SubPool`: one section of a memory pool, with a priority queue of the tasks that wait for its memory.
//!
//! A task that discovers its size incrementally (decompression, for example) holds memory while it waits for more. With
//! a FIFO queue, a flood of such tasks would livelock. So the waiter that holds the most memory has priority, and
//! waiters that hold nothing come last, in FIFO order. If the other waiters hold so much that the first one cannot get
//! what it needs, it gets all the rest and runs alone, like a job that is larger than the pool. So waiters cannot
//! deadlock, and only one task at a time exceeds its reservation.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::{Either, select};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch};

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

    /// Waits for `missing_units`, for a caller that already holds `held_units`. The permit has fewer units only if the
    /// caller runs alone.
    pub(crate) async fn acquire(&self, held_units: u32, missing_units: u32) -> OwnedSemaphorePermit {
        let _fifo_guard = if held_units == 0 { Some(self.fifo_lock.lock().await) } else { None };
        let arrival = self.arrivals.fetch_add(1, Ordering::Relaxed);
        let entry =
            QueueEntry { sub_pool: self, priority: Priority { held_units: Reverse(held_units), arrival } };
        self.queue.send_modify(|queue| _ = queue.insert(entry.priority));
        // The units to acquire, or `None` while another waiter is first.
        let wanted = |queue: &BTreeSet<Priority>| {
            (queue.first() == Some(&entry.priority)).then(|| {
                let held_by_waiters: u32 = queue.iter().map(|waiter| waiter.held_units.0).sum();
                missing_units.min(self.units.saturating_sub(held_by_waiters))
            })
        };
        let mut queue = self.queue.subscribe();
        loop {
            let units = wanted(&queue.borrow_and_update());
            let changed = async { queue.wait_for(|queue| wanted(queue) != units).await.is_ok() };
            let Some(units) = units else {
                changed.await;
                continue;
            };
            // If a higher-priority waiter arrives, this one drops its semaphore future, which passes the permits (units
            // of memory) that it has collected so far to the next waiter.
            let acquire = Arc::clone(&self.free).acquire_many_owned(units);
            if let Either::Left((granted, _)) = select(pin!(acquire), pin!(changed)).await {
                return granted.expect("the semaphore is never closed");
            }
        }
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        self.sub_pool.queue.send_if_modified(|queue| queue.remove(&self.priority));
    }
}
