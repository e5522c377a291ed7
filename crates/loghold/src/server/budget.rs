//! `Budget`: the memory that the bodies of all requests share, whichever protocol they come by.

use std::iter;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use streams::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long a request waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The memory for bodies, in units of 1 KiB. Small ones have their own, so that they do not wait behind large ones.
const UNIT: usize = 1 << 10;
const LARGE_UNITS: u32 = 128 << 10;
const SMALL_UNITS: u32 = 16 << 10;
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;

/// For small bodies and ordinary batches whose own room is full. A few large uploads fill theirs for as long as their
/// senders take, because each gets its whole share before its first byte.
const SPARE_UNITS: u32 = 16 << 10;
const SPARE_SHARE_MAX: u32 = SPARE_UNITS / 2;

/// A body is in memory twice until it is written: as it came, and as the log takes it.
pub(super) const COPIES: usize = 2;

/// The memory that bodies may take together. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    small: Arc<Semaphore>,
    spare: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

/// A part of the budget. Dropping it gives it back.
#[derive(Debug, Default)]
pub(super) struct Share(Option<OwnedSemaphorePermit>);

impl Default for Budget {
    fn default() -> Budget {
        let room = |units: u32| Arc::new(Semaphore::new(units as usize));
        Budget { small: room(SMALL_UNITS), spare: room(SPARE_UNITS), large: room(LARGE_UNITS) }
    }
}

impl Budget {
    /// Waits until a share has so many bytes. A request that needs more than the room for large ones gets all of that.
    pub(super) async fn grow(&self, share: &mut Share, bytes: usize) -> Result<(), Error> {
        let units = u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).min(LARGE_UNITS);
        if units <= share.units() {
            return Ok(());
        }
        let own = if bytes <= COPIES * SMALL_BYTES_MAX { &self.small } else { &self.large };
        let rooms = || iter::once(own).chain((units <= SPARE_SHARE_MAX).then_some(&self.spare));
        let lacking = |room| if share.is_in(room) { units - share.units() } else { units };
        let mut more = rooms().find_map(|room| Arc::clone(room).try_acquire_many_owned(lacking(room)).ok());
        if more.is_none() {
            // Requests that hold a share may wait for each other, so they give up sooner than those in the queue.
            let time_max = if rooms().any(|room| share.is_in(room)) { WAIT_MAX / 10 } else { WAIT_MAX };
            let waits = rooms().map(|room| Box::pin(Arc::clone(room).acquire_many_owned(lacking(room))));
            // Waiting is rare, and the future of every append would have room for it.
            let first = Box::pin(timeout(time_max, select_all(waits)));
            more = first.await.ok().and_then(|(permit, ..)| permit.ok());
        }
        share.add(more.ok_or_else(|| {
            Error::Later("other requests take all memory that there is for bodies".to_owned())
        })?);
        Ok(())
    }
}

impl Share {
    fn units(&self) -> u32 {
        self.0.as_ref().map_or(0, |held| u32::try_from(held.num_permits()).unwrap_or(u32::MAX))
    }

    fn is_in(&self, room: &Arc<Semaphore>) -> bool {
        self.0.as_ref().is_some_and(|held| Arc::ptr_eq(held.semaphore(), room))
    }

    /// A share is in one room, so memory from another one replaces what it has.
    fn add(&mut self, more: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(held) if Arc::ptr_eq(held.semaphore(), more.semaphore()) => held.merge(more),
            other => *other = Some(more),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::future::poll_immediate;

    use super::*;

    const MIB: usize = 1 << 20;

    /// Takes shares of this size until the next one would have to wait.
    async fn all_of(budget: &Budget, bytes: usize) -> Vec<Share> {
        let mut shares = Vec::new();
        loop {
            let mut share = Share::default();
            if poll_immediate(budget.grow(&mut share, bytes)).await.is_none() {
                return shares;
            }
            shares.push(share);
        }
    }

    #[tokio::test]
    async fn batches_pass_large_uploads_and_single_events_pass_both() {
        let budget = Budget::default();
        let uploads = all_of(&budget, 32 * MIB).await;
        let mut queued = Share::default();
        let mut queued = pin!(budget.grow(&mut queued, 32 * MIB));
        assert!(poll_immediate(&mut queued).await.is_none());
        let mut batches = all_of(&budget, MIB).await;
        let events = all_of(&budget, MIB / 16).await;
        assert_eq!((uploads.len(), batches.len(), events.len()), (4, 16, 256));

        // A batch that waits gets the memory of another batch, though the upload has waited for longer.
        let mut next = Share::default();
        let mut next = pin!(budget.grow(&mut next, MIB));
        assert!(poll_immediate(&mut next).await.is_none());
        batches.pop();
        assert!(matches!(poll_immediate(&mut next).await, Some(Ok(()))));
        assert!(poll_immediate(&mut queued).await.is_none());
    }

    #[tokio::test]
    async fn a_share_that_grows_leaves_nothing_in_the_rooms_that_it_has_left() {
        let budget = Budget::default();
        let free =
            || [&budget.small, &budget.spare, &budget.large].map(|room| room.available_permits() >> 10);
        let (uploads, mut share) = (all_of(&budget, 64 * MIB).await, Share::default());
        for (bytes, expected) in [(1, [15, 16, 0]), (MIB, [16, 15, 0]), (3 * MIB, [16, 13, 0])] {
            budget.grow(&mut share, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
        drop(uploads);
        for (bytes, expected) in [(20 * MIB, [16, 16, 108]), (500 * MIB, [16, 16, 0])] {
            budget.grow(&mut share, bytes).await.unwrap();
            assert_eq!(free(), expected, "{bytes}");
        }
    }
}
