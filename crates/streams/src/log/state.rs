//! `LogState`: which records a log has, and how far its consumers are.

use std::time::{Duration, SystemTime};

use rtrans::{ConsumerStatus, Reader, TransId};

use crate::log::keep::Keep;

/// The state of a stream's log.
#[derive(Debug, Clone)]
pub struct LogState {
    /// The first record; `None` if there is none.
    pub first: Option<TransId>,
    /// The id of the next record. A log has one even if all its records were trimmed.
    pub next: TransId,
    /// The consumers that were asked for.
    pub consumers: Vec<ConsumerState>,
    /// The rules for what the log keeps.
    pub keep: Vec<Keep>,
}

/// How far a consumer is.
#[derive(Debug, Clone)]
pub struct ConsumerState {
    /// Its name, its position, and the number of records that wait for it.
    pub status: ConsumerStatus,
    /// How long the first of them has waited.
    pub waits: Option<Duration>,
}

impl ConsumerState {
    /// `still_for` is how long it was seen to stand still. That counts if the record's time lies in the future,
    /// because the system's clock has jumped.
    pub(crate) fn of(
        log: &Reader,
        status: ConsumerStatus,
        now: SystemTime,
        still_for: Duration,
    ) -> ConsumerState {
        let next = TransId::after(status.position).max(log.first_id());
        // A report must not wait for an old file to come from the bucket.
        let is_absent = status.lag > 0 && log.is_absent(next);
        let next = (status.lag > 0 && !is_absent).then(|| log.peek(next)).flatten();
        let waits = next.and_then(|next| Some(now.duration_since(next.appended_at?).unwrap_or(still_for)));
        ConsumerState { status, waits: waits.or(is_absent.then_some(still_for)) }
    }
}
