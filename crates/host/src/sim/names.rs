//! The names of a simulated disk: one image of the directory tree, and the changes that lead from one image
//! to the next. A file is only a number here.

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

/// A place for a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) dir: DirId,
    pub(super) name: OsString,
}

/// A change of names, which is atomic: afterwards each of these places has what is given here, or nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct NameChange {
    pub(super) places: Vec<(Slot, Option<Node>)>,
    /// What has no name afterwards.
    pub(super) unnamed: Option<Node>,
    /// The directories that are moved, and those on the way to their new places.
    pub(super) moved: Vec<DirId>,
    pub(super) above: Vec<DirId>,
}

impl NameChange {
    /// Returns true if the change is in this directory.
    pub(super) fn is_in(&self, dir: DirId) -> bool {
        self.places.iter().any(|(slot, _)| slot.dir == dir)
    }

    /// Returns true if this change is possible only after an earlier one.
    pub(super) fn needs(&self, earlier: &NameChange) -> bool {
        let is_changed = |place: &Slot| earlier.places.iter().any(|(slot, _)| slot == place);
        // A directory can be removed only if it is empty.
        let is_emptied = || matches!(self.unnamed, Some(Node::Dir(dir)) if earlier.is_in(dir));
        // A directory must not end up below itself, so changes that moved the directories above its target
        // come first.
        let is_above_moved = || earlier.moved.iter().any(|dir| self.above.contains(dir));
        self.places.iter().any(|(slot, _)| is_changed(slot)) || is_emptied() || is_above_moved()
    }
}

/// One image of the tree. It may contain directories without a name, which nothing can reach.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    dirs: BTreeMap<DirId, BTreeMap<OsString, Node>>,
}

impl Names {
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

    /// Returns the place that a path names, whether or not something is there.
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

    /// The names in a directory may be durable before its own name, so the image stores them separately.
    pub(super) fn apply(&mut self, change: &NameChange) {
        for (slot, node) in &change.places {
            let entries = self.dirs.entry(slot.dir).or_default();
            match node {
                Some(node) => entries.insert(slot.name.clone(), *node),
                None => entries.remove(&slot.name),
            };
        }
    }

    /// Removes everything that has no name, and returns the files that are left.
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
