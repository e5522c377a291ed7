//! Tests a disk that stays full: which calls still work in the reserved space, for how long, and how a trim
//! helps.

use std::path::Path;

use host::Clock;
use host::sim::{Fault, SimDisk, Times};
use rtrans::{Consumer, Error, Level, Log, Options, Parameters, Reader, TransId, TypeNo};

use crate::proof::kit::{id, small, small_1};

fn open(sim: &SimDisk, options: &Options) -> Log {
    Log::open_on(&sim.disk(), &Clock::system(), options.clone()).unwrap()
}

/// Returns small options with data files of this length.
fn with_files_of(bytes: u64) -> Options {
    let parameters = Parameters { max_size_data_file: bytes, ..small(0).parameters.unwrap() };
    Options { parameters: Some(parameters), ..small(0) }
}

/// Fills the disk completely, and appends records of this length until one fails. Returns the last record.
fn fill_up(sim: &SimDisk, log: &Log, bytes: usize) -> u64 {
    sim.capacity(0);
    loop {
        match log.append(TypeNo(1), &vec![7; bytes]) {
            Ok(_) => {}
            Err(Error::DiskFull(_)) => break,
            Err(other) => panic!("a full disk is told as {other}"),
        }
    }
    assert!(log.failure().is_none(), "a full disk poisons nothing");
    log.last().unwrap().get()
}

/// Commits positions until the disk has no space for them either. Returns how many were committed.
fn commit_all(consumer: &mut Consumer, last: u64, most: u64) -> u64 {
    for number in 0..most {
        match consumer.reset(Some(id(1 + number % last))) {
            Ok(()) => {}
            Err(Error::DiskFull(_)) => return number,
            Err(other) => panic!("a full disk is told as {other}"),
        }
    }
    most
}

/// Checks the records and the position in a log.
fn expect(log: &Log, first: u64, last: u64, position: u64) {
    let found = log.scan(..).map(|record| record.unwrap().id.get());
    assert!(found.eq(first..=last), "records {first} to {last} are there");
    assert_eq!(log.consumers().unwrap()[0].position, TransId::new(position));
}

/// Appends this many records and fills the disk. Commits positions until there is no more space, trims the
/// log, and continues in the space that the trim has freed.
fn go_on_after_a_trim(options: &Options, count: u64, bytes: usize, commits_min: u64) {
    let sim = SimDisk::new(count + 1);
    let log = open(&sim, options);
    let mut consumer = log.consumer("one").unwrap();
    for _ in 0..count {
        log.append_at(Level::Os, TypeNo(1), &vec![1; bytes]).unwrap();
    }
    consumer.commit(id(1)).unwrap();
    let mut last = fill_up(&sim, &log, bytes);
    let committed = commit_all(&mut consumer, last, 3000);
    assert!(committed >= commits_min, "behind {count} records, {committed} positions find room");
    let mut position = 1 + (committed - 1) % last;
    // A trim always finds space, however many positions were committed, and the freed space is used at once.
    let trimmed = log.trim_before(id(last)).unwrap_or_else(|error| panic!("behind {count} records: {error}"));
    let first = trimmed.first.unwrap().get();
    expect(&log, first, last, position);
    last = log.append(TypeNo(2), &vec![8; bytes]).unwrap().get();
    position = last;
    consumer.commit(id(position)).unwrap();
    expect(&log, first, last, position);
    sim.crash();
    drop((consumer, log));
    let log = open(&sim, options);
    assert!(log.recovery().damaged.is_empty(), "{}", log.recovery());
    expect(&log, first, last, position);
}

#[test]
fn a_full_disk_takes_positions_for_long_and_then_still_the_trim_that_makes_room_at_every_place_of_a_file() {
    for count in 30..80 {
        go_on_after_a_trim(&with_files_of(4096), count, 150, 1);
        go_on_after_a_trim(&with_files_of(64 << 10), count * 20, 150, 30);
    }
    for bytes in (100..4000).step_by(397) {
        go_on_after_a_trim(&with_files_of(2 << 20), 40_000_000 / 8 / bytes as u64, bytes, 600);
    }
}

#[test]
fn a_full_disk_takes_positions_and_trims_of_format_1_without_end() {
    for count in 10..30 {
        let sim = SimDisk::new(count);
        let log = open(&sim, &small_1(0));
        let mut consumer = log.consumer("one").unwrap();
        for _ in 0..count {
            log.append_at(Level::Os, TypeNo(1), &[1; 150]).unwrap();
        }
        consumer.commit(id(1)).unwrap();
        let last = fill_up(&sim, &log, 150);
        assert_eq!(commit_all(&mut consumer, last, 1000), 1000);
        let trimmed = log.trim_before(id(last)).unwrap();
        expect(&log, trimmed.first.unwrap().get(), last, 1 + 999 % last);
    }
}

#[test]
fn a_rollback_without_room_says_so_and_changes_nothing_and_finds_the_room_that_a_trim_makes() {
    for count in 30..80 {
        let sim = SimDisk::new(count);
        let log = open(&sim, &small(0));
        let mut consumer = log.consumer("one").unwrap();
        for _ in 0..count {
            log.append_at(Level::Os, TypeNo(1), &[1; 150]).unwrap();
        }
        let last = fill_up(&sim, &log, 150);
        consumer.commit(id(last)).unwrap();
        let mut follow = log.follow(id(last + 1));
        // A rollback starts a new file, and there is no space for one.
        let error = log.truncate_after(TransId::new(last - 3)).unwrap_err();
        assert!(matches!(error, Error::DiskFull(_)) && error.is_transient(), "{error}");
        assert!(log.failure().is_none() && follow.next_within(std::time::Duration::ZERO).unwrap().is_none());
        expect(&log, 1, last, last);
        log.trim_before(id(last - 4)).unwrap();
        log.truncate_after(TransId::new(last - 3)).unwrap();
        expect(&log, last - 4, last - 3, last - 3);
        assert_eq!(log.append(TypeNo(2), b"again").unwrap(), id(last - 2));
        sim.crash();
        drop((follow, consumer, log));
        expect(&open(&sim, &small(0)), last - 4, last - 2, last - 3);
    }
}

#[test]
fn a_rollback_of_format_1_needs_no_room() {
    for count in 10..40 {
        let sim = SimDisk::new(count);
        let log = open(&sim, &small_1(0));
        let mut consumer = log.consumer("one").unwrap();
        for _ in 0..count {
            log.append_at(Level::Os, TypeNo(1), &[1; 150]).unwrap();
        }
        consumer.commit(id(count)).unwrap();
        let last = fill_up(&sim, &log, 150);
        log.truncate_after(TransId::new(last - 7)).unwrap();
        expect(&log, 1, last - 7, (last - 7).min(count));
        sim.crash();
        drop((consumer, log));
        expect(&open(&sim, &small_1(0)), 1, last - 7, (last - 7).min(count));
    }
}

#[test]
fn a_consumer_that_was_clamped_on_a_full_disk_stays_clamped_after_appends_and_a_crash() {
    for options in [small(0), small_1(0)] {
        // The log has two records, and the consumer's file comes from a later state of it.
        let restored = SimDisk::new(1);
        let log = open(&restored, &options);
        let append =
            |log: &Log, count| (0..count).try_for_each(|_| log.append(TypeNo(1), b"record").map(drop));
        append(&log, 2).unwrap();
        log.close().unwrap();
        let later = restored.fork();
        append(&open(&later, &options), 2).unwrap();
        Reader::open_on(&later.disk()).unwrap().consumer("one").unwrap().commit(id(4)).unwrap();
        let path = Path::new("transid/one");
        let position = later.disk().open_file(path).unwrap().read_all(u64::MAX).unwrap();
        restored.disk().ensure_dir(Path::new("transid")).unwrap();
        restored.disk().publish_file(path, &position).unwrap();

        let counted = restored.fork();
        let before = counted.calls();
        let _log = open(&counted, &options);
        for call in 1..=counted.calls() - before {
            let sim = restored.fork();
            sim.fail_call(sim.calls() + call, Fault::Enospc, Times::Once);
            let Ok(log) = Log::open_on(&sim.disk(), &Clock::system(), options.clone()) else { continue };
            append(&log, 3).unwrap();
            sim.crash();
            drop(log);

            let position = open(&sim, &options).consumer("one").unwrap().position();
            assert_eq!(position, Some(id(2)), "call {call}, {:?}", options.parameters);
        }
    }
}
