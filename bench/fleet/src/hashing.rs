//! Places chunks by hashes alone, without looking at which worker already has which chunk. Other systems do
//! this, so it is what ours is compared with.

use fleet::placement::{Chunk, Replica, Replicas, WorkerSpec, Availability};

use crate::Placer;

/// The number of points that a worker of mean size has on the ring.
const POINTS: u64 = 128;

pub(crate) struct Hashing(pub(crate) Way);

pub(crate) enum Way {
    /// Consistent hashing, with points by capacity. Full workers are skipped.
    Ring,
    /// Weighted rendezvous hashing.
    Rendezvous,
    /// The same, but workers that are 2 % above the mean are skipped.
    Bounded,
}

/// Spreads numbers over all 64 bits.
pub(crate) fn mix(number: u64) -> u64 {
    let number =
        (number ^ number >> 30).wrapping_add(0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}

impl Placer for Hashing {
    fn name(&self) -> &'static str {
        match self.0 {
            Way::Ring => "ring, by capacity",
            Way::Rendezvous => "rendezvous",
            Way::Bounded => "rendezvous, bounded",
        }
    }

    fn place(&self, chunks: &[Chunk], sites: &[WorkerSpec], _: Replicas) -> Replicas {
        let here: Vec<usize> = (0..sites.len()).filter(|at| sites[*at].availability == Availability::Available).collect();
        let capacity: u64 = here.iter().map(|at| sites[*at].capacity).sum();
        let bytes: u64 = chunks.iter().map(|chunk| chunk.bytes * u64::from(chunk.copies)).sum();
        let limit = match self.0 {
            Way::Ring => 0.98,
            Way::Rendezvous => f64::MAX,
            Way::Bounded => 1.02 * bytes as f64 / capacity as f64,
        };
        let mut ring: Vec<(u64, usize)> = Vec::new();
        if let Way::Ring = self.0 {
            let mean = capacity / here.len() as u64;
            for &at in &here {
                let points = (POINTS * sites[at].capacity / mean).max(1);
                ring.extend((0..points).map(|point| (mix((at as u64) << 20 | point), at)));
            }
            ring.sort_unstable();
        }
        let mut stored = vec![0_u64; sites.len()];
        let mut chosen: Vec<Vec<u32>> = Vec::with_capacity(chunks.len());
        for (number, chunk) in (0_u64..).zip(chunks) {
            let order: Box<dyn Iterator<Item = usize>> = match self.0 {
                Way::Ring => {
                    let (before, behind) =
                        ring.split_at(ring.partition_point(|(point, _)| *point < mix(number)));
                    Box::new(behind.iter().chain(before).map(|(_, at)| *at))
                }
                _ => Box::new(by_score(number, chunk.copies, &here, sites).into_iter()),
            };
            let mut taken: Vec<u32> = Vec::new();
            for at in order {
                let site = sites[at];
                let is_full = (stored[at] + chunk.bytes) as f64 > site.capacity as f64 * limit;
                if !is_full && taken.iter().all(|other| sites[*other as usize].rack != site.rack) {
                    stored[at] += chunk.bytes;
                    taken.push(at as u32);
                }
                if taken.len() == chunk.copies as usize {
                    break;
                }
            }
            chosen.push(taken);
        }
        Replicas::gather(chunks.len(), |tell| {
            for (chunk, workers) in chosen.iter().enumerate() {
                workers.iter().for_each(|worker| tell(chunk, Replica::planned(*worker)));
            }
        })
    }
}

/// Returns the workers with the best scores, best first. There are ten times as many as wanted, because some
/// may be full or share a rack.
fn by_score(chunk: u64, copies: u32, here: &[usize], sites: &[WorkerSpec]) -> Vec<usize> {
    let key = mix(chunk);
    let chance = |at: usize| mix(key ^ (at as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    // Logarithms are slow, so only the workers that can be among the best get one.
    let score = |at: usize| {
        let chance = (chance(at) >> 11) as f64 / (1_u64 << 53) as f64;
        -(chance.max(f64::MIN_POSITIVE)).ln() / sites[at].capacity as f64
    };
    let wanted = copies as usize * 10;
    let threshold =
        u64::MAX - u64::MAX / here.len().max(1) as u64 * (wanted as u64 * 3).min(here.len() as u64);
    let mut best: Vec<(f64, usize)> =
        here.iter().filter(|at| chance(**at) >= threshold).map(|at| (score(*at), *at)).collect();
    best.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
    best.into_iter().take(wanted).map(|(_, at)| at).collect()
}
