//! The JSON and text output that shows the result of dropping a column.

use std::time::Duration;

use quantity::show_duration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of dropping a column, or of a dry run.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct DropReport {
    /// The path of the column, with keys in the place of SQL names.
    pub(crate) dropped: String,
    /// Whether the table had a column with this path.
    pub(crate) had_column: bool,
    /// Says which old values are removed, if any.
    pub(crate) old_values: String,
    /// The stream's setting `keep`. The log has the values for that long, and until all consumers have read them.
    pub(crate) log_keeps: String,
    /// How long the replaced files of the table stay at most.
    pub(crate) files_stay_ms: u64,
    /// The places where the server cannot remove the values.
    pub(crate) beyond_reach: Vec<String>,
    /// The stream's notes, which count the records that are not JSON and name similar columns.
    pub(crate) notes: Vec<String>,
}

impl DropReport {
    /// Says how long the log keeps the values.
    pub(crate) fn log_line(&self) -> String {
        let keep = &self.log_keeps;
        format!(
            "consumers still get the values, also future ones, for as long as the log keeps a record (keep={keep})"
        )
    }

    /// Says how long the store keeps the values.
    pub(crate) fn files_line(&self) -> String {
        let time = show_duration(Duration::from_millis(self.files_stay_ms));
        format!("the replaced files are deleted within {time}")
    }
}
