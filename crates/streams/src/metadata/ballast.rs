//! The *ballast*: a file that reserves the disk space for a start. A server with a journal has to record each claim in
//! its directory. On a full disk it could otherwise not start, not even to serve reads or to free space.

use std::io;
use std::path::Path;

use host::{Disk, if_exists};

const FILE: &str = "loghold.ballast";

/// Enough for a few small files, also with large blocks.
const BYTES: u64 = 128 << 10;

/// Creates the ballast, or grows it as far as there is space. Returns whether it has its full size.
pub(crate) fn reserve(disk: &Disk) -> io::Result<bool> {
    let path = Path::new(FILE);
    let file = match if_exists(disk.edit_file(path))? {
        Some(file) => file,
        None => disk.create_file(path)?,
    };
    Ok([BYTES, BYTES / 2, BYTES / 4].into_iter().find(|bytes| file.preallocate(*bytes).is_ok())
        == Some(BYTES))
}

/// Replaces a small file that a start needs. On a full disk, this uses up the ballast.
pub(crate) fn publish_file(disk: &Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    match disk.publish_file(path, bytes) {
        Err(error) if is_full(&error) && disk.remove_file(Path::new(FILE)).is_ok() => {
            // Some file systems reuse the blocks only after a commit.
            disk.sync_dir(Path::new(""))?;
            disk.publish_file(path, bytes)
        }
        published => published,
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
