//! `Capture`: the difference between the data directory and its image in the journal.
//!
//! A stream's small files are read before its log is *cut* (synced, and its durable bytes listed). So every record that
//! those files refer to is included in the cut.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use host::{if_there, locked};
use rtrans::{Cut, Log, TransId};

use crate::error::Error;
use crate::journal::image::{DataFile, Edit, HexBytes, LogImage, ROOT_FOLDER};
use crate::journal::{JournalContext, local};
use crate::log::journal_link::LogVersion;
use crate::log::stream_log::StreamLog;
use crate::metadata::dir::{METADATA_FILE, REMOVED, STREAMS};

/// The changes that one round has found.
#[derive(Debug, Default)]
pub(super) struct Capture {
    /// The edits of the next entry. Their data files get extents only when the ranges are uploaded.
    pub(super) edits: Vec<Edit>,
    pub(super) ranges: Vec<PendingRange>,
    pub(super) logs: Vec<CapturedLog>,
}

/// New bytes of a data file, which have to be uploaded.
#[derive(Clone, Debug)]
pub(super) struct PendingRange {
    /// The index in [`Capture::edits`] of the edit that gets the extent.
    pub(super) edit_index: usize,
    /// The number of the data file in its log.
    pub(super) file_number: u64,
    pub(super) folder: String,
    pub(super) file: DataFile,
    pub(super) bytes: Range<u64>,
}

/// How much of a log the capture includes.
#[derive(Debug)]
pub(super) struct CapturedLog {
    pub(super) table: String,
    pub(super) log: Arc<StreamLog>,
    pub(super) version: LogVersion,
    /// The id after the last captured record.
    pub(super) next_id: TransId,
}

/// How much of a stream a round compares with the image. Each level includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScanDepth {
    /// Only the log has changed.
    LogOnly,
    /// The small files may have changed too.
    WithSmallFiles,
    /// This process has not compared the log with the image yet, so the two may have diverged.
    Full,
}

/// How the data files of a log differ from the image.
#[derive(Debug, Default)]
struct LogDiff {
    /// The numbers of the image's files that were trimmed, rolled back or replaced.
    gone: Vec<u64>,
    /// The files with new bytes, in the order of their numbers.
    grown: Vec<GrownFile>,
    /// Whether the log is new, or its file `tail` has changed.
    has_new_tail: bool,
}

#[derive(Debug)]
struct GrownFile {
    number: u64,
    file: DataFile,
    new_bytes: Range<u64>,
}

impl PendingRange {
    pub(super) fn size(&self) -> u64 {
        self.bytes.end - self.bytes.start
    }
}

impl Capture {
    /// Captures the small files at the root of the directory.
    pub(super) fn add_root(&mut self, shared: &JournalContext) -> Result<(), Error> {
        self.edits.extend(small_files_edit(shared, ROOT_FOLDER)?);
        Ok(())
    }

    /// Captures the removal of a table that has no open log. Returns false if the stream's folder still exists, because
    /// the stream cannot be opened or its removal has only just begun.
    pub(super) fn add_closed(&mut self, shared: &JournalContext, table: &str) -> Result<bool, Error> {
        // A removal moves the folder from `streams` to `removed`, so checking in this order cannot miss it.
        let folder = format!("{STREAMS}/{table}");
        if if_there(shared.dir.disk().stat(Path::new(&folder)))?.is_some() {
            return Ok(false);
        }
        let removal = removed_folder_edit(shared, format!("{REMOVED}/{table}"))?;
        self.edits.extend(drop_edit(shared, folder));
        self.edits.extend(removal);
        Ok(true)
    }

    /// Captures a stream with an open log. On an error, the capture is left unchanged.
    pub(super) fn add_stream(
        &mut self,
        shared: &JournalContext,
        table: &str,
        log: &Arc<StreamLog>,
        depth: ScanDepth,
    ) -> Result<(), Error> {
        let folder = format!("{STREAMS}/{table}");
        // Two logs are never mixed up: a log is closed before another takes its folder, and a closed log cannot be cut.
        let (writer, generation) = log.writer_and_generation()?;
        let mut edits = Vec::new();
        if depth > ScanDepth::LogOnly {
            edits.extend(removed_folder_edit(shared, format!("{REMOVED}/{table}"))?);
            edits.extend(small_files_edit(shared, &folder)?);
        }
        let (cut, last_common) = cut_log(shared, &folder, &writer, depth)?;
        let diff = diff_log(locked(&shared.image).log(&folder), &cut, last_common);

        let log_edit_index = self.edits.len() + edits.len();
        let mut ranges = Vec::new();
        let mut grown = BTreeMap::new();
        for GrownFile { number, mut file, new_bytes } in diff.grown {
            let local_file = local::open_data_file(shared.dir.disk(), &folder, &file)?;
            file.edge = local::edge_crc(&local_file, new_bytes.end)?;
            ranges.push(PendingRange {
                edit_index: log_edit_index,
                file_number: number,
                folder: folder.clone(),
                file: file.clone(),
                bytes: new_bytes,
            });
            grown.insert(number, file);
        }
        if diff.has_new_tail || !diff.gone.is_empty() || !grown.is_empty() {
            edits.push(Edit::Log {
                folder,
                next: cut.next.get(),
                tail: HexBytes(cut.tail),
                gone: diff.gone,
                grown,
            });
        }

        self.edits.extend(edits);
        self.ranges.extend(ranges);
        let version = LogVersion { generation, batches: cut.batches };
        self.logs.push(CapturedLog {
            table: table.to_owned(),
            log: Arc::clone(log),
            version,
            next_id: cut.next,
        });
        Ok(())
    }
}

/// Compares a cut with the replicated log. Replicated files after `last_common` belong to another history.
fn diff_log(replicated: Option<&LogImage>, cut: &Cut, last_common: Option<u64>) -> LogDiff {
    let is_still_valid = |number: u64, file: &DataFile| {
        let index = cut.files.binary_search_by_key(&number, |cut_file| cut_file.number).ok();
        let cut_file = index.and_then(|index| cut.files.get(index));
        last_common.is_some_and(|last| number <= last)
            && cut_file.is_some_and(|cut_file| cut_file.head == file.head.0)
    };
    let mut diff = LogDiff { has_new_tail: true, ..LogDiff::default() };
    if let Some(replicated) = replicated {
        diff.has_new_tail = replicated.tail.0 != cut.tail;
        for (&number, file) in &replicated.files {
            if !is_still_valid(number, file) {
                diff.gone.push(number);
            }
        }
    }
    for cut_file in &cut.files {
        let Some((durable_end, file_len)) = cut_file.written else { continue };
        let replicated_end = match replicated.and_then(|log| log.files.get(&cut_file.number)) {
            Some(file) if is_still_valid(cut_file.number, file) => file.replicated_len(),
            _ => 0,
        };
        if replicated_end < durable_end {
            let file = DataFile {
                path: cut_file.path.to_string_lossy().into_owned(),
                head: HexBytes(cut_file.head.clone()),
                len: file_len.max(durable_end),
                edge: 0,
                extents: Vec::new(),
            };
            diff.grown.push(GrownFile {
                number: cut_file.number,
                file,
                new_bytes: replicated_end..durable_end,
            });
        }
    }
    diff
}

/// Cuts a log. Also returns the number of the last data file that the log and the image have in common.
///
/// The image's last files may have been rolled back or replaced, so the search goes backwards until a file matches. If
/// no file matches, the whole log is new.
fn cut_log(
    shared: &JournalContext,
    folder: &str,
    log: &Log,
    depth: ScanDepth,
) -> Result<(Cut, Option<u64>), Error> {
    let last_replicated_file = |number_max: u64| {
        let image = locked(&shared.image);
        let (number, file) = image.log(folder)?.files.range(..=number_max).next_back()?;
        Some((*number, file.head.clone()))
    };
    let disk_continues_file = |number: u64| {
        let file = locked(&shared.image).log(folder).and_then(|log| log.files.get(&number).cloned());
        file.is_some_and(|file| local::matches_edge(shared.dir.disk(), folder, &file))
    };
    let mut candidate = last_replicated_file(u64::MAX);
    while let Some((number, head)) = candidate {
        let cut = log.cut(number)?;
        let Some(cut_file) = cut.files.iter().rev().find(|cut_file| cut_file.number <= number) else {
            return Ok((cut, None));
        };
        // The first scan also compares contents, unless the file exists only in the bucket.
        let must_compare_contents = depth == ScanDepth::Full && cut_file.written.is_some();
        if cut_file.head == head.0 && (!must_compare_contents || disk_continues_file(number)) {
            return Ok((cut, Some(number)));
        }
        candidate = number.checked_sub(1).and_then(last_replicated_file);
    }
    Ok((log.cut(0)?, None))
}

/// Returns the edit that updates a folder's small files in the image, if any have changed.
fn small_files_edit(shared: &JournalContext, folder: &str) -> Result<Option<Edit>, Error> {
    let replicated_metadata = locked(&shared.image)
        .0
        .get(folder)
        .and_then(|replicated| replicated.files.get(METADATA_FILE).cloned());
    let files = local::small_files(shared.dir.disk(), folder, replicated_metadata)?;
    Ok(locked(&shared.image).diff_small_files(folder, files))
}

/// Returns the edit for a folder in `removed`, which exists only while the removal of its stream is unfinished.
fn removed_folder_edit(shared: &JournalContext, folder: String) -> Result<Option<Edit>, Error> {
    match if_there(shared.dir.disk().stat(Path::new(&folder)))? {
        Some(_) => small_files_edit(shared, &folder),
        None => Ok(drop_edit(shared, folder)),
    }
}

/// Returns the edit that drops a folder from the image, if the image has it.
fn drop_edit(shared: &JournalContext, folder: String) -> Option<Edit> {
    let is_replicated = locked(&shared.image).0.contains_key(&folder);
    is_replicated.then_some(Edit::Drop { folder })
}
