//! `Salvage`: recovery of a broken manifest chain. It collects the chunks from the manifests and epochs that are
//! still readable, and can start a new epoch with them. Chunks that it has not found then leave the dataset.
//!
//! An epoch starts with a *marker* (or mark), a manifest without a chunk, and has an object that lists the chunks at
//! that point. The *spare* is a second copy of a recent epoch's object.

use std::collections::BTreeMap;

use bytes::Bytes;
use host::Clock;

use crate::entry::{Entry, EpochMarker};
use crate::epoch::{self, EPOCHS, Epoch, FORMAT, SPARE, epoch_name};
use crate::error::Error;
use crate::manifest::{
    CHUNKS, MANIFEST_BYTES_MAX, MANIFESTS, Manifest, digest_of, manifest_name, sequence_of, split_epoch,
};
use crate::place::Created;
use crate::store::Store;
use crate::summary::PackedSummary;

/// The readable part of a chain that has missing or corrupt manifests or epochs.
#[derive(Debug, Default)]
pub struct Salvage {
    /// The live chunks, by the id of their first record (`first_transid`). If two overlap, the later manifest wins.
    chunks: BTreeMap<u64, (Manifest, Option<PackedSummary>)>,
    /// The chunks that later manifests have replaced, by their ids. A marker may bring them back.
    replaced: BTreeMap<String, (Manifest, Option<PackedSummary>)>,
    /// The last sealed chunk: that with the highest record id, even if a marker has since dropped it.
    head: Option<Manifest>,
    /// The highest epoch number that any object mentions.
    epoch: u64,
    /// The sequence number of the store's first marker, if it has one.
    first_mark: Option<u64>,
    /// The sequence number of the last entry, even if that is corrupt.
    last_sequence: u64,
    /// The digest of that entry, to which the new epoch marker links.
    last_digest: String,
}

impl Salvage {
    /// Reads the newest intact epoch or spare copy, and all manifests after it. Skips corrupt objects, and writes
    /// nothing.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::NewerFormat`].
    pub fn of(store: &Store) -> Result<Salvage, Error> {
        let epochs: Vec<u64> =
            store.place().list(EPOCHS, "")?.iter().filter_map(|name| sequence_of(name)).collect();
        let epoch = epochs.last().copied().max(Epoch::hint(store)?).unwrap_or(0);
        let newest = newest_intact_epoch(store, &epochs)?;

        let mut salvage = Salvage { epoch, ..Salvage::default() };
        let intact_epochs = spare_epoch(store)?.into_iter().chain(newest);
        if let Some(Epoch { chunks, digest, first_mark, head, mark, number, .. }) =
            intact_epochs.max_by_key(|intact| intact.number)
        {
            salvage.chunks = chunks.into_iter().map(|chunk| (chunk.0.first_transid, chunk)).collect();
            salvage.head = Some(head);
            salvage.first_mark = Some(first_mark);
            salvage.last_sequence = mark;
            salvage.last_digest = digest;
            salvage.epoch = epoch.max(number);
        }

        let names = store.place().list(MANIFESTS, &format!("{:020}.json", salvage.last_sequence))?;
        for sequence in names.iter().filter_map(|name| sequence_of(name)) {
            let name = manifest_name(sequence);
            let bytes = match store.place().get(&name, MANIFEST_BYTES_MAX) {
                // The object is too large to be a manifest.
                Err(Error::Damaged { .. }) => Bytes::new(),
                read => read?.unwrap_or_default(),
            };
            salvage.last_sequence = sequence;
            salvage.last_digest = digest_of(&bytes);
            if let Some(entry) = Error::skip_corrupt(&name, Entry::try_decode(&bytes))?
                && entry.sequence() == sequence
            {
                salvage.apply(entry);
            }
        }
        Ok(salvage)
    }

    /// Applies a manifest or marker without validating it against the earlier ones, some of which may be missing.
    fn apply(&mut self, entry: Entry) {
        match entry {
            Entry::Marker(EpochMarker { epoch, drops, is_revert, sequence, .. }) => {
                if is_revert {
                    for id in &drops {
                        self.revert(id);
                    }
                }
                self.chunks.retain(|_, (chunk, _)| !drops.contains(&chunk.chunk));
                self.epoch = self.epoch.max(epoch);
                self.first_mark.get_or_insert(sequence);
            }
            Entry::Chunk(chunk, summary) => {
                while let Some((first_record, (overlapping, _))) =
                    self.chunks.range(..=chunk.last_transid).next_back()
                    && overlapping.last_transid >= chunk.first_transid
                {
                    let replaced = self.chunks.remove(&first_record.clone());
                    self.replaced.extend(replaced.map(|replaced| (replaced.0.chunk.clone(), replaced)));
                }
                if self.head.as_ref().is_none_or(|head| head.last_transid < chunk.last_transid) {
                    self.head = Some(Manifest::clone(&chunk));
                }
                self.epoch = self.epoch.max(split_epoch(&chunk.path).map_or(0, |(_, epoch)| epoch));
                self.chunks.insert(chunk.first_transid, (*chunk, summary.map(PackedSummary::from)));
            }
        }
    }

    /// Swaps the chunk `id` for those that it has replaced, as far as their manifests are left.
    fn revert(&mut self, id: &str) {
        let Some((_, (reverted, _))) = self.chunks.extract_if(.., |_, (chunk, _)| chunk.chunk == id).next()
        else {
            return;
        };
        for restored in reverted.replaces.iter().filter_map(|id| self.replaced.remove(id)) {
            self.chunks.insert(restored.0.first_transid, restored);
        }
    }

    /// Returns the chunks in order.
    pub fn chunks(&self) -> impl Iterator<Item = &Manifest> {
        self.chunks.values().map(|(chunk, _)| chunk)
    }

    /// Returns the chunk directories that have blocks which no salvaged chunk covers. Their rows have expired, or are
    /// lost.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn uncovered_directories(&self, store: &Store) -> Result<Vec<String>, Error> {
        let last_block_by_first: BTreeMap<u64, u64> =
            self.chunks().map(|chunk| (chunk.first_block, chunk.last_block)).collect();
        let has_uncovered_blocks = |name: &String| {
            // A directory's name starts with its first and last block.
            let mut blocks = name.split('-').map_while(|number| number.parse::<u64>().ok());
            let Some((mut first_uncovered, last)) = blocks.next().zip(blocks.next()) else { return false };
            while let Some((_, chunk_last_block)) = last_block_by_first
                .range(..=first_uncovered)
                .next_back()
                .filter(|(_, chunk_last_block)| first_uncovered <= last.min(**chunk_last_block))
            {
                first_uncovered = chunk_last_block + 1;
            }
            first_uncovered <= last
        };
        let names = store.place().folders(CHUNKS)?.into_iter().filter(has_uncovered_blocks);
        Ok(names.map(|name| format!("{CHUNKS}/{name}")).filter(|path| split_epoch(path).is_some()).collect())
    }

    /// Starts an epoch with the salvaged chunks, which makes the store readable again. Returns false if another writer
    /// took the sequence number first.
    ///
    /// # Errors
    /// [`Error::Damaged`] if no chunk in Loghold's layout is left; [`Error::Store`].
    pub fn begin_epoch(self, store: &Store, clock: &Clock) -> Result<bool, Error> {
        let Some(head) = self.head.filter(|head| split_epoch(&head.path).is_some()) else {
            return Err(Error::damaged(MANIFESTS, "no manifest of a chunk in Loghold's layout is left"));
        };

        let number = self.epoch + 1;
        let mark = self.last_sequence + 1;
        let dataset = head.dataset.clone();
        let previous = Some(self.last_digest);
        let bytes = Entry::Marker(EpochMarker {
            dataset,
            epoch: number,
            drops: Vec::new(),
            is_revert: false,
            previous,
            sequence: mark,
        })
        .encode();
        let digest = digest_of(&bytes);
        let first_mark = self.first_mark.unwrap_or(mark);
        if store.place().put_new(&manifest_name(mark), bytes.into())? == Created::Before {
            return Ok(false);
        }

        let chunks = self.chunks.into_values().collect();
        let epoch =
            Epoch { chunks, digest, first_mark, head, mark, number, version: FORMAT.newest, written_ms: 0 };
        epoch.write(store, clock).map(|()| true)
    }
}

/// Returns the newest of these epochs whose object is not corrupt. `numbers` must ascend.
fn newest_intact_epoch(store: &Store, numbers: &[u64]) -> Result<Option<Epoch>, Error> {
    for number in numbers.iter().rev() {
        let name = epoch_name(*number);
        let bytes = match store.place().get(&name, epoch::BYTES_MAX) {
            // The object is too large to be an epoch.
            Err(Error::Damaged { .. }) => continue,
            read => read?.unwrap_or_default(),
        };
        // Garbage collection replaces old epochs with empty objects, oldest first, so no earlier one has content.
        if bytes.is_empty() {
            break;
        }
        if let Some(epoch) = Error::skip_corrupt(&name, Epoch::try_decode(*number, &bytes))? {
            return Ok(Some(epoch));
        }
    }
    Ok(None)
}

/// Returns the spare copy of a recent epoch, unless it is missing or corrupt.
fn spare_epoch(store: &Store) -> Result<Option<Epoch>, Error> {
    match store.place().get(SPARE, epoch::BYTES_MAX) {
        Ok(Some(bytes)) => Error::skip_corrupt(SPARE, Epoch::try_decode_spare(&bytes)),
        // `Damaged` means that the object is too large to be an epoch.
        Ok(None) | Err(Error::Damaged { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}
