//! `StreamsDir`: the data directory, which contains the named streams. `docs/formats/streams.md` specifies its layout.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fmt, io};

use chunk_store::checksum;
use host::{Clock, DirLock, Disk, LockError, OwnNames, Space, if_exists, locked};
use rtrans::TransId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::error::{Error, NotOwner};
use crate::log::location::LogLocation;
use crate::metadata::diverged::split_name;
use crate::metadata::identity::{IDENTITY, Identity};
use crate::metadata::name::{folder_with_id, random_id, table_of};
use crate::metadata::own_files::{LOG_FILES, SPILL_FILES, STREAM_FILES, foreign_in_stream};
use crate::metadata::{StreamMetadata, ballast};

pub(crate) const STREAMS: &str = "streams";
pub(crate) const REMOVED: &str = "removed";
pub(crate) const SET_ASIDE: &str = "set-aside";
/// Holds diverged logs, until their records are recovered.
pub(crate) const DIVERGED: &str = "strays";
pub(crate) const METADATA_FILE: &str = "stream.json";
pub(crate) const ERASURES: &str = "erasures.json";
pub(crate) const GROUPS: &str = "groups.json";
pub(crate) const MEMBERS: &str = "members";
pub(crate) const OFFSET_INDEX_FILE: &str = "marks.json";
pub(crate) const OFFSETS: &str = "offsets";
pub(crate) const LOG: &str = "log";
pub(crate) const NEXT_LOG: &str = "log.next";
/// Holds the files of a folder that is moved out of a container's image.
const TRANSIT: &str = ".loghold-transit";
/// The working directory of the SQL engines, in which they create their spill files.
const SPILL: &str = "query-spill";

/// Earlier versions replaced a log with a renumbered copy. This file is in such a copy until the store has recorded that it
/// continues the table, and lists the pending erasures with the copy's record ids.
pub(super) const REPLACEMENT_MARKER: &str = "joining.json";

/// The name prefix of the empty files that exist while a memory-heavy background job of a stream runs. `CrashLoopGuard`
/// counts one that it finds at startup as a crash of that job.
const WORK_MARKER_PREFIX: &str = "working.";

/// The size limit for reading a small file, such as a stream's metadata. Loghold never writes a larger one.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Opens a subdirectory of a simulated disk as a separate disk.
pub(crate) type SimulatedFolders = Arc<dyn Fn(&Path) -> Disk + Send + Sync>;

/// The stored list of a stream's unfinished erasures. Only the `Keyed` form can have a checksum.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum ErasuresFile<T> {
    Keyed { requests: T },
    Bare(T),
}

/// The part of the data directory that a change affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeScope<'a> {
    /// The files at the root of the directory, which hold the state of consumer groups.
    Root,
    /// The folder of the stream with this table.
    Table(&'a str),
}

/// The parts of the data directory in which small files (those outside the logs) have changed, so that the journal has
/// to replicate them again.
#[derive(Debug, Default)]
pub(crate) struct DirtySet {
    pub(crate) root: bool,
    pub(crate) tables: BTreeSet<String>,
}

impl DirtySet {
    pub(crate) fn insert(&mut self, scope: ChangeScope<'_>) {
        match scope {
            ChangeScope::Root => self.root = true,
            ChangeScope::Table(table) => {
                self.tables.insert(table.to_owned());
            }
        }
    }

    pub(crate) fn merge(&mut self, other: DirtySet) {
        self.root |= other.root;
        self.tables.extend(other.tables);
    }
}

pub(crate) struct StreamsDir {
    disk: Disk,
    simulated: Option<SimulatedFolders>,
    is_real: bool,
    /// What has changed since the journal's last round. `None` without a journal.
    dirty: Mutex<Option<DirtySet>>,
    /// Locked while [`TRANSIT`] is in use.
    transit: Mutex<()>,
    /// The exclusive lock on the data directory. `None` if the directory is opened read-only.
    _lock: Option<DirLock>,
}

/// Why the metadata of a local stream cannot be loaded.
#[derive(Clone, Debug)]
pub(crate) struct MetadataLoadError {
    pub(crate) source: Error,
    /// Whether the local metadata file is missing or damaged, so that the store's copy may replace it.
    pub(crate) is_lost: bool,
}

impl StreamsDir {
    /// Opens a directory and locks it exclusively. Creates the directory if necessary.
    pub(crate) fn open(dir: &Path) -> Result<StreamsDir, Error> {
        let dir = StreamsDir { is_real: true, ..StreamsDir::open_on(Disk::open(dir)?, None)? };
        for folder in [STREAMS, REMOVED, SET_ASIDE, MEMBERS] {
            dir.make_private(Path::new(folder));
        }
        for table in dir.folders(STREAMS)? {
            dir.make_log_private(&table);
        }
        let _leftovers_are_empty = dir.disk.remove_own(Path::new(SPILL), SPILL_FILES);
        Ok(dir)
    }

    /// Creates the directory for spill files if necessary, and returns its path.
    pub(crate) fn ensure_spill_dir(&self) -> Result<PathBuf, Error> {
        self.ensure_in_place()?;
        let folder = Path::new(SPILL);
        let path = self.root().join(folder);
        self.disk.ensure_dir(folder)?;
        if self.disk.stat(folder)?.kind != host::Kind::Dir {
            return Err(Error::data_dir(format!("{} is not a directory", path.display())));
        }
        self.make_private(folder);
        Ok(path)
    }

    pub(crate) fn open_on(disk: Disk, simulated: Option<SimulatedFolders>) -> Result<StreamsDir, Error> {
        let lock = disk.lock(Path::new("LOCK")).map_err(|error| match error {
            LockError::Io(error) => Error::from(error),
            held @ LockError::Held { .. } => {
                NotOwner::DirectoryLocked { dir: disk.root().to_owned(), source: held.into() }.into()
            }
        })?;
        disk.undo_transit(Path::new(TRANSIT))?;
        disk.create_dir_all(Path::new(STREAMS))?;
        disk.create_dir_all(Path::new(REMOVED))?;
        Ok(StreamsDir {
            disk,
            simulated,
            is_real: false,
            dirty: Mutex::default(),
            transit: Mutex::default(),
            _lock: Some(lock),
        })
    }

    /// Denies other users of the machine access to a folder. Does nothing on a simulated disk.
    fn make_private(&self, folder: &Path) {
        let path = self.root().join(folder);
        if self.is_real
            && !path.is_symlink()
            && let Err(error) = if_exists(host::make_private(&path))
        {
            tracing::warn!(path = %path.display(), %error, "other users of this machine can read it");
        }
    }

    fn make_log_private(&self, table: &str) {
        self.make_private(&stream_folder(table));
        self.make_private(&stream_path(table, LOG));
        self.make_private(&stream_path(table, NEXT_LOG));
    }

    /// Opens a directory read-only and without the lock, so a server may be running in it.
    pub(crate) fn open_read_only(dir: &Path) -> Result<StreamsDir, Error> {
        Ok(StreamsDir {
            disk: Disk::open_existing(dir)?,
            simulated: None,
            is_real: true,
            dirty: Mutex::default(),
            transit: Mutex::default(),
            _lock: None,
        })
    }

    /// Fails if the directory was moved or its disk was unmounted. This matters because logs are opened by path.
    pub(crate) fn ensure_in_place(&self) -> Result<(), Error> {
        if self.disk.is_in_place().unwrap_or(false) {
            return Ok(());
        }
        Err(Error::data_dir(format!("{} is no longer the directory that was opened", self.root().display())))
    }

    pub(crate) fn root(&self) -> &Path {
        self.disk.root()
    }

    pub(crate) fn disk(&self) -> &Disk {
        &self.disk
    }

    pub(crate) fn space(&self) -> Option<Space> {
        self.disk.space().ok()
    }

    pub(crate) fn enable_dirty_tracking(&self) {
        locked(&self.dirty).get_or_insert_default();
    }

    /// Tells the journal that files outside the logs have changed in `scope`, so that it replicates them again.
    pub(crate) fn mark_dirty(&self, scope: ChangeScope<'_>) {
        if let Some(dirty) = &mut *locked(&self.dirty) {
            dirty.insert(scope);
        }
    }

    pub(crate) fn take_dirty(&self) -> DirtySet {
        locked(&self.dirty).as_mut().map_or_default(std::mem::take)
    }

    /// Schedules the files of `scope` for replication by the journal, and returns `result`, the outcome of a write to
    /// them. Even a failed write may have changed a file.
    pub(crate) fn mark_dirty_after(
        &self,
        scope: ChangeScope<'_>,
        result: io::Result<()>,
    ) -> Result<(), Error> {
        self.mark_dirty(scope);
        Ok(result?)
    }

    /// Returns the names of all stream folders, with or without metadata.
    pub(crate) fn tables(&self) -> Result<Vec<String>, Error> {
        self.folders(STREAMS)
    }

    pub(crate) fn save_identity(&self, identity: &Identity) -> Result<(), Error> {
        Ok(ballast::publish_file(&self.disk, Path::new(IDENTITY), &to_json(identity)?)?)
    }

    /// Returns the metadata of each stream by table, or the reason why it cannot be read.
    pub(crate) fn streams(
        &self,
    ) -> Result<BTreeMap<String, Result<StreamMetadata, MetadataLoadError>>, Error> {
        let mut streams = BTreeMap::new();
        for table in self.folders(STREAMS)? {
            let metadata = match self.metadata(&table) {
                Ok(Some(metadata)) => Ok(metadata),
                Ok(None) => match self.missing_metadata_error(&table) {
                    Some(error) => Err(error),
                    None => continue,
                },
                Err(error) => Err(error),
            };
            streams.insert(table, metadata);
        }
        Ok(streams)
    }

    /// Returns the metadata of a table's stream, or `None` if the file does not exist.
    pub(crate) fn metadata(&self, table: &str) -> Result<Option<StreamMetadata>, MetadataLoadError> {
        self.metadata_at(&stream_path(table, METADATA_FILE))
    }

    pub(super) fn metadata_at(&self, path: &Path) -> Result<Option<StreamMetadata>, MetadataLoadError> {
        let bytes =
            self.read(path).map_err(|error| MetadataLoadError { source: error.into(), is_lost: false })?;
        let Some(bytes) = bytes else { return Ok(None) };
        let full_path = self.root().join(path);
        match StreamMetadata::decode(&bytes) {
            Ok(metadata) => Ok(Some(metadata)),
            Err(DecodeError::Corrupt(reason)) => Err(MetadataLoadError {
                source: Error::data_dir(format!("{} is corrupt: {reason}", full_path.display())),
                is_lost: true,
            }),
            Err(newer) => {
                Err(MetadataLoadError { source: Error::undecodable(&full_path, newer), is_lost: false })
            }
        }
    }

    /// Returns an error for a folder without metadata if its log has had records. Otherwise the folder is only the
    /// leftover of a crash during creation.
    fn missing_metadata_error(&self, table: &str) -> Option<MetadataLoadError> {
        let has_records = self.log_location(table, table).open_reader().ok()?.next_id() > TransId::FIRST;
        let reason = format!("{} is missing", self.root().join(stream_path(table, METADATA_FILE)).display());
        has_records.then_some(MetadataLoadError { source: Error::data_dir(reason), is_lost: true })
    }

    /// Creates a stream. Writing the metadata is the commit point: a crash before that leaves a folder without records.
    pub(crate) fn create_stream(
        &self,
        table: &str,
        metadata: &StreamMetadata,
        clock: &Clock,
    ) -> Result<(), Error> {
        self.create_log(table, clock)?;
        self.save_metadata(table, metadata)
    }

    /// Creates the log of a stream, unless it exists.
    pub(crate) fn create_log(&self, table: &str, clock: &Clock) -> Result<(), Error> {
        self.ensure_in_place()?;
        self.disk.create_dir_all(&stream_path(table, LOG))?;
        self.make_log_private(table);
        Ok(self.log_location(table, table).create_writer(clock)?.close()?)
    }

    /// Returns the contents that a file has in a new log. Uses the place of `log.next` in `folder` to create one.
    pub(crate) fn file_of_new_log(&self, folder: &Path, name: &str, clock: &Clock) -> Result<Vec<u8>, Error> {
        let log = folder.join(NEXT_LOG);
        self.disk.create_dir_all(&log)?;
        self.log_location_at(&log, NEXT_LOG).create_writer(clock)?.close()?;
        let contents = self.read(&log.join(name))?.unwrap_or_default();
        self.delete(&log, LOG_FILES)?;
        Ok(contents)
    }

    pub(crate) fn save_metadata(&self, table: &str, metadata: &StreamMetadata) -> Result<(), Error> {
        let result = self.disk.publish_file(&stream_path(table, METADATA_FILE), &metadata.encode());
        self.mark_dirty_after(ChangeScope::Table(table), result)
    }

    /// Returns the location of a stream's log.
    pub(crate) fn log_location(&self, table: &str, stream: &str) -> LogLocation {
        self.log_location_at(&stream_path(table, LOG), stream)
    }

    pub(super) fn log_location_at(&self, path: &Path, stream: &str) -> LogLocation {
        let simulated = self.simulated.as_ref().map(|open_folder| open_folder(path));
        LogLocation::Named { dir: self.root().join(path), stream: stream.to_owned(), simulated }
    }

    /// Returns the pending erasures from the marker file of a log that has replaced a stream's old log. Returns `None`
    /// if no replacement is unfinished.
    pub(crate) fn replacement_erasures<T: DeserializeOwned>(
        &self,
        table: &str,
    ) -> Result<Option<Vec<T>>, Error> {
        self.read_erasures(&stream_path(table, LOG).join(REPLACEMENT_MARKER))
    }

    pub(crate) fn has_unfinished_replacement(&self, table: &str) -> bool {
        self.disk.stat(&stream_path(table, LOG).join(REPLACEMENT_MARKER)).is_ok()
    }

    /// Finishes a log replacement: deletes the old log, which may contain erased records, and then the file that marks
    /// the replacement as unfinished.
    pub(crate) fn finish_log_replacement(&self, table: &str) -> Result<(), Error> {
        self.remove_next_log(table)?;
        self.disk.remove_file(&stream_path(table, LOG).join(REPLACEMENT_MARKER))?;
        self.mark_dirty_after(ChangeScope::Table(table), self.disk.sync_dir(&stream_path(table, LOG)))
    }

    pub(crate) fn remove_next_log(&self, table: &str) -> Result<(), Error> {
        if if_exists(self.disk.stat(&stream_path(table, NEXT_LOG)))?.is_some() {
            self.delete(&stream_path(table, NEXT_LOG), LOG_FILES)?;
            self.disk.sync_dir(&stream_folder(table))?;
        }
        Ok(())
    }

    pub(crate) fn erasures<T: DeserializeOwned>(&self, table: &str) -> Result<Vec<T>, Error> {
        Ok(self.read_erasures(&stream_path(table, ERASURES))?.unwrap_or_default())
    }

    pub(crate) fn save_erasures(&self, table: &str, erasures: &[impl Serialize]) -> Result<(), Error> {
        self.mark_dirty_after(
            ChangeScope::Table(table),
            self.write_erasures(&stream_path(table, ERASURES), erasures),
        )
    }

    /// Reads a JSON file with a checksum. Returns `None` if it is missing or corrupt.
    pub(crate) fn read_intact<T: DeserializeOwned>(
        &self,
        format: Format,
        path: &Path,
    ) -> Result<Option<T>, Error> {
        let Some(bytes) = self.read(path)? else { return Ok(None) };
        let name = self.root().join(path).display().to_string();
        Ok(sealer::Error::skip_corrupt(name, checksum::decode(format, &bytes))?)
    }

    pub(super) fn read_erasures<T: DeserializeOwned>(&self, path: &Path) -> Result<Option<Vec<T>>, Error> {
        let Some(bytes) = self.read(path)? else { return Ok(None) };
        let path = self.root().join(path);
        match checksum::decode(Format::new("erasure list", 1), &bytes) {
            Ok(ErasuresFile::Keyed { requests } | ErasuresFile::Bare(requests)) => Ok(Some(requests)),
            Err(DecodeError::Corrupt(reason)) => {
                let advice = "remove that file, and request the unfinished erasures again";
                Err(Error::data_dir(format!("{} is corrupt: {reason}; {advice}", path.display())))
            }
            Err(newer) => Err(Error::undecodable(&path, newer)),
        }
    }

    /// Writes a stream's pending erasure requests to `path`. The file has a checksum, because a damaged record id would
    /// erase the wrong row.
    fn write_erasures(&self, path: &Path, requests: &[impl Serialize]) -> io::Result<()> {
        self.disk.publish_file(path, &checksum::add(&to_json(&ErasuresFile::Keyed { requests })?))
    }

    /// Returns the names of the marker files that a stream's memory-heavy background jobs keep while they run. Markers
    /// are only hints for detecting a crash loop, so listing, creating and deleting them ignores errors.
    pub(crate) fn work_markers(&self, table: &str) -> Vec<String> {
        let entries = self.disk.list(&stream_folder(table)).unwrap_or_default();
        let names =
            entries.iter().filter_map(|entry| entry.name.to_str()).filter(|name| STREAM_FILES.has_file(name));
        names.filter_map(|name| Some(name.strip_prefix(WORK_MARKER_PREFIX)?.to_owned())).collect()
    }

    pub(crate) fn create_work_marker(&self, table: &str, marker: &str) {
        drop(self.disk.create_file(&stream_path(table, &format!("{WORK_MARKER_PREFIX}{marker}"))));
    }

    pub(crate) fn remove_work_marker(&self, table: &str, marker: &str) {
        drop(self.disk.remove_file(&stream_path(table, &format!("{WORK_MARKER_PREFIX}{marker}"))));
    }

    /// Returns the total size of a stream's log files, skipping those that cannot be read.
    pub(crate) fn log_bytes(&self, table: &str) -> u64 {
        self.bytes_below(&stream_path(table, LOG))
    }

    fn bytes_below(&self, folder: &Path) -> u64 {
        let mut bytes = 0;
        for entry in self.disk.list(folder).unwrap_or_default() {
            let path = folder.join(entry.name);
            bytes += match entry.kind {
                host::Kind::File => self.disk.stat(&path).map_or(0, |stat| stat.len),
                _ => self.bytes_below(&path),
            };
        }
        bytes
    }

    /// Returns the idle time of each consumer group. `None` if the file is missing or unreadable: it can be rebuilt.
    pub(crate) fn groups(&self) -> Option<BTreeMap<String, u64>> {
        serde_json::from_slice(&self.read(Path::new(GROUPS)).ok()??).ok()
    }

    pub(crate) fn save_groups(&self, idle: &BTreeMap<String, u64>) -> Result<(), Error> {
        self.mark_dirty_after(ChangeScope::Root, self.disk.publish_file(Path::new(GROUPS), &to_json(idle)?))
    }

    /// The commit point of a removal: moves the stream's folder to `removed`. It stays there until the table is deleted
    /// from the store.
    pub(crate) fn begin_removal(&self, table: &str) -> Result<(), Error> {
        self.move_stream(STREAMS, table, REMOVED, table)
    }

    /// Returns the tables whose removal is unfinished. A stream cannot be created while its removal is pending, so a
    /// folder in `removed` that has the name of a live stream is a user's copy, and is ignored.
    pub(crate) fn pending_removals(&self) -> Result<Vec<String>, Error> {
        let mut tables = self.own_folders(REMOVED)?;
        tables.retain(|table| !matches!(self.metadata(table), Ok(Some(_))));
        Ok(tables)
    }

    /// Deletes the log of a removed stream, and returns the stream's metadata. On a full disk, this frees the space
    /// that the rest of the removal needs.
    pub(crate) fn delete_removed_log(&self, table: &str) -> Result<Option<StreamMetadata>, Error> {
        for name in self.diverged_logs(table)? {
            self.remove_diverged(&name)?;
        }
        let folder = Path::new(REMOVED).join(table);
        self.disk.remove_own(&folder.join(LOG), LOG_FILES)?;
        match self.metadata_at(&folder.join(METADATA_FILE)) {
            Ok(metadata) => Ok(metadata),
            Err(error) if error.is_lost => Ok(None),
            Err(error) => Err(error.source),
        }
    }

    pub(crate) fn end_removal(&self, table: &str) -> Result<(), Error> {
        self.delete_stream_folder(&Path::new(REMOVED).join(table))?;
        // Sync the parent directory. Otherwise the removed stream's folder could reappear after a power cut, and block
        // a new stream of the same name.
        self.mark_dirty_after(ChangeScope::Table(table), self.disk.sync_dir(Path::new(REMOVED)))
    }

    /// Moves a stream's folder into the `set-aside` folder without deleting its log, and returns the new path.
    pub(crate) fn set_aside(&self, table: &str) -> Result<PathBuf, Error> {
        self.set_aside_from(STREAMS, table)
    }

    pub(super) fn set_aside_from(&self, folder: &str, table: &str) -> Result<PathBuf, Error> {
        let name = folder_with_id(split_name(table).0, &random_id());
        self.create_private_folder(SET_ASIDE)?;
        self.move_stream(folder, table, SET_ASIDE, &name)?;
        Ok(self.root().join(SET_ASIDE).join(name))
    }

    /// Creates a folder that other users cannot access.
    pub(crate) fn create_private_folder(&self, name: &str) -> Result<(), Error> {
        self.disk.create_dir_all(Path::new(name))?;
        self.make_private(Path::new(name));
        Ok(())
    }

    /// Renames a folder. overlayfs cannot do that if the folder is also in a lower layer, such as a container's image.
    pub(crate) fn rename_folder(&self, from: &Path, to: &Path) -> io::Result<()> {
        match self.disk.rename(from, to) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
            renamed => return renamed,
        }
        let _in_use = locked(&self.transit);
        // Moving a lower layer's file copies it. That must not fill the disk of the other streams.
        let bytes = self.bytes_below(from);
        if self.space().is_some_and(|space| space.free / 2 < bytes) {
            let message = format!(
                "{} is in a container's image, and moving it needs {} bytes of free space: use a volume for the \
                 data directory, or free the space and restart the server",
                self.root().join(from).display(),
                bytes.saturating_mul(2)
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        let transit = Path::new(TRANSIT);
        self.disk.create_dir_all(transit)?;
        self.make_private(transit);
        self.disk.move_through(from, to, transit)
    }

    /// Returns whether a table has a folder in `streams`, or one that a failed move would return there.
    pub(crate) fn has_stream_folder(&self, table: &str) -> io::Result<bool> {
        let folder = stream_folder(table);
        // The folder may be moving in either direction, so its own place is checked first and last.
        for path in [&folder, &Path::new(TRANSIT).join(&folder), &folder] {
            if if_exists(self.disk.stat(path))?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fails while a folder is being moved file by file, because a reader would miss its stream.
    pub(crate) fn ensure_no_transit(&self) -> Result<(), Error> {
        if if_exists(self.disk.stat(Path::new(TRANSIT)))?.is_none() {
            return Ok(());
        }
        Err(Error::unavailable(format!(
            "a stream is being moved within {}: retry, and if its server has crashed, start it first",
            self.root().display()
        )))
    }

    /// Durably renames `from/table` to `to/new_name`. Whatever has that name already is moved into the `set-aside`
    /// folder.
    pub(super) fn move_stream(&self, from: &str, table: &str, to: &str, new_name: &str) -> Result<(), Error> {
        let target = Path::new(to).join(new_name);
        if if_exists(self.disk.stat(&target))?.is_some() {
            self.set_foreign_aside(&target)?;
        }
        self.rename_folder(&Path::new(from).join(table), &target)?;
        let synced = [to, from].into_iter().try_for_each(|parent| self.disk.sync_dir(Path::new(parent)));
        self.mark_dirty_after(ChangeScope::Table(split_name(table).0), synced)
    }

    /// Recreates a stream's folder in a backup, empty. The folder is not a stream until it has metadata.
    pub(crate) fn clear(&self, table: &str) -> Result<(), Error> {
        let folder = stream_folder(table);
        if_exists(self.disk.remove_tree(&folder))?;
        Ok(self.disk.create_dir_all(&folder)?)
    }

    pub(crate) fn delete_stream_folder(&self, folder: &Path) -> Result<(), Error> {
        for log in [LOG, NEXT_LOG] {
            self.disk.remove_own(&folder.join(log), LOG_FILES)?;
        }
        self.delete(folder, STREAM_FILES)
    }

    /// Removes a folder. Loghold's own files are deleted, and any other files are moved into the `set-aside` folder.
    pub(crate) fn delete(&self, folder: &Path, names: OwnNames) -> Result<(), Error> {
        if !self.disk.remove_own(folder, names)? {
            self.set_foreign_aside(folder)?;
        }
        Ok(())
    }

    fn set_foreign_aside(&self, folder: &Path) -> Result<(), Error> {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let target = Path::new(SET_ASIDE).join(folder_with_id(&name, &random_id()));
        self.create_private_folder(SET_ASIDE)?;
        self.rename_folder(folder, &target)?;
        tracing::warn!(
            "files that Loghold did not create were moved to {}",
            self.root().join(target).display()
        );
        Ok(self.disk.sync_dir(Path::new(SET_ASIDE))?)
    }

    pub(super) fn own_folders(&self, dir: &str) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        for name in self.folders(dir)? {
            if self.is_own_folder(dir, &name)? {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Returns whether Loghold created a subfolder of `dir`: its stream metadata matches its name, or it has only the
    /// leftovers of an interrupted deletion.
    pub(super) fn is_own_folder(&self, dir: &str, name: &str) -> Result<bool, Error> {
        let folder = Path::new(dir).join(name);
        let table = if dir == DIVERGED { split_name(name).0 } else { name };
        Ok(match self.metadata_at(&folder.join(METADATA_FILE)) {
            Ok(Some(metadata)) => table_of(&metadata.name) == table,
            _ => foreign_in_stream(&self.disk, &folder)?.is_empty(),
        })
    }

    fn folders(&self, dir: &str) -> Result<Vec<String>, Error> {
        let entries =
            self.disk.list(Path::new(dir))?.into_iter().filter(|entry| entry.kind != host::Kind::File);
        Ok(entries.filter_map(|entry| entry.name.into_string().ok()).collect())
    }

    pub(crate) fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let Some(file) = if_exists(self.disk.open_file(path))? else { return Ok(None) };
        file.read_all(FILE_BYTES_MAX).map(Some)
    }
}

impl fmt::Debug for StreamsDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StreamsDir").field(&self.root()).finish()
    }
}

pub(super) fn stream_folder(table: &str) -> PathBuf {
    Path::new(STREAMS).join(table)
}

pub(crate) fn stream_path(table: &str, name: &str) -> PathBuf {
    stream_folder(table).join(name)
}

pub(crate) fn to_json(value: &impl Serialize) -> io::Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(io::Error::other)
}
