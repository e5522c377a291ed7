//! Finds the unreadable records at the end of a log of format 1, and classifies each as a torn write or as corruption.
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
        if let Some(first) = first_torn(&segments, known_durable) {
            segments.end_before(first);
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

/// Raises `known_durable` to what the directories prove: all except the last two are complete and durable.
pub(super) fn raise_known_durable(
    format: &RecordFormat,
    known_durable: Option<u64>,
    first: u64,
    last: u64,
) -> Option<u64> {
    let before = first_maybe_torn(format, first, last).saturating_sub(1);
    known_durable.map(|known_durable| known_durable.max(before))
}

/// Returns the first record of the last two directories. Only these can be torn.
pub(super) fn first_maybe_torn(format: &RecordFormat, first: u64, last: u64) -> u64 {
    let dir = format.geometry.slot_of(last).map_or(0, |slot| slot.dir).saturating_sub(1);
    format.geometry.first_of(dir).unwrap_or(1).max(first)
}

/// Reads the end of the log with the records `first..=last`, including the last `recheck` records that are known to
/// have been durable. Returns the unreadable records in order. The search ends at the first torn record.
///
/// The result has no more entries than two directories have records.
pub(super) fn scan(
    segments: &SegmentSet,
    first: u64,
    last: u64,
    known_durable: Option<u64>,
    recheck: u64,
) -> Result<Vec<UnreadableRange>, Error> {
    let from = first_maybe_torn(&segments.format, first, last);
    let durable =
        known_durable.map_or(0, |known_durable| known_durable.saturating_add(1).saturating_sub(recheck));
    let ids = from.max(durable)..last.saturating_add(1);
    find_unreadable(segments, ids, known_durable.unwrap_or(u64::MAX), &[], |_| Ok(()))
}

/// Reads the records `ids` in order, and returns the ranges that cannot be read. The search ends at the first
/// unreadable record after `enough`. The `missing` ranges are included without a read.
pub(super) fn find_unreadable(
    segments: &SegmentSet,
    mut ids: Range<u64>,
    enough: u64,
    missing: &[UnreadableRange],
    mut note_read: impl FnMut(&RecordBatch) -> Result<(), Error>,
) -> Result<Vec<UnreadableRange>, Error> {
    let mut unreadable: Vec<UnreadableRange> = Vec::new();
    while !ids.is_empty() {
        let id = ids.start;
        if let Some(gone) = missing.iter().find(|gone| gone.first == id) {
            unreadable.push(gone.clone());
            ids.start = gone.last.saturating_add(1);
            continue;
        }

        match segments.read_run(id, ids.end, PIECE_BYTES) {
            Ok(batch) => {
                ids.start = id.saturating_add(batch.len() as u64);
                note_read(&batch)?;
            }
            Err(Error::Corrupt(why)) => {
                match unreadable.last_mut() {
                    Some(bad) if bad.last.saturating_add(1) == id => bad.last = id,
                    _ => unreadable.push(UnreadableRange { first: id, last: id, why }),
                }
                if id > enough {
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

/// Returns where the next writer will truncate the log, by the same rule: at the first unreadable record after the
/// last one known to be durable, among the last [`CHECKED_MAX`]. Returns `None` if nothing will be truncated, or if
/// the durable position is unknown. A reader then gets an error for each unreadable record.
pub(super) fn first_torn(segments: &SegmentSet, known_durable: Option<u64>) -> Option<u64> {
    let (first, next) = segments.bounds();
    let last = next.saturating_sub(1);
    let known =
        raise_known_durable(&segments.format, known_durable, first, last).filter(|known| *known < last)?;
    let known_durable = Some(known.max(last.saturating_sub(CHECKED_MAX)));
    // This copy does not refresh itself, because a writer may change the log meanwhile.
    let still = SegmentSet::of(Files::new(&segments.files.disk), segments.format);
    still.publish_first(first);
    still.publish_next(next);
    // Anything that cannot be checked now is reported when it is read.
    let unreadable = scan(&still, first, last, known_durable, 0).ok()?;
    Some(classify_unreadable(&segments.format, last, &unreadable, known_durable).0).filter(|cut| *cut <= last)
}

/// Like [`classify`], but describes each corrupt range by the reason why its first record cannot be read.
pub(super) fn classify_unreadable(
    format: &RecordFormat,
    last: u64,
    unreadable: &[UnreadableRange],
    known_durable: Option<u64>,
) -> (u64, Vec<Corruption>) {
    let bad: Vec<Bad> = unreadable.iter().map(|bad| (bad.first, bad.last)).collect();
    let (next, damaged) = classify(last, &bad, known_durable);
    let explained = damaged.into_iter().filter_map(|(first, last)| {
        let why = unreadable.iter().find(|bad| bad.first == first).map(|bad| bad.why.clone());
        let slot = format.geometry.slot_of(first)?;
        let ended = || {
            let what = "the log ends here, although more records had been synced";
            Corruption::at(&slot.key().path(), slot.offset(format.layout.stride()), what)
        };
        Some(why.unwrap_or_else(ended).with_lost_ids(first, last))
    });
    (next, explained.collect())
}

/// Consecutive records that cannot be read: the first and the last.
type Bad = (u64, u64);

/// Decides where recovery truncates the log. `last` is the last slot that was ever written, 0 for none, and `bad` has
/// the unreadable ranges in order. Returns the id after the last record that is kept, and the corrupt ranges before
/// it.
///
/// `known_durable` is the last record that is known to have been durable, 0 for none. The first bad record after it
/// is a torn write, and the log is truncated there, because no later record can have been durable. A bad record up to
/// `known_durable` is corruption, which is reported and never truncated. A log that ends before `known_durable` has
/// lost the rest.
///
/// If `known_durable` is `None`, a bad record before a good one may be either. It is kept, because no readable record
/// is truncated on a guess. Only bad records at the very end are truncated.
fn classify(last: u64, bad: &[Bad], known_durable: Option<u64>) -> (u64, Vec<Bad>) {
    let known_durable = known_durable.unwrap_or_else(|| match bad.last() {
        // Everything before the bad records at the very end counts as durable.
        Some((first, end)) if *end == last => first.saturating_sub(1),
        _ => last,
    });
    let mut damaged = Vec::new();
    let mut torn = None;
    for (first, end) in bad {
        if *first <= known_durable {
            damaged.push((*first, (*end).min(known_durable)));
        }
        if *end > known_durable && torn.is_none() {
            torn = Some((*first).max(known_durable.saturating_add(1)));
        }
    }
    if known_durable > last {
        damaged.push((last.saturating_add(1), known_durable));
    }
    let after = last.max(known_durable).saturating_add(1);
    (torn.unwrap_or(after), damaged)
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
