//! Converts a duration to milliseconds, the unit in which durations are stored and compared. Pure.

use std::time::Duration;

pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
