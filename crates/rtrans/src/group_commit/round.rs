//! Wakes the waiters of a group commit: the threads and futures of a [`Round`], and the followers of the
//! log.

use std::sync::{Arc, OnceLock, PoisonError};
use std::task::{Wake, Waker};
use std::time::Duration;

use crate::error::Error;
use crate::options::Level;
use crate::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use crate::sync::thread::{self, Thread};
use crate::sync::{Condvar, Mutex};

/// How a round ended.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// What its records survive.
    pub(crate) level: Level,
    /// Records below are in the log, others are not.
    pub(crate) upto: u64,
    /// Why others are not.
    pub(crate) error: Option<Error>,
    /// The number under which the error waits for a ticket to claim it, if it has hit any.
    pub(crate) claim: Option<u64>,
    /// When it was known.
    pub(crate) ended_at: Duration,
}

impl Outcome {
    /// What became of an entry that needs the records before this one.
    pub(crate) fn of(&self, needed: u64) -> Result<Level, Error> {
        match &self.error {
            Some(error) if needed > self.upto => Err(error.clone()),
            _ => Ok(self.level),
        }
    }
}

/// One group commit.
#[derive(Debug, Default)]
pub(crate) struct Round {
    pub(crate) outcome: OnceLock<Outcome>,
    /// Futures to wake. Taken for memory work only.
    wakers: Mutex<Vec<Waker>>,
}

impl Round {
    /// Has a future woken at the end, unless the end is there; returns whether it is.
    pub(crate) fn register(&self, waker: &Waker) -> bool {
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        // Looked at under the lock that the end takes: no waker is added after the last one was woken.
        if self.outcome.get().is_some() {
            return true;
        }
        if !wakers.iter().any(|known| known.will_wake(waker)) {
            wakers.push(waker.clone());
        }
        false
    }

    /// Waits for the end of a round that somebody leads, as a future would.
    pub(crate) fn wait(&self) -> &Outcome {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        loop {
            self.register(&waker);
            if let Some(outcome) = self.outcome.get() {
                return outcome;
            }
            thread::park();
        }
    }

    /// Ends the round, and wakes everybody.
    pub(crate) fn end(&self, outcome: Outcome, waiters: &[Thread]) {
        let wakers = {
            let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
            // A round ends once: a second outcome would be a bug, and the first one is what was acted on.
            drop(self.outcome.set(outcome));
            std::mem::take(&mut *wakers)
        };
        for waiter in waiters {
            waiter.unpark();
        }
        for waker in wakers {
            waker.wake();
        }
    }
}

/// Wakes a thread as a future is woken.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Futures that wait at a time. More find themselves woken at once, and look again.
#[cfg(feature = "async")]
pub(super) const WAKERS_MAX: usize = 1 << 16;

/// Reports that the log has new records.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    /// Threads and futures that wait, or are about to.
    waiting: AtomicUsize,
    /// Futures to wake. Held while a waiter looks for the last time, so that it is not notified in between.
    wakers: Mutex<Vec<Waker>>,
    moved: Condvar,
    /// Nothing comes any more. Set before all are notified of it, and looked at before they sleep.
    is_ended: AtomicBool,
}

impl Signal {
    /// Wakes everybody. What they are to see was published before.
    pub(crate) fn notify_all(&self) {
        // Pairs with the fence of a waiter: either it sees what was published, or it is counted here.
        fence(Ordering::SeqCst);
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return;
        }
        let wakers = std::mem::take(&mut *self.wakers.lock().unwrap_or_else(PoisonError::into_inner));
        self.moved.notify_all();
        self.waiting.fetch_sub(wakers.len(), Ordering::Relaxed);
        for waker in wakers {
            waker.wake();
        }
    }

    /// Wakes everybody for the last time.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::Release);
        self.notify_all();
    }

    /// Waits until it is notified, unless `is_there` says that there is something to see; at most for
    /// `timeout`. Returns whether that is over.
    pub(crate) fn wait(&self, timeout: Duration, is_there: impl Fn() -> bool) -> bool {
        let wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_add(1, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let mut is_over = false;
        if !is_there() && !self.is_ended.load(Ordering::Acquire) {
            let waited = self.moved.wait_timeout(wakers, timeout).unwrap_or_else(PoisonError::into_inner);
            is_over = waited.1.timed_out();
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        is_over
    }

    /// Has a future woken when it is notified, unless `is_there` says that there is something to see; returns
    /// that.
    #[cfg(feature = "async")]
    pub(crate) fn register(&self, waker: &Waker, is_there: impl Fn() -> bool) -> bool {
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = wakers.iter().any(|known| known.will_wake(waker));
        let is_new = !is_known && wakers.len() < WAKERS_MAX;
        if is_new {
            self.waiting.fetch_add(1, Ordering::Relaxed);
        }
        fence(Ordering::SeqCst);
        if is_there() || self.is_ended.load(Ordering::Acquire) {
            if is_new {
                self.waiting.fetch_sub(1, Ordering::Relaxed);
            }
            return true;
        }
        if is_new {
            wakers.push(waker.clone());
        } else if !is_known {
            drop(wakers);
            waker.wake_by_ref();
        }
        false
    }
}

#[cfg(all(test, feature = "async"))]
mod tests {
    use super::*;

    /// Knows whether it was woken.
    #[derive(Default)]
    struct Sleeper(AtomicBool);

    impl Wake for Sleeper {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_future_that_finds_no_room_is_woken_at_once() {
        let signal = Signal::default();
        let sleeper = Arc::new(Sleeper::default());
        signal.wakers.lock().unwrap().resize(WAKERS_MAX, Waker::noop().clone());
        assert!(!signal.register(&Waker::from(Arc::clone(&sleeper)), || false));
        assert!(sleeper.0.load(Ordering::Relaxed));
    }
}
