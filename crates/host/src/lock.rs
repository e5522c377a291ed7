//! `DirLock`: a lock that one process holds at a time. If the process dies, the operating system ends it.

use std::path::Path;
use std::{fmt, io};

use rustix::io::Errno;

/// The lock of a directory, from [`Disk::lock`](crate::Disk::lock). Dropping it unlocks.
#[derive(Debug)]
#[must_use = "the lock ends when this is dropped"]
pub struct DirLock {
    pub(crate) held: Box<dyn Held>,
}

/// A lock that is held, and ends when it is dropped. Only that of a whole tree has anything to look at.
pub(crate) trait Held: fmt::Debug + Send + Sync {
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
    /// Returns an error if the directory no longer belongs to this owner. Anything written there would be
    /// lost then, or would damage what others write. This is cheap enough to be called before each
    /// acknowledgement.
    ///
    /// Returns `true` if something may have happened to a file in the root, or in the directory of
    /// [`DirLock::follow`]: it lost its name, or was closed after writing. The caller then checks its files.
    /// Writes alone are not reported, because those of the owner look the same. If the lock file was deleted, it is created again.
    ///
    /// # Errors
    /// See [`Lost`]. The lock of [`Disk::lock`](crate::Disk::lock) checks nothing, and always returns `true`.
    pub fn look(&self) -> Result<bool, Lost> {
        self.held.look()
    }

    /// Checks the same before a write, for less. It does so only if the last check was some time ago, but
    /// each time on a mount that may not pass on locks, where others may have got in.
    ///
    /// # Errors
    /// Those of [`DirLock::look`].
    pub fn look_ahead(&self) -> Result<(), Lost> {
        self.held.look_ahead()
    }

    /// Sets the directory about which [`DirLock::look`] reports, instead of the previous one.
    pub fn follow(&self, dir: &Path) {
        self.held.follow(dir);
    }

    /// Ends the watches of the lock, which takes the system some milliseconds. Every later look is a complete one. The
    /// log needs this, so that its readers do not wait that long while the lock is dropped.
    pub fn stop_watching(&mut self) {
        self.held.stop_watching();
    }

    /// Gives up the file handles of the lock. The log needs this, so that a program can have more logs and consumers
    /// than handles. The file stays locked, because a map of it keeps it open. On a file system where that is not
    /// known to hold, such as overlayfs, one handle stays open instead.
    ///
    /// The directory of a tree does not, so another owner gets in if the file is deleted. Until
    /// [`DirLock::wake`], nothing may be written to the tree, and every look fails.
    ///
    /// The lock of a single file needs no waking. Dropping it waits,
    /// for a second at most, until programs that other threads are just starting have let go of the file.
    pub fn rest(&mut self) {
        self.held.rest();
    }

    /// Ends [`DirLock::rest`]. The next look reports that something may have happened, and no directory is followed.
    ///
    /// # Errors
    /// [`Lost::Taken`] also if another owner has come and gone. If there were no file handles, the lock still rests.
    pub fn wake(&mut self) -> Result<(), Lost> {
        self.held.wake()
    }
}

/// Why a directory no longer belongs to its owner.
#[derive(Debug, thiserror::Error)]
pub enum Lost {
    /// It was moved or removed, or another one has taken its place.
    #[error("the directory was moved away, removed or replaced")]
    Moved,
    /// Another process has locked it as well.
    #[error("{} has locked the directory too", name_of_owner(*pid))]
    Taken {
        /// See [`LockError::Held`].
        pid: Option<u32>,
    },
    /// It cannot be examined.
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

/// Returns how a message names the owner of a lock by its process id.
pub fn name_of_owner(pid: Option<u32>) -> String {
    pid.map_or_else(
        || "another process, perhaps in another container,".to_owned(),
        |pid| format!("process {pid}"),
    )
}
