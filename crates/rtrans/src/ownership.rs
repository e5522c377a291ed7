//! The single-writer rule: only the process that holds the directory lock may write a log. The writer checks before
//! each commit that it still has the lock, because the directory can be moved, or taken over by another writer.
//!
//! An idle log can be *suspended*: it closes its file descriptors, but stays locked. A log that was handed over to
//! another machine is a *follower* (replica). A marker file then keeps ordinary writers out.

use std::path::Path;

use host::{DirLock, Disk, LockError, Lost, if_exists};

use crate::error::Error;
use crate::parameters::{METADATA, METADATA_BYTES};
use crate::watched_file::{CheckLevel, replaced};

/// The lock on a log's directory. It is held until [`Ownership::release`], or until this is dropped.
#[derive(Debug)]
pub(crate) struct Ownership {
    lock: Option<DirLock>,
    /// The log is suspended: everything written is durable, and the writer's files may be closed.
    pub(crate) is_suspended: bool,
    disk: Disk,
}

impl Ownership {
    pub(crate) fn new(disk: &Disk, lock: DirLock) -> Ownership {
        Ownership { lock: Some(lock), is_suspended: false, disk: disk.clone() }
    }

    /// Returns whether the log may be suspended. That needs stable inode numbers, by which its files are recognized
    /// when they are reopened.
    pub(crate) fn can_suspend(&self) -> bool {
        self.is_suspended || self.disk.has_stable_inodes()
    }

    /// Closes the file descriptors of the lock and the directory. The directory stays locked.
    pub(crate) fn suspend(&mut self) {
        self.is_suspended = true;
        if let Some(lock) = &mut self.lock {
            lock.rest();
        }
        self.disk.rest();
    }

    /// Reopens the file descriptors of the lock and the directory. The log stays suspended until the caller has
    /// reopened its files too.
    ///
    /// # Errors
    /// Those of [`Ownership::ensure_owner`]. After [`Error::NoHandles`] the call can be repeated.
    pub(crate) fn resume(&mut self) -> Result<(), Error> {
        let resumed = self.lock.as_mut().ok_or(Error::Closed)?.wake();
        resumed.map_err(|lost| self.error_of(lost))?;
        Ok(self.disk.wake()?)
    }

    /// Does the slow part of [`Ownership::release`]. The directory stays locked.
    pub(crate) fn prepare_release(&mut self) {
        if let Some(lock) = &mut self.lock {
            lock.stop_watching();
        }
    }

    /// Unlocks the directory. Every later check fails.
    pub(crate) fn release(&mut self) {
        self.lock = None;
    }

    /// Checks that this writer still owns the log. Call it before a commit writes, which could otherwise corrupt
    /// another writer's data. Returns how thoroughly the caller must check its own files.
    ///
    /// # Errors
    /// [`Error::Replaced`] and [`Error::Locked`]: nothing may be written or acknowledged any more.
    pub(crate) fn ensure_owner(&self) -> Result<CheckLevel, Error> {
        let may_files_have_changed = self.check(DirLock::look)?;
        if !may_files_have_changed {
            return Ok(CheckLevel::Length);
        }
        // No record can be read without the parameters, so their file must still be complete.
        let path = Path::new(METADATA);
        let metadata_file =
            if_exists(self.disk.identify(path))?.filter(|file| file.len >= METADATA_BYTES as u64);
        metadata_file.map(|_| CheckLevel::Full).ok_or_else(|| replaced(&self.disk, path))
    }

    /// Repeats the ownership check after a write, if the last check is no longer recent, or if the mount may not
    /// enforce locks.
    ///
    /// # Errors
    /// Those of [`Ownership::ensure_owner`].
    pub(crate) fn ensure_still_owner(&self) -> Result<(), Error> {
        self.check(DirLock::look_ahead)
    }

    /// Watches the directory that is written from now on, so that the next check notices changes to its files.
    pub(crate) fn watch_dir(&self, dir: &Path) {
        if let Some(lock) = &self.lock {
            lock.follow(dir);
        }
    }

    /// Runs a check of the directory lock, and converts its failure.
    fn check<T>(&self, probe: impl Fn(&DirLock) -> Result<T, Lost>) -> Result<T, Error> {
        probe(self.lock.as_ref().ok_or(Error::Closed)?).map_err(|lost| self.error_of(lost).non_retryable())
    }

    fn error_of(&self, lost: Lost) -> Error {
        match lost {
            Lost::Moved => Error::Replaced { path: self.disk.root().to_owned() },
            Lost::Taken { pid } => Error::taken_over(pid, self.disk.root()),
            Lost::Io(error) => error.into(),
        }
    }
}

/// The file that the writer locks.
const LOCK: &str = "LOCK";

/// The file that marks a log as a follower.
const FOLLOWS: &str = "follows";

/// What a handover writes into the marker file and over the lock file, for an operator who finds them.
const HANDOVER_NOTICE: &[u8] = b"another machine has taken this log over: `loghold log replica` follows it\n";

/// Locks a log for its one writer.
pub(crate) fn lock(disk: &Disk) -> Result<DirLock, Error> {
    disk.lock_tree(Path::new(LOCK)).map_err(|error| match error {
        LockError::Held { pid } => Error::busy_log(pid, disk.root()),
        LockError::Io(error) => error.into(),
    })
}

pub(crate) fn is_follower(disk: &Disk) -> Result<bool, Error> {
    Ok(if_exists(disk.stat(Path::new(FOLLOWS)))?.is_some())
}

/// Demotes the log to a follower. The marker file is written first, because it keeps out the next writer. The current
/// writer is then fenced by overwriting the lock file: its next check no longer finds its own signature there.
pub(crate) fn hand_over(disk: &Disk) -> Result<(), Error> {
    disk.publish_file(Path::new(FOLLOWS), HANDOVER_NOTICE)?;
    match disk.lock(Path::new(LOCK)) {
        // There is no writer.
        Ok(lock) => drop(lock),
        Err(LockError::Held { .. }) => disk.edit_file(Path::new(LOCK))?.write_all_at(HANDOVER_NOTICE, 0)?,
        Err(LockError::Io(error)) => return Err(error.into()),
    }
    Ok(())
}

/// Reverts [`hand_over`]: removes the marker file durably, so that ordinary writers can open the log again.
pub(crate) fn take_back(disk: &Disk) -> Result<(), Error> {
    if_exists(disk.remove_file(Path::new(FOLLOWS)))?;
    Ok(disk.sync_dir(Path::new(""))?)
}
