//! Copy-on-write for logs that were copied with hard links, as snapshot tools do. The writer first replaces each file
//! that it changes in place by a private copy, so that the snapshot stays unchanged.

use std::path::{Path, PathBuf};

use host::{Disk, Kind};

use crate::error::Error;
use crate::names::numbered;
use crate::parameters::{METADATA, Parameters};
use crate::positions::{self, TRANSID};
use crate::tail_file::TAIL;

/// How many data files of format 2 a writer may change when it starts: the last one, and those that were preallocated
/// to follow it.
const WRITABLE_FILES_MAX: usize = 4;

/// Copies each shared file that the writer may change. This must happen before the writer opens any file.
///
/// Full data files of format 2 stay shared, because they are never written again. In format 1, only the last two
/// directories are copied, so a rollback into an earlier one also changes the snapshot.
pub(crate) fn unshare(disk: &Disk, parameters: &Parameters) -> Result<(), Error> {
    // A snapshot links all files, so the link count of `metadata` shows whether there is one.
    if !disk.open_file(Path::new(METADATA))?.has_other_names()? {
        return Ok(());
    }
    let mut paths =
        last_files(disk, if parameters.format_version == 1 { usize::MAX } else { WRITABLE_FILES_MAX })?;
    paths.extend(positions::list(disk)?.iter().map(|name| Path::new(TRANSID).join(name.as_str())));
    if disk.stat(Path::new(TAIL)).is_ok() {
        paths.push(TAIL.into());
    }
    // `metadata` is unshared last, because its link count triggers this function: after a crash, all steps are
    // repeated.
    paths.push(METADATA.into());
    for path in &paths {
        disk.unshare(path)?;
    }
    Ok(())
}

/// Returns the last `files_max` data files and their index files, from the last two numbered directories.
fn last_files(disk: &Disk, files_max: usize) -> Result<Vec<PathBuf>, Error> {
    let dirs: Vec<u64> = numbered(disk, Path::new(""), Kind::Dir, "")?;
    let mut files = Vec::new();
    for dir in dirs.into_iter().rev().take(2) {
        let path = PathBuf::from(dir.to_string());
        for entry in disk.list(&path)? {
            let number = entry.name.to_str().and_then(|name| name.rsplit_once('.')?.1.parse::<u64>().ok());
            files.extend(number.map(|number| (dir, number, path.join(&entry.name))));
        }
    }
    files.sort_unstable();
    // Each data file has an index file with the same number, so there are twice as many paths.
    Ok(files.into_iter().rev().take(files_max.saturating_mul(2)).map(|(_, _, path)| path).collect())
}
