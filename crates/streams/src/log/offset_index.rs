//! `OffsetIndex`: a sparse index from the partition offsets of a topic to the record ids of its log.
//!
//! The stamps in the records (partition and offset) are the source of truth. Index entries only avoid a scan from the
//! start of the log, so any of them may be lost.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use rtrans::{Error, Likeness, Place, Reader, TransId};
use serde::{Deserialize, Serialize};

use crate::log::damage::{DamageCheck, is_repaired};
use crate::log::index_entry::IndexEntry;
use crate::log::offset_scan::{ScanLimit, advance, entry_before};

/// The spacing of the sparse offset index: a new index entry is added after about this many bytes of records.
const SPACING_BYTES: usize = 256 << 10;

/// The approximate limit on the partition offsets that an index keeps in memory. Each index entry has one offset per
/// partition.
const OFFSETS_MAX: usize = 16 << 10;
/// The approximate limit on the partition offsets in the index file, summed over its entries.
const STORED_OFFSETS_MAX: usize = 2 << 10;
/// Bounds on an index's maximum number of entries, which is otherwise `OFFSETS_MAX` or `STORED_OFFSETS_MAX` divided by
/// the partition count.
const ENTRIES_MIN: usize = 32;
const ENTRIES_MAX: usize = 1024;

/// How many positions at which readers stopped are cached as extra index entries, so that their next offset lookup
/// needs no scan.
const CURSORS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct OffsetIndex {
    /// The index entry at the log start: each partition's next offset before the log's first record.
    pub(crate) start: Arc<IndexEntry>,
    /// The index entry at the log end: each partition's next offset.
    pub(crate) end: Arc<IndexEntry>,
    /// The index entries between `start` and `end`, ordered by record id. Each has every partition's next offset at its
    /// position in the log.
    entries: Vec<Arc<IndexEntry>>,
    /// The bytes of records indexed since the last element of `entries` was added.
    unindexed_bytes: usize,
    cursors: VecDeque<Arc<IndexEntry>>,
    /// The first record of each damaged range that was indexed, in order. Later entries may have estimated offsets.
    pub(crate) damaged: Vec<TransId>,
}

/// The file format of the offset index.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredIndex {
    marks: Vec<StoredEntry>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    damaged: Vec<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredEntry {
    id: u64,
    /// The timeline (which changes with each rollback) of the record before this index entry's position. If that record
    /// still has it, the log is unchanged up to there, and the index entry is still valid.
    timeline: u64,
    others: Vec<u64>,
    /// Missing in files of earlier versions, where it is the sum of `others`.
    #[serde(default)]
    other_records: Option<u64>,
}

impl OffsetIndex {
    /// Creates an index that covers only the start of a log.
    pub(crate) fn starting_at(start: IndexEntry) -> OffsetIndex {
        let start = Arc::new(start);
        OffsetIndex {
            end: Arc::clone(&start),
            start,
            entries: Vec::new(),
            unindexed_bytes: 0,
            cursors: VecDeque::new(),
            damaged: Vec::new(),
        }
    }

    /// Creates the index of a log whose records are all in partition 0.
    pub(crate) fn single_partition(ids: Range<TransId>) -> OffsetIndex {
        OffsetIndex {
            end: Arc::new(IndexEntry::new(ids.end, Vec::new())),
            ..OffsetIndex::starting_at(IndexEntry::new(ids.start, Vec::new()))
        }
    }

    /// Restores an index from the stored entries that still match the log. Returns `None` if no entry matches.
    pub(crate) fn from_stored(stored: StoredIndex, check: DamageCheck<'_>) -> Option<OffsetIndex> {
        let mut damaged: Vec<TransId> = stored.damaged.into_iter().filter_map(TransId::new).collect();
        // Offsets that were estimated after a damaged record are wrong once that record can be read again.
        let valid_until = damaged
            .iter()
            .copied()
            .find(|id| is_repaired(check.log, *id))
            .unwrap_or_else(|| check.log.next_id());
        let is_valid = |id: TransId, timeline| {
            id <= valid_until
                && id.previous().is_none_or(|last| {
                    check
                        .look(Place::new(last, timeline), None)
                        .is_ok_and(|likeness| likeness == Likeness::Same)
                })
        };

        let mut entries = Vec::new();
        for entry in stored.marks {
            match TransId::new(entry.id) {
                Some(id) if is_valid(id, entry.timeline) => {
                    let restored = IndexEntry::new(id, entry.others);
                    let other_records = entry.other_records.unwrap_or(restored.other_records());
                    entries.push(Arc::new(restored.with_other_records(other_records)));
                }
                _ => break,
            }
        }

        let start = Arc::clone(entries.first()?);
        let end = entries.pop()?;
        damaged.retain(|id| *id < end.id());
        Some(OffsetIndex { start, end, entries, unindexed_bytes: 0, cursors: VecDeque::new(), damaged })
    }

    pub(crate) fn to_stored(&self, log: &Reader) -> StoredIndex {
        let step = self.entries.len().div_ceil(self.entry_limit(STORED_OFFSETS_MAX)).max(1);
        let chosen = [&self.start].into_iter().chain(self.entries.iter().step_by(step)).chain([&self.end]);
        let stored = |entry: &Arc<IndexEntry>| StoredEntry {
            id: entry.id().get(),
            timeline: entry.id().previous().map_or(0, |last| log.place(last).timeline()),
            others: entry.other_offsets().to_vec(),
            other_records: Some(entry.other_records()),
        };
        StoredIndex {
            marks: chosen.map(stored).collect(),
            damaged: self.damaged.iter().map(|id| id.get()).collect(),
        }
    }

    pub(crate) fn ids(&self) -> Range<TransId> {
        self.start.id()..self.end.id()
    }

    /// Updates the index to cover exactly `ids`. The records after the index's current end must not have been trimmed.
    pub(crate) fn catch_up(
        &mut self,
        log: &Reader,
        ids: Range<TransId>,
        limit: ScanLimit<'_>,
    ) -> Result<(), Error> {
        let mut end = IndexEntry::clone(&self.end);
        let damaged = advance(log, &mut end, ids.end, limit, |entry, bytes| {
            self.unindexed_bytes += bytes;
            if self.unindexed_bytes >= SPACING_BYTES {
                self.add_entry(entry.clone());
            }
        })?;
        self.end = Arc::new(end);
        self.damaged.extend(damaged);
        if ids.start > self.start.id() {
            let (before, after) = self.bracket(|entry| entry.id() <= ids.start);
            let start = match interpolate(before, after, ids.start) {
                Some(start) => start,
                None => entry_before(log, ids.start, after, Some(before))?,
            };
            self.start = Arc::new(start);
            self.entries.retain(|entry| entry.id() > ids.start);
            self.cursors.retain(|entry| entry.id() > ids.start);
            self.damaged.retain(|id| *id >= ids.start);
        }
        Ok(())
    }

    fn add_entry(&mut self, entry: IndexEntry) {
        self.unindexed_bytes = 0;
        self.entries.push(Arc::new(entry));
        // If the index is full, evict the index entry whose removal leaves the smallest gap in record ids. The newest
        // quarter is exempt, because most readers are near the log end.
        if self.entries.len() > self.entry_limit(OFFSETS_MAX) {
            let gaps =
                self.entries.array_windows().map(|[before, _, after]| after.id().get() - before.id().get());
            let smallest = (1..).zip(gaps.take(self.entries.len() / 4 * 3)).min_by_key(|(_, gap)| *gap);
            self.entries.remove(smallest.map_or(0, |(index, _)| index));
        }
    }

    fn entry_limit(&self, offsets: usize) -> usize {
        (offsets / (1 + self.end.other_offsets().len())).clamp(ENTRIES_MIN, ENTRIES_MAX)
    }

    pub(crate) fn add_cursor(&mut self, cursor: IndexEntry) {
        if self.ids().contains(&cursor.id()) && self.cursors.iter().all(|cached| cached.id() != cursor.id()) {
            if self.cursors.len() == CURSORS_MAX {
                self.cursors.pop_front();
            }
            self.cursors.push_back(Arc::new(cursor));
        }
    }

    /// Returns the last index entry that satisfies the predicate `passes` and the first that does not. As for a binary
    /// search, `passes` must hold for a prefix of the log only.
    fn bracket(&self, passes: impl Fn(&IndexEntry) -> bool) -> (&Arc<IndexEntry>, &Arc<IndexEntry>) {
        let at = self.entries.partition_point(|entry| passes(entry));
        let near = || {
            self.entries
                .iter()
                .skip(at.saturating_sub(1))
                .take(2)
                .chain(&self.cursors)
                .chain([&self.start, &self.end])
        };
        let before = near().filter(|entry| passes(entry)).max_by_key(|entry| entry.id());
        let after = near().filter(|entry| !passes(entry)).min_by_key(|entry| entry.id());
        (before.unwrap_or(&self.start), after.unwrap_or(&self.end))
    }

    /// Returns a position in the log from which a forward scan reaches the record at `offset` of `partition`, or that
    /// partition's next later record.
    pub(crate) fn floor_entry(&self, partition: u32, offset: u64) -> Arc<IndexEntry> {
        let (before, after) = self.bracket(|entry| entry.offset(partition) <= offset);
        let ahead = offset.saturating_sub(before.offset(partition));
        if partition > 0 || ahead == 0 || before.other_records() != after.other_records() {
            return Arc::clone(before);
        }
        let id =
            TransId::new(before.id().get().saturating_add(ahead)).map_or(after.id(), |id| id.min(after.id()));
        let mut entry = IndexEntry::clone(before);
        entry.move_to(id);
        Arc::new(entry)
    }

    /// Returns each partition's next offset just before the record `id`. May scan the log, because the index is sparse.
    pub(crate) fn entry_at(&self, log: &Reader, id: TransId) -> Result<IndexEntry, Error> {
        let (before, after) = self.bracket(|entry| entry.id() <= id);
        if let Some(entry) = interpolate(before, after, id) {
            return Ok(entry);
        }
        let mut entry = IndexEntry::clone(before);
        advance(log, &mut entry, id, ScanLimit::Known(after), |_, _| {})?;
        Ok(entry)
    }
}

/// Returns the entry at `id` if it follows from the entries around it without a scan.
fn interpolate(before: &IndexEntry, after: &IndexEntry, id: TransId) -> Option<IndexEntry> {
    let has_only_partition_0 =
        before.other_records() == after.other_records() && before.other_offsets() == after.other_offsets();
    (before.id() == id || has_only_partition_0).then(|| {
        let mut entry = before.clone();
        entry.move_to(id);
        entry
    })
}
