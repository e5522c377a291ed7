//! Health conditions: their codes and severities, and the conditions of the data manager. No I/O.

use std::borrow::Cow;
use std::fmt;

use data_manager::status::{DataDirStatus, SourceStatus, Totals};
use quantity::counted;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The alert severity of a condition that needs immediate attention.
const PAGE: &str = "page";
/// The alert severity of a condition that can wait until the next day.
const TICKET: &str = "ticket";

/// The one condition that a standby reports too.
pub const STANDBY_FAILING: &str = "standby_failing";

/// Every condition code with its severity. Each code has a metric, even while the condition is inactive.
pub const CONDITION_CODES: [(&str, &str); 47] = [
    ("disk_full", PAGE),
    ("disk_failed", PAGE),
    ("fetch_failed", TICKET),
    ("chunks_away", PAGE),
    ("chunks_damaged", TICKET),
    ("source_failing", TICKET),
    ("disk_away", PAGE),
    ("bucket_refuses", PAGE),
    ("bucket_away", PAGE),
    ("log_full", PAGE),
    ("log_failed", PAGE),
    ("log_away", PAGE),
    ("log_not_trimmed", TICKET),
    ("job_failing", PAGE),
    ("sealer_stuck", PAGE),
    ("sealing_halted", PAGE),
    ("records_unsealed", TICKET),
    ("records_rejected", TICKET),
    ("schema_unknown", PAGE),
    ("schema_blocked", PAGE),
    ("records_undecoded", TICKET),
    ("table_failing", PAGE),
    ("table_paused", PAGE),
    ("engine_unavailable", PAGE),
    ("files_missing", PAGE),
    ("upkeep_failing", TICKET),
    ("expiry_late", TICKET),
    ("expiry_held", TICKET),
    ("compaction_off", TICKET),
    ("relay_stuck", PAGE),
    ("consumer_stuck", TICKET),
    ("namespace_lost", PAGE),
    ("journal_behind", PAGE),
    ("journal_grows", TICKET),
    ("journal_damaged", PAGE),
    (STANDBY_FAILING, PAGE),
    ("follower_stuck", PAGE),
    ("alert_rule_failing", PAGE),
    ("alert_delivery_failing", PAGE),
    ("settings_refused", TICKET),
    ("certificate_ends", TICKET),
    ("certificate_ended", PAGE),
    ("planner_stopped", PAGE),
    ("planner_frozen", PAGE),
    ("fleet_store_gone", PAGE),
    ("workers_lost", TICKET),
    ("copies_missing", PAGE),
];

/// A problem that needs attention.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Trouble")]
pub struct HealthCondition {
    /// The machine-readable code, as listed in `docs/reference/conditions.md`.
    pub code: Cow<'static, str>,
    /// `page` if the condition is urgent, otherwise `ticket`.
    pub(crate) severity: Cow<'static, str>,
    /// A description of the problem, starting in lower case and without a final period.
    pub what: String,
    /// The recommended action, in full sentences. Commands are enclosed in backticks.
    pub(crate) advice: String,
    /// The affected named stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<String>,
    /// The time since the server first observed the condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) for_ms: Option<u64>,
}

impl HealthCondition {
    /// Creates a condition with the severity of its `code`. An unknown code gets the severity that pages an operator.
    pub fn new(code: &'static str, message: String, advice: &str) -> HealthCondition {
        let severity =
            CONDITION_CODES.iter().find(|(other, _)| *other == code).map_or(PAGE, |(_, severity)| severity);
        HealthCondition {
            code: code.into(),
            severity: severity.into(),
            what: message,
            advice: advice.into(),
            stream: None,
            for_ms: None,
        }
    }

    /// Redacts the message and the advice, for a caller whose token lacks the `monitor` scope.
    pub fn redact(&mut self) {
        self.what = format!("the server has the condition {}", self.code);
        "Use a token with the scope monitor to see details.".clone_into(&mut self.advice);
    }
}

impl fmt::Display for HealthCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.what, self.advice)
    }
}

pub(crate) fn manager_conditions(
    totals: &Totals,
    dirs: &[DataDirStatus],
    sources: &[SourceStatus],
) -> Vec<HealthCondition> {
    let mut conditions = Vec::new();
    let mut add = |code, message, advice| conditions.push(HealthCondition::new(code, message, advice));

    for dir in dirs {
        let Some(reason) = &dir.paused else { continue };
        let path = dir.path.display();
        if dir.until_restart {
            let message = format!("downloads into {path} are paused: {reason}");
            add("disk_failed", message, "Restart Loghold. If the error recurs, replace the disk.");
        } else {
            // The `disk_full` message omits the disk's byte counts, because `loghold status` reports them for each data
            // directory.
            let message = format!("the disk of {path} has no space for downloads");
            add("disk_full", message, "Free disk space. Downloads then resume automatically.");
        }
    }

    if totals.failed > 0 {
        let message = format!("{} could not be downloaded", counted(totals.failed, "chunk"));
        add(
            "fetch_failed",
            message,
            "Downloads are retried automatically. `loghold chunk ls --state failed` shows the errors.",
        );
    }
    if totals.away > 0 {
        let message = format!("{} cannot be found or read on the disk", counted(totals.away, "chunk"));
        add(
            "chunks_away",
            message,
            "Mount the disk, or move the files back. If they are permanently lost, remove the chunks with \
             `loghold chunk rm`.",
        );
    }
    if totals.unhealed > 0 {
        let message = format!("{} corrupt and not yet repaired", counted(totals.unhealed, "chunk"));
        add("chunks_damaged", message, "Run `loghold chunk verify` for details, and check the disk.");
    }

    for source in sources.iter().filter(|source| source.closed_for.is_some()) {
        let reason = source.last_error.as_deref().unwrap_or("requests are failing");
        let message = format!("{} is temporarily paused: {reason}", source.source);
        add("source_failing", message, "Check the source, or add a fallback with `--mirror`.");
    }
    conditions
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn codes(totals: &Totals, dirs: &[DataDirStatus], sources: &[SourceStatus]) -> Vec<Cow<'static, str>> {
        manager_conditions(totals, dirs, sources).into_iter().map(|condition| condition.code).collect()
    }

    fn dir(paused: Option<&str>, until_restart: bool) -> DataDirStatus {
        let paused = paused.map(str::to_owned);
        DataDirStatus {
            path: "/srv".into(),
            ready_bytes: 0,
            staged_bytes: 0,
            free_bytes: 0,
            kept_free_bytes: 0,
            paused,
            until_restart,
        }
    }

    #[test]
    fn a_busy_manager_has_no_conditions() {
        let mut totals = Totals::default();
        totals.ready = 9;
        totals.queued = 1;
        totals.staging = 2;
        totals.retired = 3;
        // A damaged chunk that has been repaired is not a condition.
        totals.damaged = 1;
        assert_eq!(manager_conditions(&totals, &[dir(None, false)], &[]), []);
    }

    #[test]
    fn each_condition_has_its_own_code() {
        let mut totals = Totals::default();
        totals.failed = 1;
        totals.away = 2;
        totals.unhealed = 3;
        let source = SourceStatus {
            source: "https://data.example".to_owned(),
            successes: 0,
            failures: 1,
            last_error: Some("503".to_owned()),
            closed_for: Some(Duration::from_secs(5)),
            connections: 0,
            answered_ago: None,
        };
        let dirs = [dir(Some("no room"), false), dir(Some("a sync failed"), true)];
        let expected =
            ["disk_full", "disk_failed", "fetch_failed", "chunks_away", "chunks_damaged", "source_failing"];
        assert_eq!(codes(&totals, &dirs, &[source]), expected);
        assert_eq!(CONDITION_CODES.map(|(code, _)| code)[..expected.len()], expected);
    }
}
