//! The directory tree of a simulated disk, and the changes to its entries. A file is only an id here.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::Path;

use rustix::io::Errno;

use crate::paths::split;

/// The longest name that Linux file systems allow.
const NAME_BYTES_MAX: usize = 255;

/// The number of a file. It is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId(pub(super) u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DirId(pub(super) u64);

pub(super) const ROOT_DIR: DirId = DirId(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Node {
    File(FileId),
    Dir(DirId),
}

impl Node {
    pub(super) fn dir(self) -> Option<DirId> {
        match self {
            Node::File(_) => None,
            Node::Dir(dir) => Some(dir),
        }
    }
}

/// The location of a directory entry, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) dir: DirId,
    pub(super) name: OsString,
}

/// An atomic change of directory entries, such as a rename.
#[derive(Clone, Debug, Default)]
pub(super) struct NameChange {
    /// The new content of each changed entry. `None` removes the entry.
    pub(super) entries: Vec<(Slot, Option<Node>)>,
    /// The file or directory that the change unlinks.
    pub(super) unnamed: Option<Node>,
    /// The directories that are moved, and the ancestors of their new locations.
    pub(super) moved: Vec<DirId>,
    pub(super) above: Vec<DirId>,
}

impl NameChange {
    /// Returns true if the change affects an entry of this directory.
    pub(super) fn is_in(&self, dir: DirId) -> bool {
        self.entries.iter().any(|(slot, _)| slot.dir == dir)
    }

    /// Returns true if this change depends on the earlier one, and cannot survive a crash without it.
    pub(super) fn depends_on(&self, earlier: &NameChange) -> bool {
        let is_changed = |place: &Slot| earlier.entries.iter().any(|(slot, _)| slot == place);
        // A directory can be removed only if it is empty.
        let is_emptied = || matches!(self.unnamed, Some(Node::Dir(dir)) if earlier.is_in(dir));
        // A directory must not end up below itself, so changes that moved the directories above its target
        // come first.
        let is_above_moved = || earlier.moved.iter().any(|dir| self.above.contains(dir));
        self.entries.iter().any(|(slot, _)| is_changed(slot)) || is_emptied() || is_above_moved()
    }
}

/// One image of the directory tree. It may contain unlinked directories, which are unreachable.
#[derive(Clone, Debug, Default)]
pub(super) struct DirTree {
    dirs: BTreeMap<DirId, BTreeMap<OsString, Node>>,
}

impl DirTree {
    pub(super) fn find(&self, path: &Path) -> io::Result<Node> {
        let mut node = Node::Dir(ROOT_DIR);
        for component in path.components() {
            let Node::Dir(dir) = node else { return Err(Errno::NOTDIR.into()) };
            let slot = slot(dir, component.as_os_str().to_owned())?;
            node = self.get(&slot).ok_or(Errno::NOENT)?;
        }
        Ok(node)
    }

    pub(super) fn find_dir(&self, path: &Path) -> io::Result<DirId> {
        self.find(path)?.dir().ok_or_else(|| Errno::NOTDIR.into())
    }

    /// Returns the slot that a path names, whether or not an entry exists there.
    pub(super) fn slot(&self, path: &Path) -> io::Result<Slot> {
        let (parent, name) = split(path)?;
        slot(self.find_dir(parent)?, name.to_owned())
    }

    pub(super) fn get(&self, slot: &Slot) -> Option<Node> {
        self.dirs.get(&slot.dir)?.get(&slot.name).copied()
    }

    pub(super) fn list(&self, dir: DirId) -> impl Iterator<Item = (&OsString, Node)> {
        self.dirs.get(&dir).into_iter().flatten().map(|(name, node)| (name, *node))
    }

    /// Returns the directories on the way to the directory that a path names, and that directory.
    pub(super) fn dirs_above(&self, path: &Path) -> io::Result<Vec<DirId>> {
        path.ancestors().map(|above| self.find_dir(above)).collect()
    }

    /// A directory's entries may be durable before its own entry in its parent, so each directory is stored separately.
    pub(super) fn apply(&mut self, change: &NameChange) {
        for (slot, node) in &change.entries {
            let entries = self.dirs.entry(slot.dir).or_default();
            match node {
                Some(node) => entries.insert(slot.name.clone(), *node),
                None => entries.remove(&slot.name),
            };
        }
    }

    /// Removes all unreachable directories, and returns the reachable files.
    pub(super) fn prune(&mut self) -> BTreeSet<FileId> {
        let mut files = BTreeSet::new();
        let mut seen = BTreeMap::new();
        let mut next = vec![ROOT_DIR];
        while let Some(dir) = next.pop() {
            let entries = self.dirs.remove(&dir).unwrap_or_default();
            for node in entries.values() {
                match node {
                    Node::File(file) => {
                        files.insert(*file);
                    }
                    Node::Dir(below) => next.push(*below),
                }
            }
            seen.insert(dir, entries);
        }
        self.dirs = seen;
        files
    }
}

fn slot(dir: DirId, name: OsString) -> io::Result<Slot> {
    if name.len() > NAME_BYTES_MAX { Err(Errno::NAMETOOLONG.into()) } else { Ok(Slot { dir, name }) }
}
