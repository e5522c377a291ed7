//! `Bandwidth`: a token bucket that limits the combined rate of all downloads. Verifications use one to limit their
//! disk reads. The rate can be changed while callers wait.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::sync::lock;

/// The burst size, the most that is saved up during a pause, is this fraction (1/n) of a second's bytes. That hardly
/// affects the rate over a whole second, and compensates for timers that fire a millisecond late.
const BURST_DIVISOR: u64 = 50;

/// A rate limiter in bytes per second.
#[derive(Debug)]
pub(crate) struct Bandwidth {
    /// Locked for arithmetic only.
    bucket: Mutex<TokenBucket>,
    rate_changed: Notify,
    /// The origin of the bucket's times. It is from Tokio's clock, because the waits use Tokio's timers.
    started: Instant,
}

impl Bandwidth {
    /// `None` means no limit.
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Bandwidth {
        Bandwidth {
            bucket: Mutex::new(TokenBucket::new(bytes_per_second)),
            rate_changed: Notify::new(),
            started: Instant::now(),
        }
    }

    /// Waits until the limit allows `bytes`. They are charged even if this future is dropped, because they have already
    /// been received.
    pub(crate) async fn pass(&self, bytes: u64) {
        let issued_target = lock(&self.bucket).take(self.started.elapsed(), bytes);
        loop {
            let changed = self.rate_changed.notified();
            tokio::pin!(changed);
            // Registered before the rate is read, so that no change is missed.
            changed.as_mut().enable();
            let wait = lock(&self.bucket).wait(self.started.elapsed(), issued_target);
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

/// Tokens per byte. At this scale, a rate multiplied by nanoseconds is an exact integer.
const TOKENS_PER_BYTE: u128 = 1_000_000_000;

/// A token bucket, as two growing counters: tokens issued, and tokens taken.
#[derive(Debug)]
struct TokenBucket {
    /// In bytes per second. `None` means no limit.
    rate: Option<u64>,
    /// The tokens issued up to the time `refilled_at`.
    issued: u128,
    /// The tokens that callers have taken. It exceeds `issued` while a caller waits, and is at most one burst below it.
    taken: u128,
    refilled_at: Duration,
}

impl TokenBucket {
    fn new(rate: Option<u64>) -> TokenBucket {
        TokenBucket { rate: rate.map(|rate| rate.max(1)), issued: 0, taken: 0, refilled_at: Duration::ZERO }
    }

    /// Takes tokens for `bytes`, and returns the value that `issued` must reach before the caller may continue.
    fn take(&mut self, now: Duration, bytes: u64) -> u128 {
        self.refill(now);
        self.taken += u128::from(bytes) * TOKENS_PER_BYTE;
        self.taken
    }

    /// Returns how long it takes at the current rate until `issued` reaches `issued_target`.
    fn wait(&mut self, now: Duration, issued_target: u128) -> Duration {
        self.refill(now);
        let Some(rate) = self.rate else { return Duration::ZERO };
        let missing_tokens = issued_target.saturating_sub(self.issued);
        u64::try_from(missing_tokens.div_ceil(u128::from(rate))).map_or(Duration::MAX, Duration::from_nanos)
    }

    fn set_rate(&mut self, now: Duration, rate: Option<u64>) {
        self.refill(now);
        self.rate = rate.map(|rate| rate.max(1));
    }

    /// Issues the tokens for the time since the last refill.
    fn refill(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(self.refilled_at);
        self.refilled_at = self.refilled_at.max(now);
        self.issued = match self.rate {
            Some(rate) => {
                let burst = u128::from(rate / BURST_DIVISOR) * TOKENS_PER_BYTE;
                let new_tokens = elapsed.as_nanos().saturating_mul(u128::from(rate));
                self.issued.saturating_add(new_tokens).min(self.taken.saturating_add(burst))
            }
            // Without a limit, the bucket has neither debt nor savings.
            None => self.taken,
        };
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
            let bandwidth = Arc::clone(bandwidth);
            let sender = sender.clone();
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
            let mut bucket = TokenBucket::new(Some(rate));
            let mut now = Duration::ZERO;
            let mut bytes = 0u128;
            for (pause_ns, piece) in steps {
                now += Duration::from_nanos(pause_ns);
                let ticket = bucket.take(now, piece);
                now += bucket.wait(now, ticket);
                prop_assert!(bucket.wait(now, ticket).is_zero(), "it may pass when it was told");
                bytes += u128::from(piece);
                let allowed = now.as_nanos() * u128::from(rate) / TOKENS_PER_BYTE + u128::from(rate / BURST_DIVISOR);
                prop_assert!(bytes <= allowed, "{bytes} bytes passed, {allowed} allowed");
            }
        }
    }
}
