//! What a file's metadata says about which file it is, and when it has changed.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

use host::Clock;

/// A file that has left its directory is complete if it has not changed for so long.
pub(super) const REMOVED_AFTER: Duration = Duration::from_secs(30);

/// The device and the inode number of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct FileId(u64, u64);

impl FileId {
    pub(super) fn of(metadata: &Metadata) -> FileId {
        FileId(metadata.dev(), metadata.ino())
    }
}

/// Returns what changes when a file is written, replaced or renamed.
pub(super) fn stamp_of(metadata: &Metadata) -> (u64, u64, i64, i64) {
    (metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec())
}

/// Returns when that was, since the Unix epoch. Unlike the modification time, it cannot be set.
pub(super) fn changed_at(metadata: &Metadata) -> Duration {
    Duration::new(metadata.ctime().try_into().unwrap_or(0), metadata.ctime_nsec().try_into().unwrap_or(0))
}

pub(super) fn time_since_change(metadata: &Metadata) -> Duration {
    Clock::system().wall().duration_since(UNIX_EPOCH + changed_at(metadata)).unwrap_or_default()
}
