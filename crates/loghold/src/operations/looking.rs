//! `Seen`: everything that `status` and `top` show.

use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::status::StatusReport;
use crate::operations::statuses::{LOOK_TIME_MAX, LOOKED_AT_MAX, look_through_for};
use crate::process::exit::Outcome;
use crate::reports::table::{PlannedTable, StreamRow, StreamsReport};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long the command waits until the directories of many chunks are looked through. This is enough if the
/// start has read them anyway, because there was no index.
const LOOK_TIME_MANY_MAX: Duration = Duration::from_millis(100);

/// `/v1/overview` has these fields too, except for the streams.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) status: StatusReport,
    pub(crate) fetched_bytes: u64,
    #[serde(default)]
    pub(crate) streams: Option<StreamsReport>,
    #[serde(default)]
    pub(crate) tables: Vec<PlannedTable>,
}

/// The status as JSON. Its fields are an interface.
#[derive(Debug, Serialize)]
pub(crate) struct Shown<'a> {
    #[serde(flatten)]
    status: &'a StatusReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<&'a [StreamRow]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    tables: &'a [PlannedTable],
}

/// How thoroughly the hold is examined.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Looking {
    /// Its directories are looked through first, unless there are many chunks.
    Through,
    /// Only what is already known is reported.
    Quickly,
}

impl Seen {
    pub(crate) fn shown(&self) -> Shown<'_> {
        Shown {
            status: &self.status,
            streams: self.streams.as_ref().map(|all| &*all.streams),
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
        let parts = work.health.parts();
        Ok(Seen {
            status: StatusReport::of(&work.hold, &work.health),
            fetched_bytes: work.hold.totals().fetched_bytes,
            streams: parts.as_ref().and_then(|parts| parts.streams()),
            tables: parts.map(|parts| parts.tables()).unwrap_or_default(),
        })
    }
}
