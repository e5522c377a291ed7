//! `Room`: the memory for one use, and the queues in which work waits for it.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, iter};

use futures_util::future::select_all;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, timeout};

use crate::part::Part;

/// How long a request waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long one that was refused counts as waiting.
const REFUSED_FOR: Duration = Duration::from_secs(2);

/// Memory is counted in these units.
const UNIT: usize = 1 << 10;

/// The memory for one use. Cloning is cheap.
///
/// A tenth is only for small shares, so that they do not wait behind large ones. Another tenth is spare, for small and
/// ordinary shares whose own part is full. A share that needs more than the rest gets all of that, and so runs alone.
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

/// Memory of a room. Dropping it gives it back.
#[derive(Debug, Default)]
pub struct Share(Option<OwnedSemaphorePermit>);

/// The room has had no memory for a long time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Busy;

/// Counts as one that waits, until it is dropped.
struct Waiting<'r>(&'r AtomicUsize);

impl Room {
    /// Returns a room in which shares up to `small_bytes_max` count as small.
    pub fn new(bytes: u64, small_bytes_max: usize) -> Room {
        let all = units_of(usize::try_from(bytes).unwrap_or(usize::MAX));
        Room::of([all / 10, all / 10, all - all / 10 * 2], units_of(small_bytes_max).min(all / 10))
    }

    /// Returns a room for shares that never wait.
    pub fn undivided(bytes: u64) -> Room {
        Room::of([0, 0, units_of(usize::try_from(bytes).unwrap_or(usize::MAX))], 0)
    }

    fn of(units: [u32; 3], small_share_max: u32) -> Room {
        let [small, spare, large] = units.map(Part::new);
        Room(Arc::new(Parts {
            small,
            spare,
            large,
            small_share_max,
            waiting: AtomicUsize::new(0),
            refused_at: Mutex::default(),
        }))
    }

    /// Gives a share so many bytes, if they are free and nobody waits for them.
    pub fn try_grow(&self, share: &mut Share, bytes: usize) -> bool {
        let units = self.units_for(bytes);
        if units <= share.units() {
            return true;
        }
        let take = |part: &Part| Arc::clone(&part.free).try_acquire_many_owned(share.lacks(units, part)).ok();
        self.parts_for(units).find_map(take).map(|more| share.add(more)).is_some()
    }

    /// Like [`Room::try_grow`], for a caller that is refused otherwise. It counts as waiting for a while, so that it finds
    /// room when it comes back.
    ///
    /// # Errors
    /// The share is then as it was.
    pub fn grow_at_once(&self, share: &mut Share, bytes: usize) -> Result<(), Busy> {
        if self.try_grow(share, bytes) {
            return Ok(());
        }
        *self.0.refused_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        Err(Busy)
    }

    /// Waits some seconds at most until a share has so many bytes.
    ///
    /// # Errors
    /// The share is then as it was.
    pub async fn grow(&self, share: &mut Share, bytes: usize) -> Result<(), Busy> {
        if self.try_grow(share, bytes) {
            return Ok(());
        }
        // Waiting is rare, and the future of every caller would have room for it.
        Box::pin(timeout(WAIT_MAX, self.until_grown(share, bytes))).await.unwrap_or(Err(Busy))
    }

    /// Blocks the thread until it has a share. The thread must not have another one of this room, or two could wait for
    /// each other.
    pub fn wait_for(&self, bytes: usize) -> Share {
        let mut share = Share::default();
        if !self.try_grow(&mut share, bytes) {
            // Only one that holds a share gives up.
            let _granted =
                futures_executor::block_on(tokio::task::unconstrained(self.until_grown(&mut share, bytes)));
        }
        share
    }

    async fn until_grown(&self, share: &mut Share, bytes: usize) -> Result<(), Busy> {
        let (units, _waiting) = (self.units_for(bytes), Waiting::begin(&self.0.waiting));
        let waits = self.parts_for(units).map(|part| {
            let lacks = share.lacks(units, part);
            Box::pin(part.take(units - lacks, lacks))
        });
        let (more, ..) = select_all(waits).await;
        share.add(more.ok_or(Busy)?);
        Ok(())
    }

    fn units_for(&self, bytes: usize) -> u32 {
        // Only a share that can wait may run alone.
        if self.0.spare.units == 0 { units_of(bytes) } else { units_of(bytes).min(self.0.large.units) }
    }

    fn parts_for(&self, units: u32) -> impl Iterator<Item = &Part> {
        let Parts { small, spare, large, small_share_max, .. } = &*self.0;
        let own = if units <= *small_share_max { small } else { large };
        iter::once(own).chain((units <= spare.units / 2).then_some(spare))
    }

    fn parts(&self) -> [&Part; 3] {
        [&self.0.small, &self.0.spare, &self.0.large]
    }

    /// Returns its size.
    pub fn bytes(&self) -> usize {
        self.parts().iter().map(|part| part.units as usize * UNIT).sum()
    }

    /// Returns the size of the largest share.
    pub fn share_bytes_max(&self) -> usize {
        self.0.large.units as usize * UNIT
    }

    /// Returns the size of all shares, with what is set aside for the next one that waits.
    pub fn reserved_bytes(&self) -> usize {
        self.bytes() - self.parts().iter().map(|part| part.free.available_permits() * UNIT).sum::<usize>()
    }

    /// Returns how many wait for a share. While some do, a slow client must not keep its own.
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
    /// Returns its size.
    pub fn bytes(&self) -> usize {
        self.units() as usize * UNIT
    }

    /// Gives back what it has beyond so many bytes.
    pub fn shrink(&mut self, bytes: usize) {
        let beyond = self.units().saturating_sub(units_of(bytes));
        drop(self.0.as_mut().and_then(|held| held.split(beyond as usize)));
    }

    fn units(&self) -> u32 {
        self.0.as_ref().map_or(0, |held| u32::try_from(held.num_permits()).unwrap_or(u32::MAX))
    }

    fn is_in(&self, part: &Part) -> bool {
        self.units() > 0 && self.0.as_ref().is_some_and(|held| Arc::ptr_eq(held.semaphore(), &part.free))
    }

    fn lacks(&self, units: u32, part: &Part) -> u32 {
        if self.is_in(part) { units - self.units() } else { units }
    }

    /// A share is in one part, so memory from another one replaces what it has.
    fn add(&mut self, more: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(held) if Arc::ptr_eq(held.semaphore(), more.semaphore()) => held.merge(more),
            other => *other = Some(more),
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

    /// Takes shares of this size until the next one would have to wait.
    fn all_of(room: &Room, bytes: usize) -> Vec<Share> {
        let next = || {
            let mut share = Share::default();
            room.try_grow(&mut share, bytes).then_some(share)
        };
        iter::from_fn(next).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn batches_pass_large_uploads_and_single_events_pass_both() {
        let room = room();
        let uploads = all_of(&room, 32 * MIB);
        let mut queued = Share::default();
        let mut queued = pin!(room.grow(&mut queued, 32 * MIB));
        assert!(poll_immediate(&mut queued).await.is_none());
        let mut batches = all_of(&room, MIB);
        let events = all_of(&room, MIB / 16);
        assert_eq!((uploads.len(), batches.len(), events.len()), (4, 16, 256));

        // A batch that waits gets the memory of another batch, though the upload has waited for longer.
        let mut next = Share::default();
        let mut next = pin!(room.grow(&mut next, MIB));
        assert!(poll_immediate(&mut next).await.is_none());
        assert_eq!((room.waiting(), room.reserved_bytes()), (2, 160 * MIB));
        batches.pop();
        assert!(matches!(poll_immediate(&mut next).await, Some(Ok(()))));
        assert!(poll_immediate(&mut queued).await.is_none());
        assert_eq!(room.waiting(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_share_that_grows_leaves_nothing_in_the_parts_that_it_has_left() {
        let room = room();
        let free = || room.parts().map(|part| part.free.available_permits() >> 10);
        let (uploads, mut share) = (all_of(&room, 64 * MIB), Share::default());
        for (bytes, expected) in [(1, [15, 16, 0]), (MIB, [16, 15, 0]), (3 * MIB, [16, 13, 0])] {
            room.grow(&mut share, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
        drop(uploads);
        for (bytes, expected) in [(20 * MIB, [16, 16, 108]), (500 * MIB, [16, 16, 0])] {
            room.grow(&mut share, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
        share.shrink(28 * MIB);
        assert_eq!(free(), [16, 16, 100]);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_that_grow_in_steps_all_end_though_they_do_not_fit_together() {
        async fn unpack(room: &Room) -> Result<(), Busy> {
            let mut share = Share::default();
            for bytes in [10 * MIB, 30 * MIB, 100 * MIB] {
                room.grow(&mut share, bytes).await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Ok(())
        }
        let room = room();
        let senders = (0..40).map(|_| async {
            while unpack(&room).await.is_err() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        timeout(Duration::from_mins(2), futures_util::future::join_all(senders)).await.unwrap();
        assert_eq!((room.waiting(), room.reserved_bytes()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_gives_up_and_a_thread_waits_until_there_is_room() {
        let room = room();
        let all = room.wait_for(usize::MAX);
        assert_eq!(room.grow(&mut Share::default(), 50 * MIB).await, Err(Busy));
        std::thread::scope(|scope| {
            let waiter = scope.spawn(|| room.wait_for(50 * MIB).bytes());
            while room.waiting() == 0 {
                std::thread::yield_now();
            }
            drop(all);
            assert_eq!(waiter.join().unwrap(), 50 * MIB);
        });
        assert_eq!((room.waiting(), room.reserved_bytes()), (0, 0));
    }
}
