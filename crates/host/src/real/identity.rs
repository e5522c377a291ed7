//! Finds out which file a name or a handle stands for. It asks for no times, because Linux would then note the
//! exact time of the next write, and the next sync would have to write that down.

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, StatxFlags, makedev, statat, statx};
use rustix::io::{Errno, retry_on_intr};

use crate::file::Identity;

/// Identifies an open file.
pub(super) fn of_file(file: BorrowedFd<'_>) -> io::Result<Identity> {
    Ok(ask(file, Path::new(""), AtFlags::EMPTY_PATH)?.1)
}

/// Identifies a regular file below a directory. A file behind a symbolic link counts as missing, because it cannot
/// be opened.
pub(super) fn of_path(root: BorrowedFd<'_>, path: &Path) -> io::Result<Identity> {
    let expect = |path, expected| match ask(root, path, AtFlags::SYMLINK_NOFOLLOW) {
        Ok((kind, identity)) if kind == expected => Ok(identity),
        Ok(_) | Err(Errno::NOTDIR) => Err(Errno::NOENT),
        Err(errno) => Err(errno),
    };
    for dir in path.ancestors().skip(1).filter(|dir| !dir.as_os_str().is_empty()) {
        expect(dir, FileType::Directory)?;
    }
    Ok(expect(path, FileType::RegularFile)?)
}

fn ask(at: BorrowedFd<'_>, path: &Path, how: AtFlags) -> Result<(FileType, Identity), Errno> {
    let what = StatxFlags::TYPE | StatxFlags::INO | StatxFlags::SIZE;
    match retry_on_intr(|| statx(at, path, how, what)) {
        Ok(stat) => {
            let inode = (makedev(stat.stx_dev_major, stat.stx_dev_minor), stat.stx_ino);
            Ok((FileType::from_raw_mode(stat.stx_mode.into()), Identity { inode, len: stat.stx_size }))
        }
        // Some containers do not permit the call.
        Err(Errno::NOSYS | Errno::PERM) => {
            let stat = retry_on_intr(|| statat(at, path, how))?;
            let len = u64::try_from(stat.st_size).unwrap_or(0);
            Ok((FileType::from_raw_mode(stat.st_mode), Identity { inode: (stat.st_dev, stat.st_ino), len }))
        }
        Err(errno) => Err(errno),
    }
}
