//! `EntryWriter`: writes the journal entries of one claim strictly in order, including heartbeats.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use host::locked;

use crate::error::Error;
use crate::journal::image::{Edit, JournalPosition, ObjectId};
use crate::journal::local_position::LocalPosition;
use crate::journal::object::{Entry, ObjectBuilder, ObjectName};
use crate::journal::{HEARTBEAT_INTERVAL, JournalContext, SHORT_HEARTBEAT_INTERVAL};

/// How often the heartbeat thread checks whether a heartbeat is due.
const HEARTBEAT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Heartbeats stop after this many rounds have written an entry and then failed, so that a standby takes over. An
/// outage writes no entries, so a long upload after it still has heartbeats.
const FAILED_ROUNDS_MAX: u32 = 3;

#[derive(Debug)]
pub(super) struct EntryWriter {
    shared: Arc<JournalContext>,
    pub(super) claim: u64,
    /// The number of the last entry that is known to be in the bucket.
    pub(super) last_entry: u64,
    /// The next entry, if its upload has failed. The request may still arrive, so the entry number cannot be reused,
    /// and the entry has to be retried with the same bytes.
    pending: Option<PendingEntry>,
    /// When the last successful upload of a journal entry started. The next heartbeat is timed from it.
    last_write_at: Duration,
    /// The value of `LocalPosition::is_covered` (the journal has every acknowledged change) to save before each entry.
    /// `None` until the data directory is reconciled with the journal, so that heartbeats during a restore do not
    /// advance the local position.
    pub(super) is_covered: Option<bool>,
    /// The value of `LocalPosition::committed` to save before each entry.
    committed: u64,
    /// The number of the last entry with edits.
    last_change: u64,
    /// The edits of the last entry, which the next one repeats.
    last_edits: Vec<Edit>,
    /// Whether the bucket has a checkpoint that was written under this server's current ownership claim.
    pub(super) has_checkpoint: bool,
    /// Set from the retry of a failed round until a fencing check succeeds. No heartbeat is written meanwhile.
    pub(super) awaits_fencing_check: bool,
    /// How many rounds since the last commit have written an entry and then failed.
    failed_rounds: u32,
    /// The value of `last_entry` after the last committed or failed round.
    entry_after_round: u64,
}

#[derive(Debug)]
struct PendingEntry {
    bytes: Bytes,
    /// The journal entry's changes. Once it is uploaded, they are applied to `Image`, the in-memory description of the
    /// replicated files.
    edits: Vec<Edit>,
}

impl EntryWriter {
    pub(super) fn new(shared: &Arc<JournalContext>, claim: u64) -> EntryWriter {
        EntryWriter {
            shared: Arc::clone(shared),
            claim,
            last_entry: 0,
            pending: None,
            last_write_at: shared.clock.monotonic(),
            is_covered: None,
            committed: 0,
            last_change: 0,
            last_edits: Vec::new(),
            has_checkpoint: false,
            awaits_fencing_check: false,
            failed_rounds: 0,
            entry_after_round: 0,
        }
    }

    /// Starts a thread that writes heartbeats while a request to the bucket is in flight, so that a slow transfer or
    /// listing does not cause a failover. A server that hangs on its disk sends no requests, and so falls silent. It also
    /// writes them while a standby is missed, because rounds may be too far apart for that.
    pub(super) fn spawn_heartbeats(
        shared: &Arc<JournalContext>,
        writer: &Arc<Mutex<EntryWriter>>,
    ) -> Result<(), Error> {
        let shared = Arc::clone(shared);
        let writer = Arc::clone(writer);
        std::thread::Builder::new().name("heartbeat".to_owned()).spawn(move || {
            while shared.progress.wait(HEARTBEAT_CHECK_INTERVAL, |state| state.stop_reason.clone()).is_none()
            {
                if shared.store.is_busy() || shared.misses_standby() {
                    locked(&writer).heartbeat();
                }
            }
        })?;
        Ok(())
    }

    /// Records in the data directory that the entries up to `entry` are committed. This must precede their
    /// acknowledgement, so that the directory recognizes a journal that lacks them.
    pub(super) fn record_commit(&mut self, entry: u64, is_covered: bool) -> Result<(), Error> {
        self.is_covered = Some(is_covered);
        self.failed_rounds = 0;
        self.entry_after_round = entry;
        if self.committed > 0 && self.last_change <= self.committed {
            return Ok(());
        }
        LocalPosition { end: self.started_position(), committed: entry, is_covered }
            .save(self.shared.dir.disk())?;
        self.committed = entry;
        Ok(())
    }

    /// Suspends heartbeats until the next fencing check, or until the next commit if rounds keep failing.
    pub(super) fn record_failed_round(&mut self) {
        self.awaits_fencing_check = true;
        self.failed_rounds += u32::from(self.last_entry > self.entry_after_round);
        self.entry_after_round = self.last_entry;
    }

    /// Returns the last entry whose content is fixed. A snapshot of the directory lacks the changes of any later one.
    pub(super) fn started_position(&self) -> JournalPosition {
        if self.pending.is_some() { self.next_position() } else { self.last_position() }
    }

    pub(super) fn last_position(&self) -> JournalPosition {
        JournalPosition { claim: self.claim, number: self.last_entry }
    }

    pub(super) fn next_position(&self) -> JournalPosition {
        self.last_position().next()
    }

    /// Returns the id of a numbered part of the next journal entry. A part is a separate object with only bytes of data
    /// files.
    pub(super) fn object_id(&self, part: u64) -> ObjectId {
        ObjectId { position: self.next_position(), part }
    }

    /// Uploads the journal entry that is encoded but not known to be in the bucket, if there is one. On success,
    /// `Image` (the in-memory description of the replicated files) matches the bucket.
    pub(super) fn flush_pending(&mut self) -> Result<(), Error> {
        let Some(pending) = &self.pending else { return Ok(()) };
        let started_at = self.shared.clock.monotonic();
        self.shared.store.put(ObjectName::Entry(self.next_position()), &pending.bytes)?;
        let mut image = locked(&self.shared.image);
        self.last_edits = self.pending.take().map_or_default(|written| written.edits);
        for edit in &self.last_edits {
            image.apply(edit.clone());
        }
        self.last_entry += 1;
        if !self.last_edits.is_empty() {
            self.last_change = self.last_entry;
        }
        self.last_write_at = started_at;
        Ok(())
    }

    /// Writes the next journal entry. If the previous upload failed, `flush_pending` must have succeeded first.
    pub(super) fn write(&mut self, builder: ObjectBuilder, edits: Vec<Edit>) -> Result<(), Error> {
        assert!(self.pending.is_none(), "an entry is settled before the next one is made");
        let position = self.next_position();
        let entry = Entry {
            claim: position.claim,
            number: position.number,
            is_listed: self.has_checkpoint,
            edits,
            previous_edits: Some(self.last_edits.clone()),
        };
        // The entry's position is saved locally before the upload. Otherwise, after a crash in between, the data
        // directory would seem to be behind the journal that it wrote itself.
        if let Some(is_covered) = self.is_covered {
            LocalPosition { end: position, committed: self.committed, is_covered }
                .save(self.shared.dir.disk())?;
        }
        self.pending = Some(PendingEntry { bytes: entry.encode(builder), edits: entry.edits });
        self.flush_pending()
    }

    /// Returns whether an entry has to be written: the last upload failed, or the heartbeat interval has passed.
    pub(super) fn is_heartbeat_due(&self) -> bool {
        let interval =
            if self.shared.misses_standby() { SHORT_HEARTBEAT_INTERVAL } else { HEARTBEAT_INTERVAL };
        self.pending.is_some() || self.shared.clock.monotonic().saturating_sub(self.last_write_at) >= interval
    }

    /// Writes a heartbeat during long operations, so that no standby starts a failover. Errors are ignored, because the
    /// next round retries the entry.
    pub(super) fn heartbeat(&mut self) {
        if self.awaits_fencing_check || self.failed_rounds >= FAILED_ROUNDS_MAX {
            return;
        }
        // No entry may follow a handover.
        if !self.is_heartbeat_due() || self.shared.progress.ensure_running().is_err() {
            return;
        }
        let _retried_later = if self.pending.is_some() {
            self.flush_pending()
        } else {
            self.write(ObjectBuilder::new(0), Vec::new())
        };
    }
}
