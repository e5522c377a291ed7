//! `DirLock`: an exclusive lock on a directory. The kernel releases it if the process dies.

use std::path::Path;
use std::{fmt, io};

use rustix::io::Errno;

/// The lock of a directory, from [`Disk::lock`](crate::Disk::lock). Dropping it unlocks.
#[derive(Debug)]
#[must_use = "the lock ends when this is dropped"]
pub struct DirLock {
    pub(crate) held: Box<dyn HeldLock>,
}

/// The implementation of a [`DirLock`], which releases the lock on drop. Only a tree lock has ownership checks.
pub(crate) trait HeldLock: fmt::Debug + Send + Sync {
    fn look(&self) -> Result<bool, Lost> {
        Ok(true)
    }

    fn look_ahead(&self) -> Result<(), Lost> {
        Ok(())
    }

    fn follow(&self, _dir: &Path) {}

    fn stop_watching(&mut self) {}

    fn rest(&mut self) {}

    fn wake(&mut self) -> Result<(), Lost> {
        Ok(())
    }
}

impl DirLock {
    /// Checks that the caller still owns the directory. If it does not, its writes would be lost, or would corrupt
    /// another owner's. This is cheap enough to call before each acknowledgement.
    ///
    /// Returns `true` if a file in the root, or in the directory of [`DirLock::follow`], may have been renamed,
    /// deleted, or closed after a write. The caller must then check its files. Writes alone are not reported, because
    /// the owner's look the same. A deleted lock file is created again.
    ///
    /// # Errors
    /// See [`Lost`]. The lock of [`Disk::lock`](crate::Disk::lock) checks nothing, and always returns `true`.
    pub fn look(&self) -> Result<bool, Lost> {
        self.held.look()
    }

    /// A cheaper [`DirLock::look`], for use before a write. It skips the check if the last one was recent, except on
    /// a mount whose locks may not exclude other writers.
    ///
    /// # Errors
    /// Same as [`DirLock::look`].
    pub fn look_ahead(&self) -> Result<(), Lost> {
        self.held.look_ahead()
    }

    /// Selects the subdirectory whose changes [`DirLock::look`] reports. It replaces the previous one.
    pub fn follow(&self, dir: &Path) {
        self.held.follow(dir);
    }

    /// Removes the lock's inotify watches, which takes some milliseconds. Every later [`DirLock::look`] does a full
    /// check. The log calls this first, so that its readers do not wait that long while the lock is dropped.
    pub fn stop_watching(&mut self) {
        self.held.stop_watching();
    }

    /// Closes the lock's file descriptors, so that a program can have more idle logs and consumers than descriptors.
    /// The lock file stays locked, because a memory map keeps it open. On a file system where that is not known to
    /// work, such as overlayfs, one descriptor stays open instead.
    ///
    /// A tree's root directory is unlocked, so another owner can take over if the lock file is deleted. Until
    /// [`DirLock::wake`], nothing may be written to the tree, and [`DirLock::look`] fails.
    ///
    /// The lock of a single file needs no `wake`. Dropping it waits up to a second for child processes that other
    /// threads are just starting, which may still have the file open.
    pub fn rest(&mut self) {
        self.held.rest();
    }

    /// Reopens and relocks the tree after [`DirLock::rest`]. The next [`DirLock::look`] returns `true`, and no
    /// directory is followed.
    ///
    /// # Errors
    /// [`Lost::Taken`] also if another owner held the lock in between. If the process is out of file descriptors, the
    /// lock stays idle.
    pub fn wake(&mut self) -> Result<(), Lost> {
        self.held.wake()
    }
}

/// Why a directory no longer belongs to its owner.
#[derive(Debug, thiserror::Error)]
pub enum Lost {
    /// The directory was moved, removed or replaced.
    #[error("the directory was moved away, removed or replaced")]
    Moved,
    /// Another process has locked it as well.
    #[error("{} has locked the directory too", name_of_owner(*pid))]
    Taken {
        /// See [`LockError::Held`].
        pid: Option<u32>,
    },
    /// The ownership check itself failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<Errno> for Lost {
    fn from(errno: Errno) -> Lost {
        Lost::Io(errno.into())
    }
}

/// Why a lock could not be taken.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another owner holds it.
    #[error("{} holds the lock", name_of_owner(*pid))]
    Held {
        /// The owner's process id. `None` if it is not written yet, or if the owner is in another container
        /// or on another machine, where process ids mean other processes.
        pid: Option<u32>,
    },
    /// The lock file could not be opened, locked or written.
    #[error(transparent)]
    Io(io::Error),
}

/// Describes a lock's owner for an error message.
pub fn name_of_owner(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "another process, perhaps in another container,".to_owned(),
        |pid| format!("process {pid}"),
    )
}
