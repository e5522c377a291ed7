//! `Pacer`: limits the rate of requests to each receiver, whichever rules share it, and honours its `Retry-After`.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use host::locked;
use tokio::time::Instant;
use url::Url;

/// Slack takes a message a second, after a short burst. Discord and Teams take more.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);
const BURST_MESSAGES: u32 = 3;

/// A wrong header must not silence a receiver for days.
const RETRY_AFTER_MAX: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Pacer(Mutex<HashMap<Url, Schedule>>);

#[derive(Clone, Copy, Debug)]
struct Schedule {
    /// When the messages so far would have been sent without a burst.
    idle_at: Instant,
    /// The end of the last `Retry-After`.
    blocked_until: Instant,
}

impl Pacer {
    /// Reserves the next slot for a message, and returns its time.
    pub(super) fn reserve(&self, url: &Url) -> Instant {
        self.update(url, |schedule, now| {
            let wait = schedule.idle_at.saturating_duration_since(now);
            schedule.idle_at = now + wait + MESSAGE_INTERVAL;
            now + wait.saturating_sub((BURST_MESSAGES - 1) * MESSAGE_INTERVAL)
        })
    }

    /// Returns how much longer the receiver wants no request, if it does.
    pub(super) fn blocked_for(&self, url: &Url) -> Option<Duration> {
        let until = locked(&self.0).get(url)?.blocked_until;
        Some(until.saturating_duration_since(Instant::now())).filter(|rest| !rest.is_zero())
    }

    /// No burst follows the pause, because that has just been too much.
    pub(super) fn block(&self, url: &Url, retry_after: Duration) {
        self.update(url, |schedule, now| {
            schedule.blocked_until = schedule.blocked_until.max(now + retry_after.min(RETRY_AFTER_MAX));
            schedule.idle_at =
                schedule.idle_at.max(schedule.blocked_until + (BURST_MESSAGES - 1) * MESSAGE_INTERVAL);
        });
    }

    fn update<T>(&self, url: &Url, change: impl FnOnce(&mut Schedule, Instant) -> T) -> T {
        let now = Instant::now();
        let mut schedules = locked(&self.0);
        schedules.retain(|_, schedule| schedule.idle_at > now);
        change(schedules.entry(url.clone()).or_insert(Schedule { idle_at: now, blocked_until: now }), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_followed_by_a_message_a_second_and_a_pause_by_no_burst() {
        let pacer = Pacer::default();
        let [url, other] = ["http://a/1", "http://a/2"].map(|url| url.parse::<Url>().unwrap());
        let start = Instant::now();
        let seconds = |url| (pacer.reserve(url) - start).as_secs();
        assert_eq!([&url; 5].map(seconds), [0, 0, 0, 1, 2]);
        pacer.block(&url, Duration::from_secs(30));
        assert_eq!([&url, &url, &other].map(seconds), [30, 31, 0]);
        assert_eq!([&url, &other].map(|url| pacer.blocked_for(url)), [Some(Duration::from_secs(30)), None]);
    }
}
