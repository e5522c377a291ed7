//! Exponential backoff and jitter. Pure.

use std::time::Duration;

/// Returns `first`, doubled `times` times, but at most `last`.
pub(crate) fn doubled(first: Duration, times: u32, last: Duration) -> Duration {
    2u32.checked_pow(times).and_then(|factor| first.checked_mul(factor)).unwrap_or(last).min(last)
}

/// Returns the fraction `random` / 2^64 of `duration`.
pub(crate) fn jitter(duration: Duration, random: u64) -> Duration {
    let part_ns = (duration.as_nanos() * u128::from(random)) >> 64;
    u64::try_from(part_ns).map_or(duration, Duration::from_nanos)
}
