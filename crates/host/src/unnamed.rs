//! Anonymous temporary files (`O_TMPFILE`).

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{Mode, OFlags, open, unlink};

use crate::platform::file_calls;

/// Creates a file in `dir` that disappears when it is closed. Where that takes two calls, as on NFS and macOS, a crash
/// between them leaves an empty file with this name.
pub fn create_unnamed_file(dir: &Path, name: &str) -> io::Result<File> {
    let flags = OFlags::RDWR | OFlags::CLOEXEC;
    let mode = Mode::RUSR | Mode::WUSR;
    if let Ok(file) = file_calls().create_unnamed(dir, flags, mode) {
        return Ok(file.into());
    }
    let path = dir.join(name);
    let file = open(&path, flags | OFlags::CREATE | OFlags::EXCL, mode)?;
    unlink(&path)?;
    Ok(file.into())
}
