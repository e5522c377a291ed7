//! Request coalescing. `Fetches` tracks the running *fetches* (range downloads from the store) of one version of an
//! object. A reader with a cache miss can wait for another reader's fetch, instead of requesting the same bytes.
//!
//! A fetch only advances while the reader that started it consumes the response. So it can stall for two reasons: the
//! store sends nothing, or its reader has stopped.

use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sizes::{BLOCK_BYTES, SMALL_OBJECT_BYTES_MAX};

/// A reader only waits for a fetch that has at most this many bytes to go before the reader's first byte. This is the
/// size limit of objects that are fetched whole, so all readers of such an object share one fetch.
const AHEAD_BYTES_MAX: u64 = SMALL_OBJECT_BYTES_MAX;

/// How long a reader waits for a fetch whose own reader has stopped consuming the response.
const READER_STALL_MAX: Duration = Duration::from_secs(1);

/// A fetch for which the store has sent nothing for this long counts as stalled.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How often a waiting reader checks whether the fetch has stalled.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The result of waiting for another reader's fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitOutcome {
    /// No fetch covers the bytes.
    NoFetch,
    /// The bytes may be cached now. If they are not, it is worth waiting again.
    Retry,
    /// The fetch's reader is not consuming the response.
    ReaderStalled,
}

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    running: Mutex<Vec<Arc<FetchProgress>>>,
    /// Wakes waiting readers when blocks were written, or a fetch has ended.
    progressed: Notify,
    /// How many fetches have ended.
    ended: AtomicU64,
}

/// The progress of one fetch.
#[derive(Debug)]
struct FetchProgress {
    range: Range<u64>,
    /// The offset of the next bytes that the store will send.
    next_offset: AtomicU64,
    /// Since when the fetch has been waiting for the store. `None` while it waits for its own reader.
    waiting_since: Mutex<Option<Instant>>,
}

impl FetchProgress {
    /// Returns true if a reader of `wanted` benefits from waiting for this fetch.
    ///
    /// Fetches cover whole cache blocks, so the fetch of one Parquet column ends inside the next column. If `wanted`
    /// starts in the fetch's last block and continues beyond it, the reader needs its own request anyway, and waiting
    /// would just delay that request.
    fn will_deliver(&self, wanted: &Range<u64>) -> bool {
        self.range.contains(&wanted.start)
            && wanted.start.saturating_sub(self.next_offset.load(Ordering::Relaxed)) <= AHEAD_BYTES_MAX
            && (wanted.end <= self.range.end || self.range.end - wanted.start > BLOCK_BYTES)
    }

    /// Returns true if the store has sent nothing for [`SILENCE_MAX`].
    fn is_stalled(&self) -> bool {
        locked(&self.waiting_since).is_some_and(|since| since.elapsed() >= SILENCE_MAX)
    }
}

impl Fetches {
    /// Registers a fetch of this range.
    pub(crate) fn register(self: &Arc<Self>, range: Range<u64>) -> Fetch {
        let waiting_since = Some(Instant::now()).into();
        let fetch = Arc::new(FetchProgress { next_offset: range.start.into(), range, waiting_since });
        locked(&self.running).push(Arc::clone(&fetch));
        Fetch { progress: fetch, fetches: Arc::clone(self) }
    }

    /// Returns true if a fetch will soon deliver the start of this range. A single stalled fetch does not count, so one
    /// more reader sends a (hedged) request. If that stalls too, the store is slow, and more requests would not help.
    pub(crate) fn will_deliver(&self, wanted: &Range<u64>) -> bool {
        let running = locked(&self.running);
        let mut delivering = running.iter().filter(|fetch| fetch.will_deliver(wanted));
        delivering.next().is_some_and(|first| !first.is_stalled() || delivering.next().is_some())
    }

    /// Returns how many fetches have ended. A fetch is counted before [`Fetches::will_deliver`] stops seeing it.
    pub(crate) fn ended(&self) -> u64 {
        self.ended.load(Ordering::SeqCst)
    }

    /// If a fetch will deliver the start of this range, waits until any fetch makes progress, or a timeout expires.
    pub(crate) async fn wait_for(&self, wanted: &Range<u64>) -> WaitOutcome {
        let mut progressed = pin!(self.progressed.notified());
        // Subscribe before the check, so that no progress in between is missed.
        progressed.as_mut().enable();
        if !self.will_deliver(wanted) {
            return WaitOutcome::NoFetch;
        }

        let was_waiting_for_store = self.is_waiting_for_store(wanted);
        let wait_max = if was_waiting_for_store { STALL_CHECK_INTERVAL } else { READER_STALL_MAX };
        let has_timed_out = tokio::time::timeout(wait_max, progressed).await.is_err();
        // If the store has responded only just now, the fetch's reader has had no time to consume the bytes.
        if has_timed_out && !was_waiting_for_store && !self.is_waiting_for_store(wanted) {
            WaitOutcome::ReaderStalled
        } else {
            WaitOutcome::Retry
        }
    }

    /// Returns true if a fetch that covers this range is waiting for the store, and not for its reader.
    fn is_waiting_for_store(&self, wanted: &Range<u64>) -> bool {
        let is_waiting =
            |fetch: &Arc<FetchProgress>| fetch.will_deliver(wanted) && locked(&fetch.waiting_since).is_some();
        locked(&self.running).iter().any(is_waiting)
    }
}

/// The guard of a registered fetch. Dropping it ends the fetch.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// This fetch's element of `fetches.running`. It is identified by address, because another fetch may have the
    /// same range.
    progress: Arc<FetchProgress>,
    fetches: Arc<Fetches>,
}

impl Fetch {
    pub(crate) fn set_waiting_for_store(&self, is_waiting: bool) {
        *locked(&self.progress.waiting_since) = is_waiting.then(Instant::now);
    }

    pub(crate) fn set_reached(&self, offset: u64) {
        self.progress.next_offset.store(offset, Ordering::Relaxed);
    }

    /// Wakes the waiting readers after a write. If the blocks were not cached, the fetch is unregistered, because
    /// waiting for it is useless.
    pub(crate) fn report_write(&self, is_cached: bool) {
        if !is_cached {
            locked(&self.fetches.running).retain(|fetch| !Arc::ptr_eq(fetch, &self.progress));
        }
        self.fetches.progressed.notify_waiters();
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.fetches.ended.fetch_add(1, Ordering::SeqCst);
        // This unregisters the fetch, and wakes the waiting readers.
        self.report_write(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_whose_bytes_are_not_kept_ends_no_other() {
        let fetches = Arc::new(Fetches::default());
        let range = 0..9;
        let first = fetches.register(range.clone());
        first.report_write(false);
        assert!(!fetches.will_deliver(&range));
        let second = fetches.register(range.clone());
        drop(first);
        assert!(fetches.will_deliver(&range), "the second fetch goes on");
        drop(second);
        assert!(!fetches.will_deliver(&range));
    }
}
