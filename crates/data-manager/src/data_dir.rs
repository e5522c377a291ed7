//! `OpenDir`: one open data directory. It handles locking, crash recovery at startup, and moving chunks to the trash
//! (to be deleted) or to quarantine (corrupt, and kept for inspection).
//!
//! Recovery starts from the *index* (`CatalogueFile`), a snapshot and a journal. The journal *announces* each chunk
//! before its rename. A *hidden* chunk is listed, but is deleted, corrupt or unavailable. *Staged parts* are a
//! partial download.

pub(crate) mod aside;
pub(crate) mod dataset_names;
pub(crate) mod hidden_markers;
pub(crate) mod index;
pub(crate) mod lease_file;
pub(crate) mod manifest;
pub(crate) mod publisher;
pub(crate) mod read_back;
pub(crate) mod reading;
pub(crate) mod recheck;
pub(crate) mod scan;
pub(crate) mod verification;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::{io, mem};

use host::{DirLock, Disk, Entry, Kind, LockError, Lost, OwnNames};

use crate::catalogue::chunk_ref::{Locations, ReadyChunk};
use crate::catalogue::{StagedParts, StartupContents};
use crate::data_chunk::{ChunkId, DatasetId, hex_id};
use crate::data_dir::index::{CatalogueFile, Contents};
use crate::download::part_map::PartialChunk;
use crate::download::staging;
use crate::error::{Error, ErrorKind, Result};
use crate::io_errors::{self, is_absent};
use crate::on_disk::layout;
use crate::on_disk::record::{HideReason, Record};
use crate::sync::lock;

/// Up to this many directories are synced one by one. For more, one sync of the whole file system is cheaper.
pub(crate) const SINGLE_SYNCS_MAX: usize = 24;

/// How a data directory is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// With the directory's exclusive lock. The contents may be changed.
    ReadWrite,
    /// For reading only: while another process owns it, or on a disk that cannot be written.
    ReadOnly,
}

/// The directories that every data directory has in addition to its chunks.
const INTERNAL_DIRS: [&str; 6] =
    [layout::STAGING, layout::TRASH, layout::QUARANTINE, layout::CATALOGUE, layout::LEASES, layout::HIDDEN];

/// The maximum number of attempts to read the index in a read-only open. The owner may replace it during a read.
const READS_MAX: u32 = 3;

/// One data directory.
#[derive(Debug)]
pub(crate) struct OpenDir {
    pub(crate) disk: Disk,
    /// The directory's position in `Options::data_dirs`.
    pub(crate) dir: u16,
    access: Access,
    /// Whether startup has already checked every chunk, because there was no valid index.
    pub(crate) has_checked_chunks: bool,
    /// Whether startup has scanned the directories, and added every chunk that it saw. The background scan for
    /// unknown chunks is then skipped.
    pub(crate) has_scanned_all: bool,
    /// The metadata of the partial downloads found at startup.
    pub(crate) partial: HashMap<ChunkId, PartialChunk>,
    /// The highest suffix that an earlier run gave to a directory in the trash or in quarantine.
    last_suffix_at_startup: u64,
    /// The last suffix given to a directory in the trash or in quarantine. No suffix is used twice.
    last_suffix: AtomicU64,
    /// The directory's exclusive lock. `None` in a read-only open, and after the directory was released.
    lock: Mutex<Option<DirLock>>,
    /// Corruption that was found at or after startup, and that no verification has reported yet. Each chunk is reported
    /// at most once.
    damage: Mutex<Vec<(ChunkId, String)>>,
}

impl OpenDir {
    /// Opens a data directory, and returns its contents. Read-write access locks the directory, and resumes or rebuilds
    /// its index.
    ///
    /// # Errors
    /// Returns `Locked` if another process has it open, and `Io` if it cannot be read or written.
    pub(crate) fn open(
        disk: Disk,
        dir: u16,
        access: Access,
        locations: &mut Locations,
    ) -> Result<(OpenDir, Option<CatalogueFile>, StartupContents)> {
        let root_text = disk.root().display().to_string();
        let failed = |error| Error::io(format!("opening the data directory {root_text}"), error);
        let lock = match access {
            Access::ReadWrite => Some(lock_and_prepare(&disk, &root_text)?),
            Access::ReadOnly => None,
        };

        let last_suffix_at_startup = highest_suffix(&disk);
        let mut data_dir = OpenDir {
            disk,
            dir,
            access,
            has_checked_chunks: false,
            has_scanned_all: false,
            partial: HashMap::new(),
            last_suffix_at_startup,
            last_suffix: AtomicU64::new(last_suffix_at_startup),
            lock: Mutex::new(lock),
            damage: Mutex::default(),
        };

        let (contents, mut startup) = data_dir.recover(locations).map_err(failed)?;
        let file = match access {
            Access::ReadWrite => Some(data_dir.resume_index(&contents, &mut startup).map_err(failed)?),
            Access::ReadOnly => None,
        };
        Ok((data_dir, file, startup))
    }

    /// Opens the index for appending, or rebuilds it.
    fn resume_index(&self, contents: &Contents, startup: &mut StartupContents) -> io::Result<CatalogueFile> {
        // If the journal is short, its few chunks are inserted one by one later. That is cheaper than sorting
        // all chunks here.
        if contents.needs_snapshot() {
            startup.ready.sort_by_key(|ready_chunk| ready_chunk.order());
        }
        let absent = startup.absent.iter().map(|record| (record.clone(), HideReason::Away));
        let hidden: Vec<(Record, HideReason)> = startup.hidden.iter().cloned().chain(absent).collect();
        CatalogueFile::resume(&self.disk, contents, &startup.ready, &hidden)
    }

    fn read_index(&self, locations: &mut Locations) -> io::Result<Contents> {
        let mut contents = index::read(&self.disk, self.dir, locations)?;
        for _ in 1..READS_MAX {
            if contents.rebuild_reason.is_none() || self.access == Access::ReadWrite {
                break;
            }
            contents = index::read(&self.disk, self.dir, locations)?;
        }
        Ok(contents)
    }

    /// Recovers the directory's contents from the index. If the index is missing or corrupt, also scans the
    /// directories.
    fn recover(&mut self, locations: &mut Locations) -> io::Result<(Contents, StartupContents)> {
        let mut contents = self.read_index(locations)?;
        let leases = lease_file::read_all(&self.disk, self.dir)?;
        let ready = mem::take(&mut contents.ready);
        let mut startup =
            StartupContents { ready, leases, staged: self.staged(), ..StartupContents::default() };

        self.hide_absent(&mut startup);
        let published = self.resolve_announced(mem::take(&mut contents.announced), &mut startup)?;
        startup.ready.extend(published.iter().filter_map(|record| locations.ready_chunk(record)));

        for (record, why) in mem::take(&mut contents.hidden) {
            match why {
                HideReason::Away if scan::check(&self.disk, &record).is_ok() => {
                    startup.ready.extend(locations.ready_chunk(&record));
                }
                HideReason::Away => startup.hidden.push((record, why)),
                HideReason::Unwanted | HideReason::Damaged => {
                    let dir_exists = self.dir_exists(&record)?;
                    // A deletion must not be forgotten. The removal is tried, and the chunk stays hidden as
                    // long as it fails.
                    if dir_exists.is_none() {
                        startup.unverified.push(record.id);
                    }
                    if dir_exists != Some(false) {
                        startup.hidden.push((record, why));
                    }
                }
            }
        }

        if let Some(doubt) = &contents.rebuild_reason {
            // If the index listed no ready chunk, all of them come from the scan, which checks each.
            self.has_checked_chunks = startup.ready.is_empty();
            self.scan_into(&mut startup, &contents.deleted, locations)?;
            // A new data directory has no catalogue either, which is no reason for a warning.
            if !startup.ready.is_empty() && self.access == Access::ReadWrite {
                tracing::warn!(data_dir = %self.disk.root().display(), %doubt, "the chunk catalog was rebuilt from the directories");
            }
        }
        Ok((contents, startup))
    }

    /// Moves chunks without a directory from `ready` to `absent`, for instance because a dataset is not
    /// mounted.
    ///
    /// Only the first chunk of each dataset is checked. If it is missing, all chunks of the dataset are
    /// checked.
    fn hide_absent(&self, startup: &mut StartupContents) {
        let is_absent =
            |ready_chunk: &Arc<ReadyChunk>| matches!(self.dir_exists(&ready_chunk.record()), Ok(Some(false)));
        let datasets = startup.ready.chunk_by(|one, other| one.dataset_id() == other.dataset_id());
        let incomplete_datasets: HashSet<DatasetId> = datasets
            .filter_map(|dataset| dataset.first())
            .filter(|ready_chunk| is_absent(ready_chunk))
            .map(|ready_chunk| *ready_chunk.dataset_id())
            .collect();

        if incomplete_datasets.is_empty() {
            return;
        }
        let absent = startup.ready.extract_if(.., |ready_chunk| {
            incomplete_datasets.contains(ready_chunk.dataset_id()) && is_absent(ready_chunk)
        });
        startup.absent = absent.map(|ready_chunk| ready_chunk.record()).collect();
        let count = startup.absent.len();
        tracing::warn!(data_dir = %self.disk.root().display(), count, "chunks are missing on disk, and are hidden until their files return");
        for record in &startup.absent {
            self.record_damage(record.id, "its directory does not exist".to_string());
        }
    }

    /// Resolves the publications that the journal announced, and returns those that completed, after making them
    /// durable.
    ///
    /// If a chunk has no directory but still has staged parts, its rename never happened, and the record is void.
    /// Without staged parts, the chunk was published and is now unavailable.
    fn resolve_announced(
        &self,
        announced: Vec<Record>,
        startup: &mut StartupContents,
    ) -> io::Result<Vec<Record>> {
        let staged: HashSet<ChunkId> = startup.staged.iter().map(|(id, _)| *id).collect();
        let mut published = Vec::new();
        for record in announced {
            if self.dir_exists(&record)? == Some(true) {
                published.push(record);
            } else if !staged.contains(&record.id) {
                startup.hidden.push((record, HideReason::Away));
            }
        }
        if self.access == Access::ReadOnly { Ok(published) } else { self.make_durable(published) }
    }

    /// Adds the chunks that are in the directories but not in the index.
    fn scan_into(
        &mut self,
        startup: &mut StartupContents,
        deleted: &HashSet<ChunkId>,
        locations: &mut Locations,
    ) -> io::Result<()> {
        let ready = startup.ready.iter().map(|ready_chunk| ready_chunk.id);
        let hidden = startup.hidden.iter().map(|(record, _)| record).chain(&startup.absent);
        let known_ids: HashSet<ChunkId> = ready.chain(hidden.map(|record| record.id)).collect();
        let mut sequence = startup.last_sequence();
        self.has_scanned_all = true;

        for candidate in scan::Walk::begin(&self.disk)?.filter(|candidate| !known_ids.contains(&candidate.id))
        {
            let scan::Inspection::Chunk(mut record) = scan::inspect(&self.disk, self.dir, &candidate) else {
                self.has_scanned_all = false;
                continue;
            };
            sequence += 1;
            record.sequence = sequence;
            if deleted.contains(&record.id) {
                startup.hidden.push((record, HideReason::Unwanted));
            } else {
                startup.ready.extend(locations.ready_chunk(&record));
            }
        }
        Ok(())
    }

    /// Syncs directories into which a killed run may have renamed chunks without a sync. Returns the chunks
    /// that are durable now. Chunks in a directory that cannot be opened are left out, because it cannot be
    /// synced either.
    fn make_durable(&self, mut records: Vec<Record>) -> io::Result<Vec<Record>> {
        let paths: Vec<PathBuf> = records.iter().map(Record::path).collect();
        let parents: BTreeSet<&Path> = paths.iter().filter_map(|path| path.parent()).collect();
        if parents.len() > SINGLE_SYNCS_MAX && self.disk.try_sync_all()? {
            return Ok(records);
        }
        for parent in parents {
            match self.disk.sync_dir(parent) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    tracing::warn!(%error, "chunks of a directory that cannot be opened are not shown");
                    records.retain(|record| record.path().parent() != Some(parent));
                }
                synced => synced?,
            }
        }
        Ok(records)
    }

    /// Returns whether a chunk's directory exists, or `None` if its path cannot be accessed.
    fn dir_exists(&self, record: &Record) -> io::Result<Option<bool>> {
        let path = record.path();
        // Retries once, because a transient error would have permanent consequences.
        match self.disk.stat(&path).or_else(|_| self.disk.stat(&path)) {
            Ok(stat) => Ok(Some(stat.kind == Kind::Dir)),
            Err(error) if is_absent(&error) => Ok(Some(false)),
            Err(error)
                if io_errors::is_path_error(&error) || error.kind() == io::ErrorKind::PermissionDenied =>
            {
                tracing::warn!(chunk = hex_id(&record.id), %error, "cannot read a chunk's directory");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the staged parts. Files that cannot be read are left out of the sizes; a download that needs
    /// them reports the error.
    fn staged(&mut self) -> Vec<(ChunkId, StagedParts)> {
        let mut staged = Vec::new();
        for entry in list_or_warn(&self.disk, Path::new(layout::STAGING)) {
            let Some(id) = entry.name.to_str().and_then(layout::parse_id) else { continue };
            let path = Path::new(layout::STAGING).join(&entry.name);
            let files = list_or_warn(&self.disk, &path).into_iter();
            let lens = files.map(|file| self.disk.stat(&path.join(file.name)).map_or(0, |stat| stat.len));
            let taken_bytes = lens.fold(0, u64::saturating_add);
            let (done_bytes, partial) = staging::inspect(&self.disk, &path).unwrap_or_default();
            if let Some(partial) = partial {
                self.partial.insert(id, partial);
            }
            staged.push((id, StagedParts { dir: self.dir, done_bytes, taken_bytes }));
        }
        staged
    }

    /// Returns whether the directory may be changed.
    pub(crate) fn is_owned(&self) -> bool {
        self.access == Access::ReadWrite
    }

    /// Checks that this data manager still owns the directory. If the directory was moved away, further writes would be
    /// lost.
    pub(crate) fn ensure_owned(&self) -> std::result::Result<(), Lost> {
        if let Some(lock) = lock(&self.lock).as_ref() {
            lock.look()?;
        }
        Ok(())
    }

    /// Releases the directory, so that another process may open it. Nothing may be written here after that.
    pub(crate) fn release(&self) {
        drop(lock(&self.lock).take());
    }

    /// Records the corruption of a chunk, for the next verification to report.
    pub(crate) fn record_damage(&self, id: ChunkId, reason: String) {
        lock(&self.damage).push((id, reason));
    }

    /// Removes and returns the recorded corruption of the selected chunks.
    pub(crate) fn take_damage(&self, is_selected: impl Fn(&ChunkId) -> bool) -> Vec<(ChunkId, String)> {
        lock(&self.damage).extract_if(.., |(id, _)| is_selected(id)).collect()
    }

    fn next_suffix(&self) -> u64 {
        self.last_suffix.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Deletes the directories that earlier runs moved to the trash.
    pub(crate) fn empty_trash(&self) -> io::Result<()> {
        let mut result = Ok(());
        for entry in self.disk.list(Path::new(layout::TRASH))? {
            let number = entry.name.to_str().and_then(layout::parse_set_aside_name).map(|(_, number)| number);
            if number.is_none_or(|number| number > self.last_suffix_at_startup) {
                // The entry is not the data manager's, or this run moved it here and a removal task will delete it.
                continue;
            }
            let removed = self.disk.remove_tree(&Path::new(layout::TRASH).join(&entry.name));
            result = result.and(removed);
        }
        result
    }

    /// Moves a hidden chunk's directory to the trash or, if it is corrupt, to quarantine. Returns its new path, or
    /// `None` if the directory does not exist.
    ///
    /// The move need not be durable yet. The decision to remove the chunk already is, so the next startup would repeat
    /// the move.
    pub(crate) fn move_away(&self, record: &Record, why: HideReason) -> io::Result<Option<PathBuf>> {
        let path = record.path();
        let moved = if why == HideReason::Damaged {
            self.move_to_quarantine(&record.id, &path)
        } else {
            let destination = layout::aside_path(layout::TRASH, &record.id, self.next_suffix());
            self.disk.take_away(&path, &destination).map(|()| destination)
        };
        match moved {
            Err(error) if is_absent(&error) => Ok(None),
            moved => moved.map(Some),
        }
    }

    /// Moves a directory to quarantine without changing it.
    fn move_to_quarantine(&self, id: &ChunkId, path: &Path) -> io::Result<PathBuf> {
        let destination = layout::aside_path(layout::QUARANTINE, id, self.next_suffix());
        match self.disk.move_dir(path, &destination) {
            // The directory is on another mount and cannot leave it. It is renamed in place, to a name that
            // no chunk has.
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                drop(self.disk.remove_dir(&destination));
                let mut name = OsString::from(".");
                name.push(destination.file_name().unwrap_or_default());
                let sibling_path = path.with_file_name(name);
                self.disk.rename(path, &sibling_path).map(|()| sibling_path)
            }
            moved => moved.map(|()| destination),
        }
    }

    /// Syncs a chunk's parent directory, which makes a move out of it durable.
    pub(crate) fn sync_parent(&self, record: &Record) -> io::Result<()> {
        if let Some(parent) = record.path().parent() {
            self.disk.sync_dir(parent)?;
        }
        Ok(())
    }

    /// Moves an incomplete or corrupt directory from a chunk's path to quarantine. The move is durable on return.
    pub(crate) fn quarantine_durably(&self, id: &ChunkId, path: &Path) -> io::Result<()> {
        match self.move_to_quarantine(id, path) {
            Err(error) if is_absent(&error) => return Ok(()),
            moved => moved?,
        };
        self.disk.sync_dir(Path::new(layout::QUARANTINE))?;
        if let Some(parent) = path.parent() {
            self.disk.sync_dir(parent)?;
        }
        Ok(())
    }

    /// Replaces the directory at `target` with a staged chunk, and moves the old directory to quarantine. If the file
    /// system can exchange directories atomically, a reader always finds either the old or the new files.
    pub(crate) fn replace(&self, id: &ChunkId, staged: &Path, target: &Path) -> io::Result<()> {
        if self.disk.exchange(staged, target).is_err() {
            self.quarantine_durably(id, target)?;
            return self.disk.rename(staged, target);
        }
        if let Err(error) = self.move_to_quarantine(id, staged) {
            tracing::warn!(chunk = hex_id(id), %error, "a replaced copy of a chunk is deleted instead of quarantined");
        }
        Ok(())
    }

    /// Removes a chunk's parent directories if they are empty. Only the publisher may call this, so that no directory
    /// disappears while a chunk is being moved into it.
    pub(crate) fn remove_empty_parents(&self, record: &Record) {
        if record.foreign_path.is_some() {
            return;
        }
        let path = record.path();
        // The dataset's own directory stays, because the next chunk of the dataset needs it.
        for parent in path.ancestors().skip(1).take(2) {
            if self.disk.remove_dir(parent).is_err() {
                return;
            }
        }
    }
}

/// Locks a data directory, and creates the internal directories in it.
fn lock_and_prepare(disk: &Disk, root_text: &str) -> Result<DirLock> {
    let failed = |error| Error::io(format!("opening the data directory {root_text}"), error);
    ensure_no_foreign_entries(disk).map_err(failed)?;
    let lock = disk.lock_tree(Path::new(layout::LOCK)).map_err(|error| lock_error(disk, root_text, error))?;
    for name in INTERNAL_DIRS {
        create_internal_dir(disk, Path::new(name)).map_err(failed)?;
    }

    if !disk.keeps_names().map_err(failed)? {
        tracing::warn!(
            data_dir = root_text,
            "its file system cannot sync a directory: a power failure may lose new chunks"
        );
    }
    Ok(lock)
}

/// Protects a user's files: fails if a directory that was never a data directory has entries at paths that the data
/// manager deletes or overwrites.
fn ensure_no_foreign_entries(disk: &Disk) -> io::Result<()> {
    let kind = |name: &str| host::if_exists(disk.stat(Path::new(name))).map(|stat| Some(stat?.kind));
    // Every directory that was ever opened for writing has a quarantine directory.
    if kind(layout::QUARANTINE)?.is_some() {
        return Ok(());
    }

    let mut foreign = Vec::new();
    if disk.is_foreign_lock(Path::new(layout::LOCK))? {
        foreign.push(PathBuf::from(layout::LOCK));
    }
    for (dir, names) in [
        (layout::STAGING, OwnNames(&["0x%/**"])),
        (layout::TRASH, OwnNames(&["0x%-#/**"])),
        (layout::CATALOGUE, OwnNames(&["snapshot*", "journal*", "names", "mounts"])),
    ] {
        if kind(dir)? == Some(Kind::Dir) {
            foreign.extend(disk.foreign_entries(Path::new(dir), names)?);
        }
    }

    let Some(path) = foreign.first() else { return Ok(()) };
    let reason = format!(
        "the data manager did not create {}, but needs that path: move it, or choose another directory",
        path.display()
    );
    Err(io::Error::new(io::ErrorKind::AlreadyExists, reason))
}

/// Creates an internal directory. Any other kind of file at its path is moved aside.
fn create_internal_dir(disk: &Disk, path: &Path) -> io::Result<()> {
    match disk.create_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            aside::move_aside(disk, path).and_then(|()| disk.create_dir_all(path)).map_err(|failure| {
                let reason =
                    format!("{} is not a directory, and cannot be moved aside: {failure}", path.display());
                io::Error::new(failure.kind(), reason)
            })
        }
        created => created,
    }
}

/// Lists a directory. If it cannot be read, this logs a warning and returns nothing, so that the data manager can still
/// start.
fn list_or_warn(disk: &Disk, path: &Path) -> Vec<Entry> {
    disk.list(path).unwrap_or_else(|error| {
        if !is_absent(&error) {
            tracing::warn!(%error, "cannot read a directory; skipping it");
        }
        Vec::new()
    })
}

/// Returns the highest suffix of the directories in the trash and in quarantine. If a higher one is missed, a move to
/// that name fails, and the retry takes the next number.
fn highest_suffix(disk: &Disk) -> u64 {
    let mut highest = 0;
    for parent in [layout::TRASH, layout::QUARANTINE] {
        for entry in list_or_warn(disk, Path::new(parent)) {
            let number = entry.name.to_str().and_then(layout::parse_set_aside_name).map(|(_, number)| number);
            highest = highest.max(number.unwrap_or_default());
        }
    }
    highest
}

fn lock_error(disk: &Disk, root_text: &str, error: LockError) -> Error {
    let lock = layout::LOCK;
    let is_no_file = || disk.stat(Path::new(lock)).is_ok_and(|stat| stat.kind != Kind::File);

    let what = match error {
        LockError::Held { pid: Some(pid) } if pid == std::process::id() => {
            format!(
                "already open in this process ({pid}): close that data manager first. If it was closed \
                 or dropped, its tasks are still running; on a single-threaded runtime, await \
                 `close_in_task` before dropping it"
            )
        }
        LockError::Held { pid } => {
            let owner = pid.map_or("another process, perhaps in another container".to_string(), |pid| {
                format!("process {pid}")
            });
            format!("in use by {owner}: stop it, or choose another directory")
        }
        // Foreign files at other reserved paths are moved aside, but not this one: if two processes start together, the
        // second could move the lock file that the first has just created.
        LockError::Io(error) if is_no_file() => {
            let what = format!(
                "{root_text}/{lock} is not a regular file, so the data directory cannot be locked: the data \
                 manager did not create it; inspect it and move it away"
            );
            return Error::io(what, error);
        }
        LockError::Io(error) => return Error::io(format!("locking the data directory {root_text}"), error),
    };
    Error::new(ErrorKind::Locked, format!("the data directory {root_text} is {what}"))
}
