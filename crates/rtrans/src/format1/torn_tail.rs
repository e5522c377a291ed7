//! Finds the unreadable records at the end of a log of format 1, and classifies each one. A *torn write* was
//! interrupted by a crash before it was durable, and is truncated. *Corruption* has damaged a durable record, and is
//! reported. The file `tail` tells them apart: it names the last record that is known to be durable (`known_durable`).
//! Crash recovery, readers and the integrity check all use this rule.
//!
//! Only the last two directories can have torn writes, because the writer starts a directory only when everything
//! before the previous one is durable.

use std::ops::Range;
use std::sync::Arc;

use host::Disk;

use super::files::{Files, list_dirs};
use super::marks;
use super::segments::SegmentSet;
use super::stored::RecordFormat;
use crate::error::{Corruption, Error};
use crate::parameters::Parameters;
use crate::read_limit::ReadLimit;
use crate::record::RecordBatch;
use crate::tail_file;

/// How many bytes of records are read at once.
const PIECE_BYTES: usize = 1 << 20;

/// How many of the last records are checked when a log is opened for reading. Up to two directories may not
/// be synced, and a reader should not have to wait until all of them are checked.
const CHECKED_MAX: u64 = 1 << 20;

/// One record or several consecutive ones that cannot be read.
#[derive(Clone, Debug)]
pub(super) struct UnreadableRange {
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) why: Corruption,
}

impl SegmentSet {
    /// Opens a log for reading, even while another process writes it. Logs of the original program can be
    /// read too.
    ///
    /// # Errors
    /// [`Error::BadParameters`] if positions cannot be computed from the parameters.
    pub(crate) fn open(disk: &Disk, parameters: &Parameters) -> Result<Arc<SegmentSet>, Error> {
        // `tail` is read before the end is searched, so every record that it calls durable is already in the files.
        let known_durable = tail_file::read(disk).map(|tail| tail.durable_seq);
        // The timelines are read first too, so that a refresh does not mistake an earlier rollback for a new one.
        // Read errors are left to that refresh.
        let timelines = marks::read_or_default(disk).unwrap_or_default().timelines;

        let mut segments = SegmentSet::as_found(disk, parameters)?;
        segments.timelines.put(&timelines);
        if let Some(first_torn_id) = first_torn(&segments, known_durable) {
            segments.end_before(first_torn_id);
        }

        let mut read_limit = ReadLimit::default();
        // The confirmed records can be read even if a sync fails. The first refresh reports the failure.
        let (next, _) =
            segments.readable_end(&mut read_limit, &list_dirs(&segments.files)?, segments.bounds().1);
        segments.publish_next(next);
        segments.read_limit = Some(read_limit.into());
        Ok(Arc::new(segments))
    }
}

/// Raises `known_durable` to what the directories of the records `first..=last` prove: all except the last two are
/// complete and durable.
pub(super) fn raise_known_durable(
    format: &RecordFormat,
    known_durable: Option<u64>,
    first: u64,
    last: u64,
) -> Option<u64> {
    let last_proven_durable = first_maybe_torn(format, first, last).saturating_sub(1);
    known_durable.map(|known_durable| known_durable.max(last_proven_durable))
}

/// Returns the first of the records `first..=last` that is in their last two directories. Earlier ones cannot be torn.
pub(super) fn first_maybe_torn(format: &RecordFormat, first: u64, last: u64) -> u64 {
    let dir = format.geometry.slot_of(last).map_or(0, |slot| slot.dir).saturating_sub(1);
    format.geometry.first_of(dir).unwrap_or(1).max(first)
}

/// Returns the unreadable records at the end of a log that has the records `first..=last`, in order. Reads what may be
/// torn, and also the last `recheck` records up to `known_durable`, but only within the last two directories. The
/// search ends at the first torn record.
///
/// The result has no more entries than two directories have records.
pub(super) fn scan(
    segments: &SegmentSet,
    first: u64,
    last: u64,
    known_durable: Option<u64>,
    recheck: u64,
) -> Result<Vec<UnreadableRange>, Error> {
    let first_tearable = first_maybe_torn(&segments.format, first, last);
    let first_rechecked =
        known_durable.map_or(0, |known_durable| known_durable.saturating_add(1).saturating_sub(recheck));
    let ids = first_tearable.max(first_rechecked)..last.saturating_add(1);
    find_unreadable(segments, ids, known_durable.unwrap_or(u64::MAX), &[], |_| Ok(()))
}

/// Reads the records `ids` in order, and returns the ranges that cannot be read. The search ends at the first
/// unreadable record after `stop_after_id`. The `missing` ranges are included without a read. `note_read` is called
/// with each batch that was read.
pub(super) fn find_unreadable(
    segments: &SegmentSet,
    mut ids: Range<u64>,
    stop_after_id: u64,
    missing: &[UnreadableRange],
    mut note_read: impl FnMut(&RecordBatch) -> Result<(), Error>,
) -> Result<Vec<UnreadableRange>, Error> {
    let mut unreadable: Vec<UnreadableRange> = Vec::new();
    while !ids.is_empty() {
        let id = ids.start;
        if let Some(missing_range) = missing.iter().find(|missing_range| missing_range.first == id) {
            unreadable.push(missing_range.clone());
            ids.start = missing_range.last.saturating_add(1);
            continue;
        }

        match segments.read_run(id, ids.end, PIECE_BYTES) {
            Ok(batch) => {
                ids.start = id.saturating_add(batch.len() as u64);
                note_read(&batch)?;
            }
            Err(Error::Corrupt(why)) => {
                match unreadable.last_mut() {
                    Some(previous_range) if previous_range.last.saturating_add(1) == id => {
                        previous_range.last = id;
                    }
                    _ => unreadable.push(UnreadableRange { first: id, last: id, why }),
                }
                if id > stop_after_id {
                    break;
                }
                ids.start = id.saturating_add(1);
            }
            // A writer has trimmed the record or rolled it back meanwhile.
            Err(Error::Trimmed { first }) if first.get() > id => ids.start = first.get(),
            Err(Error::RolledBack { .. }) => break,
            Err(other) => return Err(other),
        }
    }
    Ok(unreadable)
}

/// Returns the id at which the next writer will truncate the log: the first unreadable record after `known_durable`.
/// Only the last [`CHECKED_MAX`] records are checked.
///
/// Returns `None` if nothing will be truncated, or if `known_durable` is `None`. A reader then gets an error for each
/// unreadable record.
pub(super) fn first_torn(segments: &SegmentSet, known_durable: Option<u64>) -> Option<u64> {
    let (first, next) = segments.bounds();
    let last = next.saturating_sub(1);
    let last_durable = raise_known_durable(&segments.format, known_durable, first, last)
        .filter(|last_durable| *last_durable < last)?;
    let known_durable = Some(last_durable.max(last.saturating_sub(CHECKED_MAX)));
    // A writer may change the log meanwhile, so the scan uses a copy whose bounds are never refreshed.
    let frozen_segments = SegmentSet::of(Files::new(&segments.files.disk), segments.format);
    frozen_segments.publish_first(first);
    frozen_segments.publish_next(next);
    // Anything that cannot be checked now is reported when it is read.
    let unreadable = scan(&frozen_segments, first, last, known_durable, 0).ok()?;
    let (next, _) = classify_unreadable(&segments.format, last, &unreadable, known_durable);
    (next <= last).then_some(next)
}

/// Like [`classify`], but describes each corrupt range by the reason why its first record cannot be read.
pub(super) fn classify_unreadable(
    format: &RecordFormat,
    last: u64,
    unreadable: &[UnreadableRange],
    known_durable: Option<u64>,
) -> (u64, Vec<Corruption>) {
    let ranges: Vec<IdRange> = unreadable.iter().map(|range| (range.first, range.last)).collect();
    let (next, damaged) = classify(last, &ranges, known_durable);
    let explained = damaged.into_iter().filter_map(|(first, last)| {
        let why = unreadable.iter().find(|range| range.first == first).map(|range| range.why.clone());
        let slot = format.geometry.slot_of(first)?;
        let ends_early = || {
            let what = "the log ends here, although more records had been synced";
            Corruption::at(&slot.key().path(), slot.offset(format.layout.stride()), what)
        };
        Some(why.unwrap_or_else(ends_early).with_lost_ids(first, last))
    });
    (next, explained.collect())
}

/// The first and the last id of consecutive records.
type IdRange = (u64, u64);

/// Decides where recovery truncates the log. `last` is the last record whose index slot was ever written, 0 for none.
/// `unreadable_ranges` is in order. Returns the id after the last record that is kept, and the corrupt ranges before
/// it.
///
/// `known_durable` is the last record that is known to have been durable, 0 for none. The first unreadable record
/// after it is a torn write, and the log is truncated there, because no later record can have been durable. An
/// unreadable record up to `known_durable` is corruption, which is reported and never truncated. A log that ends before
/// `known_durable` has lost the rest.
///
/// If `known_durable` is `None`, an unreadable record before a readable one may be either. It is kept, because no
/// readable record is truncated on a guess. Only unreadable records at the very end are truncated.
fn classify(last: u64, unreadable_ranges: &[IdRange], known_durable: Option<u64>) -> (u64, Vec<IdRange>) {
    let known_durable = known_durable.unwrap_or_else(|| match unreadable_ranges.last() {
        // Everything before the unreadable records at the very end counts as durable.
        Some((first, range_last)) if *range_last == last => first.saturating_sub(1),
        _ => last,
    });
    let mut damaged = Vec::new();
    let mut first_torn_id = None;
    for (first, range_last) in unreadable_ranges {
        if *first <= known_durable {
            damaged.push((*first, (*range_last).min(known_durable)));
        }
        if *range_last > known_durable && first_torn_id.is_none() {
            first_torn_id = Some((*first).max(known_durable.saturating_add(1)));
        }
    }
    if known_durable > last {
        damaged.push((last.saturating_add(1), known_durable));
    }
    let log_end = last.max(known_durable).saturating_add(1);
    (first_torn_id.unwrap_or(log_end), damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_good_log_goes_on_after_its_last_record() {
        assert_eq!(classify(0, &[], Some(0)), (1, vec![]));
        assert_eq!(classify(9, &[], Some(5)), (10, vec![]));
        assert_eq!(classify(9, &[], None), (10, vec![]));
    }

    #[test]
    fn the_first_bad_record_after_what_was_durable_is_where_the_log_is_cut() {
        assert_eq!(classify(9, &[(7, 7)], Some(6)), (7, vec![]));
        assert_eq!(classify(9, &[(7, 7), (9, 9)], Some(5)), (7, vec![]));
    }

    #[test]
    fn a_bad_record_that_had_been_durable_is_reported_and_never_cut() {
        assert_eq!(classify(9, &[(7, 7)], Some(7)), (10, vec![(7, 7)]));
        assert_eq!(classify(9, &[(9, 9)], Some(9)), (10, vec![(9, 9)]));
        assert_eq!(classify(9, &[(3, 4), (8, 9)], Some(7)), (8, vec![(3, 4)]));
    }

    #[test]
    fn a_run_of_bad_records_across_the_mark_is_both() {
        assert_eq!(classify(9, &[(5, 8)], Some(6)), (7, vec![(5, 6)]));
    }

    #[test]
    fn a_log_that_ends_before_what_was_durable_has_lost_the_rest() {
        assert_eq!(classify(4, &[], Some(6)), (7, vec![(5, 6)]));
        assert_eq!(classify(0, &[], Some(2)), (3, vec![(1, 2)]));
    }

    #[test]
    fn without_knowledge_only_the_bad_end_goes() {
        assert_eq!(classify(9, &[(3, 3), (8, 9)], None), (8, vec![(3, 3)]));
        assert_eq!(classify(9, &[(3, 3)], None), (10, vec![(3, 3)]));
        assert_eq!(classify(1, &[(1, 1)], None), (1, vec![]));
    }
}
