//! Reads whole files of a data directory, up to a limit.

use std::io;
use std::path::Path;

use host::Disk;

use crate::io_errors;

/// Returns the first bytes of a file, at most `bytes_max`.
pub(crate) fn read_file(disk: &Disk, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    disk.open_file(path)?.read_all(bytes_max)
}

/// Like [`read_file`], for optional text: returns an empty string if the file cannot be read or is not UTF-8.
pub(crate) fn read_text(disk: &Disk, path: &Path, bytes_max: u64) -> String {
    String::from_utf8(read_file(disk, path, bytes_max).unwrap_or_default()).unwrap_or_default()
}

/// Returns the contents of a file, after evicting it from the page cache. After a failed fsync, the cache may have data
/// that is not on the disk.
///
/// A file of more than `bytes_max` is `InvalidData`.
pub(crate) fn read_uncached(disk: &Disk, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open_file(path)?;
    file.evict()?;
    let len = file.len()?;
    if len > bytes_max {
        return Err(io_errors::invalid(format!("it has {len} bytes, and at most {bytes_max} are read")));
    }
    file.read_all(bytes_max)
}
