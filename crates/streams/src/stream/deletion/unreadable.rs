//! `UnreadableRecords`: the ids of a log that are erased, lost or only for the table. Readers, lag and retention all ask here.

use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock};

use rtrans::{ConsumerStatus, TransId, TypeNo};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::append::TABLE_ONLY;
use crate::log::damage::is_repaired;
use crate::log::group_name::is_group_consumer;
use crate::stream::NamedStream;
use crate::stream::topics::topic::Topic;

/// Erased records within this distance are found by one scan of the log.
const SCAN_DISTANCE_MAX: u64 = 4096;

/// A snapshot of the ids that nobody can read.
#[derive(Debug, Default)]
pub struct UnreadableRecords {
    /// The log may still have their bytes.
    pub(crate) erased: IdSet,
    /// The ranges that were given up or skipped, in order.
    pub(crate) lost: Vec<Range<TransId>>,
    /// Those that were found so far. Readers go by the type of a record.
    table_only: IdSet,
    /// Whether the log is that of a named stream. In a single log, no type has a meaning.
    is_named: bool,
    /// The union of the three.
    all: IdSet,
    /// The log's first leader epoch, which changes when it is rolled back or replaced.
    epoch: i32,
    /// For each of several partitions, the offsets of `all`, plus one. In a single partition those are the ids.
    partitions: OnceLock<Vec<IdSet>>,
}

impl UnreadableRecords {
    /// Returns whether readers must skip this record, although the log returns it.
    pub fn hides(&self, id: TransId, type_no: TypeNo) -> bool {
        self.is_erased(id) || (self.is_named && type_no == TABLE_ONLY)
    }

    pub(crate) fn is_erased(&self, id: TransId) -> bool {
        self.erased.contains(id.get())
    }

    /// Returns whether all of these records are unreadable, so that the log's failure to read them is no error.
    pub fn covers(&self, ids: RangeInclusive<TransId>) -> bool {
        !ids.is_empty() && self.all.first_absent(ids.start().get()) > ids.end().get()
    }

    /// Returns the first offset of a partition from `offset` on that is not unreadable.
    pub(crate) fn next_readable(&self, topic: &Topic, partition: u32, offset: u64) -> Result<u64, Error> {
        Ok(self.in_partition(topic, partition)?.first_absent(offset + 1) - 1)
    }

    /// Counts the readable records of a partition from `offset` on.
    pub(crate) fn count_readable(&self, topic: &Topic, partition: u32, offset: u64) -> Result<u64, Error> {
        let end = topic.offsets(partition).end;
        Ok(end.saturating_sub(offset) - self.in_partition(topic, partition)?.count_in(offset + 1..end + 1))
    }

    fn in_partition(&self, topic: &Topic, partition: u32) -> Result<IdSet, Error> {
        let in_log = self.in_log(topic, partition)?;
        let in_base = topic.base.as_ref().and_then(|base| base.manifest.unreadable.get(&partition));
        Ok(in_base.map_or_else(|| in_log.clone(), |in_base| in_log.union(in_base)))
    }

    fn in_log(&self, topic: &Topic, partition: u32) -> Result<IdSet, Error> {
        if topic.partitions == 1 {
            return Ok(self.all.clone());
        }
        let select = |partitions: &[IdSet]| partitions.get(partition as usize).cloned().unwrap_or_default();
        if let Some(partitions) = self.partitions.get() {
            return Ok(select(partitions));
        }
        let found = self.find_offsets(topic)?;
        // The topic may be a snapshot from before the last erased record.
        let is_complete = self.all.last() < Some(topic.ids().end.get());
        Ok(if is_complete { select(self.partitions.get_or_init(|| found)) } else { select(&found) })
    }

    fn find_offsets(&self, topic: &Topic) -> Result<Vec<IdSet>, Error> {
        let mut partitions = vec![IdSet::default(); topic.partitions as usize];
        let table_only = self.table_only.within(topic.ids().start.get()..topic.ids().end.get());
        let runs = table_only.runs().filter_map(|ids| Some(TransId::new(ids.start)?..TransId::new(ids.end)?));
        for ids in self.lost.iter().cloned().chain(runs) {
            let before = topic.entry_at(ids.start)?;
            let after = topic.entry_at(ids.end)?;
            for (partition, offsets) in (0..).zip(&mut partitions) {
                offsets.insert_range(before.offset(partition) + 1..after.offset(partition) + 1);
            }
        }

        let in_log = self.erased.within(topic.ids().start.get()..topic.ids().end.get());
        let mut ids = in_log.iter().filter_map(TransId::new).peekable();
        while let Some(first) = ids.next() {
            let mut last = first;
            while let Some(near) = ids.next_if(|id| id.get() - last.get() <= SCAN_DISTANCE_MAX) {
                last = near;
            }

            let mut position = topic.entry_at(first)?;
            for batch in topic.log.batches(first..=last).in_passing() {
                let batch = match batch {
                    Err(rtrans::Error::Corrupt(_)) => continue,
                    batch => batch?,
                };
                topic.skip_lost(&mut position, batch.first())?;
                for record in batch.records() {
                    let (partition, offset) = position.partition_and_offset(record);
                    position.advance_past(record.id, partition, offset);
                    if self.is_erased(record.id)
                        && let Some(offsets) = partitions.get_mut(partition as usize)
                    {
                        offsets.insert(offset + 1);
                    }
                }
            }
        }
        Ok(partitions)
    }
}

impl NamedStream {
    pub(crate) fn load_unreadable(&self) -> Result<Arc<UnreadableRecords>, Error> {
        let erasures = &self.state.erasures;
        let epoch = self.log().first_epoch();
        match erasures.unreadable_cache().get() {
            Some(cached) if cached.epoch == epoch => return Ok(Arc::clone(cached)),
            Some(_) => erasures.invalidate_unreadable(),
            None => {}
        }
        let slot = erasures.unreadable_cache();
        if self.unlisted_upto()? > 0 {
            return Err(Error::unavailable(
                "the ids of erased records have not been read from the table yet",
            ));
        }
        // An id enters the metadata before it leaves its request, so this order cannot miss it.
        let erased = erasures.pending()?.union(&self.state.deletions().erased);
        let log = self.reader()?;
        let mut gaps = log.gaps()?;
        gaps.retain(|(first, _)| log.is_absent(*first) || !is_repaired(&log, *first));
        gaps.sort_unstable();
        let lost: Vec<_> = gaps.into_iter().map(|(first, last)| first..last.next()).collect();
        let table_only = self.table_only_ids();
        let mut all = erased.union(&table_only);
        for ids in &lost {
            all.insert_range(ids.start.get()..ids.end.get());
        }
        let unreadable = UnreadableRecords {
            erased,
            lost,
            table_only,
            is_named: true,
            all,
            epoch,
            partitions: OnceLock::new(),
        };
        Ok(Arc::clone(slot.get_or_init(|| Arc::new(unreadable))))
    }

    /// Counts the records that a consumer can still read.
    pub(crate) fn count_unread(&self, consumer: &ConsumerStatus) -> Result<u64, Error> {
        if is_group_consumer(&consumer.name) && self.partitions() > 1 {
            return self.count_unread_of_group(&consumer.name);
        }
        let log = self.reader()?;
        let first = TransId::after(consumer.position).max(log.first_id());
        let end = log.next_id();
        // The lag already excludes skipped ids.
        let skipped = end.get().saturating_sub(first.get()).saturating_sub(log.count(first..end));
        let unreadable =
            self.unreadable_records()?.all.count_in(first.get()..end.get()).saturating_sub(skipped);
        if unreadable > 0 && self.is_internal_consumer(&consumer.name) {
            return Ok(consumer.lag);
        }
        Ok(consumer.lag.saturating_sub(unreadable))
    }

    /// Counts the records before the log that a consumer has not read.
    pub(crate) fn count_unread_in_base(&self, consumer: &ConsumerStatus) -> Result<u64, Error> {
        let Some(base) = self.base_before_log(NamedStream::cached_base)? else { return Ok(0) };
        let unread = TransId::after(consumer.position)..self.reader()?.first_id();
        Ok(base.count(unread, &self.unreadable_records()?.erased))
    }

    /// A consumer never receives an unreadable record, so it cannot commit one, and would keep it in the log for ever.
    pub(crate) fn move_consumers_past_unreadable(&self) -> Result<(), Error> {
        self.ensure_ids_final()?;
        let unreadable = self.unreadable_records()?;
        let Some(last) = unreadable.all.last().and_then(TransId::new) else { return Ok(()) };
        let opened = self.log().opened()?;
        let first = self.known_first_id()?;
        for consumer in opened.reader.consumers()? {
            let is_past = TransId::after(consumer.position).max(first) > last;
            if is_past || self.is_internal_consumer(&consumer.name) {
                continue;
            }
            if is_group_consumer(&consumer.name) {
                self.move_group_past_unreadable(&consumer.name)?;
            } else {
                opened.consumers.skip(&opened.reader, first, &consumer.name, &unreadable.all)?;
            }
        }
        Ok(())
    }
}
