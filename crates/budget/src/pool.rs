//! `MemoryPool` and `Reservation`: backpressure by memory. Work waits, or is rejected, while its pool is exhausted.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, iter};

use futures_util::future::select_all;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use crate::sub_pool::SubPool;

/// How long a request waits for memory before it is rejected.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request that `MemoryPool` rejected without waiting still counts as waiting for memory. While anything
/// waits, slow clients that hold memory are disconnected, so the request's retry finds it free.
const REJECTION_WINDOW: Duration = Duration::from_secs(2);

/// Granularity of reservations in bytes. One unit is one semaphore permit.
const UNIT_BYTES: usize = 1 << 10;

/// The memory for one kind of work. Applies backpressure by making reservations wait. Cloning is cheap.
///
/// The pool has three sub-pools. A tenth is set aside for small reservations, to avoid head-of-line blocking by large
/// ones. Another tenth is a spare for small and medium reservations whose own sub-pool is full. The rest serves all
/// reservations that are not small. One that exceeds this rest gets all of it, and so runs alone.
#[derive(Clone, Debug)]
pub struct MemoryPool(Arc<PoolState>);

#[derive(Debug)]
struct PoolState {
    small: SubPool,
    spare: SubPool,
    large: SubPool,
    small_units_max: u32,
    waiters: AtomicUsize,
    rejected_at: Mutex<Option<Instant>>,
}

/// Memory reserved from a pool. Dropping the reservation releases the memory.
#[derive(Debug, Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>);

/// The pool could not grant a reservation in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PoolExhaustedError;

/// Guard that counts a task as a waiter until it is dropped.
struct WaiterGuard<'r>(&'r AtomicUsize);

impl MemoryPool {
    /// Creates a pool of `bytes`. A tenth of it is set aside for reservations of up to `small_bytes_max`, so that they
    /// do not queue behind large ones.
    pub fn new(bytes: u64, small_bytes_max: usize) -> MemoryPool {
        let total = bytes_to_units(usize::try_from(bytes).unwrap_or(usize::MAX));
        let tenth = total / 10;
        MemoryPool::with_sub_pools(
            tenth,
            tenth,
            total - 2 * tenth,
            bytes_to_units(small_bytes_max).min(tenth),
        )
    }

    /// Creates a pool that sets no memory aside for small or medium reservations, for callers that never wait.
    pub fn undivided(bytes: u64) -> MemoryPool {
        MemoryPool::with_sub_pools(0, 0, bytes_to_units(usize::try_from(bytes).unwrap_or(usize::MAX)), 0)
    }

    fn with_sub_pools(
        small_units: u32,
        spare_units: u32,
        large_units: u32,
        small_units_max: u32,
    ) -> MemoryPool {
        MemoryPool(Arc::new(PoolState {
            small: SubPool::new(small_units),
            spare: SubPool::new(spare_units),
            large: SubPool::new(large_units),
            small_units_max,
            waiters: AtomicUsize::new(0),
            rejected_at: Mutex::default(),
        }))
    }

    /// Grows a reservation to `bytes` if that memory is free and no waiter is ahead. Does not block.
    pub fn try_grow(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        let units = self.units_for(bytes);
        if units <= reservation.units() {
            return true;
        }
        for sub_pool in self.sub_pools_for(units) {
            let missing_units = reservation.missing_units(units, sub_pool);
            if let Ok(permit) = Arc::clone(&sub_pool.free).try_acquire_many_owned(missing_units) {
                reservation.add(permit);
                return true;
            }
        }
        false
    }

    /// Like [`MemoryPool::try_grow`], for a request that is rejected on failure. The request then counts as waiting for
    /// memory for a short time, so that slow clients that hold memory are disconnected and its retry succeeds.
    ///
    /// # Errors
    /// Fails if the memory is not free. The reservation is unchanged.
    pub fn grow_or_reject(
        &self,
        reservation: &mut Reservation,
        bytes: usize,
    ) -> Result<(), PoolExhaustedError> {
        if self.try_grow(reservation, bytes) {
            return Ok(());
        }
        *self.0.rejected_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        Err(PoolExhaustedError)
    }

    /// Grows a reservation to `bytes`, and waits up to ten seconds for the memory (backpressure). If other waiters hold
    /// too much for that, the reservation gets all the rest, and its work runs alone.
    ///
    /// # Errors
    /// Fails on a timeout. The reservation is unchanged.
    pub async fn grow(&self, reservation: &mut Reservation, bytes: usize) -> Result<(), PoolExhaustedError> {
        if self.try_grow(reservation, bytes) {
            return Ok(());
        }
        // Waiting for memory is rare, so its future is boxed and does not enlarge the future of every caller.
        Box::pin(timeout(RESERVE_TIMEOUT, self.grow_slow(reservation, bytes)))
            .await
            .map_err(|_| PoolExhaustedError)
    }

    /// Blocks the thread until `bytes` are reserved. The thread must not hold another reservation from this pool, or
    /// two threads could deadlock.
    pub fn reserve_blocking(&self, bytes: usize) -> Reservation {
        let mut reservation = Reservation::default();
        if !self.try_grow(&mut reservation, bytes) {
            futures_executor::block_on(tokio::task::unconstrained(self.grow_slow(&mut reservation, bytes)));
        }
        reservation
    }

    async fn grow_slow(&self, reservation: &mut Reservation, bytes: usize) {
        let units = self.units_for(bytes);
        let _waiting = WaiterGuard::new(&self.0.waiters);
        let waits = self.sub_pools_for(units).map(|sub_pool| {
            let missing_units = reservation.missing_units(units, sub_pool);
            Box::pin(sub_pool.acquire(units - missing_units, missing_units))
        });
        let (permit, ..) = select_all(waits).await;
        reservation.add(permit);
    }

    fn units_for(&self, bytes: usize) -> u32 {
        // An oversized reservation is capped at the size of the large sub-pool, so that it can run alone. A pool from
        // `MemoryPool::undivided` needs no cap, because its callers never wait.
        if self.0.spare.units == 0 {
            bytes_to_units(bytes)
        } else {
            bytes_to_units(bytes).min(self.0.large.units)
        }
    }

    /// Returns the sub-pools that may serve a reservation of this size, in order of preference.
    fn sub_pools_for(&self, units: u32) -> impl Iterator<Item = &SubPool> {
        let PoolState { small, spare, large, small_units_max: small_share_max, .. } = &*self.0;
        let primary = if units <= *small_share_max { small } else { large };
        iter::once(primary).chain((units <= spare.units / 2).then_some(spare))
    }

    fn sub_pools(&self) -> [&SubPool; 3] {
        [&self.0.small, &self.0.spare, &self.0.large]
    }

    /// Returns the capacity of the pool in bytes.
    pub fn capacity_bytes(&self) -> usize {
        self.sub_pools().iter().map(|sub_pool| sub_pool.units as usize * UNIT_BYTES).sum()
    }

    /// Returns the bytes in use: all reservations, plus the memory already set aside for a waiter at the head of a
    /// queue.
    pub fn reserved_bytes(&self) -> usize {
        self.capacity_bytes()
            - self
                .sub_pools()
                .iter()
                .map(|sub_pool| sub_pool.free.available_permits() * UNIT_BYTES)
                .sum::<usize>()
    }

    /// Returns the number of waiters. While there are any, slow clients that hold a reservation are disconnected.
    pub fn waiters(&self) -> usize {
        let refused_at = *self.0.rejected_at.lock().unwrap_or_else(PoisonError::into_inner);
        self.0.waiters.load(Ordering::Relaxed)
            + usize::from(refused_at.is_some_and(|at| at.elapsed() < REJECTION_WINDOW))
    }
}

fn bytes_to_units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}

impl Reservation {
    /// Returns the size of the reservation in bytes.
    pub fn bytes(&self) -> usize {
        self.units() as usize * UNIT_BYTES
    }

    /// Shrinks the reservation to at most `bytes`, and releases the excess.
    pub fn shrink(&mut self, bytes: usize) {
        let excess = self.units().saturating_sub(bytes_to_units(bytes));
        if let Some(held) = &mut self.0 {
            drop(held.split(excess as usize));
        }
    }

    fn units(&self) -> u32 {
        self.0.as_ref().map_or(0, |held| u32::try_from(held.num_permits()).unwrap_or(u32::MAX))
    }

    fn is_in(&self, sub_pool: &SubPool) -> bool {
        self.units() > 0 && self.0.as_ref().is_some_and(|held| Arc::ptr_eq(held.semaphore(), &sub_pool.free))
    }

    fn missing_units(&self, units: u32, sub_pool: &SubPool) -> u32 {
        if self.is_in(sub_pool) { units - self.units() } else { units }
    }

    /// Adds the memory of a semaphore permit to the reservation. A reservation lives in a single sub-pool, so a permit
    /// from another sub-pool replaces the current one.
    fn add(&mut self, permit: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(held) if Arc::ptr_eq(held.semaphore(), permit.semaphore()) => held.merge(permit),
            other => *other = Some(permit),
        }
    }
}

impl<'r> WaiterGuard<'r> {
    fn new(count: &'r AtomicUsize) -> WaiterGuard<'r> {
        count.fetch_add(1, Ordering::Relaxed);
        WaiterGuard(count)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl fmt::Display for PoolExhaustedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("other requests are using all the memory available to this request")
    }
}

impl std::error::Error for PoolExhaustedError {}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::pin::pin;

    use futures_util::future::poll_immediate;

    use super::*;

    const MIB: usize = 1 << 20;

    fn test_pool() -> MemoryPool {
        MemoryPool::new(160 << 20, 128 << 10)
    }

    /// Takes reservations of this size until the next one would have to wait.
    fn exhaust(pool: &MemoryPool, bytes: usize) -> Vec<Reservation> {
        let next = || {
            let mut reservation = Reservation::default();
            pool.try_grow(&mut reservation, bytes).then_some(reservation)
        };
        iter::from_fn(next).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn batches_pass_large_uploads_and_single_events_pass_both() {
        let pool = test_pool();
        let uploads = exhaust(&pool, 32 * MIB);
        let mut queued = Reservation::default();
        let mut queued = pin!(pool.grow(&mut queued, 32 * MIB));
        assert!(poll_immediate(&mut queued).await.is_none());
        let mut batches = exhaust(&pool, MIB);
        let events = exhaust(&pool, MIB / 16);
        assert_eq!((uploads.len(), batches.len(), events.len()), (4, 16, 256));

        // A waiting 1 MiB reservation gets the memory that another one releases, although a 32 MiB reservation has
        // waited longer.
        let mut next = Reservation::default();
        let mut next = pin!(pool.grow(&mut next, MIB));
        assert!(poll_immediate(&mut next).await.is_none());
        assert_eq!((pool.waiters(), pool.reserved_bytes()), (2, 160 * MIB));
        batches.pop();
        assert_matches!(poll_immediate(&mut next).await, Some(Ok(())));
        assert!(poll_immediate(&mut queued).await.is_none());
        assert_eq!(pool.waiters(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_growing_reservation_releases_the_sub_pools_that_it_leaves() {
        let pool = test_pool();
        let free = || pool.sub_pools().map(|sub_pool| sub_pool.free.available_permits() >> 10);
        let uploads = exhaust(&pool, 64 * MIB);
        let mut reservation = Reservation::default();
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
    async fn requests_that_grow_in_steps_all_succeed_though_they_do_not_fit_together() {
        let pool = test_pool();
        let running = AtomicUsize::new(0);
        let decompress = async || {
            let mut reservation = Reservation::default();
            for bytes in [10 * MIB, 30 * MIB, 100 * MIB] {
                pool.grow(&mut reservation, bytes).await.unwrap();
                let others = running.fetch_add(1, Ordering::Relaxed);
                assert!(
                    reservation.bytes() == bytes || others == 0,
                    "only a request that runs alone gets less"
                );
                tokio::time::sleep(Duration::from_millis(50)).await;
                running.fetch_sub(1, Ordering::Relaxed);
            }
        };
        futures_util::future::join_all((0..40).map(|_| decompress())).await;
        assert_eq!((pool.waiters(), pool.reserved_bytes()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_that_hold_memory_keep_their_order_behind_a_slow_request() {
        let pool = test_pool();
        let slow = pool.reserve_blocking(90 * MIB);
        let served = Mutex::new(Vec::new());
        let request = async |number: usize, mut reservation: Reservation| {
            pool.grow(&mut reservation, 70 * MIB).await.unwrap();
            served.lock().unwrap().push(number);
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        let finish_slowly = async move {
            tokio::time::sleep(Duration::from_secs(5)).await;
            drop(slow);
        };
        let [first, second] = [0, 1].map(|number| request(number, pool.reserve_blocking(10 * MIB)));
        futures_util::future::join3(first, second, finish_slowly).await;
        assert_eq!(*served.lock().unwrap(), [0, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_times_out_and_a_thread_waits_until_memory_is_free() {
        let pool = test_pool();
        let all = pool.reserve_blocking(usize::MAX);
        assert_eq!(pool.grow(&mut Reservation::default(), 50 * MIB).await, Err(PoolExhaustedError));
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| pool.reserve_blocking(50 * MIB).bytes());
            while pool.waiters() == 0 {
                std::thread::yield_now();
            }
            drop(all);
            assert_eq!(waiter.join().unwrap(), 50 * MIB);
        });
        assert_eq!((pool.waiters(), pool.reserved_bytes()), (0, 0));
    }
}
