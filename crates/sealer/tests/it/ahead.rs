//! Tests that a sealer with a backlog builds the next chunk while it publishes one, and that this changes no chunk.

use std::assert_matches;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use rtrans::{Log, TransId, TypeNo};
use sealer::{Error, Plan, Scratch, Sealer, Source, Step, WorkGuard};

use crate::world::{Memory, World, plan_with};

/// Sends the name of each job that has ended.
#[derive(Debug)]
struct Jobs(SyncSender<String>);

impl WorkGuard for Jobs {
    fn admit(&self, _: &str) -> Result<bool, Error> {
        // Only a heavy job tells of its end.
        Ok(true)
    }

    fn note_heavy(&self, _: &str) {}

    fn note_end(&self, job: &str) {
        drop(self.0.send(job.to_owned()));
    }
}

fn plan(records: u64) -> Plan {
    plan_with(
        &format!("[cut]\nrecords = {records}"),
        "[[table]]\nfile = 'records.parquet'\ncolumns = 'auto'\n",
    )
}

/// Each record adds a column, so that no two chunks begin with the same shape.
fn append(log: &Log, names: &str) {
    for name in names.chars() {
        log.append(TypeNo(0), format!(r#"{{"{name}":"{}"}}"#, "x".repeat(2 << 20)).as_bytes()).unwrap();
    }
}

/// Returns a sealer that has sealed one chunk and made the second, and the jobs that end from now on.
fn one_ahead(world: &World, log: &Log) -> (Sealer, Receiver<String>) {
    let (sender, jobs) = sync_channel(16);
    let source = Source::Reader(log.reader().clone());
    let scratch = Scratch::default().guarded_by(Arc::new(Jobs(sender)));
    let sealer = Sealer::open_on(plan(2), source, &world.memory.store(), &world.time.clock()).unwrap();
    let mut sealer = sealer.trusting_store().with_scratch(&scratch);
    assert_matches!(sealer.step(), Ok(Step::Sealed(_)));
    assert_eq!([(); 2].map(|()| jobs.recv_timeout(Duration::from_mins(1)).unwrap()), ["seal-1", "seal-3"]);
    (sealer, jobs)
}

/// Returns the objects that the sealer of a writer makes, which never works ahead. It begins with a chunk of each of these lengths.
fn one_by_one(names: &str, first: &[u64]) -> Vec<String> {
    let world = World::new(1);
    let log = world.log();
    append(&log, names);
    for records in first {
        world.sealer(&plan(*records), &log).step().unwrap();
    }
    world.sealer(&plan(2), &log).seal_all().unwrap();
    chunks_of(&world.memory)
}

/// The name of a chunk has the digest of its files.
fn chunks_of(memory: &Memory) -> Vec<String> {
    memory.names().into_iter().filter(|name| name.starts_with("chunks/")).collect()
}

#[test]
fn each_chunk_is_made_once_and_is_the_same_as_without() {
    let world = World::new(1);
    let log = world.log();
    append(&log, "abcdefg");
    let (mut sealer, jobs) = one_ahead(&world, &log);
    assert_eq!(sealer.seal_all().unwrap().len(), 2);
    assert_eq!(jobs.try_iter().collect::<Vec<_>>(), ["seal-5"]);
    assert_eq!(chunks_of(&world.memory), one_by_one("abcdefg", &[]));
}

#[test]
fn a_chunk_whose_records_were_rolled_back_is_made_again() {
    let world = World::new(1);
    let log = world.log();
    append(&log, "abcd");
    let (mut sealer, _) = one_ahead(&world, &log);
    log.truncate_after(TransId::new(2)).unwrap();
    append(&log, "yd");
    assert_eq!(sealer.seal_all().unwrap().len(), 1);
    assert_eq!(chunks_of(&world.memory), one_by_one("abyd", &[]));
}

#[test]
fn a_chunk_is_made_again_if_another_sealer_has_moved_its_beginning() {
    let world = World::new(1);
    let other = World::new(1);
    let log = world.log();
    let copy = other.log();
    append(&log, "abcd");
    append(&copy, "abc");
    let (sealer, _) = one_ahead(&world, &log);
    let rival = Sealer::open_on(plan(1), Source::Writer(copy), &world.memory.store(), &other.time.clock());
    assert_matches!(rival.unwrap().step(), Ok(Step::Sealed(_)));
    // The chunk that it has made ends with the same record as the one that is due now.
    assert_eq!(sealer.to_end().seal_all().unwrap().len(), 1);
    assert_eq!(chunks_of(&world.memory), one_by_one("abcd", &[2, 1, 1]));
}
