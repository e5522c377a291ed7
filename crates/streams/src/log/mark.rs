//! `Mark`: a place between two records of a log, with the next offset of each partition there. Pure.

use rtrans::{RecordRef, TransId};
use sealer::Stamp;

/// The most partitions of a topic. Each mark has a number for each of them.
pub const PARTITIONS_MAX: u32 = 256;

/// A place between two records, with the next offset of each partition there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    id: TransId,
    /// For the partitions from 1 on. One that is missing has had no record.
    others: Vec<u64>,
    /// Their sum. All other records are those of partition 0.
    in_others: u64,
}

impl Mark {
    pub(crate) fn new(id: TransId, others: Vec<u64>) -> Mark {
        Mark { id, in_others: others.iter().fold(0, |sum, next| sum.saturating_add(*next)), others }
    }

    /// Returns the record after it.
    pub fn id(&self) -> TransId {
        self.id
    }

    /// Returns the offset of a partition's next record.
    pub fn offset(&self, partition: u32) -> u64 {
        match (partition as usize).checked_sub(1) {
            Some(place) => self.others.get(place).copied().unwrap_or(0),
            None => (self.id.get() - 1).saturating_sub(self.in_others),
        }
    }

    /// Returns the partition and the offset of a record that comes after it.
    pub fn place_of(&self, record: RecordRef<'_>) -> (u32, u64) {
        let stamp = Stamp::of(record.type_no, record.bytes).filter(|stamp| stamp.partition < PARTITIONS_MAX);
        let stamp = stamp.unwrap_or(Stamp { partition: 0, count: self.in_others });
        (stamp.partition, stamp.offset(record.id.get()))
    }

    /// Moves it past a record with this id and this place.
    pub fn pass(&mut self, id: TransId, (partition, offset): (u32, u64)) {
        self.id = id.next();
        self.set(partition, offset.saturating_add(1));
    }

    /// Moves it to a record, past others that are lost or all in partition 0.
    pub fn move_to(&mut self, id: TransId) {
        self.id = id;
    }

    /// Sets the next offset of a partition from 1 on.
    pub(crate) fn set(&mut self, partition: u32, offset: u64) {
        let Some(place) = (partition as usize).checked_sub(1) else { return };
        self.others.resize(self.others.len().max(place + 1), 0);
        if let Some(next) = self.others.get_mut(place) {
            self.in_others =
                self.in_others.saturating_sub(std::mem::replace(next, offset)).saturating_add(offset);
        }
    }

    /// Returns the stamp of a partition's next record.
    pub(crate) fn stamp(&self, partition: u32) -> Stamp {
        Stamp { partition, count: if partition == 0 { self.in_others } else { self.offset(partition) } }
    }

    pub(crate) fn others(&self) -> &[u64] {
        &self.others
    }

    pub(crate) fn in_others(&self) -> u64 {
        self.in_others
    }
}
