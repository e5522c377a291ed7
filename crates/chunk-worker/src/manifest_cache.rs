//! `ManifestCache`: the manifests that a fleet worker needs from one store. A fleet's plan names a chunk only by the
//! number of its manifest, so the worker needs the manifest to learn the chunk's id and files.
//!
//! Only the manifests of assigned and local chunks are cached, because the store may have a thousand times as many. A
//! chunk is *live* until the store replaces or drops it, and *dead* afterwards.

use std::collections::{BTreeMap, HashSet};

use chunk_store::{Error, Manifest, ManifestChain, Store};
use data_manager::data_chunk::{ChunkId, DatasetId};
use fleet::map_concurrently;

use crate::sealed_chunk::{dataset, id_of};

/// Manifests are read in up to this many concurrent batches.
const BATCHES_MAX: usize = 32;

/// A subset of one store's manifests.
#[derive(Debug)]
pub(crate) struct ManifestCache {
    store: Store,
    /// The full manifest chain. It is tracked only for stores in which chunks can die: stores with epochs, and stores
    /// whose table uses schema inference (manifest version above 1). With epochs, a manifest also cannot be read by
    /// its number alone.
    chain: Option<ManifestChain>,
    /// The cached manifests with their chunk ids, by manifest number.
    chunks: BTreeMap<u64, (ChunkId, Manifest)>,
    /// Whether the store has lost manifests that were read from it.
    pub(crate) is_store_lost: bool,
}

impl ManifestCache {
    /// Returns an empty cache.
    pub(crate) fn new(store: Store) -> ManifestCache {
        ManifestCache { store, chain: None, chunks: BTreeMap::new(), is_store_lost: false }
    }

    pub(crate) fn url(&self) -> &str {
        self.store.url()
    }

    pub(crate) fn get(&self, number: u64) -> Option<&(ChunkId, Manifest)> {
        self.chunks.get(&number)
    }

    /// Returns the manifest number and the id of each cached chunk.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, ChunkId)> + '_ {
        self.chunks.iter().map(|(number, (id, _))| (*number, *id))
    }

    /// Loads the manifests with these numbers, unless they are cached. If the full chain is tracked, skips dead chunks.
    pub(crate) fn load(&mut self, numbers: impl Iterator<Item = u64>) -> Result<(), Error> {
        let mut uncached_numbers: Vec<u64> =
            numbers.filter(|number| !self.chunks.contains_key(number)).collect();
        uncached_numbers.sort_unstable();
        uncached_numbers.dedup();
        if uncached_numbers.is_empty() {
            return Ok(());
        }

        if let Some(chain) = self.chain()? {
            let live_manifests: Vec<Manifest> = uncached_numbers
                .iter()
                .filter_map(|number| chain.numbered(*number))
                .filter(|manifest| chain.is_live(manifest))
                .cloned()
                .collect();
            self.insert(live_manifests);
            return Ok(());
        }

        let batches: Vec<&[u64]> =
            uncached_numbers.chunks(uncached_numbers.len().div_ceil(BATCHES_MAX).max(1)).collect();
        let manifests_by_batch = map_concurrently(&batches, |numbers| {
            let mut manifests = Vec::with_capacity(numbers.len());
            match self.store.some_manifests(numbers, &mut |manifest| manifests.push(manifest))? {
                None => Ok(manifests),
                Some(missing_number) => {
                    let what = "it is missing, although a fleet plan refers to it";
                    Err(Error::damaged(format!("manifest {missing_number} of {}", self.store.url()), what))
                }
            }
        })?;
        self.insert(manifests_by_batch.into_iter().flatten());
        Ok(())
    }

    /// Searches all manifests of the store for these chunks, and caches the matches.
    pub(crate) fn find(&mut self, ids: &HashSet<ChunkId>) -> Result<(), Error> {
        let is_searched = |manifest: &Manifest| id_of(&manifest.chunk).is_some_and(|id| ids.contains(&id));
        let mut matches = Vec::new();
        match self.chain()? {
            Some(chain) => {
                matches.extend(chain.manifests().iter().filter(|manifest| is_searched(manifest)).cloned());
            }
            None => {
                self.store.each_manifest(&mut |manifest| {
                    if is_searched(&manifest) {
                        matches.push(manifest);
                    }
                })?;
            }
        }
        self.insert(matches);
        Ok(())
    }

    /// Removes the dead chunks from the cache, and returns them. Only stores with epochs or schema inference are
    /// checked, because no other store ever deletes rows.
    pub(crate) fn take_dead(&mut self) -> Result<Vec<ChunkId>, Error> {
        if self.chain.is_none() && self.chunks.values().any(|(_, manifest)| manifest.version > 1) {
            self.chain = Some(ManifestChain::of(&self.store));
        }
        let Some(chain) = &mut self.chain else { return Ok(Vec::new()) };

        self.is_store_lost = !chain.is_intact()?;
        // If the store has lost its manifests, the local chunks may be the last copies, so none counts as dead.
        if self.is_store_lost {
            return Ok(Vec::new());
        }

        chain.refresh()?;
        let is_dead = |number: &u64, (_, manifest): &mut (ChunkId, Manifest)| {
            *number < chain.next_sequence() && !chain.is_live(manifest)
        };
        Ok(self.chunks.extract_if(.., is_dead).map(|(_, (id, _))| id).collect())
    }

    /// Returns the store's dataset, if the cache tracks the full chain. Such a store may forget its dead chunks, so a
    /// chunk of this dataset that [`ManifestCache::find`] did not find is dead.
    pub(crate) fn tracked_dataset(&self) -> Option<DatasetId> {
        dataset(&self.chain.as_ref()?.last()?.dataset).ok()
    }

    /// Returns the refreshed manifest chain if the cache tracks it. Starts tracking it if the store has epochs.
    fn chain(&mut self) -> Result<Option<&ManifestChain>, Error> {
        if self.chain.is_none() && self.store.has_epochs()? {
            self.chain = Some(ManifestChain::of(&self.store));
        }
        if let Some(chain) = &mut self.chain {
            chain.refresh()?;
        }
        Ok(self.chain.as_ref())
    }

    /// Returns the cached chunks outside `wanted` that overlap a wanted chunk. They have been replaced, because live
    /// chunks never overlap.
    pub(crate) fn replaced_by_any(&self, wanted: &HashSet<ChunkId>) -> Vec<ChunkId> {
        let (wanted_chunks, unwanted_chunks): (Vec<_>, Vec<_>) =
            self.chunks.values().partition(|(id, _)| wanted.contains(id));
        let last_block_by_first: BTreeMap<u64, u64> =
            wanted_chunks.iter().map(|(_, chunk)| (chunk.first_block, chunk.last_block)).collect();
        // Wanted chunks are disjoint, so it is enough to check the last one that starts before the chunk ends.
        let is_replaced = |chunk: &Manifest| {
            last_block_by_first
                .range(..=chunk.last_block)
                .next_back()
                .is_some_and(|(_, last)| *last >= chunk.first_block)
        };
        unwanted_chunks.into_iter().filter(|(_, chunk)| is_replaced(chunk)).map(|(id, _)| *id).collect()
    }

    /// Drops the manifests of the chunks for which `is_needed` returns false.
    pub(crate) fn retain(&mut self, mut is_needed: impl FnMut(ChunkId) -> bool) {
        self.chunks.retain(|_, (id, _)| is_needed(*id));
    }

    fn insert(&mut self, manifests: impl IntoIterator<Item = Manifest>) {
        self.chunks.extend(
            manifests
                .into_iter()
                .filter_map(|manifest| Some((manifest.sequence, (id_of(&manifest.chunk)?, manifest)))),
        );
    }
}
