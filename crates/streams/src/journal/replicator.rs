//! `Replicator`: runs the journal's replication rounds, from the reconciliation at startup to the handover at shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::{Error, NoStream, NotOwner};
use crate::journal::capture::{Capture, ScanDepth};
use crate::journal::entry_writer::EntryWriter;
use crate::journal::image::{Image, JournalPosition, scope_of_folder};
use crate::journal::local_position::LocalPosition;
use crate::journal::object::{Checkpoint, ObjectBuilder, ObjectName};
use crate::journal::progress::{CommittedRound, SkippedTables};
use crate::journal::store::LoadedJournal;
use crate::journal::upload::{UploadedParts, upload};
use crate::journal::{JournalContext, restore};
use crate::log::journal_link::LogVersion;
use crate::log::stream_log::StreamLog;
use crate::metadata::dir::{ChangeScope, DirtySet, STREAMS};
use crate::metadata::ownership::Ack;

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

/// How often the owner checks that its last checkpoint still exists in the bucket.
const CHECKPOINT_CHECK_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Replicator {
    shared: Arc<JournalContext>,
    /// Writes the journal entries. `None` until the namespace is claimed.
    writer: Option<Arc<Mutex<EntryWriter>>>,
    /// Whether the local data directory is known to contain everything that the journal has.
    is_reconciled: bool,
    /// The journal entry number of the last checkpoint under this process's ownership claim. Recovery ignores the
    /// entries of a claim without a checkpoint.
    last_checkpoint: Option<u64>,
    checkpoint_verified_at: Duration,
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

/// The result of a replication round, which tells its caller whether to run a checkpoint.
#[derive(Debug)]
pub(super) enum RoundReport {
    /// The round had nothing to write.
    Idle,
    /// The round has committed or failed. `RoundProgress` has the outcome.
    Ended,
    /// The round has committed, and the caller must now run this checkpoint.
    CheckpointDue(DueCheckpoint),
}

#[derive(Debug)]
pub(super) struct DueCheckpoint {
    pub(super) checkpoint: Checkpoint,
    /// The last replication round whose changes the checkpoint includes.
    pub(super) round: CommittedRound,
}

/// What to do if the journal has data that the local data directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfBehind {
    Restore,
    /// Give up ownership of the namespace. The missing data cannot be restored from the journal, because the streams
    /// are open already.
    GiveUp,
}

impl Replicator {
    pub(super) fn new(shared: &Arc<JournalContext>) -> Replicator {
        Replicator {
            shared: Arc::clone(shared),
            writer: None,
            is_reconciled: false,
            last_checkpoint: None,
            checkpoint_verified_at: shared.clock.monotonic(),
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
        let claim = self.shared.ownership.claim_number()?;
        let writer = Arc::new(Mutex::new(EntryWriter::new(&self.shared, claim)));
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
    /// `local` is the journal position that the data directory had reached when this process opened it.
    pub(super) fn reconcile(&mut self, local: LocalPosition, if_behind: IfBehind) -> Result<(), Error> {
        if self.is_reconciled {
            return Ok(());
        }
        let writer = self.writer()?;
        let shared = Arc::clone(&self.shared);
        let heartbeat = || locked(&writer).heartbeat();
        let claim = locked(&writer).claim;

        let image = match self.load_or_discard(local, claim, &heartbeat)? {
            Some(journal) => {
                self.catch_up(&journal, local, if_behind, &heartbeat)?;
                journal.image
            }
            None => Image::default(),
        };

        // Mark all replicated folders dirty, so that the first round compares each with the data directory.
        self.mark_root_and_removals_dirty()?;
        for folder in image.0.keys() {
            self.dirty.insert(scope_of_folder(folder));
        }
        *locked(&shared.image) = image;

        let mut writer = locked(&writer);
        let is_covered = local.is_covered && shared.settings.ack == Ack::Bucket;
        // Record at once in the data directory that it is ahead of the loaded journal. Otherwise the next start would
        // restore the directory again, and discard the records acknowledged in between.
        LocalPosition { end: writer.next_position(), is_covered }.save(shared.dir.disk())?;
        writer.is_covered = Some(is_covered);
        self.is_reconciled = true;
        Ok(())
    }

    /// Loads the journal. Returns `None` if there is none, or if it is damaged and the local data directory is recent
    /// enough to be uploaded in its place.
    fn load_or_discard(
        &self,
        local: LocalPosition,
        claim: u64,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<Option<LoadedJournal>, Error> {
        let load_error = match self.load_and_verify(local, claim, heartbeat) {
            Ok(journal) => return Ok(journal),
            Err(error) => error,
        };
        // If another server has taken over, its checkpoint may have deleted objects during the load, which looks like
        // damage. So a failed fencing check takes precedence over the load error.
        let error = match self.shared.ensure_owner() {
            Ok(()) => load_error,
            Err(fencing_error) => fencing_error,
        };
        match error {
            Error::Tables(error @ sealer::Error::Damaged { .. })
                if self.can_replace_journal(local, claim)? =>
            {
                tracing::warn!(%error, "the journal is damaged, so the directory is copied to the bucket anew");
                Ok(None)
            }
            error => Err(error),
        }
    }

    fn load_and_verify(
        &self,
        local: LocalPosition,
        claim: u64,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<Option<LoadedJournal>, Error> {
        let Some(journal) = self.shared.store.load(claim, heartbeat)? else { return Ok(None) };
        // An ownership claim between that of the journal's last entry and our own belongs to a server start that wrote
        // nothing, perhaps because a damaged journal object failed its restore. The local data directory is up to date
        // and could replace a damaged journal, so check for damage.
        if local.end >= journal.end && claim > journal.end.claim + 1 {
            self.shared.store.verify(&journal, heartbeat)?;
        }
        Ok(Some(journal))
    }

    /// Returns whether the data directory has reached the last journal entry of the last ownership claim that wrote a
    /// checkpoint. If so, discarding the journal loses nothing.
    fn can_replace_journal(&self, local: LocalPosition, own_claim: u64) -> Result<bool, Error> {
        let listing = self.shared.store.list()?;
        let claim = self.shared.store.last_checkpointed_claim(&listing, own_claim)?.unwrap_or(0);
        Ok(claim < own_claim && local.end >= listing.last_position_of(claim))
    }

    /// Restores whatever the journal has and the data directory lacks, or gives up ownership if `if_behind` says so.
    fn catch_up(
        &self,
        journal: &LoadedJournal,
        local: LocalPosition,
        if_behind: IfBehind,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<(), Error> {
        let dir = &self.shared.dir;
        let store = &self.shared.store;
        if local.end < journal.end {
            // The data directory is behind the journal: it is new or an old copy, or another server has owned the
            // namespace since it was last used.
            if if_behind == IfBehind::GiveUp {
                return Err(self.give_up_ownership());
            }
            for table in dir.pending_removals()? {
                dir.end_removal(&table)?;
            }
            if local.is_covered {
                restore::delete_local_streams(dir)?;
            }
            return restore::restore_all(dir, store, journal, heartbeat);
        }

        // The data directory has reached the journal's last entry, but individual logs in it may be lost or damaged.
        let is_covered = local.is_covered && if_behind == IfBehind::Restore;
        let tables = restore::tables_to_restore(dir, &journal.image, is_covered)?;
        if tables.is_empty() {
            return Ok(());
        }
        if if_behind == IfBehind::GiveUp {
            return Err(self.give_up_ownership());
        }
        tracing::warn!(
            tables = tables.join(" "),
            "their logs are lost, damaged or old, and are taken from the journal"
        );
        let folders: Vec<String> = tables.iter().map(|table| format!("{STREAMS}/{table}")).collect();
        let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
        restore::restore_folders(dir, store, journal, &folders, heartbeat)
    }

    fn give_up_ownership(&self) -> Error {
        self.shared.ownership.fence_self(NotOwner::BehindJournal {
            store: self.shared.store.bucket.url().to_owned(),
            dir: self.shared.dir.root().to_owned(),
        })
    }

    /// Makes the next round scan the data directory's root files and unfinished stream removals, which have no open log
    /// to announce their changes.
    fn mark_root_and_removals_dirty(&mut self) -> Result<(), Error> {
        self.dirty.tables.extend(self.shared.dir.pending_removals()?);
        self.dirty.insert(ChangeScope::Root);
        Ok(())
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
                let Some(checkpoint) = self.begin_checkpoint_if_due(round) else { return RoundReport::Ended };
                let round = CommittedRound { number: round, skipped };
                RoundReport::CheckpointDue(DueCheckpoint { checkpoint, round })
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
        self.reconcile(shared.position_at_open, IfBehind::GiveUp)?;
        let writer = self.writer()?;
        self.reset_if_journal_deleted(&writer)?;

        // A failed round may have left an uncommitted entry in the bucket. Committing it takes a fencing check, so this
        // round writes an entry even if nothing is new.
        let must_commit = shared.progress.read(|state| state.has_waiters() || state.round_error.is_some())
            || self.last_checkpoint.is_none();
        locked(&writer).flush_pending()?;
        let DirectoryScan { mut capture, skipped, files_read } = self.scan_directory(&writer)?;
        let needs_entry = must_commit || !capture.edits.is_empty() || locked(&writer).is_heartbeat_due();
        if needs_entry {
            self.shared_bytes += upload(&shared, &writer, &mut capture, &self.uploaded)?;
            if self.last_checkpoint.is_none() {
                self.write_initial_checkpoint(&writer)?;
            }
            // This fencing check is the commit point of the journal entry. A successor claims the namespace before it
            // reads the journal, so if no later claim exists yet, every successor will see the entry.
            shared.ensure_owner()?;
            locked(&writer).is_covered = Some(shared.settings.ack == Ack::Bucket);
        }

        // The bucket now has all records that this round read from the logs, so readers may see them.
        let now = shared.clock.monotonic();
        for captured in capture.logs {
            captured.log.advance_watermark(captured.next_id, captured.version);
            let files_read_at = match self.replicated.get(&captured.table) {
                Some(previous) if !files_read.contains(&captured.table) => previous.files_read_at,
                _ => now,
            };
            self.replicated
                .insert(captured.table, ReplicatedLog { version: captured.version, files_read_at });
        }
        self.dirty.root = false;
        self.dirty.tables.retain(|table| skipped.contains_key(table));
        Ok(needs_entry.then(|| Arc::new(skipped)))
    }

    /// Writes the first checkpoint under this process's ownership claim, without which recovery ignores the claim's
    /// journal entries. Unlike a full checkpoint, it rewrites and deletes no objects.
    fn write_initial_checkpoint(&mut self, writer: &Mutex<EntryWriter>) -> Result<(), Error> {
        let checkpoint = self.snapshot();
        self.shared
            .store
            .put(ObjectName::Checkpoint(checkpoint.position()), &ObjectBuilder::new(0).finish(&checkpoint))?;
        self.last_checkpoint = Some(checkpoint.number);
        locked(writer).has_checkpoint = true;
        Ok(())
    }

    /// Periodically checks that nobody has deleted the journal, because entries are useless without their checkpoint.
    /// If the checkpoint is gone, forgets all replicated state, so that the round uploads the whole directory.
    fn reset_if_journal_deleted(&mut self, writer: &Mutex<EntryWriter>) -> Result<(), Error> {
        let now = self.shared.clock.monotonic();
        let is_checkpoint_written =
            self.shared.progress.read(|state| !state.is_checkpointing && state.checkpoint_error.is_none());
        let Some(number) = self.last_checkpoint else { return Ok(()) };
        if !is_checkpoint_written
            || now.saturating_sub(self.checkpoint_verified_at) < CHECKPOINT_CHECK_INTERVAL
        {
            return Ok(());
        }
        let mut writer = locked(writer);
        if !self
            .shared
            .store
            .exists(ObjectName::Checkpoint(JournalPosition { claim: writer.claim, number }))?
        {
            // Check fencing before blaming an outside deletion: a new owner's checkpoint would have deleted our
            // checkpoint too.
            self.shared.ensure_owner()?;
            writer.flush_pending()?;
            tracing::warn!("somebody has removed the journal, so the directory is copied to the bucket anew");
            *locked(&self.shared.image) = Image::default();
            self.mark_root_and_removals_dirty()?;
            self.last_checkpoint = None;
            writer.has_checkpoint = false;
            self.replicated.clear();
            self.uploaded = UploadedParts::default();
        }
        self.checkpoint_verified_at = now;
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
        let position = match &self.writer {
            Some(writer) => locked(writer).last_position(),
            None => JournalPosition::ZERO,
        };
        let image = locked(&self.shared.image).clone();
        Checkpoint { claim: position.claim, number: position.number, image }
    }

    /// If a checkpoint is due after this round, marks it as running and returns it.
    fn begin_checkpoint_if_due(&mut self, round: u64) -> Option<Checkpoint> {
        let last_entry = locked(self.writer.as_ref()?).last_entry;
        let is_due = self.shared.progress.read(|state| {
            let is_requested = (state.checkpointed.number + 1..=round).contains(&state.checkpoint_requested);
            let is_retry_due = state.checkpoint_error.is_some()
                && self
                    .last_checkpoint
                    .is_some_and(|failed_at| last_entry >= failed_at + FIRST_CHECKPOINT_ENTRIES);
            let is_journal_long =
                last_entry >= self.next_checkpoint_at || self.shared_bytes >= CHECKPOINT_SHARED_BYTES;
            !state.is_checkpointing && (is_requested || is_retry_due || is_journal_long)
        });
        // A checkpoint's object is named after the last journal entry that it covers, so there can be only one
        // checkpoint per entry.
        if !is_due || self.last_checkpoint == Some(last_entry) {
            return None;
        }
        self.last_checkpoint = Some(last_entry);
        self.next_checkpoint_at = last_entry + CHECKPOINT_ENTRIES;
        self.shared_bytes = 0;
        self.shared.progress.update(|state| state.is_checkpointing = true);
        Some(self.snapshot())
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
            state.stop_reason = Some(Error::unavailable("the daemon is stopping"));
        });
        let checkpoint = self.snapshot();
        LocalPosition { end: checkpoint.position(), is_covered: true }.save(shared.dir.disk())?;
        shared.store.put(ObjectName::Handover(checkpoint.claim), &ObjectBuilder::new(0).finish(&checkpoint))
    }
}
