//! The operation behind `loghold status` and `loghold top`.

use std::time::Duration;

use cli::process::exit::CommandResult;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::{RESCAN_CHUNKS_MAX, SCAN_TIMEOUT, wait_for_scan_within};
use crate::chunk_operations::status::StatusReport;
use crate::reports::alerts::AlertRuleReport;
use crate::reports::table::{PlannedTable, StreamRow, StreamsReport};

/// How long `status` waits for a data manager with many chunks to finish the startup scan of its data directories. The
/// scan ends this quickly if the data manager opened without a chunk index, because it has then just read the
/// directories anyway.
const LARGE_SCAN_TIMEOUT: Duration = Duration::from_millis(100);

/// Everything that `status` and `top` show. `/v1/overview` has the same fields, except for the streams.
#[derive(Debug, Serialize, Deserialize)]
pub struct StatusSnapshot {
    /// The health conditions, chunks, data directories and sources.
    pub status: StatusReport,
    /// The bytes received from sources so far. `top` derives the download rate from this counter.
    pub fetched_bytes: u64,
    /// The server's named streams, if it serves any.
    #[serde(default)]
    pub streams: Option<StreamsReport>,
    /// The server's tables. Empty outside `serve`.
    #[serde(default)]
    pub tables: Vec<PlannedTable>,
    /// The state of the server's alert rules. Empty outside `serve`.
    #[serde(default)]
    pub alerts: Vec<AlertRuleReport>,
}

/// The output of `status -o json`. The field names are a stable interface.
#[derive(Debug, Serialize)]
pub struct StatusJson<'a> {
    #[serde(flatten)]
    status: &'a StatusReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<&'a [StreamRow]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    tables: &'a [PlannedTable],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    alerts: &'a [AlertRuleReport],
}

/// The status operation, and how thoroughly it examines the hold.
#[derive(Debug, Serialize, Deserialize)]
pub enum StatusOperation {
    /// Waits for the hold's startup scan of its data directories before reporting, but only briefly if there are many
    /// chunks.
    Through,
    /// Reports the hold's in-memory state, without waiting for the startup scan of its data directories.
    Quickly,
}

impl StatusSnapshot {
    /// Returns the parts that `status` prints as JSON.
    pub fn as_json(&self) -> StatusJson<'_> {
        StatusJson {
            status: &self.status,
            streams: self.streams.as_ref().map(|report| &*report.streams),
            tables: &self.tables,
            alerts: &self.alerts,
        }
    }
}

impl Operation for StatusOperation {
    const NAME: &'static str = "status";
    type Row = ();
    type Report = StatusSnapshot;

    fn run(&self, work: &OperationContext, _: &mut RowSink<'_, ()>) -> CommandResult<StatusSnapshot> {
        if matches!(self, StatusOperation::Through) {
            let has_many = work.manager.totals().ready > RESCAN_CHUNKS_MAX as u64;
            wait_for_scan_within(work, if has_many { LARGE_SCAN_TIMEOUT } else { SCAN_TIMEOUT });
        }
        let components = work.health.components();
        Ok(StatusSnapshot {
            status: StatusReport::collect(&work.manager, &work.health),
            fetched_bytes: work.manager.totals().fetched_bytes,
            streams: components.as_ref().and_then(|components| components.streams()),
            alerts: components.as_ref().map_or_default(|components| components.alert_rules()),
            tables: components.map_or_default(|components| components.tables()),
        })
    }
}
