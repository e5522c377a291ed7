//! The traits that the real and the simulated disk implement. They have no compound operations: those are written
//! once for both, in `publish` and `tree`.

use std::ffi::OsString;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use crate::blocks::Blocks;
use crate::disk::{Entry, OpenMode, Space, Stat};
use crate::file::Identity;
use crate::lock::{DirLock, LockError};
use crate::mapped::Mapped;
use crate::watch::Events;

/// The implementation of a [`Disk`](crate::Disk). All paths have passed `paths::checked_relative`: they are relative,
/// have only plain components, and the empty one is the root.
pub(crate) trait DiskBackend: fmt::Debug + Send + Sync {
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>>;
    fn stat(&self, path: &Path) -> io::Result<Stat>;
    /// Returns a file's inode and length, without opening it.
    fn identify(&self, path: &Path) -> io::Result<Identity>;
    /// Lists a directory, with the result of [`DiskBackend::stat`] for each name.
    fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>>;
    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn FileBackend>>;
    fn rename(&self, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns true if [`DiskBackend::sync_dir`] has any effect.
    fn keeps_names(&self) -> io::Result<bool>;
    /// Returns false, and does nothing, if no single call is known to make the whole file system durable.
    fn sync_file_system(&self) -> io::Result<bool>;
    /// Returns the name of the entry that a path leads to, if it is spelled differently from the last component.
    fn other_spelling(&self, _path: &Path) -> io::Result<Option<OsString>> {
        Ok(None)
    }
    fn has_stable_inodes(&self) -> bool {
        true
    }
    fn space(&self) -> io::Result<Space>;
    fn file_system(&self) -> io::Result<&'static str>;
    /// Returns true if the root's path still leads to it.
    fn is_in_place(&self) -> io::Result<bool>;
    fn lock(&self, path: &Path) -> Result<DirLock, LockError>;
    /// Locks the root directory as well as the lock file in it.
    fn lock_tree(&self, path: &Path) -> Result<DirLock, LockError>;
    fn watch(&self, path: &Path) -> io::Result<Events>;
    /// Closes the handle of the root, if there is one.
    fn rest(&self) {}
    /// Opens that handle again.
    fn wake(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The implementation of an open [`File`](crate::File).
pub(crate) trait FileBackend: fmt::Debug + Send + Sync {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Reads bytes that are in the page cache. The error is `WouldBlock` if none are, or if this is not
    /// known.
    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Reads with direct I/O, if possible.
    fn read_direct(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Writes whole blocks with direct I/O, if possible, and partial blocks through the page cache.
    fn write_blocks(&self, blocks: &Blocks) -> io::Result<()>;
    /// Like `write_blocks`, for bytes that a failed sync may have left only in the page cache.
    fn rewrite_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    fn set_len(&self, len: u64) -> io::Result<()>;
    fn preallocate(&self, len: u64) -> io::Result<()>;
    /// Disables copy-on-write for the file.
    fn overwrite_in_place(&self);
    fn sync(&self) -> io::Result<()>;
    /// Starts the writeback that [`FileBackend::sync`] will wait for.
    fn begin_sync(&self) -> io::Result<()>;
    fn evict(&self) -> io::Result<bool>;
    /// Returns the number of hard links.
    fn link_count(&self) -> io::Result<u64>;
    fn identify(&self) -> io::Result<Identity>;
    fn attend(&self) -> io::Result<()>;
    fn leave(&self);
    fn is_attended(&self) -> bool;
    /// Returns the descriptor, unless the file is simulated.
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    /// Memory-maps the first `len` bytes. Returns `None` if the caller should use ordinary reads instead.
    fn map(&self, len: u64) -> io::Result<Option<Mapped>>;
}

/// What a rename does if the target exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RenameMode {
    /// It fails.
    NoReplace,
    /// It fails, even if processes without a lock rename files to the same name concurrently.
    NoReplaceAtomic,
    /// A file replaces a file.
    Replace,
    /// Source and target are swapped.
    Exchange,
}
