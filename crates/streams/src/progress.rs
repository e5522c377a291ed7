//! `Progress`: for how long each consumer has not moved while records waited for it. Pure.

use std::collections::HashMap;
use std::time::Duration;

use rtrans::{ConsumerStatus, TransId};

/// The consumers that have records to read: their positions, and since when they have been there.
#[derive(Debug, Default)]
pub(crate) struct Progress(HashMap<String, (Option<TransId>, Duration)>);

impl Progress {
    /// Takes the positions of all consumers at this time of a clock that never jumps.
    pub(crate) fn note(&mut self, consumers: &[ConsumerStatus], now: Duration) {
        let waiting = consumers.iter().filter(|consumer| consumer.lag > 0).map(|consumer| {
            let known = self.0.get(&consumer.name).filter(|(position, _)| *position == consumer.position);
            (consumer.name.clone(), known.copied().unwrap_or((consumer.position, now)))
        });
        self.0 = waiting.collect();
    }

    /// Returns for how long a consumer has stood at this position with records to read.
    pub(crate) fn still_for(&self, consumer: &ConsumerStatus, now: Duration) -> Duration {
        let known = self.0.get(&consumer.name).filter(|(position, _)| *position == consumer.position);
        known.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_without_a_move_and_with_work_counts() {
        let mut progress = Progress::default();
        let looks = [(0, 5, 0), (100, 5, 1), (107, 5, 9), (108, 6, 9), (110, 6, 9), (111, 6, 0), (500, 6, 1)];
        let still = looks.map(|(second, position, lag)| {
            let consumer = ConsumerStatus { name: "a".to_owned(), position: TransId::new(position), lag };
            progress.note(std::slice::from_ref(&consumer), Duration::from_secs(second));
            progress.still_for(&consumer, Duration::from_secs(second)).as_secs()
        });
        assert_eq!(still, [0, 0, 7, 0, 2, 0, 0]);
    }
}
