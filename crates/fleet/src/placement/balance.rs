//! The last steps of the placement algorithm, after missing replicas are assigned. They move replicas out of racks
//! that have several of one chunk, and from workers above the mean load to workers below it.
//!
//! A worker's load counts only its *staying* replicas, and not the *leaving* ones, which are dropped once other
//! workers have the chunk. Each worker gets a *quota* of bytes to give or take, so that no more replicas move than
//! necessary.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::{Availability, Placer, Replica, is_staying, mix};

/// A worker's fill level as a fixed-point fraction, where 2^[`LEVEL_BITS`] is its full capacity. The precision is
/// needed to balance nearly empty disks.
type Level = u64;
const LEVEL_BITS: u32 = 52;

/// Workers within 2 % of the mean level count as balanced. Rebalancing aims for 1.5 %, and this hysteresis keeps
/// small changes from causing new moves.
const TOLERANCE_PER_MILLE: u64 = 20;
const TARGET_PER_MILLE: u64 = 15;

/// How many receiving workers are sampled for a replica that moves.
const CANDIDATES: u64 = 8;

/// The maximum number of passes over all chunks. Replicas are selected by a hash, so one pass may move too few.
const SWEEPS: u64 = 6;

/// The indices of workers that are balanced against each other: all workers, or those of one rack.
type Group = Vec<u32>;

/// How many more bytes a worker should give away or receive.
#[derive(Clone, Copy, Default)]
struct Quota {
    bytes_to_give: u64,
    bytes_to_take: u64,
    /// The worker's group, as an index into `Quotas::receivers`.
    group: usize,
}

struct Quotas {
    /// The quota of each worker, by its index.
    workers: Vec<Quota>,
    /// For each group, the workers that should receive replicas.
    receivers: Vec<Group>,
}

/// A worker's capacity, and the total size of its staying replicas.
#[derive(Clone, Copy)]
struct Load {
    capacity: u64,
    staying: u64,
}

impl Placer<'_> {
    /// Moves replicas that share a rack to racks without a replica, within the limit on bytes in transit. This is
    /// needed when racks are configured or added after chunks were placed.
    ///
    /// No other step puts two replicas into one rack while another rack has capacity, so replicas do not oscillate
    /// between this step and load balancing.
    pub(super) fn spread_across_racks(&mut self) {
        if self.copies_sharing == 0 {
            return;
        }

        for chunk in 0..self.is_replicated.len() {
            let bytes = self.bytes_of(chunk);
            if self.moving_bytes.saturating_add(bytes) > self.fleet.moves_bytes_max {
                continue;
            }
            let replicas = self.replicas.of(chunk);
            // Skip a chunk that is under-replicated, or already has a move in progress.
            let is_settled = self.is_replicated.get(chunk) == Some(&true)
                && !replicas.iter().any(|replica| replica.is_leaving());
            let Some(index) = self.loads.find_rack_conflict(replicas).filter(|_| is_settled) else {
                continue;
            };
            let replicas_during_move = with_leaving(replicas, index);
            let can_take_in_new_rack =
                |worker| self.loads.can_take(worker, bytes, &replicas_during_move, false);
            if let Some(receiver) = self.loads.choose_where(mix(chunk as u64), can_take_in_new_rack) {
                self.move_to(chunk, index, receiver);
            }
        }
    }

    /// Balances the load across all workers, and then within each rack that is still unbalanced.
    pub(super) fn balance(&mut self) {
        let all_workers = (0..).zip(self.loads.workers).map(|(worker, _)| worker).collect();
        self.balance_groups(&[all_workers]);
        // If each rack needs a replica of each chunk, workers can only be balanced within their rack.
        self.balance_groups(&self.unbalanced_racks());
    }

    /// Returns the racks that have several workers, at least one of which is too far from the fleet's mean level.
    fn unbalanced_racks(&self) -> Vec<Group> {
        let mut racks: BTreeMap<u32, Group> = BTreeMap::new();
        for (worker, spec) in (0..).zip(self.loads.workers) {
            racks.entry(spec.rack).or_default().push(worker);
        }
        let all_workers: Group = racks.values().flatten().copied().collect();
        let Some(mean) = self.mean(&all_workers) else { return Vec::new() };
        let is_unbalanced =
            |worker: &u32| self.load_of(*worker).is_some_and(|load| is_unbalanced(load, mean));
        racks.into_values().filter(|rack| rack.len() > 1 && rack.iter().any(is_unbalanced)).collect()
    }

    /// Balances the load within each group.
    fn balance_groups(&mut self, groups: &[Group]) {
        let Some(mut quotas) = self.quotas(groups) else { return };
        for sweep in 0..SWEEPS {
            // Each worker's probability of giving a replica away, where 2^64 means 1.
            let pairs = quotas.workers.iter().zip(&self.loads.staying);
            let give_probabilities: Vec<u64> =
                pairs.map(|(quota, staying)| to_fraction(quota.bytes_to_give, *staying)).collect();
            if give_probabilities.iter().all(|probability| *probability == 0) {
                return;
            }
            for chunk in 0..self.is_replicated.len() {
                self.move_one(chunk, &give_probabilities, sweep, &mut quotas);
            }
        }
    }

    /// Moves one replica of a chunk, if the hash selects one. Skips a chunk that is under-replicated or already moving.
    fn move_one(&mut self, chunk: usize, give_probabilities: &[u64], sweep: u64, quotas: &mut Quotas) {
        let replicas = self.replicas.of(chunk);
        let salt = mix((chunk as u64) << 4 | sweep);
        let is_chosen = |replica: &Replica| {
            let probability = give_probabilities.get(replica.worker()).copied().unwrap_or_default();
            probability > 0 && is_staying(*replica) && mix(salt ^ replica.worker() as u64) < probability
        };
        let Some(index) = replicas.iter().position(is_chosen) else { return };
        if self.is_replicated.get(chunk) != Some(&true) || replicas.iter().any(|replica| replica.is_leaving())
        {
            return;
        }

        let bytes = self.bytes_of(chunk);
        let Some(giver) = replicas.get(index).map(|replica| replica.worker()) else { return };
        let Some(quota) = quotas.workers.get(giver).filter(|quota| quota.bytes_to_give >= bytes / 2) else {
            return;
        };

        // The old replica is marked as leaving, so that the new one may be in the same rack.
        let replicas_during_move = with_leaving(replicas, index);
        let Some(receivers) = quotas.receivers.get(quota.group) else { return };
        let receiver_count = receivers.len() as u64;
        let candidates = (1..=CANDIDATES).filter_map(|number| {
            // Multiplying and shifting maps the hash to an index below `receiver_count`.
            let hash = u128::from(mix(salt ^ number << 40));
            receivers.get(usize::try_from((hash * u128::from(receiver_count)) >> 64).ok()?).copied()
        });
        let eligible = candidates.filter(|candidate| {
            let worker = *candidate as usize;
            quotas.workers.get(worker).is_some_and(|quota| quota.bytes_to_take >= bytes / 2)
                && self.loads.compare_with(worker, bytes, giver) == Ordering::Less
                && self.loads.keeps_rack_spread(&replicas_during_move, giver, *candidate)
                && self.loads.can_take(worker, bytes, &replicas_during_move, true)
        });
        let least_loaded = eligible.min_by(|one, other| self.loads.compare(*one as usize, *other as usize));
        let Some(receiver) = least_loaded else { return };

        self.move_to(chunk, index, receiver);
        if let Some(quota) = quotas.workers.get_mut(giver) {
            quota.bytes_to_give = quota.bytes_to_give.saturating_sub(bytes);
        }
        if let Some(quota) = quotas.workers.get_mut(receiver as usize) {
            quota.bytes_to_take = quota.bytes_to_take.saturating_sub(bytes);
        }
    }

    /// Returns a worker's load, or `None` if the worker takes no part in balancing.
    fn load_of(&self, worker: u32) -> Option<Load> {
        let spec = self.loads.workers.get(worker as usize)?;
        let staying = self.loads.staying.get(worker as usize)?;
        let load = Load { capacity: spec.capacity, staying: *staying };
        (spec.availability == Availability::Available && spec.capacity > 0).then_some(load)
    }

    /// Returns the mean fill level of a group, weighted by capacity.
    fn mean(&self, group: &Group) -> Option<Level> {
        let loads = || group.iter().filter_map(|worker| self.load_of(*worker));
        let capacity: u128 = loads().map(|load| u128::from(load.capacity)).sum();
        let staying: u128 = loads().map(|load| u128::from(load.staying)).sum();
        u64::try_from((staying << LEVEL_BITS).checked_div(capacity)?).ok()
    }

    /// Returns how many bytes each worker should give away or receive. Returns `None` if all groups are balanced, or
    /// the limit on bytes in transit is reached.
    fn quotas(&self, groups: &[Group]) -> Option<Quotas> {
        let mut budget = self.fleet.moves_bytes_max.saturating_sub(self.moving_bytes);
        let workers = vec![Quota::default(); self.loads.workers.len()];
        let mut quotas = Quotas { workers, receivers: Vec::new() };
        for group in groups {
            let Some(mean) = self.mean(group) else { continue };
            let workers: Vec<(u32, Load)> =
                group.iter().filter_map(|worker| Some((*worker, self.load_of(*worker)?))).collect();
            let bytes_above =
                |level: Level| workers.iter().map(|(_, load)| excess(*load, level)).sum::<u64>();
            let bytes_below =
                |level: Level| workers.iter().map(|(_, load)| deficit(*load, level)).sum::<u64>();
            if budget == 0 || !workers.iter().any(|(_, load)| is_unbalanced(*load, mean)) {
                continue;
            }

            let bytes_to_move = bytes_above(scale(mean, 1000 + TARGET_PER_MILLE))
                .max(bytes_below(scale(mean, 1000 - TARGET_PER_MILLE)));
            let bytes_to_move = bytes_to_move.min(budget);
            budget -= bytes_to_move;

            // Water-filling: the fullest workers drop to a common upper level, and the emptiest rise to a lower level.
            let upper_level = lowest_level_where(|level| bytes_above(level) <= bytes_to_move);
            let lower_level = lowest_level_where(|level| bytes_below(level) >= bytes_to_move);
            let mut receivers = Group::new();
            for (worker, load) in workers {
                let quota = Quota {
                    bytes_to_give: excess(load, upper_level),
                    bytes_to_take: deficit(load, lower_level),
                    group: quotas.receivers.len(),
                };
                if quota.bytes_to_take > 0 {
                    receivers.push(worker);
                }
                if let Some(slot) = quotas.workers.get_mut(worker as usize) {
                    *slot = quota;
                }
            }
            quotas.receivers.push(receivers);
        }
        (!quotas.receivers.is_empty()).then_some(quotas)
    }
}

/// Returns a copy of a chunk's replicas in which the one at `index` is marked as leaving.
fn with_leaving(replicas: &[Replica], index: usize) -> Vec<Replica> {
    let mut marked_replicas = replicas.to_vec();
    if let Some(replica) = marked_replicas.get_mut(index) {
        *replica = replica.leaving();
    }
    marked_replicas
}

/// Returns whether a worker's load is outside the tolerance around the mean level.
fn is_unbalanced(load: Load, mean: Level) -> bool {
    excess(load, scale(mean, 1000 + TOLERANCE_PER_MILLE)) > 0
        || deficit(load, scale(mean, 1000 - TOLERANCE_PER_MILLE)) > 0
}

/// Returns `per_mille` thousandths of a level.
fn scale(level: Level, per_mille: u64) -> Level {
    level / 1000 * per_mille
}

/// Returns the bytes that fill `capacity` to `level`.
fn bytes_at_level(capacity: u64, level: Level) -> u64 {
    u64::try_from((u128::from(capacity) * u128::from(level)) >> LEVEL_BITS).unwrap_or(u64::MAX)
}

/// Returns how many bytes a worker has above a level.
fn excess(load: Load, level: Level) -> u64 {
    load.staying.saturating_sub(bytes_at_level(load.capacity, level))
}

/// Returns how many bytes a worker needs to reach a level.
fn deficit(load: Load, level: Level) -> u64 {
    bytes_at_level(load.capacity, level).saturating_sub(load.staying)
}

/// Returns the lowest level at which a monotonic condition holds, by binary search.
fn lowest_level_where(is_reached: impl Fn(Level) -> bool) -> Level {
    let mut low = 0;
    let mut high = 2 << LEVEL_BITS;
    while low < high {
        let middle = low + (high - low) / 2;
        if is_reached(middle) { high = middle } else { low = middle + 1 }
    }
    low
}

/// Returns `part / all` as a fixed-point fraction, where 2^64 means 1.
fn to_fraction(part: u64, total: u64) -> u64 {
    let fraction = (u128::from(part) << 64).checked_div(u128::from(total)).unwrap_or_default();
    u64::try_from(fraction).unwrap_or(u64::MAX)
}
