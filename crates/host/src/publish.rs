//! Atomic, durable writes (*publishing*): write, fsync, rename, and fsync the directory. The rename is the commit
//! point, so readers and a restart after a crash see either the old content or the new one.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::disk::Disk;
use crate::errors::failed;
use crate::file::File;
use crate::paths::{checked_relative, split};

/// How many names are tried for the temporary file. Each crash may leave one such file in a directory.
const UNPUBLISHED_MAX: u32 = 1024;

const UNPUBLISHED_PREFIX: &str = ".unpublished-";

type Rename = fn(&Disk, &Path, &Path) -> io::Result<()>;

/// Returns true for the name of a temporary file of [`Disk::publish_file`], which a crash may leave behind.
///
/// The owner of the directory removes such files at startup, before it publishes anything.
pub fn is_unpublished(name: &OsStr) -> bool {
    let number = name.as_bytes().strip_prefix(UNPUBLISHED_PREFIX.as_bytes());
    number.is_some_and(|number| !number.is_empty() && number.iter().all(u8::is_ascii_digit))
}

impl Disk {
    /// Replaces a whole file atomically and durably. Readers, and a restart after a crash, see the old bytes or the
    /// new ones.
    ///
    /// The commit point is the rename. After an error the file has the old bytes or the new ones, never a
    /// mixture. If the error came from a sync, publishing again proves nothing: see [`Disk::sync_dir`].
    pub fn publish_file(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.publish_written(path, |file| file.write_all_at(bytes, 0))
    }

    /// Like [`Disk::publish_file`], for a file that is too long to be in memory as a whole. `write` gets the
    /// new, empty file.
    pub fn publish_written(
        &self,
        path: &Path,
        write: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.publish(path, write, Disk::replace)
    }

    /// Like [`Disk::publish_file`], but never replaces a file: of several writers of one name, all but one get
    /// `AlreadyExists`.
    pub fn publish_new(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.publish(path, |file| file.write_all_at(bytes, 0), Disk::claim)
    }

    fn publish(
        &self,
        path: &Path,
        write: impl FnOnce(&File) -> io::Result<()>,
        rename: Rename,
    ) -> io::Result<()> {
        let path = checked_relative(path)?;
        let (parent, _) = split(&path)?;
        let (unpublished, file) = self.create_unpublished(parent)?;
        let written = write(&file).and_then(|()| file.sync());
        drop(file);
        if let Err(error) = written.and_then(|()| rename(self, &unpublished, &path)) {
            // The first error is the one to return. If the file cannot be removed, `is_unpublished`
            // recognises it later.
            drop(self.remove_file(&unpublished));
            return Err(error);
        }
        self.sync_dir(parent)
    }

    /// Durably replaces a file that has other hard links with a copy, so that writes no longer affect the other
    /// links. Returns `false` if it has none.
    pub fn unshare(&self, path: &Path) -> io::Result<bool> {
        let shared = self.open_file(path)?;
        if !shared.has_other_names()? {
            return Ok(false);
        }
        self.publish_written(path, |file| shared.copy_to(file, u64::MAX).map(drop)).map(|()| true)
    }

    /// Moves a finished directory to `target`, atomically and durably.
    ///
    /// The caller has synced every file in it, and every directory below it. The commit point is the rename.
    /// If the target exists, the error is `AlreadyExists`. After an error the whole directory is at one of
    /// the two places, and it is not known which one survives a crash.
    pub fn publish_dir(&self, staged: &Path, target: &Path) -> io::Result<()> {
        let staged = checked_relative(staged)?;
        let target = checked_relative(target)?;
        let (from, _) = split(&staged)?;
        let (to, _) = split(&target)?;
        self.sync_dir(&staged)?;
        self.rename(&staged, &target)?;
        self.sync_dir(to)?;
        if from == to { Ok(()) } else { self.sync_dir(from) }
    }

    /// Creates a temporary file in `parent`. No other caller can get the same name, because creation is exclusive.
    fn create_unpublished(&self, parent: &Path) -> io::Result<(PathBuf, File)> {
        for number in 0..UNPUBLISHED_MAX {
            let path = parent.join(format!("{UNPUBLISHED_PREFIX}{number}"));
            match self.create_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => return created.map(|file| (path, file)),
            }
        }
        // `AlreadyExists` would mean that the published file is there.
        let cause = io::Error::other("too many unpublished temporary files remain in the directory");
        Err(failed("publish in", &self.root().join(parent), cause))
    }
}
