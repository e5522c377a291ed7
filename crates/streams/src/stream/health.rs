//! Runs the health check and the retention of a stream's log, and reports the stream's health conditions.

use std::time::Duration;

use host::locked;

use crate::condition::{Concern, Condition};
use crate::crash::crash_of;
use crate::error::Error;
use crate::log::keep::Keep;
use crate::log::trim::{Trim, trim};
use crate::log::watch;
use crate::stream::{Own, Stream};

/// A health check of the log that takes longer than this indicates a hung disk.
const LOOK_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Watched {
    conditions: Vec<Condition>,
    /// The start time of the running health check, if any.
    since: Option<Duration>,
    /// The error of the last retention run.
    pub(super) not_trimmed: Option<Error>,
    /// The size of the log. Measured only while disk space is low, and 0 otherwise.
    log_bytes: u64,
}

impl Stream {
    /// Checks the log and its consumers, and records the resulting health conditions.
    pub fn look(&self) {
        locked(&self.0.watched).since = Some(self.0.log.clock.monotonic());
        let conditions = watch::look(&self.0.log, &self.keep(), &self.0.progress);
        self.0.log.fit_keys();
        let log_bytes = match self.named() {
            Some(named) if named.site.room.is_short() => named.site.dir.log_bytes(&named.table),
            _ => 0,
        };
        let mut health = locked(&self.0.watched);
        health.conditions = conditions;
        health.since = None;
        health.log_bytes = log_bytes;
    }

    /// Returns the bytes of the log and of the table on the local disk. The log is measured only while disk space is
    /// low, and a table in a bucket counts as 0. Does not block.
    pub(crate) fn disk_bytes(&self) -> [u64; 2] {
        let local =
            self.0.own.as_ref().filter(|parts| parts.named.site.site.store.url().starts_with("file:"));
        [locked(&self.0.watched).log_bytes, local.map_or(0, |parts| parts.output.sealed_bytes())]
    }

    /// Like [`Stream::look`], and records a panic as a health condition.
    pub(crate) fn take_look(&self) {
        if let Some(crash) = crash_of(|| self.look()) {
            let message = format!("{} cannot be checked: {crash}", self.home().called());
            let mut health = locked(&self.0.watched);
            health.conditions = vec![Concern::LogFailed.because(message)];
            health.since = None;
        }
    }

    /// Applies the log retention rules. A failure is reported as a health condition.
    pub(crate) fn retain(&self) {
        let rules = self.keep();
        let apply = || -> Result<(), Error> {
            let writer = self.writer_to_trim()?;
            Ok(Keep::apply(&rules, &writer)?)
        };
        let mut result = Ok(());
        let crash = if rules.is_empty() { None } else { crash_of(|| result = apply()) };
        locked(&self.0.watched).not_trimmed = crash.or(result.err());
    }

    /// Trims the log for a background task, on a best-effort basis. Skips compacted topics. Errors are ignored, but a
    /// panic is reported as a health condition.
    pub(crate) fn take_trim(&self, params: &Trim) {
        if self.is_compacted() {
            return;
        }
        let crash = crash_of(|| {
            if let Ok(writer) = self.writer_to_trim() {
                drop(trim(&writer, params));
            }
        });
        if let Some(crash) = crash {
            locked(&self.0.watched).not_trimmed = Some(crash);
        }
    }

    /// Returns the health conditions recorded by the last checks. Does not block, so it works even while a disk or a
    /// store hangs.
    pub fn health(&self) -> Vec<Condition> {
        let log_name = self.home().called();
        let is_hung = self.is_disk_silent();
        let health = locked(&self.0.watched);
        let mut conditions = health.conditions.clone();
        if is_hung {
            conditions = vec![
                Concern::LogAway
                    .because(format!("{log_name} takes no records, because its disk does not answer")),
            ];
        }
        let is_unreachable = conditions.iter().any(|condition| condition.concern == Concern::LogAway);
        if !is_unreachable && let Some(error) = &health.not_trimmed {
            conditions.push(
                Concern::LogNotTrimmed
                    .because(format!("old records cannot be removed from {log_name}: {error}")),
            );
        }
        drop(health);
        conditions.extend(self.outputs().iter().flat_map(|output| output.conditions()));
        match &self.0.own {
            Some(parts) => parts.with_own_conditions(conditions),
            None => conditions,
        }
    }

    /// Returns whether a health check of the log has been blocked on the disk for too long. Does not block.
    pub(crate) fn is_disk_silent(&self) -> bool {
        let now = self.0.log.clock.monotonic();
        locked(&self.0.watched).since.is_some_and(|since| now.saturating_sub(since) > LOOK_MAX)
    }
}

impl Own {
    /// Adds the conditions that only named streams have, removes redundant ones, and labels all with the stream name.
    fn with_own_conditions(&self, mut conditions: Vec<Condition>) -> Vec<Condition> {
        let named = &self.named;
        let name = &named.name;
        let labelled = |condition, needs_take_over| Condition {
            stream: Some(name.clone()),
            needs_take_over,
            ..condition
        };
        if let Err(error) = named.expect_not_superseded() {
            return vec![labelled(Concern::StreamUnreadable.because(error.to_string()), true)];
        }
        // Without the log everything else fails too, and the advice for those conditions would mislead. The condition
        // is reported as a failing table, because an unreachable log would take the whole server out of service.
        if let Some(unreachable) = conditions.iter().find(|condition| condition.concern == Concern::LogAway) {
            return vec![labelled(Concern::TableFailing.because(unreachable.what.clone()), true)];
        }
        if let Some(reason) = named.deaths.pause() {
            use Concern::{RecordsUnsealed, SealerFailing, SealerStuck, TableFailing, UpkeepFailing};
            let caused_by_pause = [RecordsUnsealed, SealerFailing, SealerStuck, TableFailing, UpkeepFailing];
            conditions.retain(|condition| !caused_by_pause.contains(&condition.concern));
            conditions.push(Concern::TablePaused.because(reason));
        }
        let failing = |message| Concern::UpkeepFailing.because(message);
        let mut all = Vec::new();
        if let Some(reason) = named.erasures.failure() {
            all.push(failing(format!("records of {name} cannot be erased: {reason}")));
        }
        if let Some(reason) = named.numbers.failure() {
            all.push(failing(format!("the log of {name} cannot get the numbers of its table: {reason}")));
        }
        all.extend(conditions);
        if let Some(limit) = &named.in_force().missed_bound {
            all.push(Concern::ExpiryHeld.because(format!(
                "no rows of {name} expire, because its own bound has gone missing, and the one for all streams is stricter than its last one ({limit})"
            )));
        }
        let has_diverged = self.output.has_other_history();
        all.into_iter()
            .map(|condition| {
                let needs_take_over = has_diverged
                    && matches!(condition.concern, Concern::SealerFailing | Concern::TableFailing);
                labelled(condition, needs_take_over)
            })
            .collect()
    }
}
