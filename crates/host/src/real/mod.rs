//! The real disk: system calls below one open root directory. No symbolic link is followed. New files belong to the
//! directory's owner, even if root creates them, and are group-writable if the directory is shared.

mod attendance;
mod beneath;
mod file;
mod file_owner;
mod file_system;
mod identity;
mod lock;
mod rename;
mod retry;

use std::ffi::{CStr, OsStr, OsString};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, RenameFlags, fstat, fstatvfs, mkdirat, open, openat, renameat,
    renameat_with, statat, unlinkat,
};
use rustix::io::{Errno, retry_on_intr};

use crate::backend::{DiskBackend, FileBackend, RenameMode};
use crate::disk::{Disk, Entry, Kind, OpenMode, Space, Stat};
use crate::errors::{failed, not_regular};
use crate::file::Identity;
use crate::lock::{DirLock, LockError};
use crate::paths::{is_deleted_open_file, may_collide, split};
use crate::platform::{file_calls, if_supported};
use crate::real::beneath::Beneath;
use crate::real::file::{RealFile, regular};
use crate::real::file_owner::{FileOwner, ForeignOwner};
use crate::real::file_system::{Capability, supports};
use crate::real::lock::{FileLock, RealLock, RootLock, TreeLock};
use crate::real::rename::{NameAt, rename_noreplace};
use crate::real::retry::retry_for;
use crate::watch::Events;

use file::{inode_of, leads_to};
pub use file_owner::is_foreign_owner;

/// The permissions of new directories and files. The process's umask reduces them, and the root is closed to
/// others in any case.
const DIR_MODE: Mode = Mode::from_raw_mode(0o777);
pub(crate) const FILE_MODE: Mode = Mode::from_raw_mode(0o666);

const READ_DIR: OFlags = OFlags::DIRECTORY;
pub(crate) const ROOT_FLAGS: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// How long the removal of a directory waits for its deleted files to be closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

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
        create_dir_durably(&root, 0o700).map_err(|cause| failed("open the directory", &root, cause))?;
        Disk::open_existing(&root)
    }

    /// Opens the real disk at an existing `root`, for programs that only read. If the directory is missing,
    /// the error is `NotFound`, and nothing is created.
    pub fn open_existing(root: &Path) -> io::Result<Disk> {
        let root = std::path::absolute(root)?;
        let backend = RealDisk::open(&root).map_err(|cause| failed("open the directory", &root, cause))?;
        Ok(Disk::over(&root, Arc::new(backend)))
    }
}

#[derive(Debug)]
pub(crate) struct RealDisk {
    root: PathBuf,
    beneath: Beneath,
    file_owner: FileOwner,
    /// Whether directories can be read without a change of their access times. Only their owner may do so.
    keeps_access_times: AtomicBool,
}

impl RealDisk {
    pub(crate) fn open(root: &Path) -> io::Result<RealDisk> {
        let beneath = Beneath::open(root)?;
        let file_owner = FileOwner::of(beneath.root()?)?;
        Ok(RealDisk { root: root.to_owned(), beneath, file_owner, keeps_access_times: AtomicBool::new(true) })
    }

    fn open_at(&self, path: &Path, flags: OFlags, mode: Mode) -> io::Result<OwnedFd> {
        // Without NONBLOCK, opening a pipe would wait for its other end.
        let opened = self.beneath.open_at(path, flags | OFlags::NONBLOCK | OFlags::NOCTTY, mode);
        let opened = opened.map_err(|error| self.explain(path, error))?;
        if flags.contains(OFlags::EXCL) {
            self.file_owner.apply_to(&opened);
        }
        Ok(opened)
    }

    /// Adds a hint to a permission error if another user owns the path or its nearest accessible ancestor.
    fn explain(&self, path: &Path, error: io::Error) -> io::Error {
        if error.kind() != ErrorKind::PermissionDenied {
            return error;
        }
        let found = path.ancestors().find_map(|path| {
            let (parent, name) = self.beneath.parent(path).ok()?;
            statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW).ok()
        });
        let foreign = found.and_then(|stat| ForeignOwner::find(stat.st_uid, self.file_owner, &self.root));
        foreign.map_or(error, |foreign| io::Error::new(ErrorKind::PermissionDenied, foreign))
    }
}

impl DiskBackend for RealDisk {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        let created = retry_on_intr(|| mkdirat(&parent, name, DIR_MODE));
        created.map_err(|errno| self.explain(path, errno.into()))?;
        if !self.file_owner.is_noop() {
            self.file_owner.apply_to(self.beneath.open_at(path, READ_DIR, Mode::empty())?);
        }
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.map_entries(path, |fd, name, file_type| {
            let kind = match file_type {
                FileType::Unknown => match statat(fd, name, AtFlags::SYMLINK_NOFOLLOW) {
                    // It was removed after it was listed.
                    Err(Errno::NOENT) => return Ok(None),
                    stat => stat_of(&stat?).kind,
                },
                known => kind_of(known),
            };
            Ok(Some(Entry { name: OsStr::from_bytes(name.to_bytes()).to_owned(), kind }))
        })
    }

    fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>> {
        self.map_entries(path, |fd, name, _| {
            let stat = retry_on_intr(|| statat(fd, name, AtFlags::SYMLINK_NOFOLLOW))?;
            Ok(Some((OsStr::from_bytes(name.to_bytes()).to_owned(), stat_of(&stat))))
        })
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let stat = if path.as_os_str().is_empty() {
            fstat(self.beneath.root()?)?
        } else {
            let (parent, name) = self.beneath.parent(path)?;
            retry_on_intr(|| statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW))?
        };
        Ok(stat_of(&stat))
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn FileBackend>> {
        let (access, mode) = match how {
            OpenMode::Read => (OFlags::RDONLY, Mode::empty()),
            OpenMode::Edit => (OFlags::RDWR, Mode::empty()),
            OpenMode::Create => (OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, FILE_MODE),
        };
        let fd = self.open_at(path, access, mode)?;
        // A file that was just created is a regular one.
        let file = if how == OpenMode::Create { fs::File::from(fd) } else { regular(fd)? };
        Ok(Arc::new(RealFile::new(file)))
    }

    fn rename(&self, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()> {
        let (from_parent, from_name) = self.beneath.parent(from)?;
        let (to_parent, to_name) = self.beneath.parent(to)?;
        match mode {
            RenameMode::NoReplace | RenameMode::NoReplaceAtomic => {
                let from = NameAt { dir: from_parent.as_fd(), name: from_name };
                let to = NameAt { dir: to_parent.as_fd(), name: to_name };
                rename_noreplace(from, to, mode)
            }
            RenameMode::Replace => {
                let stat = retry_on_intr(|| statat(&from_parent, from_name, AtFlags::SYMLINK_NOFOLLOW))?;
                match FileType::from_raw_mode(stat.st_mode) {
                    FileType::RegularFile => {
                        Ok(retry_on_intr(|| renameat(&from_parent, from_name, &to_parent, to_name))?)
                    }
                    FileType::Directory => Err(Errno::ISDIR.into()),
                    _ => Err(not_regular()),
                }
            }
            RenameMode::Exchange if !supports(&from_parent, Capability::Exchange) => {
                Err(ErrorKind::Unsupported.into())
            }
            RenameMode::Exchange => Ok(retry_on_intr(|| {
                renameat_with(&from_parent, from_name, &to_parent, to_name, RenameFlags::EXCHANGE)
            })?),
        }
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        match retry_on_intr(|| unlinkat(&parent, name, AtFlags::empty())) {
            // This is the error of macOS for a directory.
            Err(Errno::PERM) if self.stat(path)?.kind == Kind::Dir => Err(Errno::ISDIR.into()),
            removed => Ok(removed?),
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        let removed = retry_for(CLOSE_TIMEOUT, || {
            match retry_on_intr(|| unlinkat(&parent, name, AtFlags::REMOVEDIR)) {
                // Only deleted files are left. FUSE learns of a close after the call has returned.
                Err(Errno::NOTEMPTY)
                    if !supports(&parent, Capability::Local) && self.list(path)?.is_empty() =>
                {
                    self.remove_deleted_files(path).map(|()| None)
                }
                removed => removed.map(Some).map_err(io::Error::from),
            }
        })?;
        removed
            .ok_or_else(|| io::Error::new(ErrorKind::DirectoryNotEmpty, "a deleted file in it is still open"))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        sync_names(self.beneath.open_at(path, READ_DIR, Mode::empty())?).map(drop)
    }

    fn keeps_names(&self) -> io::Result<bool> {
        sync_names(self.beneath.root()?)
    }

    fn sync_file_system(&self) -> io::Result<bool> {
        let root = self.beneath.root()?;
        let sync = || file_calls().sync_file_system(root.as_fd());
        Ok(supports(&root, Capability::BulkSync) && if_supported(retry_on_intr(sync))?.is_some())
    }

    fn other_spelling(&self, path: &Path) -> io::Result<Option<OsString>> {
        let (parent, name) = split(path)?;
        let mut probes = vec![name.to_ascii_uppercase(), name.to_ascii_lowercase(), name.to_owned()];
        if !name.as_encoded_bytes().iter().any(u8::is_ascii_alphabetic) {
            // Such a name leads to another file only if the file system drops its trailing dots.
            let Some(dotted) = name.to_str().filter(|name| name.ends_with('.')) else { return Ok(None) };
            probes = vec![format!("{dotted}.").into(), name.to_owned()];
        }

        // Try other spellings first, so that a file system that distinguishes them needs no listing.
        let root = self.beneath.root()?;
        for spelling in probes {
            if let Err(Errno::NOENT | Errno::NOTDIR) =
                file_calls().attributes(root.as_fd(), &parent.join(spelling))
            {
                return Ok(None);
            }
        }
        let mut spellings: Vec<_> = self.list(parent)?.into_iter().map(|entry| entry.name).collect();
        spellings.retain(|other| may_collide(other, name));
        Ok(if spellings.iter().any(|other| other == name) { None } else { spellings.pop() })
    }

    fn space(&self) -> io::Result<Space> {
        let root = self.beneath.root()?;
        let stat = retry_on_intr(|| fstatvfs(&root))?;
        if stat.f_blocks == 0 {
            // The file system reports no size, like a tmpfs without a limit and some FUSE file systems.
            return Ok(Space { free: u64::MAX, total: u64::MAX });
        }
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Space { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) })
    }

    fn file_system(&self) -> io::Result<&'static str> {
        Ok(file_calls().file_system(self.beneath.root()?.as_fd())?)
    }

    fn identify(&self, path: &Path) -> io::Result<Identity> {
        identity::of_path(self.beneath.root()?.as_fd(), path)
    }

    fn is_in_place(&self) -> io::Result<bool> {
        let Some(root) = self.beneath.find_root()? else { return Ok(false) };
        leads_to(&self.root, root)
    }

    fn lock(&self, path: &Path) -> Result<DirLock, LockError> {
        let file = self.open_or_create(path).and_then(regular).map_err(LockError::Io)?;
        let lock = FileLock::Open { lock: RealLock::take(file.into())?, path: self.root.join(path) };
        Ok(DirLock { held: Box::new(lock) })
    }

    fn lock_tree(&self, path: &Path) -> Result<DirLock, LockError> {
        let open = || Ok(regular(self.open_or_create(path)?)?.into());
        let tree = RootLock::take(&self.root, self.beneath.root().map_err(LockError::Io)?, path, open)?;
        Ok(DirLock { held: Box::new(TreeLock::Awake(tree)) })
    }

    fn watch(&self, path: &Path) -> io::Result<Events> {
        // inotify needs a path and takes no descriptor. A watch says only that it is time to check the file,
        // so a symbolic link on the way can mislead a wait, but never a read.
        Events::of(&self.root.join(path))
    }

    fn has_stable_inodes(&self) -> bool {
        self.beneath.root().map_or(true, |root| supports(root, Capability::StableInodes))
    }

    fn rest(&self) {
        self.beneath.keep(None);
    }

    fn wake(&self) -> io::Result<()> {
        self.beneath.keep(Some(self.beneath.root()?));
        Ok(())
    }
}

impl RealDisk {
    /// Returns the result of `map` for each name in a directory.
    fn map_entries<T>(
        &self,
        path: &Path,
        map: impl Fn(BorrowedFd<'_>, &CStr, FileType) -> Result<Option<T>, Errno>,
    ) -> io::Result<Vec<T>> {
        let dir = self.open_to_list(path)?;
        let mut found = Vec::new();
        file_calls().read_dir(dir.as_fd(), &mut |name, kind| {
            let is_deleted = is_deleted_open_file(name.to_bytes()) && !supports(&dir, Capability::Local);
            if !is_deleted && !matches!(name.to_bytes(), b"." | b"..") {
                found.extend(map(dir.as_fd(), name, kind)?);
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Removes the names of deleted open files, which stay if the file system's client crashes before the close.
    fn remove_deleted_files(&self, path: &Path) -> io::Result<()> {
        let dir = self.open_to_list(path)?;
        Ok(file_calls().read_dir(dir.as_fd(), &mut |name, _| {
            if is_deleted_open_file(name.to_bytes()) {
                let _still_open = unlinkat(&dir, name, AtFlags::empty());
            }
            Ok(())
        })?)
    }

    /// Opens a directory to list it, with `O_NOATIME` if that is permitted. Otherwise the first scan of a million
    /// directories would write to each of them.
    fn open_to_list(&self, path: &Path) -> io::Result<OwnedFd> {
        let open = |flags| self.beneath.open_at(path, READ_DIR | flags, Mode::empty());
        if self.keeps_access_times.load(Ordering::Relaxed) {
            match open(file_calls().no_access_time_flag()) {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                opened => return opened,
            }
        }
        let opened = open(OFlags::empty())?;
        self.keeps_access_times.store(false, Ordering::Relaxed);
        Ok(opened)
    }

    /// Opens a file, and creates it if it is missing. These are separate calls, so that only a new file is
    /// given to its owner.
    fn open_or_create(&self, path: &Path) -> io::Result<OwnedFd> {
        loop {
            match self.open_at(path, OFlags::RDWR, Mode::empty()) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                opened => return opened,
            }
            match self.open_at(path, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, FILE_MODE) {
                // Another process has just created the file, so retry. A dangling symbolic link would make this loop
                // forever, so it is an error.
                Err(error)
                    if error.kind() == ErrorKind::AlreadyExists && self.stat(path)?.kind == Kind::File => {}
                created => return created,
            }
        }
    }
}

/// Creates a directory and its missing parents. Each new name is durable before the next directory is created in it.
pub(crate) fn create_dir_durably(dir: &Path, mode: u32) -> io::Result<()> {
    match fs::metadata(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        found => return found.map(drop),
    }
    let Some(parent) = dir.parent() else { return Ok(()) };
    create_dir_durably(parent, 0o777)?;

    let created = DirBuilder::new().mode(mode).create(dir);
    let parent = open(parent, ROOT_FLAGS, Mode::empty())?;
    match created {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
        Ok(()) => {
            let file_owner = FileOwner::of(&parent)?;
            if !file_owner.is_noop() {
                file_owner.apply_to(openat(
                    &parent,
                    dir.file_name().unwrap_or_default(),
                    ROOT_FLAGS | OFlags::NOFOLLOW,
                    Mode::empty(),
                )?);
            }
        }
    }

    sync_names(&parent).map(drop)
}

/// Fsyncs a directory. Returns false if the file system does not support that, like the shared folders of virtual
/// machines and older SMB. Such a file system persists entries at a time of its choosing.
fn sync_names(dir: impl AsFd) -> io::Result<bool> {
    match retry_on_intr(|| file_calls().sync_dir(dir.as_fd())) {
        // The call has no fallback, so a denied permission stays an error.
        Err(Errno::INVAL | Errno::NOTSUP) => Ok(false),
        synced => Ok(synced.map(|()| true)?),
    }
}

fn stat_of(stat: &rustix::fs::Stat) -> Stat {
    let kind = kind_of(FileType::from_raw_mode(stat.st_mode));
    let since = u64::try_from(stat.st_mtime).ok().zip(u32::try_from(stat.st_mtime_nsec).ok());
    let modified = since.map(|(seconds, nanos)| UNIX_EPOCH + Duration::new(seconds, nanos));
    Stat { kind, len: u64::try_from(stat.st_size).unwrap_or(0), modified }
}

fn kind_of(file_type: FileType) -> Kind {
    match file_type {
        FileType::RegularFile => Kind::File,
        FileType::Directory => Kind::Dir,
        _ => Kind::Other,
    }
}
