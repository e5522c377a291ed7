//! `Fetches`: the ranges of one version that are on their way from the store, and which of them a reader waits
//! for instead of asking the store itself.

use std::ops::Range;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sizes::{BLOCK_BYTES, WHOLE_BYTES};

/// A reader waits for a fetch that has at most this many bytes to go before those of the reader. No object that is
/// fetched whole is longer, so all its readers share one fetch.
const AHEAD_BYTES_MAX: u64 = WHOLE_BYTES;

/// How long a reader waits for another one that has begun to fetch the next bytes, and does not take them.
const COMING_MAX: Duration = Duration::from_secs(1);

/// A fetch for which the store has sent nothing for this long counts as stalled.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// How often a waiting reader looks whether the fetch has stalled.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How the wait for another reader's fetch has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waited {
    /// No fetch brings the bytes.
    NotAtAll,
    /// The bytes may be here now, or else they are worth another wait.
    AWhile,
    /// The other reader does not take the bytes that the store sends.
    InVain,
}

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    running: Mutex<Vec<Arc<Coming>>>,
    /// Tells readers that more bytes have arrived, or that a fetch has ended.
    moved: Notify,
    /// How many fetches have ended.
    ended: AtomicU64,
}

/// A range that is being fetched.
#[derive(Debug)]
struct Coming {
    range: Range<u64>,
    /// The offset of the next bytes that the store will send.
    reached: AtomicU64,
    /// Since when its reader is waiting for the store, if it is.
    awaited: Mutex<Option<Instant>>,
}

impl Coming {
    /// Returns true if a reader of this range gains by waiting for its first bytes. Fetches cover whole
    /// blocks, so the fetch of one column ends within the next column. A reader that merely begins in the last block
    /// needs a request of its own in any case, and would only send it later.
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
    /// Announces that these bytes are being fetched.
    pub(crate) fn begin(self: &Arc<Self>, range: Range<u64>) -> Fetch {
        let awaited = Some(Instant::now()).into();
        let coming = Arc::new(Coming { reached: range.start.into(), range, awaited });
        locked(&self.running).push(Arc::clone(&coming));
        Fetch { coming, all: Arc::clone(self) }
    }

    /// Returns true if a fetch will soon bring the bytes with which this range begins. A stalled fetch does not
    /// count, so one more reader asks. If its fetch stalls too, the store is slow, and more requests would not help.
    pub(crate) fn bring(&self, wanted: &Range<u64>) -> bool {
        let running = locked(&self.running);
        let mut bringing = running.iter().filter(|coming| coming.brings(wanted));
        bringing.next().is_some_and(|first| !first.is_stalled() || bringing.next().is_some())
    }

    /// Returns how many fetches have ended. A fetch is counted here before [`Fetches::bring`] stops seeing it.
    pub(crate) fn ended(&self) -> u64 {
        self.ended.load(Ordering::SeqCst)
    }

    /// If there is such a fetch, waits until any fetch has moved.
    pub(crate) async fn wait_for(&self, wanted: &Range<u64>) -> Waited {
        let mut moved = pin!(self.moved.notified());
        moved.as_mut().enable();
        if !self.bring(wanted) {
            return Waited::NotAtAll;
        }
        let is_slow_store = self.wait_for_store(wanted);
        let time_max = if is_slow_store { LOOK_EVERY } else { COMING_MAX };
        let is_stuck = tokio::time::timeout(time_max, moved).await.is_err();
        // If the store's answer has come just now, its reader has had no time to take it.
        if is_stuck && !is_slow_store && !self.wait_for_store(wanted) {
            Waited::InVain
        } else {
            Waited::AWhile
        }
    }

    /// Returns true if there is such a fetch, and its reader is waiting for the store.
    fn wait_for_store(&self, wanted: &Range<u64>) -> bool {
        let is_it = |coming: &Arc<Coming>| coming.brings(wanted) && locked(&coming.awaited).is_some();
        locked(&self.running).iter().any(is_it)
    }
}

/// A range that is being fetched, until this is dropped.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// The one in `all`. Another fetch may have an equal range, so its address identifies it.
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

    /// Reports that some of its bytes have arrived. If they were not kept, no reader waits for this range any
    /// more.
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
