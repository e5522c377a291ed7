//! `Disk`: the handle to one directory tree. Its basic operations come first, and then those that are made of
//! them: creating directories durably, removing whole trees, and publishing files. Paths that leave the root are
//! refused. Every error contains the path, so that callers need not add it.

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustix::io::Errno;

use crate::file::{File, Identity};
use crate::lock::{DirLock, LockError};
use crate::media::{Media, Onto};
use crate::real::{ForeignOwner, Real, make_dir};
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
    pub(crate) media: Arc<dyn Media>,
}

/// One name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name, without its directory.
    pub name: OsString,
    /// What the name stands for.
    pub kind: Kind,
}

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// Anything else: a symbolic link, a pipe, a socket or a device. These are never opened.
    Other,
}

/// What is known about a path without opening it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// What the path stands for. A symbolic link is `Other`, whatever its target is.
    pub kind: Kind,
    /// The length of a file in bytes. It has no meaning for other kinds.
    pub len: u64,
    /// When it was last written, by the clock of its file system. A simulated disk has no such time.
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
    /// Opens the real disk at `root`. If the directory is missing, it is created (with mode 0700) with its
    /// missing parents, durably.
    ///
    /// If root creates something in another user's directory, now or later, it belongs to that user. If the
    /// directory passes on its group and lets the group write (setgid, as on volumes with an `fsGroup`), the
    /// group may also write to what is created.
    ///
    /// `root` itself may be reached through symbolic links, but nothing below it.
    pub fn open(root: &Path) -> io::Result<Disk> {
        let root = std::path::absolute(root)?;
        make_dir(&root, 0o700).map_err(|cause| failed("open the directory", &root, cause))?;
        Disk::open_existing(&root)
    }

    /// Opens the real disk at an existing `root`, for programs that only read. If the directory is missing,
    /// the error is `NotFound`, and nothing is created.
    pub fn open_existing(root: &Path) -> io::Result<Disk> {
        let root = std::path::absolute(root)?;
        let media = Real::open(&root).map_err(|cause| failed("open the directory", &root, cause))?;
        Ok(Disk::over(&root, Arc::new(media)))
    }

    pub(crate) fn over(root: &Path, media: Arc<dyn Media>) -> Disk {
        Disk { root: Arc::from(root), media }
    }

    /// Returns the absolute path of the root, to show it or to pass it to other programs.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates one directory. If it exists, the error is `AlreadyExists`. Its name is durable after
    /// [`Disk::sync_dir`] on its parent.
    pub fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.at("create the directory", path, |path| self.media.create_dir(path))
    }

    /// Creates one directory unless it exists. Returns true if it was missing.
    pub fn ensure_dir(&self, path: &Path) -> io::Result<bool> {
        match self.create_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
            created => created.map(|()| true),
        }
    }

    /// Returns the names in a directory, sorted.
    pub fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = self.at("list", path, |path| self.media.list(path))?;
        entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// Returns what a path stands for, and how long it is. If the last component is a symbolic link, the
    /// result is `Other`.
    pub fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.at("stat", path, |path| self.media.stat(path))
    }

    /// Returns which file has this name. The error is `NotFound` if there is none, or only behind a symbolic link.
    ///
    /// Unlike [`Disk::stat`], this needs no file handle, and does not slow down the next sync of the file.
    pub fn identify(&self, path: &Path) -> io::Result<Identity> {
        self.at("identify", path, |path| self.media.identify(path))
    }

    /// Returns the names in a directory, sorted, with what each stands for and how long it is, in one pass.
    /// If one of them is removed in the meantime, the error is `NotFound`.
    pub fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>> {
        let mut found = self.at("list", path, |path| self.media.measure(path))?;
        found.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Ok(found)
    }

    /// Opens an existing regular file for reading. Anything else is refused, and a pipe cannot block the
    /// caller.
    pub fn open_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("open", path, Open::Read)
    }

    /// Creates a file for reading and writing. If it exists, the error is `AlreadyExists`. Its name is
    /// durable after [`Disk::sync_dir`].
    pub fn create_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("create", path, Open::Create)
    }

    /// Opens an existing regular file for reading and writing.
    pub fn edit_file(&self, path: &Path) -> io::Result<File> {
        self.open_as("open for writing", path, Open::Edit)
    }

    /// Moves a file or a directory. It never replaces anything: if the target exists, the error is
    /// `AlreadyExists`.
    ///
    /// The move is atomic, and durable after [`Disk::sync_dir`] on both parents.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_onto("rename", from, to, Onto::Nothing)
    }

    /// Moves a file like [`Disk::rename`], even if other programs that hold no lock move files to the same
    /// name at the same moment. Only one of them succeeds.
    pub fn claim(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_onto("rename", from, to, Onto::NothingAtomic)
    }

    /// Moves a file to a name where another file may be, and replaces that file. Readers see the old file or
    /// the new one, and always one of them.
    pub fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.rename_onto("replace by renaming", from, to, Onto::File)
    }

    /// Exchanges two files or directories in one step. At each moment, and after a power cut, each of the two
    /// names belongs to one of them.
    ///
    /// It is durable after [`Disk::sync_dir`] on both parents. It fails without any change if the file system
    /// does not support it (NFS, SMB, some of FUSE), and for a directory from a container's image.
    pub fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        self.rename_onto("exchange", one, other, Onto::Exchange)
    }

    /// Removes a file, or a symbolic link itself. For a directory, the error is `IsADirectory`. Open handles
    /// still work.
    pub fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.at("remove the file", path, |path| self.media.remove_file(path))
    }

    /// Removes an empty directory. If it is not empty, the error is `DirectoryNotEmpty`.
    pub fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.at("remove the directory", path, |path| self.media.remove_dir(path))
    }

    /// Makes the names in a directory durable: everything that was created, moved in or out, or removed
    /// there.
    ///
    /// After an error it is not known what is durable, and trying again proves nothing, because the system
    /// marks what it failed to write as written. Treat the disk as failed until its state was read again. If
    /// the file system has no such call, nothing happens: see [`Disk::keeps_names`].
    pub fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.at("sync the directory", path, |path| self.media.sync_dir(path))
    }

    /// Returns true if [`Disk::sync_dir`] has any effect here. If it has none, a power cut may undo names
    /// that were synced, and lose their files.
    pub fn keeps_names(&self) -> io::Result<bool> {
        self.at("sync the directory", Path::new(""), |_| self.media.keeps_names())
    }

    /// Makes the whole file system of the root durable. This is slow, and includes the files of other
    /// programs.
    pub fn sync_all(&self) -> io::Result<()> {
        self.at("sync the file system of", Path::new(""), |_| self.media.sync_all())
    }

    /// Returns how much space is left.
    pub fn space(&self) -> io::Result<Space> {
        self.at("measure the space at", Path::new(""), |_| self.media.space())
    }

    /// Returns the type of the root's file system, such as `ext4` or `tmpfs`; `other` for an unknown one.
    pub fn file_system(&self) -> io::Result<&'static str> {
        self.at("ask for the file system of", Path::new(""), |_| self.media.file_system())
    }

    /// Returns true if the root's path still leads to this directory, which may have been moved, removed or
    /// replaced. Open handles continue to use the original directory.
    pub fn is_in_place(&self) -> io::Result<bool> {
        self.at("look for", Path::new(""), |_| self.media.is_in_place())
    }

    /// Gives up the file handle of the root, for all clones. The log needs this, so that a program can have more logs
    /// than handles.
    ///
    /// Until [`Disk::wake`], each call opens the root by its path. It fails if that leads to another directory, or to
    /// none.
    pub fn rest(&self) {
        self.media.rest();
    }

    /// Ends [`Disk::rest`].
    pub fn wake(&self) -> io::Result<()> {
        self.at("open the directory", Path::new(""), |_| self.media.wake())
    }

    /// Locks a directory through the file `name`, which is created if it is missing, and begins with the
    /// owner's process id.
    ///
    /// The lock belongs to the returned guard and ends with it, even if the process is killed. The file
    /// stays, but means nothing then. A second lock fails with [`LockError::Held`], even in the same process.
    /// Programs that this process starts do not inherit the lock, and do not delay its end. A bare fork
    /// inherits it: if this process is killed, the lock lasts until the fork has ended too.
    pub fn lock(&self, name: &Path) -> Result<DirLock, LockError> {
        self.lock_as(name, |path| self.media.lock(path))
    }

    /// Locks the whole tree, through a file in its root and through the root itself. If another process
    /// deletes the file, the tree is still locked.
    ///
    /// [`DirLock::look`] says later whether the tree still belongs to its owner. Otherwise this is like
    /// [`Disk::lock`].
    pub fn lock_tree(&self, name: &Path) -> Result<DirLock, LockError> {
        self.lock_as(name, |path| self.media.lock_tree(path))
    }

    fn lock_as(
        &self,
        name: &Path,
        lock: impl FnOnce(&Path) -> Result<DirLock, LockError>,
    ) -> Result<DirLock, LockError> {
        let path = inside(name).map_err(LockError::Io)?;
        lock(&path).map_err(|error| match error {
            LockError::Io(cause) => LockError::Io(failed("lock", &self.root.join(path), cause)),
            held @ LockError::Held { .. } => held,
        })
    }

    /// Begins to watch an existing file for writes by any process, without polling it.
    ///
    /// If the system has no watches, or none left, each wait lasts its whole time and reports nothing. In the
    /// simulation each wait ends at once and reports nothing. So check the file after each wait.
    pub fn watch(&self, path: &Path) -> io::Result<Watch> {
        let events = self.at("watch", path, |path| self.media.watch(path))?;
        Ok(Watch { path: self.root.join(path).into(), events })
    }

    fn open_as(&self, what: &'static str, path: &Path, how: Open) -> io::Result<File> {
        let content = self.at(what, path, |path| {
            if how == Open::Create {
                split(path)?;
            }
            self.media.open(path, how)
        })?;
        Ok(File { path: self.root.join(path).into(), content })
    }

    fn rename_onto(&self, what: &'static str, from: &Path, to: &Path, onto: Onto) -> io::Result<()> {
        let renamed = inside(from).and_then(|from| self.media.rename(&from, &inside(to)?, onto));
        renamed.map_err(|cause| {
            let place = format!("{} to {}", self.root.join(from).display(), self.root.join(to).display());
            failed_at(what, place, cause)
        })
    }

    /// Runs one operation on a checked path, and adds both to the error.
    fn at<T>(
        &self,
        what: &'static str,
        path: &Path,
        operation: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let clean = inside(path).map_err(|cause| failed(what, path, cause))?;
        operation(&clean).map_err(|cause| failed(what, &self.root.join(&clean), cause))
    }
}

/// Adds what was tried and where to an error. Its kind stays the same, and the original error becomes its
/// source.
pub(crate) fn failed(what: &'static str, path: &Path, cause: io::Error) -> io::Error {
    if cause.kind() == io::ErrorKind::StorageFull && lacks_inodes(path) {
        // The system's own message speaks of space, of which there may be plenty.
        let why = "No space left for another file: its file system has no free inodes (`df -i`)";
        return failed_at(what, path.display().to_string(), io::Error::new(cause.kind(), why));
    }
    failed_at(what, path.display().to_string(), cause)
}

/// Returns true if a file system can take no more files, however small they are.
fn lacks_inodes(path: &Path) -> bool {
    let there = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok());
    there.is_some_and(|stat| stat.f_files > 0 && stat.f_favail == 0)
}

/// Returns true if a call failed because the process or the system has no file handles left. Nothing was done
/// then.
///
/// The log needs this, because such a call may be repeated, unlike a sync that failed.
pub fn lacks_handles(error: &io::Error) -> bool {
    let codes = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    system_errors(error).filter_map(io::Error::raw_os_error).any(|code| codes.contains(&code))
}

/// Returns `None` instead of the error that a file or a directory is missing.
///
/// The log needs this, because many of its files are optional.
pub fn if_there<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}

/// Returns an error and the errors that caused it.
fn system_errors(error: &io::Error) -> impl Iterator<Item = &io::Error> {
    let first: &(dyn Error + 'static) = error;
    std::iter::successors(Some(first), |error| (**error).source()).filter_map(|error| error.downcast_ref())
}

/// Returns true if permission was denied because another user created something below the root of a disk. The
/// message names that user, and says how to get the permission back.
///
/// The program needs this, because the usual advice to run as the owner would be wrong.
pub fn is_of_stranger(error: &io::Error) -> bool {
    system_errors(error).filter_map(io::Error::get_ref).any(<dyn Error + Send + Sync>::is::<ForeignOwner>)
}

fn failed_at(what: &'static str, place: String, cause: io::Error) -> io::Error {
    io::Error::new(cause.kind(), Failed { what, place, cause })
}

#[derive(Debug, thiserror::Error)]
#[error("{what} {place}: {cause}")]
struct Failed {
    what: &'static str,
    place: String,
    #[source]
    cause: io::Error,
}

/// Returns the error for a path that exists but is neither a file nor a directory.
pub(crate) fn not_regular() -> io::Error {
    invalid("it is not a regular file")
}

/// Returns the path with its plain components only. The empty path is the root.
///
/// Absolute paths, `..` and zero bytes are `InvalidInput`, because none of them can name something inside the
/// root.
pub(crate) fn inside(path: &Path) -> io::Result<PathBuf> {
    let mut clean = PathBuf::with_capacity(path.as_os_str().len());
    for component in path.components() {
        match component {
            Component::Normal(name) if name.as_bytes().contains(&0) => {
                return Err(invalid("a name holds a zero byte"));
            }
            Component::Normal(name) => clean.push(name),
            Component::CurDir => {}
            Component::ParentDir => return Err(invalid("`..` would leave the root")),
            Component::RootDir | Component::Prefix(_) => {
                return Err(invalid("the path is not relative to the root"));
            }
        }
    }
    Ok(clean)
}

/// Returns the directory that contains an entry, and the entry's name. The root has neither and is
/// `InvalidInput`.
pub(crate) fn split(path: &Path) -> io::Result<(&Path, &OsStr)> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => Ok((parent, name)),
        _ => Err(invalid("the root itself cannot be made, moved or removed")),
    }
}

pub(crate) fn invalid(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

/// The largest depth of a tree that can be removed. The program's own trees are five deep, and a hostile one
/// must not exhaust the stack.
const TREE_DEPTH_MAX: usize = 64;

/// How many names are tried for an unpublished file. Each crash may leave one such file in a directory.
const UNPUBLISHED_MAX: u32 = 1024;

const UNPUBLISHED_PREFIX: &str = ".unpublished-";

type Rename = fn(&Disk, &Path, &Path) -> io::Result<()>;

/// Returns true if a file with this name was left by a crash during [`Disk::publish_file`], and was not
/// published.
///
/// The owner of the directory removes such files when it starts, while nothing is published.
pub fn is_unpublished(name: &OsStr) -> bool {
    name.as_bytes().starts_with(UNPUBLISHED_PREFIX.as_bytes())
}

impl Disk {
    /// Creates a directory with all its parents. Each one is durable before anything is created in it.
    ///
    /// Every parent on the way is synced, even if the directories exist, because another thread or a killed
    /// process may have created one without syncing it yet.
    pub fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let path = inside(path)?;
        let mut made = PathBuf::new();
        for component in path.components() {
            let parent = made.clone();
            made.push(component);
            match self.create_dir(&made) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Err(error) if self.stat(&made)?.kind != Kind::Dir => return Err(error),
                _ => self.sync_dir(&parent)?,
            }
        }
        Ok(())
    }

    /// Removes a path with everything below it, and follows no symbolic links. If the path is missing, the
    /// error is `NotFound`.
    ///
    /// It stops at the first error and may be repeated. If a tree is deeper than 64, the part below that is
    /// refused.
    pub fn remove_tree(&self, path: &Path) -> io::Result<()> {
        let path = inside(path)?;
        split(&path)?;
        self.remove(&path, self.stat(&path)?.kind, 0)
    }

    /// Writes a whole file durably. Readers, and a start after a crash, see the old bytes or the new ones.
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
        let path = inside(path)?;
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

    /// Replaces a file that has other names too by a copy, durably, so that it can be written without
    /// changing the others. Returns `false` if it has no other names.
    pub fn unshare(&self, path: &Path) -> io::Result<bool> {
        let shared = self.open_file(path)?;
        if !shared.has_other_names()? {
            return Ok(false);
        }
        self.publish_written(path, |file| shared.copy_to(file, u64::MAX).map(drop)).map(|()| true)
    }

    /// Moves a finished directory to its place durably. Either all of it is there, or nothing.
    ///
    /// The caller has synced every file in it, and every directory below it. The commit point is the rename.
    /// If the target exists, the error is `AlreadyExists`. After an error the whole directory is at one of
    /// the two places, and it is not known which one survives a crash.
    pub fn publish_dir(&self, staged: &Path, target: &Path) -> io::Result<()> {
        let (staged, target) = (inside(staged)?, inside(target)?);
        let ((from, _), (to, _)) = (split(&staged)?, split(&target)?);
        self.sync_dir(&staged)?;
        self.rename(&staged, &target)?;
        self.sync_dir(to)?;
        if from == to { Ok(()) } else { self.sync_dir(from) }
    }

    /// Takes a directory out of its place so that it can be removed. The rest is then at `aside`, where
    /// [`Disk::remove_tree`] can remove it at any time.
    ///
    /// Usually the whole directory is moved there in one step. One from a container's image cannot be moved
    /// (`CrossesDevices`), because it is on a lower layer of an overlay. Then a *file* at `aside` records
    /// this durably, and the directory is removed in its place. A program that finds both after a crash
    /// removes the directory first.
    pub fn take_away(&self, path: &Path, aside: &Path) -> io::Result<()> {
        match self.rename(path, aside) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
            moved => return moved,
        }
        drop(self.create_file(aside)?);
        self.sync_dir(split(&inside(aside)?)?.0)?;
        self.remove_tree(path)?;
        // The caller may remove the file next, and a crash after that must not leave half a directory.
        self.sync_dir(split(&inside(path)?)?.0)
    }

    /// Moves a directory like [`Disk::rename`], or file by file if it cannot be moved as a whole: see
    /// [`Disk::take_away`].
    ///
    /// File by file, an error or a crash leaves some files at each place.
    pub fn move_dir(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.move_below(from, to, 0)
    }

    /// Creates a new file next to the one to publish. No other caller can use its name, because creation is
    /// exclusive.
    fn create_unpublished(&self, parent: &Path) -> io::Result<(PathBuf, File)> {
        for number in 0..UNPUBLISHED_MAX {
            let path = parent.join(format!("{UNPUBLISHED_PREFIX}{number}"));
            match self.create_file(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                made => return made.map(|file| (path, file)),
            }
        }
        // `AlreadyExists` would mean that the published file is there.
        let cause = io::Error::other("too many unpublished files were left here");
        Err(failed("publish in", &self.root().join(parent), cause))
    }

    fn move_below(&self, from: &Path, to: &Path, depth: usize) -> io::Result<()> {
        match self.rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices && depth < TREE_DEPTH_MAX => {
                if self.stat(from)?.kind != Kind::Dir {
                    // Not even a file can be moved, so the two places are on different file systems.
                    return Err(error);
                }
            }
            moved => return moved,
        }
        self.create_dir(to)?;
        for entry in self.list(from)? {
            self.move_below(&from.join(&entry.name), &to.join(&entry.name), depth.saturating_add(1))?;
        }
        self.remove_dir(from)
    }

    fn remove(&self, path: &Path, kind: Kind, depth: usize) -> io::Result<()> {
        if kind != Kind::Dir {
            return self.remove_file(path);
        }
        if depth >= TREE_DEPTH_MAX {
            return Err(failed("remove", &self.root().join(path), invalid("the tree is too deep")));
        }
        for entry in self.list(path)? {
            self.remove(&path.join(entry.name), entry.kind, depth.saturating_add(1))?;
        }
        self.remove_dir(path)
    }
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Open {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Edit,
    /// A file that does not exist yet, for reading and writing.
    Create,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_inside_keeps_its_plain_components_only() {
        for (given, clean) in
            [("a/b", "a/b"), ("./a//b/.", "a/b"), ("a/", "a"), ("", ""), (".", ""), ("...", "...")]
        {
            assert_eq!(inside(Path::new(given)).unwrap(), Path::new(clean), "{given:?}");
        }
    }

    #[test]
    fn a_path_that_may_leave_the_root_is_refused() {
        for given in ["..", "a/../b", "a/..", "/", "/a", "a\0b"] {
            assert_eq!(
                inside(Path::new(given)).unwrap_err().kind(),
                io::ErrorKind::InvalidInput,
                "{given:?}"
            );
        }
    }
}
