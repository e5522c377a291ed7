//! Tests which logs may continue a store: the sealed one and its copies, but no other log that looks alike.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use rtrans::{Log, TransId, TypeNo, import_from};
use sealer::object_store::ObjectStore;
use sealer::object_store::memory::InMemory;
use sealer::object_store::path::Path;
use sealer::{Error, Halt, LiveStore, Plan, Step};

use crate::world::{World, plan};

fn heartbeats(log: &Log, count: usize) {
    for _ in 0..count {
        log.append(TypeNo(1), b"alive").unwrap();
    }
}

/// Returns a sealed log of ten equal records.
fn sealed(plan: &Plan) -> (World, Log) {
    let world = World::new(1);
    let log = world.log();
    heartbeats(&log, 10);
    world.sealer(plan, &log).seal_all().unwrap();
    (world, log)
}

/// Seals more records from another log into the store of this world.
fn go_on(world: &World, plan: &Plan, log: &dyn Fn(&World) -> Log) -> Result<Step, Error> {
    let other = World { memory: world.memory.clone(), ..World::new(2) };
    other.time.set_wall(world.time.clock().wall() + Duration::from_mins(1));
    let log = log(&other);
    heartbeats(&log, 2);
    other.sealer(plan, &log).step()
}

fn is_refused(step: &Result<Step, Error>) -> bool {
    matches!(step, Err(Error::Halted(Halt::LogDiffers { .. })))
}

#[test]
fn a_log_that_ends_with_an_equal_record_is_another_one() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, _) = sealed(&plan);
    let alike = |other: &World| {
        let log = other.log();
        heartbeats(&log, 10);
        log
    };
    let refused = go_on(&world, &plan, &alike);
    assert!(is_refused(&refused), "{refused:?}");
    // Earlier versions left no notes about the log, so only the bytes of the records can be compared.
    world.memory.remove_notes();
    let accepted = go_on(&world, &plan, &alike);
    assert_matches!(accepted, Ok(Step::Sealed(_)), "{accepted:?}");
}

#[test]
fn a_log_without_its_sealed_records_is_known_all_the_same() {
    let plan = plan("retain = 'unsealed'\n[cut]\nrecords = 2");
    let (world, log) = sealed(&plan);
    assert_eq!(log.first(), None, "all was trimmed");
    heartbeats(&log, 2);
    assert_matches!(world.sealer(&plan, &log).step(), Ok(Step::Sealed(_)));
    let refused = go_on(&world, &plan, &|other| {
        let log = other.log();
        heartbeats(&log, 12);
        log.trim_before(TransId::after(log.last())).unwrap();
        log
    });
    assert!(is_refused(&refused), "{refused:?}");
}

#[test]
fn a_sealer_that_has_trimmed_all_waits_for_the_next_record() {
    let plan = plan("retain = 'unsealed'\n[cut]\nrecords = 2");
    let (world, log) = sealed(&plan);
    let mut sealer = world.sealer(&plan, &log);
    assert_eq!(sealer.step().unwrap(), Step::Waiting { records: 0 });
    let clock = host::Clock::system();
    let began = clock.monotonic();
    sealer.wait().unwrap();
    assert!(
        clock.monotonic().saturating_sub(began) > Duration::from_millis(500),
        "it would ask the store again and again"
    );
}

#[test]
fn an_imported_log_goes_on_with_the_store_of_the_old_one() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, log) = sealed(&plan);
    drop(log);
    // Each opening begins a timeline.
    let log = world.log();
    heartbeats(&log, 4);
    world.sealer(&plan, &log).seal_all().unwrap();
    let imported = |other: &World| {
        let new = other.log();
        import_from(log.reader(), &new).unwrap();
        new
    };
    let step = go_on(&world, &plan, &imported);
    assert_matches!(step, Ok(Step::Sealed(_)), "{step:?}");
    heartbeats(&log, 2);
    let refused = world.sealer(&plan, &log).step();
    assert!(is_refused(&refused), "the copy has gone its own way: {refused:?}");
}

#[test]
fn a_record_that_took_the_place_of_an_equal_one_was_not_sealed() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, log) = sealed(&plan);
    let reader = log.reader().clone();
    // A sealer that only reads the log does not finalize records, so the log can be rolled back.
    let by_reader = || {
        let source = sealer::Source::Reader(reader.clone());
        sealer::Sealer::open_on(plan.clone(), source, &world.memory.store(), &world.time.clock()).unwrap()
    };
    heartbeats(&log, 2);
    assert_matches!(by_reader().step(), Ok(Step::Sealed(_)));
    log.truncate_after(TransId::new(10)).unwrap();
    heartbeats(&log, 4);
    let refused = by_reader().step();
    assert_matches!(refused, Err(Error::Halted(_)), "{refused:?}");
}

#[tokio::test]
async fn a_live_table_changes_with_a_rollback_that_ends_in_an_equal_record() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 9");
    let log = world.log();
    let objects = Arc::new(InMemory::new());
    let nowhere = Path::default();
    let store = world.memory.store();
    let live = LiveStore::new(objects, nowhere, plan, &store, log.reader().clone());
    let mut seen = Vec::new();
    for first in [b"old", b"new"] {
        log.truncate_after(None).unwrap();
        log.append(TypeNo(1), first).unwrap();
        heartbeats(&log, 1);
        let listed: Vec<_> = live.list(None).map_ok(|object| object.location).try_collect().await.unwrap();
        assert_eq!(listed.len(), 1);
        seen.extend(listed);
    }
    assert_ne!(seen[0], seen[1], "the table of the old records is not shown again");
}
