//! `StallTracker`: tracks how long each consumer has made no progress while it had unread records. Pure.

use std::collections::HashMap;
use std::time::Duration;

use rtrans::{ConsumerStatus, TransId};

/// For each consumer with unread records: its position, and since when it has been at that position.
#[derive(Debug, Default)]
pub(crate) struct StallTracker(HashMap<String, (Option<TransId>, Duration)>);

impl StallTracker {
    /// Records the positions of all consumers. `now` is from the monotonic clock.
    pub(crate) fn update(&mut self, consumers: &[ConsumerStatus], now: Duration) {
        let waiting = consumers.iter().filter(|consumer| consumer.lag > 0).map(|consumer| {
            let unchanged = self.0.get(&consumer.name).filter(|(position, _)| *position == consumer.position);
            (consumer.name.clone(), unchanged.copied().unwrap_or((consumer.position, now)))
        });
        self.0 = waiting.collect();
    }

    /// Returns how long `consumer` has been stalled at its current position with unread records.
    pub(crate) fn stalled_for(&self, consumer: &ConsumerStatus, now: Duration) -> Duration {
        let unchanged = self.0.get(&consumer.name).filter(|(position, _)| *position == consumer.position);
        unchanged.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_without_a_move_and_with_work_counts() {
        let mut progress = StallTracker::default();
        let polls = [(0, 5, 0), (100, 5, 1), (107, 5, 9), (108, 6, 9), (110, 6, 9), (111, 6, 0), (500, 6, 1)];
        let stalled = polls.map(|(second, position, lag)| {
            let consumer = ConsumerStatus { name: "a".to_owned(), position: TransId::new(position), lag };
            progress.update(std::slice::from_ref(&consumer), Duration::from_secs(second));
            progress.stalled_for(&consumer, Duration::from_secs(second)).as_secs()
        });
        assert_eq!(stalled, [0, 0, 7, 0, 2, 0, 0]);
    }
}
