//! Restores the data directory from the journal, for example in a failover. The streams are then opened with the usual
//! crash recovery.
//!
//! Each folder is built in a staging directory and renamed into place. The `LocalPosition` advances only afterwards, so
//! a restore that is interrupted by a crash starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use host::{Clock, OwnNames, if_exists};
use rtrans::TransId;

use crate::error::Error;
use crate::journal::image::{ExtentState, Image, ROOT_FOLDER};
use crate::journal::load::LoadedJournal;
use crate::journal::local;
use crate::journal::staging::{STAGING, Staging};
use crate::journal::store::JournalStore;
use crate::log::journal_link::first_present;
use crate::metadata::dir::{GROUPS, MEMBERS, REMOVED, STREAMS, StreamsDir};
use crate::metadata::own_files::MEMBER_FILES;

/// An upper bound on the records in the last `EDGE_BYTES` of a data file, which startup compares with the journal.
const EDGE_RECORDS: u64 = 1024;

/// The folder in the staging directory for local streams that are being replaced, and have bytes that the bucket lacks.
const REPLACED: &str = "replaced";

/// What a restore needs. Its methods block on the bucket.
#[derive(Clone, Copy)]
pub(super) struct Restore<'a> {
    pub(super) dir: &'a StreamsDir,
    pub(super) store: &'a JournalStore,
    pub(super) clock: &'a Clock,
    /// Called between the steps that use the disk, so that no standby starts a failover.
    pub(super) heartbeat: &'a (dyn Fn() + Sync),
}

/// What happens to the local streams that a restore replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replaced {
    /// All local streams are deleted. The journal must have every change that was acknowledged in the directory.
    Deleted,
    /// They become *diverged logs*, because they may have records that the journal lacks.
    Diverged,
}

/// Returns the replicated tables whose local logs are missing, damaged or older than the journal.
///
/// If `is_covered`, the journal has every acknowledged change, so a restore loses nothing and any difference counts.
/// Otherwise a log may have been trimmed or replaced since the last entry, and is kept if it is intact and has reached
/// the journal's last record.
pub(super) fn tables_to_restore(
    dir: &StreamsDir,
    image: &Image,
    is_covered: bool,
) -> Result<BTreeSet<String>, Error> {
    let removed = dir.pending_removals()?;
    let mut tables = BTreeSet::new();
    for (table, folder) in live_tables(image) {
        if removed.iter().any(|removed| removed == table) {
            continue;
        }
        let Some(log) = image.log(folder) else { continue };
        let last_file = log.files.values().next_back();
        let is_up_to_date = if is_covered {
            last_file.is_some_and(|file| local::matches_all_extents(dir.disk(), folder, file))
        } else {
            // A log has a stand-in only for a file that later files follow.
            let is_continued = |file| {
                local::matches_edge(dir.disk(), folder, file) || local::is_stand_in(dir.disk(), folder, file)
            };
            last_file.is_some_and(is_continued) || is_readable_up_to(dir, table, log.next)
        };
        if !is_up_to_date {
            tables.insert(table.to_owned());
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
    reader.next_id().get() >= next
        && reader.batches(first_present(&reader, first)..).reporting_skips().all(|batch| batch.is_ok())
}

/// Returns the table and the folder of each replicated stream that is not being removed.
fn live_tables(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    image.0.keys().filter_map(|folder| {
        let table = folder.strip_prefix(STREAMS)?.strip_prefix('/')?;
        Some((table, folder.as_str()))
    })
}

/// Deletes all local streams but those in the folders `kept`. An unreadable stream may never have been replicated, so
/// it is set aside instead.
pub(super) fn delete_local_streams(dir: &StreamsDir, kept: &BTreeSet<String>) -> Result<(), Error> {
    for table in dir.tables()?.into_iter().filter(|table| !kept.contains(&format!("{STREAMS}/{table}"))) {
        if matches!(dir.metadata(&table), Ok(Some(_)))
            && dir.log_location(&table, &table).open_reader().is_ok()
        {
            dir.begin_removal(&table)?;
            dir.end_removal(&table)?;
        } else {
            let path = dir.set_aside(&table)?;
            tracing::warn!(table, "it cannot be read, and was moved to {}", path.display());
        }
    }
    Ok(())
}

/// Deletes each stream in [`REPLACED`] whose replacement is in place, and moves the others back. After a crash, this must
/// run before anything reads the directory's streams.
pub(super) fn resolve_replacements(dir: &StreamsDir) -> Result<(), Error> {
    let disk = dir.disk();
    let replaced = Path::new(STAGING).join(REPLACED);
    let Some(entries) = if_exists(disk.list(&replaced))? else { return Ok(()) };
    for entry in entries {
        let old = replaced.join(&entry.name);
        let live = Path::new(STREAMS).join(&entry.name);
        if if_exists(disk.stat(&live))?.is_some() {
            disk.sync_dir(&Path::new(STAGING).join(STREAMS))?;
            disk.sync_dir(Path::new(STREAMS))?;
            dir.delete_stream_folder(&old)?;
        } else {
            dir.rename_folder(&old, &live)?;
        }
    }
    disk.sync_dir(Path::new(STREAMS))?;
    disk.sync_dir(&replaced)?;
    dir.delete(&replaced, OwnNames(&[]))
}

pub(super) fn delete_staging(dir: &StreamsDir) -> Result<(), Error> {
    resolve_replacements(dir)?;
    for name in [STREAMS, REMOVED] {
        let parent = Path::new(STAGING).join(name);
        for entry in if_exists(dir.disk().list(&parent))?.unwrap_or_default() {
            dir.delete_stream_folder(&parent.join(entry.name))?;
        }
        dir.delete(&parent, OwnNames(&[]))?;
    }
    dir.delete(Path::new(STAGING), OwnNames(&[]))
}

impl Restore<'_> {
    /// Restores everything in the journal.
    pub(super) fn all(&self, journal: &mut LoadedJournal, replaced: Replaced) -> Result<(), Error> {
        let live = live_tables(&journal.image).map(|(_, folder)| folder);
        let removed = journal.image.0.keys().map(String::as_str).filter(|folder| folder.starts_with(REMOVED));
        let folders = live.chain(removed).map(str::to_owned).collect();
        self.folders(journal, &folders, replaced)?;
        restore_root_files(self.dir, &journal.image, self.heartbeat)
    }

    /// Downloads the given folders into a staging directory, and renames them into the data directory.
    ///
    /// Bytes that the bucket has lost are marked in `journal`. They are taken from the local log if it has them, and
    /// are zeros otherwise, which the log reports as damaged records.
    pub(super) fn folders(
        &self,
        journal: &mut LoadedJournal,
        folders: &BTreeSet<String>,
        replaced: Replaced,
    ) -> Result<(), Error> {
        let dir = self.dir;
        let with_local_bytes = match self.stage(journal, folders) {
            Err(Error::Io(error))
                if error.kind() == io::ErrorKind::StorageFull && replaced == Replaced::Deleted =>
            {
                delete_local_streams(dir, &folders_with_lost_extents(&journal.image))?;
                self.stage(journal, folders)
            }
            staged => staged,
        }?;

        // The staged folders are durable. Move the local streams out of the way, and rename the staged ones into place.
        match replaced {
            Replaced::Deleted => {
                delete_local_streams(dir, &with_local_bytes)?;
                for (_, table) in with_local_bytes.iter().filter_map(|folder| folder.split_once('/')) {
                    move_to_replaced(dir, table)?;
                }
            }
            Replaced::Diverged => {
                for (_, table) in folders.iter().filter_map(|folder| folder.split_once('/')) {
                    dir.move_to_diverged(table)?;
                }
            }
        }
        for folder in folders {
            dir.disk().rename(&Path::new(STAGING).join(folder), Path::new(folder))?;
        }
        dir.disk().sync_dir(Path::new(STREAMS))?;
        dir.disk().sync_dir(Path::new(REMOVED))?;
        delete_staging(dir)
    }

    /// Builds the folders in the staging directory. Returns those that have bytes from the local log.
    fn stage(
        &self,
        journal: &mut LoadedJournal,
        folders: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        loop {
            delete_staging(self.dir)?;
            let mut staging = Staging::new(*self)?;
            for (name, folder) in journal.image.0.iter().filter(|(name, _)| folders.contains(*name)) {
                (self.heartbeat)();
                staging.add_folder(name, folder)?;
            }
            let downloaded = staging.download(&journal.cached_entries)?;
            let is_loss_new = downloaded.lost.iter().any(|extent| extent.state == ExtentState::Intact);
            if !is_loss_new {
                staging.sync()?;
            }
            journal
                .image
                .mark_lost(|extent| downloaded.lost.iter().any(|lost| lost.has_same_location(*extent)));
            // A new loss changes which data files have to be downloaded, so the staging starts over.
            if !is_loss_new {
                for extent in downloaded.found {
                    journal.image.mark_found(extent);
                }
                return Ok(downloaded.with_local_bytes);
            }
        }
    }
}

/// Frees a stream's name, and keeps its bytes. The rename of the staged folder to that name is the commit point: after
/// an earlier crash, [`resolve_replacements`] moves the stream back.
fn move_to_replaced(dir: &StreamsDir, table: &str) -> io::Result<()> {
    let disk = dir.disk();
    let replaced = Path::new(STAGING).join(REPLACED);
    disk.create_dir_all(&replaced)?;
    dir.rename_folder(&Path::new(STREAMS).join(table), &replaced.join(table))?;
    disk.sync_dir(&replaced)?;
    disk.sync_dir(Path::new(STREAMS))
}

fn folders_with_lost_extents(image: &Image) -> BTreeSet<String> {
    let damaged = image.data_files().filter(|(.., file)| file.has_lost_extents());
    damaged.map(|(folder, ..)| folder.to_owned()).collect()
}

/// Restores the files of the Kafka consumer groups, which are at the root of the data directory.
fn restore_root_files(dir: &StreamsDir, image: &Image, heartbeat: &dyn Fn()) -> Result<(), Error> {
    let no_files = BTreeMap::new();
    let files = image.0.get(ROOT_FOLDER).map_or(&no_files, |root| &root.files);
    if let Some(groups) = files.get(GROUPS) {
        dir.disk().publish_file(Path::new(GROUPS), &groups.0)?;
    } else {
        if_exists(dir.disk().remove_file(Path::new(GROUPS)))?;
    }

    dir.disk().remove_own(Path::new(MEMBERS), MEMBER_FILES)?;
    let member_files: Vec<_> = files.iter().filter(|(name, _)| name.starts_with(MEMBERS)).collect();
    if !member_files.is_empty() {
        dir.create_private_folder(MEMBERS)?;
    }
    for (name, content) in member_files {
        heartbeat();
        match dir.disk().ensure_exact_name(Path::new(name)) {
            // The group's members join again.
            Err(error) if host::is_name_collision(&error) => {
                tracing::warn!(%error, "skipped the members of a group");
            }
            checked => checked.and_then(|()| dir.disk().publish_file(Path::new(name), &content.0))?,
        }
    }
    Ok(())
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
        delete_local_streams(&dir, &BTreeSet::new()).unwrap();
        assert!(dir.tables().unwrap().is_empty());
        assert_eq!(disk.list(Path::new("set-aside")).unwrap().len(), 1);
    }
}
