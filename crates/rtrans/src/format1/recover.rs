//! Crash recovery of format 1: finds the end of the log, and truncates torn writes before anything is appended. The end
//! is trusted only after it was read from the device and synced. Logs of the original program are rejected.
//!
//! This lists the log's directory and the last directories in it. It reads those records of the last two
//! directories that are not known to have been durable, and [`RECHECKED`] records before them. A directory is
//! begun only when everything before the previous one is durable, so nothing earlier can be torn.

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
/// unknown, as for a log that another program has written. Bad records after it are torn writes, and are truncated.
/// Bad records up to it are corruption, which is reported and never truncated. With `None`, only bad records at the
/// very end are truncated.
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
    let old = SegmentSet::of_device(disk, parameters)?;
    let mut found = list_dirs(&old.files)?;
    for trimmed in found.trimmed.drain(..) {
        remove_trimmed(disk, &trimmed)?;
    }

    let format = old.format;
    let (first, after) = old.bounds_of_slots(&found)?;
    let last = after.saturating_sub(1);
    old.publish_first(first);
    old.publish_next(after);
    let known_durable = raise_known_durable(&format, known_durable.into(), first, last);
    let unreadable = scan(&old, first, last, known_durable, RECHECKED)?;
    let (next, damaged) = classify_unreadable(&format, last, &unreadable, known_durable);

    let free = old.free_block(next)?;
    let torn = old.cut(&found.numbers, next, free)?;
    old.make_durable(&found.numbers, next, known_durable)?;

    // The records of a directory that is missing among the last two were already looked for one by one.
    let maybe_torn = first_maybe_torn(&format, first, last);
    let missing = missing_dirs(&format, &found).filter(|gone| gone.first < maybe_torn);
    let damaged = missing.map(|gone| gone.why).chain(damaged).collect();

    let segments = Arc::new(SegmentSet::of(Files::new(disk), format));
    segments.publish_first(first);
    segments.publish_next(next);
    let slot = format.geometry.slot_of(next).ok_or_else(|| id_out_of_range(next))?;
    let dir = Some(slot.dir).filter(|dir| found.numbers.contains(dir) && !slot.is_first_of_dir());
    let writer = Writer::new(Arc::clone(&segments), Cursor { next, free, dir });
    Ok(Opened { writer, segments, recovery: Recovery { torn, damaged, ..Recovery::default() } })
}

impl SegmentSet {
    /// Creates a read side that evicts the page cache first, for recovery. Fails for a log that cannot be appended to.
    fn of_device(disk: &Disk, parameters: &Parameters) -> Result<SegmentSet, Error> {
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

    /// Makes the truncation durable, and all remaining records that are not known to be. After a process crash they
    /// may be only in the page cache, and after a failed fsync they may wrongly count as clean. So they are rewritten
    /// with direct I/O. The blocks of the next record are always included, because an earlier truncation may not have
    /// reached them.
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
            for (from, offset) in [data, index] {
                for key in list_files(files, dir, from.kind)?.into_iter().filter(|key| *key >= from) {
                    rewrite(&files.disk.edit_file(&key.path())?, if key == from { offset } else { 0 })?;
                }
            }
            files.disk.sync_dir(&dir_path(dir))?;
        }
        Ok(files.disk.sync_dir(Path::new(""))?)
    }
}

/// Returns the directories that are missing between the first and the last.
pub(super) fn missing_dirs<'a>(
    format: &'a RecordFormat,
    found: &'a Dirs,
) -> impl Iterator<Item = UnreadableRange> + 'a {
    let after = found.numbers.iter().skip(1);
    let gaps =
        found.numbers.iter().zip(after).filter(|(before, after)| before.checked_add(1) != Some(**after));
    gaps.filter_map(|(before, after)| {
        let missing = before.checked_add(1)?;
        let first = format.geometry.first_of(missing)?;
        let last = format.geometry.first_of(*after)?.saturating_sub(1);
        let what = format!("directories are missing, up to {}", after.saturating_sub(1));
        Some(UnreadableRange {
            first,
            last,
            why: Corruption::of(&dir_path(missing), what).with_lost_ids(first, last),
        })
    })
}
