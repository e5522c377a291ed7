//! `Throttling`: the backoff of a request that the store has rate-limited. Pure.
//!
//! The client library's own retries are over within a second. That is too soon for Google Cloud Storage and R2, which
//! allow one change per second to an object, and respond to a faster one with 429.

use std::time::Duration;

use buckets::ClassifiedError;

use crate::operation::Operation;

/// The pauses between the tries, in seconds.
const PAUSES: [u64; 5] = [1, 1, 2, 4, 8];

#[derive(Debug)]
pub(crate) struct Throttling {
    operation: Operation,
    retries: usize,
    time_left: Duration,
}

impl Throttling {
    /// The pauses add up to at most `timeout`.
    pub(crate) fn new(operation: Operation, timeout: Duration) -> Throttling {
        Throttling { operation, retries: 0, time_left: timeout }
    }

    /// Returns the pause before the next try, or `None` if the error is final.
    pub(crate) fn pause_after(&mut self, error: &ClassifiedError) -> Option<Duration> {
        // A 503 can mean a rate limit or an outage, and callers should learn of an outage soon. So it is retried only
        // once, which is enough for a rate limit per object. Such a limit applies only to writes and deletes.
        let is_change = matches!(self.operation, Operation::Write | Operation::Delete);
        let may_be_rate_limit = error.status() == Some(503) && is_change && self.retries == 0;
        if !(error.is_rate_limited() || may_be_rate_limit) {
            return None;
        }
        let pause = Duration::from_secs(*PAUSES.get(self.retries)?);
        self.time_left = self.time_left.checked_sub(pause)?;
        self.retries += 1;
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(operation: Operation, timeout: u64, message: &str) -> Vec<u64> {
        let error = object_store::Error::Generic { store: "S3", source: message.into() };
        let mut throttling = Throttling::new(operation, Duration::from_secs(timeout));
        let pauses = std::iter::from_fn(|| throttling.pause_after(&ClassifiedError::classify(&error)));
        pauses.map(|pause| pause.as_secs()).collect()
    }

    #[test]
    fn a_rate_limit_is_retried_within_the_timeout_and_an_outage_is_reported_soon() {
        let limited = "status code: 429 Too Many Requests";
        let unavailable = "status code: 503 Slow Down";
        assert_eq!(pauses(Operation::List, 120, limited), PAUSES);
        assert_eq!(pauses(Operation::Write, 4, limited), [1, 1, 2]);
        assert_eq!(pauses(Operation::Delete, 120, "request failed for key a: slow (code: SlowDown)"), PAUSES);
        assert_eq!(pauses(Operation::Delete, 120, unavailable), [1]);
        assert!(pauses(Operation::Read, 120, unavailable).is_empty());
        assert!(pauses(Operation::Write, 120, "status code: 403 Forbidden").is_empty());
    }
}
