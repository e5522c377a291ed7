//! Garbage collection: deletes what was dead when an epoch started. That is replaced, expired and erased chunks,
//! orphaned
//! uploads, and old manifests.
//!
//! The chain rejects a chunk whose directory names an earlier epoch, so a dead directory can never become live, however
//! late this runs. The deletion only ends when a listing shows no dead chunk, because that completes an erasure.

use std::collections::HashSet;

use bytes::Bytes;

use crate::epoch::{EPOCHS, Epoch, epoch_name};
use crate::error::Error;
use crate::manifest::{CHUNKS, MANIFESTS, manifest_name, sequence_of, split_epoch};
use crate::store::Store;

/// A dead chunk with more files than this is deleted as a folder, which takes fewer requests.
const NAMED_FILES_MAX: usize = 3;

impl Epoch {
    /// Deletes the objects of earlier epochs that this one does not need. Queries that started before this epoch may
    /// then
    /// fail. Several processes may run this concurrently.
    ///
    /// # Errors
    /// [`Error::Store`]. The call can be retried.
    pub fn remove_dead(&self, store: &Store) -> Result<(), Error> {
        let place = store.place();
        self.write_hint(store)?;
        self.write_spare(store)?;

        let chunks = || self.chunks.iter().map(|(chunk, _)| chunk);
        // A manifest from before the first epoch has no checksum, so its path may be corrupt. Its id is verified, so
        // the
        // directory that follows from the id is kept too.
        let by_id = chunks()
            .filter(|chunk| chunk.sequence < self.first_mark)
            .map(|chunk| format!("{CHUNKS}/{}-{}-{:.16}", chunk.first_block, chunk.last_block, chunk.chunk));
        let live: HashSet<String> = chunks().map(|chunk| chunk.path.clone()).chain(by_id).collect();
        let is_dead = |path: &String| {
            split_epoch(path).is_some_and(|(_, epoch)| epoch < self.number) && !live.contains(path)
        };

        // Some stores keep listing an empty folder, so each folder is deleted only once.
        let mut removed = HashSet::new();
        // In a bucket, removing a folder costs two listings, while deleting an object is free. So the first pass only
        // deletes the files that a chunk usually has. The next listing shows the folders that had others.
        let mut by_name = !store.url().starts_with("file:") && self.head.files.len() <= NAMED_FILES_MAX;
        loop {
            let listed = place.folders(CHUNKS)?.into_iter().map(|name| format!("{CHUNKS}/{name}"));
            let dead: Vec<String> = listed.filter(|path| is_dead(path) && !removed.contains(path)).collect();
            if dead.is_empty() {
                break;
            }
            if std::mem::take(&mut by_name) {
                for path in &dead {
                    self.head.files.keys().try_for_each(|file| place.remove(&format!("{path}/{file}")))?;
                }
            } else {
                dead.iter().try_for_each(|path| place.remove_folder(path))?;
                removed.extend(dead);
            }
        }

        let names = place.list(MANIFESTS, &format!("{:020}.json", self.first_mark))?;
        for sequence in
            names.iter().filter_map(|name| sequence_of(name)).filter(|sequence| *sequence < self.mark)
        {
            place.remove(&manifest_name(sequence))?;
        }

        // Oldest first, because a retry after a crash only searches back to the first empty epoch.
        let unemptied = unemptied_epochs_before(store, self.number)?;
        unemptied.into_iter().rev().try_for_each(|number| place.put(&epoch_name(number), Bytes::new()))
    }
}

/// Returns the earlier epochs whose objects are not empty yet, newest first. Their summaries contain row values that an
/// erasure must remove, so the search continues past a missing object.
fn unemptied_epochs_before(store: &Store, epoch: u64) -> Result<Vec<u64>, Error> {
    let mut unemptied = Vec::new();
    let mut number = epoch.saturating_sub(1);
    while number > 0 {
        match store.place().get(&epoch_name(number), 0) {
            Ok(Some(bytes)) if bytes.is_empty() => break,
            Ok(Some(_)) | Err(Error::Damaged { .. }) => {
                unemptied.push(number);
                number -= 1;
            }
            Ok(None) => {
                let names = store.place().list(EPOCHS, "")?;
                let listed = names.iter().filter_map(|name| sequence_of(name));
                number = listed.filter(|earlier| *earlier < number).max().unwrap_or(0);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(unemptied)
}
