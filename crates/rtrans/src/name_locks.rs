//! The locks by which a consumer has its name for itself. Most keep no file handle. The end of a log ends those of
//! its consumers, even if they still exist, so that their names can be used again at once.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, Weak};

use host::{DirLock, Disk, LockError, locked};

use crate::consumer_name::ConsumerName;
use crate::error::Error;
use crate::positions;

/// The directory with the locks.
const LOCKS: &str = "transid.lock";

/// The locks that were taken through one reader and its clones.
#[derive(Debug, Default)]
pub(crate) struct NameLocks {
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    locks: Vec<Weak<NameLock>>,
    /// The log has ended, so no more locks are given out.
    is_closed: bool,
}

/// The lock of one name.
#[derive(Debug)]
pub(crate) struct NameLock {
    name: ConsumerName,
    /// The mutex stays locked while the consumer's files are written, so that no write comes after a release.
    lock: Mutex<Option<DirLock>>,
    /// The consumer was dropped, and the lock ends as soon as its last position is written.
    is_leaving: Mutex<bool>,
    released: Condvar,
}

impl NameLocks {
    /// Locks a name. If its last consumer is still leaving, this waits for it. `similar` has the existing consumers
    /// whose names a file system may take for this one.
    ///
    /// # Errors
    /// [`Error::Locked`] while a consumer has the name; [`Error::Closed`].
    pub(crate) fn take(
        &self,
        disk: &Disk,
        name: &ConsumerName,
        similar: &[ConsumerName],
    ) -> Result<Arc<NameLock>, Error> {
        for earlier in self.all().iter().filter(|earlier| earlier.name == *name) {
            drop(earlier.released.wait_while(locked(&earlier.is_leaving), |is_leaving| *is_leaving));
        }
        // This is held until the lock is in the list, so that closing the log cannot miss it.
        let mut taken = locked(&self.taken);
        if taken.is_closed {
            return Err(Error::Closed);
        }
        disk.ensure_dir(Path::new(LOCKS))?;
        let path = Path::new(LOCKS).join(name.as_str());
        // The first lock file decides which spelling is accepted. A backup has none, so existing consumers get theirs first.
        disk.ensure_exact_name(&positions::path_of(name))?;
        for other in similar {
            match disk.create_file(&Path::new(LOCKS).join(other.as_str())) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
                _ => {}
            }
        }
        disk.ensure_exact_name(&path)?;
        let mut lock = disk.lock(&path).map_err(|error| match error {
            LockError::Held { pid } => Error::busy_consumer(pid, &disk.root().join(positions::path_of(name))),
            LockError::Io(error) => error.into(),
        })?;
        // The file system may have created the file under another spelling.
        disk.ensure_exact_name(&path)?;
        lock.rest();
        let lock = Arc::new(NameLock {
            name: name.clone(),
            lock: Mutex::new(Some(lock)),
            is_leaving: Mutex::new(false),
            released: Condvar::new(),
        });
        taken.locks.retain(|lock| lock.strong_count() > 0);
        taken.locks.push(Arc::downgrade(&lock));
        Ok(lock)
    }

    /// Ends all locks, and gives out no more.
    pub(crate) fn close(&self) {
        locked(&self.taken).is_closed = true;
        self.all().iter().for_each(|lock| lock.release());
    }

    pub(crate) fn is_closed(&self) -> bool {
        locked(&self.taken).is_closed
    }

    fn all(&self) -> Vec<Arc<NameLock>> {
        locked(&self.taken).locks.iter().filter_map(Weak::upgrade).collect()
    }
}

impl NameLock {
    /// Calls `write` unless the lock has ended, and keeps the lock meanwhile. It must not wait for a group commit,
    /// because one that fails ends this lock.
    pub(crate) fn while_held<T>(&self, write: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let lock = locked(&self.lock);
        if lock.is_some() { write() } else { Err(Error::Closed) }
    }

    /// Makes the next consumer of the name wait for [`NameLock::release`], instead of being refused.
    #[cfg(feature = "async")]
    pub(crate) fn begin_to_leave(&self) {
        *locked(&self.is_leaving) = true;
    }

    pub(crate) fn release(&self) {
        *locked(&self.lock) = None;
        *locked(&self.is_leaving) = false;
        self.released.notify_all();
    }
}
