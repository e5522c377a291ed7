//! `Merge`: writes the segments of the next base, from those of the current one and the records after it.

use std::collections::BTreeMap;

use crate::base::key_map::KeyMap;
use crate::base::segment::{SEGMENT_BYTES, Segment, SegmentWriter, TopicRecord};
use crate::base::{Base, Manifest, store};
use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::append::TABLE_ONLY;
use crate::log::index_entry::IndexEntry;
use crate::metadata::name::random_id;

/// What a merge leaves out, besides superseded records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removals {
    pub(crate) erased: IdSet,
    pub(crate) now_ms: u64,
    /// The tombstones that were first merged before this time.
    pub(crate) tombstones_before_ms: u64,
    /// In each partition, the records before this offset, which a client has deleted.
    pub(crate) deleted_before: Vec<u64>,
    /// Retention removes the first records, for as long as one of these three limits is exceeded.
    pub(crate) expired_before_ms: u64,
    pub(crate) expired_before_id: u64,
    pub(crate) excess_bytes: u64,
    /// In each partition, the first offset that a group has not read. Retention stops there.
    pub(crate) first_unread: Vec<u64>,
    /// Likewise, the first record that another consumer has not read.
    pub(crate) first_unread_id: u64,
}

/// Is asked before each segment is read or written, with the number of bytes to write. An error ends the merge.
pub(crate) type Checkpoint<'a> = &'a dyn Fn(u64) -> Result<(), Error>;

pub(crate) struct Merge<'a> {
    old: &'a Base,
    keys: &'a KeyMap,
    removals: Removals,
    checkpoint: Checkpoint<'a>,
    /// Tells the segments of this merge from those of another attempt with the same number.
    attempt: String,
    /// Whether retention has removed all records so far.
    is_expiring: bool,
    starts: Vec<u64>,
    segments: Vec<Segment>,
    unreadable: BTreeMap<u32, IdSet>,
    writer: SegmentWriter,
    /// The objects that it has tried to write.
    written: Vec<String>,
}

impl Removals {
    /// Returns whether a segment may have a record to remove. Retention is not considered.
    pub(crate) fn concern(&self, segment: &Segment) -> bool {
        let is_deleted = |partition: &u32, first: u64| first < offset_in(&self.deleted_before, *partition);
        segment.may_have(&self.erased)
            || segment.tombstones_ms.is_some_and(|merged_ms| merged_ms < self.tombstones_before_ms)
            || segment.offsets.iter().any(|(partition, (first, _))| is_deleted(partition, *first))
    }

    fn exceeds_retention(&self, id: u64, appended_ms: u64) -> bool {
        id < self.expired_before_id || appended_ms < self.expired_before_ms || self.excess_bytes > 0
    }
}

impl<'a> Merge<'a> {
    /// `starts` has the start offset of each partition.
    pub(crate) fn new(
        old: &'a Base,
        starts: Vec<u64>,
        keys: &'a KeyMap,
        removals: Removals,
        checkpoint: Checkpoint<'a>,
    ) -> Merge<'a> {
        Merge {
            old,
            keys,
            starts: (0..)
                .zip(starts)
                .map(|(at, start)| start.max(offset_in(&removals.deleted_before, at)))
                .collect(),
            removals,
            checkpoint,
            attempt: random_id(),
            is_expiring: true,
            segments: Vec::new(),
            unreadable: old.manifest.unreadable.clone(),
            writer: SegmentWriter::default(),
            written: Vec::new(),
        }
    }

    /// Takes over the records of the current base. A segment that loses none stays, unless it is small and can grow.
    pub(crate) fn add_old_segments(&mut self) -> Result<(), Error> {
        let old = self.old;
        for segment in old.segments() {
            self.is_expiring &= self.removals.exceeds_retention(segment.ids().start, segment.first_ms);
            if self.keys.is_empty() && !self.is_expiring && !self.removals.concern(segment) {
                self.reuse(segment)?;
                continue;
            }

            (self.checkpoint)(0)?;
            let records = old.read(segment)?;
            let kept: Vec<TopicRecord<'_>> = records.iter().filter(|record| self.keeps(record)).collect();
            let is_whole = kept.iter().map(TopicRecord::bytes).sum::<u64>() == segment.bytes;
            if is_whole && (self.keys.is_empty() || segment.bytes >= SEGMENT_BYTES / 2) {
                self.reuse(segment)?;
                continue;
            }
            for record in kept {
                self.write(record)?;
            }
        }
        Ok(())
    }

    /// Takes the next record after the current base.
    pub(crate) fn add(&mut self, mut next: TopicRecord<'_>) -> Result<(), Error> {
        if !self.keeps(&next) {
            return Ok(());
        }
        // A tombstone may expire only if the earlier records of its key were removed.
        if !self.keys.is_empty()
            && next.envelope().is_some_and(|envelope| envelope.key.is_some() && envelope.value.is_none())
        {
            next.merged_ms = self.removals.now_ms;
        }
        self.write(next)
    }

    /// Writes the last segment, and returns the manifest of a base that reaches to `end`.
    pub(crate) fn finish(&mut self, end: &IndexEntry) -> Result<Manifest, Error> {
        self.flush()?;
        let range = |(partition, start): (u32, &u64)| (*start, end.offset(partition).max(*start));
        let offsets = (0..).zip(&self.starts).map(range).collect();
        let mut unreadable = std::mem::take(&mut self.unreadable);
        unreadable.retain(|partition, offsets| {
            *offsets = offsets.within(offset_in(&self.starts, *partition) + 1..u64::MAX);
            !offsets.is_empty()
        });
        Ok(Manifest {
            end: end.id().get(),
            offsets,
            segments: std::mem::take(&mut self.segments),
            unreadable,
        })
    }

    /// Frees the space of a merge whose manifest will not be written. What stays is deleted after the next merge.
    pub(crate) fn discard(self) {
        let _retried = store::remove(&self.old.store, &self.written);
    }

    fn keeps(&mut self, next: &TopicRecord<'_>) -> bool {
        let removals = &mut self.removals;
        let id = next.record.id.get();
        if removals.erased.contains(id) || next.record.type_no == TABLE_ONLY {
            self.unreadable.entry(next.partition).or_default().insert(next.offset + 1);
            return false;
        }
        if (1..removals.tombstones_before_ms).contains(&next.merged_ms)
            || next.offset < offset_in(&removals.deleted_before, next.partition)
            || self.keys.supersedes(next)
        {
            return false;
        }

        self.is_expiring &= removals.exceeds_retention(id, next.appended_ms())
            && id < removals.first_unread_id
            && next.offset < offset_in(&removals.first_unread, next.partition);
        if self.is_expiring {
            removals.excess_bytes = removals.excess_bytes.saturating_sub(next.bytes());
            if let Some(start) = self.starts.get_mut(next.partition as usize) {
                *start = next.offset + 1;
            }
        }
        !self.is_expiring
    }

    fn reuse(&mut self, segment: &Segment) -> Result<(), Error> {
        self.flush()?;
        let mut segment = segment.clone();
        segment.erased = segment.erased.max(self.removals.erased.count_in(segment.ids()));
        self.segments.push(segment);
        Ok(())
    }

    fn write(&mut self, kept: TopicRecord<'_>) -> Result<(), Error> {
        self.writer.push(kept);
        if self.writer.bytes() >= SEGMENT_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), Error> {
        if self.writer.bytes() == 0 {
            return Ok(());
        }
        let name = store::segment_name(self.old.number + 1, &self.attempt, self.written.len());
        let (segment, stored) = std::mem::take(&mut self.writer).finish(name, &self.removals.erased)?;
        (self.checkpoint)(stored.len() as u64)?;
        self.written.push(segment.name.clone());
        store::write_segment(&self.old.store, &segment, stored.into())?;
        self.segments.push(segment);
        Ok(())
    }
}

fn offset_in(offsets: &[u64], partition: u32) -> u64 {
    offsets.get(partition as usize).copied().unwrap_or(0)
}
