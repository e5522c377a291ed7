//! `IndexEntry`: a position between two records of a log, with the next offset of each partition at that position.
//! Pure.

use rtrans::{RecordRef, TransId};
use sealer::Stamp;

/// The maximum number of partitions in a topic. It bounds the size of an entry of the offset index, which stores one
/// offset per partition.
pub const PARTITIONS_MAX: u32 = 256;

/// A position between two records, with the next offset of each partition at that position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexEntry {
    id: TransId,
    /// The next offsets of the partitions from 1 on. A partition without an element has had no record.
    other_offsets: Vec<u64>,
    /// How many earlier records belong to the partitions from 1 on. The rest belong to partition 0, whose offset is derived
    /// from this number. It is the sum of `other_offsets`, unless offsets were skipped because records were lost.
    other_records: u64,
}

impl IndexEntry {
    pub(crate) fn new(id: TransId, others: Vec<u64>) -> IndexEntry {
        IndexEntry {
            id,
            other_records: others.iter().fold(0, |sum, next| sum.saturating_add(*next)),
            other_offsets: others,
        }
    }

    pub(crate) fn with_other_records(self, other_records: u64) -> IndexEntry {
        IndexEntry { other_records, ..self }
    }

    /// Sets the next offset of partition 0.
    pub(crate) fn with_first_partition_at(self, offset: u64) -> IndexEntry {
        IndexEntry { other_records: (self.id.get() - 1).saturating_sub(offset), ..self }
    }

    /// Returns the id of the record that follows this position.
    pub fn id(&self) -> TransId {
        self.id
    }

    /// Returns the offset of a partition's next record.
    pub fn offset(&self, partition: u32) -> u64 {
        match (partition as usize).checked_sub(1) {
            Some(index) => self.other_offsets.get(index).copied().unwrap_or(0),
            None => (self.id.get() - 1).saturating_sub(self.other_records),
        }
    }

    /// Returns the partition and offset of `record`, which follows this position.
    pub fn partition_and_offset(&self, record: RecordRef<'_>) -> (u32, u64) {
        let stamp = stamp_of(record).unwrap_or(Stamp { partition: 0, count: self.other_records });
        (stamp.partition, stamp.offset(record.id.get()))
    }

    /// Advances past the next record, `id`, which has the given partition and offset.
    pub fn advance_past(&mut self, id: TransId, partition: u32, offset: u64) {
        let other_records = match partition {
            0 => (id.get() - 1).saturating_sub(offset),
            _ => self.other_records.saturating_add(1),
        };
        self.id = id.next();
        self.set_offset(partition, offset.saturating_add(1));
        self.other_records = other_records;
    }

    /// Moves to the record `id`. The records in between must all belong to partition 0.
    pub(crate) fn move_to(&mut self, id: TransId) {
        self.id = id;
    }

    /// Sets the next offset of a partition, and counts each offset in between as a record. Does nothing for partition 0,
    /// whose offset is derived.
    pub(crate) fn set_offset(&mut self, partition: u32, offset: u64) {
        let Some(index) = (partition as usize).checked_sub(1) else { return };
        self.other_offsets.resize(self.other_offsets.len().max(index + 1), 0);
        if let Some(next) = self.other_offsets.get_mut(index) {
            self.other_records = self.other_records.saturating_add(offset).saturating_sub(*next);
            *next = offset;
        }
    }

    /// Returns the stamp (the partition and offset as stored in a record) for the next record of `partition`.
    pub(crate) fn next_stamp(&self, partition: u32) -> Stamp {
        Stamp { partition, count: if partition == 0 { self.other_records } else { self.offset(partition) } }
    }

    /// Returns the number of partitions up to the last one that has an offset here.
    pub(crate) fn partitions(&self) -> u32 {
        u32::try_from(self.other_offsets.len() + 1).unwrap_or(PARTITIONS_MAX)
    }

    pub(crate) fn other_offsets(&self) -> &[u64] {
        &self.other_offsets
    }

    pub(crate) fn other_records(&self) -> u64 {
        self.other_records
    }
}

/// Returns the partition and offset that a record carries. A record without a stamp belongs to partition 0.
pub(crate) fn stamp_of(record: RecordRef<'_>) -> Option<Stamp> {
    Stamp::of(record.type_no, record.bytes).filter(|stamp| stamp.partition < PARTITIONS_MAX)
}
