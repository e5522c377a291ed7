//! The disk of the machine: system calls below one open root directory. Paths are opened without any symbolic
//! link on the way. New files belong to the directory's owner, even if root creates them, and also to its group
//! if the directory is shared.

mod attendance;
mod file;
mod identity;

use std::error::Error;
use std::ffi::{CStr, OsStr, OsString};
use std::fmt;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, RawDir, RenameFlags, ResolveFlags, Uid, fchmod, fchown, fstat,
    fstatfs, fstatvfs, fsync, linkat, mkdirat, open, openat, openat2, renameat, renameat_with, statat,
    syncfs, unlinkat,
};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::geteuid;

use crate::disk::{Entry, Kind, Open, Space, Stat, invalid, not_regular, split};
use crate::file::Identity;
use crate::lock::{DirLock, LockError, RealLock, RootLock, TreeLock};
use crate::media::{Content, Media, Onto};
use crate::real::file::{RealFile, regular};
use crate::watch::Events;

pub(crate) use file::{Mapped, inode_of, leads_to};

/// The permissions of new directories and files. The process's umask reduces them, and the root is closed to
/// others in any case.
const DIR_MODE: Mode = Mode::from_raw_mode(0o777);
pub(crate) const FILE_MODE: Mode = Mode::from_raw_mode(0o666);

/// The names of file systems, by the numbers that the kernel gives them (linux/magic.h).
const FILE_SYSTEMS: [(u64, &str); 10] = [
    (0xef53, "ext4"),
    (0x5846_5342, "xfs"),
    (0x9123_683e, "btrfs"),
    (0x2fc1_2fc1, "zfs"),
    (0xf2f5_2010, "f2fs"),
    (0x6969, "nfs"),
    (0x6573_5546, "fuse"),
    (0x794c_7630, "overlay"),
    (0x0102_1994, "tmpfs"),
    (0x8584_58f6, "ramfs"),
];

const READ_DIR: OFlags = OFlags::DIRECTORY;
/// How many bytes of names are read at once, which is enough for some hundreds of names.
const LISTED_BYTES: usize = 16 << 10;
pub(crate) const ROOT_FLAGS: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// Returns the name of the file system of an open file; "other" for an unknown one.
fn file_system_of(open: impl AsFd) -> io::Result<&'static str> {
    let magic = u64::try_from(fstatfs(open)?.f_type).unwrap_or(0);
    Ok(FILE_SYSTEMS.iter().find(|(known, _)| *known == magic).map_or("other", |(_, name)| name))
}

/// File systems whose mount may go away while it is used. Others may also write to them unseen, and locks may
/// have no effect there.
const REMOTE: [&str; 3] = ["nfs", "fuse", "other"];

pub(crate) fn is_remote(open: impl AsFd) -> bool {
    file_system_of(open).is_ok_and(|name| REMOTE.contains(&name))
}

#[derive(Debug)]
pub(crate) struct Real {
    root: PathBuf,
    beneath: Beneath,
    file_owner: FileOwner,
    /// Whether directories can be read without a change of their access times. Only their owner may do so.
    keeps_access_times: AtomicBool,
}

impl Real {
    pub(crate) fn open(root: &Path) -> io::Result<Real> {
        let beneath = Beneath::open(root)?;
        let file_owner = FileOwner::of(beneath.root()?)?;
        Ok(Real { root: root.to_owned(), beneath, file_owner, keeps_access_times: AtomicBool::new(true) })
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

    /// Explains a denied permission if another user created the path, or a directory above it.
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

impl Media for Real {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        let made = retry_on_intr(|| mkdirat(&parent, name, DIR_MODE));
        made.map_err(|errno| self.explain(path, errno.into()))?;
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

    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn Content>> {
        let (access, mode) = match how {
            Open::Read => (OFlags::RDONLY, Mode::empty()),
            Open::Edit => (OFlags::RDWR, Mode::empty()),
            Open::Create => (OFlags::RDWR | OFlags::CREATE | OFlags::EXCL, FILE_MODE),
        };
        let fd = self.open_at(path, access, mode)?;
        // A file that was just created is a regular one.
        let file = if how == Open::Create { fs::File::from(fd) } else { regular(fd)? };
        Ok(Arc::new(RealFile::new(file)))
    }

    fn rename(&self, from: &Path, to: &Path, onto: Onto) -> io::Result<()> {
        let (from_parent, from_name) = self.beneath.parent(from)?;
        let (to_parent, to_name) = self.beneath.parent(to)?;
        match onto {
            Onto::Nothing | Onto::NothingAtomic => {
                rename_noreplace((from_parent.as_fd(), from_name), (to_parent.as_fd(), to_name), onto)
            }
            Onto::File => {
                let stat = retry_on_intr(|| statat(&from_parent, from_name, AtFlags::SYMLINK_NOFOLLOW))?;
                match FileType::from_raw_mode(stat.st_mode) {
                    FileType::RegularFile => {
                        Ok(retry_on_intr(|| renameat(&from_parent, from_name, &to_parent, to_name))?)
                    }
                    FileType::Directory => Err(Errno::ISDIR.into()),
                    _ => Err(not_regular()),
                }
            }
            Onto::Exchange => Ok(retry_on_intr(|| {
                renameat_with(&from_parent, from_name, &to_parent, to_name, RenameFlags::EXCHANGE)
            })?),
        }
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        Ok(retry_on_intr(|| unlinkat(&parent, name, AtFlags::empty()))?)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.beneath.parent(path)?;
        Ok(retry_on_intr(|| unlinkat(&parent, name, AtFlags::REMOVEDIR))?)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        sync_names(self.beneath.open_at(path, READ_DIR, Mode::empty())?).map(drop)
    }

    fn keeps_names(&self) -> io::Result<bool> {
        sync_names(self.beneath.root()?)
    }

    fn sync_all(&self) -> io::Result<()> {
        let root = self.beneath.root()?;
        Ok(retry_on_intr(|| syncfs(&root))?)
    }

    fn space(&self) -> io::Result<Space> {
        let root = self.beneath.root()?;
        let stat = retry_on_intr(|| fstatvfs(&root))?;
        if stat.f_blocks == 0 {
            // The file system does not say, like a tmpfs without a limit and some of FUSE.
            return Ok(Space { free: u64::MAX, total: u64::MAX });
        }
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        Ok(Space { free: bytes(stat.f_bavail), total: bytes(stat.f_blocks) })
    }

    fn file_system(&self) -> io::Result<&'static str> {
        file_system_of(self.beneath.root()?)
    }

    fn identify(&self, path: &Path) -> io::Result<Identity> {
        identity::of_path(self.beneath.root()?.as_fd(), path)
    }

    fn is_in_place(&self) -> io::Result<bool> {
        self.beneath.find_root()?.map_or(Ok(false), |root| leads_to(&self.root, root))
    }

    fn lock(&self, path: &Path) -> Result<DirLock, LockError> {
        let file = self.open_or_create(path).and_then(regular).map_err(LockError::Io)?;
        Ok(DirLock { held: Box::new(RealLock::take(file.into())?) })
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

    fn rest(&self) {
        self.beneath.keep(None);
    }

    fn wake(&self) -> io::Result<()> {
        self.beneath.keep(Some(self.beneath.root()?));
        Ok(())
    }
}

impl Real {
    /// Returns the result of `map` for each name in a directory.
    fn map_entries<T>(
        &self,
        path: &Path,
        map: impl Fn(BorrowedFd<'_>, &CStr, FileType) -> Result<Option<T>, Errno>,
    ) -> io::Result<Vec<T>> {
        let fd = self.open_to_list(path)?;
        let mut buffer = Vec::with_capacity(LISTED_BYTES);
        let mut entries = RawDir::new(&fd, buffer.spare_capacity_mut());
        let mut found = Vec::new();
        while let Some(entry) = entries.next() {
            let entry = entry?;
            let name = entry.file_name();
            if !matches!(name.to_bytes(), b"." | b"..") {
                found.extend(map(fd.as_fd(), name, entry.file_type())?);
            }
        }
        Ok(found)
    }

    /// Opens a directory to list it. If possible, its access time stays as it is. Otherwise the first look at a
    /// million directories would write to each of them.
    fn open_to_list(&self, path: &Path) -> io::Result<OwnedFd> {
        let open = |flags| self.beneath.open_at(path, READ_DIR | flags, Mode::empty());
        if self.keeps_access_times.load(Ordering::Relaxed) {
            match open(OFlags::NOATIME) {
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
                // Another process was faster, and the file exists now. For a link to nothing this would never
                // end, so it is an error.
                Err(error)
                    if error.kind() == ErrorKind::AlreadyExists && self.stat(path)?.kind == Kind::File => {}
                made => return made,
            }
        }
    }
}

/// Creates a directory and its missing parents. Each new name is durable before the next directory is created in it.
pub(crate) fn make_dir(dir: &Path, mode: u32) -> io::Result<()> {
    match fs::metadata(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        found => return found.map(drop),
    }
    let Some(parent) = dir.parent() else { return Ok(()) };
    make_dir(parent, 0o777)?;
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

/// Makes the names in a directory durable. Returns false if the file system has no such call, like shared
/// folders of virtual machines and older SMB. Such a file system writes names when it likes.
fn sync_names(dir: impl AsFd) -> io::Result<bool> {
    match retry_on_intr(|| fsync(&dir)) {
        Err(Errno::INVAL) => Ok(false),
        synced => Ok(synced.map(|()| true)?),
    }
}

fn rename_noreplace(
    from: (BorrowedFd<'_>, &Path),
    to: (BorrowedFd<'_>, &Path),
    onto: Onto,
) -> io::Result<()> {
    match retry_on_intr(|| renameat_with(from.0, from.1, to.0, to.1, RenameFlags::NOREPLACE)) {
        // The file system does not support this flag (NFS, 9p, some of FUSE), or the kernel is old.
        Err(Errno::INVAL | Errno::NOSYS) => {}
        renamed => return Ok(renamed?),
    }
    if onto == Onto::NothingAtomic {
        match link_noreplace(from, to) {
            // It does not support hard links either, or forbids them.
            Err(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => {}
            linked => return Ok(linked?),
        }
    }
    // The owner of the directory holds a lock, so it is enough to check first.
    match retry_on_intr(|| statat(to.0, to.1, AtFlags::SYMLINK_NOFOLLOW)) {
        Ok(_) => Err(Errno::EXIST.into()),
        Err(Errno::NOENT) => Ok(retry_on_intr(|| renameat(from.0, from.1, to.0, to.1))?),
        Err(errno) => Err(errno.into()),
    }
}

/// Gives a file its new name as a second one, which fails on every file system if the name exists. Then
/// removes the first name.
fn link_noreplace(from: (BorrowedFd<'_>, &Path), to: (BorrowedFd<'_>, &Path)) -> Result<(), Errno> {
    match retry_on_intr(|| linkat(from.0, from.1, to.0, to.1, AtFlags::empty())) {
        // If the answer to a request gets lost, the request is repeated, and finds the link that it made
        // itself.
        Err(Errno::EXIST) if statat(from.0, from.1, AtFlags::SYMLINK_NOFOLLOW)?.st_nlink == 2 => {}
        linked => linked?,
    }
    retry_on_intr(|| unlinkat(from.0, from.1, AtFlags::empty()))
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

const DIR_FLAGS: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);

/// The open root. Its content is reached from here, even if the directory is moved or links are placed above
/// it.
#[derive(Debug)]
pub(crate) struct Beneath {
    /// `None` while the disk rests. It is locked only to get or to replace it.
    root: RwLock<Option<Arc<OwnedFd>>>,
    /// Where the root is opened then, and which directory has to be there.
    path: PathBuf,
    inode: (u64, u64),
    resolve: Resolve,
}

/// What ensures that a path stays below the root and contains no link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resolve {
    /// The kernel, in one call.
    Kernel,
    /// This program, which opens one component after the other, because the kernel is too old or a sandbox
    /// forbids the call.
    Walk,
}

impl Beneath {
    pub(crate) fn open(path: &Path) -> io::Result<Beneath> {
        let root = open(path, ROOT_FLAGS, Mode::empty())?;
        let probe = openat2(&root, ".", DIR_FLAGS | OFlags::CLOEXEC, Mode::empty(), beneath());
        let resolve = if probe.is_ok() { Resolve::Kernel } else { Resolve::Walk };
        let inode = inode_of(&root)?;
        Ok(Beneath { root: RwLock::new(Some(Arc::new(root))), path: path.to_owned(), inode, resolve })
    }

    pub(crate) fn root(&self) -> io::Result<Arc<OwnedFd>> {
        // With `NotFound`, callers would take every file for one that was never there.
        self.find_root()?.ok_or_else(|| io::Error::other("its directory was moved, removed or replaced"))
    }

    /// Returns the root; `None` if the disk rests and the root is no longer in its place.
    pub(crate) fn find_root(&self) -> io::Result<Option<Arc<OwnedFd>>> {
        if let Some(root) = &*self.root.read().unwrap_or_else(PoisonError::into_inner) {
            return Ok(Some(Arc::clone(root)));
        }
        let root = match open(&self.path, ROOT_FLAGS, Mode::empty()) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(None),
            root => root?,
        };
        Ok((inode_of(&root)? == self.inode).then(|| Arc::new(root)))
    }

    /// Sets the handle of the root that stays open between calls.
    pub(crate) fn keep(&self, root: Option<Arc<OwnedFd>>) {
        *self.root.write().unwrap_or_else(PoisonError::into_inner) = root;
    }

    /// Opens a path; the empty one is the root. The flags need no `NOFOLLOW`, because links are never
    /// followed.
    pub(crate) fn open_at(&self, path: &Path, flags: OFlags, mode: Mode) -> io::Result<OwnedFd> {
        let (root, flags) = (self.root()?, flags | OFlags::CLOEXEC);
        let opened = match self.resolve {
            Resolve::Kernel => {
                let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
                retry_on_intr(|| openat2(&root, path, flags, mode, beneath()))
            }
            Resolve::Walk => Beneath::walk(&root, path, flags, mode),
        };
        opened.map_err(|errno| if errno == Errno::LOOP { link_refused() } else { errno.into() })
    }

    /// Returns the open directory that contains an entry, and the entry's name, so that the entry can be
    /// created, moved or removed.
    pub(crate) fn parent<'a>(&self, path: &'a Path) -> io::Result<(OwnedFd, &'a Path)> {
        let (parent, name) = split(path)?;
        Ok((self.open_at(parent, DIR_FLAGS, Mode::empty())?, Path::new(name)))
    }

    fn walk(root: &OwnedFd, path: &Path, flags: OFlags, mode: Mode) -> rustix::io::Result<OwnedFd> {
        let mut dir: Option<OwnedFd> = None;
        let mut components = path.components().peekable();
        while let Some(component) = components.next() {
            let at = dir.as_ref().unwrap_or(root).as_fd();
            let name = Path::new(component.as_os_str());
            if components.peek().is_none() {
                return open_component(at, name, flags, mode);
            }
            dir = Some(open_component(at, name, DIR_FLAGS | OFlags::CLOEXEC, Mode::empty())?);
        }
        open_component(root.as_fd(), Path::new("."), flags, mode)
    }
}

fn beneath() -> ResolveFlags {
    ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS
}

/// Opens one component. A link in the place of a directory is reported as a link, as the kernel does.
fn open_component(at: BorrowedFd<'_>, name: &Path, flags: OFlags, mode: Mode) -> rustix::io::Result<OwnedFd> {
    match retry_on_intr(|| openat(at, name, flags | OFlags::NOFOLLOW, mode)) {
        Err(Errno::NOTDIR) => match statat(at, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) if FileType::from_raw_mode(stat.st_mode) == FileType::Symlink => Err(Errno::LOOP),
            _ => Err(Errno::NOTDIR),
        },
        opened => opened,
    }
}

fn link_refused() -> io::Error {
    invalid("a symbolic link is on the way, and links are not followed")
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the trees under test are planted behind the disk's back")]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::mkdirat;

    use super::*;

    fn both(root: &Path) -> [Beneath; 2] {
        [Resolve::Kernel, Resolve::Walk].map(|resolve| Beneath { resolve, ..Beneath::open(root).unwrap() })
    }

    #[test]
    fn a_link_on_any_level_is_refused_by_the_kernel_and_by_the_walk() {
        let (inside, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::create_dir_all(inside.path().join("a/b")).unwrap();
        fs::create_dir_all(outside.path().join("b/c")).unwrap();
        symlink(outside.path(), inside.path().join("link")).unwrap();
        symlink(outside.path(), inside.path().join("a/link")).unwrap();
        symlink(outside.path().join("b/c"), inside.path().join("a/b/link")).unwrap();
        for beneath in both(inside.path()) {
            for path in ["link", "link/b", "link/b/c", "a/link", "a/link/b", "a/b/link"] {
                let refused = beneath.open_at(Path::new(path), OFlags::DIRECTORY, Mode::empty());
                assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidInput, "{path} {beneath:?}");
            }
        }
    }

    #[test]
    fn the_kernel_and_the_walk_open_the_same_and_fail_the_same() {
        let root = tempfile::tempdir().unwrap();
        for beneath in both(root.path()) {
            let name = format!("{:?}", beneath.resolve);
            let open =
                |path: &str, flags| beneath.open_at(&Path::new(&name).join(path), flags, Mode::empty());
            let (parent, leaf) = beneath.parent(Path::new(&name)).unwrap();
            mkdirat(parent, leaf, Mode::RWXU).unwrap();
            open("", OFlags::DIRECTORY).unwrap();
            beneath.open_at(Path::new(""), OFlags::DIRECTORY, Mode::empty()).unwrap();
            let file = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL;
            beneath.open_at(&Path::new(&name).join("file"), file, Mode::RUSR | Mode::WUSR).unwrap();
            open("file", OFlags::RDONLY).unwrap();
            for (path, flags, kind) in [
                ("nothing", OFlags::RDONLY, ErrorKind::NotFound),
                ("nothing/below", OFlags::RDONLY, ErrorKind::NotFound),
                ("file", OFlags::DIRECTORY, ErrorKind::NotADirectory),
                ("file/below", OFlags::RDONLY, ErrorKind::NotADirectory),
            ] {
                assert_eq!(open(path, flags).unwrap_err().kind(), kind, "{path} {name}");
            }
        }
    }
}

/// To whom new files in a directory belong.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileOwner {
    /// The owner of the directory.
    uid: u32,
    /// The directory's owner and group, if root creates files for another user.
    other: Option<(Uid, Gid)>,
    /// True if the directory passes on its group, and the group may write in it.
    is_shared: bool,
}

impl FileOwner {
    pub(crate) fn of(dir: impl AsFd) -> io::Result<FileOwner> {
        let stat = fstat(dir)?;
        let mode = Mode::from_raw_mode(stat.st_mode);
        let is_for_other = geteuid().is_root() && stat.st_uid != 0;
        Ok(FileOwner {
            uid: stat.st_uid,
            other: is_for_other.then_some((Uid::from_raw(stat.st_uid), Gid::from_raw(stat.st_gid))),
            is_shared: mode.contains(Mode::SGID | Mode::WGRP),
        })
    }

    /// Returns true if new files stay as they are created.
    pub(crate) fn is_noop(&self) -> bool {
        self.other.is_none() && !self.is_shared
    }

    /// Gives a new file to its owner. If the system forbids this (a container without the right, a file
    /// server), the file stays as it was created.
    pub(crate) fn apply_to(&self, made: impl AsFd) {
        drop(self.try_apply_to(made));
    }

    fn try_apply_to(&self, made: impl AsFd) -> io::Result<()> {
        if let Some((owner, group)) = self.other {
            fchown(&made, Some(owner), Some(group))?;
        }
        if self.is_shared {
            let rights = fstat(&made)?.st_mode & 0o7777;
            fchmod(&made, Mode::from_raw_mode(rights | (rights & 0o700) >> 3))?;
        }
        Ok(())
    }
}

/// The error if something that another user created below a root has denied permission.
#[derive(Debug)]
pub(crate) struct ForeignOwner {
    /// The user who created it.
    owner: u32,
    file_owner: FileOwner,
    root: PathBuf,
}

impl ForeignOwner {
    /// Returns the error for something that belongs to `owner`, or `None` if it belongs to the right user.
    pub(crate) fn find(owner: u32, file_owner: FileOwner, root: &Path) -> Option<ForeignOwner> {
        let expected = if file_owner.is_shared { geteuid().as_raw() } else { file_owner.uid };
        (owner != expected).then(|| ForeignOwner { owner, file_owner, root: root.to_owned() })
    }
}

impl fmt::Display for ForeignOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (owner, expected, root) = (self.owner, self.file_owner.uid, self.root.display());
        if self.file_owner.is_shared {
            return write!(
                f,
                "Permission denied: user {owner} has made it, and its group may not use it; as root, \
                 `chmod -R g+rwX {root}` lets the group"
            );
        }
        write!(
            f,
            "Permission denied: user {owner} has made it, in a directory of user {expected}; as root, \
             `chown -R --reference={root} {root}` gives it back"
        )
    }
}

impl Error for ForeignOwner {}
