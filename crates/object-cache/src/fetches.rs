//! Request coalescing. `Fetches` tracks the in-flight downloads of one version of an object, so that a reader can wait
//! for another reader's download instead of requesting the same bytes.

use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sizes::{BLOCK_BYTES, WHOLE_BYTES};

/// A reader only waits for a fetch that is at most this far from the reader's first byte. No object that is fetched
/// whole is larger, so all readers of such an object share one fetch.
const AHEAD_BYTES_MAX: u64 = WHOLE_BYTES;

/// How long a reader waits for a fetch whose own reader has stopped consuming the response.
const COMING_MAX: Duration = Duration::from_secs(1);

/// A fetch for which the store has sent nothing for this long counts as stalled.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How often a waiting reader checks whether the fetch has stalled.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The result of waiting for another reader's fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waited {
    /// No fetch covers the bytes.
    NotAtAll,
    /// The bytes may be cached now. If they are not, it is worth waiting again.
    AWhile,
    /// The fetch's reader is not consuming the response.
    InVain,
}

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    running: Mutex<Vec<Arc<Coming>>>,
    /// Wakes waiting readers when blocks were written, or a fetch has ended.
    moved: Notify,
    /// How many fetches have ended.
    ended: AtomicU64,
}

/// The progress of one fetch.
#[derive(Debug)]
struct Coming {
    range: Range<u64>,
    /// The offset of the next bytes that the store will send.
    reached: AtomicU64,
    /// Since when the fetch has been waiting for the store. `None` while it waits for its own reader.
    awaited: Mutex<Option<Instant>>,
}

impl Coming {
    /// Returns true if a reader of `wanted` benefits from waiting for this fetch.
    ///
    /// Fetches cover whole blocks, so the fetch of one Parquet column ends inside the next column. A reader that only
    /// starts in the last block needs its own request anyway, and waiting would just delay that request.
    fn brings(&self, wanted: &Range<u64>) -> bool {
        self.range.contains(&wanted.start)
            && wanted.start.saturating_sub(self.reached.load(Ordering::Relaxed)) <= AHEAD_BYTES_MAX
            && (wanted.end <= self.range.end || self.range.end - wanted.start > BLOCK_BYTES)
    }

    fn is_stalled(&self) -> bool {
        locked(&self.awaited).is_some_and(|since| since.elapsed() >= SILENCE_MAX)
    }
}

impl Fetches {
    /// Registers a fetch of this range.
    pub(crate) fn begin(self: &Arc<Self>, range: Range<u64>) -> Fetch {
        let awaited = Some(Instant::now()).into();
        let coming = Arc::new(Coming { reached: range.start.into(), range, awaited });
        locked(&self.running).push(Arc::clone(&coming));
        Fetch { coming, all: Arc::clone(self) }
    }

    /// Returns true if a fetch will soon deliver the start of this range. A single stalled fetch does not count, so one
    /// more reader sends a (hedged) request. If that stalls too, the store is slow, and more requests would not help.
    pub(crate) fn bring(&self, wanted: &Range<u64>) -> bool {
        let running = locked(&self.running);
        let mut bringing = running.iter().filter(|coming| coming.brings(wanted));
        bringing.next().is_some_and(|first| !first.is_stalled() || bringing.next().is_some())
    }

    /// Returns how many fetches have ended. A fetch is counted before [`Fetches::will_deliver`] stops seeing it.
    pub(crate) fn ended(&self) -> u64 {
        self.ended.load(Ordering::SeqCst)
    }

    /// If a fetch will deliver the start of this range, waits until any fetch makes progress, or a timeout expires.
    pub(crate) async fn wait_for(&self, wanted: &Range<u64>) -> Waited {
        let mut moved = pin!(self.moved.notified());
        moved.as_mut().enable();
        if !self.bring(wanted) {
            return Waited::NotAtAll;
        }

        let is_slow_store = self.wait_for_store(wanted);
        let time_max = if is_slow_store { LOOK_EVERY } else { COMING_MAX };
        let is_stuck = tokio::time::timeout(time_max, moved).await.is_err();
        // If the store has responded only just now, the fetch's reader has had no time to consume the bytes.
        if is_stuck && !is_slow_store && !self.wait_for_store(wanted) {
            Waited::InVain
        } else {
            Waited::AWhile
        }
    }

    /// Returns true if a fetch that covers this range is waiting for the store, and not for its reader.
    fn wait_for_store(&self, wanted: &Range<u64>) -> bool {
        let is_it = |coming: &Arc<Coming>| coming.brings(wanted) && locked(&coming.awaited).is_some();
        locked(&self.running).iter().any(is_it)
    }
}

/// The guard of a registered fetch. Dropping it ends the fetch.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// This fetch's element of `all`. It is identified by address, because another fetch may have the same range.
    coming: Arc<Coming>,
    all: Arc<Fetches>,
}

impl Fetch {
    pub(crate) fn set_awaited(&self, is_awaited: bool) {
        *locked(&self.coming.awaited) = is_awaited.then(Instant::now);
    }

    pub(crate) fn set_reached(&self, offset: u64) {
        self.coming.reached.store(offset, Ordering::Relaxed);
    }

    /// Wakes the waiting readers after a write. If the blocks were not cached, the fetch is unregistered, because
    /// waiting
    /// for it is useless.
    pub(crate) fn note(&self, is_kept: bool) {
        if !is_kept {
            locked(&self.all.running).retain(|coming| !Arc::ptr_eq(coming, &self.coming));
        }
        self.all.moved.notify_waiters();
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.all.ended.fetch_add(1, Ordering::SeqCst);
        self.note(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_whose_bytes_are_not_kept_ends_no_other() {
        let fetches = Arc::new(Fetches::default());
        let range = 0..9;
        let first = fetches.begin(range.clone());
        first.note(false);
        assert!(!fetches.bring(&range));
        let second = fetches.begin(range.clone());
        drop(first);
        assert!(fetches.bring(&range), "the second fetch goes on");
        drop(second);
        assert!(!fetches.bring(&range));
    }
}
