//! Tests the group commit under a scheduler that tries many orders of its steps. The log is the real one, on
//! a simulated disk. There are no real threads and no real time. The schedule of a failure is printed, and
//! can be replayed with `shuttle::replay` within `test_locks::scheduled`.

use std::assert_matches;
use std::time::SystemTime;

use host::sim::{ManualClock, SimDisk, repetitions};
use shuttle::rand::RngCore;

use super::*;
use crate::options::WhenFull;
use crate::parameters::Parameters;
use crate::sync::thread;

/// The number of forced thread switches in the scheduler that looks for rare orders.
const DEPTH: usize = 4;
const TYPE: TypeNo = TypeNo(7);

type Acknowledged = Vec<(TransId, Vec<u8>)>;

/// A log, its disk, and the records that were acknowledged as durable.
#[derive(Clone)]
struct World {
    disk: Arc<SimDisk>,
    log: Arc<Log>,
    acknowledged: Arc<Mutex<Acknowledged>>,
}

fn options() -> Options {
    let parameters = Parameters { max_size_data_file: 4096, ..Parameters::format_2() };
    Options {
        parameters: Some(parameters),
        threads: Threads::None,
        batch_bytes_max: 4096,
        in_flight_bytes_max: 16 << 10,
        ..Options::default()
    }
}

fn open(disk: &SimDisk, options: Options) -> Log {
    let clock = ManualClock::new(SystemTime::UNIX_EPOCH).clock();
    Log::open_on(&disk.disk(), &clock, options).expect("the log opens")
}

impl World {
    fn new(options: Options) -> World {
        // Each schedule gets another seed, which decides what a power cut leaves of unsynced writes.
        let disk = Arc::new(SimDisk::new(shuttle::rand::thread_rng().next_u64()));
        let log = open(&disk, options);
        // This creates the first file.
        let id = log.append(TYPE, b"first").expect("the disk is well");
        let world = World { disk, log: Arc::new(log), acknowledged: Arc::default() };
        world.acknowledge(id, b"first".to_vec());
        world
    }

    /// Runs something in a thread.
    fn spawn(&self, work: impl FnOnce(World) + Send + 'static) -> thread::JoinHandle<()> {
        let world = self.clone();
        thread::spawn(move || work(world))
    }

    /// Starts a producer. Each record is durable when its append returns, unless the disk has failed.
    fn producer(&self, name: u8, count: u8) -> thread::JoinHandle<()> {
        self.spawn(move |world| {
            for number in 0..count {
                let bytes = vec![name, number];
                let appended = world.log.append(TYPE, &bytes);
                let is_known = matches!(appended, Ok(_) | Err(Error::Poisoned(_) | Error::Io(_)));
                assert!(is_known, "producer {name}: {appended:?}");
                let Ok(id) = appended else { return };
                world.acknowledge(id, bytes);
            }
        })
    }

    fn acknowledge(&self, id: TransId, bytes: Vec<u8>) {
        self.acknowledged.lock().expect("no test panics in it").push((id, bytes));
    }

    /// Starts the log's own thread as a thread of the scheduler.
    fn committer(&self) -> thread::JoinHandle<()> {
        let commit = Arc::clone(&self.log.inner.commit);
        thread::spawn(move || commit.serve(std::time::Duration::MAX))
    }

    /// Cuts the power at some moment. Later acknowledgements do not count, because the program is gone.
    fn cutter(&self) -> thread::JoinHandle<Acknowledged> {
        let world = self.clone();
        thread::spawn(move || {
            thread::yield_now();
            let acknowledged = world.acknowledged.lock().expect("no test panics in it");
            world.disk.crash();
            acknowledged.clone()
        })
    }

    /// Cuts the power, opens the log again, and compares it with the acknowledged records. Returns all
    /// records.
    fn assert_kept(&self, acknowledged: &[(TransId, Vec<u8>)]) -> Vec<Vec<u8>> {
        self.disk.crash();
        let log = open(&self.disk, options());
        let records: Vec<_> = log.scan(..).map(|record| record.expect("readable")).collect();
        for (expected, record) in (1..).zip(&records) {
            assert_eq!(record.id.get(), expected, "there is a hole");
        }
        for (id, bytes) in acknowledged {
            let found = log.read(*id).expect("readable").map(|record| record.bytes);
            assert_eq!(found.as_ref(), Some(bytes), "record {id} is lost, or another's");
        }
        records.into_iter().map(|record| record.bytes).collect()
    }

    fn acknowledged(&self) -> Acknowledged {
        self.acknowledged.lock().expect("no test panics in it").clone()
    }
}

fn join<T>(threads: Vec<thread::JoinHandle<T>>) -> Vec<T> {
    threads.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
}

fn explore(scenario: impl Fn() + Copy + Send + Sync + 'static) {
    let schedules = repetitions(200, 1_000);
    test_locks::scheduled(|| {
        shuttle::check_random(scenario, schedules);
        shuttle::check_pct(scenario, schedules, DEPTH);
    });
}

#[test]
fn producers_that_commit_together_are_all_acknowledged_once_and_durably() {
    explore(|| {
        let world = World::new(options());
        join(vec![world.producer(1, 2), world.producer(2, 2), world.producer(3, 2)]);
        let acknowledged = world.acknowledged();
        assert_eq!(acknowledged.len(), 7);
        assert_eq!(world.assert_kept(&acknowledged).len(), 7);
    });
}

#[test]
fn a_power_cut_at_any_moment_takes_nothing_that_was_acknowledged() {
    explore(|| {
        let world = World::new(options());
        let cutter = world.cutter();
        join(vec![world.producer(1, 2), world.producer(2, 2)]);
        let acknowledged = cutter.join().expect("it does not panic");
        world.assert_kept(&acknowledged);
    });
}

#[test]
fn records_of_tickets_are_written_by_the_committer_and_read_at_once() {
    explore(|| {
        let world = World::new(options());
        let committer = world.committer();
        let put = |name: u8| {
            world.spawn(move |world| {
                for number in 0..2 {
                    let bytes = [name, number];
                    let ticket = world.log.append_async(TYPE, &bytes).expect("taken");
                    let id = ticket.id().expect("it has a record");
                    let found = world.log.read(id).expect("readable").expect("there at once");
                    assert_eq!(found.bytes, bytes);
                }
            })
        };
        join(vec![put(1), put(2), world.producer(3, 1)]);
        world.log.sync().expect("the disk is well");
        world.log.inner.close().expect("the disk is well");
        join(vec![committer]);
        assert_eq!(world.assert_kept(&world.acknowledged()).len(), 6);
    });
}

#[test]
fn tickets_end_whoever_waits_for_them_and_whoever_leads() {
    explore(|| {
        let world = World::new(options());
        let committer = world.committer();
        let ticket = Arc::new(world.log.append_async(TYPE, b"ticket").expect("taken"));
        let wait = || {
            let ticket = Arc::clone(&ticket);
            world.spawn(move |world| {
                let appended = ticket.wait().expect("the disk is well");
                assert_eq!(appended.reached, Level::Disk);
                world.acknowledge(ticket.id().expect("it has a record"), b"ticket".to_vec());
            })
        };
        join(vec![wait(), wait(), world.producer(1, 1)]);
        world.log.inner.close().expect("the disk is well");
        join(vec![committer]);
        assert_eq!(world.assert_kept(&world.acknowledged()).len(), 3);
    });
}

#[test]
fn appends_are_acknowledged_or_refused_while_the_log_is_closed() {
    explore(|| {
        let world = World::new(options());
        let committer = world.committer();
        let closer = world.spawn(|world| {
            let ended = world.log.inner.close();
            assert!(ended.is_ok(), "the disk is well: {ended:?}");
        });
        let appender = |name: u8| {
            world.spawn(move |world| match world.log.append(TYPE, &[name]) {
                Ok(id) => world.acknowledge(id, vec![name]),
                Err(error) => assert_matches!(error, Error::Closed, "{error:?}"),
            })
        };
        join(vec![appender(1), appender(2), appender(3), closer, committer]);
        let acknowledged = world.acknowledged();
        assert_eq!(world.assert_kept(&acknowledged).len(), acknowledged.len());
    });
}

#[test]
fn who_waits_for_room_gets_it() {
    explore(|| {
        // Space for two records at a time.
        let options = Options { in_flight_bytes_max: 8192, when_full: WhenFull::Wait, ..options() };
        let world = World::new(options);
        let committer = world.committer();
        let put = |name: u8| {
            world.spawn(move |world| {
                for number in 0..2 {
                    let bytes = [name; 3000];
                    if number == 0 {
                        drop(world.log.append_async(TYPE, &bytes).expect("taken in the end"));
                    } else {
                        world.log.append_at(Level::Os, TYPE, &bytes).expect("taken in the end");
                    }
                }
            })
        };
        join(vec![put(1), put(2), put(3)]);
        world.log.sync().expect("the disk is well");
        world.log.inner.close().expect("the disk is well");
        join(vec![committer]);
        assert_eq!(world.assert_kept(&world.acknowledged()).len(), 7);
    });
}

#[test]
fn what_full_files_lack_is_made_before_the_log_is_closed() {
    explore(|| {
        let world = World::new(options());
        let committer = world.committer();
        // These records need another file. Either the committer or the closing thread writes them, whichever
        // comes first.
        drop(world.log.append_async(TYPE, &[1; 3000]).expect("there is room"));
        drop(world.log.append_async(TYPE, &[2; 3000]).expect("there is room"));
        world.log.inner.close().expect("the disk is well");
        let found = crate::check_on(&world.disk.disk()).expect("the log is read").list;
        assert!(found.is_empty(), "{found:?}");
        join(vec![committer]);
    });
}

#[test]
fn a_rollback_takes_what_is_after_it_and_nothing_that_comes_later() {
    explore(|| {
        let world = World::new(options());
        let kept = world.acknowledged();
        let after = TransId::FIRST;
        let rollback = world.spawn(move |world| {
            world.log.truncate_after(Some(after)).expect("nothing is final");
            let id = world.log.append(TYPE, b"behind").expect("the disk is well");
            world.acknowledge(id, b"behind".to_vec());
        });
        join(vec![rollback, world.producer(1, 2), world.producer(2, 2)]);
        let found = world.assert_kept(&kept);
        assert!(found.iter().any(|bytes| bytes == b"behind"), "what came behind the rollback is lost");
    });
}

#[test]
fn a_follower_that_sleeps_is_woken_by_each_record_and_by_the_end() {
    explore(|| {
        let world = World::new(options());
        // No time passes here, so a follower that is not woken sleeps for ever.
        let mut follow = world.log.follow(TransId::FIRST);
        let follower = thread::spawn(move || {
            let seen: Vec<u64> = follow.by_ref().take(3).map(|record| record.unwrap().id.get()).collect();
            assert_eq!(seen, [1, 2, 3]);
        });
        let mut follow = world.log.follow(TransId::new(4).expect("it is not 0"));
        let to_the_end = thread::spawn(move || {
            assert_matches!([follow.next(), follow.next()], [Some(Err(Error::Closed)), None]);
        });
        let stopped = world.log.follow(TransId::FIRST);
        let stop = stopped.stop_handle();
        let stopped = thread::spawn(move || stopped.count());
        join(vec![world.producer(1, 1), world.producer(2, 1), thread::spawn(move || stop.stop())]);
        join(vec![stopped]);
        join(vec![follower]);
        assert!(world.log.inner.close().is_ok(), "the disk is well");
        join(vec![to_the_end]);
    });
}

#[test]
fn a_sync_that_fails_is_told_to_all_that_wait_and_to_all_that_come() {
    explore(|| {
        let world = World::new(options());
        world.disk.fail_sync_next();
        join(vec![world.producer(1, 2), world.producer(2, 2)]);
        assert_matches!(world.log.append(TYPE, b"later"), Err(Error::Poisoned(_)));
        drop(ownership::lock(&world.disk.disk()).expect("a log that has failed is unlocked"));
        assert_eq!(world.acknowledged().len(), 1, "that sync failed, and nothing may be trusted after it");
        world.assert_kept(&world.acknowledged());
    });
}
