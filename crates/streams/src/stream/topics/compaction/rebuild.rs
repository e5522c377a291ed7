//! Rebuilds a lost or damaged base: gives it up, and lets merges read the table's rows in place of the log.
//!
//! The result is exact only if the table has every row. Otherwise the operator decides, who may have a backup.

use std::ops::Range;

use rtrans::{Record, RecordRef, TransId};
use sealer::Stamp;

use crate::base::segment::{Segment, TopicRecord};
use crate::base::{Base, Manifest};
use crate::error::Error;
use crate::log::index_entry::IndexEntry;
use crate::metadata::settings::{LOG_COMPACTION, REBUILD};
use crate::stream::topics::compaction::schedule::DueMerge;
use crate::stream::topics::topic::{Topic, Visit};
use crate::stream::{NamedStream, rows};

impl NamedStream {
    /// Gives up a base that is damaged, so that merges rebuild it. Fails if rows are missing for that.
    pub(super) fn repair_base(&self) -> Result<(), Error> {
        let first_in_log = self.reader()?.first_id();
        let is_confirmed = self.state.metadata().setting(LOG_COMPACTION) == Some(REBUILD);
        let Some(cached) = self.load_base()? else { return self.end_rebuild() };
        let is_suspect = cached.is_suspect() || is_confirmed;
        if !is_suspect && cached.end() >= first_in_log {
            return Ok(());
        }

        // Its objects may have been replaced or restored.
        self.state.compaction.forget_base();
        let (Some(base), Some(from)) = (self.load_base()?, self.settings().base_from) else { return Ok(()) };
        let (intact, damage) = if is_suspect { check_segments(&base)? } else { (Vec::new(), None) };
        let (first, damage) = match damage {
            Some(damage) if !self.is_compacted() && base.end() >= first_in_log => {
                return self.refill_base(&base, &intact, &damage, is_confirmed);
            }
            Some(damage) => (from, damage),
            None if base.end() < first_in_log && self.is_compacted() => {
                (base.end(), format!("the store lacks the compacted records from {} on", base.end()))
            }
            None => return self.end_rebuild(),
        };

        let ids = first.get().max(self.state.deletions().purged_upto + 1)..first_in_log.get();
        let first_row = self.first_row_in(ids.clone())?;
        let has_all_rows = first_row <= ids.start && self.state.deletions().erased.count_in(ids.clone()) == 0;
        if self.is_compacted() && !ids.is_empty() && !has_all_rows && !is_confirmed {
            return Err(Error::unavailable(format!(
                "{damage}, and some of their rows were erased or have expired. Restore the folder `bases` of its table \
                 from a backup. Otherwise `loghold stream set {} {LOG_COMPACTION}={REBUILD}` uses the remaining rows: \
                 keys may then be missing, or have an older value",
                self.name()
            )));
        }

        tracing::warn!(
            stream = self.name(),
            damage,
            "its compacted records are being rebuilt from its table"
        );
        if base.is_suspect() {
            let without_rows = |segment: &Segment| !ids.is_empty() && segment.ids().start < first_row;
            let kept = intact.into_iter().take_while(without_rows).collect();
            self.publish_base(&base, &self.manifest_of_remains(&base, kept, from)?)?;
        }
        Ok(())
    }

    /// Replaces the damaged segments by the table's rows. Without log compaction, no other segment depends on them.
    fn refill_base(
        &self,
        base: &Base,
        intact: &[Segment],
        damage: &str,
        is_confirmed: bool,
    ) -> Result<(), Error> {
        let first_complete = self.first_complete_row()?;
        let lacks_rows =
            |segment: &Segment| segment.ids().start < first_complete && !intact.contains(segment);
        if base.segments().iter().any(lacks_rows) && !is_confirmed {
            return Err(Error::unavailable(format!(
                "{damage}, and the table lacks some values of its records. Restore the folder `bases` of its table from a \
                 backup. Otherwise `loghold stream set {} {LOG_COMPACTION}={REBUILD}` lets consumers skip those records",
                self.name()
            )));
        }
        tracing::warn!(
            stream = self.name(),
            damage,
            "the records before its log are being rebuilt from its table"
        );

        let mut segments = Vec::new();
        for segment in base.segments() {
            if intact.contains(segment) {
                segments.push(segment.clone());
                continue;
            }
            let offsets =
                base.offsets_from(segment.first_id())?.into_iter().map(|next| (next, next)).collect();
            let before = Manifest { offsets, ..Manifest::empty(segment.first_id()) };
            let end = TransId::new(segment.ids().end).unwrap_or(base.end());
            let due = DueMerge { end, removals: self.removals(None), is_rebuild: true };
            segments.extend(
                self.merge(&Base::new(&self.state.table_store(), base.number, before), &due)?.segments,
            );
        }
        self.publish_base(base, &Manifest { segments, ..base.manifest.clone() }).map(drop)
    }

    /// Withdraws the operator's confirmation, which does not cover later damage.
    fn end_rebuild(&self) -> Result<(), Error> {
        if self.state.metadata().setting(LOG_COMPACTION) == Some(REBUILD) {
            let on = Some("on".to_owned());
            self.state.update_metadata(|metadata, now_ms| metadata.set(LOG_COMPACTION, on, now_ms))?;
        }
        Ok(())
    }

    /// Returns the first of these records whose row has all that was sent, or their end.
    fn first_row_in(&self, ids: Range<u64>) -> Result<u64, Error> {
        let first =
            rows::records(&self.state.table_store(), ids.start.max(self.first_complete_row()?)..ids.end)
                .next();
        Ok(first.transpose()?.map_or(ids.end, |row| row.id.get()))
    }

    /// Returns the first record from which on the rows have all that was sent.
    fn first_complete_row(&self) -> Result<u64, Error> {
        let Some(schema) = self.sealed_schema()? else { return Ok(0) };
        Ok(schema.last_incomplete_record().max(schema.last_record_without_sent_value()).saturating_add(1))
    }

    /// Returns the manifest from which a rebuild starts, which has the `segments` of `old` whose rows have expired.
    fn manifest_of_remains(
        &self,
        old: &Base,
        segments: Vec<Segment>,
        from: TransId,
    ) -> Result<Manifest, Error> {
        let Some(end) = segments.last().and_then(|last| TransId::new(last.ids().end)) else {
            return Ok(Manifest::empty(from));
        };
        let topic = self.topic_of_log()?;
        // No client reads a base that ends before the log, so its end offsets need not be exact.
        let position =
            if end < topic.ids().start { IndexEntry::new(end, Vec::new()) } else { topic.entry_at(end)? };
        let range = |partition| {
            (old.offsets(partition).start, position.offset(partition).max(old.offsets(partition).start))
        };
        Ok(Manifest {
            end: end.get(),
            offsets: (0..topic.partitions).map(range).collect(),
            segments,
            ..Manifest::default()
        })
    }

    /// Visits the rows from the end of `base` to `end`, and returns the position at which it has stopped.
    pub(super) fn visit_rows(
        &self,
        base: &Base,
        topic: &Topic,
        end: TransId,
        visit: Visit<'_>,
    ) -> Result<IndexEntry, Error> {
        let store = self.state.table_store();
        let first = base.end().get().max(self.first_complete_row()?).min(end.get());
        let log_start = topic.entry_at(topic.ids().start)?;
        let mut limits = OffsetLimits::new(rows::records(&store, first..log_start.id().get()), &log_start);

        let mut position = base.end_entry();
        for row in rows::records(&store, first..end.get()) {
            let row = row?;
            let record = RecordRef {
                id: row.id,
                type_no: row.type_no,
                appended_at: row.appended_at,
                bytes: &row.bytes,
            };
            let (partition, mut offset) = position.partition_and_offset(record);
            if topic.partitions > 1 && Stamp::of(row.type_no, &row.bytes).is_none() {
                offset = offset.min(limits.next(row.id)?);
            }
            if visit(TopicRecord::new(record, partition, offset))?.is_break() {
                return Ok(position);
            }
            position.advance_past(row.id, partition, offset);
        }
        if end < topic.ids().start { Ok(position) } else { topic.entry_at(end) }
    }
}

/// Returns the readable segments of a base, and what is wrong with the first other one.
fn check_segments(base: &Base) -> Result<(Vec<Segment>, Option<String>), Error> {
    let mut intact = Vec::new();
    let mut damage = None;
    for segment in base.segments() {
        match base.read(segment) {
            Ok(_) => intact.push(segment.clone()),
            Err(Error::Tables(error @ sealer::Error::Damaged { .. })) => {
                damage.get_or_insert(error.to_string());
            }
            Err(error) => return Err(error),
        }
    }
    Ok((intact, damage))
}

/// The greatest offsets that the rows without a stamp can have.
///
/// Such a row is in partition 0, and its offset is derived from the rows before it. That is too high if rows of other
/// partitions are missing. So it is also counted back from the next offset that is known.
struct OffsetLimits<R> {
    rows: R,
    /// The offset of partition 0 at the end of `rows`.
    end_offset: u64,
    /// The record whose offset is known, and the limit of the next row before it.
    known_at: u64,
    limit: u64,
}

impl<R: Iterator<Item = Result<Record, Error>>> OffsetLimits<R> {
    fn new(rows: R, end: &IndexEntry) -> OffsetLimits<R> {
        OffsetLimits { rows, end_offset: end.offset(0), known_at: 0, limit: 0 }
    }

    /// Must be called for each row without a stamp, in order.
    fn next(&mut self, id: TransId) -> Result<u64, Error> {
        if id.get() >= self.known_at {
            let mut known = (u64::MAX, self.end_offset);
            let mut count = 0;
            for row in &mut self.rows {
                let row = row?;
                match Stamp::of(row.type_no, &row.bytes) {
                    _ if row.id < id => {}
                    None => count += 1,
                    Some(stamp) if stamp.partition == 0 => {
                        known = (row.id.get(), stamp.offset(row.id.get()));
                        break;
                    }
                    Some(_) => {}
                }
            }
            (self.known_at, self.limit) = (known.0, known.1.saturating_sub(count));
        }
        self.limit += 1;
        Ok(self.limit - 1)
    }
}
