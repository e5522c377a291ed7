//! The operation behind `loghold status` and `loghold top`.

use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::status::StatusReport;
use crate::operations::statuses::{LOOK_TIME_MAX, LOOKED_AT_MAX, look_through_for};
use crate::process::exit::Outcome;
use crate::reports::table::{PlannedTable, StreamRow, StreamsReport};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long `status` waits for the startup scan of a large hold (chunk cache). This suffices if the start had no index,
/// and so has just read the directories anyway.
const LOOK_TIME_MANY_MAX: Duration = Duration::from_millis(100);

/// Everything that `status` and `top` show. `/v1/overview` has the same fields, except for the streams.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) status: StatusReport,
    pub(crate) fetched_bytes: u64,
    #[serde(default)]
    pub(crate) streams: Option<StreamsReport>,
    #[serde(default)]
    pub(crate) tables: Vec<PlannedTable>,
}

/// The output of `status -o json`. The field names are a stable interface.
#[derive(Debug, Serialize)]
pub(crate) struct Shown<'a> {
    #[serde(flatten)]
    status: &'a StatusReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<&'a [StreamRow]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    tables: &'a [PlannedTable],
}

/// The status operation, and how thoroughly it examines the hold.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Looking {
    /// First waits for the scan of the data directories, but only briefly if there are many chunks.
    Through,
    /// Reports only the state in memory.
    Quickly,
}

impl Seen {
    pub(crate) fn shown(&self) -> Shown<'_> {
        Shown {
            status: &self.status,
            streams: self.streams.as_ref().map(|report| &*report.streams),
            tables: &self.tables,
        }
    }
}

impl Operation for Looking {
    const NAME: &'static str = "status";
    type Row = ();
    type Report = Seen;

    fn run(&self, work: &Work, _: &mut Rows<'_, ()>) -> Outcome<Seen> {
        if matches!(self, Looking::Through) {
            let has_many = work.hold.totals().ready > LOOKED_AT_MAX as u64;
            look_through_for(work, if has_many { LOOK_TIME_MANY_MAX } else { LOOK_TIME_MAX });
        }
        let components = work.health.parts();
        Ok(Seen {
            status: StatusReport::of(&work.hold, &work.health),
            fetched_bytes: work.hold.totals().fetched_bytes,
            streams: components.as_ref().and_then(|components| components.streams()),
            tables: components.map(|components| components.tables()).unwrap_or_default(),
        })
    }
}
