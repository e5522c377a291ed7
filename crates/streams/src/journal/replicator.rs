//! `Replicator`: runs the journal's replication rounds, from the reconciliation at startup to the handover at shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::{Error, NoStream};
use crate::journal::JournalContext;
use crate::journal::audit::{Reason, WrittenCheckpoint};
use crate::journal::capture::{Capture, ScanDepth};
use crate::journal::entry_writer::EntryWriter;
use crate::journal::image::{JournalPosition, scope_of_folder};
use crate::journal::lineage::{Lineage, Point};
use crate::journal::local_position::LocalPosition;
use crate::journal::object::{Checkpoint, ObjectName};
use crate::journal::progress::{CommittedRound, RoundState, SkippedTables};
use crate::journal::reconcile::{IfBehind, Outcome, Reconciled, reconcile};
use crate::journal::upload::{UploadedParts, upload};
use crate::log::journal_link::LogVersion;
use crate::log::stream_log::StreamLog;
use crate::metadata::claim::Ack;
use crate::metadata::dir::{ChangeScope, DirtySet};

/// A checkpoint is due after this many entries.
const CHECKPOINT_ENTRIES: u64 = 1200;

/// A checkpoint is due once this many bytes were uploaded in bucket objects that several log data files share, because
/// the checkpoint has to rewrite all those bytes.
const CHECKPOINT_SHARED_BYTES: u64 = 256 << 20;

/// The first full checkpoint of a process is due after this many entries, so that a server which restarts often still
/// cleans up its journal. A failed checkpoint is retried after the same number.
const FIRST_CHECKPOINT_ENTRIES: u64 = 20;

/// While a stream's log changes, its small files (metadata, consumer positions) are read again this often, because
/// other programs may write them.
const SMALL_FILES_INTERVAL: Duration = Duration::from_secs(5);

/// How often the owner checks that the bucket has every object of its journal.
const AUDIT_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Replicator {
    shared: Arc<JournalContext>,
    /// Writes the journal entries. `None` until the namespace is claimed.
    writer: Option<Arc<Mutex<EntryWriter>>>,
    /// The lineage of the data directory, which ends with this process's claim. `None` until the directory is known to
    /// contain everything that the journal has.
    lineage: Option<Lineage>,
    /// The journal entry number of the last checkpoint or audit under this process's ownership claim. Recovery ignores
    /// the entries of a claim without a checkpoint.
    last_checkpoint: Option<u64>,
    audited_at: Duration,
    /// The entry number at which the next checkpoint is due.
    next_checkpoint_at: u64,
    /// The bytes uploaded since the last checkpoint in bucket objects that several log data files share. The next
    /// checkpoint has to rewrite them.
    shared_bytes: u64,
    /// How far each open log is replicated, by table.
    replicated: BTreeMap<String, ReplicatedLog>,
    /// What the next round has to scan even if no log has changed.
    dirty: DirtySet,
    uploaded: UploadedParts,
}

#[derive(Debug)]
struct ReplicatedLog {
    /// The version of the log that was last replicated.
    version: LogVersion,
    /// When the stream's small files (metadata, consumer positions) were last read for replication.
    files_read_at: Duration,
}

/// The result of comparing the data directory with its replicated state (`Image`).
#[derive(Debug, Default)]
struct DirectoryScan {
    capture: Capture,
    /// The streams whose changes could not be read from disk, by table name, each with its error.
    skipped: BTreeMap<String, Error>,
    /// The table names of the streams whose small files (metadata, consumer positions) this scan has read.
    files_read: BTreeSet<String>,
}

/// The result of a replication round, which tells its caller whether to run maintenance.
#[derive(Debug)]
pub(super) enum RoundReport {
    /// The round had nothing to write.
    Idle,
    /// The round has committed or failed. `RoundProgress` has the outcome.
    Ended,
    /// The round has committed, and the caller must now run this audit or checkpoint.
    MaintenanceDue(Box<DueMaintenance>),
}

#[derive(Debug)]
pub(super) struct DueMaintenance {
    pub(super) snapshot: Checkpoint,
    pub(super) reason: Reason,
    /// The last replication round whose changes the snapshot includes.
    pub(super) round: CommittedRound,
}

impl Replicator {
    pub(super) fn new(shared: &Arc<JournalContext>) -> Replicator {
        Replicator {
            shared: Arc::clone(shared),
            writer: None,
            lineage: None,
            last_checkpoint: None,
            audited_at: shared.clock.monotonic(),
            next_checkpoint_at: FIRST_CHECKPOINT_ENTRIES,
            shared_bytes: 0,
            replicated: BTreeMap::new(),
            dirty: DirtySet::default(),
            uploaded: UploadedParts::default(),
        }
    }

    /// Returns the writer of journal entries. The first call claims the namespace, unless this process has claimed it
    /// already.
    fn writer(&mut self) -> Result<Arc<Mutex<EntryWriter>>, Error> {
        if let Some(writer) = &self.writer {
            return Ok(Arc::clone(writer));
        }
        let (claim, _) = self.shared.ownership.number_and_id()?;
        let writer = Arc::new(Mutex::new(EntryWriter::new(&self.shared, claim)));
        if self.shared.has_threads.get().is_some() {
            EntryWriter::spawn_heartbeats(&self.shared, &writer)?;
        }
        self.writer = Some(Arc::clone(&writer));
        Ok(writer)
    }

    /// Writes a heartbeat if one is due and the namespace is claimed.
    pub(super) fn heartbeat(&self) {
        if let Some(writer) = &self.writer {
            locked(writer).heartbeat();
        }
    }

    /// Claims the namespace, loads the journal, and ensures that the data directory contains everything in the journal.
    pub(super) fn reconcile(&mut self, if_behind: IfBehind) -> Result<Outcome, Error> {
        if self.lineage.is_some() {
            return Ok(Outcome::default());
        }
        let writer = self.writer()?;
        let shared = Arc::clone(&self.shared);
        let (claim, id) = shared.ownership.number_and_id()?;
        let Reconciled { image, mut history, is_covered, outcome } =
            reconcile(&shared, claim, if_behind, &|| locked(&writer).heartbeat())?;

        // The first round compares each replicated folder with the data directory. The root files and unfinished
        // removals have no open log that would announce their changes.
        self.dirty.tables.extend(shared.dir.pending_removals()?);
        self.dirty.insert(ChangeScope::Root);
        for folder in image.0.keys() {
            self.dirty.insert(scope_of_folder(folder));
        }
        *locked(&shared.image) = image;
        shared.progress.update(|state| state.is_audit_requested |= outcome.was_damaged);

        // Record at once in the data directory that it is ahead of the loaded journal. Otherwise the next start would
        // restore the directory again, and discard the records acknowledged in between.
        let mut writer = locked(&writer);
        let is_covered = is_covered && shared.settings.ack == Ack::Bucket;
        history.lineage = history.lineage.with(Point::new(JournalPosition { claim, number: 0 }, id));
        history.save(&shared.dir)?;
        LocalPosition { end: writer.started_position(), committed: 0, is_covered }.save(shared.dir.disk())?;
        writer.is_covered = Some(is_covered);
        self.lineage = Some(history.lineage);
        Ok(outcome)
    }

    /// Runs one replication round, and publishes its outcome to the waiting callers.
    pub(super) fn run_round(&mut self) -> RoundReport {
        let round = self.shared.progress.begin_round();
        match self.replicate() {
            Ok(None) => {
                self.shared.progress.end_idle_round();
                RoundReport::Idle
            }
            Ok(Some(skipped)) => {
                self.shared.progress.end_round(round, Ok(Arc::clone(&skipped)));
                let Some((snapshot, reason)) = self.begin_maintenance_if_due(round) else {
                    return RoundReport::Ended;
                };
                let round = CommittedRound { number: round, skipped };
                RoundReport::MaintenanceDue(Box::new(DueMaintenance { snapshot, reason, round }))
            }
            Err(error) => {
                self.shared.progress.end_round(round, Err(error));
                RoundReport::Ended
            }
        }
    }

    /// Reads the data directory's changes, uploads them as a journal entry, and commits it. Returns the streams that
    /// had to be skipped, by table name, or `None` if no entry was needed.
    fn replicate(&mut self) -> Result<Option<SkippedTables>, Error> {
        let shared = Arc::clone(&self.shared);
        shared.progress.ensure_running()?;
        shared.ownership.ensure_not_fenced()?;
        self.reconcile(IfBehind::GiveUp)?;
        let writer = self.writer()?;

        // A standby takes every entry for a heartbeat, so an owner that cannot commit must write none. With
        // `--ack disk` no standby waits for that, and even an uncommitted entry saves acknowledged records.
        let is_retry = shared.progress.read(|state| state.round_error.is_some());
        if is_retry && shared.settings.ack == Ack::Bucket {
            locked(&writer).record_failed_round();
            shared.ensure_owner()?;
            locked(&writer).awaits_fencing_check = false;
        }

        // A failed round may have left an uncommitted entry in the bucket. Committing it takes a fencing check, so this
        // round writes an entry even if nothing is new.
        let must_commit =
            is_retry || shared.progress.read(RoundState::has_waiters) || self.last_checkpoint.is_none();
        locked(&writer).flush_pending()?;
        let DirectoryScan { mut capture, skipped, files_read } = self.scan_directory(&writer)?;
        let needs_entry = must_commit || !capture.edits.is_empty() || locked(&writer).is_heartbeat_due();
        if needs_entry {
            self.shared_bytes += upload(&shared, &writer, &mut capture, &self.uploaded)?;
            if self.last_checkpoint.is_none() {
                self.write_initial_checkpoint(&writer)?;
            }
            let entry = locked(&writer).last_entry;
            // This fencing check is the commit point of the journal entry. A successor claims the namespace before it
            // reads the journal, so if no later claim exists yet, every successor will see the entry.
            shared.ensure_owner()?;
            locked(&writer).record_commit(entry, shared.settings.ack == Ack::Bucket)?;
        }

        // The bucket now has all records that this round read from the logs, so readers may see them.
        let now = shared.clock.monotonic();
        for captured in capture.logs {
            captured.log.advance_watermark(captured.end);
            let files_read_at = match self.replicated.get(&captured.table) {
                Some(previous) if !files_read.contains(&captured.table) => previous.files_read_at,
                _ => now,
            };
            self.replicated
                .insert(captured.table, ReplicatedLog { version: captured.end.version, files_read_at });
        }
        self.dirty.root = false;
        self.dirty.tables.retain(|table| skipped.contains_key(table));
        Ok(needs_entry.then(|| Arc::new(skipped)))
    }

    /// Writes the first checkpoint under this process's ownership claim, without which recovery ignores the claim's
    /// journal entries. Unlike a full checkpoint, it rewrites and deletes no objects.
    fn write_initial_checkpoint(&mut self, writer: &Mutex<EntryWriter>) -> Result<(), Error> {
        let checkpoint = self.snapshot();
        self.shared.store.put_checkpoint(&checkpoint)?;
        *locked(&self.shared.written_checkpoint) = WrittenCheckpoint::new(&checkpoint);
        self.last_checkpoint = Some(checkpoint.number);
        locked(writer).has_checkpoint = true;
        Ok(())
    }

    /// Compares the data directory with its replicated state (`Image`). A stream that cannot be read is skipped until
    /// the next round, so that it does not hold up the others.
    fn scan_directory(&mut self, writer: &Mutex<EntryWriter>) -> Result<DirectoryScan, Error> {
        let shared = &*self.shared;
        let now = shared.clock.monotonic();
        self.dirty.merge(shared.dir.take_dirty());
        let logs = shared.open_logs();
        self.replicated.retain(|table, _| logs.contains_key(table));
        if let Err(error) = shared.dir.ensure_in_place() {
            return Err(shared.on_disk_failure(error));
        }

        let mut scan = DirectoryScan::default();
        for (table, log) in &logs {
            let Some(depth) = self.scan_depth(table, log, now) else { continue };
            locked(writer).heartbeat();
            match scan.capture.add_stream(shared, table, log, depth) {
                Ok(()) => {
                    if depth > ScanDepth::LogOnly {
                        scan.files_read.insert(table.clone());
                    }
                }
                Err(error @ Error::Log(rtrans::Error::Poisoned(_))) if shared.settings.ack == Ack::Bucket => {
                    return Err(shared.on_disk_failure(error));
                }
                Err(error) => {
                    scan.skipped.insert(table.clone(), error);
                }
            }
        }
        if self.dirty.root {
            scan.capture.add_root(shared)?;
        }
        for table in self.dirty.tables.iter().filter(|table| !logs.contains_key(*table)) {
            if !scan.capture.add_closed(shared, table)? {
                scan.skipped.insert(table.clone(), NoStream::NotOpen.into());
            }
        }
        self.dirty.tables.extend(scan.skipped.keys().cloned());
        Ok(scan)
    }

    /// Returns how much of a stream this round has to scan, or `None` if the stream is unchanged.
    fn scan_depth(&self, table: &str, log: &StreamLog, now: Duration) -> Option<ScanDepth> {
        let Some(replicated) = self.replicated.get(table) else { return Some(ScanDepth::Full) };
        let generation = log.version().map(|version| version.generation);
        if generation != Some(replicated.version.generation) {
            return Some(ScanDepth::Full);
        }
        if self.dirty.tables.contains(table) {
            return Some(ScanDepth::WithSmallFiles);
        }
        if log.version() == Some(replicated.version) {
            return None;
        }
        if now.saturating_sub(replicated.files_read_at) >= SMALL_FILES_INTERVAL {
            return Some(ScanDepth::WithSmallFiles);
        }
        Some(ScanDepth::LogOnly)
    }

    /// Returns a checkpoint with a copy of the data directory's replicated state (`Image`), as of the last journal
    /// entry written.
    fn snapshot(&self) -> Checkpoint {
        // The writer stays locked, because the heartbeat thread may complete a failed entry, which changes the image.
        let writer = self.writer.as_ref().map(|writer| locked(writer));
        let position = writer.as_ref().map_or(JournalPosition::ZERO, |writer| writer.last_position());
        let own = Point::new(position, self.shared.ownership.id().unwrap_or_default());
        let lineage = self.lineage.clone().map(|lineage| lineage.with(own));
        let image = locked(&self.shared.image).clone();
        Checkpoint { claim: position.claim, number: position.number, image, lineage }
    }

    /// If an audit or a checkpoint is due after this round, marks it as running, and returns what it needs.
    fn begin_maintenance_if_due(&mut self, round: u64) -> Option<(Checkpoint, Reason)> {
        let progress = &self.shared.progress;
        if self.shared.ownership.take_was_rewritten() {
            progress.update(|state| state.is_audit_requested = true);
        }

        let now = self.shared.clock.monotonic();
        let last_entry = locked(self.writer.as_ref()?).last_entry;
        let reason = progress.read(|state| {
            let is_retry_due = state.checkpoint_error.is_some()
                && self
                    .last_checkpoint
                    .is_some_and(|failed_at| last_entry >= failed_at + FIRST_CHECKPOINT_ENTRIES);
            let is_journal_long =
                last_entry >= self.next_checkpoint_at || self.shared_bytes >= CHECKPOINT_SHARED_BYTES;
            if state.is_checkpointing {
                None
            } else if (state.checkpointed.number + 1..=round).contains(&state.checkpoint_requested) {
                Some(Reason::Purge)
            } else if is_retry_due || is_journal_long {
                Some(Reason::Checkpoint)
            } else if state.is_audit_requested || now.saturating_sub(self.audited_at) >= AUDIT_INTERVAL {
                // A mere audit would hide that the last checkpoint has failed.
                Some(if state.checkpoint_error.is_some() { Reason::Checkpoint } else { Reason::Audit })
            } else {
                None
            }
        })?;

        // A checkpoint's object is named after the last journal entry that it covers, so there can be only one
        // checkpoint per entry.
        if self.last_checkpoint == Some(last_entry) {
            progress.request_round();
            return None;
        }

        let snapshot = self.snapshot();
        self.last_checkpoint = Some(snapshot.number);
        self.audited_at = now;
        if reason > Reason::Audit {
            self.next_checkpoint_at = snapshot.number + CHECKPOINT_ENTRIES;
            self.shared_bytes = 0;
        }
        progress.update(|state| {
            state.is_audit_requested = false;
            state.is_checkpointing = true;
        });
        Some((snapshot, reason))
    }

    /// Runs a final round and writes the handover object, which lets a standby take over without the failover timeout.
    /// With `--ack disk`, the caller must acknowledge no change once this call has started.
    pub(super) fn hand_over(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        self.dirty.tables.extend(shared.open_logs().into_keys());
        shared.progress.request_round();
        let round = shared.progress.begin_round();
        let outcome = self.replicate().map(Option::unwrap_or_default);
        shared.progress.end_round(round, outcome.clone());
        let skipped = outcome?;
        // With `--ack disk`, a stream that the final round failed to replicate may have acknowledged records that the
        // next owner would lose. So the handover fails.
        if shared.settings.ack == Ack::Disk
            && let Some(error) = skipped.values().find(|error| !matches!(error, Error::NoStream(_)))
        {
            return Err(error.clone());
        }
        // Stop replication before copying the `Image`, so that a running checkpoint cannot compact it and delete
        // objects that the handover object refers to.
        shared.progress.update(|state| {
            state.stop_reason = Some(Error::unavailable("the server is shutting down"));
        });
        let checkpoint = self.snapshot();
        let committed = LocalPosition::read(&shared.dir)?;
        LocalPosition { is_covered: true, ..committed }.save(shared.dir.disk())?;
        shared.store.put(ObjectName::Handover(checkpoint.claim), &checkpoint.encode())
    }
}
