//! `Beneath`: opens paths below one root, without following any symbolic link.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, open, openat, statat};
use rustix::io::{Errno, retry_on_intr};

use crate::errors::invalid;
use crate::paths::split;
use crate::platform::file_calls;
use crate::real::{ROOT_FLAGS, inode_of};

/// The open root directory. Paths are resolved from its descriptor, even if it is moved, or if its ancestors are
/// replaced by symbolic links.
#[derive(Debug)]
pub(crate) struct Beneath {
    /// `None` after `Disk::rest`. The lock is held only to clone or replace the descriptor.
    root: RwLock<Option<Arc<OwnedFd>>>,
    /// The path by which a closed root is reopened, and the inode that it must still have.
    path: PathBuf,
    inode: (u64, u64),
    resolve: Resolve,
}

/// How a path is kept below the root and free of symbolic links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resolve {
    /// By the kernel, with `openat2`.
    Kernel,
    /// By opening one component after the other, because the kernel lacks `openat2` or a sandbox forbids it.
    Walk,
}

impl Beneath {
    pub(crate) fn open(path: &Path) -> io::Result<Beneath> {
        let root = open(path, ROOT_FLAGS, Mode::empty())?;
        let probe = file_calls().open_beneath(root.as_fd(), Path::new("."), dir_flags(), Mode::empty());
        let resolve = if probe.is_ok() { Resolve::Kernel } else { Resolve::Walk };
        let inode = inode_of(&root)?;
        Ok(Beneath { root: RwLock::new(Some(Arc::new(root))), path: path.to_owned(), inode, resolve })
    }

    pub(crate) fn root(&self) -> io::Result<Arc<OwnedFd>> {
        // Not `NotFound`, which would make callers believe that only the requested file is missing.
        self.find_root()?.ok_or_else(|| io::Error::other("its directory was moved, removed or replaced"))
    }

    /// Returns the root's descriptor. `None` if it was closed, and the root has since been moved, removed or replaced.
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
        let root = self.root()?;
        let flags = flags | OFlags::CLOEXEC;
        let opened = match self.resolve {
            Resolve::Kernel => {
                let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
                retry_on_intr(|| file_calls().open_beneath(root.as_fd(), path, flags, mode))
            }
            Resolve::Walk => Beneath::walk(&root, path, flags, mode),
        };
        opened.map_err(|errno| if errno == Errno::LOOP { symlink_error() } else { errno.into() })
    }

    /// Returns the open directory that contains an entry, and the entry's name, so that the entry can be
    /// created, moved or removed.
    pub(crate) fn parent<'a>(&self, path: &'a Path) -> io::Result<(OwnedFd, &'a Path)> {
        let (parent, name) = split(path)?;
        Ok((self.open_at(parent, dir_flags(), Mode::empty())?, Path::new(name)))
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
            dir = Some(open_component(at, name, dir_flags(), Mode::empty())?);
        }
        open_component(root.as_fd(), Path::new("."), flags, mode)
    }
}

fn dir_flags() -> OFlags {
    file_calls().lookup_only_flag() | OFlags::DIRECTORY | OFlags::CLOEXEC
}

/// Opens one component. A symbolic link where a directory is expected gives `ELOOP`, as with `openat2`.
fn open_component(at: BorrowedFd<'_>, name: &Path, flags: OFlags, mode: Mode) -> rustix::io::Result<OwnedFd> {
    match retry_on_intr(|| openat(at, name, flags | OFlags::NOFOLLOW, mode)) {
        Err(Errno::NOTDIR) => match statat(at, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) if FileType::from_raw_mode(stat.st_mode) == FileType::Symlink => Err(Errno::LOOP),
            _ => Err(Errno::NOTDIR),
        },
        opened => opened,
    }
}

fn symlink_error() -> io::Error {
    invalid("the path contains a symbolic link, and links are not followed")
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the trees under test are planted behind the disk's back")]
mod tests {
    use std::fs;
    use std::io::ErrorKind;
    use std::os::unix::fs::symlink;

    use rustix::fs::mkdirat;

    use super::*;

    fn both(root: &Path) -> [Beneath; 2] {
        [Beneath::open(root).unwrap(), Beneath { resolve: Resolve::Walk, ..Beneath::open(root).unwrap() }]
    }

    #[test]
    fn a_link_on_any_level_is_refused_by_the_kernel_and_by_the_walk() {
        let inside = tempfile::tempdir().unwrap();
        let outside = tempfile::tempdir().unwrap();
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
        for (name, beneath) in ["default", "walk"].into_iter().zip(both(root.path())) {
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
