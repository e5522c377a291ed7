//! The placement algorithm, which decides which worker of a fleet should have which chunk. The planner runs it on the
//! workers' heartbeats, and publishes the result.
//!
//! A *replica* (or *copy*) is one chunk on one worker. It is *pending* until the worker has downloaded it, and then
//! *present* (`held` in the code). Independently of that, it is *staying*, or *leaving*: to be dropped once other
//! workers have the chunk. To *release* a replica is to mark it as leaving, or to cancel it if it is pending.
//!
//! The algorithm is deterministic: it uses no clock, disk or random numbers. It also converges: once the workers have
//! carried out a placement, the next placement changes nothing.
//!
//! Replicas stay where they are as far as possible. A missing replica goes to the least loaded of a few workers that
//! a hash selects, in a rack that has no replica of the chunk yet. Existing replicas move only to balance the load,
//! or to leave a rack that they share. An old replica is dropped only when enough other replicas are present.
//!
//! | Where | What |
//! |---|---|
//! | [`place`] | distributes the chunks of a [`Fleet`], and returns a [`Placement`] |
//! | [`Chunk`], [`WorkerSpec`] | what the algorithm needs to know about a chunk and a worker |
//! | [`Replicas`] | which worker has which chunk |
//!
//! ```
//! use std::collections::BTreeMap;
//! use fleet::placement::{Availability, Chunk, Fleet, Replicas, WorkerSpec, place};
//!
//! let chunks = [Chunk { bytes: 200, copies: 2 }; 10];
//! let workers = [1, 2, 3].map(|rack| WorkerSpec { capacity: 10_000, rack, availability: Availability::Available });
//! let fleet = Fleet { chunks: &chunks, successors: &BTreeMap::new(), workers: &workers, moves_bytes_max: u64::MAX };
//! let placement = place(fleet, Replicas::gather(10, |_| {}));
//! assert_eq!((placement.bytes_added, placement.shortfalls.len()), (4_000, 0));
//! ```

mod balance;
mod loads;
mod replicas;

use std::collections::BTreeMap;

use self::loads::Loads;
pub use self::replicas::{Replica, Replicas};

/// A chunk to place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The chunk's size.
    pub bytes: u64,
    /// The replication factor, or 0 if the chunk was replaced or has expired.
    pub copies: u32,
}

/// A worker that chunks can be placed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerSpec {
    /// How many bytes of chunks the worker may store.
    pub capacity: u64,
    /// The worker's failure domain. Each replica of a chunk goes to a different rack, if there are enough racks.
    pub rack: u32,
    /// Whether the worker keeps and accepts replicas.
    pub availability: Availability,
}

/// Whether a worker keeps its replicas, and accepts new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Availability {
    /// The worker keeps its replicas, and accepts new ones.
    #[default]
    Available,
    /// The worker keeps its replicas, but cannot download more. Its pending replicas are reassigned.
    Full,
    /// The worker keeps its replicas, but gets no new ones. It may be down, so its replicas do not count when
    /// deciding whether a leaving replica can be dropped.
    Silent,
    /// The worker is being drained, so all its replicas move to other workers.
    Leaving,
    /// The worker and its replicas are lost.
    Lost,
}

/// The chunks and workers of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Fleet<'a> {
    /// The chunks.
    pub chunks: &'a [Chunk],
    /// Maps the index of each replaced chunk to the index of the chunk that replaces it. The old chunk is dropped
    /// when the new one is fully replicated.
    pub successors: &'a BTreeMap<u32, u32>,
    /// The workers.
    pub workers: &'a [WorkerSpec],
    /// The limit on bytes in transit for rebalancing.
    pub moves_bytes_max: u64,
}

/// Which worker should have which chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// All replicas, including the leaving ones that cannot be dropped yet.
    pub replicas: Replicas,
    /// The total size of the newly assigned replicas.
    pub bytes_added: u64,
    /// The chunks that have too few replicas, because no worker has the capacity.
    pub shortfalls: Vec<Shortfall>,
    /// The number of replicas that share a rack with another replica of their chunk, although other racks exist.
    pub copies_sharing: u64,
}

/// The replicas of one chunk that could not be assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortfall {
    /// The index of the chunk.
    pub chunk: u32,
    /// The number of missing replicas.
    pub copies: u32,
}

/// Computes a new placement from the current replicas.
pub fn place(fleet: Fleet<'_>, replicas: Replicas) -> Placement {
    let mut placer = Placer {
        loads: Loads::of(fleet, &replicas),
        is_replicated: vec![false; fleet.chunks.len()],
        fleet,
        replicas,
        added: Vec::new(),
        shortfalls: Vec::new(),
        moving_bytes: 0,
        copies_sharing: 0,
    };

    let under_replicated = placer.reconcile();
    placer.repair(under_replicated);
    placer.spread_across_racks();
    placer.balance();
    placer.finish()
}

/// The state of one run of [`place`].
struct Placer<'a> {
    fleet: Fleet<'a>,
    loads: Loads<'a>,
    replicas: Replicas,
    /// For each chunk, whether enough replicas are present on reachable workers, not counting leaving ones.
    is_replicated: Vec<bool>,
    /// The newly assigned replicas, each with its chunk index.
    added: Vec<(u32, Replica)>,
    shortfalls: Vec<Shortfall>,
    /// The bytes in transit between workers, which count towards `moves_bytes_max`.
    moving_bytes: u64,
    copies_sharing: u64,
}

/// An under-replicated chunk. The order puts the chunk with the fewest present replicas first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UnderReplicated {
    /// The number of replicas that are present on reachable workers.
    held: u32,
    chunk: u32,
    /// The number of replicas to add.
    count: u32,
}

impl Placer<'_> {
    fn bytes_of(&self, chunk: usize) -> u64 {
        self.fleet.chunks.get(chunk).map_or(0, |chunk| chunk.bytes)
    }

    /// Releases surplus replicas and those on unavailable workers, and lets leaving replicas stay if they are needed
    /// again. Returns the chunks that are still under-replicated, the most urgent first.
    fn reconcile(&mut self) -> Vec<UnderReplicated> {
        let mut under_replicated = Vec::new();
        for (chunk_index, (chunk, is_replicated)) in
            (0_u32..).zip(self.fleet.chunks.iter().zip(&mut self.is_replicated))
        {
            let replicas = self.replicas.of_mut(chunk_index as usize);
            self.loads.release_unavailable(replicas, chunk.bytes);
            let mut staying_count = count(replicas.iter().filter(|replica| is_staying(**replica)));
            while staying_count > chunk.copies && self.loads.release_one(replicas, chunk.bytes) {
                staying_count -= 1;
            }
            while staying_count < chunk.copies && self.loads.keep_one(replicas, chunk.bytes) {
                staying_count += 1;
            }

            let held = count(replicas.iter().filter(|replica| self.loads.is_reliable(**replica)));
            let pending =
                count(replicas.iter().filter(|replica| is_staying(**replica) && !replica.is_held()));
            // A move in progress is a pair of a pending replica and a present one that is leaving.
            let moves = pending.min(count(replicas.iter().filter(|replica| self.loads.is_moving(**replica))));
            self.moving_bytes =
                self.moving_bytes.saturating_add(chunk.bytes.saturating_mul(u64::from(moves)));
            self.copies_sharing += u64::from(self.loads.count_rack_conflicts(replicas, chunk.copies));
            *is_replicated = held >= chunk.copies;
            if staying_count < chunk.copies {
                under_replicated.push(UnderReplicated {
                    held,
                    chunk: chunk_index,
                    count: chunk.copies - staying_count,
                });
            }
        }
        under_replicated.sort_unstable();
        under_replicated
    }

    /// Assigns the missing replicas to workers, and records those for which no worker has the capacity.
    fn repair(&mut self, under_replicated: Vec<UnderReplicated>) {
        for UnderReplicated { chunk, count, .. } in under_replicated {
            let bytes = self.bytes_of(chunk as usize);
            let mut existing = self.replicas.of(chunk as usize).to_vec();
            for assigned_count in 0..count {
                // Each replica of each chunk samples different candidate workers.
                let salt = mix(u64::from(chunk) << 8 | existing.len() as u64);
                let Some(worker) = self.loads.choose(salt, bytes, &existing) else {
                    if self.loads.keep_pending(self.replicas.of_mut(chunk as usize), bytes) {
                        continue;
                    }
                    self.shortfalls.push(Shortfall { chunk, copies: count - assigned_count });
                    break;
                };
                let replica = Replica::planned(worker);
                self.loads.add(replica, bytes);
                existing.push(replica);
                self.added.push((chunk, replica));
            }
        }
    }

    /// Moves the chunk's replica at `index` to another worker. The old replica stays until the new one is present.
    fn move_to(&mut self, chunk: usize, index: usize, worker: u32) {
        let bytes = self.bytes_of(chunk);
        let replica = Replica::planned(worker);
        self.loads.add(replica, bytes);
        if let Some(old_replica) = self.replicas.of_mut(chunk).get_mut(index) {
            self.loads.release(old_replica, bytes);
        }
        if let Some(is_replicated) = self.is_replicated.get_mut(chunk) {
            *is_replicated = false;
        }
        self.moving_bytes = self.moving_bytes.saturating_add(bytes);
        self.added.push((u32::try_from(chunk).unwrap_or(u32::MAX), replica));
    }

    /// Drops the leaving replicas of chunks that are fully replicated, or whose successor is, and returns the result.
    fn finish(mut self) -> Placement {
        for chunk in 0..self.is_replicated.len() {
            let successor = u32::try_from(chunk).ok().and_then(|chunk| self.fleet.successors.get(&chunk));
            let can_drop = self.is_replicated.get(successor.map_or(chunk, |successor| *successor as usize));
            if can_drop == Some(&true) {
                let replicas = self.replicas.of_mut(chunk).iter_mut();
                replicas.filter(|replica| replica.is_leaving()).for_each(|replica| *replica = Replica::NONE);
            }
        }

        self.added.sort_unstable_by_key(|(chunk, _)| *chunk);
        self.shortfalls.sort_unstable();
        Placement {
            bytes_added: self.added.iter().map(|(chunk, _)| self.bytes_of(*chunk as usize)).sum(),
            replicas: self.replicas.with(&self.added),
            shortfalls: self.shortfalls,
            copies_sharing: self.copies_sharing,
        }
    }
}

fn is_staying(replica: Replica) -> bool {
    replica != Replica::NONE && !replica.is_leaving()
}

fn count<'a>(replicas: impl Iterator<Item = &'a Replica>) -> u32 {
    u32::try_from(replicas.count()).unwrap_or(u32::MAX)
}

/// Hashes a number with the finalizer of `SplitMix64`.
fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

#[cfg(test)]
mod tests;
