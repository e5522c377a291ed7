//! Garbage collection: deletes what was *dead* (no longer part of the dataset) when an epoch started. That covers
//! replaced, expired and erased chunks, orphaned uploads, and old manifests. The keeper runs it after the grace
//! period.
//!
//! A chunk's directory name contains the epoch in which it was written. The chain rejects a new chunk whose directory
//! names an earlier epoch, so a dead directory can never become live, however late this runs. The deletion repeats
//! until a listing shows no dead chunk, because an erasure is only complete then.

use std::collections::HashSet;

use bytes::Bytes;

use crate::epoch::{EPOCHS, Epoch, epoch_name};
use crate::error::Error;
use crate::manifest::{CHUNKS, MANIFESTS, manifest_name, sequence_of, split_epoch};
use crate::store::Store;

/// If chunks have more files than this, they are deleted by folder and not by file name, which takes fewer requests.
const NAMED_FILES_MAX: usize = 3;

impl Epoch {
    /// Deletes the objects of earlier epochs that this one does not need. Queries that started before this epoch may
    /// then fail. Several processes may run this concurrently.
    ///
    /// # Errors
    /// [`Error::Store`]. The call can be retried.
    pub fn remove_dead(&self, store: &Store) -> Result<(), Error> {
        let place = store.place();
        // Before anything is deleted, point new readers to this epoch, and store a second copy of it.
        self.write_hint(store)?;
        self.write_spare(store)?;

        let chunks = || self.chunks.iter().map(|(chunk, _)| chunk);
        // A manifest from before the first epoch has no checksum, so its path may be corrupt. Its id is verified, so
        // the directory that follows from the id is kept too.
        let paths_from_ids = chunks()
            .filter(|chunk| chunk.sequence < self.first_mark)
            .map(|chunk| format!("{CHUNKS}/{}-{}-{:.16}", chunk.first_block, chunk.last_block, chunk.chunk));
        let live_paths: HashSet<String> =
            chunks().map(|chunk| chunk.path.clone()).chain(paths_from_ids).collect();
        let is_dead = |path: &String| {
            split_epoch(path).is_some_and(|(_, epoch)| epoch < self.number) && !live_paths.contains(path)
        };

        // Some stores keep listing an empty folder, so each folder is deleted only once.
        let mut removed_paths = HashSet::new();
        // In a bucket, removing a folder costs two listings, while deleting an object is free. So the first pass only
        // deletes the files that a chunk usually has. The next listing shows the folders that had others.
        let mut is_pass_by_file_name =
            !store.url().starts_with("file:") && self.head.files.len() <= NAMED_FILES_MAX;
        loop {
            let listed_paths = place.folders(CHUNKS)?.into_iter().map(|name| format!("{CHUNKS}/{name}"));
            let dead_paths: Vec<String> =
                listed_paths.filter(|path| is_dead(path) && !removed_paths.contains(path)).collect();
            if dead_paths.is_empty() {
                break;
            }
            if std::mem::take(&mut is_pass_by_file_name) {
                for path in &dead_paths {
                    self.head.files.keys().try_for_each(|file| place.remove(&format!("{path}/{file}")))?;
                }
            } else {
                dead_paths.iter().try_for_each(|path| place.remove_folder(path))?;
                removed_paths.extend(dead_paths);
            }
        }

        // The manifests up to the store's first epoch marker stay forever. Those from there to this epoch's marker go.
        let names = place.list(MANIFESTS, &format!("{:020}.json", self.first_mark))?;
        for sequence in
            names.iter().filter_map(|name| sequence_of(name)).filter(|sequence| *sequence < self.mark)
        {
            place.remove(&manifest_name(sequence))?;
        }

        // The objects of earlier epochs are emptied and not deleted, because their existence fences stalled writers.
        // The oldest goes first, because a retry after a crash only searches back to the first empty one.
        let unemptied = unemptied_epochs_before(store, self.number)?;
        unemptied.into_iter().rev().try_for_each(|number| place.put(&epoch_name(number), Bytes::new()))
    }
}

/// Returns the earlier epochs whose objects are not empty yet, newest first. Their column statistics contain row
/// values that an erasure must remove, so the search continues past a missing object.
fn unemptied_epochs_before(store: &Store, epoch: u64) -> Result<Vec<u64>, Error> {
    let mut unemptied = Vec::new();
    let mut number = epoch.saturating_sub(1);
    while number > 0 {
        // With a limit of 0 bytes, an object that is not empty is reported as `Damaged` without being read.
        match store.place().get(&epoch_name(number), 0) {
            Ok(Some(bytes)) if bytes.is_empty() => break,
            Ok(Some(_)) | Err(Error::Damaged { .. }) => {
                unemptied.push(number);
                number -= 1;
            }
            Ok(None) => {
                let names = store.place().list(EPOCHS, "")?;
                let listed_epochs = names.iter().filter_map(|name| sequence_of(name));
                number = listed_epochs.filter(|listed_epoch| *listed_epoch < number).max().unwrap_or(0);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(unemptied)
}
