//! Renames that never replace their target, also where the file system has no call for that.

use std::io::{self, ErrorKind};
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{
    AtFlags, FlockOperation, Mode, RenameFlags, flock, linkat, openat, renameat, renameat_with, statat,
    unlinkat,
};
use rustix::io::{Errno, retry_on_intr};

use crate::backend::RenameMode;
use crate::errors::failed;
use crate::platform::if_supported;
use crate::real::ROOT_FLAGS;
use crate::real::lock::Flocked;
use crate::real::retry::retry_for;

const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A name in an open directory, as `renameat` and `linkat` take it.
#[derive(Clone, Copy)]
pub(super) struct NameAt<'a> {
    pub(super) dir: BorrowedFd<'a>,
    pub(super) name: &'a Path,
}

pub(super) fn rename_noreplace(from: NameAt<'_>, to: NameAt<'_>, mode: RenameMode) -> io::Result<()> {
    // NFS, 9p and some FUSE file systems lack `RENAME_NOREPLACE`, and some of those lack hard links too.
    let rename = || renameat_with(from.dir, from.name, to.dir, to.name, RenameFlags::NOREPLACE);
    if if_supported(retry_on_intr(rename))?.is_some() {
        return Ok(());
    }

    if mode == RenameMode::NoReplace {
        // The directory's owner holds its lock, so no other process competes for the name.
        return rename_if_absent(from, to);
    }

    let linked = if_supported(link_noreplace(from, to));
    if linked.map_err(|errno| failed("create the hard link", to.name, errno.into()))?.is_some() {
        return Ok(retry_on_intr(|| unlinkat(from.dir, from.name, AtFlags::empty()))?);
    }

    let _lock = lock_for_rename(to.dir)?;
    rename_if_absent(from, to)
}

/// Locks a directory against the other programs of this machine that claim a name in it.
fn lock_for_rename(dir: BorrowedFd<'_>) -> io::Result<Flocked> {
    let lock = Flocked::new(openat(dir, ".", ROOT_FLAGS, Mode::empty())?);
    let take = || match retry_on_intr(|| flock(&lock, FlockOperation::NonBlockingLockExclusive)) {
        Err(Errno::WOULDBLOCK) => Ok(None),
        taken => taken.map(Some),
    };
    match retry_for(LOCK_TIMEOUT, take)? {
        Some(()) => Ok(lock),
        None => Err(io::Error::new(ErrorKind::TimedOut, "another process keeps its directory locked")),
    }
}

/// The caller must exclude other writers of the name.
fn rename_if_absent(from: NameAt<'_>, to: NameAt<'_>) -> io::Result<()> {
    match retry_on_intr(|| statat(to.dir, to.name, AtFlags::SYMLINK_NOFOLLOW)) {
        Ok(_) => Err(Errno::EXIST.into()),
        Err(Errno::NOENT) => Ok(retry_on_intr(|| renameat(from.dir, from.name, to.dir, to.name))?),
        Err(errno) => Err(errno.into()),
    }
}

/// Creates the new name as a hard link, which fails on every file system if the name exists.
fn link_noreplace(from: NameAt<'_>, to: NameAt<'_>) -> Result<(), Errno> {
    match retry_on_intr(|| linkat(from.dir, from.name, to.dir, to.name, AtFlags::empty())) {
        // If a network file system loses the response, it retries the request, which then finds its own link.
        Err(Errno::EXIST) if statat(from.dir, from.name, AtFlags::SYMLINK_NOFOLLOW)?.st_nlink == 2 => Ok(()),
        linked => linked,
    }
}
