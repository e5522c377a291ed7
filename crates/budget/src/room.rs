//! `MemoryPool` and `Reservation`: backpressure by memory. Work waits, or is rejected, while its pool is exhausted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, iter};

use futures_util::future::select_all;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use crate::part::Part;

/// How long a request waits for memory before it is rejected.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long a caller that was rejected without waiting still counts as a waiter.
const REFUSED_FOR: Duration = Duration::from_secs(2);

/// Granularity of reservations in bytes. One unit is one semaphore permit.
const UNIT: usize = 1 << 10;

/// The memory for one kind of work. Applies backpressure by making reservations wait. Cloning is cheap.
///
/// A tenth of the pool is set aside for small reservations, to avoid head-of-line blocking by large ones. Another tenth
/// is a spare for small and medium reservations whose own sub-pool is full. A reservation that exceeds the remaining
/// sub-pool gets all of it, and so runs alone.
#[derive(Clone, Debug)]
pub struct Room(Arc<Parts>);

#[derive(Debug)]
struct Parts {
    small: Part,
    spare: Part,
    large: Part,
    small_share_max: u32,
    waiting: AtomicUsize,
    refused_at: Mutex<Option<Instant>>,
}

/// Memory reserved from a pool. Dropping the reservation releases the memory.
#[derive(Debug, Default)]
pub struct Share(Option<OwnedSemaphorePermit>);

/// The pool could not grant a reservation in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busy;

/// Guard that counts a task as a waiter until it is dropped.
struct Waiting<'r>(&'r AtomicUsize);

impl Room {
    /// Creates a pool in which reservations of up to `small_bytes_max` count as small.
    pub fn new(bytes: u64, small_bytes_max: usize) -> Room {
        let total = units_of(usize::try_from(bytes).unwrap_or(usize::MAX));
        let tenth = total / 10;
        Room::of(tenth, tenth, total - 2 * tenth, units_of(small_bytes_max).min(tenth))
    }

    /// Creates a pool without small and spare sub-pools, for callers that never wait.
    pub fn undivided(bytes: u64) -> Room {
        Room::of(0, 0, units_of(usize::try_from(bytes).unwrap_or(usize::MAX)), 0)
    }

    fn of(small_units: u32, spare_units: u32, large_units: u32, small_units_max: u32) -> Room {
        Room(Arc::new(Parts {
            small: Part::new(small_units),
            spare: Part::new(spare_units),
            large: Part::new(large_units),
            small_share_max: small_units_max,
            waiting: AtomicUsize::new(0),
            refused_at: Mutex::default(),
        }))
    }

    /// Grows a reservation to `bytes` if that memory is free and no waiter is ahead. Does not block.
    pub fn try_grow(&self, reservation: &mut Share, bytes: usize) -> bool {
        let units = self.units_for(bytes);
        if units <= reservation.units() {
            return true;
        }
        for sub_pool in self.parts_for(units) {
            let missing_units = reservation.lacks(units, sub_pool);
            if let Ok(permit) = Arc::clone(&sub_pool.free).try_acquire_many_owned(missing_units) {
                reservation.add(permit);
                return true;
            }
        }
        false
    }

    /// Like [`Room::try_grow`], for a request that is rejected on failure. The request then counts as a waiter for a
    /// short time, so that slow clients are evicted and its retry finds free memory.
    ///
    /// # Errors
    /// Fails if the memory is not free. The reservation is unchanged.
    pub fn grow_at_once(&self, reservation: &mut Share, bytes: usize) -> Result<(), Busy> {
        if self.try_grow(reservation, bytes) {
            return Ok(());
        }
        *self.0.refused_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        Err(Busy)
    }

    /// Grows a reservation to `bytes`, and waits up to ten seconds for the memory (backpressure).
    ///
    /// # Errors
    /// Fails on a timeout. The reservation is unchanged.
    pub async fn grow(&self, reservation: &mut Share, bytes: usize) -> Result<(), Busy> {
        if self.try_grow(reservation, bytes) {
            return Ok(());
        }
        // The slow path is rare, and is boxed so that it does not enlarge the future of every caller.
        Box::pin(timeout(WAIT_MAX, self.until_grown(reservation, bytes))).await.unwrap_or(Err(Busy))
    }

    /// Blocks the thread until `bytes` are reserved. The thread must not hold another reservation from this pool, or
    /// two threads could deadlock.
    pub fn wait_for(&self, bytes: usize) -> Share {
        let mut reservation = Share::default();
        if !self.try_grow(&mut reservation, bytes) {
            // Cannot fail: only waiters that already hold memory time out.
            let _granted = futures_executor::block_on(tokio::task::unconstrained(
                self.until_grown(&mut reservation, bytes),
            ));
        }
        reservation
    }

    async fn until_grown(&self, reservation: &mut Share, bytes: usize) -> Result<(), Busy> {
        let units = self.units_for(bytes);
        let _waiting = Waiting::begin(&self.0.waiting);
        let waits = self.parts_for(units).map(|sub_pool| {
            let missing_units = reservation.lacks(units, sub_pool);
            Box::pin(sub_pool.take(units - missing_units, missing_units))
        });
        let (permit, ..) = select_all(waits).await;
        reservation.add(permit.ok_or(Busy)?);
        Ok(())
    }

    fn units_for(&self, bytes: usize) -> u32 {
        // An oversized reservation is capped so that it can run alone, except in undivided pools, whose callers never
        // wait.
        if self.0.spare.units == 0 { units_of(bytes) } else { units_of(bytes).min(self.0.large.units) }
    }

    /// Returns the sub-pools that may serve a reservation of this size, in order of preference.
    fn parts_for(&self, units: u32) -> impl Iterator<Item = &Part> {
        let Parts { small, spare, large, small_share_max, .. } = &*self.0;
        let primary = if units <= *small_share_max { small } else { large };
        iter::once(primary).chain((units <= spare.units / 2).then_some(spare))
    }

    fn parts(&self) -> [&Part; 3] {
        [&self.0.small, &self.0.spare, &self.0.large]
    }

    /// Returns the capacity of the pool in bytes.
    pub fn bytes(&self) -> usize {
        self.parts().iter().map(|sub_pool| sub_pool.units as usize * UNIT).sum()
    }

    /// Returns the bytes in use: all reservations, plus what has been collected for the first waiter.
    pub fn reserved_bytes(&self) -> usize {
        self.bytes()
            - self.parts().iter().map(|sub_pool| sub_pool.free.available_permits() * UNIT).sum::<usize>()
    }

    /// Returns the number of waiters. While there are any, slow clients that hold a reservation are disconnected.
    pub fn waiting(&self) -> usize {
        let refused_at = *self.0.refused_at.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.waiting.load(Ordering::Relaxed)
            + usize::from(refused_at.is_some_and(|at| at.elapsed() < REFUSED_FOR))
    }
}

fn units_of(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX)
}

impl Share {
    /// Returns the size of the reservation in bytes.
    pub fn bytes(&self) -> usize {
        self.units() as usize * UNIT
    }

    /// Shrinks the reservation to at most `bytes`, and releases the excess.
    pub fn shrink(&mut self, bytes: usize) {
        let excess = self.units().saturating_sub(units_of(bytes));
        if let Some(held) = &mut self.0 {
            drop(held.split(excess as usize));
        }
    }

    fn units(&self) -> u32 {
        self.0.as_ref().map_or(0, |held| u32::try_from(held.num_permits()).unwrap_or(u32::MAX))
    }

    fn is_in(&self, sub_pool: &Part) -> bool {
        self.units() > 0 && self.0.as_ref().is_some_and(|held| Arc::ptr_eq(held.semaphore(), &sub_pool.free))
    }

    fn lacks(&self, units: u32, sub_pool: &Part) -> u32 {
        if self.is_in(sub_pool) { units - self.units() } else { units }
    }

    /// Adds a permit. A reservation lives in a single sub-pool, so a permit from another sub-pool replaces the current
    /// one.
    fn add(&mut self, permit: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(held) if Arc::ptr_eq(held.semaphore(), permit.semaphore()) => held.merge(permit),
            other => *other = Some(permit),
        }
    }
}

impl<'r> Waiting<'r> {
    fn begin(count: &'r AtomicUsize) -> Waiting<'r> {
        count.fetch_add(1, Ordering::Relaxed);
        Waiting(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("other requests take all memory that there is for this one")
    }
}

impl std::error::Error for Busy {}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::future::poll_immediate;

    use super::*;

    const MIB: usize = 1 << 20;

    fn room() -> Room {
        Room::new(160 << 20, 128 << 10)
    }

    /// Takes reservations of this size until the next one would have to wait.
    fn all_of(pool: &Room, bytes: usize) -> Vec<Share> {
        let next = || {
            let mut reservation = Share::default();
            pool.try_grow(&mut reservation, bytes).then_some(reservation)
        };
        iter::from_fn(next).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn batches_pass_large_uploads_and_single_events_pass_both() {
        let pool = room();
        let uploads = all_of(&pool, 32 * MIB);
        let mut queued = Share::default();
        let mut queued = pin!(pool.grow(&mut queued, 32 * MIB));
        assert!(poll_immediate(&mut queued).await.is_none());
        let mut batches = all_of(&pool, MIB);
        let events = all_of(&pool, MIB / 16);
        assert_eq!((uploads.len(), batches.len(), events.len()), (4, 16, 256));

        // A waiting batch gets the memory that another batch releases, although the upload has waited longer.
        let mut next = Share::default();
        let mut next = pin!(pool.grow(&mut next, MIB));
        assert!(poll_immediate(&mut next).await.is_none());
        assert_eq!((pool.waiting(), pool.reserved_bytes()), (2, 160 * MIB));
        batches.pop();
        assert!(matches!(poll_immediate(&mut next).await, Some(Ok(()))));
        assert!(poll_immediate(&mut queued).await.is_none());
        assert_eq!(pool.waiting(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_growing_reservation_releases_the_sub_pools_that_it_leaves() {
        let pool = room();
        let free = || pool.parts().map(|sub_pool| sub_pool.free.available_permits() >> 10);
        let uploads = all_of(&pool, 64 * MIB);
        let mut reservation = Share::default();
        for (bytes, expected) in [(1, [15, 16, 0]), (MIB, [16, 15, 0]), (3 * MIB, [16, 13, 0])] {
            pool.grow(&mut reservation, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
        drop(uploads);
        for (bytes, expected) in [(20 * MIB, [16, 16, 108]), (500 * MIB, [16, 16, 0])] {
            pool.grow(&mut reservation, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
        reservation.shrink(28 * MIB);
        assert_eq!(free(), [16, 16, 100]);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_grow_in_steps_all_end_though_they_do_not_fit_together() {
        async fn decompress(pool: &Room) -> Result<(), Busy> {
            let mut reservation = Share::default();
            for bytes in [10 * MIB, 30 * MIB, 100 * MIB] {
                pool.grow(&mut reservation, bytes).await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        }
        let pool = room();
        let senders = (0..40).map(|_| async {
            while decompress(&pool).await.is_err() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        timeout(Duration::from_mins(2), futures_util::future::join_all(senders)).await.unwrap();
        assert_eq!((pool.waiting(), pool.reserved_bytes()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_times_out_and_a_thread_waits_until_memory_is_free() {
        let pool = room();
        let all = pool.wait_for(usize::MAX);
        assert_eq!(pool.grow(&mut Share::default(), 50 * MIB).await, Err(Busy));
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| pool.wait_for(50 * MIB).bytes());
            while pool.waiting() == 0 {
                std::thread::yield_now();
            }
            drop(all);
            assert_eq!(waiter.join().unwrap(), 50 * MIB);
        });
        assert_eq!((pool.waiting(), pool.reserved_bytes()), (0, 0));
    }
}
