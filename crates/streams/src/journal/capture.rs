//! `Capture`: the difference between the data directory and its `Image`, the state that the journal has replicated.
//!
//! A stream's small files (metadata, consumer positions) are read before its log is *cut* (synced, and its durable
//! bytes listed). So every record that those files refer to is included in the cut.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use host::{if_exists, locked};
use rtrans::{Cut, Log};

use crate::error::Error;
use crate::journal::image::{DataFile, Edit, HexBytes, LogImage, ROOT_FOLDER};
use crate::journal::{JournalContext, local};
use crate::log::journal_link::{LogEnd, LogVersion};
use crate::log::stream_log::StreamLog;
use crate::metadata::dir::{METADATA_FILE, REMOVED, STREAMS};

/// The changes to the data directory that one replication round has found, and has to upload.
#[derive(Debug, Default)]
pub(super) struct Capture {
    /// The edits of the next journal entry. Their data files get extents (locations in the bucket) only when `ranges`
    /// are uploaded.
    pub(super) edits: Vec<Edit>,
    pub(super) ranges: Vec<PendingRange>,
    pub(super) logs: Vec<CapturedLog>,
}

/// New bytes of a data file, which have to be uploaded.
#[derive(Clone, Debug)]
pub(super) struct PendingRange {
    /// The index in [`Capture::edits`] of the journal edit that will record where in the bucket these bytes were
    /// uploaded.
    pub(super) edit_index: usize,
    /// The number of the data file in its log.
    pub(super) file_number: u64,
    pub(super) folder: String,
    pub(super) file: DataFile,
    pub(super) bytes: Range<u64>,
}

/// How far a replication round has read one log.
#[derive(Debug)]
pub(super) struct CapturedLog {
    pub(super) table: String,
    pub(super) log: Arc<StreamLog>,
    pub(super) end: LogEnd,
}

/// How much of a stream a replication round compares with the replicated `Image`. Each level includes the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScanDepth {
    /// Only the log is compared with its replica in the journal, because nothing has marked the other files dirty.
    LogOnly,
    /// The stream's small files (metadata, consumer positions) may have changed too.
    WithSmallFiles,
    /// This process has not compared the local log with the replicated one yet, so the two may have diverged.
    Full,
}

/// How the local data files of a log differ from the replicated ones.
#[derive(Debug, Default)]
struct LogDiff {
    /// The numbers of the replicated data files that were trimmed, rolled back or replaced locally.
    gone: Vec<u64>,
    /// The data files with bytes that are not replicated yet, in the order of their numbers.
    grown: Vec<GrownFile>,
    /// Whether the log is new, or its file `tail` (which records how far the log is durable) has changed.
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
    /// Captures the files at the root of the data directory, which belong to no stream.
    pub(super) fn add_root(&mut self, shared: &JournalContext) -> Result<(), Error> {
        self.edits.extend(small_files_edit(shared, ROOT_FOLDER)?);
        Ok(())
    }

    /// Captures the removal of a table that has no open log. Returns false if the stream's folder still exists, because
    /// the stream cannot be opened or its removal has only just begun.
    pub(super) fn add_closed(&mut self, shared: &JournalContext, table: &str) -> Result<bool, Error> {
        // Removing a stream moves its folder from `streams` to `removed`. Checking `streams` first therefore cannot
        // miss a folder that moves concurrently.
        if shared.dir.has_stream_folder(table)? {
            return Ok(false);
        }
        let removal = removed_folder_edit(shared, format!("{REMOVED}/{table}"))?;
        self.edits.extend(drop_edit(shared, format!("{STREAMS}/{table}")));
        self.edits.extend(removal);
        Ok(true)
    }

    /// Adds the unreplicated changes of a stream whose log is open. On an error, nothing is added.
    pub(super) fn add_stream(
        &mut self,
        shared: &JournalContext,
        table: &str,
        log: &Arc<StreamLog>,
        depth: ScanDepth,
    ) -> Result<(), Error> {
        let folder = format!("{STREAMS}/{table}");
        // If the stream is replaced concurrently, the capture cannot mix the files of both logs: the old log is closed
        // before the new one takes its folder, and `Log::cut` fails on a closed log.
        let (writer, generation) = log.writer_and_generation()?;
        let mut edits = Vec::new();
        if depth > ScanDepth::LogOnly {
            edits.extend(removed_folder_edit(shared, format!("{REMOVED}/{table}"))?);
            edits.extend(small_files_edit(shared, &folder)?);
        }
        let moment = writer.reader().moment();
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
            end: LogEnd { version, next: cut.next, moment },
        });
        Ok(())
    }
}

/// Compares the durable local data files (`cut`) with the replicated log. Replicated files numbered above `last_common`
/// no longer match the local log, and count as deleted.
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
                grows_at: Some(replicated_end),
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

/// Syncs a log and lists its durable bytes (a `Cut`). Also returns the number of the last data file that the local and
/// the replicated log have in common.
///
/// The last replicated files may have been rolled back or replaced locally, so the files are compared from newest to
/// oldest until one matches. If none matches, the whole log is new.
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

        // A local data file is normally matched to a replicated one by its first bytes. The first comparison after a
        // process starts also checks the last replicated bytes, unless the file exists only in the bucket.
        let must_compare_contents = depth == ScanDepth::Full && cut_file.written.is_some();
        if cut_file.head == head.0 && (!must_compare_contents || disk_continues_file(number)) {
            // Earlier files are taken to be replicated, unless a damaged journal has lost its record of them.
            let first_unknown = {
                let image = locked(&shared.image);
                let is_known = |number| image.log(folder).is_some_and(|log| log.files.contains_key(&number));
                cut.files.iter().map(|cut_file| cut_file.number).find(|number| !is_known(*number))
            };
            return match first_unknown {
                Some(unknown) if unknown < number => Ok((log.cut(unknown)?, Some(number))),
                _ => Ok((cut, Some(number))),
            };
        }
        candidate = number.checked_sub(1).and_then(last_replicated_file);
    }
    Ok((log.cut(0)?, None))
}

/// Returns the edit that brings a folder's replicated small files (all but the log's data files and `tail`) up to date,
/// if any have changed.
fn small_files_edit(shared: &JournalContext, folder: &str) -> Result<Option<Edit>, Error> {
    let replicated_metadata = locked(&shared.image)
        .0
        .get(folder)
        .and_then(|replicated| replicated.files.get(METADATA_FILE).cloned());
    let files = local::small_files(shared.dir.disk(), folder, replicated_metadata)?;
    Ok(locked(&shared.image).diff_small_files(folder, files))
}

/// Returns the journal edit that replicates a stream's folder under `removed/`, or its disappearance. Such a folder
/// exists only while the stream's removal is unfinished.
fn removed_folder_edit(shared: &JournalContext, folder: String) -> Result<Option<Edit>, Error> {
    match if_exists(shared.dir.disk().stat(Path::new(&folder)))? {
        Some(_) => small_files_edit(shared, &folder),
        None => Ok(drop_edit(shared, folder)),
    }
}

/// Returns the journal edit that deletes a folder from the replicated state (`Image`), or `None` if the folder is not
/// replicated.
fn drop_edit(shared: &JournalContext, folder: String) -> Option<Edit> {
    let is_replicated = locked(&shared.image).0.contains_key(&folder);
    is_replicated.then_some(Edit::Drop { folder })
}
