//! Tests a store that has lost objects, or that a race has corrupted: checks report the damage, and no program writes
//! over it.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use chunk_store::{UnfinishedRepair, repair};
use rtrans::{Log, TypeNo};
use sealer::{
    Continuation, Created, Depth, Error, Manifest, ManifestChain, Place, Plan, SealedTables, Store, audit,
    continue_store,
};

use crate::world::{Memory, World, compact, plan, plan_with};

const ALL: u64 = 1 << 30;

fn manifest(sequence: u64) -> String {
    format!("manifests/{sequence:020}.json")
}

fn append(log: &Log, count: usize) {
    for _ in 0..count {
        log.append(TypeNo(1), br#"{"a":1,"b":2,"c":3}"#).unwrap();
    }
}

fn with_columns(names: &[&str]) -> Plan {
    let columns: Vec<String> =
        names.iter().map(|name| format!("{{ name = '{name}', type = 'i64' }}")).collect();
    plan_with(
        "[cut]\nrecords = 2",
        &format!("[[table]]\nfile = 't.parquet'\ncolumns = [{}]", columns.join(",")),
    )
}

fn sealed(plan: &Plan, chunks: usize) -> (World, Log) {
    let world = World::new(1);
    let log = world.log();
    append(&log, 2 * chunks);
    world.sealer(plan, &log).seal_all().unwrap();
    (world, log)
}

fn problems(world: &World, depth: Depth) -> Vec<String> {
    let found = audit(&world.memory.store(), depth, &mut |_, _| {}).unwrap();
    found.problems.into_iter().map(|problem| problem.name).collect()
}

fn damaged<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    match result {
        Err(Error::Damaged { name, .. }) => name,
        other => panic!("no damage was reported: {other:?}"),
    }
}

#[test]
fn a_check_names_every_object_that_is_missing_or_damaged() {
    let (world, _log) = sealed(&plan("[cut]\nrecords = 2"), 20);
    assert_eq!(problems(&world, Depth::Digests), [""; 0]);
    let chunks = ManifestChain::of(&world.memory.store()).next_after(0).unwrap();
    let [gone, flipped] = [0, 19].map(|at| chunks[at].object_name("records.parquet"));
    let mut bytes = world.memory.object(&flipped).to_vec();
    bytes[10] ^= 1;
    world.memory.set(&flipped, bytes);
    // A checkpoint has a copy of the third manifest, and none of the eighteenth.
    for name in [&gone, &manifest(3), &manifest(18)] {
        world.memory.remove(name).unwrap();
    }
    assert_eq!(problems(&world, Depth::Digests), [manifest(3), manifest(18), gone.clone(), flipped]);
    assert_eq!(problems(&world, Depth::Footers), [manifest(3), manifest(18), gone]);
}

#[test]
fn missing_columns_are_never_written_anew() {
    for lost in [&[1][..], &[2], &[1, 2]] {
        let (world, log) = sealed(&with_columns(&["a"]), 2);
        append(&log, 2);
        world.sealer(&with_columns(&["a", "b"]), &log).seal_all().unwrap();
        let name = |number: &u64| format!("manifests/columns-{number}.json");
        for number in lost {
            world.memory.remove(&name(number)).unwrap();
        }
        let names = world.memory.names();
        let first = name(&lost[0]);
        append(&log, 2);
        let store = world.memory.store();
        let next = with_columns(&["a", "c"]);
        assert_eq!(damaged(world.sealer(&next, &log).step()), first);
        assert_eq!(damaged(compact(&next, &store, ALL)), first);
        assert_eq!(damaged(SealedTables::of(&store).look()), first);
        assert_eq!(problems(&world, Depth::Footers), [first]);
        assert_eq!(world.memory.names(), names, "nothing was written");
    }
}

#[test]
fn the_number_of_a_lost_manifest_is_not_given_again_until_a_person_accepts_the_loss() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, log) = sealed(&plan, 4);
    world.memory.remove(&manifest(4)).unwrap();
    let store = world.memory.store();
    assert_eq!(problems(&world, Depth::Footers), [manifest(4)]);
    assert_eq!(damaged(compact(&plan, &store, ALL)), manifest(4));
    let other = Plan { consumer: "other".to_owned(), ..plan.clone() };
    assert_eq!(damaged(world.sealer(&other, &log).step()), manifest(4));
    let mut how = Continuation::default();
    assert_eq!(damaged(continue_store(&plan, log.reader(), &store, how)), manifest(4));
    how.accepts_loss = true;
    assert_eq!(continue_store(&plan, log.reader(), &store, how).unwrap().unsealed, 2);
    assert_eq!(world.sealer(&plan, &log).seal_all().unwrap().len(), 1);
    assert_eq!((world.read(&plan, None, 0..99).len(), problems(&world, Depth::Digests).len()), (8, 0));
}

#[test]
fn a_store_that_a_race_has_ruined_is_repaired_and_other_damage_is_left_alone() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, _log) = sealed(&plan, 3);
    let store = world.memory.store();
    let merged = compact(&plan, &store, ALL).unwrap().remove(0);
    assert_eq!(repair(&store, UnfinishedRepair::Refuse).unwrap(), None);
    // The loser of a race wrote this in earlier versions.
    let loser = Manifest { sequence: 5, previous: Some(merged.digest()), ..merged };
    world.memory.set(&manifest(5), loser.encode());
    assert_eq!(problems(&world, Depth::Footers), [manifest(5)]);
    let aside = repair(&store, UnfinishedRepair::Refuse).unwrap().unwrap();
    assert_eq!(world.memory.object(&aside), loser.encode());
    assert_eq!((world.read(&plan, None, 0..99).len(), problems(&world, Depth::Digests).len()), (6, 0));

    // As after a repair that was killed between its two writes.
    world.memory.set(&manifest(5), loser.encode());
    assert_matches!(repair(&store, UnfinishedRepair::Refuse), Err(Error::Store { .. }));
    assert_eq!(repair(&store, UnfinishedRepair::Finish).unwrap(), Some(aside));

    world.memory.set(&manifest(4), "garbled");
    let names = world.memory.names();
    assert_eq!(damaged(repair(&store, UnfinishedRepair::Finish)), manifest(4));
    assert_eq!(world.memory.names(), names);
}

/// A store in which a sealer adds chunks just before some requests of a compaction.
#[derive(Debug)]
struct Busy {
    world: World,
    log: Log,
    /// The requests, by the beginning of their names, and how many chunks come before each.
    before: (&'static str, usize),
    times: AtomicUsize,
}

impl Busy {
    fn seal_before(&self, name: &str) -> &Memory {
        if name.starts_with(self.before.0) {
            self.times.fetch_add(1, Ordering::Relaxed);
            append(&self.log, 2 * self.before.1);
            self.world.sealer(&plan("[cut]\nrecords = 2"), &self.log).seal_all().unwrap();
        }
        &self.world.memory
    }
}

impl Place for Busy {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.seal_before(name).put(name, bytes)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.seal_before(name).put_new(name, bytes)
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        self.world.memory.get(name, bytes_max)
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        self.world.memory.list(directory, after)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.world.memory.remove(name)
    }
}

#[test]
fn a_compaction_catches_up_with_a_busy_sealer_or_says_that_it_gave_up() {
    let plan = plan("[cut]\nrecords = 2");
    let beside = |before| {
        let (world, log) = sealed(&plan, 3);
        let busy = Arc::new(Busy { world, log, before, times: AtomicUsize::new(0) });
        let compacted = compact(&plan, &Store::of("memory://", Arc::clone(&busy) as Arc<dyn Place>), ALL);
        (compacted, busy.times.load(Ordering::Relaxed))
    };
    assert_eq!(beside(("chunks/", 70)).0.unwrap()[0].sequence, 74);
    let (compacted, races) = beside(("manifests/0", 1));
    assert!(compacted.unwrap_err().to_string().contains("conflicts with other writers"));
    assert_eq!(races, 64);
}

#[test]
fn a_sealer_that_runs_writes_nothing_after_a_manifest_that_is_gone() {
    let plan = plan("retain = 'unsealed'\n[cut]\nrecords = 2");
    let (world, log) = sealed(&plan, 2);
    let mut sealer = world.sealer(&plan, &log);
    sealer.step().unwrap();
    world.memory.remove(&manifest(2)).unwrap();
    append(&log, 2);
    assert_eq!(damaged(sealer.step()), manifest(2));
    assert!(!world.memory.names().contains(&manifest(3)));
    assert_eq!(log.first_id().get(), 5, "the log keeps the new records");
}

#[test]
fn a_manifest_that_is_wrong_about_a_whole_file_is_named_and_a_compaction_mends_it() {
    let changes: [fn(&mut sealer::FileEntry); 3] =
        [|file| file.rows = 0, |file| file.rows = 3, |file| file.sha256 = "0".repeat(64)];
    for change in changes {
        let plan = with_columns(&["a"]);
        let (world, _log) = sealed(&plan, 2);
        let mut newest = world.memory.store().manifest(2).unwrap().unwrap();
        newest.files.values_mut().for_each(change);
        world.memory.set(&manifest(2), newest.encode());
        assert_eq!(problems(&world, Depth::Digests), [manifest(2)]);
        assert_eq!(compact(&plan, &world.memory.store(), ALL).unwrap()[0].files["t.parquet"].rows, 4);
        assert_eq!(problems(&world, Depth::Digests), [""; 0]);
    }
}

#[test]
fn a_damaged_footer_is_never_blamed_on_another_object() {
    let (world, _log) = sealed(&with_columns(&["a"]), 1);
    let name = world.memory.store().manifest(1).unwrap().unwrap().object_name("t.parquet");
    let whole = world.memory.object(&name).to_vec();
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 2;
        world.memory.set(&name, flipped);
        assert_eq!(problems(&world, Depth::Digests), [name.as_str()], "byte {at}");
    }
}
