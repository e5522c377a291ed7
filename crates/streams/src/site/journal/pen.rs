//! `Pen`: writes the entries of one claim, one after the other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::locked;

use crate::error::Error;
use crate::site::journal::image::{Edit, Source};
use crate::site::journal::object::{Draft, Entry, Name};
use crate::site::journal::standing::Standing;
use crate::site::journal::{BEAT_EVERY, Shared};

#[derive(Debug)]
pub(super) struct Pen {
    shared: Arc<Shared>,
    pub(super) claim: u64,
    /// The number of the last entry that is known to be in the bucket.
    pub(super) last: u64,
    /// The next one, if a request for it has failed. It may still arrive, so no other may get its number.
    unsure: Option<(Bytes, Vec<Edit>)>,
    put_at: Duration,
    /// What the directory notes before each entry. `None` while it is not yet what the journal says.
    pub(super) is_covered: Option<bool>,
    /// Whether the bucket has a list of this claim.
    pub(super) is_listed: bool,
}

impl Pen {
    pub(super) fn new(shared: &Arc<Shared>, claim: u64) -> Pen {
        let put_at = shared.clock.monotonic();
        Pen {
            shared: Arc::clone(shared),
            claim,
            last: 0,
            unsure: None,
            put_at,
            is_covered: None,
            is_listed: false,
        }
    }

    /// Returns a part of the next entry.
    pub(super) fn source(&self, part: u64) -> Source {
        Source(self.claim, self.last + 1, part)
    }

    /// Puts the entry again whose request has failed. Afterwards the image is what the bucket has.
    pub(super) fn settle(&mut self) -> Result<(), Error> {
        let Some((bytes, _)) = &self.unsure else { return Ok(()) };
        let began = self.shared.clock.monotonic();
        self.shared.shelf.put(Name::Entry(self.claim, self.last + 1), bytes)?;
        let mut image = locked(&self.shared.image);
        self.unsure.take().into_iter().flat_map(|(_, edits)| edits).for_each(|edit| image.apply(edit));
        (self.last, self.put_at) = (self.last + 1, began);
        Ok(())
    }

    /// Puts the next entry. The one before must be settled.
    pub(super) fn put(&mut self, draft: Draft, edits: Vec<Edit>) -> Result<(), Error> {
        assert!(self.unsure.is_none(), "an entry is settled before the next one is made");
        let entry = Entry { claim: self.claim, number: self.last + 1, is_listed: self.is_listed, edits };
        if let Some(is_covered) = self.is_covered {
            Standing { end: (entry.claim, entry.number), is_covered }.save(self.shared.dir.disk())?;
        }
        self.unsure = Some((draft.finish(&entry), entry.edits));
        self.settle()
    }

    pub(super) fn is_due(&self) -> bool {
        self.unsure.is_some() || self.shared.clock.monotonic().saturating_sub(self.put_at) >= BEAT_EVERY
    }

    /// Shows standbys that long work gets on. A failure is left to the next entry that matters.
    pub(super) fn pulse(&mut self) {
        if self.is_due() {
            let _repeated =
                if self.unsure.is_some() { self.settle() } else { self.put(Draft::new(0), Vec::new()) };
        }
    }
}
