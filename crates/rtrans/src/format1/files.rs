//! `Files`: the cache of open file descriptors for reading a log of format 1. This module also lists the log's numbered
//! directories and their files, removes the directories that a trim has dropped, and finds the end of the log.
//!
//! An index file is an array of *slots*, one for each record, of `stride` bytes each. A slot that was never written is
//! *blank* (all zeros). The log ends at the last slot that is not blank, whether or not its record is valid.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use host::{Disk, File, Kind, if_exists, spare_handles};

use super::geometry::{FileKey, FileKind, Slot, dir_path, is_blank};
use super::segments::SegmentSet;
use super::stored::RecordFormat;
use crate::error::Error;
use crate::names::{number_of, numbered};

/// How many files are kept open for each log, if the process has that many descriptors. Opening a file takes as long
/// as several reads, so the limit is high enough for all files of a typical log.
const OPEN_MAX: usize = 1024;

/// Files that are open for reading. Many threads can use this at once, and none waits for another.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) disk: Disk,
    /// Whether to drop the page cache of each file when it is opened. After a failed fsync, the cache may differ from
    /// the device.
    pub(super) is_read_from_device: bool,
    /// The open files, sorted by key.
    open: ArcSwap<Vec<(FileKey, File)>>,
}

impl Files {
    pub(crate) fn new(disk: &Disk) -> Files {
        Files { disk: disk.clone(), is_read_from_device: false, open: ArcSwap::default() }
    }

    /// Returns the file, and opens it if necessary. A cached descriptor stays valid after a rollback, which only
    /// truncates files.
    pub(crate) fn get(&self, key: FileKey) -> io::Result<File> {
        let find = |open: &[(FileKey, File)]| open.binary_search_by_key(&key, |(open_key, _)| *open_key);
        let open = self.open.load();
        if let Some((_, file)) = find(&open).ok().and_then(|index| open.get(index)) {
            return Ok(file.clone());
        }
        let file = self.disk.open_file(&key.path())?;
        if self.is_read_from_device {
            file.evict()?;
        }
        let open_max = OPEN_MAX.min(spare_handles());
        self.open.rcu(|open| {
            // If there are too many, all are closed, and those that are needed again are opened again.
            let mut files = if open.len() < open_max { Vec::clone(open) } else { Vec::new() };
            // Another thread may have opened it meanwhile.
            if let Err(index) = find(&files) {
                files.insert(index, (key, file.clone()));
            }
            files
        });
        Ok(file)
    }

    /// Reads from `offset` until the buffer is full or the file ends. Returns the number of bytes, 0 for a missing
    /// file.
    pub(crate) fn read(&self, key: FileKey, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = self.get(key).and_then(|file| file.read_up_to_at(buffer, offset));
        Ok(if_exists(read)?.unwrap_or(0))
    }

    /// Closes all files. They are opened again when they are next read.
    pub(crate) fn close_all(&self) {
        self.open.store(Arc::default());
    }

    /// Closes the files in the directories before `dir`, which a trim is removing.
    pub(crate) fn close_before(&self, dir: u32) {
        self.open.rcu(|open| {
            let kept = open.iter().filter(|(key, _)| key.dir >= dir);
            Arc::new(kept.cloned().collect::<Vec<(FileKey, File)>>())
        });
    }
}

/// The name prefix of a directory that is being deleted. The rename is the commit point of a trim. If a directory
/// cannot be renamed, a marker file of that name hides it, and the directory is deleted in place.
pub(crate) const TRIMMED_PREFIX: &str = ".trimmed-";

/// How many bytes are read at once in the search for the last entry.
const PIECE_BYTES: u32 = 64 << 10;

/// How many trailing zeros of an index file are read sequentially. Beyond that, a binary search finds where they
/// begin, assuming that all blank slots are at the end. Only a preallocated file has so many.
const ZEROS_READ_MAX: u64 = 64 << 20;

/// The directories of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Dirs {
    /// Their numbers, in order.
    pub(crate) numbers: Vec<u32>,
    /// The `.trimmed-` directories and marker files that a trim has not removed yet.
    pub(crate) trimmed: Vec<PathBuf>,
}

/// Lists the log's numbered directories, without those that a trim has renamed or marked.
pub(crate) fn list_dirs(files: &Files) -> Result<Dirs, Error> {
    let mut dirs = Dirs::default();
    let mut hidden_by_marker = Vec::new();
    for entry in files.disk.list(Path::new(""))? {
        let Some(name) = entry.name.to_str() else { continue };
        if let Some(number) = name.strip_prefix(TRIMMED_PREFIX).and_then(number_of::<u32>) {
            if entry.kind == Kind::File {
                hidden_by_marker.push(number);
            }
            dirs.trimmed.push(PathBuf::from(name));
        } else if let (Some(number), Kind::Dir) = (number_of(name), entry.kind) {
            dirs.numbers.push(number);
        }
    }
    dirs.numbers.retain(|number| !hidden_by_marker.contains(number));
    dirs.numbers.sort_unstable();
    Ok(dirs)
}

/// Removes a directory that a trim has renamed or marked. `trimmed_path` is the renamed directory or the marker file.
/// If the directory contains files that are not the log's, they stay, and so does the marker.
pub(crate) fn remove_trimmed(disk: &Disk, trimmed_path: &Path) -> Result<(), Error> {
    const LOG_FILE_NAMES: host::OwnNames = host::OwnNames(&["data.#", "index.#"]);
    let number = trimmed_path.to_str().and_then(|name| number_of(name.strip_prefix(TRIMMED_PREFIX)?));
    if let (Some(dir), Kind::File) = (number, disk.stat(trimmed_path)?.kind) {
        if disk.remove_own(&dir_path(dir), LOG_FILE_NAMES)? {
            disk.sync_dir(Path::new(""))?;
            disk.remove_file(trimmed_path)?;
        }
    } else {
        disk.remove_own(trimmed_path, LOG_FILE_NAMES)?;
    }
    Ok(())
}

/// Returns the files of one kind in a directory, lowest first. A directory that was removed meanwhile
/// has none.
pub(crate) fn list_files(files: &Files, dir: u32, kind: FileKind) -> Result<Vec<FileKey>, Error> {
    let numbers = if_exists(numbered(&files.disk, &dir_path(dir), Kind::File, kind.prefix()))?;
    Ok(numbers.unwrap_or_default().into_iter().map(|file| FileKey { dir, kind, file }).collect())
}

impl SegmentSet {
    /// Returns the last record that was ever given a slot, whether it is complete or not. Returns `None` for an
    /// empty log.
    pub(super) fn last_written(&self, dirs: &Dirs) -> Result<Option<u64>, Error> {
        let RecordFormat { geometry, layout, .. } = self.format;
        for dir in dirs.numbers.iter().rev() {
            let keys = list_files(&self.files, *dir, FileKind::Index)?;
            for key in keys.into_iter().rev().filter(|key| u64::from(key.file) < geometry.files_per_dir()) {
                let Some(file) = if_exists(self.files.get(key))? else { continue };
                if let Some(number) = last_used_slot(&file, geometry.per_file, layout.stride())? {
                    return Ok(geometry.id_of(Slot { dir: *dir, file: key.file, number }));
                }
            }
        }
        Ok(None)
    }
}

/// Returns the last slot of an index file that is not blank, among the first `slots_max`.
pub(crate) fn last_used_slot(file: &File, slots_max: u64, stride: u32) -> Result<Option<u32>, Error> {
    let slot_bytes = u64::from(stride.max(1));
    let mut end = (file.len()? / slot_bytes).min(slots_max);
    let slots_per_piece = u64::from((PIECE_BYTES / stride.max(1)).max(1));
    let mut bytes = Vec::new();
    let mut zero_bytes_read = 0u64;
    while end > 0 {
        if zero_bytes_read > ZEROS_READ_MAX {
            end = first_blank_slot(file, end, stride)?;
            zero_bytes_read = 0;
        }

        let start = end.saturating_sub(slots_per_piece);
        bytes.resize(usize::try_from((end - start).saturating_mul(slot_bytes)).unwrap_or(0), 0);
        // The file may have been truncated meanwhile.
        let bytes_read = file.read_up_to_at(&mut bytes, start.saturating_mul(slot_bytes))?;
        let mut slots = bytes.get(..bytes_read).unwrap_or_default().chunks_exact(stride.max(1) as usize);
        if let Some(index_in_piece) = slots.rposition(|slot| !is_blank(slot)) {
            return Ok(u32::try_from(start.saturating_add(index_in_piece as u64)).ok());
        }
        zero_bytes_read = zero_bytes_read.saturating_add(bytes.len() as u64);
        end = start;
    }
    Ok(None)
}

/// Returns the first blank slot of a file whose blank slots are all at its end.
fn first_blank_slot(file: &File, slot_count: u64, stride: u32) -> Result<u64, Error> {
    let mut low = 0;
    let mut high = slot_count;
    let mut slot = vec![0; stride as usize];
    while low < high {
        let middle = low.midpoint(high);
        file.read_exact_at(&mut slot, middle.saturating_mul(u64::from(stride)))?;
        if is_blank(&slot) {
            high = middle;
        } else {
            low = middle.saturating_add(1);
        }
    }
    Ok(low)
}
