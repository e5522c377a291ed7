//! `StartOffsets`: the offsets before which Kafka clients have deleted the records of a topic's partitions.

use std::collections::BTreeMap;

use rtrans::{Reader, TransId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StartOffsets {
    pub(crate) at_ms: u64,
    /// The id and the timeline of the log's last record at that time.
    pub(crate) as_of: (u64, u64),
    pub(crate) offsets: BTreeMap<u32, u64>,
}

impl StartOffsets {
    /// Returns whether the offsets still mean the same records. After a rollback or a recovery, they could hide new ones.
    pub(crate) fn apply_to(&self, log: &Reader, end: TransId) -> bool {
        let (id, timeline) = self.as_of;
        TransId::new(id).is_some_and(|id| id < end && log.place(id).timeline() == timeline)
    }
}
