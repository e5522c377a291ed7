use std::collections::BTreeMap;

use super::*;

const MIB: u64 = 1 << 20;

/// Random numbers from a seed, which is part of each failure.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0) % bound
    }
}

/// A fleet, and what its workers have done so far.
struct Story {
    chunks: Vec<Chunk>,
    workers: Vec<WorkerSpec>,
    replicas: Replicas,
}

impl Story {
    fn new(chunks: u64, workers: u64, racks: u64, copies: u32, dice: &mut Dice) -> Story {
        let chunks: Vec<Chunk> =
            (0..chunks).map(|_| Chunk { bytes: (50 + dice.below(300)) * MIB, copies }).collect();
        let bytes: u64 = chunks.iter().map(|chunk| chunk.bytes).sum::<u64>() * u64::from(copies);
        let mean = bytes * 10 / 8 / workers;
        let spec = |number: u64, dice: &mut Dice| WorkerSpec {
            capacity: mean * (50 + dice.below(100)) / 100 + 400 * MIB,
            rack: u32::try_from(number % racks).unwrap(),
            availability: Availability::Available,
        };
        let workers = (0..workers).map(|number| spec(number, dice)).collect();
        let replicas = Replicas::gather(chunks.len(), |_| {});
        Story { chunks, workers, replicas }
    }

    fn place(&self) -> Placement {
        let successors = BTreeMap::new();
        let fleet = Fleet {
            chunks: &self.chunks,
            successors: &successors,
            workers: &self.workers,
            moves_bytes_max: u64::MAX,
        };
        let placement = place(fleet, self.replicas.clone());
        assert_eq!(placement, place(fleet, self.replicas.clone()), "the same twice");
        placement
    }

    /// Makes one plan, and lets all present workers follow it.
    fn follow(&mut self) -> Placement {
        let placement = self.place();
        let planned = &placement.replicas;
        self.replicas = again(self.chunks.len(), planned, Replica::held);
        placement
    }

    fn settle(&mut self) -> u64 {
        let mut bytes = 0;
        for _ in 0..20 {
            let before = self.replicas.clone();
            bytes += self.follow().bytes_added;
            if self.replicas == before {
                return bytes;
            }
        }
        panic!("it moves for ever");
    }

    fn stored(&self) -> Vec<u64> {
        let mut stored = vec![0; self.workers.len()];
        for (number, chunk) in self.chunks.iter().enumerate() {
            self.replicas.of(number).iter().for_each(|replica| stored[replica.worker()] += chunk.bytes);
        }
        stored
    }

    fn is_at(&self, chunk: usize, worker: usize) -> bool {
        self.replicas.of(chunk).iter().any(|replica| replica.worker() == worker && replica.is_held())
    }

    fn held(&self, chunk: usize) -> usize {
        let replicas = self.replicas.of(chunk).iter();
        let there =
            replicas.filter(|replica| self.workers[replica.worker()].availability != Availability::Lost);
        there.filter(|replica| replica.is_held()).count()
    }

    fn check(&self, what: &str) {
        for (stored, spec) in self.stored().iter().zip(&self.workers) {
            assert!(*stored <= spec.capacity, "{what}: a disk is over its limit");
        }
        for number in 0..self.chunks.len() {
            let replicas = self.replicas.of(number);
            let mut workers: Vec<usize> = replicas.iter().map(|replica| replica.worker()).collect();
            workers.sort_unstable();
            workers.dedup();
            assert_eq!(workers.len(), replicas.len(), "{what}: chunk {number} is twice at a worker");
        }
    }
}

/// Returns the same replicas with a change, for this many chunks.
fn again(chunks: usize, replicas: &Replicas, change: impl Fn(Replica) -> Replica) -> Replicas {
    Replicas::gather(chunks, |emit| {
        for chunk in 0..replicas.chunks() {
            replicas.of(chunk).iter().for_each(|replica| emit(chunk, change(*replica)));
        }
    })
}

#[test]
fn whatever_happens_to_workers_no_chunk_falls_below_its_copies_by_a_plan() {
    for seed in 0..60 {
        let mut dice = Dice(seed);
        let copies = 1 + u32::try_from(dice.below(3)).unwrap();
        let workers = 5 + dice.below(12);
        let racks = 4 + dice.below(6);
        let mut story = Story::new(40 + dice.below(200), workers, racks, copies, &mut dice);
        story.settle();
        story.check("at first");
        for step in 0..12 {
            let worker = usize::try_from(dice.below(story.workers.len() as u64)).unwrap();
            let gone =
                story.workers.iter().filter(|spec| spec.availability != Availability::Available).count();
            let availability = match dice.below(4) {
                2 => Availability::Silent,
                0 if gone == 0 => Availability::Lost,
                1 if gone == 0 => Availability::Leaving,
                _ => Availability::Available,
            };
            story.workers[worker].availability = availability;
            let before: Vec<usize> = (0..story.chunks.len()).map(|chunk| story.held(chunk)).collect();
            let placement = story.follow();
            let what = format!("seed {seed}, step {step}, {availability:?}");
            story.check(&what);
            for (chunk, before) in before.into_iter().enumerate() {
                let floor = before.min(copies as usize);
                assert!(story.held(chunk) >= floor, "{what}: chunk {chunk} went below {floor}");
            }
            assert!(placement.shortfalls.len() < story.chunks.len(), "{what}: nothing fits");
        }
        story.workers.iter_mut().for_each(|spec| spec.availability = Availability::Available);
        story.settle();
        for chunk in 0..story.chunks.len() {
            assert_eq!(story.held(chunk), copies as usize, "seed {seed}: chunk {chunk} in the end");
        }
    }
}

#[test]
fn what_cannot_come_goes_elsewhere_and_what_is_there_stays() {
    for seed in 0..40 {
        let mut dice = Dice(seed);
        let copies = 1 + u32::try_from(dice.below(3)).unwrap();
        let mut story = Story::new(100 + dice.below(200), 6 + dice.below(8), 4, copies, &mut dice);
        story.settle();
        let full = usize::try_from(dice.below(story.workers.len() as u64)).unwrap();
        let had: Vec<usize> = (0..story.chunks.len()).filter(|chunk| story.is_at(*chunk, full)).collect();
        // New chunks are planned, and then one worker cannot take any more.
        let new = (0..20).map(|_| Chunk { bytes: MIB, copies });
        story.chunks.extend(new);
        let old = story.replicas.clone();
        story.replicas = again(story.chunks.len(), &old, |replica| replica);
        let planned = story.place().replicas;
        story.workers[full].availability = Availability::Full;
        let comes = |worker: usize, replica: Replica| worker != full || replica.is_held();
        story.replicas = again(story.chunks.len(), &planned, |replica| {
            if comes(replica.worker(), replica) { replica.held() } else { replica }
        });
        for _ in 0..4 {
            let planned = story.place().replicas;
            story.replicas = again(story.chunks.len(), &planned, |replica| {
                if comes(replica.worker(), replica) { replica.held() } else { replica }
            });
        }
        let what = format!("seed {seed}");
        story.check(&what);
        assert!(had.iter().all(|chunk| story.is_at(*chunk, full)), "{what}: it gave away what it had");
        for chunk in 0..story.chunks.len() {
            assert_eq!(story.held(chunk), copies as usize, "{what}: chunk {chunk}");
        }
        assert_eq!(story.settle(), 0, "{what}: it moves again");
    }
}

#[test]
fn no_more_is_on_its_way_than_may_be_however_slow_workers_are() {
    let mut dice = Dice(11);
    let mut story = Story::new(4_000, 20, 5, 2, &mut dice);
    story.settle();
    let join =
        WorkerSpec { capacity: story.workers[0].capacity, rack: 99, availability: Availability::Available };
    story.workers.extend([join; 4]);
    let max = 20_000 * MIB;
    let successors = BTreeMap::new();
    let mut rounds = 0;
    loop {
        let fleet = Fleet {
            chunks: &story.chunks,
            successors: &successors,
            workers: &story.workers,
            moves_bytes_max: max,
        };
        let planned = place(fleet, story.replicas.clone()).replicas;
        let open =
            |chunk: usize| planned.of(chunk).iter().filter(|replica| !replica.is_held()).count() as u64;
        let on_its_way: u64 =
            (0..story.chunks.len()).map(|chunk| open(chunk) * story.chunks[chunk].bytes).sum();
        assert!(on_its_way <= max + max / 10, "round {rounds}: {on_its_way} bytes are on their way");
        if on_its_way == 0 {
            break;
        }
        // A tenth of the replicas arrives in each round.
        let mut all: Vec<Vec<Replica>> =
            (0..planned.chunks()).map(|chunk| planned.of(chunk).to_vec()).collect();
        for replica in all.iter_mut().flatten().filter(|replica| !replica.is_held()) {
            if dice.below(10) == 0 {
                *replica = replica.held();
            }
        }
        story.replicas = Replicas::gather(all.len(), |emit| {
            for (chunk, replicas) in all.iter().enumerate() {
                for replica in replicas {
                    emit(chunk, *replica);
                }
            }
        });
        rounds += 1;
        assert!(rounds < 2_000, "it never ends");
    }
    assert!(rounds > 10);
}

#[test]
fn little_more_moves_than_has_to_and_workers_stay_even() {
    let mut dice = Dice(7);
    let mut story = Story::new(40_000, 60, 12, 3, &mut dice);
    story.settle();
    let even = |story: &Story, what: &str| {
        let here = |spec: &&WorkerSpec| spec.availability == Availability::Available;
        let capacity: u64 = story.workers.iter().filter(here).map(|spec| spec.capacity).sum();
        let all: u64 = story.stored().iter().sum();
        for (stored, spec) in story.stored().iter().zip(&story.workers).filter(|(_, spec)| here(spec)) {
            let beside = u128::from(*stored) * u128::from(capacity) * 100
                / (u128::from(spec.capacity) * u128::from(all));
            assert!((97..=102).contains(&beside), "{what}: a worker has {beside} % of the mean");
        }
    };
    even(&story, "at first");

    let lost = story.stored()[3];
    story.workers[3].availability = Availability::Lost;
    let moved = story.settle();
    assert!(moved <= lost + lost / 50, "{moved} bytes moved for {lost}");
    even(&story, "after a loss");

    let capacity: u64 =
        story.workers.iter().map(|spec| spec.capacity).sum::<u64>() - story.workers[3].capacity;
    let joined = capacity / 60;
    let all: u64 = story.stored().iter().sum();
    story.workers.push(WorkerSpec { capacity: joined, rack: 99, availability: Availability::Available });
    let share = all / 61;
    let moved = story.settle();
    assert!(moved <= share + share / 50, "{moved} bytes moved to a share of {share}");
    even(&story, "after a join");
    assert_eq!(story.settle(), 0, "nothing has happened, and nothing moves");
}

#[test]
fn racks_have_one_replica_each_while_there_are_enough_of_them() {
    let mut dice = Dice(3);
    let mut story = Story::new(500, 12, 4, 3, &mut dice);
    story.workers.iter_mut().for_each(|spec| spec.capacity *= 2);
    story.settle();
    for chunk in 0..500 {
        let mut racks: Vec<u32> =
            story.replicas.of(chunk).iter().map(|replica| story.workers[replica.worker()].rack).collect();
        racks.sort_unstable();
        racks.dedup();
        assert_eq!(racks.len(), 3, "chunk {chunk}");
    }
}

#[test]
fn racks_that_are_named_later_get_their_replicas_and_then_nothing_moves() {
    for seed in 0..30 {
        let mut dice = Dice(seed);
        let copies = 2 + u32::try_from(dice.below(2)).unwrap();
        let workers = 8 + dice.below(12);
        let racks = 2 + dice.below(4);
        let mut story = Story::new(300 + dice.below(500), workers, 1, copies, &mut dice);
        story.settle();
        // Some racks are much smaller than others, so that disks there get full.
        for spec in &mut story.workers {
            spec.rack = u32::try_from(dice.below(racks) * dice.below(racks) / racks).unwrap();
        }
        let mut named: Vec<u32> = story.workers.iter().map(|spec| spec.rack).collect();
        named.sort_unstable();
        named.dedup();
        let before = story.place().copies_sharing;
        story.settle();
        let what = format!("seed {seed}, {} racks, {copies} copies", named.len());
        story.check(&what);
        let after = story.place().copies_sharing;
        let possible = named.len().min(copies as usize);
        let mut shared = 0;
        for chunk in 0..story.chunks.len() {
            let racks = |replica: &Replica| story.workers[replica.worker()].rack;
            let mut there: Vec<u32> = story.replicas.of(chunk).iter().map(racks).collect();
            there.sort_unstable();
            there.dedup();
            // A replica for which no worker has room does not share a rack.
            let possible = possible.min(story.replicas.of(chunk).len());
            shared += possible - there.len().min(possible);
        }
        assert_eq!(after, shared as u64, "{what}: they are counted until they are apart");
        assert!(after < before || before == 0, "{what}: {after} of {before} still share one");
        // Replicas that still share a rack have no room elsewhere.
        let least = story.chunks.iter().map(|chunk| chunk.bytes).max().unwrap();
        let stored = story.stored();
        let full = stored
            .iter()
            .zip(&story.workers)
            .filter(|(stored, spec)| **stored + least > spec.capacity / 100 * 98);
        assert!(after == 0 || full.count() > 0, "{what}: {after} share one, and there is room");
    }
}

#[test]
fn those_who_join_a_rack_fill_up_to_its_mean_with_as_many_racks_as_copies() {
    for (racks, seed) in [(2, 1), (3, 2)] {
        let mut dice = Dice(seed);
        let mut story = Story::new(12_000, 30, racks, u32::try_from(racks).unwrap(), &mut dice);
        story.workers.iter_mut().for_each(|spec| spec.capacity = 400_000 * MIB);
        story.settle();
        let spec = WorkerSpec { capacity: 400_000 * MIB, rack: 0, availability: Availability::Available };
        story.workers.extend([spec, spec, WorkerSpec { capacity: 2 * spec.capacity, ..spec }]);
        let moved = story.settle();
        let stored = story.stored();
        let of_rack: Vec<usize> =
            (0..stored.len()).filter(|worker| story.workers[*worker].rack == 0).collect();
        let sum = |of: &dyn Fn(usize) -> u64| of_rack.iter().map(|worker| of(*worker)).sum::<u64>();
        let all = sum(&|worker| stored[worker]);
        let room = sum(&|worker| story.workers[worker].capacity);
        for worker in &of_rack {
            let even = u128::from(all) * u128::from(story.workers[*worker].capacity) / u128::from(room);
            let percent = u128::from(stored[*worker]) * 100 / even;
            assert!((95..=104).contains(&percent), "{racks} racks: {worker} has {percent} % of the mean");
        }
        let joined: u64 = stored[30..].iter().sum();
        assert!(moved <= joined + joined / 50, "{racks} racks: {moved} bytes moved for {joined}");
    }
}

#[test]
fn what_does_not_fit_is_said_and_nothing_goes_over_a_disk() {
    let spec = WorkerSpec { capacity: 250 * MIB, rack: 0, availability: Availability::Available };
    let mut story = Story {
        chunks: vec![Chunk { bytes: 100 * MIB, copies: 2 }; 4],
        workers: vec![spec, WorkerSpec { rack: 1, ..spec }, WorkerSpec { rack: 2, ..spec }],
        replicas: Replicas::gather(4, |_| {}),
    };
    let placement = story.follow();
    assert_eq!(
        placement.shortfalls.iter().map(|shortfall| shortfall.copies).sum::<u32>(),
        2,
        "six of eight fit"
    );
    story.check("a small fleet");
}

#[test]
fn a_chunk_that_was_replaced_stays_until_the_new_one_is_there() {
    let spec = WorkerSpec { capacity: 1000 * MIB, rack: 0, availability: Availability::Available };
    let chunks = [Chunk { bytes: MIB, copies: 0 }, Chunk { bytes: MIB, copies: 1 }];
    let successors = BTreeMap::from([(0, 1)]);
    let fleet = Fleet { chunks: &chunks, successors: &successors, workers: &[spec], moves_bytes_max: 0 };
    let held = |new: bool| {
        Replicas::gather(2, |emit| {
            emit(0, Replica::planned(0).held());
            if new {
                emit(1, Replica::planned(0).held());
            }
        })
    };
    assert_eq!(place(fleet, held(false)).replicas.of(0), [Replica::planned(0).held().leaving()]);
    assert!(place(fleet, held(true)).replicas.of(0).is_empty());
}

#[test]
fn a_drain_moves_little_more_than_its_worker_has_however_empty_the_disks_are() {
    let percents = |capacity: u64| -> Vec<u64> {
        let drained = |worker: usize| {
            let mut story = Story::new(1_500, 12, 3, 2, &mut Dice(worker as u64));
            story.workers.iter_mut().for_each(|spec| spec.capacity = capacity);
            story.chunks.iter_mut().for_each(|chunk| chunk.bytes = 1_000 + chunk.bytes % 97);
            story.settle();
            let least = story.stored()[worker];
            story.workers[worker].availability = Availability::Leaving;
            story.settle() * 100 / least
        };
        (0..12).map(drained).collect()
    };
    let small = percents(1 << 30);
    let large = percents(200 << 30);
    println!("{large:?} % of the least");
    // One worker shares 197 of its 251 chunks with one rack, so that rack can take only 54 of them. It needs 69 to be
    // within 2 % of the others, and the rest has to come from workers that stay.
    assert!(small == large && large.iter().sum::<u64>() <= 12 * 101, "{small:?} and {large:?}");
}
