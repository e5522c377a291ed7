//! The integrity check of format 1, which reads every record. Also has the helpers for repairs and backups.

use host::Disk;

use super::files::{Files, last_used_slot, list_dirs, list_files};
use super::geometry::{FileKind, dir_path};
use super::recover::missing_dirs;
use super::segments::SegmentSet;
use super::torn_tail::{UnreadableRange, classify_unreadable, find_unreadable, raise_known_durable};
use crate::audit::Audit;
use crate::error::{Corruption, Error};
use crate::findings::{FindingKind, Severity};
use crate::parameters::Parameters;
use crate::snapshot::Snapshot;
use crate::tail_file::{self, Tail};

/// Checks a whole log.
pub(crate) fn audit(disk: &Disk, parameters: &Parameters, audit: &mut Audit<'_>) -> Result<(), Error> {
    let segments = SegmentSet::as_found(disk, parameters)?;
    let (first, next) = segments.bounds();
    let last = next.saturating_sub(1);
    let found = list_dirs(&segments.files)?;
    for dir in &found.numbers {
        for key in list_files(&segments.files, *dir, FileKind::Data)? {
            let len = disk.stat(&key.path())?.len;
            audit.progress.bytes_all = audit.progress.bytes_all.saturating_add(len);
            audit.findings.files += 1;
        }
    }

    let missing: Vec<UnreadableRange> = missing_dirs(&segments.format, &found).collect();
    let bad = find_unreadable(&segments, first..next, u64::MAX, &missing, |batch| {
        let bytes: usize = batch.records().map(|record| record.bytes.len()).sum();
        audit.count_records(batch.len() as u64, bytes as u64)
    })?;

    let known_durable = tail_file::read(disk).map(|tail| tail.durable_seq);
    let known_durable = raise_known_durable(&segments.format, known_durable, first, last);
    let (next, damaged) = classify_unreadable(&segments.format, last, &bad, known_durable);
    audit.set_bounds(first, next);
    for at in damaged {
        if let Some((from, upto)) = at.ids {
            audit.note_gap(at, from.get(), upto.next().get());
        }
    }

    if let Some(torn) = bad.iter().find(|bad| bad.last >= next) {
        let what = format!("an unfinished write: it is truncated when the log is opened ({})", torn.why.what);
        let at = Corruption { what, ids: None, ..torn.why.clone() };
        audit.note(Severity::Note, FindingKind::TornTail, at);
    }
    Ok(())
}

/// Returns how many entries the index files have, if they are stored as these parameters say.
pub(crate) fn entries(disk: &Disk, parameters: &Parameters) -> Result<u64, Error> {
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
