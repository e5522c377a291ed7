//! `CatalogueFile`: the persistent index of one data directory, which spares startup a scan of all directories.
//!
//! The index is a snapshot and a write-ahead journal. Both carry the same *generation* number, which increases with
//! each new snapshot. The journal *announces* a chunk before the rename that publishes it, so an announced chunk
//! counts only if its directory exists. Only the journal lists *hidden* chunks, which are deleted, corrupt or
//! unavailable.

mod fields;
pub(crate) mod journal;
mod orphaned;
pub(crate) mod snapshot;

use std::borrow::Borrow;
use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hashbrown::HashMap;
use host::{Disk, File, Kind, if_exists};

use crate::catalogue::chunk_ref::{Locations, ReadyChunk};
use crate::data_chunk::ChunkId;
use crate::data_dir::aside;
use crate::data_dir::index::journal::{
    JournalEntry, decode_journal, journal_generation, journal_header, journal_record, preamble_len,
};
use crate::data_dir::index::snapshot::{IndexSnapshot, SnapshotWriter, write_snapshot};
use crate::data_dir::reading::read_uncached;
use crate::io_errors;
use crate::on_disk::layout;
use crate::on_disk::record::{HideReason, Record};

/// The size limit of a snapshot, which is read into memory. It allows 64 million chunks.
const FILE_BYTES_MAX: u64 = 4 << 30;

/// A journal is replaced by a new snapshot if it has more records than this, and more than a quarter of the
/// snapshot's.
const JOURNAL_RECORDS_MAX: usize = 4_096;

/// The highest valid generation. It is never reached in practice, so incrementing a generation cannot overflow.
const GENERATION_MAX: u64 = u64::MAX / 2;

/// The minimum space that the journal keeps preallocated after its last record, enough for 1,500 deletions.
const JOURNAL_RESERVE_BYTES: u64 = 64 << 10;

/// The index of one data directory.
#[derive(Debug)]
pub(crate) struct CatalogueFile {
    disk: Disk,
    generation: u64,
    pub(crate) journal: File,
    journal_len: u64,
    /// Records since the snapshot. The journal begins with two records for each hidden chunk. They are not
    /// counted, because a new snapshot would need them again.
    pub(crate) journal_records: usize,
    /// Chunks in the snapshot, and hidden chunks at the beginning of the journal.
    snapshot_records: usize,
    /// The journal's space is allocated up to here, so that deletions can be recorded even if the disk is
    /// full.
    reserved_len: u64,
    /// After a snapshot failed for lack of disk space, the next attempt waits until the journal has more records than
    /// this.
    rewrite_after_records: usize,
}

/// The contents of the index at startup.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    generation: u64,
    /// Chunks in the snapshot, sorted by dataset, first block and sequence.
    pub(crate) ready: Vec<Arc<ReadyChunk>>,
    /// Chunks that the journal announced since the snapshot. Each was published only if its directory exists.
    pub(crate) announced: Vec<Record>,
    /// Chunks that must not be visible.
    pub(crate) hidden: Vec<(Record, HideReason)>,
    /// Deleted chunks whose records a corrupt index has lost, so that only their ids are known.
    pub(crate) deleted: HashSet<ChunkId>,
    /// Why the index cannot be trusted, if so. The directories must then be scanned.
    pub(crate) rebuild_reason: Option<String>,
    /// The length of the journal up to the end of its last valid record, in bytes.
    journal_valid_len: u64,
    /// Whether anything but zeros follows the last valid record.
    is_journal_torn: bool,
    journal_records: usize,
}

/// The last state of a chunk in the journal.
#[derive(Debug, Clone, Copy, Default)]
struct JournalState {
    hidden: Option<HideReason>,
    /// The position of the chunk's latest `Publishing` record, unless a `Gone` record follows it. A journal may have
    /// several `Publishing` records for one chunk.
    announcement: Option<usize>,
}

fn journal_path(generation: u64) -> PathBuf {
    Path::new(layout::CATALOGUE).join(format!("{}.{generation}", layout::JOURNAL))
}

/// Reads a file of the index. The inner result is the contents, `None` if the file does not exist, or the reason why it
/// is unusable, in which case the directories are scanned instead. The outer error is unrelated to the file, such as
/// too many open files.
///
/// A failed read is retried once. A transient failure must not lose the deletions, which only the journal records.
fn read_index_file(disk: &Disk, path: &Path) -> io::Result<Result<Option<Vec<u8>>, String>> {
    let read = || if_exists(read_uncached(disk, path, FILE_BYTES_MAX));
    match read().or_else(|_| read()) {
        Ok(bytes) => Ok(Ok(bytes)),
        Err(error) if io_errors::is_path_error(&error) || is_no_file(disk, path) => {
            Ok(Err(error.to_string()))
        }
        Err(error) => Err(error),
    }
}

/// Returns whether something other than a regular file is at this path.
fn is_no_file(disk: &Disk, path: &Path) -> bool {
    disk.stat(path).is_ok_and(|stat| stat.kind != Kind::File)
}

/// Reads the index of a data directory. The locations of its chunks are interned in `locations`.
pub(crate) fn read(disk: &Disk, dir: u16, locations: &mut Locations) -> io::Result<Contents> {
    let snapshot = match read_index_file(disk, Path::new(layout::SNAPSHOT))? {
        Ok(Some(snapshot)) => snapshot,
        Ok(None) => return without_snapshot(disk, "there is no snapshot".to_string()),
        Err(reason) => return without_snapshot(disk, format!("the snapshot cannot be read: {reason}")),
    };
    let mut contents = match IndexSnapshot::decode(&snapshot) {
        Ok(snapshot) if snapshot.generation > GENERATION_MAX => {
            return without_snapshot(disk, "the snapshot has an invalid number".to_string());
        }
        Ok(snapshot) => read_snapshot(&snapshot, dir, locations),
        Err(reason) => return without_snapshot(disk, format!("the snapshot: {reason}")),
    };
    drop(snapshot);

    match read_index_file(disk, &journal_path(contents.generation))? {
        Ok(Some(journal)) => read_journal(&journal, dir, &mut contents),
        _ if contents.rebuild_reason.is_some() => {}
        Ok(None) => contents.rebuild_reason = Some("there is no journal".to_string()),
        Err(reason) => contents.rebuild_reason = Some(format!("the journal cannot be read: {reason}")),
    }
    Ok(contents)
}

/// Recovers only the deletions from the journals, because without a snapshot it is unknown which journal is current.
fn without_snapshot(disk: &Disk, rebuild_reason: String) -> io::Result<Contents> {
    let mut journals = Vec::new();
    // The directory of another program has no catalogue.
    let entries = if_exists(disk.list(Path::new(layout::CATALOGUE)))?;
    for entry in entries.unwrap_or_default() {
        let Some(generation) = generation_of(&entry.name) else { continue };
        if let Ok(Some(journal)) = read_index_file(disk, &journal_path(generation))?
            && journal_generation(&journal) == Some(generation)
        {
            journals.push((generation, journal));
        }
    }
    Ok(Contents {
        deleted: orphaned::deletions(journals),
        rebuild_reason: Some(rebuild_reason),
        ..Contents::default()
    })
}

fn read_snapshot(snapshot: &IndexSnapshot<'_>, dir: u16, locations: &mut Locations) -> Contents {
    let mut contents = Contents { generation: snapshot.generation, ..Contents::default() };
    contents.ready.reserve_exact(snapshot.count);
    snapshot.for_each(dir, |record| match record {
        Ok(record) => contents.ready.extend(locations.ready_chunk(record)),
        Err(corrupt_range) => {
            contents.rebuild_reason = Some(format!(
                "records {} to {} of the snapshot are corrupt",
                corrupt_range.start, corrupt_range.end
            ));
        }
    });
    contents
}

/// Replays the journal on top of the snapshot's `contents`.
fn read_journal(journal: &[u8], dir: u16, contents: &mut Contents) {
    if journal_generation(journal) != Some(contents.generation) {
        contents
            .rebuild_reason
            .get_or_insert_with(|| "the journal belongs to another generation".to_string());
        return;
    }

    let (entries, valid_len) = decode_journal(journal, contents.generation);
    contents.journal_valid_len = u64::try_from(valid_len).unwrap_or_default();
    let tail = journal.get(valid_len..).unwrap_or_default();
    contents.is_journal_torn = tail.iter().any(|byte| *byte != 0);
    let preamble_records = preamble_len(&entries);
    let entry_count = entries.len();

    let mut states: HashMap<ChunkId, JournalState> = HashMap::new();
    let mut records: Vec<Record> = Vec::new();
    for entry in entries {
        match entry {
            JournalEntry::Publishing(record) => {
                states.insert(record.id, JournalState { hidden: None, announcement: Some(records.len()) });
                records.push(Record { dir, ..record });
            }
            JournalEntry::Hiding(why, id) => states.entry(id).or_default().hidden = Some(why),
            JournalEntry::Gone(id) => _ = states.insert(id, JournalState::default()),
        }
    }
    if states.is_empty() {
        return;
    }

    if contents.rebuild_reason.is_some() {
        let is_deleted =
            |state: &JournalState| state.hidden == Some(HideReason::Unwanted) && state.announcement.is_none();
        let deleted = states.iter().filter(|(_, state)| is_deleted(state));
        contents.deleted.extend(deleted.map(|(id, _)| *id));
    }

    // The journal overrides the snapshot: a chunk that it mentions leaves `ready`, and its last record decides.
    let hidden = &mut contents.hidden;
    contents.ready.retain(|ready_chunk| {
        let state = states.get(&ready_chunk.id);
        if let Some(JournalState { hidden: Some(why), announcement: None }) = state {
            hidden.push((ready_chunk.record(), *why));
        }
        state.is_none()
    });

    for (position, record) in records.into_iter().enumerate() {
        match states.get(&record.id).filter(|state| state.announcement == Some(position)) {
            Some(JournalState { hidden: None, .. }) => contents.announced.push(record),
            Some(JournalState { hidden: Some(why), .. }) => contents.hidden.push((record, *why)),
            None => {}
        }
    }
    // The two records per hidden chunk that begin a journal do not count, because a new journal needs them too.
    contents.journal_records = entry_count - usize::min(preamble_records, contents.hidden.len() * 2);
}

impl Contents {
    /// Returns whether the next run must begin with a new snapshot, because there is no valid one or its
    /// journal is long.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.rebuild_reason.is_some() || self.journal_records > JOURNAL_RECORDS_MAX
    }
}

impl CatalogueFile {
    /// Continues the journal that was read. If [`Contents::needs_snapshot`] is true, writes a new snapshot of
    /// `ready` and `hidden` instead; `ready` must then be sorted.
    pub(crate) fn resume(
        disk: &Disk,
        contents: &Contents,
        ready: &[Arc<ReadyChunk>],
        hidden: &[(Record, HideReason)],
    ) -> io::Result<CatalogueFile> {
        let generation = contents.generation;
        if !contents.needs_snapshot() {
            let journal = disk.edit_file(&journal_path(generation))?;
            if contents.is_journal_torn {
                journal.set_len(contents.journal_valid_len)?;
            }
            // A killed run may not have synced the records that were just read. They must be durable before
            // others follow.
            journal.sync()?;
            disk.sync_dir(Path::new(layout::CATALOGUE))?;

            return Self::with_journal(
                disk,
                generation,
                journal,
                contents.journal_valid_len,
                contents.journal_records,
                ready.len() + hidden.len(),
            );
        }

        // A snapshot that cannot be read may have any generation. The new one must be higher than all
        // journals, so that it never matches an old one.
        let highest = highest_generation(disk)?.max(generation);
        Self::create(disk, highest + 1, ready, hidden)
    }

    /// Writes a snapshot and its journal. The rename of the snapshot is the commit point; before it, the old
    /// pair is valid.
    fn create(
        disk: &Disk,
        generation: u64,
        ready: &[impl Borrow<Arc<ReadyChunk>>],
        hidden: &[(Record, HideReason)],
    ) -> io::Result<CatalogueFile> {
        let mut bytes = journal_header(generation);
        for (record, why) in hidden {
            bytes.extend(journal_record(generation, &JournalEntry::Publishing(record.clone())));
            bytes.extend(journal_record(generation, &JournalEntry::Hiding(*why, record.id)));
        }

        let path = journal_path(generation);
        for reserved_path in [&*path, Path::new(layout::SNAPSHOT)] {
            if is_no_file(disk, reserved_path) {
                aside::move_aside(disk, reserved_path)?;
            }
        }

        // The journal comes first, because a snapshot is not valid without the journal of its generation.
        disk.publish_file(&path, &bytes)?;
        let push_all = |writer: &mut SnapshotWriter<'_>| {
            ready.iter().try_for_each(|ready_chunk| writer.push(&ready_chunk.borrow().record()))
        };
        disk.publish_written(Path::new(layout::SNAPSHOT), |file| {
            write_snapshot(generation, push_all, &mut |bytes, offset| file.write_all_at(bytes, offset))
        })?;

        remove_other_journals(disk, generation)?;
        let journal_len = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        Self::with_journal(
            disk,
            generation,
            disk.edit_file(&path)?,
            journal_len,
            0,
            ready.len() + hidden.len(),
        )
    }

    /// Builds the handle for an open journal, and preallocates space in it.
    fn with_journal(
        disk: &Disk,
        generation: u64,
        journal: File,
        journal_len: u64,
        journal_records: usize,
        snapshot_records: usize,
    ) -> io::Result<CatalogueFile> {
        let reserved_len = journal.len()?;
        let mut file = CatalogueFile {
            disk: disk.clone(),
            generation,
            journal,
            journal_len,
            journal_records,
            snapshot_records,
            reserved_len,
            rewrite_after_records: 0,
        };
        file.reserve();
        Ok(file)
    }

    /// Preallocates space for the next records, if the disk has any. The file then has zeros after the last record.
    fn reserve(&mut self) {
        if self.reserved_len.saturating_sub(self.journal_len) < JOURNAL_RESERVE_BYTES {
            let new_len = self.journal_len.saturating_add(2 * JOURNAL_RESERVE_BYTES);
            // If this fails, the next records take whatever space there is.
            if self.journal.preallocate(new_len).is_ok() {
                self.reserved_len = new_len;
            }
        }
    }

    /// Replaces the snapshot and its journal by a new snapshot. `ready` must be sorted by dataset, first
    /// block and sequence. If there is no space for it, the old snapshot and its journal stay in use.
    ///
    /// After an error it is unknown which of the two snapshots is valid.
    pub(crate) fn rewrite(
        &mut self,
        ready: &[&Arc<ReadyChunk>],
        hidden: &[(Record, HideReason)],
    ) -> io::Result<()> {
        match Self::create(&self.disk, self.generation + 1, ready, hidden) {
            Ok(file) => *self = file,
            Err(error) if io_errors::is_full(&error) && self.is_current() => {
                self.rewrite_after_records = self.journal_records.saturating_add(JOURNAL_RECORDS_MAX);
                tracing::warn!(%error, "not enough disk space for a new catalog snapshot; the journal keeps growing");
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Returns whether the snapshot on disk still belongs to this journal.
    fn is_current(&self) -> bool {
        let snapshot =
            read_uncached(&self.disk, Path::new(layout::SNAPSHOT), FILE_BYTES_MAX).unwrap_or_default();
        IndexSnapshot::decode(&snapshot).is_ok_and(|snapshot| snapshot.generation == self.generation)
    }

    /// Returns whether the journal is long enough to be replaced by a new snapshot.
    pub(crate) fn is_long(&self) -> bool {
        let records_max = usize::max(JOURNAL_RECORDS_MAX, self.snapshot_records / 4);
        self.journal_records > records_max.max(self.rewrite_after_records)
    }

    /// Appends records to the journal. They are durable only after the journal is synced.
    pub(crate) fn append(&mut self, entries: impl IntoIterator<Item = JournalEntry>) -> io::Result<()> {
        let mut bytes = Vec::new();
        let mut count = 0;
        for entry in entries {
            bytes.extend(journal_record(self.generation, &entry));
            count += 1;
        }

        if let Err(error) = self.journal.write_all_at(&bytes, self.journal_len) {
            // A torn record must not precede the next one. If the truncation fails too, its checksum still reveals it.
            drop(self.journal.set_len(self.journal_len));
            self.reserved_len = self.journal_len;
            return Err(error);
        }

        self.journal_len += u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        self.journal_records += count;
        self.reserve();
        Ok(())
    }
}

fn generation_of(name: &std::ffi::OsStr) -> Option<u64> {
    let number = name.to_str()?.strip_prefix(layout::JOURNAL)?.strip_prefix('.')?.parse().ok()?;
    (number <= GENERATION_MAX).then_some(number)
}

fn highest_generation(disk: &Disk) -> io::Result<u64> {
    let names = disk.list(Path::new(layout::CATALOGUE))?;
    Ok(names.iter().filter_map(|entry| generation_of(&entry.name)).max().unwrap_or_default())
}

fn remove_other_journals(disk: &Disk, generation: u64) -> io::Result<()> {
    for entry in disk.list(Path::new(layout::CATALOGUE))? {
        let is_other_journal = generation_of(&entry.name).is_some_and(|other| other != generation);
        // Only regular files can be journals. Anything else is foreign, and stays.
        if entry.kind == Kind::File && (is_other_journal || host::is_unpublished(&entry.name)) {
            disk.remove_file(&Path::new(layout::CATALOGUE).join(&entry.name))?;
        }
    }
    Ok(())
}
