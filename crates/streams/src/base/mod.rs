//! `Base`: the records that a stream keeps of the trimmed part of its log, with their ids, offsets and bytes. Log compaction
//! leaves the last record of each key there, and an erasure every other record. The log has the records from its end on.
//!
//! A base is immutable, and lies in the table's folder of the store: a numbered manifest, and segments in the order of
//! their ids. It has only sealed records, whose ids are the same on every server, so any base of a stream is right for
//! every server. `docs/formats/bases.md` specifies the format.

pub(crate) mod key_map;
pub(crate) mod merge;
pub(crate) mod segment;
pub(crate) mod store;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use chunk_store::Store;
use rtrans::TransId;
use serde::{Deserialize, Serialize};

use crate::base::segment::{Segment, SegmentRecords};
use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::index_entry::IndexEntry;

/// The records of a stream that precede its log.
#[derive(Debug)]
pub struct Base {
    /// The store of the stream's table.
    store: Store,
    /// The number of the manifest. The highest one is current.
    pub(crate) number: u64,
    pub(crate) manifest: Manifest,
    /// Whether a read has failed because a segment was missing or corrupt.
    is_suspect: AtomicBool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    /// The id after the last record that was merged.
    pub(crate) end: u64,
    /// Each partition's start offset, and its next offset at `end`. Empty if no record was merged yet.
    pub(crate) offsets: Vec<(u64, u64)>,
    pub(crate) segments: Vec<Segment>,
    /// By partition, the offsets plus one of the records that were left out because no reader gets them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unreadable: BTreeMap<u32, IdSet>,
}

impl Manifest {
    /// Returns the manifest of a topic whose compaction is to begin at the record `end`.
    pub(crate) fn empty(end: TransId) -> Manifest {
        Manifest { end: end.get(), ..Manifest::default() }
    }
}

impl Base {
    pub(crate) fn new(store: &Store, number: u64, manifest: Manifest) -> Base {
        Base { store: store.clone(), number, manifest, is_suspect: AtomicBool::new(false) }
    }

    /// Returns the first record that readers take from the log.
    pub fn end(&self) -> TransId {
        TransId::new(self.manifest.end).unwrap_or(TransId::FIRST)
    }

    /// Returns its first record, or else its end.
    pub(crate) fn first_id(&self) -> TransId {
        self.segments().first().map_or(self.end(), Segment::first_id)
    }

    /// Counts its records among `ids`. After log compaction, that is an upper bound.
    pub(crate) fn count(&self, ids: Range<TransId>, erased: &IdSet) -> u64 {
        let count = |segment: &Segment| {
            let shared = segment.ids().start.max(ids.start.get())..segment.ids().end.min(ids.end.get());
            if shared.is_empty() { 0 } else { shared.end - shared.start - erased.count_in(shared) }
        };
        self.segments().iter().map(count).sum()
    }

    /// Returns its first record that was appended at or after `time`, or else its end. Blocks on the store.
    pub(crate) fn seek_time(&self, time: SystemTime) -> Result<TransId, Error> {
        let time_ms = host::unix_ms(time);
        let mut found = self.end();
        for segment in self.segments().iter().rev() {
            if segment.first_ms < time_ms {
                let records = self.read(segment)?;
                let first = records.iter().find(|kept| kept.appended_ms() >= time_ms);
                return Ok(first.map_or(found, |kept| kept.record.id));
            }
            found = segment.first_id();
        }
        Ok(found)
    }

    /// Returns the first record of the fewest last segments that would take `bytes` in the log.
    pub(crate) fn seek_size(&self, mut bytes: u64) -> TransId {
        let mut first = self.end();
        for segment in self.segments().iter().rev() {
            if bytes == 0 {
                break;
            }
            bytes = bytes.saturating_sub(segment.bytes_in_log());
            first = segment.first_id();
        }
        first
    }

    /// Returns the offsets of a partition that readers take from the base.
    pub fn offsets(&self, partition: u32) -> Range<u64> {
        self.manifest.offsets.get(partition as usize).map_or(0..0, |(start, end)| *start..*end)
    }

    /// Returns the segments in the order of their records.
    pub fn segments(&self) -> &[Segment] {
        &self.manifest.segments
    }

    /// Returns the size of the records before compression.
    pub fn bytes(&self) -> u64 {
        self.segments().iter().map(|segment| segment.bytes).sum()
    }

    /// Reads a segment from the store. Blocks the thread.
    ///
    /// # Errors
    /// Those of the store. A segment is missing once a later base has replaced it.
    pub fn read(&self, segment: &Segment) -> Result<SegmentRecords, Error> {
        let records = store::read_segment(&self.store, segment).and_then(|stored| segment.decode(&stored));
        if matches!(records, Err(sealer::Error::Damaged { .. })) {
            self.is_suspect.store(true, Ordering::Relaxed);
        }
        Ok(records?)
    }

    /// Returns whether it stands in for a missing manifest, although the log was trimmed up to `first_in_log`.
    pub(crate) fn is_lost_before(&self, first_in_log: TransId) -> bool {
        self.manifest.offsets.is_empty() && self.end() < first_in_log
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Relaxed)
    }

    /// Returns the position after the last merged record.
    pub(crate) fn end_entry(&self) -> IndexEntry {
        let others = self.manifest.offsets.iter().skip(1).map(|(_, end)| *end).collect();
        let entry = IndexEntry::new(self.end(), others);
        match self.manifest.offsets.first() {
            Some((_, end)) => entry.with_first_partition_at(*end),
            None => entry,
        }
    }

    /// Returns whether a segment may still have one of the `erased` records.
    pub(crate) fn may_have(&self, erased: &IdSet) -> bool {
        self.segments().iter().any(|segment| segment.may_have(erased))
    }

    /// Returns an id at or before a partition's first record from `offset` on, if it has such a record.
    pub(crate) fn first_id_from(&self, partition: u32, offset: u64) -> Option<TransId> {
        self.segments().iter().find(|segment| segment.offsets(partition).end > offset).map(Segment::first_id)
    }

    /// Returns the offset of each partition's first record from `id` on, or else its end. Blocks on the store.
    pub(crate) fn offsets_from(&self, id: TransId) -> Result<Vec<u64>, Error> {
        let mut offsets: Vec<u64> = self.manifest.offsets.iter().map(|(_, end)| *end).collect();
        let mut lower = |partition: u32, offset: u64| {
            if let Some(lowest) = offsets.get_mut(partition as usize) {
                *lowest = offset.min(*lowest);
            }
        };
        for segment in self.segments().iter().filter(|segment| segment.ids().end > id.get()) {
            if segment.ids().start >= id.get() {
                for (partition, (first, _)) in &segment.offsets {
                    lower(*partition, *first);
                }
                continue;
            }
            for kept in self.read(segment)?.iter().filter(|kept| kept.record.id >= id) {
                lower(kept.partition, kept.offset);
            }
        }
        Ok(offsets)
    }
}
