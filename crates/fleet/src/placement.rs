//! Decides which worker should have which chunk. The result depends on the arguments alone: there is no
//! clock, disk or random number. When a placement is carried out, the next one changes nothing.
//!
//! Replicas stay where they are as far as possible. A missing replica goes to the emptiest of some workers
//! that are picked by a hash, in a rack that has no replica yet. Replicas only move to balance the workers,
//! or to leave a rack that they share. An old replica is dropped when enough others are there.
//!
//! | Where | What |
//! |---|---|
//! | [`place`] | distributes the chunks of a [`Fleet`], and returns a [`Placement`] |
//! | [`Chunk`], [`WorkerSpec`] | a chunk and a worker, as far as placing needs them |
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
//! assert_eq!((placement.bytes_added, placement.short.len()), (4_000, 0));
//! ```

mod balance;
mod loads;
mod replicas;

use std::collections::BTreeMap;

use self::loads::Loads;
pub use self::replicas::{Replica, Replicas};

/// A chunk, as far as placing needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Its size in bytes.
    pub bytes: u64,
    /// How many workers should have it; 0 if another chunk replaces it.
    pub copies: u32,
}

/// A worker, as far as placing needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerSpec {
    /// How many bytes it may keep.
    pub capacity: u64,
    /// Its rack. Workers in one rack may fail together, so a chunk has one replica in each, if there are
    /// enough racks.
    pub rack: u32,
    /// What can be expected of it.
    pub availability: Availability,
}

/// What can be expected of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Availability {
    /// It keeps its replicas, and takes more.
    #[default]
    Available,
    /// It keeps its replicas, but cannot take more. Replicas that have not arrived yet go elsewhere.
    Full,
    /// It keeps its replicas, but gets no more. No replica at another worker is dropped because of them.
    Silent,
    /// It gives all its replicas away.
    Leaving,
    /// It is lost, and so are its replicas.
    Lost,
}

/// The chunks and workers of a fleet.
#[derive(Clone, Copy, Debug)]
pub struct Fleet<'a> {
    /// The chunks.
    pub chunks: &'a [Chunk],
    /// For each replaced chunk, the chunk that has its blocks now, as indices. The old one is dropped when
    /// the new one is there.
    pub successors: &'a BTreeMap<u32, u32>,
    /// The workers.
    pub workers: &'a [WorkerSpec],
    /// How many bytes may be moving only to balance the workers.
    pub moves_bytes_max: u64,
}

/// Which worker should have which chunk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// All replicas. Those that are leaving stay until others are there.
    pub replicas: Replicas,
    /// How many bytes workers have to fetch that they did not have to fetch before.
    pub bytes_added: u64,
    /// Chunks with too few replicas because no worker has room, and how many are missing.
    pub short: Vec<(u32, u32)>,
    /// How many replicas are in the same rack as another one of their chunk, although there are more racks.
    pub copies_sharing: u64,
}

/// Distributes the chunks.
pub fn place(fleet: Fleet<'_>, replicas: Replicas) -> Placement {
    let mut placer = Placer {
        loads: Loads::of(fleet, &replicas),
        is_replicated: vec![false; fleet.chunks.len()],
        fleet,
        replicas,
        added: Vec::new(),
        short: Vec::new(),
        moving_bytes: 0,
        copies_sharing: 0,
    };
    let missing = placer.reconcile();
    placer.repair(missing);
    placer.spread_across_racks();
    placer.balance();
    placer.finish()
}

struct Placer<'a> {
    fleet: Fleet<'a>,
    loads: Loads<'a>,
    replicas: Replicas,
    /// For each chunk, whether enough replicas are there, apart from those that are leaving.
    is_replicated: Vec<bool>,
    /// New replicas, with their chunks.
    added: Vec<(u32, Replica)>,
    short: Vec<(u32, u32)>,
    /// The bytes that are moving, although their chunks are still at the old place.
    moving_bytes: u64,
    copies_sharing: u64,
}

/// The replicas that a chunk lacks. Sorted so that the chunk with the fewest present replicas comes first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Missing {
    held: u32,
    chunk: u32,
    count: u32,
}

impl Placer<'_> {
    fn bytes_of(&self, chunk: usize) -> u64 {
        self.fleet.chunks.get(chunk).map_or(0, |chunk| chunk.bytes)
    }

    /// Decides which replicas stay, and returns what is missing.
    fn reconcile(&mut self) -> Vec<Missing> {
        let mut missing = Vec::new();
        for (number, (chunk, is_replicated)) in
            (0_u32..).zip(self.fleet.chunks.iter().zip(&mut self.is_replicated))
        {
            let replicas = self.replicas.of_mut(number as usize);
            self.loads.release_unavailable(replicas, chunk.bytes);
            let mut staying = count(replicas.iter().filter(|replica| is_staying(**replica)));
            while staying > chunk.copies && self.loads.release_one(replicas, chunk.bytes) {
                staying -= 1;
            }
            while staying < chunk.copies && self.loads.keep_one(replicas, chunk.bytes) {
                staying += 1;
            }
            let held = count(replicas.iter().filter(|replica| self.loads.is_reliable(**replica)));
            let pending =
                count(replicas.iter().filter(|replica| is_staying(**replica) && !replica.is_held()));
            let moves = pending.min(count(replicas.iter().filter(|replica| self.loads.is_moving(**replica))));
            self.moving_bytes =
                self.moving_bytes.saturating_add(chunk.bytes.saturating_mul(u64::from(moves)));
            self.copies_sharing += u64::from(self.loads.count_rack_conflicts(replicas, chunk.copies));
            *is_replicated = held >= chunk.copies;
            if staying < chunk.copies {
                missing.push(Missing { held, chunk: number, count: chunk.copies - staying });
            }
        }
        missing.sort_unstable();
        missing
    }

    fn repair(&mut self, missing: Vec<Missing>) {
        for Missing { chunk, count, .. } in missing {
            let bytes = self.bytes_of(chunk as usize);
            let mut existing = self.replicas.of(chunk as usize).to_vec();
            for number in 0..count {
                let salt = mix(u64::from(chunk) << 8 | existing.len() as u64);
                let Some(worker) = self.loads.choose(salt, bytes, &existing) else {
                    if self.loads.keep_pending(self.replicas.of_mut(chunk as usize), bytes) {
                        continue;
                    }
                    self.short.push((chunk, count - number));
                    break;
                };
                let replica = Replica::planned(worker);
                self.loads.add(replica, bytes);
                existing.push(replica);
                self.added.push((chunk, replica));
            }
        }
    }

    /// Moves a replica to another worker. From here on the chunk waits for the new one.
    fn move_to(&mut self, chunk: usize, index: usize, worker: u32) {
        let bytes = self.bytes_of(chunk);
        let replica = Replica::planned(worker);
        self.loads.add(replica, bytes);
        if let Some(old) = self.replicas.of_mut(chunk).get_mut(index) {
            self.loads.release(old, bytes);
        }
        if let Some(is_replicated) = self.is_replicated.get_mut(chunk) {
            *is_replicated = false;
        }
        self.moving_bytes = self.moving_bytes.saturating_add(bytes);
        self.added.push((u32::try_from(chunk).unwrap_or(u32::MAX), replica));
    }

    fn finish(mut self) -> Placement {
        for chunk in 0..self.is_replicated.len() {
            let successor = u32::try_from(chunk).ok().and_then(|chunk| self.fleet.successors.get(&chunk));
            let is_safe = self.is_replicated.get(successor.map_or(chunk, |successor| *successor as usize));
            if is_safe == Some(&true) {
                let replicas = self.replicas.of_mut(chunk).iter_mut();
                replicas.filter(|replica| replica.is_leaving()).for_each(|replica| *replica = Replica::NONE);
            }
        }
        self.added.sort_unstable_by_key(|(chunk, _)| *chunk);
        self.short.sort_unstable();
        Placement {
            bytes_added: self.added.iter().map(|(chunk, _)| self.bytes_of(*chunk as usize)).sum(),
            replicas: self.replicas.with(&self.added),
            short: self.short,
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

/// Spreads numbers over all 64 bits.
fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

#[cfg(test)]
mod tests;
