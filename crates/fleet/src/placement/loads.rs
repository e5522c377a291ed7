//! `Loads`: tracks the disk usage of each worker during placement, and selects the workers that gain or lose a replica.
//!
//! A replica is *pending* until its worker has downloaded it, and then *present* (`held` in the code). Independently
//! of that, it is *staying*, or *leaving*: to be dropped once other workers have the chunk. A worker's *load* is the
//! size of its staying replicas, relative to its capacity. Workers are identified by their index.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::{Availability, Fleet, Replica, Replicas, WorkerSpec, is_staying, mix};

/// The percentage of a worker's capacity that replicas may fill.
const FULL_PERCENT: u64 = 98;

/// How many workers are sampled for a new replica. All workers are searched only if none of these is eligible.
const CANDIDATES: u64 = 16;

#[derive(Debug)]
pub(super) struct Loads<'a> {
    pub(super) workers: &'a [WorkerSpec],
    /// For each worker, the total size of its staying replicas.
    pub(super) staying: Vec<u64>,
    /// For each worker, the total size of all its replicas, including the leaving ones.
    stored: Vec<u64>,
    /// The number of racks that have a worker which is not lost.
    racks: usize,
}

impl<'a> Loads<'a> {
    pub(super) fn of(fleet: Fleet<'a>, replicas: &Replicas) -> Loads<'a> {
        let zeros = vec![0; fleet.workers.len()];
        let surviving_workers = fleet.workers.iter().filter(|spec| spec.availability != Availability::Lost);
        let racks: BTreeSet<u32> = surviving_workers.map(|spec| spec.rack).collect();
        let mut loads =
            Loads { workers: fleet.workers, staying: zeros.clone(), stored: zeros, racks: racks.len() };
        for (chunk_index, chunk) in fleet.chunks.iter().enumerate() {
            replicas.of(chunk_index).iter().for_each(|replica| loads.add(*replica, chunk.bytes));
        }
        loads
    }

    pub(super) fn add(&mut self, replica: Replica, bytes: u64) {
        self.update_totals(replica, |sum| sum.saturating_add(bytes));
    }

    fn update_totals(&mut self, replica: Replica, change: impl Fn(u64) -> u64) {
        if let Some(stored) = self.stored.get_mut(replica.worker()) {
            *stored = change(*stored);
        }
        if !replica.is_leaving()
            && let Some(staying) = self.staying.get_mut(replica.worker())
        {
            *staying = change(*staying);
        }
    }

    /// Changes a replica's state, and updates its worker's totals.
    fn change(&mut self, replica: &mut Replica, bytes: u64, transition: impl Fn(Replica) -> Replica) {
        self.update_totals(*replica, |sum| sum.saturating_sub(bytes));
        *replica = transition(*replica);
        self.add(*replica, bytes);
    }

    /// Returns whether a replica is present and staying, on a reachable worker.
    pub(super) fn is_reliable(&self, replica: Replica) -> bool {
        is_staying(replica) && replica.is_held() && self.is_reachable(replica)
    }

    /// Returns whether a replica is present and leaving, although its worker could keep it.
    pub(super) fn is_moving(&self, replica: Replica) -> bool {
        replica.is_leaving() && replica.is_held() && self.is_reachable(replica)
    }

    fn is_reachable(&self, replica: Replica) -> bool {
        let spec = self.workers.get(replica.worker());
        spec.is_some_and(|spec| matches!(spec.availability, Availability::Available | Availability::Full))
    }

    /// Compares the loads of two workers.
    pub(super) fn compare(&self, one: usize, other: usize) -> Ordering {
        self.compare_with(one, 0, other)
    }

    /// Compares the load of worker `one` after adding `extra_bytes` with the current load of worker `other`.
    pub(super) fn compare_with(&self, one: usize, extra_bytes: u64, other: usize) -> Ordering {
        let capacity = |worker: usize| u128::from(self.workers.get(worker).map_or(0, |spec| spec.capacity));
        let staying = |worker| u128::from(self.staying.get(worker).copied().unwrap_or_default());
        // Cross-multiplying compares the two fractions without a division.
        let scaled = (staying(one) + u128::from(extra_bytes)) * capacity(other);
        scaled.cmp(&(staying(other) * capacity(one)))
    }

    /// Drops a chunk's replicas on lost workers, and releases those on draining workers. Marks those that a full
    /// worker has yet to download as leaving.
    pub(super) fn release_unavailable(&mut self, replicas: &mut [Replica], bytes: u64) {
        for replica in replicas.iter_mut().filter(|replica| **replica != Replica::NONE) {
            match self.workers.get(replica.worker()).map_or(Availability::Lost, |spec| spec.availability) {
                // The assignment is kept, because the download may still finish before another worker's.
                Availability::Full if !replica.is_held() => self.change(replica, bytes, Replica::leaving),
                Availability::Available | Availability::Silent | Availability::Full => {}
                Availability::Leaving => self.release(replica, bytes),
                Availability::Lost => self.change(replica, bytes, |_| Replica::NONE),
            }
        }
    }

    /// Releases a replica: a present one is marked as leaving, and a pending one is cancelled.
    pub(super) fn release(&mut self, replica: &mut Replica, bytes: u64) {
        self.change(
            replica,
            bytes,
            |replica| if replica.is_held() { replica.leaving() } else { Replica::NONE },
        );
    }

    /// Releases one surplus replica of a chunk, and returns whether it found one. Prefers a replica that is not
    /// downloaded yet, then one that shares its rack, then the one on the most loaded worker.
    pub(super) fn release_one(&mut self, replicas: &mut [Replica], bytes: u64) -> bool {
        let release_priority = |replica: Replica| (!replica.is_held(), self.shares_rack(replica, replicas));
        let order = |one: Replica, other: Replica| {
            release_priority(one)
                .cmp(&release_priority(other))
                .then_with(|| self.compare(one.worker(), other.worker()))
        };
        let staying = replicas.iter().enumerate().filter(|(_, replica)| is_staying(**replica));
        let surplus_index =
            staying.max_by(|(_, one), (_, other)| order(**one, **other)).map(|(index, _)| index);
        let Some(replica) = surplus_index.and_then(|index| replicas.get_mut(index)) else { return false };
        self.release(replica, bytes);
        true
    }

    /// Marks one leaving replica that is present on a reachable worker as staying. Returns whether it found one.
    pub(super) fn keep_one(&mut self, replicas: &mut [Replica], bytes: u64) -> bool {
        self.keep(replicas, bytes, |loads, replica| replica.is_held() && loads.is_reachable(replica))
    }

    /// Marks one leaving replica that is pending on an available worker as staying. Returns whether it found one.
    /// This is the fallback if no other worker has the capacity.
    pub(super) fn keep_pending(&mut self, replicas: &mut [Replica], bytes: u64) -> bool {
        let is_pending = |loads: &Self, replica: Replica| {
            !replica.is_held()
                && loads
                    .workers
                    .get(replica.worker())
                    .is_some_and(|spec| spec.availability == Availability::Available)
        };
        self.keep(replicas, bytes, is_pending)
    }

    /// Marks one leaving replica as staying: the one on the least loaded worker among those that `can_stay` accepts.
    fn keep(
        &mut self,
        replicas: &mut [Replica],
        bytes: u64,
        can_stay: impl Fn(&Self, Replica) -> bool,
    ) -> bool {
        let leaving = replicas.iter_mut().filter(|replica| replica.is_leaving() && can_stay(self, **replica));
        let least_loaded = leaving.min_by(|one, other| self.compare(one.worker(), other.worker()));
        let Some(replica) = least_loaded else { return false };
        self.change(replica, bytes, Replica::staying);
        true
    }

    fn rack(&self, worker: usize) -> Option<u32> {
        self.workers.get(worker).map(|spec| spec.rack)
    }

    /// Returns whether a staying replica shares its rack with another staying replica in `replicas`.
    fn shares_rack(&self, replica: Replica, replicas: &[Replica]) -> bool {
        let rack = self.rack(replica.worker());
        replicas.iter().filter(|other| is_staying(**other) && self.rack(other.worker()) == rack).count() > 1
    }

    /// Returns how many more racks a chunk's present replicas could be spread over.
    pub(super) fn count_rack_conflicts(&self, replicas: &[Replica], copies: u32) -> u32 {
        let held = replicas.iter().filter(|replica| **replica != Replica::NONE && replica.is_held());
        let racks_possible = held.clone().count().min(copies as usize).min(self.racks);
        u32::try_from(racks_possible.saturating_sub(self.count_racks(held))).unwrap_or(u32::MAX)
    }

    /// Returns the index of the replica that should move to another rack: the one on the most loaded worker among
    /// those that share a rack. Returns `None` if every rack already has a replica.
    pub(super) fn find_rack_conflict(&self, replicas: &[Replica]) -> Option<usize> {
        let is_in_shared_rack = |one: Replica| is_staying(one) && self.shares_rack(one, replicas);
        let sharing = replicas.iter().enumerate().filter(|(_, replica)| is_in_shared_rack(**replica));
        let fullest = sharing.max_by(|(_, one), (_, other)| self.compare(one.worker(), other.worker()));
        fullest.map(|(index, _)| index).filter(|_| self.has_unused_rack(replicas))
    }

    /// Chooses a worker for a new replica of a chunk with the `existing` replicas. Prefers a rack without a replica.
    pub(super) fn choose(&self, salt: u64, bytes: u64, existing: &[Replica]) -> Option<u32> {
        // Once every rack has a replica, racks may be shared.
        let may_share_rack = !self.has_unused_rack(existing);
        let preferred_worker =
            self.choose_where(salt, |worker| self.can_take(worker, bytes, existing, may_share_rack));
        preferred_worker.or_else(|| {
            self.least_loaded(0..self.workers.len(), |worker| self.can_take(worker, bytes, existing, true))
        })
    }

    /// Returns the least loaded eligible worker among `CANDIDATES` that are sampled by hashing `salt`. If none of
    /// those is eligible, searches all workers.
    pub(super) fn choose_where(&self, salt: u64, is_eligible: impl Fn(usize) -> bool) -> Option<u32> {
        let worker_count = self.workers.len() as u64;
        let sampled = (1..=CANDIDATES).filter_map(|number| {
            // Each sample hashes another step of `SplitMix64`. Multiplying and shifting maps it to a worker's index.
            let hash = u128::from(mix(salt.wrapping_add(number.wrapping_mul(0x9e37_79b9_7f4a_7c15))));
            usize::try_from((hash * u128::from(worker_count)) >> 64).ok()
        });
        self.least_loaded(sampled, &is_eligible)
            .or_else(|| self.least_loaded(0..self.workers.len(), &is_eligible))
    }

    fn least_loaded(
        &self,
        workers: impl Iterator<Item = usize>,
        is_eligible: impl Fn(usize) -> bool,
    ) -> Option<u32> {
        let eligible = workers.filter(|worker| is_eligible(*worker));
        u32::try_from(eligible.min_by(|one, other| self.compare(*one, *other))?).ok()
    }

    /// Returns whether a worker can take a new replica of a chunk: it is available, has the capacity, and has no
    /// replica of the chunk yet. Unless `may_share_rack` is set, its rack must have no staying replica either.
    pub(super) fn can_take(
        &self,
        worker: usize,
        bytes: u64,
        existing: &[Replica],
        may_share_rack: bool,
    ) -> bool {
        let Some(spec) = self.workers.get(worker).filter(|spec| spec.availability == Availability::Available)
        else {
            return false;
        };

        let stored = self.stored.get(worker).copied().unwrap_or(u64::MAX);
        let allows_worker = |replica: &Replica| {
            if *replica == Replica::NONE {
                return true;
            }
            let is_same_rack = || self.rack(replica.worker()) == Some(spec.rack);
            replica.worker() != worker && (may_share_rack || replica.is_leaving() || !is_same_rack())
        };
        stored.saturating_add(bytes) <= spec.capacity / 100 * FULL_PERCENT
            && existing.iter().all(allows_worker)
    }

    /// Returns whether some rack has no staying replica of the chunk.
    pub(super) fn has_unused_rack(&self, existing: &[Replica]) -> bool {
        self.count_racks(existing.iter().filter(|replica| is_staying(**replica))) < self.racks
    }

    /// Returns the number of distinct racks that these replicas are in.
    fn count_racks<'b>(&self, replicas: impl Iterator<Item = &'b Replica> + Clone) -> usize {
        let racks = replicas.map(|replica| self.rack(replica.worker()));
        // Counts the first occurrence of each rack, which needs no allocation.
        racks
            .clone()
            .enumerate()
            .filter(|(index, rack)| !racks.clone().take(*index).any(|earlier_rack| earlier_rack == *rack))
            .count()
    }

    /// Returns whether a chunk spans at least as many racks after a replica moves from `giver` to `receiver`. In
    /// `replicas`, the giver's replica must already be marked as leaving.
    pub(super) fn keeps_rack_spread(&self, replicas: &[Replica], giver: usize, receiver: u32) -> bool {
        let has_staying_replica =
            |rack| replicas.iter().any(|other| is_staying(*other) && self.rack(other.worker()) == rack);
        !has_staying_replica(self.rack(receiver as usize)) || has_staying_replica(self.rack(giver))
    }
}
