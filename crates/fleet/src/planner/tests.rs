use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use chunk_store::{Created, FileEntry, FileKind, Manifest, Place};
use host::TimeSource;

use super::*;
use crate::documents::Heartbeat;
use crate::ranges::Ranges;

const CHUNKS: u64 = 60;
const CHUNK_BYTES: u64 = 1 << 20;

/// A store in memory. It fails once, before or after a chosen write.
#[derive(Debug, Default)]
struct Memory {
    objects: Mutex<BTreeMap<String, bytes::Bytes>>,
    writes_left: AtomicI64,
    is_written: std::sync::atomic::AtomicBool,
}

impl Memory {
    fn write(
        &self,
        change: impl FnOnce(&mut BTreeMap<String, bytes::Bytes>) -> Created,
    ) -> Result<Created, Error> {
        let fails = self.writes_left.fetch_sub(1, Ordering::Relaxed) == 1;
        let mut created = Created::Before;
        if !fails || self.is_written.load(Ordering::Relaxed) {
            created = change(&mut self.objects.lock().unwrap());
        }
        let what = "the store went away".to_owned();
        if fails { Err(Error::Store { what, is_transient: true }) } else { Ok(created) }
    }
}

impl Place for Memory {
    fn put(&self, name: &str, bytes: bytes::Bytes) -> Result<(), Error> {
        let change = |objects: &mut BTreeMap<String, bytes::Bytes>| {
            objects.insert(name.to_owned(), bytes);
            Created::Now
        };
        self.write(change).map(drop)
    }

    fn put_new(&self, name: &str, bytes: bytes::Bytes) -> Result<Created, Error> {
        self.write(|objects| {
            let is_there = objects.contains_key(name);
            objects.entry(name.to_owned()).or_insert(bytes);
            if is_there { Created::Before } else { Created::Now }
        })
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<bytes::Bytes>, Error> {
        Ok(self.objects.lock().unwrap().get(name).cloned())
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        let objects = self.objects.lock().unwrap();
        let names = objects.keys().filter_map(|name| name.strip_prefix(directory)?.strip_prefix('/'));
        Ok(names.filter(|name| *name > after && !name.contains('/')).map(str::to_owned).collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.objects.lock().unwrap().remove(name);
        Ok(())
    }
}

#[derive(Debug, Default)]
struct Seconds(AtomicU64);

impl TimeSource for Seconds {
    fn monotonic(&self) -> Duration {
        Duration::from_secs(self.0.load(Ordering::Relaxed))
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }
}

/// A store with chunks, and workers that follow each plan at once.
struct World {
    memory: Arc<Memory>,
    store: Store,
    seconds: Arc<Seconds>,
    workers: BTreeMap<String, Heartbeat>,
    /// Workers that fetch nothing.
    stuck: BTreeSet<String>,
}

impl World {
    fn new(workers: u64) -> World {
        let memory = Arc::new(Memory::default());
        let store = Store::of("memory://data", Arc::clone(&memory) as Arc<dyn Place>);
        let (seconds, stuck) = Default::default();
        let mut world = World { memory, store, seconds, workers: BTreeMap::new(), stuck };
        world.seal(CHUNKS);
        (0..workers).for_each(|number| world.join(&format!("w{number}")));
        world
    }

    fn seal(&self, count: u64) {
        let mut chain = ManifestChain::of(&self.store);
        chain.refresh().unwrap();
        for _ in 0..count {
            let next = manifest(chain.last());
            assert!(chain.publish(&next).unwrap());
        }
    }

    fn join(&mut self, name: &str) {
        let version = 1;
        let name = name.to_owned();
        let capacity = 40 * CHUNK_BYTES;
        let heartbeat = Heartbeat { version, name: name.clone(), capacity, ..Heartbeat::default() };
        self.workers.insert(name, heartbeat);
    }

    fn planner(&self) -> Planner {
        let clock = Clock::custom(Arc::clone(&self.seconds) as Arc<dyn TimeSource>);
        let rules = vec![ReplicationRule { dataset: None, range: ReplicaRange::all(2) }];
        Planner::new(
            FleetStore::new(&self.store),
            std::slice::from_ref(&self.store),
            rules,
            Timeouts::default(),
            clock,
        )
    }

    /// Lets each worker read the newest plan, follow it, and give a sign.
    fn work(&mut self) {
        let fleet_store = FleetStore::new(&self.store);
        self.seconds.0.fetch_add(30, Ordering::Relaxed);
        for heartbeat in self.workers.values_mut() {
            if let Some(plan) = fleet_store.newer_plan(heartbeat.plan).unwrap() {
                heartbeat.plan = plan.number;
                if let Some(worker) = plan.workers.iter().find(|worker| worker.name == heartbeat.name) {
                    let share = fleet_store.share(&plan, worker).unwrap();
                    let lists = [&share.keeps[0], &share.hands_over[0]];
                    let had = heartbeat.holds.remove("memory://data").unwrap_or_default();
                    let comes = |number: &u64| had.contains(*number) || !self.stuck.contains(&heartbeat.name);
                    let all: Ranges = lists.into_iter().flat_map(Ranges::iter).filter(comes).collect();
                    assert!(
                        all.len() * CHUNK_BYTES <= heartbeat.capacity,
                        "{} would be over its disk",
                        heartbeat.name
                    );
                    heartbeat.holds = BTreeMap::from([(plan.stores[0].url.clone(), all)]);
                }
            }
            heartbeat.sequence += 1;
            fleet_store.write_heartbeat(heartbeat).unwrap();
        }
    }

    /// Returns how many workers have each chunk.
    fn copies(&self) -> Vec<usize> {
        self.copies_of(CHUNKS)
    }

    fn copies_of(&self, chunks: u64) -> Vec<usize> {
        let holds = |heartbeat: &Heartbeat, number| {
            heartbeat.holds.get("memory://data").is_some_and(|all| all.contains(number))
        };
        let count = |number| self.workers.values().filter(|heartbeat| holds(heartbeat, number)).count();
        (1..=chunks).map(count).collect()
    }
}

fn manifest(before: Option<&Manifest>) -> Manifest {
    let number = before.map_or(0, |before| before.sequence);
    let file = FileEntry {
        blake3: format!("{number:064}"),
        bytes: CHUNK_BYTES,
        kind: FileKind::Raw,
        rows: 1,
        sha256: format!("{number:064}"),
    };
    let mut manifest = Manifest {
        chunk: String::new(),
        dataset: "d".to_owned(),
        files: BTreeMap::from([("records.parquet".to_owned(), file)]),
        first_block: number * 10,
        first_transid: number * 10 + 1,
        gaps: Vec::new(),
        last_block: number * 10 + 9,
        last_hash: None,
        last_record: format!("{number:064}"),
        last_transid: number * 10 + 10,
        path: format!("chunks/{number}"),
        previous: before.map(Manifest::digest),
        replaces: Vec::new(),
        sequence: number + 1,
        version: 1,
    };
    manifest.chunk = manifest.computed_id().unwrap().to_hex();
    manifest
}

#[test]
fn chunks_come_to_their_copies_again_after_a_worker_is_lost_and_not_before() {
    let mut world = World::new(6);
    let mut planner = world.planner();
    for _ in 0..6 {
        world.work();
        planner.round().unwrap();
    }
    assert!(world.copies().iter().all(|copies| *copies == 2), "{:?}", world.copies());
    let quiet = planner.round().unwrap();
    assert!(!quiet.is_new && quiet.copies_short == 0, "nothing has happened: {quiet:?}");

    let lost = world.workers.pop_first().unwrap().1;
    let mut lost_after = 0;
    while world.copies().iter().any(|copies| *copies < 2) {
        world.work();
        planner.round().unwrap();
        lost_after += 30;
        assert!(lost_after <= 720, "they are not fetched again");
    }
    assert!(lost_after >= 600, "a restart must move nothing, and this moved after {lost_after} s");

    // A lost worker that was given up is forgotten.
    let fleet_store = FleetStore::new(&world.store);
    fleet_store.set_request(OperatorRequest::Drain, &lost.name, true).unwrap();
    for _ in 0..3 {
        planner.round().unwrap();
    }
    assert_eq!(
        (
            fleet_store.worker_statuses(SystemTime::UNIX_EPOCH).unwrap().len(),
            fleet_store.workers_with_request(OperatorRequest::Drain).unwrap().len()
        ),
        (5, 0)
    );
    assert!(planner.round().unwrap().plan.unwrap().workers.iter().all(|worker| worker.name != lost.name));

    // The worker comes back with all its chunks.
    world.workers.insert(lost.name.clone(), Heartbeat { sequence: 7_000, ..lost });
    for _ in 0..8 {
        world.work();
        planner.round().unwrap();
        assert!(world.copies().iter().all(|copies| *copies >= 2));
    }
    assert!(world.copies().iter().all(|copies| *copies == 2), "{:?}", world.copies());
}

#[test]
fn whoever_leaves_keeps_its_chunks_until_others_have_them() {
    let mut world = World::new(5);
    let mut planner = world.planner();
    for _ in 0..4 {
        world.work();
        planner.round().unwrap();
    }
    FleetStore::new(&world.store).set_request(OperatorRequest::Drain, "w1", true).unwrap();
    for _ in 0..6 {
        planner.round().unwrap();
        world.work();
        assert!(world.copies().iter().all(|copies| *copies >= 2), "{:?}", world.copies());
    }
    assert!(world.workers["w1"].holds["memory://data"].is_empty());
}

#[test]
fn a_planner_may_die_at_every_write_beside_another_one() {
    for is_written in [false, true] {
        for at in 1..16 {
            let mut world = World::new(4);
            world.memory.is_written.store(is_written, Ordering::Relaxed);
            let mut dying = Some(world.planner());
            let mut other = world.planner();
            world.work();
            world.memory.writes_left.store(at, Ordering::Relaxed);
            if dying.as_mut().is_some_and(|planner| planner.round().is_err()) {
                dying = None;
            }
            world.memory.writes_left.store(0, Ordering::Relaxed);
            for _ in 0..5 {
                // Both planners have read the same, and one of them is late.
                let rounds = [Some(&mut other), dying.as_mut()].into_iter().flatten();
                rounds.for_each(|planner| drop(planner.round().unwrap()));
                world.work();
            }
            let what = format!("write {at}, written: {is_written}");
            assert!(world.copies().iter().all(|copies| *copies == 2), "{what}: {:?}", world.copies());
            let plans = world.memory.list("fleet/plans", "").unwrap();
            let numbers = (1..).map(|number| format!("{number:020}.json"));
            assert!(plans.iter().zip(numbers).all(|(plan, number)| *plan == number), "{what}: {plans:?}");
        }
    }
}

#[test]
fn two_planners_that_race_for_a_number_leave_one_plan() {
    let mut world = World::new(4);
    world.work();
    let mut one = world.planner();
    let mut other = world.planner();
    one.round().unwrap();
    world.join("late");
    // This planner has not read the plan of the first one.
    other.last = LastPlan::default();
    world.work();
    let plan = Plan { version: 1, number: 1, copies_short: 9, ..Plan::default() };
    assert!(!FleetStore::new(&world.store).publish(&plan).unwrap(), "the first one of a number stays");
    assert!(other.round().unwrap().is_new);
    assert!(!one.round().unwrap().is_new, "it goes on from the other's plan, and has nothing to add");
}

#[test]
fn new_chunks_are_placed_and_old_plans_go() {
    let mut world = World::new(3);
    world.workers.values_mut().for_each(|heartbeat| heartbeat.capacity *= 100);
    let mut planner = world.planner();
    for _ in 0..300 {
        world.seal(1);
        planner.round().unwrap();
        world.workers.values_mut().for_each(|heartbeat| heartbeat.sequence += 1);
        let fleet_store = FleetStore::new(&world.store);
        world.workers.values().for_each(|heartbeat| fleet_store.write_heartbeat(heartbeat).unwrap());
    }
    let plan = FleetStore::new(&world.store).newer_plan(0).unwrap().unwrap();
    assert_eq!(plan.stores[0].manifests, CHUNKS + 300);
    assert!(world.memory.list("fleet/plans", "").unwrap().len() <= 257);
    // A reader that was away for very long finds the newest plan.
    assert_eq!(FleetStore::new(&world.store).newer_plan(3).unwrap().unwrap(), plan);
}

#[test]
fn while_nothing_is_decided_everybody_learns_who_is_silent() {
    let mut world = World::new(6);
    let mut planner = world.planner().with_poll_interval(Duration::from_secs(30));
    for _ in 0..4 {
        world.work();
        planner.round().unwrap();
    }
    let fleet_store = FleetStore::new(&world.store);
    let told = || fleet_store.planner_status().unwrap().unwrap();
    assert_eq!((told().copies_missing, told().workers_silent, told().is_frozen), (0, 0, false));
    let held =
        |world: &World| world.workers.values().map(|heartbeat| heartbeat.holds.clone()).collect::<Vec<_>>();
    let away: Vec<Heartbeat> =
        ["w0", "w1", "w2"].iter().filter_map(|name| world.workers.remove(*name)).collect();
    let before = held(&world);
    for _ in 0..30 {
        world.work();
        planner.round().unwrap();
    }
    assert_eq!(held(&world), before, "nothing moves");
    let plan = fleet_store.newer_plan(0).unwrap().unwrap();
    let silent =
        plan.workers.iter().filter(|worker| worker.state == WorkerState::Silent).map(|worker| &worker.name);
    assert!(silent.eq(away.iter().map(|heartbeat| &heartbeat.name)));
    let out_of_reach: u64 = away.iter().map(|heartbeat| heartbeat.holds["memory://data"].len()).sum();
    assert_eq!((told().copies_missing, told().workers_silent, told().is_frozen), (out_of_reach, 3, true));
    // New chunks have to wait, but their copies are counted.
    world.seal(5);
    planner.round().unwrap();
    for heartbeat in away {
        world.workers.insert(heartbeat.name.clone(), heartbeat);
    }
    for _ in 0..4 {
        world.work();
        planner.round().unwrap();
    }
    assert_eq!((told().copies_missing, told().workers_silent, told().is_frozen), (0, 0, false));
    assert!(world.copies().iter().all(|copies| *copies == 2));
}

#[test]
fn what_a_worker_cannot_fetch_goes_elsewhere_at_once_when_it_says_so_and_after_a_time_when_not() {
    for halted_by in [Some("disk_full".to_owned()), None] {
        let mut world = World::new(5);
        world.workers.values_mut().for_each(|heartbeat| heartbeat.capacity *= 3);
        let mut planner = world.planner().with_poll_interval(Duration::from_secs(30));
        let mut work = |world: &mut World| {
            world.work();
            planner.round().unwrap();
        };
        (0..4).for_each(|_| work(&mut world));
        let had = world.workers["w2"].holds.clone();
        world.stuck.insert("w2".to_owned());
        world.workers.get_mut("w2").unwrap().halted_by.clone_from(&halted_by);
        world.seal(30);
        let is_whole = |world: &World| world.copies_of(CHUNKS + 30).iter().all(|copies| *copies == 2);
        let mut seconds = 0;
        while !is_whole(&world) {
            work(&mut world);
            seconds += 30;
            assert!(seconds <= 720, "they stay away");
        }
        assert_eq!(seconds < 200, halted_by.is_some(), "after {seconds} s");
        let fleet_store = FleetStore::new(&world.store);
        assert_eq!(
            fleet_store.planner_status().unwrap().unwrap().stalled.len(),
            usize::from(halted_by.is_none())
        );
        assert_eq!(world.workers["w2"].holds, had, "what it has stays");
        // It gets chunks again when it can take them.
        world.stuck.clear();
        world.workers.get_mut("w2").unwrap().halted_by = None;
        (0..130).for_each(|_| work(&mut world));
        assert!(is_whole(&world) && world.workers["w2"].holds["memory://data"].len() > 30);
    }
}

#[test]
fn a_chunk_that_fails_at_one_worker_comes_to_another() {
    let mut world = World::new(4);
    let mut planner = world.planner();
    world.work();
    let plan = planner.round().unwrap().plan.unwrap();
    let shares = FleetStore::new(&world.store).shares(&plan).unwrap();
    let first = shares[0].keeps[0].iter().next().unwrap();
    let failing = BTreeMap::from([("memory://data".to_owned(), Ranges::from_iter([first]))]);
    world.workers.get_mut("w0").unwrap().failing = failing;
    for _ in 0..4 {
        world.work();
        let holds = world.workers.get_mut("w0").unwrap().holds.get_mut("memory://data").unwrap();
        *holds = holds.iter().filter(|number| *number != first).collect();
        FleetStore::new(&world.store).write_heartbeat(&world.workers["w0"]).unwrap();
        planner.round().unwrap();
    }
    assert!(world.copies().iter().all(|copies| *copies == 2), "{:?}", world.copies());
}

#[test]
fn planners_use_the_stored_rules_whatever_they_were_given() {
    let mut world = World::new(5);
    world.workers.values_mut().for_each(|heartbeat| heartbeat.capacity *= 3);
    let mut two = world.planner();
    let mut three = world.planner();
    three.initial_rules = vec![ReplicationRule { dataset: None, range: ReplicaRange::all(3) }];
    let mut settle = |world: &mut World, copies| {
        for _ in 0..5 {
            world.work();
            two.round().unwrap();
            three.round().unwrap();
        }
        assert!(world.copies().iter().all(|count| *count == copies), "{:?}", world.copies());
        assert!(!two.round().unwrap().is_new && !three.round().unwrap().is_new, "they are at odds");
    };
    settle(&mut world, 2);
    FleetStore::new(&world.store)
        .set_replication_rules(&[ReplicationRule { dataset: None, range: ReplicaRange::all(3) }])
        .unwrap();
    settle(&mut world, 3);
}

#[test]
fn nothing_moves_while_a_worker_is_in_maintenance() {
    let mut world = World::new(5);
    let mut planner = world.planner().with_poll_interval(Duration::from_secs(30));
    let mut work = |world: &mut World, rounds: usize| {
        for _ in 0..rounds {
            world.work();
            planner.round().unwrap();
        }
    };
    work(&mut world, 4);
    let fleet_store = FleetStore::new(&world.store);
    fleet_store.set_request(OperatorRequest::Pause, "w1", true).unwrap();
    let away = world.workers.remove("w1").unwrap();
    let before: Vec<_> = world.workers.values().map(|heartbeat| heartbeat.holds.clone()).collect();
    work(&mut world, 60);
    assert!(
        world.workers.values().map(|heartbeat| &heartbeat.holds).eq(&before),
        "half an hour, and nothing moves"
    );
    let told = fleet_store.planner_status().unwrap().unwrap();
    assert_eq!((told.copies_missing, told.copies_overdue), (away.holds["memory://data"].len(), 0));
    // When it is no longer expected back, other workers fetch its chunks.
    fleet_store.set_request(OperatorRequest::Pause, "w1", false).unwrap();
    work(&mut world, 4);
    assert!(world.copies().iter().all(|copies| *copies == 2));
}

#[test]
fn copies_in_racks_that_are_named_later_are_counted_until_they_are_apart() {
    let mut world = World::new(6);
    let mut planner =
        world.planner().with_poll_interval(Duration::from_secs(30)).with_move_limit(5 * CHUNK_BYTES);
    let fleet_store = FleetStore::new(&world.store);
    let mut sharing = Vec::new();
    for round in 0..60 {
        if round == 8 {
            for (number, heartbeat) in world.workers.values_mut().enumerate() {
                heartbeat.rack = Some(format!("zone {}", number % 2));
            }
        }
        world.work();
        planner.round().unwrap();
        sharing.push(fleet_store.planner_status().unwrap().unwrap().copies_sharing);
        assert!(
            round < 8 || world.copies().iter().all(|copies| *copies >= 2),
            "a copy went before another was there"
        );
    }
    let begun = sharing[8];
    assert!(sharing[7] == 0 && begun > 5, "{sharing:?}");
    assert!(sharing[8..].windows(2).all(|pair| pair[0] >= pair[1] && pair[0] - pair[1] <= 5), "{sharing:?}");
    assert_eq!(sharing[59], 0, "{sharing:?}");
}

#[test]
fn a_new_chunk_is_fetched_from_the_store_by_one_worker_and_by_the_others_from_there() {
    let mut world = World::new(4);
    world
        .workers
        .values_mut()
        .for_each(|heartbeat| heartbeat.address = Some(format!("http://{}", heartbeat.name)));
    let mut planner = world.planner();
    let fleet_store = FleetStore::new(&world.store);
    let later = |planner: &mut Planner| -> u64 {
        let plan = planner.round().unwrap().plan.unwrap();
        let shares = fleet_store.shares(&plan).unwrap();
        shares.iter().flat_map(|share| &share.deferred).map(Ranges::len).sum()
    };
    world.work();
    assert_eq!(later(&mut planner), CHUNKS, "one copy of two waits");
    world.work();
    assert_eq!(later(&mut planner), 0, "it is somewhere, and the others go there");
    world.seal(1);
    assert_eq!(later(&mut planner), 1);
}
