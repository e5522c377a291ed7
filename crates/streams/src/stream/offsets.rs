//! The committed offsets of Kafka consumer groups.
//!
//! Each group is a consumer of the log, whose position says which records the group no longer needs. That suffices for
//! a topic with one partition and no commit metadata. Otherwise a file holds the offset and metadata string of each
//! partition.
//!
//! The file is valid only while the consumer is at the position recorded in it. So a rollback, a backup, or an operator
//! who moves the consumer need not know about the file: the offsets are then derived from the consumer's position.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Mutex;

use host::locked;
use rtrans::TransId;
use serde::{Deserialize, Serialize};

use crate::error::{AmbiguousId, Error};
use crate::log::consumers::ensure_unambiguous;
use crate::log::group_name::{consumer_for_group, is_group_consumer};
use crate::log::record_ref::RecordRef;
use crate::stream::NamedStream;
use crate::stream::topic::Topic;

/// Striped locks that serialize the commits of each group.
pub(super) type CommitLocks = [Mutex<()>; 8];

/// The committed offset and metadata string of each partition.
pub type GroupOffsets = BTreeMap<u32, (u64, String)>;

/// What a group commits for one partition.
#[derive(Clone, Debug)]
pub struct OffsetCommit {
    /// The partition.
    pub partition: u32,
    /// The position to commit.
    pub position: GroupPosition,
    /// The leader epoch of the last record that the group has read, if the client sent one.
    pub leader_epoch: Option<i32>,
    /// Kafka's commit metadata: an opaque string that is returned with the offset.
    pub metadata: String,
}

/// The position of a group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupPosition {
    /// The group reads this offset next.
    Offset(u64),
    /// The group is at the partition's earliest retained offset.
    Earliest,
    /// The group has no committed offset.
    Unset,
}

/// The result of an offset commit.
#[derive(Debug)]
pub struct GroupCommitted {
    /// Whether each partition's offset was committed.
    pub outcomes: Vec<Result<(), Error>>,
    /// Whether the group had a position in the stream before the commit.
    pub had_position: bool,
    /// Whether the group has a position in the stream after the commit.
    pub has_position: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct StoredOffsets {
    /// The log position of the group's consumer before and after the commit. The offsets file is written before the
    /// consumer moves, and a crash may come in between, so the file is valid at both positions.
    positions: [Option<u64>; 2],
    offsets: GroupOffsets,
}

/// A group's committed state in one topic.
struct GroupState {
    /// The position of the group's consumer in the log.
    position: u64,
    offsets: GroupOffsets,
}

impl NamedStream {
    /// Returns the committed offsets of a group.
    ///
    /// # Errors
    /// Those of [`NamedStream::topic`].
    pub fn committed_offsets(&self, group: &str) -> Result<GroupOffsets, Error> {
        let consumer = consumer_for_group(group);
        let _guard = self.lock_commits(&consumer);
        Ok(self.read_offsets(&self.topic()?, &consumer)?.map(|state| state.offsets).unwrap_or_default())
    }

    /// Returns the committed state of a group's consumer, or `None` if that consumer does not exist.
    fn read_offsets(&self, topic: &Topic, consumer: &str) -> Result<Option<GroupState>, Error> {
        let state = &self.state;
        let Some(status) = topic.log.consumer_status(consumer)? else { return Ok(None) };
        let position = status.position.map_or(0, TransId::get);
        let stored: Option<StoredOffsets> = state.node.dir.offsets(&state.table, consumer)?;
        let offsets = match stored.filter(|stored| stored.positions.contains(&Some(position))) {
            Some(stored) => stored.offsets,
            None if topic.partitions == 1 => [(0, (position, String::new()))].into(),
            None => {
                let entry = topic.entry_at(TransId::after(status.position))?;
                // A group that has fallen behind a trim gets offsets that are out of range, so that its next fetch
                // reports the gap.
                let missed = (entry.id().get() - 1).saturating_sub(position);
                (0..topic.partitions)
                    .map(|partition| {
                        (partition, (entry.offset(partition).saturating_sub(missed), String::new()))
                    })
                    .collect()
            }
        };
        Ok(Some(GroupState { position, offsets }))
    }

    pub(crate) fn commit_offsets(
        &self,
        group: &str,
        commits: Vec<OffsetCommit>,
    ) -> Result<GroupCommitted, Error> {
        let consumer = consumer_for_group(group);
        let _guard = self.lock_commits(&consumer);
        let topic = self.topic()?;
        let previous = self.read_offsets(&topic, &consumer)?;
        let mut offsets = previous.as_ref().map(|state| state.offsets.clone()).unwrap_or_default();
        let apply = |commit: OffsetCommit| {
            match self.validate_commit(&topic, &commit)? {
                Some(offset) => offsets.insert(commit.partition, (offset, commit.metadata)),
                None => offsets.remove(&commit.partition),
            };
            Ok(())
        };
        let outcomes = commits.into_iter().map(apply).collect();
        let was_known = previous.is_some();
        let has_position = !offsets.is_empty();
        self.write_offsets(&topic, &consumer, previous, offsets)?;
        Ok(GroupCommitted { outcomes, had_position: was_known, has_position })
    }

    /// Returns the offset to commit, or `None` to delete the partition's offset. Fails if the offset may refer to a
    /// rolled-back record.
    fn validate_commit(&self, topic: &Topic, commit: &OffsetCommit) -> Result<Option<u64>, Error> {
        let offsets = topic.offsets(commit.partition);
        let offset = match commit.position {
            GroupPosition::Offset(offset) => offset,
            GroupPosition::Earliest => return Ok(Some(offsets.start)),
            GroupPosition::Unset => return Ok(None),
        };
        let end = match commit.leader_epoch {
            Some(epoch) => topic.end_of_epoch(commit.partition, epoch)?,
            None => offsets.end,
        };
        if offset > end {
            return Err(AmbiguousId::BeyondEnd { offset, end }.into());
        }
        let next = topic.floor_entry(commit.partition, offset).id();
        // Without a leader epoch, the committed offset may date from before a rollback, and now name another record.
        // Unless this server has delivered the records up to it since, check the log for such a rollback.
        if commit.leader_epoch.is_none() && offset > offsets.start && !self.was_delivered(next) {
            let opened = self.log().opened()?;
            if let Some(last) = next.previous() {
                ensure_unambiguous(
                    &opened.reader,
                    opened.was_replaced_externally,
                    last,
                    None,
                    &self.log().clock,
                )?;
            }
        }
        Ok(Some(offset))
    }

    fn write_offsets(
        &self,
        topic: &Topic,
        consumer: &str,
        previous: Option<GroupState>,
        offsets: GroupOffsets,
    ) -> Result<(), Error> {
        let state = &self.state;
        let opened = self.log().opened()?;
        let needed = |(partition, (offset, _)): (&u32, &(u64, String))| {
            if topic.partitions == 1 {
                *offset
            } else {
                topic.floor_entry(*partition, *offset).id().get() - 1
            }
        };
        let Some(position) = offsets.iter().map(needed).min() else {
            if previous.is_some() {
                self.remove_consumer(consumer)?;
            }
            return Ok(());
        };
        // A partition without a committed offset keeps the group's position in the log from advancing, because the
        // group may not have read that partition yet.
        let unread = (0..topic.partitions).filter(|partition| !offsets.contains_key(partition));
        let position = unread
            .map(|partition| topic.floor_entry(partition, topic.offsets(partition).start).id().get() - 1)
            .fold(position, u64::min);
        let before = previous.as_ref().map(|state| state.position);
        if previous.is_some_and(|state| state.position == position && state.offsets == offsets) {
            return Ok(());
        }
        let is_plain = topic.partitions == 1 && offsets.values().all(|(_, metadata)| metadata.is_empty());
        let stored = (!is_plain).then_some(StoredOffsets { positions: [before, Some(position)], offsets });
        state.node.dir.save_offsets(&state.table, consumer, stored.as_ref())?;
        if before != Some(position) {
            opened.consumers.record_read(consumer, opened.reader.moment());
            opened.consumers.commit(
                &opened.reader,
                opened.was_replaced_externally,
                consumer,
                RecordRef::Id(position),
                &self.log().clock,
            )?;
        }
        Ok(())
    }

    /// Deletes the file with a Kafka group's per-partition offsets. The offsets are then derived from the position of
    /// the group's consumer in the log.
    pub(crate) fn delete_offsets_file(&self, consumer: &str) -> Result<(), Error> {
        if is_group_consumer(consumer) {
            self.state.node.dir.save_offsets(&self.state.table, consumer, None::<&StoredOffsets>)?;
        }
        Ok(())
    }

    fn lock_commits(&self, consumer: &str) -> impl Sized + use<'_> {
        let locks = &self.state.commit_locks;
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(consumer);
        locks.get(usize::from(hash.to_le_bytes()[0]) % locks.len()).map(locked)
    }
}
