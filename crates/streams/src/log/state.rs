//! `LogState`: a log's range of records, and the lag of its consumers.

use std::time::{Duration, SystemTime};

use rtrans::{ConsumerStatus, Reader, TransId};

use crate::log::retention::LogRetention;

/// The state of a stream's log.
#[derive(Debug, Clone)]
pub struct LogState {
    /// The first record; `None` if there is none.
    pub first: Option<TransId>,
    /// The id of the next record. Known even if all records were trimmed.
    pub next: TransId,
    /// The position and lag of each consumer that the caller asked about.
    pub consumers: Vec<ConsumerState>,
    /// The log retention rules in effect.
    pub retention: Vec<LogRetention>,
}

/// The position and lag of a consumer.
#[derive(Debug, Clone)]
pub struct ConsumerState {
    /// The consumer's name, position and number of unread records.
    pub status: ConsumerStatus,
    /// The age of the oldest unread record.
    pub lag_time: Option<Duration>,
}

impl ConsumerState {
    /// Computes a consumer's lag. `stalled_for` is how long its position has not moved. That duration stands in for the
    /// record's age if the record's timestamp is in the future (after a clock jump), or its data file is only in the
    /// bucket.
    pub(crate) fn new(
        log: &Reader,
        status: ConsumerStatus,
        now: SystemTime,
        stalled_for: Duration,
    ) -> ConsumerState {
        let next = log.first_from(TransId::after(status.position).max(log.first_id()));
        let waits = if status.lag == 0 {
            None
        } else if log.is_absent(next) {
            // The oldest unread record is only in the bucket, and a status report must not wait for a download. Use the
            // time for which the consumer has not moved as the record's age.
            Some(stalled_for)
        } else {
            let appended_at = log.peek(next).and_then(|record| record.appended_at);
            appended_at.map(|at| now.duration_since(at).unwrap_or(stalled_for))
        };
        ConsumerState { status, lag_time: waits }
    }
}
