//! `Folder`: a subdirectory of a simulated disk as a disk of its own. Each call resolves the subdirectory's path anew.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backend::{DiskBackend, FileBackend, RenameMode};
use crate::disk::{Entry, OpenMode, Space, Stat};
use crate::file::Identity;
use crate::lock::{DirLock, LockError};
use crate::watch::Events;

#[derive(Debug)]
pub(super) struct Folder {
    pub(super) whole: Arc<dyn DiskBackend>,
    pub(super) folder: PathBuf,
}

impl Folder {
    fn at(&self, path: &Path) -> PathBuf {
        self.folder.components().chain(path.components()).collect()
    }
}

impl DiskBackend for Folder {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.whole.create_dir(&self.at(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.whole.list(&self.at(path))
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.whole.stat(&self.at(path))
    }

    fn identify(&self, path: &Path) -> io::Result<Identity> {
        self.whole.identify(&self.at(path))
    }

    fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>> {
        self.whole.measure(&self.at(path))
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn FileBackend>> {
        self.whole.open(&self.at(path), how)
    }

    fn rename(&self, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()> {
        self.whole.rename(&self.at(from), &self.at(to), mode)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.whole.remove_file(&self.at(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.whole.remove_dir(&self.at(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.whole.sync_dir(&self.at(path))
    }

    fn keeps_names(&self) -> io::Result<bool> {
        self.whole.keeps_names()
    }

    fn sync_file_system(&self) -> io::Result<bool> {
        self.whole.sync_file_system()
    }

    fn space(&self) -> io::Result<Space> {
        self.whole.space()
    }

    fn file_system(&self) -> io::Result<&'static str> {
        self.whole.file_system()
    }

    fn is_in_place(&self) -> io::Result<bool> {
        self.whole.is_in_place()
    }

    fn lock(&self, path: &Path) -> Result<DirLock, LockError> {
        self.whole.lock(&self.at(path))
    }

    fn lock_tree(&self, path: &Path) -> Result<DirLock, LockError> {
        self.whole.lock_tree(&self.at(path))
    }

    fn watch(&self, path: &Path) -> io::Result<Events> {
        self.whole.watch(&self.at(path))
    }
}
