//! Tests logs that begin after record 1, and those that a trim has emptied.

use std::assert_matches;

use super::*;

/// Returns a log with the records from `first` to 20.
fn trimmed(disk: &Disk, options: &Options, first: u64) -> Log {
    let log = open_with(disk, options);
    fill(&log, 20);
    log.trim_before(id(first)).unwrap();
    log
}

fn next_of(reader: &Reader, name: &str) -> Result<Option<u64>, Error> {
    Ok(reader.consumer(name)?.next_batch(1)?.first().map(|record| record.id.get()))
}

#[test]
fn an_emptied_log_has_a_first_and_a_next_id_in_every_process_and_after_a_crash() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = trimmed(&sim.disk(), &options, 21);
        let ends = |reader: &Reader| (reader.last(), reader.first(), reader.first_id(), reader.next_id());
        let expected = (None, None, id(21), id(21));
        assert_eq!(ends(log.reader()), expected);
        assert_eq!(ends(&Reader::open_on(&sim.disk()).unwrap()), expected);
        assert_eq!(log.sync().unwrap(), Some(id(20)));
        log.truncate_after(None).unwrap();
        sim.crash();
        assert_eq!(ends(&Reader::open_on(&sim.disk()).unwrap()), expected);
        assert_eq!(rtrans::check_on(&sim.disk()).unwrap().list, []);
        assert_eq!(ends(open_with(&sim.disk(), &options).reader()), expected);
    }
}

#[test]
fn an_append_after_the_last_record_works_on_an_emptied_log() {
    for options in of_both_formats() {
        for is_reopened in [false, true] {
            let sim = SimDisk::new(1);
            let mut log = trimmed(&sim.disk(), &options, 21);
            if is_reopened {
                drop(log);
                log = open_with(&sim.disk(), &options);
            }
            assert_matches!(log.append_if(Some(id(19)), TypeNo(1), b""), Err(Error::Conflict { .. }));
            assert_eq!(log.append_if(log.last(), TypeNo(1), b"").unwrap(), id(21));
            assert_matches!(log.append_if(None, TypeNo(1), b""), Err(Error::Conflict { .. }));
        }
        let log = trimmed(&SimDisk::new(1).disk(), &options, 21);
        assert_eq!(log.append_if(log.next_id().previous(), TypeNo(1), b"").unwrap(), id(21));
    }
}

#[test]
fn the_backup_of_an_emptied_log_continues_its_ids_and_its_consumers() {
    for options in of_both_formats() {
        let dir = tempfile::tempdir().unwrap();
        let log = trimmed(&SimDisk::new(1).disk(), &options, 21);
        log.consumer("new").unwrap().reset(None).unwrap();
        // The simulated disk has no path, so the copy goes to the real one.
        assert_eq!(log.backup(dir.path()).unwrap().findings.list, []);
        let copy = Log::open(dir.path(), options).unwrap();
        assert!(copy.recovery().is_clean(), "{}", copy.recovery());
        assert_eq!((copy.first_id(), copy.append(TypeNo(1), b"").unwrap()), (id(21), id(21)));
        assert_eq!(next_of(copy.reader(), "new").unwrap(), Some(21));
    }
}

#[test]
fn an_import_into_an_emptied_log_continues_its_ids() {
    for options in of_both_formats() {
        let from = trimmed(&SimDisk::new(1).disk(), &options, 11);
        let to = trimmed(&SimDisk::new(2).disk(), &options, 21);
        assert_eq!(rtrans::import_from(from.reader(), &to).unwrap().ids, Some((id(21), id(30))));
    }
}

#[test]
fn a_consumer_blocks_only_records_that_exist() {
    for options in of_both_formats() {
        let log = trimmed(&SimDisk::new(1).disk(), &options, 11);
        log.consumer("new").unwrap().reset(None).unwrap();
        let blocked = |first| log.who_blocks(id(first)).unwrap().first().map(|blocker| blocker.records);
        assert_eq!([11, 15, 99].map(blocked), [None, Some(4), Some(10)]);
        assert_eq!(log.consumers().unwrap()[0].lag, 10);
        assert_eq!(
            log.retain(&Retention { records_max: Some(0), ..Retention::default() }).unwrap().records,
            0
        );
    }
}

#[test]
fn a_new_consumer_begins_at_the_first_record_that_is_left_also_after_a_restart() {
    for options in of_both_formats() {
        for (first, expected) in [(11, Some(11)), (21, None)] {
            let sim = SimDisk::new(1);
            let log = trimmed(&sim.disk(), &options, first);
            let beside = Reader::open_on(&sim.disk()).unwrap();
            log.consumer("reset").unwrap().reset(None).unwrap();
            for _ in 0..2 {
                assert_eq!(next_of(log.reader(), "here").unwrap(), expected);
                assert_eq!(next_of(&beside, "beside").unwrap(), expected);
            }
            sim.crash();
            let log = open_with(&sim.disk(), &options);
            for name in ["here", "beside", "reset"] {
                assert_eq!(log.consumer(name).unwrap().position(), None);
                assert_eq!(next_of(log.reader(), name).unwrap(), expected, "{name}");
            }
        }
    }
}

#[test]
fn a_trim_before_the_first_read_of_a_new_consumer_takes_nothing_from_it() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = trimmed(&sim.disk(), &options, 1);
        let beside = Reader::open_on(&sim.disk()).unwrap();
        let consumers = [log.reader().consumer("here").unwrap(), beside.consumer("beside").unwrap()];
        log.trim_before(id(11)).unwrap();
        for mut consumer in consumers {
            assert_eq!(consumer.next_batch(1).unwrap()[0].id, id(11));
        }
        assert_eq!(next_of(&beside, "beside").unwrap(), Some(11));
    }
}

#[test]
fn a_consumer_without_a_commit_learns_of_a_forced_trim_until_it_is_reset() {
    for options in of_both_formats() {
        for first in [1, 11] {
            let log = trimmed(&SimDisk::new(1).disk(), &options, first);
            log.consumer("slow").unwrap().reset(None).unwrap();
            fill(&log, 5);
            log.trim_before(id(21)).unwrap();
            assert_matches!(next_of(log.reader(), "slow"), Err(Error::Trimmed { first }) if first == id(21));
            log.consumer("slow").unwrap().reset(None).unwrap();
            assert_eq!(next_of(log.reader(), "slow").unwrap(), Some(21));
        }
    }
}
