//! Carries the offsets of Kafka groups over to a renumbered copy of their log.
//!
//! The translated offsets are staged in each group's file before the copy replaces the log, and count from that commit
//! point on. They become the file's own offsets before the replacement is finished.

use chunk_store::{Role, open_consumer};
use rtrans::{Likeness, TransId};

use crate::error::Error;
use crate::log::damage::append_time;
use crate::log::group_offsets::StoredOffsets;
use crate::log::index_entry::IndexEntry;
use crate::log::offset_scan::log_start;
use crate::log::renumbering::RenumberedLog;
use crate::stream::NamedStream;
use crate::stream::offsets::group_consumers;

/// The groups of a log that is about to be replaced, and the offsets by which theirs are translated.
pub(super) struct GroupsToRenumber {
    groups: Vec<(String, StoredOffsets)>,
    /// The groups of an earlier log that was lost, while their offsets files survived.
    of_lost_log: Vec<(String, StoredOffsets)>,
    /// The offsets at the start of the old log.
    old_start: IndexEntry,
    /// The old offsets at the first copied record.
    first_copied: IndexEntry,
    /// The old and the new offsets at the first unsealed record.
    old_unsealed: IndexEntry,
    new_unsealed: IndexEntry,
}

impl GroupsToRenumber {
    /// Returns the offset in the table from which a group has not read a partition. It has read none of the records that
    /// another log has added.
    fn first_unread(&self, stored: &StoredOffsets, partition: u32) -> u64 {
        let offset = stored.first_unread(partition).unwrap_or(0).max(self.old_start.offset(partition));
        offset.min(self.first_copied.offset(partition))
    }

    fn translate(&self, partition: u32, offset: u64, is_refilled: bool) -> u64 {
        let old = self.old_unsealed.offset(partition);
        let mut new = self.new_unsealed.offset(partition);
        if partition > 0 {
            new = new.max(old);
        }
        if is_refilled && new != old {
            // The group has not read the records that another log has added to the table, so it goes back to them.
            offset.min(self.first_copied.offset(partition)).min(new)
        } else if partition > 0 && offset < old {
            offset
        } else {
            offset.saturating_add(new).saturating_sub(old)
        }
    }
}

impl NamedStream {
    /// Reads the groups of the current log, which `copy` is going to replace. Returns `None` if there are none. The caller
    /// must hold all commit locks until the log is replaced.
    pub(super) fn groups_to_renumber(&self, copy: &RenumberedLog) -> Result<Option<GroupsToRenumber>, Error> {
        let state = &self.state;
        let consumers = group_consumers(&self.reader()?)?;
        let with_file = state.node.dir.consumers_with_offsets(&state.table)?;
        if consumers.is_empty() && with_file.is_empty() {
            return Ok(None);
        }
        let topic = self.load_topic(|| Ok(copy.table_end.clone()))?;
        let mut of_lost_log = Vec::new();
        for consumer in with_file.into_iter().filter(|consumer| !consumers.contains(consumer)) {
            if let Some(stored) = self.read_offsets_file(&consumer)?
                && let Some(last) = stored.as_of()
                && topic.log.look(last)? == Likeness::Other
            {
                of_lost_log.push((consumer, stored));
            }
        }
        let mut groups = Vec::new();
        for consumer in consumers {
            if let Some(group) = self.load_group(&topic, &consumer)? {
                groups.push((consumer, group.stored));
            }
        }
        let old_unsealed = topic.entry_at(copy.shift.revert(copy.table_end.id()))?;
        let mut new_unsealed = copy.table_end.clone();
        new_unsealed
            .move_to(TransId::new(copy.shift.apply(old_unsealed.id().get())).unwrap_or(TransId::FIRST));
        let first_copied = topic.entry_at(copy.first)?;
        let old_start = topic.entry_at(topic.ids().start)?;
        Ok(Some(GroupsToRenumber {
            groups,
            of_lost_log,
            old_start,
            first_copied,
            old_unsealed,
            new_unsealed,
        }))
    }

    /// Writes each group's offsets in the complete `copy` into its file, beside the current ones.
    pub(super) fn stage_group_offsets(
        &self,
        old: &GroupsToRenumber,
        copy: &RenumberedLog,
    ) -> Result<(), Error> {
        let state = &self.state;
        let log = copy.log().reader();
        let start = log_start(log, log.first_id()..log.next_id(), &copy.table_end, self.partitions())?;
        let write = |consumer: &str, stored: &StoredOffsets, translate: &dyn Fn(u32, u64) -> u64| {
            let mut renumbered = stored.clone();
            // Like any consumer, a group whose next records are only in the table continues at the start of the log.
            renumbered
                .map_offsets(|partition, offset| translate(partition, offset).max(start.offset(partition)));
            let last = log.next_id().previous();
            renumbered
                .set_as_of(last.map(|last| log.place(last)), last.and_then(|last| append_time(log, last)));
            renumbered.damaged = None;
            let mut staged = stored.clone();
            staged.renumbered = Some(Box::new(renumbered));
            state.node.dir.save_offsets(&state.table, consumer, Some(&staged))
        };
        for (consumer, stored) in &old.groups {
            let is_refilled = copy.has_restored_prefix();
            write(consumer, stored, &|partition, offset| old.translate(partition, offset, is_refilled))?;
            let skipped =
                |partition| start.offset(partition).saturating_sub(old.first_unread(stored, partition));
            warn_about_skipped(&state.name, consumer, (0..self.partitions()).map(skipped).sum());
        }
        for (consumer, stored) in &old.of_lost_log {
            write(consumer, stored, &|partition, offset| offset.min(copy.table_end.offset(partition)))?;
            open_consumer(log, consumer, Role::Follower)?.reset(log.first_id().previous())?;
        }
        Ok(())
    }

    /// Makes the staged offsets permanent. Must be called after the log was replaced, and before the marker of the
    /// unfinished replacement is removed.
    pub(super) fn adopt_staged_offsets(&self) -> Result<(), Error> {
        let (dir, table) = (&self.state.node.dir, &self.state.table);
        for consumer in dir.consumers_with_offsets(table)? {
            let _guard = self.lock_commits(&consumer);
            if let Some(renumbered) = dir.offsets(table, &consumer)?.and_then(|stored| stored.renumbered) {
                dir.save_offsets(table, &consumer, Some(&renumbered))?;
            }
        }
        Ok(())
    }
}

/// Warns if a consumer loses `records` unread records, because the renumbered log begins after them.
pub(super) fn warn_about_skipped(stream: &str, consumer: &str, records: u64) {
    if records > 0 {
        tracing::warn!(
            stream,
            consumer,
            records,
            "records that the consumer has not read are now only in the table"
        );
    }
}
