//! Computes partition offsets from the stamps in a log's records, also across damaged records.
//!
//! The partition of a damaged record is unknown, so the offsets after it come from the next stamp of each partition. A
//! partition without one skips every offset that the damaged records may have had. The result depends on the log alone,
//! and later appends do not change it, so it needs no stored state.

use std::collections::BTreeMap;
use std::ops::Range;

use rtrans::{Error, Reader, RecordBatch, TransId};

use crate::log::index_entry::{IndexEntry, stamp_of};

/// Where the search for each partition's next stamp ends.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScanLimit<'a> {
    /// A position whose offsets are known.
    Known(&'a IndexEntry),
    /// The end of the log, whose offsets are still to be computed.
    LogEnd { id: TransId, partitions: u32 },
}

/// The first stamp of each partition in a range of records.
#[derive(Debug, Default)]
struct Lookahead {
    stamps: BTreeMap<u32, NextOffset>,
    /// The records without a stamp before the first stamp of partition 0. They belong to that partition.
    unstamped: u64,
    /// The damaged records that the scan has passed.
    damaged: u64,
}

/// An offset of one partition further on in the log.
#[derive(Clone, Copy, Debug)]
struct NextOffset {
    offset: u64,
    /// The number of damaged records on the way there.
    damaged: u64,
}

impl Lookahead {
    /// Scans `ids` until each of the `wanted` partitions has shown a stamp.
    fn scan(log: &Reader, ids: Range<TransId>, wanted: &[u32]) -> Result<Lookahead, Error> {
        let mut ahead = Lookahead::default();
        let mut next = ids.start;
        for batch in intact_batches(log, ids.clone()) {
            let batch = batch?;
            ahead.damaged += batch.first().get().saturating_sub(next.get());
            for record in batch.records() {
                next = record.id.next();
                if let Some(stamp) = stamp_of(record) {
                    let found = NextOffset { offset: stamp.offset(record.id.get()), damaged: ahead.damaged };
                    ahead.stamps.entry(stamp.partition).or_insert(found);
                } else if !ahead.stamps.contains_key(&0) {
                    ahead.unstamped += 1;
                }
            }
            if wanted.iter().all(|partition| ahead.stamps.contains_key(partition)) {
                return Ok(ahead);
            }
        }
        ahead.damaged += ids.end.get().saturating_sub(next.get());
        Ok(ahead)
    }

    /// Returns the offset of a partition's first intact record, given the offsets at the `end` of the scanned range. In
    /// partition 0, it is only an upper bound if there are damaged records on the way to the first stamp.
    fn first_offset(&self, partition: u32, end: Option<&IndexEntry>) -> Option<NextOffset> {
        let at_end = end.map(|end| NextOffset { offset: end.offset(partition), damaged: self.damaged });
        let next = self.stamps.get(&partition).copied().or(at_end)?;
        let unstamped = if partition == 0 { self.unstamped } else { 0 };
        Some(NextOffset { offset: next.offset.saturating_sub(unstamped), ..next })
    }
}

/// Advances `entry` to the record `until`. After each batch, calls `visit` with the position and the batch's bytes.
/// Returns the first record of each damaged range on the way.
pub(crate) fn advance(
    log: &Reader,
    entry: &mut IndexEntry,
    until: TransId,
    limit: ScanLimit<'_>,
    mut visit: impl FnMut(&IndexEntry, usize),
) -> Result<Vec<TransId>, Error> {
    let mut damaged = Vec::new();
    for batch in intact_batches(log, entry.id()..until) {
        let batch = batch?;
        damaged.extend(skip_damaged(log, entry, batch.first(), limit)?);
        let mut bytes = 0;
        for record in batch.records() {
            let (partition, offset) = entry.partition_and_offset(record);
            entry.advance_past(record.id, partition, offset);
            bytes += record.bytes.len();
        }
        visit(entry, bytes);
    }
    damaged.extend(skip_damaged(log, entry, until, limit)?);
    Ok(damaged)
}

/// Advances `entry` past unreadable records to the record `resume`. Returns the first of them, if there are any.
fn skip_damaged(
    log: &Reader,
    entry: &mut IndexEntry,
    resume: TransId,
    limit: ScanLimit<'_>,
) -> Result<Option<TransId>, Error> {
    let first_damaged = entry.id();
    if resume <= first_damaged {
        return Ok(None);
    }
    let damaged = resume.get() - entry.id().get();
    let (end_id, end, partitions) = match limit {
        ScanLimit::Known(end) => (end.id(), Some(end), end.partitions()),
        ScanLimit::LogEnd { id, partitions } => (id, None, partitions),
    };
    let partitions: Vec<u32> = (0..partitions.max(entry.partitions())).collect();
    let ahead = Lookahead::scan(log, resume..end_id, &partitions)?;

    let mut others = Vec::new();
    let mut damaged_in_others = 0;
    for &partition in partitions.iter().skip(1) {
        let before = entry.offset(partition);
        // Skip one offset more than can have been lost. A later scan can then tell this jump from one that counts lost
        // records, and computes the same offsets for partition 0.
        let assumed = NextOffset { offset: before.saturating_add(damaged + 1), damaged: 0 };
        let next = ahead.first_offset(partition, end).unwrap_or(assumed);
        let jump = next.offset.saturating_sub(before);
        if next.damaged == 0 && jump <= damaged {
            damaged_in_others += jump;
        }
        others.push(next.offset);
    }
    // When in doubt, a damaged record counts for partition 0. Its records without a stamp may then be delivered twice,
    // but never get an offset that a consumer has passed.
    let upper = entry.offset(0) + damaged.saturating_sub(damaged_in_others);
    let first = match ahead.first_offset(0, end) {
        Some(NextOffset { offset, damaged: 0 }) => offset,
        Some(NextOffset { offset, .. }) => offset.min(upper),
        None => upper,
    };
    *entry = IndexEntry::new(resume, others).with_first_partition_at(first);
    Ok(Some(first_damaged))
}

/// Computes the offsets at the record `start` from those at a later position, for a log that has no earlier records.
/// The offsets at an `earlier` position show which partitions have no record in between, which shortens the scan.
///
/// Damage makes a partition's start uncertain. The lowest possible offset is used, because a higher one would put a
/// consumer that waits at the damage out of range, and it would skip to the end.
pub(crate) fn entry_before(
    log: &Reader,
    start: TransId,
    after: &IndexEntry,
    earlier: Option<&IndexEntry>,
) -> Result<IndexEntry, Error> {
    let floor = |partition| earlier.map_or(0, |earlier| earlier.offset(partition));
    let changed = (1..after.partitions()).filter(|partition| after.offset(*partition) > floor(*partition));
    let wanted: Vec<u32> = [0].into_iter().chain(changed).collect();
    let ahead = Lookahead::scan(log, start..after.id().min(log.next_id()), &wanted)?;
    let bounds = |partition| {
        let next = ahead.first_offset(partition, Some(after)).unwrap_or(NextOffset { offset: 0, damaged: 0 });
        // A damaged range of n records makes a partition other than 0 skip at most n + 1 offsets.
        let skipped = if partition == 0 { next.damaged } else { 2 * next.damaged };
        (next.offset.saturating_sub(skipped).max(floor(partition)).min(next.offset), next.offset)
    };
    let entry =
        IndexEntry::new(start, (1..after.partitions()).map(|partition| bounds(partition).0).collect());

    let (lower, upper) = bounds(0);
    // Records without a stamp get their offsets from this entry, so for them it must not be too low.
    let first = match earlier {
        _ if ahead.unstamped == 0 => lower,
        Some(earlier) => {
            let in_others = entry.other_records().saturating_sub(earlier.other_offsets().iter().sum());
            let passed = start.get().saturating_sub(earlier.id().get());
            (earlier.offset(0) + passed.saturating_sub(in_others)).clamp(lower, upper)
        }
        None => upper,
    };
    Ok(entry.with_first_partition_at(first))
}

/// Computes the offsets at the start of a log that has no offset index. `table_end` has the offsets after the last
/// sealed record, which cover the partitions that have no record left in the log.
pub(crate) fn log_start(
    log: &Reader,
    ids: Range<TransId>,
    table_end: &IndexEntry,
    partitions: u32,
) -> Result<IndexEntry, Error> {
    if table_end.id() < ids.start {
        let mut entry = table_end.clone();
        skip_damaged(log, &mut entry, ids.start, ScanLimit::LogEnd { id: ids.end, partitions })?;
        return Ok(entry);
    }
    let entry = entry_before(log, ids.start, table_end, None)?;
    // The table does not count the damaged records after its last stamp of partition 0, but a later stamp does.
    Ok(match Lookahead::scan(log, ids, &[0])?.first_offset(0, None) {
        Some(NextOffset { offset, damaged: 0 }) => entry.with_first_partition_at(offset),
        _ => entry,
    })
}

/// Returns the batches in `ids`, and skips corrupt ones. Corruption is reported to the clients that fetch those
/// records, and must not break offset lookups for everyone else.
fn intact_batches(log: &Reader, ids: Range<TransId>) -> impl Iterator<Item = Result<RecordBatch, Error>> {
    let batches = (!ids.is_empty()).then(|| log.batches(ids).in_passing());
    batches.into_iter().flatten().filter(|batch| !matches!(batch, Err(Error::Corrupt(_))))
}
