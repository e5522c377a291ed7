//! Restores the data directory from the journal, for example in a failover. The streams are then opened with the usual
//! crash recovery.
//!
//! Each folder is built in a staging directory and renamed into place. The `LocalPosition` advances only afterwards, so
//! a restore that is interrupted by a crash starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use host::{Disk, OwnNames, if_there};
use rtrans::TransId;

use crate::error::Error;
use crate::journal::image::{
    Extent, Image, LogImage, ObjectId, PlacedExtent, ROOT_FOLDER, SMALL_TRANSFER_BYTES,
};
use crate::journal::local;
use crate::journal::object::{ObjectName, extract_extent};
use crate::journal::store::{JournalStore, LoadedJournal};
use crate::metadata::dir::{GROUPS, LOG, MEMBERS, REMOVED, STREAMS, StreamsDir};
use crate::metadata::own_files::MEMBER_FILES;
use crate::threads::parallel_map;

const STAGING: &str = "restoring";

/// With more files than this, one sync of the file system is faster than an fsync per file.
const SYNCS_MAX: usize = 512;

/// An upper bound on the records in the last `EDGE_BYTES` of a data file, which startup compares with the journal.
const EDGE_RECORDS: u64 = 1024;

/// Returns the replicated tables whose local logs are missing, damaged or older than the journal.
///
/// If `is_covered`, the journal has every acknowledged change, so a restore loses nothing and any difference counts.
/// Otherwise a log may have been trimmed or replaced since the last entry, and is kept if it is intact and has reached
/// the journal's last record.
pub(crate) fn tables_to_restore(
    dir: &StreamsDir,
    image: &Image,
    is_covered: bool,
) -> Result<Vec<String>, Error> {
    let removed = dir.pending_removals()?;
    let mut tables = Vec::new();
    for (table, folder) in live_tables(image) {
        if removed.iter().any(|removed| removed == table) {
            continue;
        }
        let Some(log) = image.log(folder) else { continue };
        let last_file = log.files.values().next_back();
        let is_up_to_date = if is_covered {
            last_file.is_some_and(|file| local::matches_all_extents(dir.disk(), folder, file))
        } else {
            last_file.is_some_and(|file| local::matches_edge(dir.disk(), folder, file))
                || is_readable_up_to(dir, table, log.next)
        };
        if !is_up_to_date {
            tables.push(table.to_owned());
        }
    }
    Ok(tables)
}

/// Returns whether a local log has reached the record id `next`, and is readable from shortly before there to its end.
fn is_readable_up_to(dir: &StreamsDir, table: &str, next: u64) -> bool {
    let Ok(reader) = dir.log_location(table, table).open_reader() else { return false };
    let first = match TransId::new(next.saturating_sub(EDGE_RECORDS)) {
        Some(near_end) => near_end.max(reader.first_id()),
        None => reader.first_id(),
    };
    reader.next_id().get() >= next && reader.scan(first..).all(|record| record.is_ok())
}

/// Returns the table and the folder of each replicated stream that is not being removed.
pub(crate) fn live_tables(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    image.0.keys().filter_map(|folder| {
        let table = folder.strip_prefix(STREAMS)?.strip_prefix('/')?;
        Some((table, folder.as_str()))
    })
}

/// Deletes all local streams. The journal must have every change acknowledged in this directory. An unreadable stream
/// may never have been replicated, so it is set aside instead.
pub(crate) fn delete_local_streams(dir: &StreamsDir) -> Result<(), Error> {
    for table in dir.tables()? {
        if matches!(dir.metadata(&table), Ok(Some(_)))
            && dir.log_location(&table, &table).open_reader().is_ok()
        {
            dir.begin_removal(&table)?;
            dir.end_removal(&table)?;
        } else {
            let path = dir.set_aside(&table)?;
            tracing::warn!(table, "it cannot be read, and has moved to {}", path.display());
        }
    }
    delete_staging(dir)
}

fn delete_staging(dir: &StreamsDir) -> Result<(), Error> {
    for name in [STREAMS, REMOVED] {
        let parent = Path::new(STAGING).join(name);
        for entry in if_there(dir.disk().list(&parent))?.unwrap_or_default() {
            dir.delete_stream_folder(&parent.join(entry.name))?;
        }
        dir.delete(&parent, OwnNames(&[]))?;
    }
    dir.delete(Path::new(STAGING), OwnNames(&[]))
}

/// Restores everything in the journal. A local stream that this replaces is set aside as a *diverged log*, because it
/// may have records that the journal lacks.
pub(crate) fn restore_all(
    dir: &StreamsDir,
    store: &JournalStore,
    journal: &LoadedJournal,
    heartbeat: &(dyn Fn() + Sync),
) -> Result<(), Error> {
    let live = live_tables(&journal.image).map(|(_, folder)| folder);
    let removed = journal.image.0.keys().map(String::as_str).filter(|folder| folder.starts_with(REMOVED));
    let folders: Vec<&str> = live.chain(removed).collect();
    restore_folders(dir, store, journal, &folders, heartbeat)?;
    restore_root_files(dir, &journal.image, heartbeat)
}

/// Restores the files of the Kafka consumer groups, which are at the root of the data directory.
fn restore_root_files(dir: &StreamsDir, image: &Image, heartbeat: &dyn Fn()) -> Result<(), Error> {
    let no_files = BTreeMap::new();
    let files = image.0.get(ROOT_FOLDER).map_or(&no_files, |root| &root.files);
    if let Some(groups) = files.get(GROUPS) {
        dir.disk().publish_file(Path::new(GROUPS), &groups.0)?;
    } else {
        if_there(dir.disk().remove_file(Path::new(GROUPS)))?;
    }

    dir.disk().remove_own(Path::new(MEMBERS), MEMBER_FILES)?;
    let member_files: Vec<_> = files.iter().filter(|(name, _)| name.starts_with(MEMBERS)).collect();
    if !member_files.is_empty() {
        dir.create_private_folder(MEMBERS)?;
    }
    for (name, content) in member_files {
        heartbeat();
        dir.disk().publish_file(Path::new(name), &content.0)?;
    }
    Ok(())
}

/// Downloads the given folders from the journal into a staging directory, and renames them into the data directory.
pub(crate) fn restore_folders(
    dir: &StreamsDir,
    store: &JournalStore,
    journal: &LoadedJournal,
    folders: &[&str],
    heartbeat: &(dyn Fn() + Sync),
) -> Result<(), Error> {
    if folders.is_empty() {
        return Ok(());
    }
    delete_staging(dir)?;
    dir.create_private_folder(STAGING)?;
    let mut staging =
        Staging { disk: dir.disk(), dirs: BTreeSet::new(), files: Vec::new(), downloads: BTreeMap::new() };
    for (name, folder) in journal.image.0.iter().filter(|(name, _)| folders.contains(&name.as_str())) {
        heartbeat();
        let staged_folder = Path::new(STAGING).join(name);
        for (file, content) in &folder.files {
            staging.create(staged_folder.join(file))?.write_all_at(&content.0, 0)?;
        }
        if let Some(log) = &folder.log {
            staging.create_log_files(&staged_folder.join(LOG), log)?;
        }
    }
    staging.download(store, journal, heartbeat)?;
    staging.sync(store.small_concurrency, heartbeat)?;

    // The staged folders are durable. Move the local streams out of the way, and rename the staged ones into place.
    for folder in folders {
        if let Some((_, table)) = folder.split_once('/') {
            dir.move_to_diverged(table)?;
        }
    }
    for folder in folders {
        dir.disk().rename(&Path::new(STAGING).join(folder), Path::new(folder))?;
    }
    delete_staging(dir)?;
    dir.disk().sync_dir(Path::new(STREAMS))?;
    dir.disk().sync_dir(Path::new(REMOVED))?;
    Ok(())
}

/// The directories and files that a restore has created, and the extents (byte ranges of data files) that it still has
/// to download.
struct Staging<'a> {
    disk: &'a Disk,
    dirs: BTreeSet<PathBuf>,
    files: Vec<PathBuf>,
    /// The byte ranges to download, grouped by bucket object so that each object is downloaded once.
    downloads: BTreeMap<ObjectId, Vec<ExtentTarget>>,
}

/// A byte range to download from the bucket, and the local file and offset to write it to.
struct ExtentTarget {
    path: PathBuf,
    file_offset: u64,
    extent: Extent,
}

impl Staging<'_> {
    /// Creates a file and its missing parent directories.
    fn create(&mut self, path: PathBuf) -> Result<host::File, Error> {
        let parents: Vec<&Path> =
            path.ancestors().skip(1).take_while(|parent| *parent != Path::new(STAGING)).collect();
        for parent in parents.into_iter().rev() {
            if self.dirs.insert(parent.to_owned()) {
                self.disk.create_dir(parent)?;
            }
        }
        let file = self.disk.create_file(&path)?;
        self.files.push(path);
        Ok(file)
    }

    /// Creates the files of a log, and queues their downloads. Old data files get only a placeholder and are fetched on
    /// demand, so that the duration of a failover does not depend on the log's retention.
    fn create_log_files(&mut self, log_dir: &Path, log: &LogImage) -> Result<(), Error> {
        self.create(log_dir.join("tail"))?.write_all_at(&log.tail.0, 0)?;
        for (number, file) in &log.files {
            let path = log_dir.join(&file.path);
            let created = self.create(path.clone())?;
            if log.can_fetch_lazily(*number, file) {
                created.write_all_at(&rtrans::stand_in(&file.head.0, file.len), 0)?;
                continue;
            }
            created.overwrite_in_place();
            created.preallocate(file.len)?;
            for PlacedExtent { file_offset, extent } in file.placed_extents() {
                let target = ExtentTarget { path: path.clone(), file_offset, extent };
                self.downloads.entry(extent.source).or_default().push(target);
            }
        }
        Ok(())
    }

    /// Downloads all queued extents (byte ranges of data files) into their local files. Small bucket objects go first,
    /// with a higher concurrency.
    fn download(
        &self,
        store: &JournalStore,
        journal: &LoadedJournal,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<(), Error> {
        let (small, large): (Vec<_>, Vec<_>) = self.downloads.iter().partition(|(_, targets)| {
            targets.iter().map(|target| target.extent.len).sum::<u64>() < SMALL_TRANSFER_BYTES
        });
        for (threads, objects) in [(store.small_concurrency, small), (2 * store.large_concurrency, large)] {
            parallel_map(threads, &objects, |&(&id, targets)| {
                heartbeat();
                let object = store.get_cached(journal, id)?;
                for target in targets {
                    let bytes = extract_extent(target.extent, &object)
                        .ok_or_else(|| store.checksum_error(ObjectName::from_id(id)))?;
                    self.disk.edit_file(&target.path)?.write_all_at(&bytes, target.file_offset)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn sync(&self, threads: usize, heartbeat: &(dyn Fn() + Sync)) -> Result<(), Error> {
        if self.files.len() > SYNCS_MAX {
            return Ok(self.disk.sync_all()?);
        }
        parallel_map(threads, &self.files, |path| {
            heartbeat();
            Ok(self.disk.edit_file(path)?.sync()?)
        })?;
        for dir in &self.dirs {
            self.disk.sync_dir(dir)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn an_unreadable_stream_is_set_aside_even_if_warnings_are_disabled() {
        let disk = SimDisk::new(1).disk();
        let dir = StreamsDir::open_on(disk.clone(), None).unwrap();
        disk.create_dir_all(Path::new("streams/a")).unwrap();
        delete_local_streams(&dir).unwrap();
        assert!(dir.tables().unwrap().is_empty());
        assert_eq!(disk.list(Path::new("set-aside")).unwrap().len(), 1);
    }
}
