//! `ThroughputCheck`: detects a response body that is so slow that `fetch.rs` should drop it and request it again.
//! Pure.
//!
//! A body is *crawling* if almost nothing arrives, and *outpaced* if it is much slower than other requests. All times
//! are times spent waiting for the source, so a slow disk or the bandwidth limit does not make a body look slow.

use std::time::Duration;

/// A body fails if it delivers fewer bytes than this in `CRAWL_TIME` of waiting.
pub(crate) const CRAWL_BYTES: u64 = 16 << 10;

pub(crate) const CRAWL_TIME: Duration = Duration::from_secs(15);

/// A body is outpaced if its rate is below this fraction (1/n) of the rate of other requests.
const OUTPACED_DIVISOR: u64 = 8;

/// The time over which that rate is measured. It doubles with each outpaced body of a run, because the object itself
/// may be slow.
const OUTPACED_TIME: Duration = Duration::from_secs(1);

/// After this many outpaced bodies of a run, the comparison with other requests stops.
const OUTPACED_MAX: u32 = 4;

/// A slow body that cannot be resumed is restarted only after this time. The time doubles with each attempt of its
/// chunk, up to `RESTART_DOUBLINGS_MAX` times.
const RESTART_TIME: Duration = Duration::from_secs(15);

const RESTART_DOUBLINGS_MAX: u32 = 8;

/// Measures the throughput of the response bodies of one run.
#[derive(Debug, Default)]
pub(crate) struct ThroughputCheck {
    /// All bytes of the current body.
    body: Sample,
    /// The bytes since the last check against `CRAWL_BYTES`.
    since_crawl_check: Sample,
    /// The bytes since the last comparison with other requests.
    since_comparison: Sample,
    /// How many bodies of the run were outpaced.
    pub(crate) outpaced_count: u32,
}

/// The bytes that have arrived, and the time spent waiting for them.
#[derive(Debug, Default, Clone, Copy)]
struct Sample {
    bytes: u64,
    waited: Duration,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Speed {
    Normal,
    /// Other requests are many times as fast, so the rest of the body is requested again.
    Outpaced,
    /// Almost nothing arrives.
    Crawling,
}

impl ThroughputCheck {
    /// Resets the measurements for the run's next body.
    pub(crate) fn begin(&mut self) {
        *self = ThroughputCheck { outpaced_count: self.outpaced_count, ..ThroughputCheck::default() };
    }

    /// Returns the bytes of this body so far, and the time spent waiting for them.
    pub(crate) fn body(&self) -> (u64, Duration) {
        (self.body.bytes, self.body.waited)
    }

    /// Records a piece of the body, and checks the body's speed. `expected_rate` is the rate of other requests in
    /// bytes per second, if known.
    pub(crate) fn on_piece(&mut self, bytes: u64, waited: Duration, expected_rate: Option<u64>) -> Speed {
        for sample in [&mut self.body, &mut self.since_crawl_check, &mut self.since_comparison] {
            sample.bytes += bytes;
            sample.waited += waited;
        }

        if self.since_crawl_check.waited >= CRAWL_TIME
            && std::mem::take(&mut self.since_crawl_check).bytes < CRAWL_BYTES
        {
            return Speed::Crawling;
        }

        let Some(window) = self.comparison_window().filter(|window| self.since_comparison.waited >= *window)
        else {
            return Speed::Normal;
        };
        let sample = std::mem::take(&mut self.since_comparison);
        let waited_ms = u64::try_from(window.max(sample.waited).as_millis()).unwrap_or(u64::MAX);
        let expected_bytes = expected_rate.unwrap_or_default().saturating_mul(waited_ms) / 1_000;
        if sample.bytes.saturating_mul(OUTPACED_DIVISOR) >= expected_bytes {
            return Speed::Normal;
        }
        self.outpaced_count += 1;
        Speed::Outpaced
    }

    /// Returns whether a body that cannot be resumed should restart, because it is much slower than the source's
    /// `median_rate`. It gets more time with each attempt of its chunk, because the object or the link may have become
    /// slow.
    pub(crate) fn should_restart(&self, attempts: u32, median_rate: Option<u64>) -> bool {
        let wait_min = RESTART_TIME * (1 << attempts.min(RESTART_DOUBLINGS_MAX));
        let waited_ms = u64::try_from(self.body.waited.as_millis()).unwrap_or(u64::MAX);
        let expected_bytes = median_rate.unwrap_or_default().saturating_mul(waited_ms) / 1_000;
        self.body.waited >= wait_min && self.body.bytes.saturating_mul(OUTPACED_DIVISOR) < expected_bytes
    }

    /// Returns how long the body may stall before it is outpaced, or `None` if the comparison has stopped.
    pub(crate) fn stall_max(&self) -> Option<Duration> {
        Some(self.comparison_window()?.saturating_sub(self.since_comparison.waited))
    }

    /// Returns the time over which the body is compared with other requests, or `None` if the comparison has stopped.
    fn comparison_window(&self) -> Option<Duration> {
        (self.outpaced_count < OUTPACED_MAX).then(|| OUTPACED_TIME * (1 << self.outpaced_count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_body_is_outpaced_after_a_second_at_less_than_an_eighth_of_what_others_bring() {
        let mut throughput = ThroughputCheck::default();
        for _ in 0..9 {
            assert_eq!(throughput.on_piece(12_000, 100 * MS, Some(1_000_000)), Speed::Normal);
        }
        assert_eq!(throughput.stall_max(), Some(100 * MS));
        assert_eq!(throughput.on_piece(12_000, 100 * MS, Some(1_000_000)), Speed::Outpaced);
        let mut throughput = ThroughputCheck::default();
        for _ in 0..100 {
            assert_eq!(throughput.on_piece(13_000, 100 * MS, Some(1_000_000)), Speed::Normal);
            assert_eq!(throughput.outpaced_count, 0);
        }
    }

    #[test]
    fn each_body_of_a_run_has_twice_the_time_and_the_fifth_is_left_alone() {
        let mut throughput = ThroughputCheck::default();
        for seconds in [1, 2, 4, 8] {
            throughput.begin();
            assert_eq!(throughput.stall_max(), Some(Duration::from_secs(seconds)));
            assert_eq!(throughput.on_piece(1, 999 * MS, Some(1 << 30)), Speed::Normal);
            assert_eq!(throughput.on_piece(1, Duration::from_secs(seconds), Some(1 << 30)), Speed::Outpaced);
        }
        assert_eq!(throughput.stall_max(), None);
        throughput.begin();
        assert_eq!(throughput.on_piece(1, 14_999 * MS, Some(1 << 30)), Speed::Normal);
        assert_eq!(throughput.on_piece(1, MS, Some(1 << 30)), Speed::Crawling);
    }

    #[test]
    fn a_body_that_nobody_can_go_on_with_is_given_up_later_at_each_try() {
        for tries in 0..12 {
            let mut throughput = ThroughputCheck::default();
            let seconds = 15 << tries.min(8);
            for second in 1..=seconds {
                assert!(!throughput.should_restart(tries, Some(1_000_000)), "try {tries}, second {second}");
                assert_eq!(throughput.on_piece(8_000, 1_000 * MS, None), Speed::Normal);
            }
            assert!(throughput.should_restart(tries, Some(1_000_000)), "try {tries}");
            assert!(
                !throughput.should_restart(tries, Some(64_000)) && !throughput.should_restart(tries, None)
            );
        }
    }

    #[test]
    fn where_nothing_is_known_of_others_a_body_may_be_slow_but_not_crawl() {
        let mut throughput = ThroughputCheck::default();
        for _ in 0..14 {
            assert_eq!(throughput.on_piece(1_000, 1_000 * MS, None), Speed::Normal);
        }
        assert_eq!(throughput.on_piece(1_000, 1_000 * MS, None), Speed::Crawling);
        assert_eq!(throughput.body(), (15_000, Duration::from_secs(15)));
    }
}
