//! The speed of downloads. `Bandwidth` is a limit in bytes per second that all of them share, and can be changed
//! while they run. `ThroughputCheck`, which is pure, decides whether a body is so slow that it is requested again.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sync::lock;

/// While nothing passes, the bytes of one second divided by this may be saved up. That hardly changes the
/// rate of a whole second, and makes up for timers that are a millisecond late.
const BURST_DIVISOR: u64 = 50;

/// Lets bytes pass at a limited rate.
#[derive(Debug)]
pub(crate) struct Bandwidth {
    /// Locked for arithmetic only.
    bucket: Mutex<Bucket>,
    rate_changed: Notify,
    /// Tokio's clock, because the waits end with Tokio's timers.
    started: Instant,
}

impl Bandwidth {
    /// `None` means no limit.
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Bandwidth {
        Bandwidth {
            bucket: Mutex::new(Bucket::new(bytes_per_second)),
            rate_changed: Notify::new(),
            started: Instant::now(),
        }
    }

    /// Waits until `bytes` may pass. They count even if this future is dropped, because they have been
    /// received already.
    pub(crate) async fn pass(&self, bytes: u64) {
        let mark = lock(&self.bucket).take(self.started.elapsed(), bytes);
        loop {
            let changed = self.rate_changed.notified();
            tokio::pin!(changed);
            // Registered before the rate is read, so that no change is missed.
            changed.as_mut().enable();
            let wait = lock(&self.bucket).wait(self.started.elapsed(), mark);
            if wait.is_zero() {
                return;
            }
            tokio::select! {
                biased;
                () = tokio::time::sleep(wait) => {}
                () = changed => {}
            }
        }
    }

    /// Changes the rate, also for callers that are already waiting.
    pub(crate) fn set_rate(&self, bytes_per_second: Option<u64>) {
        lock(&self.bucket).set_rate(self.started.elapsed(), bytes_per_second);
        self.rate_changed.notify_waiters();
    }
}

/// Units in one byte. In these units, a rate multiplied by nanoseconds is an exact whole number.
const UNIT: u128 = 1_000_000_000;

/// The bytes that may pass, as a level that rises with time.
#[derive(Debug)]
struct Bucket {
    rate: Option<u64>,
    /// The level at the time `at`: the bytes that may have passed since the start, in units.
    risen: u128,
    /// The bytes that callers have taken since the start, in units. It is above the level while a caller
    /// waits, and at most one burst below it.
    taken: u128,
    at: Duration,
}

impl Bucket {
    fn new(rate: Option<u64>) -> Bucket {
        Bucket { rate: rate.map(|rate| rate.max(1)), risen: 0, taken: 0, at: Duration::ZERO }
    }

    /// Returns a mark on the scale of the level. The caller may continue when the level has reached it.
    fn take(&mut self, now: Duration, bytes: u64) -> u128 {
        self.rise(now);
        self.taken += u128::from(bytes) * UNIT;
        self.taken
    }

    fn wait(&mut self, now: Duration, mark: u128) -> Duration {
        self.rise(now);
        let Some(rate) = self.rate else { return Duration::ZERO };
        let missing = mark.saturating_sub(self.risen);
        u64::try_from(missing.div_ceil(u128::from(rate))).map_or(Duration::MAX, Duration::from_nanos)
    }

    fn set_rate(&mut self, now: Duration, rate: Option<u64>) {
        self.rise(now);
        self.rate = rate.map(|rate| rate.max(1));
    }

    fn rise(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.at);
        self.at = self.at.max(now);
        self.risen = match self.rate {
            Some(rate) => {
                let burst = u128::from(rate / BURST_DIVISOR) * UNIT;
                let grown = elapsed.as_nanos().saturating_mul(u128::from(rate));
                self.risen.saturating_add(grown).min(self.taken.saturating_add(burst))
            }
            None => self.taken,
        };
    }
}

/// A body is given up if it brings fewer bytes than this in `CRAWL_TIME` of waiting.
pub(crate) const CRAWL_BYTES: u64 = 16 << 10;
pub(crate) const CRAWL_TIME: Duration = Duration::from_secs(15);

/// A body is outpaced if it brings less than one part in this many of what others bring, over `OUTPACED_TIME`
/// of waiting. The time doubles with each body of a run, because the object itself may be slow.
const OUTPACED_DIVISOR: u64 = 8;
const OUTPACED_TIME: Duration = Duration::from_secs(1);

/// After this many outpaced bodies of a run, the next one may be slow.
const OUTPACED_MAX: u32 = 4;

/// A body that cannot be continued by another is given up after this time. The time doubles with each attempt
/// of its chunk, up to `HOPELESS_DOUBLED_MAX` times.
const HOPELESS_TIME: Duration = Duration::from_secs(15);
const HOPELESS_DOUBLED_MAX: u32 = 8;

/// The speed of the bodies of one run.
#[derive(Debug, Default)]
pub(crate) struct ThroughputCheck {
    body: Part,
    /// What has arrived since the last check whether the body crawls. `since_outpaced` is for the comparison
    /// with others.
    of_late: Part,
    since_outpaced: Part,
    /// How many bodies of the run were outpaced.
    pub(crate) outpaced: u32,
}

/// The bytes that have arrived, and the time spent waiting for them.
#[derive(Debug, Default, Clone, Copy)]
struct Part {
    bytes: u64,
    waited: Duration,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Sound,
    /// Others are many times as fast, so the rest is requested again.
    Outpaced,
    /// Almost nothing arrives.
    Crawling,
}

impl ThroughputCheck {
    /// Begins another body.
    pub(crate) fn begin(&mut self) {
        *self = ThroughputCheck { outpaced: self.outpaced, ..ThroughputCheck::default() };
    }

    /// Returns the bytes of this body so far, and the time spent waiting for them.
    pub(crate) fn body(&self) -> (u64, Duration) {
        (self.body.bytes, self.body.waited)
    }

    /// Adds a piece, and checks the body. `others` is what other bodies bring per second, if known.
    pub(crate) fn on_piece(&mut self, bytes: u64, waited: Duration, others: Option<u64>) -> Pace {
        for part in [&mut self.body, &mut self.of_late, &mut self.since_outpaced] {
            part.bytes += bytes;
            part.waited += waited;
        }
        if self.of_late.waited >= CRAWL_TIME && std::mem::take(&mut self.of_late).bytes < CRAWL_BYTES {
            return Pace::Crawling;
        }
        let Some(time) = self.outpaced_time().filter(|time| self.since_outpaced.waited >= *time) else {
            return Pace::Sound;
        };
        let part = std::mem::take(&mut self.since_outpaced);
        let waited_ms = u64::try_from(time.max(part.waited).as_millis()).unwrap_or(u64::MAX);
        let usual = others.unwrap_or_default().saturating_mul(waited_ms) / 1_000;
        if part.bytes.saturating_mul(OUTPACED_DIVISOR) >= usual {
            return Pace::Sound;
        }
        self.outpaced += 1;
        Pace::Outpaced
    }

    /// Returns whether a body that cannot be continued by another should start over, because it has brought
    /// much less than bodies did `before`. It gets more time with each attempt of its chunk, because the
    /// object or the link may have become slow.
    pub(crate) fn is_hopeless(&self, tries: u32, before: Option<u64>) -> bool {
        let time = HOPELESS_TIME * (1 << tries.min(HOPELESS_DOUBLED_MAX));
        let waited_ms = u64::try_from(self.body.waited.as_millis()).unwrap_or(u64::MAX);
        let usual = before.unwrap_or_default().saturating_mul(waited_ms) / 1_000;
        self.body.waited >= time && self.body.bytes.saturating_mul(OUTPACED_DIVISOR) < usual
    }

    /// Returns how long the body may be silent before it is outpaced, or `None` if it no longer can be.
    pub(crate) fn silence_max(&self) -> Option<Duration> {
        Some(self.outpaced_time()?.saturating_sub(self.since_outpaced.waited))
    }

    fn outpaced_time(&self) -> Option<Duration> {
        (self.outpaced < OUTPACED_MAX).then(|| OUTPACED_TIME * (1 << self.outpaced))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;

    /// Passes pieces in several tasks for `seconds`, and returns the bytes passed in each.
    async fn passed_by_second(bandwidth: &Arc<Bandwidth>, seconds: usize, piece_bytes: u64) -> Vec<u64> {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(16);
        for _ in 0..8 {
            let (bandwidth, sender) = (Arc::clone(bandwidth), sender.clone());
            tokio::spawn(async move {
                loop {
                    bandwidth.pass(piece_bytes).await;
                    if sender.send(Instant::now()).await.is_err() {
                        return;
                    }
                }
            });
        }
        let started = Instant::now();
        let mut bytes = vec![0; seconds];
        loop {
            let passed_at = receiver.recv().await.expect("the tasks run");
            let second = usize::try_from((passed_at - started).as_secs()).expect("a short test");
            match bytes.get_mut(second) {
                Some(count) => *count += piece_bytes,
                None => return bytes,
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_second_carries_the_rate_within_three_percent() {
        for megabits in [10, 50, 200] {
            let rate = megabits * 125_000;
            let bandwidth = Arc::new(Bandwidth::new(Some(rate)));
            for bytes in passed_by_second(&bandwidth, 5, 16 << 10).await {
                assert!(bytes.abs_diff(rate) * 100 <= rate * 3, "{bytes} bytes in a second at {rate}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_of_rate_wakes_those_who_wait() {
        for rate in [None, Some(1 << 30)] {
            let bandwidth = Arc::new(Bandwidth::new(Some(1_024)));
            let waiting = Arc::clone(&bandwidth);
            let waiter = tokio::spawn(async move { waiting.pass(100 << 20).await });
            tokio::task::yield_now().await;
            let changed_at = Instant::now();
            bandwidth.set_rate(rate);
            waiter.await.expect("the waiter passes");
            assert!(changed_at.elapsed() <= Duration::from_millis(200));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lower_rate_holds_from_the_moment_it_is_set() {
        let bandwidth = Arc::new(Bandwidth::new(None));
        bandwidth.pass(1 << 40).await;
        bandwidth.set_rate(Some(1 << 20));
        let started = Instant::now();
        bandwidth.pass(1 << 20).await;
        assert!(
            started.elapsed() >= Duration::from_millis(970),
            "unlimited bytes leave neither debt nor credit"
        );
        assert!(started.elapsed() <= Duration::from_millis(1_030));
    }

    #[tokio::test(start_paused = true)]
    async fn little_is_saved_up_while_nothing_passes() {
        let bandwidth = Bandwidth::new(Some(1 << 20));
        bandwidth.pass(1).await;
        tokio::time::advance(Duration::from_secs(10)).await;
        let started = Instant::now();
        bandwidth.pass(1 << 20).await;
        assert!(started.elapsed() >= Duration::from_millis(970), "{:?}", started.elapsed());
    }

    proptest! {
        #[test]
        fn never_more_than_the_rate_and_one_burst_passes(
            rate in 1_024u64..1 << 40,
            steps in proptest::collection::vec((0u64..2_000_000_000, 0u64..1 << 30), 1..50),
        ) {
            let mut bucket = Bucket::new(Some(rate));
            let (mut now, mut bytes) = (Duration::ZERO, 0u128);
            for (pause_ns, piece) in steps {
                now += Duration::from_nanos(pause_ns);
                let ticket = bucket.take(now, piece);
                now += bucket.wait(now, ticket);
                prop_assert!(bucket.wait(now, ticket).is_zero(), "it may pass when it was told");
                bytes += u128::from(piece);
                let allowed = now.as_nanos() * u128::from(rate) / UNIT + u128::from(rate / BURST_DIVISOR);
                prop_assert!(bytes <= allowed, "{bytes} bytes passed, {allowed} allowed");
            }
        }
    }
}

#[cfg(test)]
mod throughput_tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_body_is_outpaced_after_a_second_at_less_than_an_eighth_of_what_others_bring() {
        let mut throughput = ThroughputCheck::default();
        for _ in 0..9 {
            assert_eq!(throughput.on_piece(12_000, 100 * MS, Some(1_000_000)), Pace::Sound);
        }
        assert_eq!(throughput.silence_max(), Some(100 * MS));
        assert_eq!(throughput.on_piece(12_000, 100 * MS, Some(1_000_000)), Pace::Outpaced);
        let mut throughput = ThroughputCheck::default();
        for _ in 0..100 {
            assert_eq!(throughput.on_piece(13_000, 100 * MS, Some(1_000_000)), Pace::Sound);
            assert_eq!(throughput.outpaced, 0);
        }
    }

    #[test]
    fn each_body_of_a_run_has_twice_the_time_and_the_fifth_is_left_alone() {
        let mut throughput = ThroughputCheck::default();
        for seconds in [1, 2, 4, 8] {
            throughput.begin();
            assert_eq!(throughput.silence_max(), Some(Duration::from_secs(seconds)));
            assert_eq!(throughput.on_piece(1, 999 * MS, Some(1 << 30)), Pace::Sound);
            assert_eq!(throughput.on_piece(1, Duration::from_secs(seconds), Some(1 << 30)), Pace::Outpaced);
        }
        assert_eq!(throughput.silence_max(), None);
        throughput.begin();
        assert_eq!(throughput.on_piece(1, 14_999 * MS, Some(1 << 30)), Pace::Sound);
        assert_eq!(throughput.on_piece(1, MS, Some(1 << 30)), Pace::Crawling);
    }

    #[test]
    fn a_body_that_nobody_can_go_on_with_is_given_up_later_at_each_try() {
        for tries in 0..12 {
            let mut throughput = ThroughputCheck::default();
            let seconds = 15 << tries.min(8);
            for second in 1..=seconds {
                assert!(!throughput.is_hopeless(tries, Some(1_000_000)), "try {tries}, second {second}");
                assert_eq!(throughput.on_piece(8_000, 1_000 * MS, None), Pace::Sound);
            }
            assert!(throughput.is_hopeless(tries, Some(1_000_000)), "try {tries}");
            assert!(!throughput.is_hopeless(tries, Some(64_000)) && !throughput.is_hopeless(tries, None));
        }
    }

    #[test]
    fn where_nothing_is_known_of_others_a_body_may_be_slow_but_not_crawl() {
        let mut throughput = ThroughputCheck::default();
        for _ in 0..14 {
            assert_eq!(throughput.on_piece(1_000, 1_000 * MS, None), Pace::Sound);
        }
        assert_eq!(throughput.on_piece(1_000, 1_000 * MS, None), Pace::Crawling);
        assert_eq!(throughput.body(), (15_000, Duration::from_secs(15)));
    }
}
