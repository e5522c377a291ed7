//! `Disk`: the handle to one directory tree, with its basic operations. Compound operations are in `publish` and
//! `tree`. Every error contains the path, so that callers need not add it.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use crate::backend::{DiskBackend, RenameMode};
use crate::errors::{NameCollision, failed, failed_at};
use crate::file::{File, Identity};
use crate::lock::{DirLock, LockError};
use crate::paths::{checked_relative, split};
use crate::watch::Watch;

/// A directory tree, real or simulated. Cloning is cheap, and all clones are the same disk.
///
/// Paths are relative to the root. An absolute path, or one with `..`, is `InvalidInput`. On the real disk,
/// so is a path with a symbolic link anywhere below the root, because links are never followed. The empty
/// path is the root.
///
/// Nothing is durable until it is synced: a file's bytes by [`File::sync`], and its name by
/// [`Disk::sync_dir`] on its directory. [`Disk::publish_file`] and [`Disk::publish_dir`] do all of it in the
/// right order.
#[derive(Clone, Debug)]
pub struct Disk {
    root: Arc<Path>,
    pub(crate) backend: Arc<dyn DiskBackend>,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name, without its directory.
    pub name: OsString,
    /// The file type.
    pub kind: Kind,
}

/// The file type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// Anything else: a symbolic link, a pipe, a socket or a device. These are never opened.
    Other,
}

/// The metadata of a path, as from `lstat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// The file type. A symbolic link is `Other`, whatever its target is.
    pub kind: Kind,
    /// The length of a file in bytes. It has no meaning for other kinds.
    pub len: u64,
    /// The modification time, by the file system's clock. `None` on a simulated disk.
    pub modified: Option<SystemTime>,
}

/// The space on the file system that contains the root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Bytes that a program without privileges can still use; `u64::MAX` if the file system does not say.
    pub free: u64,
    /// The total size in bytes.
    pub total: u64,
}

impl Disk {
    pub(crate) fn over(root: &Path, backend: Arc<dyn DiskBackend>) -> Disk {
        Disk { root: Arc::from(root), backend }
    }

    /// Returns the absolute path of the root, to show it or to pass it to other programs.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates one directory. If it exists, the error is `AlreadyExists`. Its name is durable after
    /// [`Disk::sync_dir`] on its parent.
    pub fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.at("create the directory", path, |path| self.backend.create_dir(path))
    }

    /// Creates one directory unless it exists. Returns true if it was missing.
    pub fn ensure_dir(&self, path: &Path) -> io::Result<bool> {
        match self.create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Returns the entries of a directory, sorted by name.
    pub fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = self.at("list", path, |path| self.backend.list(path))?;
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// Returns the metadata of a path. If the last component is a symbolic link, its kind is `Other`.
    pub fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.at("stat", path, |path| self.backend.stat(path))
    }

    /// Returns the inode and length of a regular file. The error is `NotFound` if there is none, or if the path
    /// contains a symbolic link.
    ///
    /// Unlike [`Disk::stat`], this needs no file handle, and does not slow down the next sync of the file.
    pub fn identify(&self, path: &Path) -> io::Result<Identity> {
        self.at("identify", path, |path| self.backend.identify(path))
    }

    /// Returns the names in a directory with their metadata, sorted, in one pass. If an entry is removed meanwhile,
    /// the error is `NotFound`.
    pub fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>> {
        let mut found = self.at("list", path, |path| self.backend.measure(path))?;
        found.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Ok(found)
    }

    /// Opens an existing regular file for reading. Other file types are rejected, and a pipe cannot block the caller.
    pub fn open_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("open", path, OpenMode::Read)
    }

    /// Creates a file for reading and writing. If it exists, the error is `AlreadyExists`. Its name is
    /// durable after [`Disk::sync_dir`].
    pub fn create_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("create", path, OpenMode::Create)
    }

    /// Opens an existing regular file for reading and writing.
    pub fn edit_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("open for writing", path, OpenMode::Edit)
    }

    /// Moves a file or a directory. It never replaces anything: if the target exists, the error is
    /// `AlreadyExists`.
    ///
    /// The move is atomic, and durable after [`Disk::sync_dir`] on both parents.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_with("rename", from, to, RenameMode::NoReplace)
    }

    /// Like [`Disk::rename`], but safe without a lock: if several processes rename files to the same name
    /// concurrently, only one succeeds. On a file system without hard links, that holds only among the processes of
    /// one machine.
    pub fn claim(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_with("rename", from, to, RenameMode::NoReplaceAtomic)
    }

    /// Renames a file, and atomically replaces the target if it exists. Readers always see either the old file or the
    /// new one.
    pub fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_with("replace by renaming", from, to, RenameMode::Replace)
    }

    /// Swaps two files or directories atomically (`RENAME_EXCHANGE`). Both names exist at all times, even after a
    /// power cut.
    ///
    /// It is durable after [`Disk::sync_dir`] on both parents. It fails without any change if the file system
    /// is not known to support it (NFS, SMB, FUSE), and for a directory from a container's image.
    pub fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        self.rename_with("exchange", one, other, RenameMode::Exchange)
    }

    /// Removes a file, or a symbolic link itself. For a directory, the error is `IsADirectory`. Open handles
    /// still work.
    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.at("remove the file", path, |path| self.backend.remove_file(path))
    }

    /// Removes an empty directory. If it is not empty, the error is `DirectoryNotEmpty`.
    pub fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.at("remove the directory", path, |path| self.backend.remove_dir(path))
    }

    /// Fsyncs a directory, which makes its entries durable: everything that was created, renamed or removed in it.
    ///
    /// After an error it is unknown what is durable, and a retry proves nothing, because the kernel marks the pages
    /// that it failed to write as clean. Treat the disk as failed until its state has been read again. On a file
    /// system that cannot sync directories, this does nothing: see [`Disk::keeps_names`].
    pub fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.at("sync the directory", path, |path| self.backend.sync_dir(path))
    }

    /// Returns true if the file system supports [`Disk::sync_dir`]. If it does not, a power cut may undo synced
    /// directory entries, and lose their files.
    pub fn keeps_names(&self) -> io::Result<bool> {
        self.at("sync the directory", Path::new(""), |_| self.backend.keeps_names())
    }

    /// Makes everything below the root durable. This is slow, and may include the files of other programs.
    pub fn sync_all(&self) -> io::Result<()> {
        if self.try_sync_all()? { Ok(()) } else { self.sync_tree(Path::new("")) }
    }

    /// Syncs the whole file system with `syncfs`. Returns false, and syncs nothing, unless that call is known to be
    /// reliable on this kernel and file system. The caller must then sync its files one by one.
    pub fn try_sync_all(&self) -> io::Result<bool> {
        self.at("sync the file system of", Path::new(""), |_| self.backend.sync_file_system())
    }

    /// Fails with `InvalidInput` if the file system resolves this name to a file with another spelling, as a
    /// case-insensitive one does: see [`may_collide`](crate::may_collide). Call it before using a file that a user
    /// has named.
    pub fn ensure_exact_name(&self, path: &Path) -> io::Result<()> {
        self.at("use", path, |path| {
            let Some(other) = self.backend.other_spelling(path)? else { return Ok(()) };
            Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                NameCollision { existing: other.display().to_string() },
            ))
        })
    }

    /// Returns how much space is left.
    pub fn space(&self) -> io::Result<Space> {
        self.at("measure the space at", Path::new(""), |_| self.backend.space())
    }

    /// Returns the type of the root's file system, such as `ext4` or `tmpfs`; `other` for an unknown one.
    pub fn file_system(&self) -> io::Result<&'static str> {
        self.at("identify the file system of", Path::new(""), |_| self.backend.file_system())
    }

    /// Returns true if the root's path still leads to this directory, which may have been moved, removed or
    /// replaced. Open handles continue to use the original directory.
    pub fn is_in_place(&self) -> io::Result<bool> {
        self.at("look for", Path::new(""), |_| self.backend.is_in_place())
    }

    /// Returns whether a file keeps its [`Identity`] while nobody has it open.
    pub fn has_stable_inodes(&self) -> bool {
        self.backend.has_stable_inodes()
    }

    /// Closes the root's file descriptor, for all clones, so that a program can have more idle logs than descriptors.
    ///
    /// Until [`Disk::wake`], each call reopens the root by its path, and fails if the root has been moved, removed or
    /// replaced.
    pub fn rest(&self) {
        self.backend.rest();
    }

    /// Reopens the root's file descriptor after [`Disk::rest`].
    pub fn wake(&self) -> io::Result<()> {
        self.at("open the directory", Path::new(""), |_| self.backend.wake())
    }

    /// Locks a directory with `flock` on the file `name`. The file is created if it is missing, and begins with the
    /// owner's process id.
    ///
    /// The lock is released when the returned guard is dropped or the process dies. The file stays, but then has no
    /// meaning. A second lock fails with [`LockError::Held`], even in the same process. Programs that this process
    /// executes do not inherit the lock, and do not delay its release. A fork without `exec` inherits it: if this
    /// process is killed, the lock lasts until the fork exits.
    pub fn lock(&self, name: &Path) -> Result<DirLock, LockError> {
        self.lock_as(name, |path| self.backend.lock(path))
    }

    /// Locks the whole tree, through a file in its root and through the root itself. If another process
    /// deletes the file, the tree is still locked.
    ///
    /// [`DirLock::look`] checks later whether the caller still owns the tree. Otherwise this is like [`Disk::lock`].
    pub fn lock_tree(&self, name: &Path) -> Result<DirLock, LockError> {
        self.lock_as(name, |path| self.backend.lock_tree(path))
    }

    fn lock_as(
        &self,
        name: &Path,
        lock: impl FnOnce(&Path) -> Result<DirLock, LockError>,
    ) -> Result<DirLock, LockError> {
        let path = checked_relative(name).map_err(LockError::Io)?;
        lock(&path).map_err(|error| match error {
            LockError::Io(cause) => LockError::Io(failed("lock", &self.root.join(path), cause)),
            held @ LockError::Held { .. } => held,
        })
    }

    /// Begins to watch an existing file for writes by any process, without polling it.
    ///
    /// If inotify is unavailable or its limit is reached, each wait runs to its timeout and reports nothing. In the
    /// simulation, each wait returns at once and reports nothing. So check the file after every wait.
    pub fn watch(&self, path: &Path) -> io::Result<Watch> {
        let events = self.at("watch", path, |path| self.backend.watch(path))?;
        Ok(Watch { path: self.root.join(path).into(), events })
    }

    fn open_as(&self, what: &'static str, path: &Path, how: OpenMode) -> io::Result<File> {
        let backend = self.at(what, path, |path| {
            if how == OpenMode::Create {
                split(path)?;
            }
            self.backend.open(path, how)
        })?;
        Ok(File { path: self.root.join(path).into(), backend })
    }

    fn rename_with(&self, what: &'static str, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()> {
        let renamed =
            checked_relative(from).and_then(|from| self.backend.rename(&from, &checked_relative(to)?, mode));
        renamed.map_err(|cause| {
            let place = format!("{} to {}", self.root.join(from).display(), self.root.join(to).display());
            failed_at(what, place, cause)
        })
    }

    /// Validates a path and runs an operation on it. Adds `what` and the path to an error.
    fn at<T>(
        &self,
        what: &'static str,
        path: &Path,
        operation: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let clean = checked_relative(path).map_err(|cause| failed(what, path, cause))?;
        operation(&clean).map_err(|cause| failed(what, &self.root.join(&clean), cause))
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Edit,
    /// A file that does not exist yet, for reading and writing.
    Create,
}
