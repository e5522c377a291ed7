//! The file `marks`: the timelines and consumer positions of a log of format 1.
//!
//! Format 2 stores these as *controls* (metadata entries) between its records, which the data files of format 1 cannot
//! hold. So this file contains the controls, with their checksum, and is replaced as a whole. If it is missing, the log
//! can still be read, and each consumer's own position file applies unchanged.

use std::path::Path;

use host::{Disk, if_exists};

use crate::control::{self, LogState};
use crate::error::{Corruption, Error};

/// The name of the file.
pub(crate) const MARKS: &str = "marks";

/// The largest valid size, which is enough for a million consumers.
const BYTES_MAX: u64 = 128 << 20;

/// Reads the log's state. A missing file gives the empty state.
///
/// # Errors
/// [`Error::Corrupt`] if the bytes differ from what was written.
pub(crate) fn read(disk: &Disk) -> Result<LogState, Error> {
    let mut state = LogState::default();
    let Some(file) = if_exists(disk.open_file(Path::new(MARKS)))? else { return Ok(state) };
    match control::decode(&file.read_all(BYTES_MAX)?) {
        Some(([], controls)) => controls.iter().for_each(|control| state.apply(control)),
        _ => return Err(Error::Corrupt(Corruption::of(Path::new(MARKS), "it is not what was written"))),
    }
    Ok(state)
}

/// Like [`read`], but a corrupt file counts as missing, because the next writer will report it.
pub(crate) fn read_or_default(disk: &Disk) -> Result<LogState, Error> {
    match read(disk) {
        Err(Error::Corrupt(_)) => Ok(LogState::default()),
        result => result,
    }
}

/// Replaces the file atomically and durably with the positions and timelines of `state`.
///
/// # Errors
/// A failed fsync of the directory is not retryable: the file may never become durable under its name.
pub(crate) fn write(disk: &Disk, state: &LogState) -> Result<(), Error> {
    let mut bytes = Vec::new();
    control::encode(&state.marks(), &mut bytes);
    let Err(error) = disk.publish_file(Path::new(MARKS), &bytes) else { return Ok(()) };

    // Finds out which step has failed. If the file has the new bytes, the rename has succeeded, and only the fsync of
    // the directory follows it. Without a file descriptor that fsync was never attempted, so it may be retried.
    let stored = disk.open_file(Path::new(MARKS)).and_then(|file| file.read_all(BYTES_MAX));
    if stored.is_ok_and(|stored| stored == bytes) && !host::lacks_handles(&error) {
        return Err(Error::from(error).non_retryable());
    }
    Err(error.into())
}
