//! `OpenDir`: one open data directory. It handles locking, crash recovery at startup, and moving chunks to the trash or
//! to quarantine.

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

/// How often a read-only open reads the index, which the owner may replace during a read.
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
    /// Whether startup has visited every chunk directory, and each was complete or listed in the index. The background
    /// scan could then find no unknown chunk.
    pub(crate) has_scanned_all: bool,
    /// The metadata of the partial downloads found at startup, from their part maps.
    pub(crate) partial: HashMap<ChunkId, PartialChunk>,
    /// The highest suffix that an earlier run gave to a directory in the trash or in quarantine.
    found_aside: u64,
    /// The last suffix given to a directory in the trash or in quarantine. No suffix is used twice.
    last_aside: AtomicU64,
    /// `None` after the directory was released. Locked for that, and to check that the directory is still
    /// owned.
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
        let shown = disk.root().display().to_string();
        let failed = |error| Error::io(format!("opening the data directory {shown}"), error);
        let lock = match access {
            Access::ReadWrite => Some(lock_and_prepare(&disk, &shown)?),
            Access::ReadOnly => None,
        };

        let found_aside = last_aside(&disk);
        let mut data_dir = OpenDir {
            disk,
            dir,
            access,
            has_checked_chunks: false,
            has_scanned_all: false,
            partial: HashMap::new(),
            found_aside,
            last_aside: AtomicU64::new(found_aside),
            lock: Mutex::new(lock),
            damage: Mutex::default(),
        };

        let (contents, mut found) = data_dir.recover(locations).map_err(failed)?;
        let file = match access {
            Access::ReadWrite => Some(data_dir.resume_index(&contents, &mut found).map_err(failed)?),
            Access::ReadOnly => None,
        };
        Ok((data_dir, file, found))
    }

    /// Opens the index for appending, or rebuilds it.
    fn resume_index(&self, contents: &Contents, found: &mut StartupContents) -> io::Result<CatalogueFile> {
        // If the journal is short, its few chunks are inserted one by one later. That is cheaper than sorting
        // all chunks here.
        if contents.needs_snapshot() {
            found.ready.sort_by_key(|ready_chunk| ready_chunk.order());
        }
        let absent = found.absent.iter().map(|record| (record.clone(), HideReason::Away));
        let hidden: Vec<(Record, HideReason)> = found.hidden.iter().cloned().chain(absent).collect();
        CatalogueFile::resume(&self.disk, contents, &found.ready, &hidden)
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
        let mut found =
            StartupContents { ready, leases, staged: self.staged(), ..StartupContents::default() };

        self.hide_absent(&mut found);
        let kept = self.resolve_announced(mem::take(&mut contents.announced), &mut found)?;
        found.ready.extend(kept.iter().filter_map(|record| locations.ready_chunk(record)));

        for (record, why) in mem::take(&mut contents.hidden) {
            match why {
                HideReason::Away if scan::check(&self.disk, &record).is_ok() => {
                    found.ready.extend(locations.ready_chunk(&record));
                }
                HideReason::Away => found.hidden.push((record, why)),
                HideReason::Unwanted | HideReason::Damaged => {
                    let dir_exists = self.dir_exists(&record)?;
                    // A deletion must not be forgotten. The removal is tried, and the chunk stays hidden as
                    // long as it fails.
                    if dir_exists.is_none() {
                        found.unverified.push(record.id);
                    }
                    if dir_exists != Some(false) {
                        found.hidden.push((record, why));
                    }
                }
            }
        }

        if let Some(doubt) = &contents.rebuild_reason {
            self.has_checked_chunks = found.ready.is_empty();
            self.scan_into(&mut found, &contents.deleted, locations)?;
            // A new data directory has no catalogue either, which is no reason for a warning.
            if !found.ready.is_empty() && self.access == Access::ReadWrite {
                tracing::warn!(data_dir = %self.disk.root().display(), %doubt, "the chunk catalog was rebuilt from the directories");
            }
        }
        Ok((contents, found))
    }

    /// Moves chunks without a directory from `ready` to `absent`, for instance because a dataset is not
    /// mounted.
    ///
    /// Only the first chunk of each dataset is checked. If it is missing, all chunks of the dataset are
    /// checked.
    fn hide_absent(&self, found: &mut StartupContents) {
        let is_absent =
            |ready_chunk: &Arc<ReadyChunk>| matches!(self.dir_exists(&ready_chunk.record()), Ok(Some(false)));
        let first = found.ready.chunk_by(|one, other| one.dataset_id() == other.dataset_id());
        let lacking: HashSet<DatasetId> = first
            .filter_map(|dataset| dataset.first())
            .filter(|ready_chunk| is_absent(ready_chunk))
            .map(|ready_chunk| *ready_chunk.dataset_id())
            .collect();

        if lacking.is_empty() {
            return;
        }
        let absent = found.ready.extract_if(.., |ready_chunk| {
            lacking.contains(ready_chunk.dataset_id()) && is_absent(ready_chunk)
        });
        found.absent = absent.map(|ready_chunk| ready_chunk.record()).collect();
        let count = found.absent.len();
        tracing::warn!(data_dir = %self.disk.root().display(), count, "chunks are missing on disk, and are hidden until their files return");
        for record in &found.absent {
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
        found: &mut StartupContents,
    ) -> io::Result<Vec<Record>> {
        let staged: HashSet<ChunkId> = found.staged.iter().map(|(id, _)| *id).collect();
        let mut kept = Vec::new();
        for record in announced {
            if self.dir_exists(&record)? == Some(true) {
                kept.push(record);
            } else if !staged.contains(&record.id) {
                found.hidden.push((record, HideReason::Away));
            }
        }
        if self.access == Access::ReadOnly { Ok(kept) } else { self.make_durable(kept) }
    }

    /// Adds the chunks that are in the directories but not in the index.
    fn scan_into(
        &mut self,
        found: &mut StartupContents,
        deleted: &HashSet<ChunkId>,
        locations: &mut Locations,
    ) -> io::Result<()> {
        let ready = found.ready.iter().map(|ready_chunk| ready_chunk.id);
        let hidden = found.hidden.iter().map(|(record, _)| record).chain(&found.absent);
        let known: HashSet<ChunkId> = ready.chain(hidden.map(|record| record.id)).collect();
        let mut sequence = found.last_sequence();
        self.has_scanned_all = true;

        for candidate in scan::Walk::begin(&self.disk)?.filter(|candidate| !known.contains(&candidate.id)) {
            let scan::Inspection::Chunk(mut record) = scan::inspect(&self.disk, self.dir, &candidate) else {
                self.has_scanned_all = false;
                continue;
            };
            sequence += 1;
            record.sequence = sequence;
            if deleted.contains(&record.id) {
                found.hidden.push((record, HideReason::Unwanted));
            } else {
                found.ready.extend(locations.ready_chunk(&record));
            }
        }
        Ok(())
    }

    /// Syncs directories into which a killed run may have renamed chunks without a sync. Returns the chunks
    /// that are durable now. Chunks in a directory that cannot be opened are left out, because it cannot be
    /// synced either.
    fn make_durable(&self, mut kept: Vec<Record>) -> io::Result<Vec<Record>> {
        let paths: Vec<PathBuf> = kept.iter().map(Record::path).collect();
        let parents: BTreeSet<&Path> = paths.iter().filter_map(|path| path.parent()).collect();
        if parents.len() > SINGLE_SYNCS_MAX && self.disk.try_sync_all()? {
            return Ok(kept);
        }
        for parent in parents {
            match self.disk.sync_dir(parent) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    tracing::warn!(%error, "chunks of a directory that cannot be opened are not shown");
                    kept.retain(|record| record.path().parent() != Some(parent));
                }
                synced => synced?,
            }
        }
        Ok(kept)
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

    fn next_aside(&self) -> u64 {
        self.last_aside.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Deletes the directories that earlier runs moved to the trash.
    pub(crate) fn empty_trash(&self) -> io::Result<()> {
        let mut result = Ok(());
        for entry in self.disk.list(Path::new(layout::TRASH))? {
            let number = entry.name.to_str().and_then(layout::parse_set_aside_name).map(|(_, number)| number);
            if number.is_none_or(|number| number > self.found_aside) {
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
            let aside = layout::aside_path(layout::TRASH, &record.id, self.next_aside());
            self.disk.take_away(&path, &aside).map(|()| aside)
        };
        match moved {
            Err(error) if is_absent(&error) => Ok(None),
            moved => moved.map(Some),
        }
    }

    /// Moves a directory to quarantine without changing it.
    fn move_to_quarantine(&self, id: &ChunkId, path: &Path) -> io::Result<PathBuf> {
        let aside = layout::aside_path(layout::QUARANTINE, id, self.next_aside());
        match self.disk.move_dir(path, &aside) {
            // The directory is on another mount and cannot leave it. It is renamed in place, to a name that
            // no chunk has.
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                drop(self.disk.remove_dir(&aside));
                let mut name = OsString::from(".");
                name.push(aside.file_name().unwrap_or_default());
                let beside = path.with_file_name(name);
                self.disk.rename(path, &beside).map(|()| beside)
            }
            moved => moved.map(|()| aside),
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
fn lock_and_prepare(disk: &Disk, shown: &str) -> Result<DirLock> {
    let failed = |error| Error::io(format!("opening the data directory {shown}"), error);
    ensure_no_foreign_entries(disk).map_err(failed)?;
    let lock = disk.lock_tree(Path::new(layout::LOCK)).map_err(|error| lock_error(disk, shown, error))?;
    for name in INTERNAL_DIRS {
        create_internal_dir(disk, Path::new(name)).map_err(failed)?;
    }

    if !disk.keeps_names().map_err(failed)? {
        tracing::warn!(
            data_dir = shown,
            "its file system cannot sync a directory: a power failure may lose new chunks"
        );
    }
    Ok(lock)
}

/// Protects a user's files: fails if a directory that was never a data directory has entries at paths that the data
/// manager deletes or overwrites.
fn ensure_no_foreign_entries(disk: &Disk) -> io::Result<()> {
    let kind = |name: &str| host::if_exists(disk.stat(Path::new(name))).map(|stat| Some(stat?.kind));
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
fn last_aside(disk: &Disk) -> u64 {
    let mut last = 0;
    for parent in [layout::TRASH, layout::QUARANTINE] {
        for entry in list_or_warn(disk, Path::new(parent)) {
            let number = entry.name.to_str().and_then(layout::parse_set_aside_name).map(|(_, number)| number);
            last = last.max(number.unwrap_or_default());
        }
    }
    last
}

fn lock_error(disk: &Disk, shown: &str, error: LockError) -> Error {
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
                "{shown}/{lock} is not a regular file, so the data directory cannot be locked: the data \
                 manager did not create it; inspect it and move it away"
            );
            return Error::io(what, error);
        }
        LockError::Io(error) => return Error::io(format!("locking the data directory {shown}"), error),
    };
    Error::new(ErrorKind::Locked, format!("the data directory {shown} is {what}"))
}
