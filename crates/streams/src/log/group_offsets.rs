//! `StoredOffsets`: a Kafka group's committed offsets in one topic, as its offsets file has them. Pure.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rtrans::{Place, TransId};
use serde::{Deserialize, Serialize};

/// The committed offset and metadata string of each partition.
pub type GroupOffsets = BTreeMap<u32, (u64, String)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredOffsets {
    pub(crate) offsets: GroupOffsets,
    /// The first offset that the group needs in each partition whose commit does not say so, because there is none, it
    /// was beyond the end, or erased records follow it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) keep_from: BTreeMap<u32, u64>,
    /// The id and timeline of the log's last record when the file was written. They show whether the log has been
    /// rolled back or replaced since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    as_of: Option<(u64, u64)>,
    /// When that record was appended, in Unix microseconds. It identifies the record if damage has changed its timeline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    as_of_time: Option<u64>,
    /// A record that was damaged when the file was written, so that the partitions' end offsets were estimates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) damaged: Option<u64>,
    /// The offsets in a renumbered copy of the log that an earlier version made. They count if that has replaced the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) renumbered: Option<Box<StoredOffsets>>,
    /// Only in files of version 1, which were valid while the group's consumer was at one of these positions.
    #[serde(default, skip_serializing)]
    pub(crate) positions: Option<[Option<u64>; 2]>,
}

impl StoredOffsets {
    pub(crate) fn new(offsets: GroupOffsets) -> StoredOffsets {
        StoredOffsets { offsets, ..StoredOffsets::default() }
    }

    pub(crate) fn as_of(&self) -> Option<Place> {
        let (id, timeline) = self.as_of?;
        Some(Place::new(TransId::new(id)?, timeline))
    }

    pub(crate) fn as_of_time(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_micros(self.as_of_time?))
    }

    pub(crate) fn set_as_of(&mut self, last: Option<Place>, appended_at: Option<SystemTime>) {
        self.as_of_time =
            appended_at.and_then(|time| time.duration_since(UNIX_EPOCH).ok()?.as_micros().try_into().ok());
        self.as_of = last.map(|place| (place.id.get(), place.timeline()));
    }

    /// Returns the first offset that the log has to keep in a partition. `None` stands for the partition's start.
    pub(crate) fn first_needed(&self, partition: u32) -> Option<u64> {
        self.keep_from.get(&partition).copied().or_else(|| self.committed(partition))
    }

    /// Returns the offset at which the group continues in a partition. `None` stands for the partition's start.
    pub(crate) fn first_unread(&self, partition: u32) -> Option<u64> {
        self.committed(partition).or_else(|| self.keep_from.get(&partition).copied())
    }

    /// Returns whether `offset` is among the erased records that directly follow the group's commit.
    pub(crate) fn skips(&self, partition: u32, offset: u64) -> bool {
        let range = self.committed(partition).zip(self.keep_from.get(&partition));
        range.is_some_and(|(committed, needed)| (committed..*needed).contains(&offset))
    }

    pub(crate) fn committed(&self, partition: u32) -> Option<u64> {
        self.offsets.get(&partition).map(|(offset, _)| *offset)
    }

    /// Replaces each offset with the result of `map`, which receives the partition and the offset.
    pub(crate) fn map_offsets(&mut self, map: impl Fn(u32, u64) -> u64) {
        let committed = self.offsets.iter_mut().map(|(partition, (offset, _))| (partition, offset));
        for (partition, offset) in committed.chain(&mut self.keep_from) {
            *offset = map(*partition, *offset);
        }
    }
}
