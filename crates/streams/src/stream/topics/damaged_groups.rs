//! Keeps Kafka groups through damage to their log.
//!
//! A group's consumer exists only as controls in the log's batches, so damage can set it back or remove it. The group's
//! offsets file is unaffected, and the consumer is restored from there.

use chunk_store::{Role, register};
use host::locked;
use rtrans::Likeness;

use crate::error::Error;
use crate::stream::NamedStream;
use crate::stream::topics::offsets::{GroupState, group_consumers, position_for};

impl NamedStream {
    /// Restores the consumers of groups if the log is damaged. Only the first call after the log was opened does any work.
    /// It must come before anything uses or removes such a consumer, and the caller must hold no commit lock.
    pub(crate) fn restore_group_consumers(&self) -> Result<(), Error> {
        let state = &self.state;
        let opened = self.log().opened()?;
        let mut is_done = locked(&opened.consumers.are_groups_restored);
        if *is_done {
            return Ok(());
        }

        let check = self.log().damage_check(&opened.reader);
        let consumers = if check.is_damaged()? {
            state.node.dir.consumers_with_offsets(&state.table)?
        } else {
            Vec::new()
        };

        for consumer in consumers {
            let _guard = self.lock_commits(&consumer);
            let Some(stored) = self.read_offsets_file(&consumer)? else { continue };
            if let Some(last) = stored.as_of()
                && check.look(last, stored.as_of_time())? == Likeness::Other
            {
                continue;
            }

            if opened.reader.consumer_status(&consumer)?.is_none() {
                register(&opened.reader, &consumer, Role::Follower)?;
                let message =
                    "the corrupt log had lost this Kafka group, which was restored from its offsets file";
                tracing::warn!(stream = state.name, consumer, "{message}");
            }
            // After a failure, the consumer stays where it is until the group's next commit.
            let _retried = self.reposition_consumer(&consumer);
        }

        *is_done = true;
        Ok(())
    }

    /// Moves a group's consumer to the position that follows from its offsets, and leaves their file alone.
    fn reposition_consumer(&self, consumer: &str) -> Result<(), Error> {
        let topic = self.topic_without_store()?;
        let Some(group) = self.load_group(&topic, consumer)?.filter(|group| group.is_saved) else {
            return Ok(());
        };
        let position = position_for(&topic, &group.stored);
        if position == group.position { Ok(()) } else { self.move_consumer(consumer, position) }
    }

    /// Restores the groups whose log was lost while their offsets files survived. The new log has the table's offsets.
    pub(crate) fn adopt_groups_of_lost_log(&self) -> Result<(), Error> {
        let log = self.reader()?;
        for consumer in self.state.node.dir.consumers_with_offsets(&self.state.table)? {
            let _guard = self.lock_commits(&consumer);
            if log.consumer_status(&consumer)?.is_none()
                && let Some(mut stored) = self.read_offsets_file(&consumer)?
                && let Some(last) = stored.as_of()
                && self.log().damage_check(&log).look(last, None)? == Likeness::Other
            {
                let end = self.table_end()?;
                let topic = self.load_topic(|| Ok(end.clone()))?;
                let topic = self.with_base(topic, self.load_base()?)?;
                stored.map_offsets(|partition, offset| {
                    offset.min(end.offset(partition)).max(topic.offsets(partition).start)
                });
                self.update_group(&topic, &consumer, None, stored)?;
            }
        }
        Ok(())
    }

    /// Moves each group that waits at records which were just given up past them.
    pub(crate) fn move_groups_past_lost_records(&self) -> Result<(), Error> {
        self.restore_group_consumers()?;
        for consumer in group_consumers(&self.reader()?)? {
            let _guard = self.lock_commits(&consumer);
            let topic = self.topic()?;
            if let Some(group) = self.load_group(&topic, &consumer)? {
                // The file is written in any case, because the timeline that it names may be lost for good.
                let group = GroupState { is_saved: false, ..group };
                self.update_group(&topic, &consumer, Some(&group), group.stored.clone())?;
            }
        }
        Ok(())
    }
}
