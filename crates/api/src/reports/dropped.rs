//! The JSON and text output that shows the result of dropping a column.

use std::time::Duration;

use quantity::show_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::reports::alerts::AffectedQuery;

/// The result of dropping a column, or of a dry run.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DropReport {
    /// The column's path, using record keys instead of SQL names.
    pub dropped: String,
    /// Whether the table had a column with this path.
    pub had_column: bool,
    /// A description of the existing values that are removed, if any.
    pub old_values: String,
    /// The stream's log retention (`keep`). The log retains the values that long, and until all consumers have read
    /// them.
    pub log_keeps: String,
    /// Whether new records lose the field, and the present ones leave the log as soon as all consumers have read them.
    #[serde(default)]
    pub purges_log: bool,
    /// The maximum time until the table's replaced files are deleted.
    pub files_stay_ms: u64,
    /// The places where the server cannot remove the values.
    pub beyond_reach: Vec<String>,
    /// The stream's notes, which count the records that are not JSON and name similar columns.
    pub notes: Vec<String>,
    /// The alert rules and views that read the values.
    #[serde(default)]
    pub affected: Vec<AffectedQuery>,
}

impl DropReport {
    /// Says how long the log keeps the values.
    pub fn log_line(&self) -> String {
        let keep = &self.log_keeps;
        if self.purges_log {
            return "its present records are removed once all consumers have read them, which `loghold stream show` \
                    reports; new records lose the field, or are rejected if they cannot be edited"
                .to_owned();
        }
        format!(
            "consumers still receive the values, including future ones, until log retention deletes the \
             records (keep={keep}); --purge-log removes the present records, and the field from new ones"
        )
    }

    /// Says how long the store keeps the values.
    pub fn files_line(&self) -> String {
        let time = show_duration(Duration::from_millis(self.files_stay_ms));
        format!("the replaced files are deleted within {time}")
    }
}
