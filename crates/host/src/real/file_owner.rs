//! The owner and permissions of new files, and the error for files that another user has created.

use std::error::Error;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use rustix::fs::{Gid, Mode, Uid, fchmod, fchown, fstat};
use rustix::process::geteuid;

use crate::errors::system_errors;

/// The owner and group permissions that new files in a directory get.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileOwner {
    /// The owner of the directory.
    uid: u32,
    /// The directory's owner and group, if root creates files for another user.
    other: Option<(Uid, Gid)>,
    /// Whether the directory is setgid and group-writable.
    is_shared: bool,
}

impl FileOwner {
    pub(crate) fn of(dir: impl AsFd) -> io::Result<FileOwner> {
        let stat = fstat(dir)?;
        let mode = Mode::from_raw_mode(stat.st_mode);
        let is_for_other = geteuid().is_root() && stat.st_uid != 0;
        Ok(FileOwner {
            uid: stat.st_uid,
            other: is_for_other.then_some((Uid::from_raw(stat.st_uid), Gid::from_raw(stat.st_gid))),
            is_shared: mode.contains(Mode::SGID | Mode::WGRP),
        })
    }

    /// Returns true if new files stay as they are created.
    pub(crate) fn is_noop(&self) -> bool {
        self.other.is_none() && !self.is_shared
    }

    /// Sets the owner and permissions of a new file. If that is forbidden, as in a container without the capability
    /// or on a file server, the file stays as it was created.
    pub(crate) fn apply_to(&self, created: impl AsFd) {
        drop(self.try_apply_to(created));
    }

    fn try_apply_to(&self, created: impl AsFd) -> io::Result<()> {
        if let Some((owner, group)) = self.other {
            fchown(&created, Some(owner), Some(group))?;
        }
        if self.is_shared {
            let rights = fstat(&created)?.st_mode & 0o7777;
            fchmod(&created, Mode::from_raw_mode(rights | (rights & 0o700) >> 3))?;
        }
        Ok(())
    }
}

/// The error for access that is denied because another user owns a file below the root.
#[derive(Debug)]
pub(crate) struct ForeignOwner {
    /// The user who owns that file.
    owner: u32,
    file_owner: FileOwner,
    root: PathBuf,
}

impl ForeignOwner {
    /// Returns the error for something that belongs to `owner`, or `None` if it belongs to the right user.
    pub(crate) fn find(owner: u32, file_owner: FileOwner, root: &Path) -> Option<ForeignOwner> {
        let expected = if file_owner.is_shared { geteuid().as_raw() } else { file_owner.uid };
        (owner != expected).then(|| ForeignOwner { owner, file_owner, root: root.to_owned() })
    }
}

impl fmt::Display for ForeignOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owner = self.owner;
        let expected = self.file_owner.uid;
        let root = self.root.display();
        if self.file_owner.is_shared {
            return write!(
                f,
                "Permission denied: the file is owned by user {owner}, and its group has no access; run `chmod \
                 -R g+rwX {root}` as root to grant it"
            );
        }
        write!(
            f,
            "Permission denied: the file is owned by user {owner}, but the directory by user {expected}; run \
             `chown -R --reference={root} {root}` as root to fix it"
        )
    }
}

impl Error for ForeignOwner {}

/// Returns true if permission was denied because another user owns a file below the root of a disk. The error's
/// message names that user, and says how to restore access.
///
/// The usual hint to run as the directory's owner would be wrong in that case.
pub fn is_foreign_owner(error: &io::Error) -> bool {
    system_errors(error).filter_map(io::Error::get_ref).any(<dyn Error + Send + Sync>::is::<ForeignOwner>)
}
