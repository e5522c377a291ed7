//! `OutputStatus`: what the background tasks of an output (a sealed dataset) last observed, and the health conditions
//! derived from that. The tasks poll the store and the log, seal chunks, and run compaction and retention. Pure.

use std::time::Duration;

use quantity::{counted, show_duration};
use rtrans::TransId;
use sealer::{Error, Halt, Misfits, Shape, Step, TableStatus};

use crate::condition::{Condition, ConditionKind};
use crate::file_check;
use crate::output::SealingMode;

/// How long a chunk may be overdue for sealing, or a store unresponsive, before a health condition is raised.
const STALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The slowest sealing throughput that counts as healthy. It gives a large chunk more time before the sealer counts as
/// stalled.
const BYTES_PER_SECOND_MIN: u64 = 4 << 20;

/// How long compaction and retention may fail with transient errors before a health condition is raised. No data is
/// lost meanwhile.
const MAINTENANCE_FAILURE_TIMEOUT: Duration = Duration::from_mins(10);

/// How long a health condition stays raised after the sealer last rejected a record that fits no table.
const REJECTION_CONDITION_TTL: Duration = Duration::from_mins(10);

/// How long after a query another one is expected. It covers the refresh intervals that dashboards usually have.
const QUERY_EXPECTED_FOR: Duration = Duration::from_mins(10);

/// A chunk that is due but not sealed yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingChunk {
    pub(super) since: Duration,
    /// The estimated number of bytes to seal.
    pub(super) bytes: u64,
}

/// The next chunk of a dataset that another process seals.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextChunk {
    pub(super) is_due: bool,
    /// The estimated size of the chunk.
    pub(super) bytes: u64,
}

/// The observed state of an output. All timestamps are from the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct OutputStatus {
    /// The error of the last background poll of the store and the log.
    pub(super) poll_failure: Option<Error>,
    /// The error of the last attempt to take a table snapshot for a query.
    pub(super) snapshot_failure: Option<Error>,
    /// When a background poll or a query began to wait for the store. `None` while neither waits.
    pub(super) waiting_since: Option<Duration>,
    pub(super) refreshed_at: Option<Duration>,
    /// Since when the table has called for a promotion, and how many rewrites for one have ended.
    pub(super) promotion_due_since: Option<Duration>,
    pub(super) promotions_ended: u64,
    /// Whether a query has taken a snapshot since the cached manifests were last refreshed. If so, the next refresh
    /// comes sooner.
    pub(super) is_queried: bool,
    /// When a query last took a snapshot.
    queried_at: Option<Duration>,
    /// The dataset's version at the last background poll: a number that changes with each manifest in the store.
    pub(super) version: Option<u64>,
    pub(super) missing_files: Vec<String>,
    pub(super) rejected: Option<u64>,
    pub(super) misfits: u64,
    pub(super) sealed_bytes: u64,
    /// When a newly rejected record (one that fits no table) was last observed.
    rejected_at: Option<Duration>,
    /// Why one of the recently rejected records fits no table, as an example for the health message.
    rejection_reason: Option<String>,
    halt: Option<Halt>,
    pub(super) pending_chunk: Option<PendingChunk>,
    first_unsealed: Option<TransId>,
    sealed_at: Option<Duration>,
    /// The transient error of the sealer's last step, which is being retried.
    pub(super) retrying: Option<Error>,
    /// The permanent error that stopped the sealer.
    pub(super) sealer_failure: Option<Error>,
    /// The error of the last maintenance step, and since when maintenance has been failing.
    pub(super) maintenance_failure: Option<(Error, Duration)>,
    pub(super) expires_late_by: Option<Duration>,
}

impl OutputStatus {
    /// Records the result of a background poll of the store and the log. `next_chunk` is set only for a dataset that
    /// another process seals.
    pub(super) fn record_poll(
        &mut self,
        table_status: Option<&TableStatus>,
        next_chunk: Option<NextChunk>,
        now: Duration,
    ) {
        self.halt = table_status.and_then(|table_status| table_status.halt.clone());
        let first_unsealed = table_status.and_then(|table_status| table_status.first_unsealed);
        if let Some(NextChunk { is_due, bytes }) = next_chunk {
            if !is_due {
                self.pending_chunk = None;
            } else if self.pending_chunk.is_none() || first_unsealed != self.first_unsealed {
                self.pending_chunk = Some(PendingChunk { since: now, bytes });
            }
            self.retrying = None;
            self.sealer_failure = None;
        }
        self.first_unsealed = first_unsealed;
        let Some(table_status) = table_status else { return };
        self.misfits = table_status.dataset.shape().map_or(0, Shape::misfits);
        self.sealed_bytes = table_status.dataset.sealed_bytes();
        let rejected = table_status.dataset.rejected();
        let has_new_rejections = match self.rejected.replace(rejected) {
            Some(previous) => rejected > previous,
            // Rejected records that were sealed before this process started are not reported.
            None => table_status.misfits.is_some(),
        };
        if has_new_rejections {
            self.record_rejection(table_status.misfits.as_ref(), now);
        }
        if rejected == 0 {
            self.rejected_at = None;
        }
    }

    /// Records that a query has taken a snapshot, or has tried to.
    pub(super) fn record_query(&mut self, now: Duration) {
        self.is_queried = true;
        self.queried_at = Some(now);
    }

    /// Records a successful sealer step. `step` is `None` if no step was due.
    pub(super) fn record_step(&mut self, step: Option<&Step>, rejected: Option<&Misfits>, now: Duration) {
        self.pending_chunk = None;
        self.retrying = None;
        self.sealer_failure = None;
        if let Some(Step::Sealed(_)) = step {
            self.sealed_at = Some(now);
            if let Some(misfits) = rejected {
                self.rejection_reason = Some(describe_rejection(misfits));
            }
        }
    }

    fn record_rejection(&mut self, misfits: Option<&Misfits>, now: Duration) {
        self.rejected_at = Some(now);
        if let Some(misfits) = misfits {
            self.rejection_reason = Some(describe_rejection(misfits));
        }
    }

    /// Returns whether the sealer in this process has just sealed a chunk.
    pub(super) fn is_sealing(&self, now: Duration) -> bool {
        self.sealed_at.is_some_and(|at| now.saturating_sub(at) < STALL_TIMEOUT)
    }

    /// Returns whether the tables were queried recently.
    pub(super) fn expects_query(&self, now: Duration) -> bool {
        self.queried_at.is_some_and(|at| now.saturating_sub(at) < QUERY_EXPECTED_FOR)
    }

    /// Returns whether the sealer fails or is slow, so that the unsealed records may grow beyond one chunk.
    pub(super) fn is_sealer_late(&self, now: Duration) -> bool {
        self.sealer_failure.is_some()
            || self.retrying.is_some()
            || self.pending_chunk.is_some_and(|chunk| now.saturating_sub(chunk.since) >= STALL_TIMEOUT)
    }

    /// Derives the output's health conditions. `needs_store` says whether the next query has to contact the store,
    /// because the cached manifests and the log do not cover all records.
    pub(super) fn conditions(
        &self,
        dataset: &str,
        sealing: SealingMode,
        needs_store: bool,
        now: Duration,
    ) -> Vec<Condition> {
        let mut conditions = Vec::from_iter(self.sealer_condition(dataset, sealing, now));

        let is_unresponsive =
            self.waiting_since.is_some_and(|since| now.saturating_sub(since) > STALL_TIMEOUT);
        let failure = match (&self.poll_failure, &self.snapshot_failure) {
            // Queries survive a store outage while the cached manifests and the log together cover all records. So a
            // transient poll error is reported only if the next snapshot needs the store.
            (Some(error), _) if needs_store || !error.is_transient() => Some(error.to_string()),
            (_, Some(error)) => Some(error.to_string()),
            _ if is_unresponsive && needs_store => Some("the store does not respond".to_owned()),
            _ => None,
        };

        let is_reported_by_sealer =
            |cause: &String| self.sealer_failure.as_ref().is_some_and(|error| error.to_string() == *cause);
        if let Some(cause) = failure
            && (!is_reported_by_sealer(&cause) || self.refreshed_at.is_some())
        {
            // Despite damage in the store, this process can take snapshots from its cached manifests until it has to
            // read new ones. A restart would lose that cache.
            let is_still_queryable = matches!(self.poll_failure, Some(Error::Damaged { .. }))
                && !needs_store
                && self.snapshot_failure.is_none();
            let when = if is_still_queryable { " after a restart" } else { "" };
            conditions.push(
                ConditionKind::TableFailing
                    .with_message(format!("the rows of {dataset} cannot be queried{when}: {cause}")),
            );
        }

        conditions.extend(file_check::missing_files_condition(dataset, &self.missing_files));
        // Report failing maintenance only if nothing else is wrong: a failing table fails its maintenance too, and the
        // table's own condition is more informative.
        if conditions.is_empty() {
            conditions.extend(self.maintenance_condition(dataset, now));
        }

        if self.rejected_at.is_some_and(|at| now.saturating_sub(at) < REJECTION_CONDITION_TTL) {
            let records = counted(self.rejected.unwrap_or(0), "record");
            let example =
                self.rejection_reason.as_ref().map_or_default(|reason| format!(", such as {reason}"));
            conditions.push(
                ConditionKind::RecordsRejected
                    .with_message(format!("{records} of {dataset} matched no table{example}")),
            );
        }
        conditions
    }

    fn maintenance_condition(&self, dataset: &str, now: Duration) -> Option<Condition> {
        if let Some((error, since)) = &self.maintenance_failure
            && (!error.is_transient() || now.saturating_sub(*since) > MAINTENANCE_FAILURE_TIMEOUT)
        {
            // Compaction verifies every byte of its input files, but query engines do not, and may return wrong values
            // from a damaged chunk. So report such a chunk like a missing file, and not as a mere maintenance failure.
            if let Error::Damaged { name, .. } = error
                && name.starts_with("chunks/")
            {
                return file_check::missing_files_condition(dataset, std::slice::from_ref(name));
            }
            return Some(
                ConditionKind::MaintenanceFailing
                    .with_message(format!("the files of {dataset} cannot be compacted or removed: {error}")),
            );
        }
        self.expires_late_by.map(|late_by| {
            let late_by = show_duration(Duration::from_hours(late_by.as_secs() / 3600));
            ConditionKind::RetentionDelayed.with_message(format!(
                "old rows of {dataset} expire {late_by} late, \
                because this machine's clock has jumped ahead, or the server was down for a long time"
            ))
        })
    }

    fn sealer_condition(&self, dataset: &str, sealing: SealingMode, now: Duration) -> Option<Condition> {
        if let Some(error) = &self.sealer_failure {
            return Some(ConditionKind::SealerFailing.with_message(format!(
                "new records of {dataset} do not reach its store, because sealing has failed: {error}"
            )));
        }
        if let Some(halt) = &self.halt {
            return Some(
                ConditionKind::SealingHalted
                    .with_message(format!("{dataset} cannot be sealed beyond a record: {halt}")),
            );
        }

        let PendingChunk { since, bytes } = self.pending_chunk?;
        let sealing_time = if self.retrying.is_some() {
            Duration::ZERO
        } else {
            Duration::from_secs(bytes / BYTES_PER_SECOND_MIN)
        };
        if now.saturating_sub(since) < STALL_TIMEOUT + sealing_time {
            return None;
        }

        Some(if sealing == SealingMode::External {
            ConditionKind::RecordsUnsealed.with_message(format!(
                "records of {dataset} are accumulating in the log, because no sealer writes them to its store"
            ))
        } else {
            let cause = self
                .retrying
                .as_ref()
                .map_or_else(|| "it is slow, or does not respond".to_owned(), Error::to_string);
            ConditionKind::SealerStuck
                .with_message(format!("new records of {dataset} do not reach its store: {cause}"))
        })
    }
}

fn describe_rejection(misfits: &Misfits) -> String {
    format!("record {} ({})", misfits.first, misfits.reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_is_still_queryable_is_not_reported_as_failing_now() {
        let status = OutputStatus {
            poll_failure: Some(Error::damaged("a manifest", "it is cut")),
            ..OutputStatus::default()
        };
        let message = |needs_store| {
            status.conditions("a", SealingMode::External, needs_store, Duration::ZERO).remove(0).message
        };
        assert!(message(false).starts_with("the rows of a cannot be queried after a restart: "));
        assert!(message(true).starts_with("the rows of a cannot be queried: "));
    }
}
