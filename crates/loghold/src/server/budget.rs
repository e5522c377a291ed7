//! `Budget`: the memory that the bodies of all requests share, whichever protocol they come by.

use std::sync::Arc;
use std::time::Duration;

use streams::Error;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// How long a request waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The memory for bodies, in units of 1 KiB. Small ones have their own, so that they do not wait behind large ones.
const UNIT: usize = 1 << 10;
const LARGE_UNITS: u32 = 128 << 10;
const SMALL_UNITS: u32 = 32 << 10;
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;

/// A body is in memory twice until it is written: as it came, and as the log takes it.
pub(super) const COPIES: usize = 2;

/// The memory that bodies may take together. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Budget {
    small: Arc<Semaphore>,
    large: Arc<Semaphore>,
}

/// A part of the budget. Dropping it gives it back.
#[derive(Debug, Default)]
pub(super) struct Share(Option<OwnedSemaphorePermit>);

impl Default for Budget {
    fn default() -> Budget {
        let [small, large] = [SMALL_UNITS, LARGE_UNITS].map(|units| Arc::new(Semaphore::new(units as usize)));
        Budget { small, large }
    }
}

impl Budget {
    /// Waits until a share has so many bytes. A request that needs more than the whole budget gets the whole.
    pub(super) async fn grow(&self, share: &mut Share, bytes: usize) -> Result<(), Error> {
        let units = u32::try_from(bytes.div_ceil(UNIT)).unwrap_or(u32::MAX).min(LARGE_UNITS);
        let room = if bytes <= COPIES * SMALL_BYTES_MAX { &self.small } else { &self.large };
        let held = share.0.as_ref().map_or(0, |held| u32::try_from(held.num_permits()).unwrap_or(u32::MAX));
        if units <= held {
            return Ok(());
        }
        let is_same_room = share.0.as_ref().is_some_and(|held| Arc::ptr_eq(held.semaphore(), room));
        let lacking = if is_same_room { units - held } else { units };
        // Requests that hold a share may wait for each other, so they give up sooner than those in the queue.
        let time_max = if is_same_room { WAIT_MAX / 10 } else { WAIT_MAX };
        let more = match Arc::clone(room).try_acquire_many_owned(lacking) {
            Ok(more) => Some(more),
            // Waiting is rare, and the future of every append would have room for it.
            Err(_) => Box::pin(timeout(time_max, Arc::clone(room).acquire_many_owned(lacking)))
                .await
                .ok()
                .and_then(Result::ok),
        };
        let more = more.ok_or_else(|| {
            Error::Later("other requests take all memory that there is for bodies".to_owned())
        })?;
        match share.0.as_mut().filter(|_| is_same_room) {
            Some(held) => held.merge(more),
            None => share.0 = Some(more),
        }
        Ok(())
    }
}
