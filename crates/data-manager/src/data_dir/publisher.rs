//! `Publisher`: the only task that adds chunks to a data directory and writes its index. It handles queued changes in
//! batches that share their fsyncs (group commit).
//!
//! To *publish* a chunk is to rename its downloaded (*staged*) directory into place. An *intent* is a journal record
//! that hides a chunk from readers, or shows it again. A *lease* is a durable pin. After a failed fsync the directory
//! is *poisoned*: it accepts no more writes until a restart.

use std::collections::{BTreeSet, HashSet};
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Disk, File};
use tokio::sync::{mpsc, oneshot};

use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::{DataCatalogue, Intent, LeaseWork};
use crate::data_dir::hidden_markers::HiddenMarkers;
use crate::data_dir::index::CatalogueFile;
use crate::data_dir::index::journal::JournalEntry;
use crate::data_dir::lease_file::{self, LeaseFileError};
use crate::data_dir::manifest::{Manifest, ManifestFile};
use crate::data_dir::{OpenDir, SINGLE_SYNCS_MAX};
use crate::download::job::Job;
use crate::download_error::{DownloadError, DownloadErrorKind};
use crate::error::{Error, ErrorKind};
use crate::io_errors;
use crate::on_disk::layout;
use crate::on_disk::record::{HideReason, Record};
use crate::pool::blocking;

/// The capacity of the work queue. Senders wait while it is full.
const QUEUE_MAX: usize = 256;

/// A data directory and its publisher.
#[derive(Debug, Clone)]
pub(crate) struct TargetDir {
    pub(crate) data_dir: Arc<OpenDir>,
    /// Sends work to the publisher. An error means that the publisher has ended.
    pub(crate) publisher: mpsc::Sender<Work>,
}

/// Receives the result of a publication.
type Reply = oneshot::Sender<Result<(), DownloadError>>;

/// The work of a publisher.
#[derive(Debug)]
pub(crate) enum Work {
    /// Publish a chunk whose files are staged and verified.
    Publish { job: Arc<Job>, reply: Reply },
    /// Write intents to the journal, and fsync it.
    WriteIntents(Vec<Intent>),
    /// Record that a chunk's directory was moved away. The reply says whether the move is durable; only then
    /// may the files be deleted.
    Gone { record: Record, reply: oneshot::Sender<bool> },
    /// Write or remove the file of a lease.
    Lease(LeaseWork),
    /// Replace the journal by a new snapshot, unless the journal is empty, and reply after that.
    Compact(oneshot::Sender<()>),
}

/// The publisher of one data directory.
#[derive(Debug)]
pub(crate) struct Publisher {
    data_dir: Arc<OpenDir>,
    file: CatalogueFile,
    markers: HiddenMarkers,
    catalogue: Arc<DataCatalogue>,
    receiver: mpsc::Receiver<Work>,
    /// Why the directory accepts no more writes: an fsync has failed, or the directory was lost.
    poison: Option<String>,
}

/// A chunk that is ready to be published.
struct PreparedChunk {
    job: Arc<Job>,
    record: Record,
    target: PathBuf,
    /// The chunk's files, already open, so that only a failing disk can prevent their fsync.
    files: Vec<File>,
    /// Whether the chunk replaces a copy that is unavailable or corrupt.
    is_replacing: bool,
}

impl Publisher {
    pub(crate) fn new(
        data_dir: Arc<OpenDir>,
        file: CatalogueFile,
        catalogue: Arc<DataCatalogue>,
    ) -> (Publisher, TargetDir) {
        let (sender, receiver) = mpsc::channel(QUEUE_MAX);
        let hidden = catalogue
            .read(|state| state.hidden(data_dir.dir))
            .into_iter()
            .filter(|(record, why)| needs_marker(record, *why));
        let markers = HiddenMarkers::begin(&data_dir.disk, hidden.map(|(record, _)| record.id).collect());
        let target = TargetDir { data_dir: Arc::clone(&data_dir), publisher: sender };
        (Publisher { data_dir, file, markers, catalogue, receiver, poison: None }, target)
    }

    /// Runs until all senders were dropped.
    pub(crate) async fn run(mut self) {
        let mut batch = Vec::new();
        while self.receiver.recv_many(&mut batch, QUEUE_MAX).await > 0 {
            let work = std::mem::take(&mut batch);
            blocking(|| self.handle(work));
        }
    }

    fn handle(&mut self, batch: Vec<Work>) {
        let mut publications = Vec::new();
        let mut intents = Vec::new();
        let mut removals = Vec::new();
        let mut leases = Vec::new();
        let mut compactions = Vec::new();

        self.markers.retry_failed();
        if self.poison.is_none()
            && let Err(lost) = self.data_dir.ensure_owned()
        {
            self.poison_dir("looking for the data directory", &lost);
        }

        for work in batch {
            match work {
                Work::Publish { job, reply } => publications.push((job, reply)),
                Work::WriteIntents(new_intents) => intents.extend(new_intents),
                Work::Lease(lease) => leases.push(lease),
                Work::Gone { record, reply } => removals.push((record, reply)),
                Work::Compact(reply) => compactions.push(reply),
            }
        }

        self.write_intents(&intents);
        for lease in &leases {
            let written = self.write_lease(lease);
            self.catalogue.change(|state, effects| state.lease_file_done(lease, written, effects));
        }
        if !publications.is_empty() {
            self.publish(publications);
        }
        if !removals.is_empty() {
            self.record_removals(removals);
        }

        if self.file.is_long() || (!compactions.is_empty() && self.file.journal_records > 0) {
            self.rewrite();
        }
        for reply in compactions {
            // An error means that the caller no longer waits.
            reply.send(()).unwrap_or_default();
        }
    }

    /// Stops all writes to the directory, because `what` has failed. Returns the reason as a message.
    fn poison_dir(&mut self, what: &str, error: &dyn Display) -> String {
        let reason = format!("{what}: {error}");
        tracing::error!(data_dir = %self.data_dir.disk.root().display(), %reason, "no more writes until restart");
        self.catalogue.poison(self.data_dir.dir, &reason);
        self.poison = Some(reason.clone());
        reason
    }

    /// Returns an error if the directory accepts no more writes.
    fn ensure_writable(&self) -> Result<(), String> {
        match &self.poison {
            None => Ok(()),
            Some(reason) => {
                Err(format!("the data directory accepts no more writes until restarted: {reason}"))
            }
        }
    }

    /// Writes intents and syncs them, so that they survive a crash.
    ///
    /// After a failed fsync nothing is written. A caller that waits for a deletion gets an error from
    /// [`wait_gone`](crate::data_manager::DataManagerImpl::wait_gone), which checks for this.
    fn write_intents(&mut self, intents: &[Intent]) {
        let is_in_this_dir = |intent: &&Intent| intent.record.dir == self.data_dir.dir;
        let dir_intents: Vec<Intent> = intents.iter().filter(is_in_this_dir).cloned().collect();

        for Intent { record, hidden } in &dir_intents {
            match hidden {
                Some(why) if needs_marker(record, *why) => self.markers.set(record.id, true),
                Some(_) => {}
                None => self.markers.set(record.id, false),
            }
        }

        if dir_intents.is_empty() || self.poison.is_some() {
            return;
        }
        let written = dir_intents.iter().try_for_each(|Intent { record, hidden }| match hidden {
            Some(why) => self.file.append([JournalEntry::Hiding(*why, record.id)]),
            None => self.file.append([JournalEntry::Publishing(record.clone())]),
        });
        match written.map(|()| self.file.journal.sync()) {
            // COMMIT POINT of a deletion: after a crash, the next startup completes it.
            Ok(Ok(())) => {
                self.catalogue.change(|state, effects| state.intents_written(&dir_intents, effects));
            }
            Ok(Err(error)) => drop(self.poison_dir("syncing the catalog journal", &error)),
            // The journal has no space for a record. The chunks stay hidden, and the write is retried later.
            Err(error) => {
                tracing::warn!(%error, "cannot record a deletion; it is postponed");
                self.catalogue.change(|state, effects| state.intents_not_written(dir_intents, effects.now));
            }
        }
    }

    /// Writes or removes the file of a lease, durably.
    fn write_lease(&mut self, lease: &LeaseWork) -> Result<(), (ErrorKind, String)> {
        self.ensure_writable().map_err(|reason| (ErrorKind::Io, reason))?;
        let disk = &self.data_dir.disk;
        let written = match &lease.bytes {
            Some(bytes) => lease_file::write(disk, &lease.name, bytes),
            None => lease_file::remove(disk, &lease.name),
        };
        match written {
            Ok(()) => Ok(()),
            Err(LeaseFileError::Sync(error)) => {
                Err((ErrorKind::Io, self.poison_dir("syncing a lease", &error)))
            }
            Err(LeaseFileError::Refused(error)) => {
                let error = Error::io("writing its file", error);
                Err((error.kind(), error.to_string()))
            }
        }
    }

    /// Makes the moves of directories to the trash or to quarantine durable, and then records them in the journal.
    ///
    /// The order matters. If a crash undid a move that is already recorded, the deleted chunk would reappear. If its
    /// files were already being deleted, a partial chunk would be left.
    fn record_removals(&mut self, removals: Vec<(Record, oneshot::Sender<bool>)>) {
        if self.poison.is_none() {
            let disk = &self.data_dir.disk;
            let aside_dirs = [layout::TRASH, layout::QUARANTINE];
            if let Err(error) = aside_dirs.iter().try_for_each(|dir| disk.sync_dir(Path::new(dir))) {
                self.poison_dir("syncing the directory of removed chunks", &error);
            }
        }

        for (record, reply) in removals {
            let is_durable = self.poison.is_none();
            if is_durable {
                self.markers.set(record.id, false);
                self.data_dir.remove_empty_parents(&record);
                // This needs no fsync. If the record is lost, the next startup finds that the directory is gone.
                if let Err(error) = self.file.append([JournalEntry::Gone(record.id)]) {
                    tracing::debug!(%error, "cannot record the completion of a removal");
                }
            }
            // An error means that the caller no longer waits.
            reply.send(is_durable).unwrap_or_default();
        }
    }

    /// Replaces the index by a new snapshot of the catalogue's chunks in this directory.
    fn rewrite(&mut self) {
        if self.poison.is_some() {
            return;
        }
        let snapshot = self.catalogue.visible.load();
        let dir = self.data_dir.dir;
        let mut ready: Vec<&Arc<ReadyChunk>> =
            snapshot.iter().filter(|ready_chunk| ready_chunk.dir() == dir).collect();
        ready.sort_by_key(|ready_chunk| ready_chunk.order());
        let hidden = self.catalogue.read(|state| state.hidden(dir));
        if let Err(error) = self.file.rewrite(&ready, &hidden) {
            // The next startup finds out which snapshot is valid.
            drop(self.poison_dir("writing a new catalog snapshot", &error));
        }
    }

    /// Publishes a batch of staged chunks: announces them in the journal, syncs files and journal, and commits them.
    fn publish(&mut self, batch: Vec<(Arc<Job>, Reply)>) {
        let mut chunks = Vec::new();
        let mut parents = HashSet::new();
        for (job, reply) in batch {
            let writable = self.ensure_writable();
            let writable = writable.map_err(|reason| DownloadError::new(DownloadErrorKind::Disk, reason));
            let failed = |error| DownloadError::disk("preparing to publish", &error);
            match writable.and_then(|()| self.prepare(job, &mut parents).map_err(failed)) {
                Ok(chunk) => chunks.push((chunk, reply)),
                Err(error) => drop(reply.send(Err(error))),
            }
        }

        // An announced chunk counts as soon as its directory exists. A replacement is therefore not announced, because
        // the old directory exists already. The index lists the old chunk as corrupt or unavailable until the new one
        // is in place, and a startup in between checks the files that it finds.
        let announced = chunks.iter().filter(|(chunk, _)| !chunk.is_replacing);
        let announced = announced.map(|(chunk, _)| JournalEntry::Publishing(chunk.record.clone()));
        if let Err(error) = self.file.append(announced) {
            fail_all(chunks, &DownloadError::disk("writing the catalog journal", &error));
            return;
        }

        // The files are complete, so their part maps are no longer needed. Removing them any earlier would lose the
        // download if one of the steps above failed.
        for (chunk, _) in &chunks {
            chunk.job.staging.remove_part_map();
        }

        // Besides its files, a chunk needs about six fsyncs: for its manifest, its directory and its parents.
        let estimated_syncs: usize = chunks.iter().map(|(chunk, _)| chunk.job.files.len() + 6).sum();
        let is_bulk = estimated_syncs > SINGLE_SYNCS_MAX;
        let synced = self.sync(is_bulk, || self.sync_staged(&chunks));
        if let Err(error) = synced {
            let reason = self.poison_dir("syncing staged files", &error);
            fail_all(chunks, &DownloadError::new(DownloadErrorKind::Disk, reason));
            return;
        }
        self.commit(chunks, is_bulk);
    }

    /// Renames the synced chunks to their final paths, and syncs the parent directories.
    fn commit(&mut self, chunks: Vec<(PreparedChunk, Reply)>, is_bulk: bool) {
        let mut moved = Vec::new();
        for (chunk, reply) in chunks {
            // COMMIT POINT of a publication: a chunk that was not renamed does not exist, and its journal record is
            // void.
            match self.rename(&chunk) {
                Ok(()) => moved.push((chunk, reply)),
                Err(error) => drop(reply.send(Err(rename_error(&chunk.target, &error)))),
            }
        }

        let disk = &self.data_dir.disk;
        let synced = self.sync(is_bulk, || sync_parents(disk, &moved));
        if let Err(error) = synced {
            let reason = self.poison_dir("syncing the directory of a published chunk", &error);
            fail_all(moved, &DownloadError::new(DownloadErrorKind::Disk, reason));
            return;
        }

        for (chunk, reply) in moved {
            // This happens here, and not in the task that waits, so that every new snapshot of the index
            // includes the chunk.
            self.markers.set(chunk.record.id, false);
            self.catalogue.published(chunk.job.order.task, &chunk.record);
            drop(reply.send(Ok(())));
        }
    }

    fn rename(&self, chunk: &PreparedChunk) -> io::Result<()> {
        let staged = &chunk.job.staging.path;
        match self.data_dir.disk.rename(staged, &chunk.target) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                match Manifest::read(&self.data_dir.disk, &chunk.target) {
                    // A newer program has written the chunk.
                    Err(newer) if newer.kind() == io::ErrorKind::Unsupported => Err(newer),
                    // For instance, what is left of the chunk that this one replaces.
                    _ => self.data_dir.replace(&chunk.record.id, staged, &chunk.target),
                }
            }
            renamed => renamed,
        }
    }

    /// Writes the manifest next to the staged files, and creates the chunk's parent directories.
    fn prepare(&self, job: Arc<Job>, parents: &mut HashSet<PathBuf>) -> io::Result<PreparedChunk> {
        let disk = &self.data_dir.disk;
        let manifest = manifest_of(&job)?;

        let manifest_path = job.staging.path.join(layout::MANIFEST);
        let file = match disk.create_file(&manifest_path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                disk.edit_file(&manifest_path).and_then(|file| file.set_len(0).map(|()| file))?
            }
            created => created?,
        };
        file.write_all_at(&manifest.encode(), 0)?;
        let mut files = job.staging.files()?;
        files.push(file);

        let replaced_sequence = self.catalogue.read(|state| state.replaced(&manifest.id, self.data_dir.dir));
        let sequence =
            replaced_sequence.unwrap_or_else(|| self.catalogue.change(|state, _| state.next_sequence()));
        let record = manifest.record(self.data_dir.dir, sequence);
        let target = record.path();
        create_parents(disk, &target, parents)?;
        Ok(PreparedChunk { job, record, target, files, is_replacing: replaced_sequence.is_some() })
    }

    /// Syncs the whole file system if `is_bulk` is set and that is possible. Otherwise calls `one_by_one`.
    fn sync(&self, is_bulk: bool, one_by_one: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if is_bulk && self.data_dir.disk.try_sync_all()? { Ok(()) } else { one_by_one() }
    }

    fn sync_staged(&self, chunks: &[(PreparedChunk, Reply)]) -> io::Result<()> {
        let disk = &self.data_dir.disk;
        let mut parents = BTreeSet::new();
        for (chunk, _) in chunks {
            chunk.files.iter().try_for_each(File::sync)?;
            disk.sync_dir(&chunk.job.staging.path)?;
            // The direct parent is synced after the rename.
            parents.extend(chunk.target.ancestors().skip(2).map(Path::to_path_buf));
        }
        parents.iter().try_for_each(|parent| disk.sync_dir(parent))?;
        if chunks.is_empty() { Ok(()) } else { self.file.journal.sync() }
    }
}

/// Returns whether a hidden chunk needs a marker in `.hidden/`. Query engines read only the native layout, and an
/// unavailable chunk has nothing to read.
fn needs_marker(record: &Record, why: HideReason) -> bool {
    record.foreign_path.is_none() && why != HideReason::Away
}

/// Creates a chunk's parent directories. The fsync before the rename makes them durable. Those in `created` are known
/// to exist, because only the publisher removes directories.
fn create_parents(disk: &Disk, target: &Path, created: &mut HashSet<PathBuf>) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !created.contains(*path);
    let mut parents: Vec<&Path> = target.ancestors().skip(1).take_while(is_missing).collect();
    parents.reverse();
    for parent in parents {
        match disk.create_dir(parent) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => created.insert(parent.to_path_buf()),
        };
    }
    Ok(())
}

fn sync_parents(disk: &Disk, moved: &[(PreparedChunk, Reply)]) -> io::Result<()> {
    let parents: BTreeSet<&Path> = moved.iter().filter_map(|(chunk, _)| chunk.target.parent()).collect();
    parents.iter().try_for_each(|parent| disk.sync_dir(parent))?;
    if moved.is_empty() { Ok(()) } else { disk.sync_dir(Path::new(layout::STAGING)) }
}

/// Returns the error for a chunk that could not be renamed to its final path.
fn rename_error(target: &Path, error: &io::Error) -> DownloadError {
    if error.kind() != io::ErrorKind::CrossesDevices {
        return DownloadError::disk("renaming a chunk into place", error);
    }
    let message = format!(
        "{} is on a different mount than the data directory, so a chunk cannot be moved there \
         atomically: use a separate data directory for that disk",
        target.parent().unwrap_or(target).display()
    );
    DownloadError::new(DownloadErrorKind::OtherMount, message)
}

fn fail_all(chunks: Vec<(PreparedChunk, Reply)>, error: &DownloadError) {
    for (_, reply) in chunks {
        // The caller may have been cancelled.
        drop(reply.send(Err(error.clone())));
    }
}

fn manifest_of(job: &Job) -> io::Result<Manifest> {
    let mut files = Vec::new();
    for file in &job.files {
        let spec = &file.spec;
        let size_and_sum = file.plan(|plan| plan.total.zip(plan.sum(spec.algorithm())));
        let (size, sum) = size_and_sum.ok_or_else(|| io_errors::invalid("a file is not complete"))?;
        let url = ManifestFile::kept_url(&spec.url);
        files.push(ManifestFile { name: spec.name.clone(), size, sum, sha256: spec.sha256, url });
    }
    let wall = job.shared.clock.wall();
    let published_unix = host::unix_time(wall).as_secs();
    let chunk = &job.order.wanted.chunk;
    Ok(Manifest {
        id: chunk.id,
        dataset_id: chunk.dataset_id,
        block_range: chunk.block_range.clone(),
        files,
        published_unix,
    })
}
