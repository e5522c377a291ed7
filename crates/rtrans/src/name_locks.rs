//! The file locks that ensure that only one consumer of a log uses a name at a time, across processes. On most file
//! systems they keep no file descriptor open. Shutting down a log releases the locks of its consumers, even of those
//! that still exist, so that the names can be reused immediately.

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
    table: Mutex<LockTable>,
}

#[derive(Debug, Default)]
struct LockTable {
    locks: Vec<Weak<NameLock>>,
    /// The log was shut down, so no more locks are granted.
    is_closed: bool,
}

/// The lock of one name.
#[derive(Debug)]
pub(crate) struct NameLock {
    name: ConsumerName,
    /// `None` once released. The mutex stays locked while the consumer's files are written, so that no write comes
    /// after a release.
    lock: Mutex<Option<DirLock>>,
    /// The consumer was dropped, and the lock will be released as soon as its last position is written.
    is_releasing: Mutex<bool>,
    released: Condvar,
}

impl NameLocks {
    /// Locks a name. Waits if a dropped consumer of that name is still writing its last position. `similar_names` lists the
    /// existing consumers whose names may collide with this one, as on a case-insensitive file system.
    ///
    /// # Errors
    /// [`Error::Locked`] while a consumer has the name; [`Error::Closed`].
    pub(crate) fn take(
        &self,
        disk: &Disk,
        name: &ConsumerName,
        similar_names: &[ConsumerName],
    ) -> Result<Arc<NameLock>, Error> {
        for earlier_lock in self.all().iter().filter(|earlier_lock| earlier_lock.name == *name) {
            drop(
                earlier_lock
                    .released
                    .wait_while(locked(&earlier_lock.is_releasing), |is_releasing| *is_releasing),
            );
        }

        // The table stays locked until the new lock is in it, so that closing the log cannot miss that lock.
        let mut table = locked(&self.table);
        if table.is_closed {
            return Err(Error::Closed);
        }

        disk.ensure_dir(Path::new(LOCKS))?;
        let path = Path::new(LOCKS).join(name.as_str());
        // Where the file system ignores case, the first lock file decides which spelling of a name is accepted. A
        // restored backup has no lock files, so those of existing consumers are created first.
        disk.ensure_exact_name(&positions::path_of(name))?;
        for similar_name in similar_names {
            match disk.create_file(&Path::new(LOCKS).join(similar_name.as_str())) {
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
        // Closes the file descriptor, and keeps the lock.
        lock.rest();

        let lock = Arc::new(NameLock {
            name: name.clone(),
            lock: Mutex::new(Some(lock)),
            is_releasing: Mutex::new(false),
            released: Condvar::new(),
        });
        table.locks.retain(|lock| lock.strong_count() > 0);
        table.locks.push(Arc::downgrade(&lock));
        Ok(lock)
    }

    /// Releases all locks, and grants no more.
    pub(crate) fn close(&self) {
        locked(&self.table).is_closed = true;
        self.all().iter().for_each(|lock| lock.release());
    }

    pub(crate) fn is_closed(&self) -> bool {
        locked(&self.table).is_closed
    }

    fn all(&self) -> Vec<Arc<NameLock>> {
        locked(&self.table).locks.iter().filter_map(Weak::upgrade).collect()
    }
}

impl NameLock {
    /// Calls `write` while the lock cannot be released, or returns [`Error::Closed`] if it already was. `write` must
    /// not wait for a group commit: a failing commit releases this lock, and would deadlock.
    pub(crate) fn while_held<T>(&self, write: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let lock = locked(&self.lock);
        if lock.is_some() { write() } else { Err(Error::Closed) }
    }

    /// Makes the next consumer of the name wait for [`NameLock::release`], instead of being rejected.
    #[cfg(feature = "async")]
    pub(crate) fn begin_release(&self) {
        *locked(&self.is_releasing) = true;
    }

    pub(crate) fn release(&self) {
        *locked(&self.lock) = None;
        *locked(&self.is_releasing) = false;
        self.released.notify_all();
    }
}
