//! `SourceStats`: the median latency and throughput of a source. The scheduler derives two things from them. Pure.
//!
//! - The length of a run, which is one range request. A long request amortizes the *wait* (the time to first byte),
//!   and a short one frees its connection sooner.
//! - The *load* of a request: the share of its time in which it receives bytes. The concurrency limit applies to the
//!   total load, so it admits more requests if they mostly wait.

use std::time::Duration;

/// The load of a request that receives bytes all the time. A request that mostly waits for its first byte has a
/// proportionally smaller load, but at least an eighth.
pub(crate) const FULL_LOAD: u32 = 1_024;

const LOAD_MIN: u32 = FULL_LOAD / 8;

/// The target duration of a request to a distant source. More urgent requests then wait no longer than this for its
/// connection.
const RUN_TIME_MS: u64 = 250;

const RUN_BYTES_MIN: u64 = 1 << 20;

/// The request length for nearby and unknown sources. For distant sources it is the upper limit, unless a long wait
/// needs more to be amortized. Shorter requests to nearby sources would gain nothing, and a crash would interrupt
/// more of them.
const RUN_BYTES_MAX: u64 = 16 << 20;

/// A source is distant if the time to first byte of its long responses is at least this.
const DISTANT_LATENCY_MIN: Duration = Duration::from_millis(10);

/// To amortize the wait, a request's transfer should take this many times as long as the server's part of the wait.
/// That part can be long: some servers read the whole object before they send a range of it.
const RUN_WAITS: u64 = 10;

/// The part of the wait that is attributed to the network, and not to the server. It need not be amortized, because
/// other requests receive bytes meanwhile.
const NETWORK_LATENCY_MS: u64 = 50;

/// If connections would otherwise be idle, a file is split into shorter requests. The transfer of each still takes at
/// least this many times the whole wait.
const RUN_WAITS_IDLE: u64 = 2;

/// A request for at least this many bytes counts as long. Its time to first byte may be much higher than that of
/// others.
pub(crate) const LONG_BYTES_MIN: u64 = 1 << 20;

/// The median times of a source's responses, or `None` if none are known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SourceStats {
    /// The time until the first byte.
    pub(crate) first_byte: Option<Duration>,
    /// The time until the first byte, for long responses only.
    pub(crate) long_body_first_byte: Option<Duration>,
    /// The transfer time per MiB after the first byte.
    pub(crate) per_mib: Option<Duration>,
}

impl SourceStats {
    /// Returns how many bytes arrive in this many milliseconds.
    fn bytes_in(&self, ms: u64) -> Option<u64> {
        let per_mib_ms = u64::try_from(self.per_mib?.as_millis()).unwrap_or(u64::MAX).max(1);
        Some((ms << 20) / per_mib_ms)
    }

    /// Returns the expected time to first byte of a request for `bytes`, in milliseconds.
    fn wait_ms(&self, bytes: u64) -> Option<u64> {
        let wait = self.long_body_first_byte.filter(|_| bytes >= LONG_BYTES_MIN).or(self.first_byte)?;
        // A day is as good as forever, and prevents an overflow.
        u64::try_from(wait.min(Duration::from_hours(24)).as_millis()).ok()
    }

    /// Returns how many of the next `rest` bytes of a file one request should fetch: an equal share for each idle
    /// connection, within the limits that the source's speed sets.
    pub(crate) fn run_bytes(&self, rest: u64, idle_connections: u32) -> u64 {
        let wait_ms = self.wait_ms(rest).unwrap_or(0);
        let bytes_within = |ms: u64| self.bytes_in(ms).unwrap_or(RUN_BYTES_MAX);
        let is_distant = self.long_body_first_byte.is_some_and(|wait| wait >= DISTANT_LATENCY_MIN);
        let base_bytes = if is_distant {
            bytes_within(RUN_TIME_MS).clamp(RUN_BYTES_MIN, RUN_BYTES_MAX)
        } else {
            RUN_BYTES_MAX
        };
        let bytes_min = base_bytes.max(bytes_within(RUN_WAITS_IDLE * wait_ms));
        let bytes_max = bytes_min.max(bytes_within(RUN_WAITS * wait_ms.saturating_sub(NETWORK_LATENCY_MS)));
        let bytes = (rest / u64::from(idle_connections.max(1))).clamp(bytes_min, bytes_max);
        // If the remainder is too short for a request of its own, it is included.
        if rest.saturating_sub(bytes) < bytes_min { rest } else { bytes }
    }

    /// Returns the load of a request for up to `bytes`: the fraction of its duration in which it receives bytes, scaled
    /// to `FULL_LOAD`.
    ///
    /// If the wait or the transfer rate is unknown, as for a source that has only sent short bodies, the result is
    /// the full load. With a lower guess, too many requests would be open at once, and those that never get a
    /// response would have to be aborted one by one.
    pub(crate) fn load(&self, bytes: u64) -> u32 {
        // The wait is expressed as the bytes that could have arrived during it.
        let wait_bytes = self.wait_ms(bytes).and_then(|wait_ms| self.bytes_in(wait_ms)).unwrap_or(0);
        let bytes_with_wait = u128::from(bytes.max(1)) + u128::from(wait_bytes);
        let load = u128::from(bytes.max(1)) * u128::from(FULL_LOAD) / bytes_with_wait;
        u32::try_from(load).unwrap_or(FULL_LOAD).clamp(LOAD_MIN, FULL_LOAD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns a source with this wait for the first byte, and this time per MiB after that.
    fn usual(wait_ms: u64, per_mib_ms: u64) -> SourceStats {
        let ms = |ms| Some(Duration::from_millis(ms));
        SourceStats { first_byte: ms(wait_ms), long_body_first_byte: ms(wait_ms), per_mib: ms(per_mib_ms) }
    }

    #[test]
    fn a_request_brings_16_mib_of_a_source_that_is_unknown_or_fast_or_near() {
        let without_long = SourceStats { long_body_first_byte: None, ..usual(1, 100) };
        for usual in [SourceStats::default(), without_long, usual(10, 4), usual(5, 0), usual(9, 100)] {
            assert_eq!(usual.run_bytes(100 * MIB, 1), 16 * MIB);
            assert_eq!(usual.run_bytes(31 * MIB, 8), 31 * MIB, "no request is made for less");
            assert_eq!(usual.run_bytes(5, 8), 5);
        }
    }

    #[test]
    fn a_request_to_a_far_source_ends_in_a_quarter_of_a_second() {
        assert_eq!(usual(10, 50).run_bytes(100 * MIB, 1), 5 * MIB);
        assert_eq!(usual(10, 10_000).run_bytes(100 * MIB, 1), MIB, "though it is worth making");
    }

    #[test]
    fn a_file_is_shared_among_connections_that_would_be_idle() {
        assert_eq!(usual(1_000, 100).run_bytes(180 * MIB, 6), 30 * MIB);
        assert_eq!(
            usual(1_000, 100).run_bytes(400 * MIB, 400),
            20 * MIB,
            "but not for requests that mostly wait"
        );
    }

    #[test]
    fn a_source_that_is_waited_for_long_is_asked_for_more_at_once() {
        assert_eq!(usual(1_050, 100).run_bytes(1_000 * MIB, 1), 100 * MIB);
        assert_eq!(usual(1_050, 100).run_bytes(115 * MIB, 1), 115 * MIB);
        assert_eq!(usual(80, 100).run_bytes(1_000 * MIB, 1), 3 * MIB, "which the way does not count for");
        let most = usual(u64::MAX, 1).run_bytes(u64::MAX, 1);
        assert!(most > 1_000_000 * MIB, "and no wait is too long to be reckoned with");
    }

    #[test]
    fn long_requests_are_judged_by_long_ones() {
        let usual =
            SourceStats { long_body_first_byte: Some(Duration::from_millis(1_050)), ..usual(10, 100) };
        assert_eq!(usual.run_bytes(1_000 * MIB, 1), 100 * MIB);
        assert!(usual.load(MIB) < usual.load(MIB - 1));
    }

    #[test]
    fn a_request_that_mostly_waits_is_an_eighth_of_one_that_moves_bytes_at_least() {
        let even = usual(100, 100);
        assert_eq!(even.load(MIB), FULL_LOAD / 2);
        assert_eq!(even.load(1), FULL_LOAD / 8);
        assert_eq!(even.load(0), FULL_LOAD / 8);
        assert_eq!(usual(0, 100).load(0), FULL_LOAD, "nothing is waited for");
        assert!(even.load(u64::MAX) >= FULL_LOAD - 1);
    }

    #[test]
    fn a_source_of_which_not_both_are_known_is_asked_for_no_more_than_the_window_holds() {
        let first_byte = Some(Duration::from_millis(1));
        for usual in [
            SourceStats::default(),
            SourceStats { first_byte, long_body_first_byte: first_byte, per_mib: None },
        ] {
            assert_eq!(usual.load(1), FULL_LOAD);
        }
    }
}
