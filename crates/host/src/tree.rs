//! Creates, syncs, moves and removes whole directory trees, with the basic operations of [`Disk`].

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, Kind};
use crate::errors::{failed, if_exists, invalid};
use crate::paths::{checked_relative, split};

/// The largest depth of a tree that can be removed. The program's own trees are five deep, and a hostile one
/// must not exhaust the stack.
const TREE_DEPTH_MAX: usize = 64;

impl Disk {
    /// Creates a directory with all its parents. Each one is durable before anything is created in it.
    ///
    /// Every parent on the way is synced, even if the directories exist, because another thread or a killed
    /// process may have created one without syncing it yet.
    pub fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let path = checked_relative(path)?;
        let mut created = PathBuf::new();
        for component in path.components() {
            let parent = created.clone();
            created.push(component);
            match self.create_dir(&created) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Err(error) if self.stat(&created)?.kind != Kind::Dir => return Err(error),
                _ => self.sync_dir(&parent)?,
            }
        }
        Ok(())
    }

    /// Syncs a directory and everything below it, one by one. It skips what is missing, and what this process may not open.
    pub fn sync_tree(&self, dir: &Path) -> io::Result<()> {
        let mut pending = vec![(dir.to_owned(), Kind::Dir)];
        while let Some((path, kind)) = pending.pop() {
            let synced = match kind {
                Kind::File => self.open_file(&path).map(|file| file.sync()),
                Kind::Dir => self.list(&path).map(|entries| {
                    pending.extend(entries.into_iter().map(|entry| (path.join(entry.name), entry.kind)));
                    if_exists(self.sync_dir(&path)).map(drop)
                }),
                Kind::Other => continue,
            };
            match synced {
                Ok(synced) => synced?,
                Err(unopened)
                    if matches!(
                        unopened.kind(),
                        io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
                    ) => {}
                Err(unopened) => return Err(unopened),
            }
        }
        Ok(())
    }

    /// Removes a path with everything below it, and follows no symbolic links. If the path is missing, the
    /// error is `NotFound`.
    ///
    /// It stops at the first error, and may be retried. Directories more than 64 levels deep cause an error.
    pub fn remove_tree(&self, path: &Path) -> io::Result<()> {
        let path = checked_relative(path)?;
        split(&path)?;
        self.remove(&path, self.stat(&path)?.kind, 0)
    }

    /// Moves a directory out of the way for deletion. Whatever remains is at `aside`, where [`Disk::remove_tree`] can
    /// remove it at any time.
    ///
    /// Usually this is one atomic rename. A directory from a container's image cannot be renamed (`CrossesDevices`),
    /// because it is on a lower layer of an overlay. In that case a durable marker *file* is created at `aside`, and
    /// the directory is removed in place. A program that finds both after a crash must remove the directory first.
    pub fn take_away(&self, path: &Path, aside: &Path) -> io::Result<()> {
        match self.rename(path, aside) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
            moved => return moved,
        }

        drop(self.create_file(aside)?);
        self.sync_dir(split(&checked_relative(aside)?)?.0)?;
        self.remove_tree(path)?;
        // The caller may remove the file next, and a crash after that must not leave half a directory.
        self.sync_dir(split(&checked_relative(path)?)?.0)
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

    /// Moves a directory that [`Disk::rename`] cannot move, so that it appears at `to` atomically and durably. Its
    /// files are first staged below `transit`, which only one call at a time may use.
    ///
    /// After a crash, call [`Disk::undo_transit`]. The directory is then whole, at one of the two places.
    pub fn move_through(&self, from: &Path, to: &Path, transit: &Path) -> io::Result<()> {
        let gathered = transit.join(from);
        let moved = (|| {
            self.create_dir_all(split(&gathered)?.0)?;
            self.merge(from, &gathered, 0)?;
            // The old directory must not return after the next step.
            self.sync_dir(split(from)?.0)?;
            self.rename(&gathered, to)?;
            self.sync_dir(split(to)?.0)
        })();
        let undone = self.undo_transit(transit);
        moved.and(undone)
    }

    /// Moves the files of an unfinished [`Disk::move_through`] back, and removes `transit`.
    pub fn undo_transit(&self, transit: &Path) -> io::Result<()> {
        let Some(entries) = if_exists(self.list(transit))? else { return Ok(()) };
        for entry in entries {
            self.merge(&transit.join(&entry.name), Path::new(&entry.name), 0)?;
        }
        self.remove_dir(transit)
    }

    /// Moves a path, or the entries of a directory if it cannot be renamed or its target exists. Never replaces a file.
    fn merge(&self, from: &Path, to: &Path, depth: usize) -> io::Result<()> {
        use io::ErrorKind::{AlreadyExists, CrossesDevices};
        match self.rename(from, to) {
            Err(error)
                if matches!(error.kind(), AlreadyExists | CrossesDevices)
                    && depth < TREE_DEPTH_MAX
                    && self.stat(from)?.kind == Kind::Dir => {}
            moved => return moved.and_then(|()| self.sync_dir(split(to)?.0)),
        }

        self.create_dir_all(to)?;
        for entry in self.list(from)? {
            self.merge(&from.join(&entry.name), &to.join(&entry.name), depth.saturating_add(1))?;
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
