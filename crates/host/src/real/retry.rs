//! Polling for conditions that no event reports, such as the release of a lock.

use std::time::Duration;

use rustix::event::{Timespec, poll};

use crate::clock::Clock;

const BUSY_PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// Calls `attempt` every 20 ms until it returns a value or an error, or until `time` has passed.
pub(super) fn retry_for<T, E>(
    time: Duration,
    mut attempt: impl FnMut() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let clock = Clock::system();
    let began = clock.monotonic();
    loop {
        let found = attempt()?;
        if found.is_some() || clock.monotonic().saturating_sub(began) >= time {
            return Ok(found);
        }
        poll(&mut [], Some(&BUSY_PAUSE)).unwrap_or_default();
    }
}
