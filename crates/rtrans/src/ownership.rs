//! Who may write to a log: the process that holds its lock, unless the log follows that of another machine.

use std::path::Path;

use host::{DirLock, Disk, LockError, Lost, if_there};

use crate::error::Error;
use crate::parameters::{METADATA, METADATA_BYTES};
use crate::witness::{Scrutiny, replaced};

/// The lock of a log's directory. It ends with [`Ownership::release`], or when this is dropped.
#[derive(Debug)]
pub(crate) struct Ownership {
    lock: Option<DirLock>,
    /// The writer may have none of its files open, and has written nothing that is not durable.
    pub(crate) is_resting: bool,
    disk: Disk,
}

impl Ownership {
    pub(crate) fn new(disk: &Disk, lock: DirLock) -> Ownership {
        Ownership { lock: Some(lock), is_resting: false, disk: disk.clone() }
    }

    /// Returns whether the log's files can be recognized again after they were closed.
    pub(crate) fn can_rest(&self) -> bool {
        self.is_resting || self.disk.has_stable_inodes()
    }

    /// Gives up the handles of the lock and of the directory. The directory stays locked.
    pub(crate) fn rest(&mut self) {
        self.is_resting = true;
        self.lock.iter_mut().for_each(DirLock::rest);
        self.disk.rest();
    }

    /// Takes those handles again. The log still counts as resting, until its files are open too.
    ///
    /// # Errors
    /// Those of [`Ownership::expect`]. After [`Error::NoHandles`] the call can be repeated.
    pub(crate) fn wake(&mut self) -> Result<(), Error> {
        let woken = self.lock.as_mut().ok_or(Error::Closed)?.wake();
        woken.map_err(|lost| self.error_of(lost))?;
        Ok(self.disk.wake()?)
    }

    /// Does the slow part of [`Ownership::release`]. The directory stays locked.
    pub(crate) fn prepare_release(&mut self) {
        self.lock.iter_mut().for_each(DirLock::stop_watching);
    }

    /// Unlocks the directory. Every later check fails.
    pub(crate) fn release(&mut self) {
        self.lock = None;
    }

    /// Checks the log before a commit writes, which could damage the data of another writer. Returns how closely
    /// the caller has to check the files that it writes.
    ///
    /// # Errors
    /// [`Error::Replaced`] and [`Error::Locked`]: nothing may be written or acknowledged any more.
    pub(crate) fn expect(&self) -> Result<Scrutiny, Error> {
        if !self.check(DirLock::look)? {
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
        self.check(DirLock::look_ahead)
    }

    /// Sets the directory whose files are written from now on.
    pub(crate) fn follow(&self, dir: &Path) {
        if let Some(lock) = &self.lock {
            lock.follow(dir);
        }
    }

    fn check<T>(&self, question: impl Fn(&DirLock) -> Result<T, Lost>) -> Result<T, Error> {
        question(self.lock.as_ref().ok_or(Error::Closed)?).map_err(|lost| self.error_of(lost).unclean())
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

const TEXT: &[u8] = b"another machine has taken this log over: `loghold log replica` follows it\n";

/// Locks a log for its one writer.
pub(crate) fn lock(disk: &Disk) -> Result<DirLock, Error> {
    disk.lock_tree(Path::new(LOCK)).map_err(|error| match error {
        LockError::Held { pid } => Error::busy_log(pid, disk.root()),
        LockError::Io(error) => error.into(),
    })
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
