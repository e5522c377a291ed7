//! `EntryWriter`: writes the journal entries of one claim strictly in order, including heartbeats.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::locked;

use crate::error::Error;
use crate::site::journal::image::{Edit, JournalPosition, Source};
use crate::site::journal::object::{Draft, Entry, Name};
use crate::site::journal::standing::Standing;
use crate::site::journal::{BEAT_EVERY, Shared};

#[derive(Debug)]
pub(super) struct Pen {
    shared: Arc<Shared>,
    pub(super) claim: u64,
    /// The number of the last entry that is known to be in the bucket.
    pub(super) last: u64,
    /// The next entry, if its upload has failed. The request may still arrive, so the entry number cannot be reused,
    /// and the entry has to be retried with the same bytes.
    unsure: Option<PendingEntry>,
    /// When the last successful upload started.
    put_at: Duration,
    /// The flag to save in the `LocalPosition` before each entry. `None` until the directory is reconciled with the
    /// journal, so that heartbeats during a restore do not advance the local position.
    pub(super) is_covered: Option<bool>,
    /// Whether the bucket has a checkpoint of this claim.
    pub(super) is_listed: bool,
}

#[derive(Debug)]
struct PendingEntry {
    bytes: Bytes,
    /// Applied to the image once the upload has succeeded.
    edits: Vec<Edit>,
}

impl Pen {
    pub(super) fn new(shared: &Arc<Shared>, claim: u64) -> Pen {
        Pen {
            shared: Arc::clone(shared),
            claim,
            last: 0,
            unsure: None,
            put_at: shared.clock.monotonic(),
            is_covered: None,
            is_listed: false,
        }
    }

    pub(super) fn last_position(&self) -> JournalPosition {
        JournalPosition { claim: self.claim, number: self.last }
    }

    pub(super) fn next_position(&self) -> JournalPosition {
        self.last_position().next()
    }

    /// Returns the id of a part of the next entry.
    pub(super) fn source(&self, part: u64) -> Source {
        Source { position: self.next_position(), part }
    }

    /// Uploads the pending entry, if there is one. On success, the image matches the bucket.
    pub(super) fn settle(&mut self) -> Result<(), Error> {
        let Some(pending) = &self.unsure else { return Ok(()) };
        let started_at = self.shared.clock.monotonic();
        self.shared.shelf.put(Name::Entry(self.next_position()), &pending.bytes)?;
        let mut image = locked(&self.shared.image);
        if let Some(written) = self.unsure.take() {
            for edit in written.edits {
                image.apply(edit);
            }
        }
        self.last += 1;
        self.put_at = started_at;
        Ok(())
    }

    /// Writes the next entry. No earlier entry may be pending.
    pub(super) fn put(&mut self, builder: Draft, edits: Vec<Edit>) -> Result<(), Error> {
        assert!(self.unsure.is_none(), "an entry is settled before the next one is made");
        let position = self.next_position();
        let entry =
            Entry { claim: position.claim, number: position.number, is_listed: self.is_listed, edits };
        // The local position is saved first, so that after a crash the directory never seems older than its own entry.
        if let Some(is_covered) = self.is_covered {
            Standing { end: position, is_covered }.save(self.shared.dir.disk())?;
        }
        self.unsure = Some(PendingEntry { bytes: builder.finish(&entry), edits: entry.edits });
        self.settle()
    }

    /// Returns whether an entry is pending, or the heartbeat interval has passed.
    pub(super) fn is_due(&self) -> bool {
        self.unsure.is_some() || self.shared.clock.monotonic().saturating_sub(self.put_at) >= BEAT_EVERY
    }

    /// Writes a heartbeat during long operations, so that no standby starts a failover. Errors are ignored, because the
    /// next round retries the entry.
    pub(super) fn pulse(&mut self) {
        if !self.is_due() {
            return;
        }
        let _retried_later =
            if self.unsure.is_some() { self.settle() } else { self.put(Draft::new(0), Vec::new()) };
    }
}
