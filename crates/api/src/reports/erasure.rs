//! The progress of a stream's erasures.

use std::time::Duration;

use quantity::{counted, milliseconds, show_duration};
use rtrans::Place;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::ErasureProgress;

/// The copies that no server can delete.
pub const BEYOND_REACH: [&str; 2] = [
    "backups, old versions in the bucket, logs in set-aside/, replicas of the log and their servers, and what readers \
     have stored",
    "local chunk stores and other servers, which delete their copies automatically, but only while running",
];

pub const REVERTED_KEYS_HINT: &str =
    "erase all records of such a key, or first produce a tombstone or a newer record for it";

/// Returns why an erasure is refused that takes the latest record of some keys, and leaves an older one.
pub fn reverted_keys(stream: &str, keys: u64) -> String {
    format!(
        "nothing was erased: for {} of {stream}, an older value would become the latest",
        counted(keys, "key")
    )
}

/// The progress of erasures. Each count is the number of records whose values may still exist in that place.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ErasingReport {
    pub in_table: u64,
    /// Replaced files in the store, and the server's cached copies of them.
    pub in_files: u64,
    /// The time until these files are deleted.
    pub files_stay_ms: Option<u64>,
    pub in_log: u64,
    /// The consumers that have not read past the records yet.
    pub log_waits_for: Option<String>,
    /// Whether the log keeps them, because the stream has the cleanup-policy compact.
    pub is_log_kept: bool,
    /// The number of keys that would revert to an older value. Counted only in a dry run, and if the table is readable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys_reverted: Option<u64>,
    /// The stream's last record, returned by a dry run. Request it before selecting the records, and pass it as
    /// `as-of`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<String>,
    /// When the server opened the stream. If this changes, an erasure may have been lost in a failover: retry it with
    /// `as-of`.
    pub opened_ms: u64,
    /// Why the last step failed. The step is retried automatically.
    pub failure: Option<String>,
    /// The places where the server cannot remove values.
    pub beyond_reach: Vec<String>,
}

impl ErasingReport {
    /// Returns the position that a dry run has reported.
    pub fn as_of_position(&self) -> Option<Place> {
        self.as_of.as_ref()?.parse().ok()
    }

    /// Returns whether the log still has erased records, and no consumer holds them there.
    pub fn is_leaving_log(&self) -> bool {
        self.in_log > 0 && self.log_waits_for.is_none()
    }

    /// Returns a line for each location (table, replaced files, log) that still has data of erased records.
    pub fn pending_lines(&self) -> Vec<String> {
        let describe = |count: u64, location: String| {
            (count > 0).then(|| format!("{} {location}", counted(count, "record")))
        };
        let remaining = show_duration(Duration::from_secs(self.files_stay_ms.unwrap_or(0).div_ceil(1000)));
        let stay = match self.files_stay_ms {
            Some(0) => "which are due to be removed".to_owned(),
            _ => format!("for the remaining {remaining} of the grace period"),
        };
        let until = self.log_waits_for.as_ref().map(|names| {
            if self.is_log_kept {
                ", which has cleanup-policy compact".to_owned()
            } else {
                format!(", until these consumers have read past them: {names}")
            }
        });
        let locations = [
            describe(self.in_table, "in the table".to_owned()),
            describe(self.in_files, format!("in replaced files and their copies, {stay}")),
            describe(self.in_log, format!("still in the log{}", until.unwrap_or_default())),
        ];
        locations.into_iter().flatten().collect()
    }
}

impl From<ErasureProgress> for ErasingReport {
    fn from(erasing: ErasureProgress) -> ErasingReport {
        let ErasureProgress {
            in_table,
            in_files,
            remaining_grace: files_stay_for,
            in_log,
            log_blocked_by: log_waits_for,
            is_log_kept,
            failure,
            opened_ms,
            ..
        } = erasing;
        let files_stay_ms = files_stay_for.map(milliseconds);
        ErasingReport {
            in_table,
            in_files,
            files_stay_ms,
            in_log,
            log_waits_for,
            is_log_kept,
            keys_reverted: None,
            as_of: None,
            opened_ms,
            failure,
            beyond_reach: BEYOND_REACH
                .into_iter()
                .chain(["the names of columns that these records created"])
                .map(str::to_owned)
                .collect(),
        }
    }
}
