//! Who may write to a log: the process that holds its lock, unless the log follows that of another machine.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use host::{DirLock, Disk, LockError, Lost, if_there};

use crate::error::Error;
use crate::parameters::{METADATA, METADATA_BYTES};
use crate::witness::{Scrutiny, replaced};

/// The lock of a log's directory. It ends with the log, even if there are still readers. After that, every check
/// succeeds.
#[derive(Clone, Debug)]
pub(crate) struct Ownership {
    lock: Weak<DirLock>,
    disk: Disk,
}

impl Ownership {
    pub(crate) fn new(disk: &Disk, lock: &Arc<DirLock>) -> Ownership {
        Ownership { lock: Arc::downgrade(lock), disk: disk.clone() }
    }

    /// Checks the log before a commit writes, which could damage the data of another writer. Returns how closely
    /// the caller has to check the files that it writes.
    ///
    /// # Errors
    /// [`Error::Replaced`] and [`Error::Locked`]: nothing may be written or acknowledged any more.
    pub(crate) fn expect(&self) -> Result<Scrutiny, Error> {
        if self.check(DirLock::look)? == Some(false) {
            return Ok(Scrutiny::Length);
        }
        // No record can be read without the parameters.
        let path = Path::new(METADATA);
        let there = if_there(self.disk.identify(path))?.filter(|there| there.len >= METADATA_BYTES as u64);
        there.map(|_| Scrutiny::Whole).ok_or_else(|| replaced(&self.disk, path))
    }

    /// Checks the log again after the write, if that has taken long, or if the mount may let other writers in.
    ///
    /// # Errors
    /// Those of [`Ownership::expect`].
    pub(crate) fn expect_still(&self) -> Result<(), Error> {
        self.check(DirLock::look_ahead).map(drop)
    }

    /// Sets the directory whose files are written from now on.
    pub(crate) fn follow(&self, dir: &Path) {
        if let Some(lock) = self.lock.upgrade() {
            lock.follow(dir);
        }
    }

    fn check<T>(&self, question: impl Fn(&DirLock) -> Result<T, Lost>) -> Result<Option<T>, Error> {
        let Some(lock) = self.lock.upgrade() else { return Ok(None) };
        question(&lock).map(Some).map_err(|lost| match lost {
            Lost::Moved => Error::Replaced { path: self.disk.root().to_owned() },
            Lost::Taken { pid } => Error::Locked { pid, path: self.disk.root().to_owned() },
            Lost::Io(error) => Error::from(error).unclean(),
        })
    }
}

/// The file that the writer locks.
const LOCK: &str = "LOCK";

/// The file that marks a log as a follower.
const FOLLOWS: &str = "follows";

const TEXT: &[u8] = b"another machine has taken this log over: `loghold log replica` follows it\n";

/// Locks a log for its one writer.
pub(crate) fn lock(disk: &Disk) -> Result<DirLock, Error> {
    disk.lock_tree(Path::new(LOCK)).map_err(|error| locked(error, disk.root().to_owned()))
}

/// Returns the error for a lock that could not be taken.
pub(crate) fn locked(error: LockError, path: PathBuf) -> Error {
    match error {
        LockError::Held { pid } => Error::Locked { pid, path },
        LockError::Io(error) => error.into(),
    }
}

pub(crate) fn is_follower(disk: &Disk) -> Result<bool, Error> {
    Ok(if_there(disk.stat(Path::new(FOLLOWS)))?.is_some())
}

/// Makes the log a follower. The file comes first, because it keeps out the next writer. The present writer
/// stops because its lock file is overwritten, and it checks its signature there.
pub(crate) fn hand_over(disk: &Disk) -> Result<(), Error> {
    disk.publish_file(Path::new(FOLLOWS), TEXT)?;
    match disk.lock(Path::new(LOCK)) {
        // There is no writer.
        Ok(lock) => drop(lock),
        Err(LockError::Held { .. }) => disk.edit_file(Path::new(LOCK))?.write_all_at(TEXT, 0)?,
        Err(LockError::Io(error)) => return Err(error.into()),
    }
    Ok(())
}

pub(crate) fn take_back(disk: &Disk) -> Result<(), Error> {
    if_there(disk.remove_file(Path::new(FOLLOWS)))?;
    Ok(disk.sync_dir(Path::new(""))?)
}
