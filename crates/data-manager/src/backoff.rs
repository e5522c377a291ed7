//! Exponential backoff and jitter, for the delays before a failed chunk or source is tried again. Pure.

use std::time::Duration;

/// Returns `initial`, doubled `times` times, but at most `limit`.
pub(crate) fn doubled(initial: Duration, times: u32, limit: Duration) -> Duration {
    2u32.checked_pow(times).and_then(|factor| initial.checked_mul(factor)).unwrap_or(limit).min(limit)
}

/// Returns a random duration between zero and `duration` (full jitter). `random` is uniform over all of `u64`.
pub(crate) fn jitter(duration: Duration, random: u64) -> Duration {
    let part_ns = (duration.as_nanos() * u128::from(random)) >> 64;
    u64::try_from(part_ns).map_or(duration, Duration::from_nanos)
}
