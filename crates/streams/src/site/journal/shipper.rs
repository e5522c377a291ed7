//! `Replicator`: runs the journal's replication rounds, from the reconciliation at startup to the handover at shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::Error;
use crate::log::copied::Version;
use crate::log::stream_log::StreamLog;
use crate::site::claim::Ack;
use crate::site::dir::{ChangeScope, DirtySet, STREAMS};
use crate::site::journal::capture::{Capture, Look};
use crate::site::journal::image::{Image, JournalPosition, scope_of_folder};
use crate::site::journal::marks::{CommittedRound, Skipped};
use crate::site::journal::object::{Draft, List, Name};
use crate::site::journal::pen::Pen;
use crate::site::journal::shelf::Found;
use crate::site::journal::standing::Standing;
use crate::site::journal::upload::{Uploaded, upload};
use crate::site::journal::{Shared, restore};

/// A checkpoint is due after this many entries.
const ENTRIES_MAX: u64 = 1200;

/// A checkpoint is also due once it has to rewrite this many bytes of shared extents.
const SHARED_BYTES_MAX: u64 = 256 << 20;

/// The first full checkpoint of a process is due after this many entries, so that a server which restarts often still
/// cleans up its journal. A failed checkpoint is retried after the same number.
const ENTRIES_MIN: u64 = 20;

/// While a stream's log changes, its small files are read again this often, because other programs may write them.
const FILES_EVERY: Duration = Duration::from_secs(5);

/// How often the owner checks that its last checkpoint still exists in the bucket.
const LIST_EVERY: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(super) struct Shipper {
    shared: Arc<Shared>,
    /// `None` until the namespace is claimed.
    pen: Option<Arc<Mutex<Pen>>>,
    /// Whether the directory is known to contain everything that the journal has.
    is_joined: bool,
    /// The entry number of this claim's last checkpoint. Recovery ignores the entries of a claim without a checkpoint.
    listed: Option<u64>,
    list_seen_at: Duration,
    /// The entry number at which the next checkpoint is due.
    due_at: u64,
    /// The bytes uploaded as shared extents since the last checkpoint. The next checkpoint has to rewrite them.
    shared_bytes: u64,
    /// How far each open log is replicated, by table.
    known: BTreeMap<String, ReplicatedLog>,
    /// What the next round has to scan even if no log has changed.
    touched: DirtySet,
    uploaded: Uploaded,
}

#[derive(Debug)]
struct ReplicatedLog {
    /// The version of the log that the image contains.
    version: Version,
    /// When the small files of the stream were last read.
    files_read_at: Duration,
}

/// The result of comparing the directory with the image.
#[derive(Debug, Default)]
struct DirectoryScan {
    capture: Capture,
    /// The tables that could not be captured, each with its error.
    skipped: BTreeMap<String, Error>,
    /// The tables whose small files were read.
    files_read: BTreeSet<String>,
}

/// What a round leaves for its caller to do.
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
    pub(super) checkpoint: List,
    /// The last round that the checkpoint includes.
    pub(super) round: CommittedRound,
}

/// What to do if the journal has data that the directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfBehind {
    Restore,
    /// Give up ownership. Nothing can be restored, because the streams are open already.
    GiveUp,
}

impl Shipper {
    pub(super) fn new(shared: &Arc<Shared>) -> Shipper {
        Shipper {
            shared: Arc::clone(shared),
            pen: None,
            is_joined: false,
            listed: None,
            list_seen_at: shared.clock.monotonic(),
            due_at: ENTRIES_MIN,
            shared_bytes: 0,
            known: BTreeMap::new(),
            touched: DirtySet::default(),
            uploaded: Uploaded::default(),
        }
    }

    /// Returns the entry writer. The first call claims the namespace, unless that has been done.
    fn pen(&mut self) -> Result<Arc<Mutex<Pen>>, Error> {
        if let Some(writer) = &self.pen {
            return Ok(Arc::clone(writer));
        }
        let claim = self.shared.tenure.number()?;
        let writer = Arc::new(Mutex::new(Pen::new(&self.shared, claim)));
        self.pen = Some(Arc::clone(&writer));
        Ok(writer)
    }

    /// Writes a heartbeat if one is due and the namespace is claimed.
    pub(super) fn pulse(&self) {
        if let Some(writer) = &self.pen {
            locked(writer).pulse();
        }
    }

    /// Claims the namespace, loads the journal, and ensures that the directory contains everything in the journal.
    /// `local` is the position that the directory had when this process opened it.
    pub(super) fn join(&mut self, local: Standing, if_behind: IfBehind) -> Result<(), Error> {
        if self.is_joined {
            return Ok(());
        }
        let writer = self.pen()?;
        let shared = Arc::clone(&self.shared);
        let heartbeat = || locked(&writer).pulse();
        let claim = locked(&writer).claim;

        let image = match self.load_or_discard(local, claim, &heartbeat)? {
            Some(journal) => {
                self.continue_from(&journal, local, if_behind, &heartbeat)?;
                journal.image
            }
            None => Image::default(),
        };

        // The first round compares every folder of the image with the directory.
        self.mark_root_and_removals_dirty()?;
        for folder in image.0.keys() {
            self.touched.insert(scope_of_folder(folder));
        }
        *locked(&shared.image) = image;

        let mut writer = locked(&writer);
        let is_covered = local.is_covered && shared.settings.ack == Ack::Bucket;
        // The next start must not restore the directory again, because it may have acknowledged records by then.
        Standing { end: writer.next_position(), is_covered }.save(shared.dir.disk())?;
        writer.is_covered = Some(is_covered);
        self.is_joined = true;
        Ok(())
    }

    /// Loads the journal. Returns `None` if there is none, or if it is damaged and this directory can replace it.
    fn load_or_discard(
        &self,
        local: Standing,
        claim: u64,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<Option<Found>, Error> {
        let load_error = match self.load_and_verify(local, claim, heartbeat) {
            Ok(journal) => return Ok(journal),
            Err(error) => error,
        };
        // A successor's checkpoint deletes objects, which looks like damage. So a failed fencing check takes
        // precedence.
        let error = match self.shared.expect_own() {
            Ok(()) => load_error,
            Err(fencing_error) => fencing_error,
        };
        match error {
            Error::Tables(error @ sealer::Error::Damaged { .. })
                if self.has_had_last_list(local, claim)? =>
            {
                tracing::warn!(%error, "the journal is damaged, so the directory is copied to the bucket anew");
                Ok(None)
            }
            error => Err(error),
        }
    }

    fn load_and_verify(
        &self,
        local: Standing,
        claim: u64,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<Option<Found>, Error> {
        let Some(journal) = self.shared.shelf.read(claim, heartbeat)? else { return Ok(None) };
        // A gap in the claims means that other starts have failed, perhaps on damage that only this directory can
        // repair.
        if local.end >= journal.end && claim > journal.end.claim + 1 {
            self.shared.shelf.verify(&journal, heartbeat)?;
        }
        Ok(Some(journal))
    }

    /// Returns whether the directory has reached the last entry of the last claim that wrote a checkpoint. If so,
    /// discarding the journal loses nothing.
    fn has_had_last_list(&self, local: Standing, own_claim: u64) -> Result<bool, Error> {
        let listing = self.shared.shelf.list()?;
        let claim = self.shared.shelf.last_listed(&listing, own_claim)?.unwrap_or(0);
        Ok(claim < own_claim && local.end >= listing.last_of(claim))
    }

    /// Restores whatever the journal has and the directory lacks, or gives up ownership if `if_behind` says so.
    fn continue_from(
        &self,
        journal: &Found,
        local: Standing,
        if_behind: IfBehind,
        heartbeat: &(dyn Fn() + Sync),
    ) -> Result<(), Error> {
        let dir = &self.shared.dir;
        let store = &self.shared.shelf;
        if local.end < journal.end {
            // The directory is new or an old copy, or another server has owned the namespace since.
            if if_behind == IfBehind::GiveUp {
                return Err(self.give_up_ownership());
            }
            for table in dir.removals()? {
                dir.end_removal(&table)?;
            }
            if local.is_covered {
                restore::empty(dir)?;
            }
            return restore::restore_all(dir, store, journal, heartbeat);
        }

        // The directory's position is up to date, but single logs may be lost or damaged.
        let is_covered = local.is_covered && if_behind == IfBehind::Restore;
        let tables = restore::lacking(dir, &journal.image, is_covered)?;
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
        restore::restore(dir, store, journal, &folders, heartbeat)
    }

    fn give_up_ownership(&self) -> Error {
        self.shared.tenure.give_up(format!(
            "the journal in {} has records that {} lacks: a restart brings both together",
            self.shared.shelf.store.url(),
            self.shared.dir.root().display()
        ))
    }

    /// Schedules a scan of the parts of the directory that have no open log to announce their changes.
    fn mark_root_and_removals_dirty(&mut self) -> Result<(), Error> {
        self.touched.tables.extend(self.shared.dir.removals()?);
        self.touched.insert(ChangeScope::Root);
        Ok(())
    }

    /// Runs one replication round, and publishes its outcome to the waiting callers.
    pub(super) fn take_round(&mut self) -> RoundReport {
        let round = self.shared.marks.begin();
        match self.ship() {
            Ok(None) => {
                self.shared.marks.end_idle();
                RoundReport::Idle
            }
            Ok(Some(skipped)) => {
                self.shared.marks.end(round, Ok(Arc::clone(&skipped)));
                let Some(checkpoint) = self.list_if_due(round) else { return RoundReport::Ended };
                let round = CommittedRound { number: round, skipped };
                RoundReport::CheckpointDue(DueCheckpoint { checkpoint, round })
            }
            Err(error) => {
                self.shared.marks.end(round, Err(error));
                RoundReport::Ended
            }
        }
    }

    /// Captures, uploads and commits the directory's changes. Returns the tables that had to be skipped, or `None` if
    /// no entry was needed.
    fn ship(&mut self) -> Result<Option<Skipped>, Error> {
        let shared = Arc::clone(&self.shared);
        shared.marks.expect_going_on()?;
        shared.tenure.expect_not_lost()?;
        self.join(shared.before, IfBehind::GiveUp)?;
        let writer = self.pen()?;
        self.begin_anew_if_removed(&writer)?;

        // After a failed round, its entry may be in the bucket. It needs a fencing check even if nothing is new.
        let must_commit =
            shared.marks.read(|state| state.is_wanted() || state.failure.is_some()) || self.listed.is_none();
        locked(&writer).settle()?;
        let DirectoryScan { mut capture, skipped, files_read } = self.capture(&writer)?;
        let needs_entry = must_commit || !capture.edits.is_empty() || locked(&writer).is_due();
        if needs_entry {
            self.shared_bytes += upload(&shared, &writer, &mut capture, &self.uploaded)?;
            if self.listed.is_none() {
                self.write_initial_checkpoint(&writer)?;
            }
            // This fencing check is the commit point: a successor claims first, and reads the journal afterwards.
            shared.expect_own()?;
            locked(&writer).is_covered = Some(shared.settings.ack == Ack::Bucket);
        }

        // The bucket has everything that was captured, so readers may now see those records.
        let now = shared.clock.monotonic();
        for captured in capture.cuts {
            captured.log.show_before(captured.next, captured.version);
            let files_read_at = match self.known.get(&captured.table) {
                Some(previous) if !files_read.contains(&captured.table) => previous.files_read_at,
                _ => now,
            };
            self.known.insert(captured.table, ReplicatedLog { version: captured.version, files_read_at });
        }
        self.touched.root = false;
        self.touched.tables.retain(|table| skipped.contains_key(table));
        Ok(needs_entry.then(|| Arc::new(skipped)))
    }

    /// Writes the checkpoint that makes this claim's entries count. Unlike a full checkpoint, it rewrites and deletes
    /// no objects.
    fn write_initial_checkpoint(&mut self, writer: &Mutex<Pen>) -> Result<(), Error> {
        let checkpoint = self.list();
        self.shared.shelf.put(Name::List(checkpoint.position()), &Draft::new(0).finish(&checkpoint))?;
        self.listed = Some(checkpoint.number);
        locked(writer).is_listed = true;
        Ok(())
    }

    /// Periodically checks that nobody has deleted the journal, because entries are useless without their checkpoint.
    /// If the checkpoint is gone, forgets all replicated state, so that the round uploads the whole directory.
    fn begin_anew_if_removed(&mut self, writer: &Mutex<Pen>) -> Result<(), Error> {
        let now = self.shared.clock.monotonic();
        let is_checkpoint_written =
            self.shared.marks.read(|state| !state.is_sweeping && state.sweep_failure.is_none());
        let Some(number) = self.listed else { return Ok(()) };
        if !is_checkpoint_written || now.saturating_sub(self.list_seen_at) < LIST_EVERY {
            return Ok(());
        }
        let mut writer = locked(writer);
        if !self.shared.shelf.has(Name::List(JournalPosition { claim: writer.claim, number }))? {
            // Fencing first: a successor's checkpoint also deletes this one.
            self.shared.expect_own()?;
            writer.settle()?;
            tracing::warn!("somebody has removed the journal, so the directory is copied to the bucket anew");
            *locked(&self.shared.image) = Image::default();
            self.mark_root_and_removals_dirty()?;
            self.listed = None;
            writer.is_listed = false;
            self.known.clear();
            self.uploaded = Uploaded::default();
        }
        self.list_seen_at = now;
        Ok(())
    }

    /// Compares the directory with the image. A stream that fails is skipped and stays dirty, so that it does not hold
    /// up the others.
    fn capture(&mut self, writer: &Mutex<Pen>) -> Result<DirectoryScan, Error> {
        let shared = &*self.shared;
        let now = shared.clock.monotonic();
        self.touched.merge(shared.dir.take_touched());
        let logs = shared.open_logs();
        self.known.retain(|table, _| logs.contains_key(table));
        if let Err(error) = shared.dir.expect_in_place() {
            return Err(shared.on_disk_failure(error));
        }

        let mut scan = DirectoryScan::default();
        for (table, log) in &logs {
            let Some(depth) = self.scan_depth(table, log, now) else { continue };
            locked(writer).pulse();
            match scan.capture.add(shared, table, log, depth) {
                Ok(()) => {
                    if depth > Look::Log {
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
        if self.touched.root {
            scan.capture.add_root(shared)?;
        }
        for table in self.touched.tables.iter().filter(|table| !logs.contains_key(*table)) {
            if !scan.capture.add_closed(shared, table)? {
                scan.skipped.insert(table.clone(), Error::NoStream("it is not open".to_owned()));
            }
        }
        self.touched.tables.extend(scan.skipped.keys().cloned());
        Ok(scan)
    }

    /// Returns how much of a stream this round has to scan, or `None` if the stream is unchanged.
    fn scan_depth(&self, table: &str, log: &StreamLog, now: Duration) -> Option<Look> {
        let Some(replicated) = self.known.get(table) else { return Some(Look::First) };
        let generation = log.version().map(|version| version.generation);
        if generation != Some(replicated.version.generation) {
            return Some(Look::First);
        }
        if self.touched.tables.contains(table) {
            return Some(Look::Files);
        }
        if log.version() == Some(replicated.version) {
            return None;
        }
        if now.saturating_sub(replicated.files_read_at) >= FILES_EVERY {
            return Some(Look::Files);
        }
        Some(Look::Log)
    }

    /// Returns a copy of the image as of the last entry written.
    fn list(&self) -> List {
        let position = match &self.pen {
            Some(writer) => locked(writer).last_position(),
            None => JournalPosition::ZERO,
        };
        let image = locked(&self.shared.image).clone();
        List { claim: position.claim, number: position.number, image }
    }

    /// If a checkpoint is due after this round, marks it as running and returns it.
    fn list_if_due(&mut self, round: u64) -> Option<List> {
        let last_entry = locked(self.pen.as_ref()?).last;
        let is_due = self.shared.marks.read(|state| {
            let is_requested = (state.swept.number + 1..=round).contains(&state.sweep_wanted);
            let is_retry_due = state.sweep_failure.is_some()
                && self.listed.is_some_and(|failed_at| last_entry >= failed_at + ENTRIES_MIN);
            let is_journal_long = last_entry >= self.due_at || self.shared_bytes >= SHARED_BYTES_MAX;
            !state.is_sweeping && (is_requested || is_retry_due || is_journal_long)
        });
        // A checkpoint is named after its entry, so there can be only one per entry.
        if !is_due || self.listed == Some(last_entry) {
            return None;
        }
        self.listed = Some(last_entry);
        self.due_at = last_entry + ENTRIES_MAX;
        self.shared_bytes = 0;
        self.shared.marks.change(|state| state.is_sweeping = true);
        Some(self.list())
    }

    /// Runs a final round and writes the handover object, which lets a standby take over without the failover timeout.
    /// With `--ack disk`, the caller must acknowledge no change once this call has started.
    pub(super) fn say_farewell(&mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        self.touched.tables.extend(shared.open_logs().into_keys());
        shared.marks.want();
        let round = shared.marks.begin();
        let outcome = self.ship().map(Option::unwrap_or_default);
        shared.marks.end(round, outcome.clone());
        let skipped = outcome?;
        // With `--ack disk`, a skipped stream may have acknowledged records that a successor would lose.
        if shared.settings.ack == Ack::Disk
            && let Some(error) = skipped.values().find(|error| !matches!(error, Error::NoStream(_)))
        {
            return Err(error.clone());
        }
        // From here on no checkpoint changes the image.
        shared.marks.change(|state| state.over = Some(Error::Later("the daemon is stopping".to_owned())));
        let checkpoint = self.list();
        Standing { end: checkpoint.position(), is_covered: true }.save(shared.dir.disk())?;
        shared.shelf.put(Name::Farewell(checkpoint.claim), &Draft::new(0).finish(&checkpoint))
    }
}
