//! Copies a consistent snapshot of a manifest chain to another store, while sealers and keepers (compactors) keep
//! writing.
//!
//! The snapshot has the manifests, the current epoch's object, and the *timeline notes* (which say which log may
//! continue the store) of the *head* (the last sealed chunk). A *marker*, or mark, is the manifest that starts an
//! epoch.

use crate::chain::ManifestChain;
use crate::epoch::{HINT, epoch_name};
use crate::error::Error;
use crate::manifest::{MANIFESTS, manifest_name, sequence_of};
use crate::store::Store;
use crate::timeline_note::TIMELINES;

/// How often the copy is attempted, if the chain keeps changing meanwhile.
const ATTEMPTS_MAX: usize = 64;

impl ManifestChain {
    /// Reads the chain to its end, and replaces the manifests, epochs and timeline notes of another store with that
    /// state.
    /// It copies no chunk files. The other store must not be in use.
    ///
    /// # Errors
    /// Those of [`ManifestChain::refresh`], and of both stores.
    pub fn copy_to(&mut self, target: &Store) -> Result<(), Error> {
        for _ in 0..ATTEMPTS_MAX {
            self.refresh()?;
            let source = self.store().clone();
            let head = self.head().cloned();
            let Some(head) = head else { return Ok(()) };

            // Only the head's notes are copied. A note of a later chunk would make the copy seem to have lost a
            // manifest.
            let mut notes = Vec::new();
            for name in
                source.place().list(TIMELINES, "")?.iter().filter(|name| name.starts_with(&head.last_record))
            {
                let name = format!("{TIMELINES}/{name}");
                if let Some(bytes) = source.place().get(&name, u64::MAX)? {
                    notes.push((name, bytes));
                }
            }
            // A chunk's notes are deleted when the next chunk is published, so they are only complete if the head is
            // unchanged.
            self.refresh()?;
            if self.head() != Some(&head) {
                continue;
            }

            for folder in [MANIFESTS, TIMELINES, "epochs"] {
                target.place().remove_folder(folder)?;
            }
            for (name, bytes) in notes {
                target.place().put(&name, bytes)?;
            }
            if self.copy_entries(target)? {
                return Ok(());
            }
        }
        let what = "copying the manifests: the store kept changing during the copy".to_owned();
        Err(Error::Store { what, is_transient: true })
    }

    /// Copies the manifests and the current epoch. Returns false if a required object is not written yet, or was
    /// deleted meanwhile.
    fn copy_entries(&self, target: &Store) -> Result<bool, Error> {
        let source = self.store();
        let first_mark = self.state.start.as_ref().map_or(0, |start| start.first_mark);
        // Returns false for a missing object, and for an empty one: garbage collection empties old epochs.
        let copy = |name: &str| match source.place().get(name, u64::MAX)?.filter(|bytes| !bytes.is_empty()) {
            Some(bytes) => target.place().put(name, bytes).map(|()| true),
            None => Ok(false),
        };

        // The manifests up to the first marker are copied too, so that a release without epochs reaches that marker
        // and rejects the copy.
        for sequence in source.place().list(MANIFESTS, "")?.iter().filter_map(|name| sequence_of(name)) {
            if sequence <= first_mark {
                copy(&manifest_name(sequence))?;
            }
        }

        let epoch_object = (self.epoch() > 0).then(|| epoch_name(self.epoch()));
        for name in (self.mark().max(1)..self.next_sequence()).map(manifest_name).chain(epoch_object) {
            if !copy(&name)? {
                return Ok(false);
            }
        }
        if self.epoch() > 0 {
            target.place().put(HINT, format!("{}\n", self.epoch()).into())?;
        }
        Ok(true)
    }
}
