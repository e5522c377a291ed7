//! Crash recovery of format 1: finds the end of the log, and truncates *torn writes*, which a crash has interrupted,
//! before anything is appended. The end is trusted only after it was read from the device and synced. Logs of the
//! original Ruby program are rejected, because they are read-only.
//!
//! A log consists of numbered directories. The writer begins one only when everything before the previous one is
//! durable, so only the last two can have torn writes. In those two, recovery reads the records that are not known to
//! have been durable, and [`RECHECKED`] records before them.

use std::path::Path;
use std::sync::Arc;

use host::Disk;

use super::Opened;
use super::files::{Dirs, Files, list_dirs, list_files, remove_trimmed};
use super::geometry::{FileKey, FileKind, Layout, dir_path};
use super::segments::SegmentSet;
use super::stored::{RecordFormat, detect_format, id_out_of_range};
use super::torn_tail::{UnreadableRange, classify_unreadable, first_maybe_torn, raise_known_durable, scan};
use super::writer::{Cursor, Writer};
use crate::error::{Corruption, Error};
use crate::parameters::{Parameters, RUBY_ENTRY_BYTES};
use crate::recovery::Recovery;
use crate::rewrite::rewrite;

/// How many records are read again by every recovery although they had been durable. This is enough to find a
/// disk that lost its last writes after it had confirmed them.
const RECHECKED: u64 = 1024;

/// Opens a log for writing, and repairs its end. The caller holds the lock and has read the parameters.
///
/// `known_durable` is the last record that is known to have been durable, 0 for none. It is `None` if that is
/// unknown, as for a log that another program has written. Unreadable records after it are torn writes, and are
/// truncated. Unreadable records up to it are corruption, which is reported and never truncated. With `None`, only
/// unreadable records at the very end are truncated.
///
/// The repair is durable before this returns, and so is every record that is left.
///
/// # Errors
/// [`Error::Unsupported`] for logs of the original program; [`Error::BadParameters`].
pub(crate) fn open(
    disk: &Disk,
    parameters: &Parameters,
    known_durable: impl Into<Option<u64>>,
) -> Result<Opened, Error> {
    let before_repair = SegmentSet::for_recovery(disk, parameters)?;
    let mut dirs = list_dirs(&before_repair.files)?;
    for trimmed in dirs.trimmed.drain(..) {
        remove_trimmed(disk, &trimmed)?;
    }

    let format = before_repair.format;
    let (first, written_end) = before_repair.bounds_of_slots(&dirs)?;
    let last = written_end.saturating_sub(1);
    before_repair.publish_first(first);
    before_repair.publish_next(written_end);
    let known_durable = raise_known_durable(&format, known_durable.into(), first, last);
    let unreadable = scan(&before_repair, first, last, known_durable, RECHECKED)?;
    let (next, damaged) = classify_unreadable(&format, last, &unreadable, known_durable);

    let first_free_block = before_repair.free_block(next)?;
    let torn = before_repair.cut(&dirs.numbers, next, first_free_block)?;
    before_repair.make_durable(&dirs.numbers, next, known_durable)?;

    // The scan has already reported the records of a directory that is missing among the last two.
    let first_tearable = first_maybe_torn(&format, first, last);
    let missing = missing_dirs(&format, &dirs).filter(|range| range.first < first_tearable);
    let damaged = missing.map(|range| range.why).chain(damaged).collect();

    let segments = Arc::new(SegmentSet::of(Files::new(disk), format));
    segments.publish_first(first);
    segments.publish_next(next);
    let slot = format.geometry.slot_of(next).ok_or_else(|| id_out_of_range(next))?;
    // `None` makes the writer begin a directory for the next record.
    let dir = Some(slot.dir).filter(|dir| dirs.numbers.contains(dir) && !slot.is_first_of_dir());
    let writer = Writer::new(Arc::clone(&segments), Cursor { next, free: first_free_block, dir });
    Ok(Opened { writer, segments, recovery: Recovery { torn, damaged, ..Recovery::default() } })
}

impl SegmentSet {
    /// Creates a read side that evicts the page cache first, for recovery. Fails for a log that cannot be appended to.
    fn for_recovery(disk: &Disk, parameters: &Parameters) -> Result<SegmentSet, Error> {
        let mut files = Files::new(disk);
        files.is_read_from_device = true;
        let format = detect_format(&files, parameters, &list_dirs(&files)?)?;
        match format.layout {
            Layout::Plain { stride } if stride != RUBY_ENTRY_BYTES => Ok(SegmentSet::of(files, format)),
            _ => Err(Error::Unsupported {
                what: "a log with index entries of 40 bytes, as the original program writes it, cannot be appended to",
                instead: "it can be read as it is, and `loghold log import` copies it into a new log",
            }),
        }
    }

    /// Makes the truncated log durable, from the first record that is not known to be durable.
    ///
    /// After a process crash, such records may be only in the page cache. After a failed fsync, their pages may wrongly
    /// count as clean, so they are rewritten with direct I/O. The last record is always included, together with the
    /// blocks after it, because an earlier truncation there may not have reached the disk.
    fn make_durable(&self, dirs: &[u32], next: u64, known_durable: Option<u64>) -> Result<(), Error> {
        let SegmentSet { files, format, .. } = self;
        let last = next.saturating_sub(1);
        let first = first_maybe_torn(format, known_durable.unwrap_or(0).saturating_add(1).min(last), last);
        let Some(slot) = format.geometry.slot_of(first.max(1)) else { return Ok(()) };
        // If the record cannot be located, all data files of its directory are rewritten.
        let located = format.find(files, first);
        let (file, offset) = located.map_or((0, 0), |located| (located.entry.file_no, located.offset));
        let data = (FileKey { dir: slot.dir, kind: FileKind::Data, file }, offset);
        let index = (slot.key(), slot.offset(format.layout.stride()));
        for dir in dirs.iter().filter(|dir| **dir >= slot.dir).copied() {
            for (first_file, offset) in [data, index] {
                for key in
                    list_files(files, dir, first_file.kind)?.into_iter().filter(|key| *key >= first_file)
                {
                    rewrite(&files.disk.edit_file(&key.path())?, if key == first_file { offset } else { 0 })?;
                }
            }
            files.disk.sync_dir(&dir_path(dir))?;
        }
        Ok(files.disk.sync_dir(Path::new(""))?)
    }
}

/// Returns the records of the directories that are missing between the first and the last, one range for each gap.
pub(super) fn missing_dirs<'a>(
    format: &'a RecordFormat,
    dirs: &'a Dirs,
) -> impl Iterator<Item = UnreadableRange> + 'a {
    let neighbours = dirs.numbers.iter().zip(dirs.numbers.iter().skip(1));
    let gaps = neighbours.filter(|(lower_dir, upper_dir)| lower_dir.checked_add(1) != Some(**upper_dir));
    gaps.filter_map(|(lower_dir, upper_dir)| {
        let first_missing_dir = lower_dir.checked_add(1)?;
        let first = format.geometry.first_of(first_missing_dir)?;
        let last = format.geometry.first_of(*upper_dir)?.saturating_sub(1);
        let what = format!("directories are missing, up to {}", upper_dir.saturating_sub(1));
        Some(UnreadableRange {
            first,
            last,
            why: Corruption::of(&dir_path(first_missing_dir), what).with_lost_ids(first, last),
        })
    })
}
