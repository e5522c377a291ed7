//! The periodic health check of a log: detects write failures, a full disk, and stalled consumers and relays.

use std::sync::Mutex;
use std::time::Duration;

use chunk_store::{is_relay, is_sealer};
use host::locked;
use quantity::counted;
use rtrans::{ConsumerStatus, Error, Log, TransId};

use crate::condition::{Condition, ConditionKind};
use crate::log::group_name::is_group_consumer;
use crate::log::retention::LogRetention;
use crate::log::stream_log::{OpenLog, StreamLog};
use crate::stall_tracker::StallTracker;

/// How long a relay with unsent records, or a consumer that blocks retention, may stall before it is reported.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a consumer that has unread records, but does not block retention, may stall before it is reported.
const CONSUMER_STALL_TIMEOUT: Duration = Duration::from_mins(5);

/// The maximum number of stalled consumers reported per log.
const REPORTED_CONSUMERS_MAX: usize = 5;

/// Returns the health conditions of a log, and records its consumers' positions in `progress`. May block on disk I/O.
pub(crate) fn check(
    log: &StreamLog,
    retention: &[LogRetention],
    progress: &Mutex<StallTracker>,
) -> Vec<Condition> {
    let log_name = log.location.description();
    let now = log.clock.monotonic();
    let failed =
        |error| ConditionKind::LogFailed.with_message(format!("{log_name} rejects appends: {error}"));

    let inspected = log.opened().and_then(|opened| Ok((opened.reader.consumers()?, opened)));
    let (consumers, opened) = match inspected {
        Ok(inspected) => inspected,
        Err(error @ Error::Poisoned(_)) => return vec![failed(error)],
        Err(error) => {
            return vec![
                ConditionKind::LogUnavailable.with_message(format!("{log_name} cannot be read: {error}")),
            ];
        }
    };

    let stalls: Vec<(ConsumerStatus, Duration)> = {
        let mut progress = locked(progress);
        progress.update(&consumers, now);
        consumers.iter().map(|consumer| (consumer.clone(), progress.stalled_for(consumer, now))).collect()
    };
    let mut conditions = stall_conditions(log, &opened, retention, stalls);

    let mut failure = opened.writer.as_ref().and_then(Log::failure);
    if failure.is_none() {
        failure = match opened.reader.expect_first() {
            // A replica's log rejects appends by design. That counts as a failure only if this process has opened the
            // log for writing.
            Err(error) if log.was_written() => Some(error),
            _ => unresolved_failure(log),
        };
    }

    match failure {
        Some(Error::DiskFull(_)) => {
            let slowest =
                consumers.iter().filter(|consumer| consumer.lag > 0).max_by_key(|consumer| consumer.lag);
            let held = slowest.map(|consumer| {
                format!(", and the consumer {} retains {}", consumer.name, counted(consumer.lag, "record"))
            });
            let message =
                format!("there is no disk space for records of {log_name}{}", held.unwrap_or_default());
            conditions.insert(0, ConditionKind::LogFull.with_message(message));
        }
        Some(error) => conditions.insert(0, failed(error)),
        None => {}
    }
    conditions
}

/// Returns the error of the last failed append. Clears the error instead if its cause is gone.
fn unresolved_failure(log: &StreamLog) -> Option<Error> {
    let failure = log.last_failure.load_full()?;
    let is_resolved = match failure.free_bytes_min {
        Some(needed) => log.location.free_bytes().is_some_and(|free| free >= needed),
        None => {
            !matches!(failure.error, Error::DiskFull(_))
                && log.writer().is_ok_and(|writer| writer.failure().is_none())
        }
    };
    if is_resolved {
        log.last_failure.store(None);
        return None;
    }
    Some(failure.error.clone())
}

/// Returns the conditions for stalled relays and consumers. Sealers are excluded, because a sealer may be waiting for a
/// chunk to fill. A stuck sealer is reported by its `Output` instead.
fn stall_conditions(
    log: &StreamLog,
    opened: &OpenLog,
    retention: &[LogRetention],
    mut stalls: Vec<(ConsumerStatus, Duration)>,
) -> Vec<Condition> {
    stalls.retain(|(consumer, stalled_for)| {
        *stalled_for >= STALL_TIMEOUT && !is_sealer(&opened.reader, &consumer.name)
    });
    let (relays, mut others): (Vec<_>, Vec<_>) =
        stalls.into_iter().partition(|(consumer, _)| is_relay(&opened.reader, &consumer.name));

    let retention_start = match &opened.writer {
        Some(writer) if !others.is_empty() => {
            LogRetention::first_within_limits(retention, writer).ok().flatten()
        }
        _ => None,
    };
    let retention_start = retention_start.filter(|first| *first > opened.reader.first_id());
    let blocks_retention =
        |consumer: &ConsumerStatus| Some(TransId::after(consumer.position)) < retention_start;
    // Kafka groups are reported only if they block retention, because many groups read only once and then expire.
    others.retain(|(consumer, stalled_for)| {
        (*stalled_for >= CONSUMER_STALL_TIMEOUT && !is_group_consumer(&consumer.name))
            || blocks_retention(consumer)
    });

    let log_name = log.location.description();
    let relays = relays.iter().map(|(relay, _)| {
        let message = format!(
            "the relay {} of {log_name} is not confirming records, so they are only on this machine",
            relay.name
        );
        ConditionKind::RelayStuck.with_message(message)
    });
    let others = others.iter().take(REPORTED_CONSUMERS_MAX).map(|(consumer, _)| {
        let effect =
            if blocks_retention(consumer) { ", so the log retains more records than it should" } else { "" };
        let message = format!("the consumer {} of {log_name} has stopped reading{effect}", consumer.name);
        Condition {
            consumer: Some(consumer.name.clone()),
            ..ConditionKind::ConsumerStuck.with_message(message)
        }
    });
    relays.chain(others).collect()
}
