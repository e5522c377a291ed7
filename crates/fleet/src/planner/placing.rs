//! Connects the planner with the placement algorithm, which knows nothing of stores and heartbeats. Converts the last
//! plan and the heartbeats into the algorithm's input, and its result into each worker's share.
//!
//! The algorithm identifies a worker by its index in the heartbeats, and a chunk by its index in the concatenated
//! manifests of all stores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::placement::{Availability, Chunk, Fleet, Placement, Replica, Replicas, WorkerSpec, place};
use chunk_store::{Manifest, ManifestChain};

use super::Planner;
use crate::documents::{Heartbeat, Share, WorkerState};
use crate::fleet_store::WorkerStatus;
use crate::ranges::Ranges;

impl Planner {
    /// Returns each store's manifest chain, with the chunk index of its first manifest.
    fn chains(&self) -> impl Iterator<Item = (usize, &ManifestChain)> {
        self.stores.iter().scan(0, |next_start, chain| {
            let start = *next_start;
            *next_start += chain.manifests().len();
            Some((start, chain))
        })
    }

    /// Runs the placement algorithm. `states` has the state of each worker in `statuses`.
    pub(super) fn place(&mut self, statuses: &[WorkerStatus], states: &[WorkerState]) -> Placement {
        self.detect_stalled_workers(statuses);
        let (chunks, successors) = self.chunks();

        let mut racks = BTreeMap::new();
        let workers: Vec<WorkerSpec> = statuses
            .iter()
            .zip(states)
            .map(|(WorkerStatus { heartbeat, .. }, state)| {
                // A worker without a rack is its own failure domain.
                let rack = (heartbeat.rack.is_none().then_some(&heartbeat.name), &heartbeat.rack);
                let unused_rack_number = u32::try_from(racks.len()).unwrap_or(u32::MAX);
                let availability = match state {
                    WorkerState::Here if self.paused.contains(&heartbeat.name) => Availability::Silent,
                    WorkerState::Here
                        if heartbeat.halted_by.is_some() || self.stalled.contains(&heartbeat.name) =>
                    {
                        Availability::Full
                    }
                    WorkerState::Here => Availability::Available,
                    WorkerState::Silent => Availability::Silent,
                    WorkerState::Leaving => Availability::Leaving,
                    WorkerState::Lost => Availability::Lost,
                };
                WorkerSpec {
                    capacity: heartbeat.capacity,
                    rack: *racks.entry(rack).or_insert(unused_rack_number),
                    availability,
                }
            })
            .collect();

        let replicas = Replicas::gather(chunks.len(), |emit| {
            (0..)
                .zip(statuses)
                .for_each(|(worker, status)| self.emit_replicas(worker, &status.heartbeat, emit));
        });
        let moves_bytes_max = self.moves_bytes_max;
        place(
            Fleet { chunks: &chunks, successors: &successors, workers: &workers, moves_bytes_max },
            replicas,
        )
    }

    /// Updates the set of workers whose pending downloads make no progress.
    fn detect_stalled_workers(&mut self, statuses: &[WorkerStatus]) {
        let now = self.clock.monotonic();
        let mut stalled = BTreeSet::new();
        for WorkerStatus { heartbeat, .. } in statuses {
            let has_pending = self
                .last
                .find_worker(&heartbeat.name)
                .is_some_and(|(_, share)| share.missing_at(heartbeat, &self.last.plan.stores) > 0);
            if self.stall_detector.is_stalled(heartbeat, has_pending, now, self.timeouts.lost) {
                stalled.insert(heartbeat.name.clone());
            }
        }
        self.stall_detector.retain(|name| statuses.iter().any(|status| status.heartbeat.name == name));
        self.stalled = stalled;
    }

    /// Returns all chunks, and a map from the index of each replaced chunk to the index of the chunk that replaces it.
    fn chunks(&self) -> (Vec<Chunk>, BTreeMap<u32, u32>) {
        let mut chunks = Vec::new();
        let mut successors = BTreeMap::new();
        for (start, chain) in self.chains() {
            let planned_store = self.planned_store(chain);
            let index_of = |manifest: &Manifest| start + count_before(chain, manifest.sequence);
            let live = chain.live();
            let live_numbers: BTreeSet<u64> = live.iter().map(|manifest| manifest.sequence).collect();

            for manifest in chain.manifests() {
                let mut copies = planned_store.copies_of(manifest.first_block, manifest.last_block);
                if !live_numbers.contains(&manifest.sequence) {
                    copies = 0;
                    let candidate_index = live.partition_point(|live| live.last_block < manifest.first_block);
                    // An expired chunk has no successor.
                    if let Some(overlapping) = live
                        .get(candidate_index)
                        .filter(|overlapping| overlapping.first_block <= manifest.last_block)
                    {
                        let [replaced, successor] = [manifest, overlapping]
                            .map(|manifest| u32::try_from(index_of(manifest)).unwrap_or(u32::MAX));
                        successors.insert(replaced, successor);
                    }
                }
                chunks.push(Chunk { bytes: manifest.bytes(), copies });
            }
        }
        (chunks, successors)
    }

    /// Emits every replica that a worker has, or was assigned by the last plan, with its chunk index.
    fn emit_replicas(&self, worker: u32, heartbeat: &Heartbeat, emit: &mut dyn FnMut(usize, Replica)) {
        let last_entry = self.last.find_worker(&heartbeat.name);
        let is_new_or_returning = last_entry.is_none_or(|(worker, _)| worker.state == WorkerState::Lost);
        for (start, chain) in self.chains() {
            let url = chain.store().url();
            let planned = last_entry.and_then(|(_, share)| {
                let store_index = self.last.plan.stores.iter().position(|planned| planned.url == url)?;
                Some((share.keeps.get(store_index)?, share.hands_over.get(store_index)?))
            });
            let holds = heartbeat.holds.get(url);
            let failing = heartbeat.failing.get(url);

            // The sets are stored as runs of manifest numbers. Between two adjacent run bounds, all manifests belong
            // to the same sets, so they are classified together.
            let lists = planned
                .into_iter()
                .flat_map(|(keeps, hands_over)| [keeps, hands_over])
                .chain(holds)
                .chain(failing);
            let mut bounds: Vec<u64> = lists.flat_map(Ranges::bounds).collect();
            bounds.sort_unstable();
            bounds.dedup();

            let ends = bounds.iter().skip(1);
            for (range_start, range_end) in bounds.iter().zip(ends) {
                let is_kept = planned.is_some_and(|(keeps, _)| keeps.contains(*range_start));
                let is_leaving = planned.is_some_and(|(_, hands_over)| hands_over.contains(*range_start));
                let is_held = holds.is_some_and(|holds| holds.contains(*range_start));
                let is_failing = !is_held && failing.is_some_and(|failing| failing.contains(*range_start));
                let replica = match (is_kept, is_leaving) {
                    // Reassign the chunk, because another worker may be able to download it.
                    (true, _) if is_failing => Replica::planned(worker).leaving(),
                    (true, _) => Replica::planned(worker),
                    (_, true) => Replica::planned(worker).leaving(),
                    // The chunk is outside the share. A new or returning worker keeps it, and any other gives it up.
                    _ if is_held && is_new_or_returning => Replica::planned(worker),
                    _ if is_held => Replica::planned(worker).leaving(),
                    _ => continue,
                };
                let replica = if is_held { replica.held() } else { replica };
                for index in count_before(chain, *range_start)..count_before(chain, *range_end) {
                    emit(start + index, replica);
                }
            }
        }
    }

    /// Returns the share of each worker. If no worker has a chunk yet, only one of them downloads it from the store.
    /// The others defer their downloads, and copy the chunk from that worker.
    pub(super) fn shares(&self, statuses: &[WorkerStatus], replicas: &Replicas) -> Vec<Arc<Share>> {
        let mut shares = vec![Share::empty(self.stores.len()); statuses.len()];
        let can_serve = |replica: &Replica| {
            statuses.get(replica.worker()).is_some_and(|status| {
                status.heartbeat.address.is_some() && status.heartbeat.halted_by.is_none()
            })
        };

        for (store_index, (start, chain)) in self.chains().enumerate() {
            for (manifest_index, manifest) in chain.manifests().iter().enumerate() {
                let chunk_replicas = replicas.of(start + manifest_index);
                let is_new = !chunk_replicas.iter().any(|replica| replica.is_held() || replica.is_leaving());
                let first_downloader =
                    chunk_replicas.iter().position(can_serve).filter(|_| is_new && chunk_replicas.len() > 1);
                for (position, replica) in chunk_replicas.iter().enumerate() {
                    let Some(share) = shares.get_mut(replica.worker()) else { continue };
                    let lists = if replica.is_leaving() { &mut share.hands_over } else { &mut share.keeps };
                    if let Some(list) = lists.get_mut(store_index) {
                        list.push(manifest.sequence);
                    }
                    if first_downloader.is_some_and(|first_downloader| first_downloader != position) {
                        share.deferred.resize(self.stores.len(), Ranges::default());
                        if let Some(list) = share.deferred.get_mut(store_index) {
                            list.push(manifest.sequence);
                        }
                    }
                }
            }
        }
        shares.into_iter().map(Arc::new).collect()
    }
}

/// Returns how many of a chain's manifests have a number below `number`. In a store with epochs, the numbers have gaps.
fn count_before(chain: &ManifestChain, number: u64) -> usize {
    let manifests = chain.manifests();
    if chain.epoch() == 0 {
        return usize::try_from(number.saturating_sub(1)).unwrap_or(usize::MAX).min(manifests.len());
    }
    manifests.partition_point(|manifest| manifest.sequence < number)
}
