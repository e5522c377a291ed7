//! `OutageRetry`: lets the requests of a long job retry through a short outage of their bucket. Otherwise the job would
//! restart after each outage, and might never finish. The job enables these retries by holding an [`Insisting`] guard.
//!
//! It also remembers which operations the credentials have permitted, which decides whether a denial is transient.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use host::Clock;

use crate::operation::Operation;

/// How long one request is retried, and the pause between two attempts.
const WAIT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);

/// The retry state that a store shares with all stores derived from it.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutageRetry(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The number of live [`Insisting`] guards.
    guards: AtomicUsize,
    /// A bit for each `Operation` that the credentials are known to permit.
    permitted: AtomicU8,
}

/// A retry guard. While it lives, a request with a transient failure is retried for half a minute.
#[derive(Debug)]
#[must_use]
pub struct Insisting(OutageRetry);

impl OutageRetry {
    pub(crate) fn begin(&self) -> Insisting {
        self.0.guards.fetch_add(1, Ordering::Relaxed);
        Insisting(self.clone())
    }

    /// Records that an operation has succeeded.
    pub(crate) fn permit(&self, operation: Operation) {
        self.0.permitted.fetch_or(1 << operation as u8, Ordering::Relaxed);
    }

    /// Treats all operations as having succeeded, so that every denial is transient.
    pub(crate) fn permit_all(&self) {
        self.0.permitted.store(u8::MAX, Ordering::Relaxed);
    }

    /// Returns whether this operation has succeeded before, in which case a denial is transient: the credentials have
    /// expired or were revoked, and their replacement will be loaded. Credentials that never worked are a
    /// configuration error.
    pub(crate) fn was_permitted(&self, operation: Operation) -> bool {
        self.0.permitted.load(Ordering::Relaxed) & (1 << operation as u8) != 0
    }

    /// Returns the retry policy of one request. Call it after each transient failure: it sleeps and returns true if a
    /// retry is due.
    pub(crate) fn request_policy(&self) -> impl FnMut() -> bool {
        let mut first_failure_at = None;
        move || {
            let now = Clock::system().monotonic();
            let should_retry = self.0.guards.load(Ordering::Relaxed) > 0
                && now.saturating_sub(*first_failure_at.get_or_insert(now)) < WAIT_MAX;
            if should_retry {
                thread::park_timeout(PAUSE);
            }
            should_retry
        }
    }
}

impl Drop for Insisting {
    fn drop(&mut self) {
        self.0.0.guards.fetch_sub(1, Ordering::Relaxed);
    }
}
