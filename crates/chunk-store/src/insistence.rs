//! `Insistence`: lets the requests of a long job wait through a short outage of their bucket. Otherwise the job would
//! begin anew after each outage, and might never end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use host::Clock;

/// How long one request is repeated, and the pause between two tries.
const WAIT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);

/// How many jobs insist. A store shares it with all that are made from it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Insistence(Arc<AtomicUsize>);

/// While this lives, a request whose failure may pass is repeated for half a minute.
#[derive(Debug)]
#[must_use]
pub struct Insisting(Insistence);

impl Insistence {
    pub(crate) fn begin(&self) -> Insisting {
        self.0.fetch_add(1, Ordering::Relaxed);
        Insisting(self.clone())
    }

    /// Returns what one request calls after each failure that may pass. That pauses, and says whether to try again.
    pub(crate) fn of_request(&self) -> impl FnMut() -> bool {
        let mut since = None;
        move || {
            let now = Clock::system().monotonic();
            let goes_on = self.0.load(Ordering::Relaxed) > 0
                && now.saturating_sub(*since.get_or_insert(now)) < WAIT_MAX;
            if goes_on {
                thread::park_timeout(PAUSE);
            }
            goes_on
        }
    }
}

impl Drop for Insisting {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
