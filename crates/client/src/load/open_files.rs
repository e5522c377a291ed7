//! `OpenFiles`: keeps the newest files of `--follow` open, so that their last lines can be read after they have left the
//! directory. That happens if a rotation moves or deletes them, or gives them a name that is not followed.

use std::collections::HashMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use cli::process::input::open;
use rustix::process::{Resource, getrlimit};

use crate::load::file_id::{FileId, REMOVED_AFTER, time_since_change};
use crate::load::files::Listing;

/// The most files that are open. At most half of the process's limit is used.
const OPEN_FILES_MAX: u64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct OpenFiles {
    listed: HashMap<FileId, (PathBuf, Arc<File>)>,
    removed: HashMap<FileId, (PathBuf, Arc<File>)>,
    /// The digest of the listing that `listed` is from.
    digest: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct RemovedFile {
    /// The path that it had.
    pub(super) path: PathBuf,
    pub(super) file: Arc<File>,
    id: FileId,
    /// Whether it had stopped changing before the load began.
    is_finished: bool,
}

impl OpenFiles {
    /// Opens the newest files, and notes which of the open ones are gone.
    pub(crate) fn update(&mut self, listing: &Listing) {
        if self.digest.replace(listing.digest()) == Some(listing.digest()) {
            return;
        }
        let mut files: Vec<_> =
            listing.files.iter().filter_map(|file| Some((file.identity?, &file.path))).collect();
        let mut before = std::mem::take(&mut self.listed);
        files.sort_by_key(|((_, modified), _)| std::cmp::Reverse(*modified));

        let room = open_files_max().saturating_sub(self.removed.len());
        for ((id, _), path) in files {
            let held = before.remove(&id).or_else(|| self.removed.remove(&id));
            if self.listed.len() >= room || self.listed.contains_key(&id) {
                continue;
            }
            let is_same = |file: &File| file.metadata().is_ok_and(|metadata| FileId::of(&metadata) == id);
            match held.map(|(_, file)| file).or_else(|| open(path).ok().filter(is_same).map(Arc::new)) {
                Some(file) => drop(self.listed.insert(id, (path.clone(), file))),
                // The next update tries again.
                None if !path.exists() => self.digest = None,
                None => {}
            }
        }
        self.removed.extend(before);
    }

    /// Opens the files that have left the directory before this process began. Each has the path under which it was
    /// followed, and then its present one.
    pub(crate) fn adopt(&mut self, moved: Vec<(PathBuf, PathBuf)>) {
        for (followed, present) in moved.into_iter().take(open_files_max() / 2) {
            if let Ok(file) = open(&present)
                && let Ok(metadata) = file.metadata()
            {
                self.removed.insert(FileId::of(&metadata), (followed, Arc::new(file)));
            }
        }
    }

    /// Returns the files that are gone, in the order of their paths, and the oldest of a path first.
    pub(crate) fn removed(&self) -> Vec<RemovedFile> {
        let describe = |(id, (path, file)): (&FileId, &(PathBuf, Arc<File>))| {
            let is_finished =
                file.metadata().ok().is_none_or(|metadata| time_since_change(&metadata) >= REMOVED_AFTER);
            RemovedFile { path: path.clone(), file: Arc::clone(file), id: *id, is_finished }
        };
        let mut removed: Vec<_> = self.removed.iter().map(describe).collect();
        removed.sort_by_cached_key(|removed| {
            (removed.path.clone(), removed.file.metadata().and_then(|metadata| metadata.modified()).ok())
        });
        removed
    }

    /// Returns a number that changes when a file that is gone grows.
    pub(crate) fn removed_bytes(&self) -> u64 {
        self.removed
            .values()
            .filter_map(|(_, file)| file.metadata().ok())
            .map(|metadata| metadata.len())
            .sum()
    }

    /// Closes the finished ones of the files that a load has `sent`, which frees their disk space.
    pub(crate) fn close_finished(&mut self, sent: &[RemovedFile]) {
        for file in sent.iter().filter(|file| file.is_finished) {
            self.removed.remove(&file.id);
        }
    }
}

fn open_files_max() -> usize {
    let limit = OPEN_FILES_MAX.min(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 2);
    usize::try_from(limit).unwrap_or(0)
}
