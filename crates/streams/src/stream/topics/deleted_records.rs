//! Deletes the first records of partitions, as Kafka's `DeleteRecords` does. Their rows stay.
//!
//! The partitions share one log, so each gets a start offset, and the log is trimmed up to the lowest one.

use crate::error::{AmbiguousId, Error};
use crate::log::trim::{Trim, trim};
use crate::metadata::start_offsets::StartOffsets;
use crate::stream::NamedStream;

impl NamedStream {
    /// Moves the start of partitions forwards, to an offset or else to their end. Returns the new start of each.
    pub(crate) fn delete_records(
        &self,
        wanted: &[(u32, Option<u64>)],
    ) -> Result<Vec<Result<u64, Error>>, Error> {
        // No rollback may come between reading the offsets and storing them, and no other deletion.
        let _guards = self.lock_all_commits();
        let topic = self.topic()?;
        let mut offsets = topic.start_offsets.as_ref().map_or_default(|starts| starts.offsets.clone());
        let mut has_moved = false;
        let mut delete = |&(partition, before): &(u32, Option<u64>)| {
            let range = topic.offsets(partition);
            let offset = before.unwrap_or(range.end);
            let end = range.end;
            if offset > end {
                return Err(AmbiguousId::BeyondEnd { offset, end }.into());
            }
            has_moved |= offset > range.start;
            let start = offsets.entry(partition).or_insert(range.start);
            *start = offset.max(range.start).max(*start);
            Ok(*start)
        };
        let starts = wanted.iter().map(&mut delete).collect();
        if let Some(last) = topic.ids().end.previous().filter(|_| has_moved) {
            let as_of = (last.get(), topic.log.place(last).timeline());
            self.state.update_metadata(|metadata, now_ms| {
                let at_ms =
                    metadata.start_offsets.as_ref().map_or(0, |earlier| earlier.at_ms + 1).max(now_ms);
                metadata.start_offsets = Some(StartOffsets { at_ms, as_of, offsets });
            })?;
        }
        Ok(starts)
    }

    /// Trims the records that are deleted in all partitions, as far as the sealer and all other consumers have read them.
    pub(crate) fn trim_deleted_records(&self) -> Result<(), Error> {
        if self.state.metadata().start_offsets.is_none() {
            return Ok(());
        }
        // Kafka's clients get the cause, and the next round tries again.
        let Ok(topic) = self.topic_without_store() else { return Ok(()) };
        let first_kept = |partition| topic.floor_entry(partition, topic.offsets(partition).start).id();
        let first = (0..topic.partitions).map(first_kept).min();
        if let Some(first) = first.filter(|first| topic.start_offsets.is_some() && *first > topic.ids().start)
        {
            let params = Trim { before: Some(first.get()), seen_by_all: true, ..Trim::default() };
            trim(&self.writer_for_trim()?, &params)?;
        }
        Ok(())
    }
}
