//! `ChunkLocator`: which workers of a fleet have a chunk. A worker that serves a bucket needs this for all chunks.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use chunk_store::{Error, ManifestChain, Store};

use crate::documents::{Plan, PlanChanges, PlannedStore, PlannedWorker, Share, WorkerState};
use crate::fleet_store::FleetStore;
use crate::ranges::Ranges;

/// The chunks that other workers have, as the newest plan says.
#[derive(Debug)]
pub struct ChunkLocator {
    /// This worker's own name.
    own_name: String,
    locations: RwLock<Locations>,
}

#[derive(Debug, Default)]
struct Locations {
    plan: Option<Arc<Plan>>,
    /// Maps the hash of a chunk directory's URL to the chunk's store and number. If two directories have the
    /// same hash, requests for one of them ask the wrong workers, and then the store.
    chunks: HashMap<u64, (usize, u64)>,
    /// The address and the share of each worker that can be asked.
    workers: Vec<(Arc<str>, Arc<Share>)>,
}

impl ChunkLocator {
    /// Knows no workers until it follows a plan.
    pub fn new(own_name: String) -> ChunkLocator {
        ChunkLocator { own_name, locations: RwLock::default() }
    }

    /// Follows a plan. `open` opens the stores that it names. Blocks the thread while it waits for the store.
    ///
    /// Usually this takes one request, for what the plan changes. After other plans were missed, the shares
    /// that changed with these are read one by one.
    ///
    /// # Errors
    /// Those of [`FleetStore::share`], and those of the stores. Nothing has changed then.
    pub fn update(
        &self,
        fleet_store: &FleetStore,
        plan: &Arc<Plan>,
        open: impl Fn(&str) -> Result<Store, Error>,
    ) -> Result<(), Error> {
        let last = self.locations().plan.clone();
        if last.as_ref().is_some_and(|last| last.number >= plan.number) {
            return Ok(());
        }
        let urls = |plan: &Plan| plan.stores.iter().map(|store| store.url.clone()).collect::<Vec<_>>();
        // The chunks are known by the position of their store in the plan.
        let last = last.filter(|last| urls(last) == urls(plan));
        let is_peer = |worker: &&PlannedWorker| {
            worker.name != self.own_name && matches!(worker.state, WorkerState::Here | WorkerState::Leaving)
        };
        let peers: Vec<&PlannedWorker> = plan.workers.iter().filter(is_peer).collect();
        let mut changes = fleet_store.changes(plan)?.unwrap_or_default();
        let shares = fleet_store.shares_of(plan, &peers, &changes.shares)?;
        let mut chunks = Vec::new();
        for (store, planned) in plan.stores.iter().enumerate() {
            let before = last.as_ref().and_then(|last| last.stores.get(store));
            let placed = before.map_or(0, |before| before.manifests);
            let new = new_chunks(planned, placed, &mut changes, &open)?;
            chunks.extend(new.into_iter().map(|(directory, number)| (directory, (store, number))));
        }
        let workers = peers.iter().zip(shares);
        let workers = workers.filter_map(|(worker, share)| Some((worker.address.as_deref()?.into(), share)));
        let workers = workers.collect();
        let mut locations = self.locations.write().unwrap_or_else(PoisonError::into_inner);
        if last.is_none() {
            locations.chunks.clear();
        }
        locations.chunks.extend(chunks);
        locations.plan = Some(Arc::clone(plan));
        locations.workers = workers;
        Ok(())
    }

    /// Returns the addresses of workers that have an object or will have it, without those for which `rests`
    /// is true. Workers that are about to hand it over come first, because they certainly have it.
    pub fn holders_of(&self, object: &str, is_suspended: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let key = hash_of(object.rsplit_once('/').map_or("", |(directory, _)| directory));
        let locations = self.locations();
        let Some((store, number)) = locations.chunks.get(&key) else { return Vec::new() };
        let holders = |list: fn(&Share) -> &Vec<Ranges>| {
            let has = |share: &Share| list(share).get(*store).is_some_and(|chunks| chunks.contains(*number));
            let workers =
                locations.workers.iter().filter(|(address, share)| has(share) && !is_suspended(address));
            let mut holders: Vec<Arc<str>> = workers.map(|(address, _)| Arc::clone(address)).collect();
            // The order differs from chunk to chunk, which spreads the requests over all holders.
            let first = usize::try_from(key % holders.len().max(1) as u64).unwrap_or_default();
            holders.rotate_left(first);
            holders
        };
        [holders(|share| &share.hands_over), holders(|share| &share.keeps)].concat()
    }

    /// Returns the addresses of all other workers.
    pub fn addresses(&self) -> Vec<Arc<str>> {
        self.locations().workers.iter().map(|(address, _)| Arc::clone(address)).collect()
    }

    fn locations(&self) -> RwLockReadGuard<'_, Locations> {
        self.locations.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the hashed directories and the numbers of a store's chunks after the first `placed`.
fn new_chunks(
    planned: &PlannedStore,
    placed: u64,
    changes: &mut PlanChanges,
    open: impl Fn(&str) -> Result<Store, Error>,
) -> Result<Vec<(u64, u64)>, Error> {
    let mut new = Vec::new();
    let mut add = |path: &str, number| new.push((hash_of(&format!("{}/{path}", planned.url)), number));
    match changes.chunks.remove(&planned.url).filter(|added| added.after <= placed) {
        Some(added) => {
            let numbered = added.paths.iter().zip(added.after + 1..);
            numbered
                .filter(|(path, number)| *number > placed && !path.is_empty())
                .for_each(|(path, number)| add(path, number));
        }
        None if planned.manifests > placed => {
            let store = open(&planned.url)?;
            if store.has_epochs()? {
                ManifestChain::of(&store)
                    .next_after(placed)?
                    .iter()
                    .for_each(|manifest| add(&manifest.path, manifest.sequence));
            } else {
                let numbers: Vec<u64> = (placed + 1..=planned.manifests).collect();
                store.some_manifests(&numbers, &mut |manifest| add(&manifest.path, manifest.sequence))?;
            }
        }
        None => {}
    }
    Ok(new)
}

fn hash_of(directory: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(directory)
}
