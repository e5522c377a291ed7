//! `ConcurrencyLimit`: the scheduler's adaptive limit on the requests that receive bytes at once. It is tuned by hill
//! climbing on the measured throughput. Pure.
//!
//! The download rate is measured in *steps* of at least 100 ms. A *trial* changes the limit, lets the rate settle, and
//! then keeps or reverts the change. The limit is *saturated* while a request has to wait because of it.

use std::time::Duration;

/// The initial limit, and the lowest that is tried. It is enough for a fast link, and low enough for a slow disk.
const INITIAL_LIMIT: u32 = 8;

/// The shortest time over which the rate is measured.
const STEP: Duration = Duration::from_millis(100);

/// The first requests speed up during this time whatever the limit is, so no increase is tried yet.
const WARM_UP: Duration = Duration::from_millis(250);

/// A longer gap between bytes restarts the measurement, because there were no requests or no responses.
const GAP_MAX: Duration = Duration::from_millis(500);

/// A higher limit is kept if it raises the rate by at least this much, in percent.
const GAIN_PERCENT_MIN: u64 = 8;

/// A lower limit is kept if the rate stays at or above this percentage of the previous rate.
const KEPT_PERCENT: u64 = 95;

/// In each step, the best rate decays by this fraction (1/n).
const BEST_DECAY_DIVISOR: u64 = 16;

/// After a failed increase or a successful decrease, the time until an increase is tried again.
const INCREASE_COOLDOWN: Duration = Duration::from_secs(3);

/// After a lower limit was found too low, the time until a decrease is tried again. It doubles each time.
const DECREASE_COOLDOWN_MIN: Duration = Duration::from_secs(2);
const DECREASE_COOLDOWN_MAX: Duration = Duration::from_secs(32);

/// The number of requests that may receive bytes at once. It is found by trial.
///
/// The limit is first raised by half, and then doubled as long as the rate rises. It is halved if half as many requests
/// achieve the same rate. Both are retried periodically, because links change. The aim is to saturate the link with as
/// few requests as possible, so that urgent ones need not share it with many others.
#[derive(Debug, Default)]
pub(crate) struct ConcurrencyLimit {
    limit: u32,
    limit_max: u32,
    step: Step,
    trial: Option<Trial>,
    /// The rates of the last steps in bytes per second. A higher limit must exceed the best of them, so that
    /// noise does not count as a gain.
    recent_rates: [u64; 4],
    /// The best recent rate in bytes per second.
    decayed_best_rate: u64,
    increase_not_before: Duration,
    decrease_cooldown: Duration,
    decrease_not_before: Duration,
}

/// The measurements of the current step.
#[derive(Debug, Default)]
struct Step {
    /// `None` until bytes arrive.
    started_at: Option<Duration>,
    bytes: u64,
    /// The number of requests that have ended.
    ended_requests: u32,
    /// Whether a request had to wait because of the limit.
    was_saturated: bool,
}

/// A new limit whose rate is not known yet.
#[derive(Debug, Clone, Copy)]
struct Trial {
    previous_limit: u32,
    /// The rate under the previous limit, in bytes per second.
    rate_before: u64,
    /// Whether a step has ended with the requests within the new limit. Until then, the rate still reflects the
    /// previous limit.
    is_settled: bool,
}

impl ConcurrencyLimit {
    pub(crate) fn new(limit_max: u32) -> ConcurrencyLimit {
        ConcurrencyLimit {
            limit: INITIAL_LIMIT.min(limit_max).max(1),
            limit_max: limit_max.max(1),
            decrease_cooldown: DECREASE_COOLDOWN_MIN,
            ..ConcurrencyLimit::default()
        }
    }

    pub(crate) fn limit(&self) -> u32 {
        self.limit
    }

    /// Returns the best recent rate in bytes per second, which estimates the link's capacity even if there are few
    /// requests now. Returns `None` before the first measurement.
    pub(crate) fn best_rate(&self) -> Option<u64> {
        (self.decayed_best_rate > 0).then_some(self.decayed_best_rate)
    }

    pub(crate) fn set_limit_max(&mut self, limit_max: u32) {
        if self.limit_max == limit_max.max(1) {
            return;
        }
        self.limit_max = limit_max.max(1);
        // If a smaller maximum had cut the limit below `INITIAL_LIMIT`, it is restored, because no lower limit is ever
        // tried.
        self.limit = self.limit.max(INITIAL_LIMIT).min(self.limit_max);
        // The trial compares with a limit under the old maximum.
        self.trial = None;
    }

    /// Records that a request waits because of the limit.
    pub(crate) fn on_saturated(&mut self) {
        self.step.was_saturated = true;
    }

    /// Records that a request has ended.
    pub(crate) fn on_end(&mut self) {
        self.step.ended_requests += 1;
    }

    /// Records bytes that arrived while `receiving` requests were active. Returns whether the limit has changed.
    pub(crate) fn on_bytes(&mut self, now: Duration, bytes: u64, receiving: u32) -> bool {
        let elapsed = self
            .step
            .started_at
            .map(|started_at| now.saturating_sub(started_at))
            .filter(|elapsed| *elapsed < GAP_MAX);
        let Some(elapsed) = elapsed else {
            // No rate was measured yet, so these are the first requests.
            if self.decayed_best_rate == 0 {
                self.increase_not_before = now.saturating_add(WARM_UP);
            }
            // The time before the first bytes says nothing about the link.
            self.step =
                Step { started_at: Some(now), was_saturated: self.step.was_saturated, ..Step::default() };
            return false;
        };

        self.step.bytes += bytes;
        if elapsed < STEP {
            return false;
        }

        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
        let rate = self.step.bytes.saturating_mul(1_000) / elapsed_ms;
        let step = std::mem::replace(&mut self.step, Step { started_at: Some(now), ..Step::default() });
        self.recent_rates.rotate_right(1);
        self.recent_rates[0] = rate;
        self.decayed_best_rate =
            rate.max(self.decayed_best_rate / BEST_DECAY_DIVISOR * (BEST_DECAY_DIVISOR - 1));

        let limit_before = self.limit;
        match self.trial {
            Some(trial) => self.evaluate_trial(now, trial, rate, &step, receiving),
            None => self.start_trial(now, rate, &step, self.limit / 2),
        }
        self.limit != limit_before
    }

    /// Evaluates a trial: keeps the new limit, or reverts to the previous one.
    fn evaluate_trial(&mut self, now: Duration, trial: Trial, rate: u64, step: &Step, receiving: u32) {
        let is_increase = trial.previous_limit < self.limit;
        if !trial.is_settled {
            // If many requests ended within this step, they are short, and the new limit has already taken effect. A
            // gain then justifies the next increase without waiting for another step.
            let are_requests_short = step.ended_requests >= trial.previous_limit / 2;
            if is_increase && are_requests_short && rate >= percent(trial.rate_before, 100 + GAIN_PERCENT_MIN)
            {
                self.trial = None;
                self.start_trial(now, rate, step, self.limit);
            } else if receiving <= self.limit {
                self.trial = Some(Trial { is_settled: true, ..trial });
            }
            return;
        }

        self.trial = None;
        if is_increase && rate >= percent(trial.rate_before, 100 + GAIN_PERCENT_MIN) {
            self.start_trial(now, rate, step, self.limit);
        } else if is_increase {
            self.limit = trial.previous_limit.min(self.limit_max);
            self.increase_not_before = now.saturating_add(INCREASE_COOLDOWN);
            self.decrease_not_before = self.decrease_not_before.max(now.saturating_add(STEP * 4));
        } else if rate >= percent(trial.rate_before, KEPT_PERCENT) || !step.was_saturated {
            self.decrease_cooldown = DECREASE_COOLDOWN_MIN;
            self.increase_not_before = now.saturating_add(INCREASE_COOLDOWN);
            self.start_trial(now, rate, step, self.limit / 2);
        } else {
            self.limit = trial.previous_limit.min(self.limit_max);
            self.decrease_not_before = now.saturating_add(self.decrease_cooldown);
            self.decrease_cooldown = self.decrease_cooldown.saturating_mul(2).min(DECREASE_COOLDOWN_MAX);
        }
    }

    /// Starts a trial of a higher or a lower limit, if one is due. Does nothing unless the limit was saturated,
    /// because a limit that holds no request back does not affect the rate.
    ///
    /// A higher limit adds `increase` requests. Callers pass the current limit after an increase that helped, and
    /// otherwise half of it. Half is enough to measure a gain, and slows urgent requests only a little if there is
    /// none.
    fn start_trial(&mut self, now: Duration, rate: u64, step: &Step, increase: u32) {
        if !step.was_saturated {
            return;
        }

        let limit = if now >= self.increase_not_before && self.limit < self.limit_max {
            self.limit.saturating_add(increase.max(1)).min(self.limit_max)
        } else if now >= self.decrease_not_before {
            (self.limit / 2).max(INITIAL_LIMIT.min(self.limit_max))
        } else {
            self.limit
        };

        if limit != self.limit {
            let best_recent_rate = self.recent_rates.iter().copied().max().unwrap_or(rate);
            let rate_before = if limit > self.limit { best_recent_rate } else { rate };
            self.trial = Some(Trial { previous_limit: self.limit, rate_before, is_settled: false });
            self.limit = limit;
        }
    }
}

fn percent(rate: u64, percent: u64) -> u64 {
    rate.saturating_mul(percent) / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link that transfers `each` bytes per second for each request, and at most `all`. The first bytes
    /// arrive after `first`, and a new limit takes effect after the same time. The rate varies by a few
    /// percent.
    struct Link {
        each: u64,
        all: u64,
        first: Duration,
        /// The size of a request. The number of requests that end follows from it.
        request_bytes: u64,
    }

    const SLOW_START: Duration = Duration::from_millis(80);
    const TICK: Duration = Duration::from_millis(5);

    impl Link {
        /// Returns the limit after each tick.
        fn run(&self, concurrency: &mut ConcurrencyLimit, from: Duration, ticks: u64) -> Vec<u32> {
            let mut limits = Vec::new();
            let mut carried = 0;
            for tick in 0..ticks {
                let now = from + TICK * u32::try_from(tick).unwrap();
                concurrency.on_saturated();
                let lag = usize::try_from(self.first.as_millis() / TICK.as_millis()).unwrap();
                if let Some(seen) = limits.len().checked_sub(lag + 1) {
                    let receiving: u32 = limits[seen];
                    let bytes = (self.each * u64::from(receiving)).min(self.all) / 200;
                    let varied = bytes * (98 + tick * 7 % 5) / 100;
                    carried += varied;
                    while carried >= self.request_bytes {
                        carried -= self.request_bytes;
                        concurrency.on_end();
                    }
                    concurrency.on_bytes(now, varied, receiving.min(concurrency.limit()));
                }
                limits.push(concurrency.limit());
            }
            limits
        }
    }

    const LARGE: Link = Link { each: 10_000_000, all: 60_000_000, first: SLOW_START, request_bytes: 8 << 20 };

    #[test]
    fn a_link_that_six_requests_fill_keeps_eight_from_its_first_bytes_on() {
        let limits = LARGE.run(&mut ConcurrencyLimit::new(256), Duration::ZERO, 2_000);
        let mean = limits.iter().sum::<u32>() / 2_000;
        assert!(limits.iter().all(|limit| *limit <= 16) && mean <= 9, "{mean}");
    }

    #[test]
    fn what_the_first_requests_gain_while_they_begin_is_no_reason_for_more() {
        // Eight requests fill this link, but they need 300 ms to reach their full rate.
        let mut concurrency = ConcurrencyLimit::new(256);
        for (tick, rate) in [10_u64, 25, 40, 60, 60, 61, 60].into_iter().enumerate() {
            concurrency.on_saturated();
            (0..8).for_each(|_| concurrency.on_end());
            let now = STEP * u32::try_from(tick + 1).unwrap();
            concurrency.on_bytes(now, rate * 100_000, concurrency.limit());
        }
        assert_eq!(concurrency.limit(), 8, "sixteen brought no more than eight");
    }

    #[test]
    fn a_link_that_more_requests_fill_gets_more() {
        let link = Link { each: 1_000_000, all: 100_000_000, ..LARGE };
        let limits = link.run(&mut ConcurrencyLimit::new(256), Duration::ZERO, 400);
        assert!(limits.iter().any(|limit| (64..=256).contains(limit)));
        let last = *limits.last().unwrap();
        assert!((64..=256).contains(&last), "{last}");
    }

    #[test]
    fn small_requests_have_the_window_they_need_within_half_a_second() {
        // Each request transfers 64 KiB in 86 ms. Most of that is waiting, so eight of them count as much as
        // one without a wait.
        let link = Link { each: 8 * 760_000, request_bytes: 64 << 10, ..LARGE };
        let limits = link.run(&mut ConcurrencyLimit::new(256), Duration::ZERO, 120);
        let grown = limits.iter().position(|limit| 8 * *limit >= 80).expect("it grows");
        assert!(TICK * u32::try_from(grown).unwrap() <= Duration::from_millis(550), "{grown} ticks");
    }

    #[test]
    fn a_window_that_became_too_large_shrinks_again() {
        let mut concurrency = ConcurrencyLimit::new(256);
        let small = Link { each: 500_000, request_bytes: 64 << 10, ..LARGE };
        small.run(&mut concurrency, Duration::ZERO, 400);
        assert!(concurrency.limit() >= 64, "{}", concurrency.limit());
        let limits = LARGE.run(&mut concurrency, Duration::from_secs(2), 1_000);
        assert_eq!(limits.iter().min(), Some(&INITIAL_LIMIT));
        assert!(concurrency.limit() <= 16, "{}", concurrency.limit());
    }

    #[test]
    fn a_smaller_window_that_moves_less_is_left_again_and_tried_ever_more_rarely() {
        let link = Link { each: 1_000_000, all: 60_000_000, ..LARGE };
        let mut concurrency = ConcurrencyLimit::new(64);
        let limits = link.run(&mut concurrency, Duration::ZERO, 12_000);
        let small = limits[400..].iter().filter(|limit| **limit < 64).count();
        assert!(small * 100 / limits.len() <= 3, "{small} of {}", limits.len());
    }

    #[test]
    fn without_bytes_nothing_changes() {
        let mut concurrency = ConcurrencyLimit::new(256);
        for second in 1..100 {
            concurrency.on_saturated();
            concurrency.on_bytes(Duration::from_secs(second), 1, 8);
            assert_eq!(concurrency.limit(), INITIAL_LIMIT);
        }
    }

    #[test]
    fn while_nobody_waits_nothing_changes() {
        let mut concurrency = ConcurrencyLimit::new(256);
        for step in 1..100 {
            concurrency.on_bytes(STEP * step, u64::from(step) * 1_000_000, 8);
            assert_eq!(concurrency.limit(), INITIAL_LIMIT);
        }
    }

    #[test]
    fn it_never_leaves_its_bounds() {
        let mut concurrency = ConcurrencyLimit::new(1);
        for step in 1..100 {
            concurrency.on_saturated();
            concurrency.on_bytes(Duration::from_millis(step * 150), step * 1_000_000, 1);
            assert_eq!(concurrency.limit(), 1);
        }
    }
}
