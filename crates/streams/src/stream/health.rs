//! Runs the health check and the retention of a stream's log, and reports the stream's health conditions.

use std::time::Duration;

use host::locked;

use crate::condition::{Condition, ConditionKind};
use crate::error::Error;
use crate::log::health_check;
use crate::log::retention::LogRetention;
use crate::log::trim::{Trim, trim};
use crate::panic_guard::panic_error_of;
use crate::stream::{NamedStream, Stream};

/// A health check of the log that takes longer than this indicates a hung disk.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct LogHealth {
    conditions: Vec<Condition>,
    /// The start time of the running health check, if any.
    check_started_at: Option<Duration>,
    /// The error of the last retention run.
    pub(super) retention_error: Option<Error>,
    /// The size of the log. Measured only while disk space is low, and 0 otherwise.
    log_bytes: u64,
}

impl Stream {
    /// Checks the log and its consumers, and records the resulting health conditions.
    pub fn check_log(&self) {
        locked(&self.0.log_health).check_started_at = Some(self.0.log.clock.monotonic());
        self.skip_unreadable();
        let conditions = health_check::check(&self.0.log, &self.log_retention(), &self.0.stalls);
        self.0.log.evict_excess_keys();
        let log_bytes = self.log_bytes_if_disk_is_low();
        let mut health = locked(&self.0.log_health);
        health.conditions = conditions;
        health.check_started_at = None;
        health.log_bytes = log_bytes;
    }

    /// Like [`Stream::check_log`], and records a panic as a health condition.
    pub(crate) fn check_log_catching_panic(&self) {
        if let Some(crash) = panic_error_of(|| self.check_log()) {
            let message = format!("{} cannot be checked: {crash}", self.location().description());
            let mut health = locked(&self.0.log_health);
            health.conditions = vec![ConditionKind::LogFailed.with_message(message)];
            health.check_started_at = None;
        }
    }

    /// Applies the log retention rules. A failure is reported as a health condition.
    pub(crate) fn apply_log_retention(&self) {
        let rules = self.log_retention();
        let apply = || -> Result<(), Error> {
            if self.is_trimmed_by_compaction() {
                return Ok(());
            }
            if !rules.is_empty() {
                LogRetention::apply(&rules, &self.writer_for_trim()?)?;
            }
            let Some(named) = self.as_named() else { return Ok(()) };
            named.trim_deleted_records()?;
            named.release_table_only()
        };
        let mut result = Ok(());
        let crash = panic_error_of(|| result = apply());
        locked(&self.0.log_health).retention_error = crash.or(result.err());
    }

    /// Trims the log for a background task, on a best-effort basis. Skips compacted topics. While disk space is low, an
    /// emptied log also frees its preallocated files. Errors are ignored, but a panic is reported as a health condition.
    pub(crate) fn trim_best_effort(&self, params: &Trim) {
        if self.is_compacted() {
            return;
        }
        let crash = panic_error_of(|| {
            if let Ok(writer) = self.writer_for_trim() {
                drop(trim(&writer, params));
                if let Some(named) = self.as_named() {
                    named.release_base_before(params.before.unwrap_or(writer.next_id().get()));
                }
                if self.needs_early_trim() {
                    drop(writer.shrink_if_empty());
                }
            }
        });
        if let Some(crash) = crash {
            locked(&self.0.log_health).retention_error = Some(crash);
        }
    }

    /// Returns the health conditions recorded by the last checks. Does not block, so it works even while a disk or a
    /// store hangs.
    pub fn health(&self) -> Vec<Condition> {
        let log_name = self.location().description();
        let is_hung = self.is_disk_hung();
        let health = locked(&self.0.log_health);
        let mut conditions = health.conditions.clone();
        if is_hung {
            conditions = vec![
                ConditionKind::LogUnavailable
                    .with_message(format!("{log_name} rejects appends, because its disk does not respond")),
            ];
        }
        let is_unreachable =
            conditions.iter().any(|condition| condition.kind == ConditionKind::LogUnavailable);
        if !is_unreachable && let Some(error) = &health.retention_error {
            conditions.push(
                ConditionKind::LogNotTrimmed
                    .with_message(format!("old records cannot be removed from {log_name}: {error}")),
            );
        }
        drop(health);
        conditions.extend(self.outputs().iter().flat_map(|output| output.conditions()));
        self.with_table_conditions(conditions)
    }

    /// Returns whether a health check of the log has been blocked on the disk for too long. Does not block.
    pub(crate) fn is_disk_hung(&self) -> bool {
        let now = self.0.log.clock.monotonic();
        locked(&self.0.log_health)
            .check_started_at
            .is_some_and(|since| now.saturating_sub(since) > CHECK_TIMEOUT)
    }
}

/// The space that a named stream takes on the local disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskUsage {
    /// The size of the log. Measured only while disk space is low, and 0 otherwise.
    pub(crate) log_bytes: u64,
    /// The size of the table's chunks, or 0 if they are in a bucket.
    pub(crate) table_bytes: u64,
}

impl NamedStream {
    /// Returns the stream's last measured disk usage. Does not block.
    pub(crate) fn disk_usage(&self) -> DiskUsage {
        let is_local = self.state.node.config.store.url().starts_with("file:");
        let log_bytes = locked(&self.0.log_health).log_bytes;
        DiskUsage { log_bytes, table_bytes: if is_local { self.output.sealed_bytes() } else { 0 } }
    }

    /// Adds the conditions that only named streams have, removes redundant ones, and labels all with the stream name.
    pub(super) fn stream_conditions(&self, mut conditions: Vec<Condition>) -> Vec<Condition> {
        let state = &self.state;
        let name = &state.name;
        let labelled = |condition, needs_take_over| Condition {
            stream: Some(name.clone()),
            needs_take_over,
            ..condition
        };

        if let Err(error) = state.ensure_not_superseded() {
            return vec![labelled(ConditionKind::StreamUnreadable.with_message(error.to_string()), true)];
        }
        // If the log is unavailable, the stream's other health conditions are only symptoms whose advice would mislead,
        // so they are dropped. Report it as `TableFailing`, because `LogUnavailable` would fail the readiness of the
        // whole server.
        if let Some(unreachable) =
            conditions.iter().find(|condition| condition.kind == ConditionKind::LogUnavailable)
        {
            return vec![labelled(
                ConditionKind::TableFailing.with_message(unreachable.message.clone()),
                true,
            )];
        }

        if let Some(reason) = state.crash_guard.pause_reason() {
            use ConditionKind::{
                MaintenanceFailing, RecordsUnsealed, SealerFailing, SealerStuck, TableFailing,
            };
            let caused_by_pause =
                [RecordsUnsealed, SealerFailing, SealerStuck, TableFailing, MaintenanceFailing];
            conditions.retain(|condition| !caused_by_pause.contains(&condition.kind));
            conditions.push(ConditionKind::TablePaused.with_message(reason));
        }

        let failing = |message| ConditionKind::MaintenanceFailing.with_message(message);
        let mut all = Vec::new();
        if let Some(reason) = state.erasures.failure() {
            all.push(failing(format!("records of {name} cannot be erased: {reason}")));
        }
        if let Err(error) = state.alignment.ensure_no_failure(name) {
            // These only follow from it, and their advice would mislead.
            conditions.retain(|condition| {
                !matches!(condition.kind, ConditionKind::SealerFailing | ConditionKind::TableFailing)
            });
            all.push(failing(error.to_string()));
        }
        all.extend(conditions);
        all.extend(self.schema_conditions());
        all.extend(self.compaction_conditions());
        if let Some(limit) = &state.settings().missing_limit {
            all.push(ConditionKind::RetentionSuspended.with_message(format!(
                "retention is suspended for {name}: its own limit has gone missing, and the default for all \
                 streams is stricter than its last limit ({limit})"
            )));
        }

        let has_diverged = self.output.has_diverged();
        all.into_iter()
            .map(|condition| {
                let needs_take_over = has_diverged
                    && matches!(condition.kind, ConditionKind::SealerFailing | ConditionKind::TableFailing);
                labelled(condition, needs_take_over)
            })
            .collect()
    }
}
