//! Scans of a topic's log that pass over the records whose loss was accepted.

use std::ops::Range;

use rtrans::{RecordBatch, TransId};

use crate::base::segment::TopicRecord;
use crate::error::Error;
use crate::log::index_entry::IndexEntry;
use crate::stream::deletion::unreadable::UnreadableRecords;
use crate::stream::topics::topic::{Topic, Visit, into_retryable};

impl Topic {
    /// Iterates over the log, and skips corrupt records that an operator has marked as lost. Clients treat the offset gaps
    /// like those of compaction.
    pub fn batches(
        &self,
        unreadable: &UnreadableRecords,
        ids: Range<TransId>,
    ) -> impl Iterator<Item = Result<RecordBatch, rtrans::Error>> {
        skipping_lost(self.log.batches(ids.clone()), unreadable, ids.end)
    }

    /// Visits the records `ids` of the log, the erased ones too. Returns the position at which it has stopped.
    ///
    /// # Errors
    /// Those of the log, and of `visit`.
    pub fn visit_log(
        &self,
        unreadable: &UnreadableRecords,
        ids: Range<TransId>,
        visit: Visit<'_>,
    ) -> Result<IndexEntry, Error> {
        let mut position = self.entry_at(ids.start)?;
        for batch in skipping_lost(self.log.batches(ids.clone()).in_passing(), unreadable, ids.end) {
            let batch = batch.map_err(into_retryable)?;
            self.skip_lost(&mut position, batch.first())?;
            for record in batch.records() {
                let (partition, offset) = position.partition_and_offset(record);
                if visit(TopicRecord::new(record, partition, offset))?.is_break() {
                    return Ok(position);
                }
                position.advance_past(record.id, partition, offset);
            }
        }
        self.skip_lost(&mut position, ids.end)?;
        Ok(position)
    }
}

fn skipping_lost(
    mut batches: rtrans::Batches,
    unreadable: &UnreadableRecords,
    end: TransId,
) -> impl Iterator<Item = Result<RecordBatch, rtrans::Error>> {
    std::iter::from_fn(move || {
        loop {
            let first = batches.position()?;
            let batch = batches.next()?;
            let last = batches.position().unwrap_or(end).min(end).previous().filter(|last| *last >= first);
            if batch.is_ok() || !last.is_some_and(|last| unreadable.covers(first..=last)) {
                return Some(batch);
            }
        }
    })
}
