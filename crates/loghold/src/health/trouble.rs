//! What needs care, and what to do about it. Pure.

use std::borrow::Cow;
use std::fmt;

use data_manager::status::{DataDirStatus, SourceStatus, Totals};
use quantity::counted;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The severity of what cannot wait, as in the alerts.
const PAGE: &str = "page";
/// The severity of what can wait until tomorrow.
const TICKET: &str = "ticket";

/// All codes of problems, with their severity. Each has a metric, even while there is no such problem.
pub(crate) const CODES: [(&str, &str); 39] = [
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
    ("table_failing", PAGE),
    ("table_paused", PAGE),
    ("files_missing", PAGE),
    ("upkeep_failing", TICKET),
    ("expiry_late", TICKET),
    ("expiry_held", TICKET),
    ("relay_stuck", PAGE),
    ("consumer_stuck", TICKET),
    ("namespace_lost", PAGE),
    ("journal_behind", PAGE),
    ("journal_grows", TICKET),
    ("journal_damaged", PAGE),
    ("follower_stuck", PAGE),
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
pub(crate) struct Trouble {
    /// A word for programs. `docs/reference/conditions.md` has a line for each.
    pub(crate) code: Cow<'static, str>,
    /// `page` if it cannot wait, otherwise `ticket`.
    pub(crate) severity: Cow<'static, str>,
    /// Says what is wrong. It begins in lower case, and has no full stop.
    pub(crate) what: String,
    /// Sentences with the next step. Commands stand between backticks.
    pub(crate) advice: String,
    /// The named stream that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stream: Option<String>,
    /// How long the daemon has known about it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) for_ms: Option<u64>,
}

impl Trouble {
    pub(crate) fn new(code: &'static str, what: String, advice: &str) -> Trouble {
        let severity = CODES.iter().find(|(known, _)| *known == code).map_or(PAGE, |(_, severity)| severity);
        Trouble {
            code: code.into(),
            severity: severity.into(),
            what,
            advice: advice.into(),
            stream: None,
            for_ms: None,
        }
    }

    /// Leaves only its code, for a caller who must not know the rest.
    pub(crate) fn hide_details(&mut self) {
        self.what = format!("the daemon has the condition {}", self.code);
        "A token with the scope monitor shows more.".clone_into(&mut self.advice);
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.what, self.advice)
    }
}

pub(crate) fn troubles(totals: &Totals, dirs: &[DataDirStatus], sources: &[SourceStatus]) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    let mut add = |code, what, advice| troubles.push(Trouble::new(code, what, advice));
    for dir in dirs {
        let Some(reason) = &dir.paused else { continue };
        let shown = dir.path.display();
        if dir.until_restart {
            let what = format!("downloads into {shown} wait: {reason}");
            add("disk_failed", what, "Restart the program. If this happens again, replace the disk.");
        } else {
            // The report on the disk has the numbers.
            let what = format!("the disk of {shown} is full for downloads");
            add("disk_full", what, "Make room on it. The downloads continue by themselves.");
        }
    }
    if totals.failed > 0 {
        let what = format!("{} could not be fetched", counted(totals.failed, "chunk"));
        add("fetch_failed", what, "Each is tried again. `loghold chunk ls --state failed` has the reasons.");
    }
    if totals.away > 0 {
        let what = format!("{} cannot be found or read on the disk", counted(totals.away, "chunk"));
        add(
            "chunks_away",
            what,
            "Mount the disk, or move the files back. If they are gone for good, `loghold chunk rm` forgets them.",
        );
    }
    if totals.unhealed > 0 {
        let what = format!("{} damaged, and not whole again yet", counted(totals.unhealed, "chunk"));
        add("chunks_damaged", what, "`loghold chunk verify` says why. Check the disk too.");
    }
    for source in sources.iter().filter(|source| source.closed_for.is_some()) {
        let why = source.last_error.as_deref().unwrap_or("it fails");
        let what = format!("{} is paused for a while: {why}", source.source);
        add("source_failing", what, "Check the source, or name another one with `--mirror`.");
    }
    troubles
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn codes(totals: &Totals, dirs: &[DataDirStatus], sources: &[SourceStatus]) -> Vec<Cow<'static, str>> {
        troubles(totals, dirs, sources).into_iter().map(|trouble| trouble.code).collect()
    }

    fn dir(paused: Option<&str>, until_restart: bool) -> DataDirStatus {
        let paused = paused.map(str::to_owned);
        let (ready_bytes, staged_bytes, free_bytes) = (0, 0, 0);
        DataDirStatus {
            path: "/srv".into(),
            ready_bytes,
            staged_bytes,
            free_bytes,
            kept_free_bytes: 0,
            paused,
            until_restart,
        }
    }

    #[test]
    fn a_hold_that_only_works_has_no_troubles() {
        let mut totals = Totals::default();
        (totals.ready, totals.queued, totals.staging, totals.retired) = (9, 1, 2, 3);
        // It was healed.
        totals.damaged = 1;
        assert_eq!(troubles(&totals, &[dir(None, false)], &[]), []);
    }

    #[test]
    fn each_trouble_has_a_word_of_its_own() {
        let mut totals = Totals::default();
        (totals.failed, totals.away, totals.unhealed) = (1, 2, 3);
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
        let wanted =
            ["disk_full", "disk_failed", "fetch_failed", "chunks_away", "chunks_damaged", "source_failing"];
        assert_eq!(codes(&totals, &dirs, &[source]), wanted);
        assert_eq!(CODES.map(|(code, _)| code)[..wanted.len()], wanted);
    }
}
