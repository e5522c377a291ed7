//! Tests that readers get a record only when it has reached the durability level that its producer requested.

use std::assert_matches;
use std::thread;

use super::*;

/// A time that only a hanging test reaches.
const LONG: Duration = Duration::from_mins(1);

fn seen(reader: &Reader) -> Vec<u64> {
    reader.scan(..).map(|record| record.unwrap().id.get()).collect()
}

fn beside(sim: &SimDisk) -> Reader {
    Reader::open_on(&sim.disk()).unwrap()
}

/// Calls `look` while an append waits in its sync. Returns whether the append has succeeded.
fn during_sync(sim: &SimDisk, log: &Log, look: impl FnOnce()) -> bool {
    thread::scope(|scope| {
        let held = sim.hold_syncs();
        let append = scope.spawn(|| log.append(TypeNo(1), b"pay"));
        assert!(held.wait_for_one(LONG));
        look();
        drop(held);
        append.join().unwrap().is_ok()
    })
}

#[test]
fn no_reader_gets_a_record_while_its_sync_runs() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 2);
        let early = beside(&sim);
        let mut consumers = [log.consumer("here").unwrap(), early.consumer("beside").unwrap()];
        for consumer in &mut consumers {
            assert_eq!(consumer.next_batch(9).unwrap().len(), 2);
        }
        let mut readers = vec![log.reader().clone(), early];
        assert!(during_sync(&sim, &log, || {
            readers.push(beside(&sim));
            for reader in &readers {
                assert_eq!((seen(reader), reader.next_id()), (vec![1, 2], id(3)));
                assert_eq!(reader.read(id(3)).unwrap(), None);
                assert_eq!(reader.follow(id(3)).next_within(Duration::ZERO).unwrap(), None);
            }
            for consumer in &mut consumers {
                assert_eq!(consumer.next_batch(9).unwrap(), []);
            }
        }));
        for reader in &readers {
            assert_eq!(seen(reader), [1, 2, 3]);
        }
    }
}

#[test]
fn a_record_that_takes_the_id_of_a_rolled_back_one_waits_for_its_sync_too() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 3);
        let reader = beside(&sim);
        log.truncate_after(Some(id(2))).unwrap();
        assert!(during_sync(&sim, &log, || assert_eq!(seen(&reader), [1, 2])));
        assert_eq!(reader.read(id(3)).unwrap().unwrap().bytes, b"pay");
    }
}

#[test]
fn a_record_for_the_system_is_read_without_any_sync() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 1);
        log.append_at(Level::Os, TypeNo(1), b"quick").unwrap();
        sim.fail_sync_next();
        assert_eq!((seen(log.reader()), seen(&beside(&sim))), (vec![1, 2], vec![1, 2]));
        assert!(log.sync().is_err(), "no reader has used up the fault");
    }
}

#[test]
fn a_record_whose_sync_has_failed_is_read_only_after_the_next_start() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 2);
        let early = beside(&sim);
        sim.fail_sync_next();
        log.append(TypeNo(1), b"pay").unwrap_err();
        let here = log.reader().clone();
        assert_eq!([&early, &beside(&sim)].map(seen), [[1, 2]; 2]);
        drop(log);
        assert_eq!([&early, &beside(&sim)].map(seen), [[1, 2]; 2]);
        assert!(here.last() == Some(id(2)) && matches!(here.read(id(3)), Err(Error::Poisoned(_))));
        let log = open_with(&sim.disk(), &options);
        assert_eq!([log.reader(), &early].map(seen), [[1, 2, 3]; 2]);
    }
}

/// Returns a disk on which the writer was killed between the write of record 3 and its sync.
fn killed_in_sync(options: &Options) -> SimDisk {
    let sim = SimDisk::new(1);
    let log = open_with(&sim.disk(), options);
    fill(&log, 2);
    assert!(!during_sync(&sim, &log, || sim.kill()));
    sim
}

#[test]
fn a_reader_makes_the_last_record_of_a_killed_writer_durable_and_then_gets_it() {
    for options in of_both_formats() {
        for has_tail in [true, false] {
            let sim = killed_in_sync(&options);
            if !has_tail {
                sim.disk().remove_file(Path::new("tail")).unwrap();
            }
            assert_eq!(seen(&beside(&sim)), [1, 2, 3]);
            sim.crash_as(0);
            assert_eq!(seen(&beside(&sim)), [1, 2, 3], "though `tail` is out of date");
            assert_eq!(ids(&open_with(&sim.disk(), &options)), [1, 2, 3]);
        }
    }
}

#[test]
fn a_reader_whose_own_sync_fails_says_so_and_never_gets_the_record() {
    for options in of_both_formats() {
        let sim = killed_in_sync(&options);
        sim.fail_sync_next();
        let reader = beside(&sim);
        for _ in 0..2 {
            assert_matches!(reader.read(id(3)), Err(Error::Io(_)));
            assert_eq!(reader.last(), Some(id(2)));
            assert!(reader.read(id(2)).unwrap().is_some());
        }
    }
}

#[test]
fn an_acknowledged_record_is_read_although_the_writer_could_not_write_its_tail() {
    for options in of_both_formats() {
        let [counted, sim] = [1, 1].map(SimDisk::new);
        let logs = [&counted, &sim].map(|sim| open_with(&sim.disk(), &options));
        for log in &logs {
            fill(log, 2);
        }
        let early = beside(&sim);
        // The write of `tail` is the last call of an append.
        let before = counted.calls();
        fill(&logs[0], 1);
        sim.fail_call(sim.calls() + counted.calls() - before, host::sim::Fault::Eio, host::sim::Times::Once);
        fill(&logs[1], 1);
        assert!(sim.trace().last().unwrap().contains("+0 80: "), "{:?}", sim.trace().last());
        assert_eq!([&early, &beside(&sim)].map(seen), [[1, 2, 3]; 2]);
    }
}
