//! Tests a store that another log continues, in the cases that the end-to-end simulation does not cover: stores of
//! earlier versions, data loss, and logs that must not continue the store.

use std::assert_matches;
use std::time::Duration;

use chunk_store::{Role, open_consumer};
use host::sim::SimDisk;
use rtrans::{Log, Options, Parameters, Threads, TransId, TypeNo};
use sealer::{Continuation, Continued, Error, Halt, Late, Line, Plan, Reading, Step, continue_store};

use crate::world::{World, plan, records};

fn append(log: &Log, texts: &str) {
    for text in texts.split(' ') {
        log.append(TypeNo(1), text.as_bytes()).unwrap();
    }
}

/// Returns another machine with the same store, a minute later.
fn beside(world: &World, seed: u64) -> World {
    let other = World { memory: world.memory.clone(), ..World::new(seed) };
    other.time.set_wall(world.time.clock().wall() + Duration::from_mins(seed));
    other
}

fn table(world: &World, plan: &Plan, log: &Log) -> String {
    let lines = world.read(plan, Some(log.reader()), 0..u64::MAX);
    let numbers: Vec<(u64, u64)> =
        lines.iter().map(|line| (line.id().unwrap().get(), line.block().unwrap())).collect();
    assert_eq!(numbers, (1..).zip(0..).take(lines.len()).collect::<Vec<_>>(), "ids and blocks have no holes");
    let texts: Vec<String> =
        records(&lines).into_iter().map(|(.., bytes)| String::from_utf8(bytes).unwrap()).collect();
    texts.join(" ")
}

fn go_on(world: &World, plan: &Plan, log: &Log, from: u64, accepts_loss: bool) -> Result<Continued, Error> {
    let mut how = Continuation::default();
    how.from = TransId::new(from);
    how.accepts_loss = accepts_loss;
    continue_store(plan, log.reader(), &world.memory.store(), how)
}

fn is_refused(world: &World, plan: &Plan, log: &Log) -> bool {
    let mut reading =
        Reading::new(&world.memory.store(), Some((plan.clone(), log.reader().clone())), 0..u64::MAX);
    let lines: Result<Vec<Line>, Error> =
        std::iter::from_fn(|| reading.next_within(Duration::ZERO).transpose()).collect();
    matches!(lines, Err(Error::Halted(Halt::LogDiffers { .. })))
}

fn sealed(plan: &Plan) -> (World, Log) {
    let world = World::new(1);
    let log = world.log();
    append(&log, "a b c d");
    world.sealer(plan, &log).seal_all().unwrap();
    (world, log)
}

#[test]
fn only_the_log_that_was_named_continues_the_store() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, old) = sealed(&plan);
    let new = beside(&world, 2);
    let third = beside(&world, 3);
    let log = new.log();
    let stranger = third.log();
    assert_eq!(table(&world, &plan, &log), "a b c d", "an empty log hides nothing");
    append(&log, "x y z");
    append(&stranger, "p");
    assert!(is_refused(&world, &plan, &log));
    assert_matches!(go_on(&world, &plan, &log, 2, false), Err(Error::Plan { .. }), "x would be lost");
    let continued = go_on(&world, &plan, &log, 0, false).unwrap();
    assert_eq!((continued.is_changed, continued.first_in_store.get(), continued.unsealed), (true, 5, 3));
    assert!(!go_on(&world, &plan, &log, 0, false).unwrap().is_changed);
    assert!(is_refused(&world, &plan, &stranger));
    assert_eq!(new.sealer(&plan, &log).seal_all().unwrap().len(), 1);
    assert_eq!(table(&world, &plan, &log), "a b c d x y z");
    assert_eq!(world.memory.notes().len(), 1);

    append(&old, "e");
    assert!(is_refused(&world, &plan, &old));
    go_on(&world, &plan, &old, 0, false).unwrap();
    assert_eq!(table(&world, &plan, &old), "a b c d x y e");
}

#[test]
fn a_store_without_notes_asks_where_the_log_begins() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, _old) = sealed(&plan);
    world.memory.remove_notes();
    let new = beside(&world, 2);
    let log = new.log();
    append(&log, "x y z");
    assert_matches!(go_on(&world, &plan, &log, 0, false), Err(Error::Plan { key, .. }) if key == "from");
    assert!(go_on(&world, &plan, &log, 5, false).is_err());
    go_on(&world, &plan, &log, 1, false).unwrap();
    new.sealer(&plan, &log).seal_all().unwrap();
    assert_eq!(table(&world, &plan, &log), "a b c d x y z");
}

#[test]
fn the_empty_note_of_an_earlier_version_still_identifies_its_log() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, old) = sealed(&plan);
    world.memory.set(&world.memory.notes()[0], "");
    append(&old, "e");
    assert_eq!(table(&world, &plan, &old), "a b c d e");
    let log = beside(&world, 2).log();
    append(&log, "x x x d y");
    assert!(is_refused(&world, &plan, &log));
    let new = beside(&world, 3).log();
    append(&new, "x y");
    go_on(&world, &plan, &new, 0, false).unwrap();
    assert_eq!(table(&world, &plan, &new), "a b c d x y");
}

#[test]
fn a_person_says_whether_a_log_that_looks_alike_has_the_same_records() {
    let plan = plan("[cut]\nrecords = 2");
    for (from, expected) in [(5, "a b c d e"), (1, "a b c d a b c d e")] {
        let (world, _old) = sealed(&plan);
        let twin = beside(&world, 2).log();
        append(&twin, "a b c d e");
        assert_matches!(go_on(&world, &plan, &twin, 0, false), Err(Error::Plan { key, .. }) if key == "from");
        go_on(&world, &plan, &twin, from, false).unwrap();
        assert_eq!(table(&world, &plan, &twin), expected);
    }
}

#[test]
fn the_note_of_a_sealer_that_lost_does_not_let_its_log_in() {
    let plan = plan("[cut]\nrecords = 2");
    let world = World::new(1);
    let other = beside(&World::new(1), 2);
    let logs = [world.log(), other.log()];
    append(&logs[0], "a alive");
    append(&logs[1], "x alive y");
    world.sealer(&plan, &logs[0]).seal_all().unwrap();
    other.sealer(&plan, &logs[1]).seal_all().unwrap();
    let note = &other.memory.notes()[0];
    world.memory.set(note, other.memory.object(note));
    assert!(is_refused(&world, &plan, &logs[1]));
}

#[test]
fn records_that_were_trimmed_by_force_are_given_up_only_on_request() {
    let plan = plan("[cut]\nrecords = 2");
    let (world, log) = sealed(&plan);
    append(&log, "e f g h");
    log.trim_before(TransId::new(7).unwrap()).unwrap();
    let mut sealer = world.sealer(&plan, &log);
    assert_matches!(sealer.step(), Err(Error::Halted(Halt::TrimmedUnsealed { .. })));
    assert_matches!(go_on(&world, &plan, &log, 0, false), Err(Error::Halted(Halt::TrimmedUnsealed { .. })));
    assert_eq!(go_on(&world, &plan, &log, 0, true).unwrap().lost, TransId::new(5).zip(TransId::new(6)));
    assert_matches!(sealer.step(), Ok(Step::Sealed(_)));
    assert_eq!(table(&world, &plan, &log), "a b c d g h");
}

#[test]
fn a_log_that_was_emptied_before_its_first_chunk_is_sealed_from_its_next_record() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 2");
    let log = world.log();
    append(&log, "a b c");
    log.trim_before(log.next_id()).unwrap();
    let mut sealer = world.sealer(&plan, &log);
    assert_eq!(sealer.step().unwrap(), Step::Waiting { records: 0 });
    append(&log, "d e");
    assert_eq!(sealer.seal_all().unwrap()[0].first_transid, 4);
}

#[test]
fn only_records_that_a_relay_has_confirmed_are_sealed() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 2");
    let log = world.log();
    append(&log, "a b c d e f");
    let mut relay = open_consumer(log.reader(), "any-name", Role::Relay).unwrap();
    assert_eq!(world.sealer(&plan, &log).to_end().seal_all().unwrap(), []);
    relay.commit(TransId::new(3).unwrap()).unwrap();
    assert_eq!(world.sealer(&plan, &log).to_end().seal_all().unwrap().last().unwrap().last_transid, 3);
    drop(relay);
    // A later consumer of the same name is no relay.
    log.reader().remove_consumer("any-name").unwrap();
    log.consumer("any-name").unwrap().reset(None).unwrap();
    assert_eq!(world.sealer(&plan, &log).to_end().seal_all().unwrap().last().unwrap().last_transid, 6);
}

#[test]
fn a_log_without_timelines_is_known_by_a_record() {
    let world = World::new(1);
    let plan = plan("[cut]\nrecords = 2");
    let parameters = Some(Parameters::format_1());
    let [old, new] = [1, 2].map(|seed| {
        let options = Options { parameters, threads: Threads::None, ..Options::default() };
        Log::open_on(&SimDisk::new(seed).disk(), &world.time.clock(), options).unwrap()
    });
    append(&old, "a b c");
    world.sealer(&plan, &old).seal_all().unwrap();
    assert!(go_on(&world, &plan, &new, 1, false).is_err(), "nothing tells it from other logs");
    append(&new, "x");
    go_on(&world, &plan, &new, 1, false).unwrap();
    assert_eq!((table(&world, &plan, &new), table(&world, &plan, &old)), ("a b x".into(), "a b c".into()));
    old.truncate_after(TransId::new(1)).unwrap();
    append(&old, "z");
    assert!(is_refused(&world, &plan, &old));
}

#[test]
fn a_log_whose_blocks_are_sealed_already_does_not_continue_in_silence() {
    let stops = plan("numbering = { field = 'n' }");
    let world = World::new(1);
    let old = world.log();
    let new = beside(&world, 2).log();
    append(&old, r#"{"n":1} {"n":2} {"n":3}"#);
    world.sealer(&stops, &old).to_end().seal_all().unwrap();
    append(&new, r#"{"n":2,"again":true} {"n":4}"#);
    assert_matches!(go_on(&world, &stops, &new, 0, false), Err(Error::Plan { key, .. }) if key == "late");
    let rejects = Plan { late: Late::Reject, ..stops.clone() };
    assert_eq!(go_on(&world, &rejects, &new, 0, false).unwrap().first_late, TransId::new(1));
    go_on(&world, &stops, &new, 2, true).unwrap();
    assert_eq!(world.sealer(&stops, &new).to_end().seal_all().unwrap()[0].first_block, 4);
}
