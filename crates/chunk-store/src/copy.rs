//! Copies the objects that make up a chain, while sealers and keepers go on with the store.

use crate::chain::ManifestChain;
use crate::epoch::{HINT, epoch_name};
use crate::error::Error;
use crate::manifest::{MANIFESTS, manifest_name, sequence_of};
use crate::note::TIMELINES;
use crate::store::Store;

/// How often the notes are read again because a sealer has added a chunk meanwhile.
const RACES_MAX: usize = 64;

impl ManifestChain {
    /// Reads the chain to its end, and makes the manifests, the epoch and the notes of another store equal to that state.
    /// It copies no chunk. Nobody else may use the other store.
    ///
    /// # Errors
    /// Those of [`ManifestChain::refresh`], and of both stores.
    pub fn copy_to(&mut self, to: &Store) -> Result<(), Error> {
        for _ in 0..RACES_MAX {
            self.refresh()?;
            let from = self.store().clone();
            let head = self.head().cloned();
            let Some(head) = head else { return Ok(()) };
            // A note of a later chunk would tell the copy that it has lost a manifest.
            let mut notes = Vec::new();
            for name in
                from.place().list(TIMELINES, "")?.iter().filter(|name| name.starts_with(&head.last_record))
            {
                let name = format!("{TIMELINES}/{name}");
                notes.extend(from.place().get(&name, u64::MAX)?.map(|bytes| (name, bytes)));
            }
            // The notes go when the next chunk is published, so they are complete only if there is none yet.
            self.refresh()?;
            if self.head() != Some(&head) {
                continue;
            }
            [MANIFESTS, TIMELINES, "epochs"]
                .into_iter()
                .try_for_each(|folder| to.place().remove_folder(folder))?;
            notes.into_iter().try_for_each(|(name, bytes)| to.place().put(&name, bytes))?;
            if self.copy_entries(to)? {
                return Ok(());
            }
        }
        let what = "copying the manifests: the store kept changing during the copy".to_owned();
        Err(Error::Store { what, is_transient: true })
    }

    /// Returns false if one that counts is not written yet, or was removed meanwhile.
    fn copy_entries(&self, to: &Store) -> Result<bool, Error> {
        let from = self.store();
        let first_mark = self.ledger.start.as_ref().map_or(0, |start| start.first_mark);
        let copy = |name: &str| match from.place().get(name, u64::MAX)?.filter(|bytes| !bytes.is_empty()) {
            Some(bytes) => to.place().put(name, bytes).map(|()| true),
            None => Ok(false),
        };
        // These stop earlier programs, which know no epochs.
        for sequence in from.place().list(MANIFESTS, "")?.iter().filter_map(|name| sequence_of(name)) {
            if sequence <= first_mark {
                copy(&manifest_name(sequence))?;
            }
        }
        let epoch = (self.epoch() > 0).then(|| epoch_name(self.epoch()));
        for name in (self.mark().max(1)..self.next_sequence()).map(manifest_name).chain(epoch) {
            if !copy(&name)? {
                return Ok(false);
            }
        }
        if self.epoch() > 0 {
            to.place().put(HINT, format!("{}\n", self.epoch()).into())?;
        }
        Ok(true)
    }
}
