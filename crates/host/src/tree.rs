//! Whole trees of directories: creating, moving and removing them. These are made of the basic operations of [`Disk`].

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, Kind};
use crate::errors::{failed, invalid};
use crate::paths::{inside, split};

/// The largest depth of a tree that can be removed. The program's own trees are five deep, and a hostile one
/// must not exhaust the stack.
const TREE_DEPTH_MAX: usize = 64;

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
