//! Reads the [`Identity`] (inode and length) of a path or an open file.

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::FileType;
use rustix::io::{Errno, retry_on_intr};

use crate::file::Identity;
use crate::platform::{FileAttributes, file_calls};

/// Identifies an open file.
pub(super) fn of_file(file: BorrowedFd<'_>) -> io::Result<Identity> {
    Ok(describe(file, Path::new(""))?.1)
}

/// Identifies a regular file below a directory. A file behind a symbolic link counts as missing, because it cannot
/// be opened.
pub(super) fn of_path(root: BorrowedFd<'_>, path: &Path) -> io::Result<Identity> {
    let identify_as = |path, expected| match describe(root, path) {
        Ok((kind, identity)) if kind == expected => Ok(identity),
        Ok(_) | Err(Errno::NOTDIR) => Err(Errno::NOENT),
        Err(errno) => Err(errno),
    };
    for dir in path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty()) {
        identify_as(dir, FileType::Directory)?;
    }
    Ok(identify_as(path, FileType::RegularFile)?)
}

fn describe(at: BorrowedFd<'_>, path: &Path) -> Result<(FileType, Identity), Errno> {
    let FileAttributes { kind, inode, len, .. } = retry_on_intr(|| file_calls().attributes(at, path))?;
    Ok((kind, Identity { inode, len }))
}
