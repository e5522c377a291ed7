//! `ChunkLocator`: finds the workers of a fleet that have a chunk. A worker that serves a bucket uses it to read any
//! chunk from a *peer* (another worker) instead of the store.
//!
//! The locator is an index of the newest *plan*, the document that assigns each worker its *share* of the chunks. A
//! plan identifies a chunk by its store and the number of its manifest.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use chunk_store::{Error, ManifestChain, Store};

use crate::documents::{Plan, PlanChanges, PlannedStore, PlannedWorker, Share, WorkerState};
use crate::fleet_store::FleetStore;
use crate::ranges::Ranges;

/// An index of the chunks at the other workers (peers), according to the newest plan.
#[derive(Debug)]
pub struct ChunkLocator {
    /// The name of the local worker, which is never returned as a holder.
    own_name: String,
    locations: RwLock<Locations>,
}

#[derive(Debug, Default)]
struct Locations {
    plan: Option<Arc<Plan>>,
    /// The chunks, by the hash of their directory's URL. After a hash collision, a read tries the wrong peers, and
    /// then falls back to the store.
    chunks: HashMap<u64, ChunkKey>,
    /// The peers that can serve reads.
    peers: Vec<Peer>,
}

/// Identifies a chunk within a plan.
#[derive(Debug)]
struct ChunkKey {
    /// The position of the chunk's store in the plan.
    store_index: usize,
    /// The number of the chunk's manifest.
    number: u64,
}

#[derive(Debug)]
struct Peer {
    address: Arc<str>,
    share: Arc<Share>,
}

impl ChunkLocator {
    /// Returns a locator that has no peers until the first [`ChunkLocator::update`].
    pub fn new(own_name: String) -> ChunkLocator {
        ChunkLocator { own_name, locations: RwLock::default() }
    }

    /// Updates the index to a newer plan. `open` opens the plan's stores by URL. Blocks the thread.
    ///
    /// This usually takes one request, for the plan's changes. If plans were skipped, the shares that changed in
    /// those plans are read one by one.
    ///
    /// # Errors
    /// Those of [`FleetStore::share`], and those of the stores. After an error, the index is unchanged.
    pub fn update(
        &self,
        fleet_store: &FleetStore,
        plan: &Arc<Plan>,
        open: impl Fn(&str) -> Result<Store, Error>,
    ) -> Result<(), Error> {
        let previous_plan = self.locations().plan.clone();
        if previous_plan.as_ref().is_some_and(|previous_plan| previous_plan.number >= plan.number) {
            return Ok(());
        }

        let urls = |plan: &Plan| plan.stores.iter().map(|store| store.url.clone()).collect::<Vec<_>>();
        // Chunks are indexed by the position of their store in the plan, so a changed store list needs a rebuild.
        let previous_plan = previous_plan.filter(|previous_plan| urls(previous_plan) == urls(plan));

        let is_peer = |worker: &&PlannedWorker| {
            worker.name != self.own_name && matches!(worker.state, WorkerState::Here | WorkerState::Leaving)
        };
        let peers: Vec<&PlannedWorker> = plan.workers.iter().filter(is_peer).collect();
        let mut changes = fleet_store.changes(plan)?.unwrap_or_default();
        let shares = fleet_store.shares_of(plan, &peers, &changes.shares)?;

        let mut chunks = Vec::new();
        for (store_index, planned_store) in plan.stores.iter().enumerate() {
            let previous_store =
                previous_plan.as_ref().and_then(|previous_plan| previous_plan.stores.get(store_index));
            let last_indexed = previous_store.map_or(0, |previous_store| previous_store.manifests);
            let added_chunks = new_chunks(planned_store, last_indexed, &mut changes, &open)?;
            chunks.extend(
                added_chunks.into_iter().map(|(hash, number)| (hash, ChunkKey { store_index, number })),
            );
        }
        let peers = peers
            .iter()
            .zip(shares)
            .filter_map(|(worker, share)| Some(Peer { address: worker.address.as_deref()?.into(), share }))
            .collect();

        let mut locations = self.locations.write().unwrap_or_else(PoisonError::into_inner);
        if previous_plan.is_none() {
            locations.chunks.clear();
        }
        locations.chunks.extend(chunks);
        locations.plan = Some(Arc::clone(plan));
        locations.peers = peers;
        Ok(())
    }

    /// Returns the addresses of the peers that have or will have the chunk file with the URL `object`. Omits the
    /// addresses for which `is_suspended` returns true.
    ///
    /// Peers that keep the chunk only until it has moved come first, because the others may still be downloading it.
    pub fn holders_of(&self, object: &str, is_suspended: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let directory_hash = hash_of(object.rsplit_once('/').map_or("", |(directory, _)| directory));
        let locations = self.locations();
        let Some(chunk) = locations.chunks.get(&directory_hash) else { return Vec::new() };
        let holders_in = |list: fn(&Share) -> &Vec<Ranges>| {
            let has_chunk = |share: &Share| {
                list(share).get(chunk.store_index).is_some_and(|chunks| chunks.contains(chunk.number))
            };
            let peers =
                locations.peers.iter().filter(|peer| has_chunk(&peer.share) && !is_suspended(&peer.address));
            let mut holders: Vec<Arc<str>> = peers.map(|peer| Arc::clone(&peer.address)).collect();
            // The order differs from chunk to chunk, which spreads the requests over all holders.
            let rotation = usize::try_from(directory_hash % holders.len().max(1) as u64).unwrap_or_default();
            holders.rotate_left(rotation);
            holders
        };
        [holders_in(|share| &share.hands_over), holders_in(|share| &share.keeps)].concat()
    }

    /// Returns the addresses of all peers.
    pub fn addresses(&self) -> Vec<Arc<str>> {
        self.locations().peers.iter().map(|peer| Arc::clone(&peer.address)).collect()
    }

    fn locations(&self) -> RwLockReadGuard<'_, Locations> {
        self.locations.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the directory hash and the manifest number of each chunk in a store after manifest number `last_indexed`. Reads
/// the store only if `changes` does not list these chunks.
fn new_chunks(
    planned_store: &PlannedStore,
    last_indexed: u64,
    changes: &mut PlanChanges,
    open: impl Fn(&str) -> Result<Store, Error>,
) -> Result<Vec<(u64, u64)>, Error> {
    let mut chunks = Vec::new();
    let mut add_chunk =
        |path: &str, number| chunks.push((hash_of(&format!("{}/{path}", planned_store.url)), number));
    match changes.chunks.remove(&planned_store.url).filter(|added| added.after <= last_indexed) {
        Some(added) => {
            for (path, number) in added.paths.iter().zip(added.after + 1..) {
                if number > last_indexed && !path.is_empty() {
                    add_chunk(path, number);
                }
            }
        }
        None if planned_store.manifests > last_indexed => {
            let store = open(&planned_store.url)?;
            if store.has_epochs()? {
                for manifest in ManifestChain::of(&store).next_after(last_indexed)? {
                    add_chunk(&manifest.path, manifest.sequence);
                }
            } else {
                let numbers: Vec<u64> = (last_indexed + 1..=planned_store.manifests).collect();
                store
                    .some_manifests(&numbers, &mut |manifest| add_chunk(&manifest.path, manifest.sequence))?;
            }
        }
        None => {}
    }
    Ok(chunks)
}

fn hash_of(directory: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(directory)
}
