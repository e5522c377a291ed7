//! Notifications of the group commit, which writes the queued appends in *rounds*. A [`Round`] delivers its outcome to
//! the threads and futures that wait for it, and a [`Signal`] wakes the readers that tail the log.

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
    /// The durability level that the round's records have reached.
    pub(crate) level: Level,
    /// Records below this id were committed, and the others were not.
    pub(crate) upto: u64,
    /// Why the other records were not committed.
    pub(crate) error: Option<Error>,
    /// The error's id in `UnreportedFailures`, if it has affected any ticket (asynchronous append).
    pub(crate) failure_id: Option<u64>,
    /// The monotonic time at which the round ended.
    pub(crate) ended_at: Duration,
}

impl Outcome {
    /// Returns the result for an entry that needs all records below `needed` to be committed.
    pub(crate) fn result_for(&self, needed: u64) -> Result<Level, Error> {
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
    /// Futures to wake. The lock is never held during I/O or a wake-up.
    wakers: Mutex<Vec<Waker>>,
}

impl Round {
    /// Registers `waker` for the end of the round. Returns true instead if the round has already ended.
    pub(crate) fn register(&self, waker: &Waker) -> bool {
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        // Checked under the lock that `end` takes, so that no waker is added after the wakers were drained.
        if self.outcome.get().is_some() {
            return true;
        }
        if !wakers.iter().any(|registered| registered.will_wake(waker)) {
            wakers.push(waker.clone());
        }
        false
    }

    /// Blocks until the round has ended. Another thread must be leading it.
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

    /// Sets the outcome, and wakes `waiters` and all registered futures.
    pub(crate) fn end(&self, outcome: Outcome, waiters: &[Thread]) {
        let wakers = {
            let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
            // A round ends only once. If a bug ended it twice, the first outcome stays, because waiters may have seen
            // it.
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

/// A waker that unparks a thread.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The limit on registered wakers. A future beyond the limit is woken immediately, and polls again.
#[cfg(feature = "async")]
pub(super) const WAKERS_MAX: usize = 1 << 16;

/// Notifies tailing readers, both threads and futures, that the log has changed.
#[derive(Debug, Default)]
pub(crate) struct Signal {
    /// The number of threads and futures that wait, or are about to.
    waiting: AtomicUsize,
    /// Futures to wake. A waiter holds this lock during its last check, so that it misses no notification.
    wakers: Mutex<Vec<Waker>>,
    changed: Condvar,
    /// The log was shut down. Set before the last notification, and checked by each waiter before it sleeps.
    is_ended: AtomicBool,
}

impl Signal {
    /// Wakes all waiters. The change must have been published before.
    pub(crate) fn notify_all(&self) {
        // Pairs with the fence of a waiter: either it sees what was published, or it is counted here.
        fence(Ordering::SeqCst);
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return;
        }
        let wakers = std::mem::take(&mut *self.wakers.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
        self.waiting.fetch_sub(wakers.len(), Ordering::Relaxed);
        for waker in wakers {
            waker.wake();
        }
    }

    /// Wakes all waiters, and makes later waits return immediately.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::Release);
        self.notify_all();
    }

    /// Blocks until a notification or the timeout, unless `is_ready` returns true. Returns whether the wait timed out.
    pub(crate) fn wait(&self, timeout: Duration, is_ready: impl Fn() -> bool) -> bool {
        let wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        self.waiting.fetch_add(1, Ordering::Relaxed);
        fence(Ordering::SeqCst);
        let mut timed_out = false;
        if !is_ready() && !self.is_ended.load(Ordering::Acquire) {
            let waited = self.changed.wait_timeout(wakers, timeout).unwrap_or_else(PoisonError::into_inner);
            timed_out = waited.1.timed_out();
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        timed_out
    }

    /// Registers `waker` for the next notification. Returns true instead if `is_ready` does, or if the log was shut
    /// down.
    #[cfg(feature = "async")]
    pub(crate) fn register(&self, waker: &Waker, is_ready: impl Fn() -> bool) -> bool {
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        let is_registered = wakers.iter().any(|registered| registered.will_wake(waker));
        let must_register = !is_registered && wakers.len() < WAKERS_MAX;
        if must_register {
            self.waiting.fetch_add(1, Ordering::Relaxed);
        }

        fence(Ordering::SeqCst);
        if is_ready() || self.is_ended.load(Ordering::Acquire) {
            if must_register {
                self.waiting.fetch_sub(1, Ordering::Relaxed);
            }
            return true;
        }

        if must_register {
            wakers.push(waker.clone());
        } else if !is_registered {
            // The list is full, so the future must poll again instead of waiting.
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
