//! The integrity check of format 1, which reads every record, and reports corruption and torn writes to an [`Audit`]. A
//! writer in another process may append, trim and roll back meanwhile. The file `tail` says which records it has made
//! durable. A *recheck* is a second pass, which only confirms the findings of the first (the *suspects*).
//!
//! This module also counts index entries for a repair, and lists the files for a backup.

use std::ops::Range;

use host::{Disk, if_exists};

use super::files::{Files, last_used_slot, list_dirs, list_files};
use super::geometry::{FileKind, dir_path};
use super::marks;
use super::recover::missing_dirs;
use super::segments::SegmentSet;
use super::torn_tail::{UnreadableRange, classify_unreadable, find_unreadable, raise_known_durable};
use crate::audit::Audit;
use crate::error::{Corruption, Error};
use crate::findings::{Finding, FindingKind, Severity};
use crate::parameters::Parameters;
use crate::snapshot::Snapshot;
use crate::tail_file::{Tail, TailStatus};

/// Checks a whole log.
pub(crate) fn audit(disk: &Disk, parameters: &Parameters, audit: &mut Audit<'_>) -> Result<(), Error> {
    // `tail` is read before the end is searched, so every record that it calls durable is already in the files.
    let timeline = marks::read_or_default(disk)?.timelines.current();
    let status_at_start = TailStatus::read(disk);
    let known_durable = status_at_start.tail.map(|tail| tail.durable_seq);
    let segments = SegmentSet::as_found(disk, parameters)?;
    let (first, next) = segments.bounds();

    let dirs = list_dirs(&segments.files)?;
    for dir in &dirs.numbers {
        for key in list_files(&segments.files, *dir, FileKind::Data)? {
            // A writer may have trimmed it since the files were listed.
            let Some(stat) = if_exists(disk.stat(&key.path()))? else { continue };
            audit.progress.bytes_all = audit.progress.bytes_all.saturating_add(stat.len);
            audit.findings.files += 1;
        }
    }

    let missing: Vec<UnreadableRange> = missing_dirs(&segments.format, &dirs).collect();
    let ranges = match &audit.suspects {
        Some(suspects) => ranges_to_recheck(suspects, first..next, known_durable),
        None => Vec::from([Range { start: first, end: next }]),
    };
    let mut unreadable = Vec::new();
    for ids in ranges {
        unreadable.extend(find_unreadable(&segments, ids, u64::MAX, &missing, |batch| {
            let bytes: usize = batch.records().map(|record| record.bytes.len()).sum();
            audit.count_records(batch.len() as u64, bytes as u64)
        })?);
    }

    // Records that were rolled back during the check are not lost. A rollback lowers `tail` before it removes
    // records, and begins a timeline before `tail` rises again. So reading `tail` first and the timelines second
    // detects every rollback.
    let still_durable = TailStatus::read(disk).tail.map_or(u64::MAX, |tail| tail.durable_seq);
    audit.timelines = marks::read_or_default(disk)?.timelines;
    let last_surviving =
        audit.timelines.rolled_back_to(timeline).unwrap_or(u64::MAX).max(first.saturating_sub(1));
    let last = next.saturating_sub(1).min(last_surviving);
    unreadable.retain(|range| range.first <= last);

    let known_durable =
        known_durable.map(|known_durable| known_durable.min(still_durable).min(last_surviving));
    let known_durable = raise_known_durable(&segments.format, known_durable, first, last);
    let (next, damaged) = classify_unreadable(&segments.format, last, &unreadable, known_durable);
    audit.set_bounds(first, next);
    for corruption in damaged {
        if let Some((first_lost, last_lost)) = corruption.ids {
            audit.note_gap(corruption, first_lost.get(), last_lost.next().get());
        }
    }

    // Unreadable records from `next` on are a torn write, unless a running writer is still writing them.
    if let Some(torn) = unreadable.iter().find(|range| range.last >= next)
        && !status_at_start.may_be_writing(next)
    {
        let what = format!("an unfinished write: it is truncated when the log is opened ({})", torn.why.what);
        let at = Corruption { what, ids: None, ..torn.why.clone() };
        audit.note(Severity::Note, FindingKind::TornTail, at);
    }
    Ok(())
}

/// Returns the ranges of `ids` that a recheck reads, in order: the suspected gaps, and the end that may be torn.
fn ranges_to_recheck(suspects: &[Finding], ids: Range<u64>, known_durable: Option<u64>) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    let mut start = ids.start;
    for (first, gap_end) in suspects.iter().filter_map(|suspect| suspect.gap) {
        ranges.push(first.max(start)..gap_end.min(ids.end));
        start = start.max(gap_end);
    }
    ranges.push(start.max(known_durable.unwrap_or(0).saturating_add(1))..ids.end);
    ranges
}

/// Returns the number of entries in all index files, assuming the entry size of `parameters`.
fn entries(disk: &Disk, parameters: &Parameters) -> Result<u64, Error> {
    let files = Files::new(disk);
    let mut entries = 0u64;
    for dir in &list_dirs(&files)?.numbers {
        for key in list_files(&files, *dir, FileKind::Index)? {
            let last = last_used_slot(&files.get(key)?, u64::MAX, parameters.size_per_index)?;
            entries = entries.saturating_add(last.map_or(0, |last| u64::from(last).saturating_add(1)));
        }
    }
    Ok(entries)
}

/// Lists the files for a backup. Index files are copied first, so that the data of every copied entry is in the data
/// files that are copied later.
pub(crate) fn snapshot(disk: &Disk, parameters: &Parameters) -> Result<Snapshot, Error> {
    let segments = SegmentSet::open(disk, parameters)?;
    let (first, next) = segments.bounds();
    let mut files = Vec::new();
    for kind in [FileKind::Index, FileKind::Data] {
        for dir in &list_dirs(&segments.files)?.numbers {
            let keys = list_files(&segments.files, *dir, kind)?;
            files.extend(keys.iter().map(|key| (key.path(), None)));
        }
    }
    let tail = Tail {
        log_id: 1,
        next,
        durable_next: next,
        durable_seq: next.saturating_sub(1),
        first,
        is_clean: true,
        ..Tail::default()
    };
    let dirs = list_dirs(&segments.files)?.numbers.into_iter().take(1).map(dir_path).collect();
    Ok(Snapshot { files, dirs, tail })
}

/// Returns true if these parameters fit all data files of a log, so that every entry of every
/// index can be read.
pub(crate) fn is_readable_with(disk: &Disk, parameters: &Parameters) -> Result<bool, Error> {
    let watch = &mut |_| Ok(());
    let mut audit = Audit::new(watch);
    match self::audit(disk, parameters, &mut audit) {
        Ok(()) => {
            let indexed = entries(disk, parameters)?;
            Ok(audit.findings.list.is_empty() && indexed > 0 && audit.findings.records == indexed)
        }
        Err(Error::Corrupt(_) | Error::Unsupported { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
