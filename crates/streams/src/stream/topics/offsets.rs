//! The committed offsets of Kafka consumer groups.
//!
//! A group's offsets file is the source of truth. The group is also a consumer of the log, whose position follows from
//! the offsets, and only tells retention and erasure which records the group no longer needs.
//!
//! A consumer without a usable file is migrated: its position is converted to offsets once. Earlier versions left such
//! groups, and so does an operator who sets the position of a group's consumer.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Mutex, MutexGuard};

use host::locked;
use rtrans::{Likeness, Place, Reader, TransId};

use crate::error::{AmbiguousId, Error};
use crate::log::consumers::ensure_unambiguous;
use crate::log::damage::{append_time, is_repaired};
use crate::log::group_name::{consumer_for_group, is_group_consumer};
use crate::log::group_offsets::{GroupOffsets, StoredOffsets};
use crate::log::record_ref::RecordRef;
use crate::stream::NamedStream;
use crate::stream::topics::topic::Topic;

/// Striped locks that serialize the changes to each group's offsets.
pub(crate) type CommitLocks = [Mutex<()>; 8];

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
    /// A member began to fetch at this offset. This commits nothing. Unless the partition has a committed offset, the
    /// log need not keep its earlier records for the group.
    FetchedFrom(u64),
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

/// A group's committed state in one topic.
pub(crate) struct GroupState {
    /// The position of the group's consumer in the log.
    pub(crate) position: u64,
    pub(crate) stored: StoredOffsets,
    /// Whether the offsets file has exactly `stored`.
    pub(crate) is_saved: bool,
}

impl NamedStream {
    /// Returns the committed offsets of a group.
    ///
    /// # Errors
    /// Those of [`NamedStream::topic`].
    pub fn committed_offsets(&self, group: &str) -> Result<GroupOffsets, Error> {
        self.restore_group_consumers()?;
        let consumer = consumer_for_group(group);
        let _guard = self.lock_commits(&consumer);
        let topic = self.topic()?;
        let Some(group) = self.load_group(&topic, &consumer)? else { return Ok(GroupOffsets::new()) };
        if !group.is_saved {
            // A full disk must not keep a group from reading. The next call computes the offsets again.
            let _retried = self.save_group(&topic, &consumer, group.stored.clone());
        }
        Ok(group.stored.offsets)
    }

    /// Returns the committed state of a group's consumer, or `None` if that consumer does not exist.
    pub(crate) fn load_group(&self, topic: &Topic, consumer: &str) -> Result<Option<GroupState>, Error> {
        let Some(status) = topic.log.consumer_status(consumer)? else { return Ok(None) };
        let position = status.position.map_or(0, TransId::get);
        let unsaved = |stored| Ok(Some(GroupState { position, stored, is_saved: false }));
        let Some(mut stored) = self.read_offsets_file(consumer)? else {
            return unsaved(migrate_position(topic, position)?);
        };

        let check = self.log().damage_check(&topic.log);
        if let Some(positions) = stored.positions.take() {
            // Damage may have destroyed the consumer's newest positions.
            let is_valid = positions.contains(&Some(position))
                || (positions.iter().any(|valid| *valid > Some(position)) && check.is_damaged()?);
            return unsaved(if is_valid { stored } else { migrate_position(topic, position)? });
        }

        let Some(last) = stored.as_of() else {
            return Ok(Some(GroupState { position, stored, is_saved: true }));
        };
        let was_estimated =
            stored.damaged.and_then(TransId::new).is_some_and(|id| is_repaired(&topic.log, id));
        let kept_until = match check.look(last, stored.as_of_time())? {
            // The group may have committed an estimated end, which is beyond the real one.
            Likeness::Same if was_estimated => last.id.next(),
            Likeness::Same if last.id < topic.ids().end => {
                return Ok(Some(GroupState { position, stored, is_saved: true }));
            }
            // The log is a copy that was taken before the commit.
            Likeness::Same => topic.ids().end,
            Likeness::Until(kept) => TransId::after(kept),
            Likeness::Other => return unsaved(migrate_position(topic, position)?),
        };

        // The later offsets belong to other records now, which the group has not read.
        let kept = topic.offsets_from(kept_until)?;
        stored
            .map_offsets(|partition, offset| offset.min(kept.get(partition as usize).copied().unwrap_or(0)));
        unsaved(stored)
    }

    pub(crate) fn read_offsets_file(&self, consumer: &str) -> Result<Option<StoredOffsets>, Error> {
        let mut stored = self.state.node.dir.offsets(&self.state.table, consumer)?;
        if let Some(stored) = &mut stored {
            stored.renumbered = None;
        }
        Ok(stored)
    }

    pub(crate) fn commit_offsets(
        &self,
        group: &str,
        commits: Vec<OffsetCommit>,
    ) -> Result<GroupCommitted, Error> {
        self.restore_group_consumers()?;
        let consumer = consumer_for_group(group);
        let _guard = self.lock_commits(&consumer);
        let topic = self.topic()?;
        let previous = self.load_group(&topic, &consumer)?;
        let mut stored = previous.as_ref().map_or_default(|group| group.stored.clone());
        let outcomes =
            commits.into_iter().map(|commit| self.apply_commit(&topic, &mut stored, commit)).collect();
        let committed = GroupCommitted {
            outcomes,
            had_position: previous.is_some(),
            has_position: !stored.offsets.is_empty(),
        };
        if committed.has_position {
            self.update_group(&topic, &consumer, previous.as_ref(), stored)?;
        } else if committed.had_position {
            self.remove_consumer(&consumer)?;
        }
        Ok(committed)
    }

    fn apply_commit(
        &self,
        topic: &Topic,
        stored: &mut StoredOffsets,
        commit: OffsetCommit,
    ) -> Result<(), Error> {
        let OffsetCommit { partition, position, leader_epoch, metadata } = commit;
        let range = topic.offsets(partition);
        let offset = match position {
            GroupPosition::Offset(offset) => {
                self.ensure_not_rolled_back(topic, partition, offset, leader_epoch)?;
                offset
            }
            GroupPosition::Earliest => range.start,
            GroupPosition::Unset => {
                stored.offsets.remove(&partition);
                stored.keep_from.remove(&partition);
                return Ok(());
            }
            GroupPosition::FetchedFrom(offset) => {
                if !stored.offsets.contains_key(&partition) {
                    stored.keep_from.insert(partition, offset.min(range.end));
                }
                return Ok(());
            }
        };

        if offset > range.end {
            // Kafka accepts an offset beyond the end. It does not show what the group has read, and the next fetch may
            // reset the group to the earliest offset, so it releases no record.
            stored.keep_from.insert(partition, stored.first_needed(partition).unwrap_or(range.start));
        } else if !stored.skips(partition, offset) {
            stored.keep_from.remove(&partition);
        }
        stored.offsets.insert(partition, (offset, metadata));
        Ok(())
    }

    /// Fails if the record before `offset` may have been rolled back since the client read it.
    fn ensure_not_rolled_back(
        &self,
        topic: &Topic,
        partition: u32,
        offset: u64,
        leader_epoch: Option<i32>,
    ) -> Result<(), Error> {
        if let Some(epoch) = leader_epoch {
            let end = topic.end_of_epoch(partition, epoch)?;
            return if offset > end { Err(AmbiguousId::BeyondEnd { offset, end }.into()) } else { Ok(()) };
        }
        let range = topic.offsets(partition);
        let next = if offset > range.end {
            topic.ids().end.next()
        } else {
            topic.floor_entry(partition, offset).id()
        };
        // Without a leader epoch, the committed offset may date from before a rollback, and now name another record.
        // Unless this server has delivered the records up to it since, check the log for such a rollback.
        match next.previous() {
            Some(last) if offset > range.start && !self.was_delivered(next) => {
                let opened = self.log().opened()?;
                ensure_unambiguous(
                    &opened.reader,
                    opened.was_replaced_externally,
                    last,
                    None,
                    &self.log().clock,
                )
            }
            _ => Ok(()),
        }
    }

    /// Stores a group's offsets, and moves its consumer accordingly.
    pub(crate) fn update_group(
        &self,
        topic: &Topic,
        consumer: &str,
        previous: Option<&GroupState>,
        mut stored: StoredOffsets,
    ) -> Result<(), Error> {
        // A commit must work without this, because it only lets the log drop more.
        let _retried = self.skip_unreadable_offsets(topic, &mut stored);
        let position = position_for(topic, &stored);
        let before = previous.map(|group| group.position);
        // The consumer moves back before the file is written, and forward afterwards, so that no crash in between lets
        // the log drop records that the stored offsets still need.
        if before.is_some_and(|before| position < before) {
            self.move_consumer(consumer, position)?;
        }
        if !previous.is_some_and(|group| group.is_saved && group.stored == stored) {
            let is_plain = topic.partitions == 1
                && stored.offsets.get(&0).is_some_and(|(offset, metadata)| {
                    metadata.is_empty() && (*offset == position || stored.skips(0, *offset))
                });
            match self.save_group(topic, consumer, stored) {
                // A position can be written on a full disk, where only a commit lets retention free space. It migrates
                // to the same next record.
                Err(_) if is_plain => self.delete_offsets_file(consumer)?,
                saved => saved?,
            }
        }
        if before.is_none_or(|before| position > before) {
            self.move_consumer(consumer, position)?;
        }
        Ok(())
    }

    fn save_group(&self, topic: &Topic, consumer: &str, mut stored: StoredOffsets) -> Result<(), Error> {
        let mut last = topic.ids().end.previous().map(|last| topic.log.place(last));
        let appended_at = last.and_then(|last| append_time(&topic.log, last.id));
        // A damaged record has no time to identify it. It keeps the timeline that the file has, which its log may have
        // lost.
        if appended_at.is_none()
            && let (Some(now), Some(before)) = (last, stored.as_of())
            && self.log().damage_check(&topic.log).look(before, stored.as_of_time())? == Likeness::Same
        {
            last = Some(Place::new(now.id, now.timeline().max(before.timeline())));
        }
        stored.set_as_of(last, appended_at);
        stored.damaged = topic.estimated_from().map(TransId::get);
        self.state.node.dir.save_offsets(&self.state.table, consumer, Some(&stored))
    }

    pub(crate) fn move_consumer(&self, consumer: &str, position: u64) -> Result<(), Error> {
        let opened = self.log().opened()?;
        opened.consumers.record_read(consumer, opened.reader.moment());
        let is_foreign = opened.was_replaced_externally;
        opened.consumers.commit(
            &opened.reader,
            is_foreign,
            consumer,
            RecordRef::Id(position),
            &self.log().clock,
        )?;
        Ok(())
    }

    /// Blocks all commits until the returned guard is dropped, so that the log can be rolled back. Groups notice the
    /// rollback when their offsets are next read. Files of version 1 cannot show it, nor can those whose timeline the
    /// log has lost, so they are written again first.
    pub(crate) fn prepare_groups_for_rollback(&self) -> Result<impl Sized + use<'_>, Error> {
        self.restore_group_consumers()?;
        let guards = self.lock_all_commits();
        let log = self.reader()?;
        for consumer in group_consumers(&log)? {
            let Some(stored) = self.read_offsets_file(&consumer)? else { continue };
            let likeness = stored.as_of().map(|last| log.look(last)).transpose()?;
            if stored.positions.is_some() || likeness == Some(Likeness::Other) {
                let topic = self.topic()?;
                if let Some(group) = self.load_group(&topic, &consumer)? {
                    self.save_group(&topic, &consumer, group.stored)?;
                }
            }
        }
        Ok(guards)
    }

    /// Counts the records that a group can still read. In a topic with several partitions, the records after its
    /// consumer's position include those that it has read in other partitions.
    pub(crate) fn count_unread_of_group(&self, consumer: &str) -> Result<u64, Error> {
        let topic = self.topic_without_store()?;
        let unreadable = self.unreadable_records()?;
        let Some(group) = self.load_group(&topic, consumer)? else { return Ok(0) };
        let unread = |partition| {
            let next = group.stored.first_unread(partition).unwrap_or(0).max(topic.offsets(partition).start);
            unreadable.count_readable(&topic, partition, next)
        };
        (0..topic.partitions).map(unread).sum()
    }

    pub(crate) fn move_group_past_unreadable(&self, consumer: &str) -> Result<(), Error> {
        let _guard = self.lock_commits(consumer);
        let topic = self.topic_without_store()?;
        let Some(group) = self.load_group(&topic, consumer)? else { return Ok(()) };
        self.update_group(&topic, consumer, Some(&group), group.stored.clone())
    }

    /// Releases the unreadable records that directly follow a group's offsets. Clients commit only after a record, so a
    /// quiet partition would otherwise keep the log for ever.
    fn skip_unreadable_offsets(&self, topic: &Topic, stored: &mut StoredOffsets) -> Result<(), Error> {
        let unreadable = self.unreadable_records()?;
        // Offsets within lost records are estimates, so a commit moves to the first certain one.
        for ids in &unreadable.lost {
            if ids.end.get() > position_for(topic, stored) + 1 {
                let before = topic.entry_at(ids.start)?;
                let after = topic.entry_at(ids.end)?;
                stored.map_offsets(|partition, offset| {
                    if offset >= before.offset(partition) {
                        offset.max(after.offset(partition))
                    } else {
                        offset
                    }
                });
            }
        }
        for partition in 0..topic.partitions {
            let range = topic.offsets(partition);
            let needed = stored.first_needed(partition).unwrap_or(range.start);
            let readable = unreadable.next_readable(topic, partition, needed)?.min(range.end);
            if readable > needed {
                stored.keep_from.insert(partition, readable);
            }
        }
        Ok(())
    }

    /// Returns whether a partition's records from `offset` to its start were all erased and trimmed ahead of a group, or
    /// were only for the table. A fetch at that offset has missed nothing, and continues at the start. Blocks on the disk.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn has_nothing_up_to_start(&self, topic: &Topic, partition: u32, offset: u64) -> Result<bool, Error> {
        let start = topic.offsets(partition).start;
        if partition == 0
            && self.begins_after_table_only(topic.log.first_id().get(), start.saturating_sub(offset))
        {
            return Ok(true);
        }
        for consumer in group_consumers(&topic.log)? {
            if let Some(stored) = self.read_offsets_file(&consumer)?
                && offset < start
                && stored.skips(partition, offset)
                && stored.skips(partition, start - 1)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Deletes a group's offsets file. Does nothing for another consumer.
    pub(crate) fn delete_offsets_file(&self, consumer: &str) -> Result<(), Error> {
        if is_group_consumer(consumer) {
            self.state.node.dir.save_offsets(&self.state.table, consumer, None)?;
        }
        Ok(())
    }

    pub(crate) fn lock_commits(&self, consumer: &str) -> Option<MutexGuard<'_, ()>> {
        let locks = &self.state.commit_locks;
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(consumer);
        locks.get(usize::from(hash.to_le_bytes()[0]) % locks.len()).map(locked)
    }

    pub(crate) fn lock_all_commits(&self) -> Vec<MutexGuard<'_, ()>> {
        self.state.commit_locks.iter().map(locked).collect()
    }
}

/// Returns the names of the consumers of `log` that belong to Kafka groups.
pub(crate) fn group_consumers(log: &Reader) -> Result<Vec<String>, Error> {
    Ok(log
        .consumers()?
        .into_iter()
        .map(|status| status.name)
        .filter(|name| is_group_consumer(name))
        .collect())
}

/// Returns the offsets of a group that has only a position in the log: each partition continues after that position.
fn migrate_position(topic: &Topic, position: u64) -> Result<StoredOffsets, Error> {
    let offsets = topic.offsets_from(TransId::after(TransId::new(position)))?;
    // A group that has fallen behind a trim gets offsets that are out of range, so that its next fetch reports the gap.
    let missed =
        if topic.base.is_some() { 0 } else { (topic.ids().start.get() - 1).saturating_sub(position) };
    let offset = |(partition, next): (u32, u64)| (partition, (next.saturating_sub(missed), String::new()));
    Ok(StoredOffsets::new((0..).zip(offsets).map(offset).collect()))
}

/// Returns the last record up to which the group needs none.
pub(crate) fn position_for(topic: &Topic, stored: &StoredOffsets) -> u64 {
    let first_needed = |partition| {
        let offset = stored.first_needed(partition).unwrap_or(0).max(topic.offsets(partition).start);
        match &topic.base {
            Some(base) if offset < base.offsets(partition).end => {
                base.first_id_from(partition, offset).unwrap_or(base.end())
            }
            _ => topic.floor_entry(partition, offset).id(),
        }
    };
    (0..topic.partitions).map(first_needed).min().unwrap_or(topic.ids().start).get() - 1
}
