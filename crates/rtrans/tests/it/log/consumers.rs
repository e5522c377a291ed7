//! Tests consumers of other processes next to a writer that stays open, with rollbacks, trims and restored
//! backups.

use std::assert_matches;

use host::sim::SimDisk;
use host::{Clock, Disk};
use rtrans::{
    Consumer, Consumers, Error, Log, Options, Parameters, Reader, Retention, Threads, TransId, TypeNo,
};

use crate::log::id;

/// Runs a test with each format.
fn in_both(test: impl Fn(&dyn Fn(&Disk) -> Log)) {
    for parameters in [Parameters::format_1(), Parameters::format_2()] {
        let options = Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() };
        test(&|disk| Log::open_on(disk, &Clock::system(), options.clone()).expect("the log opens"));
    }
}

fn append(log: &Log, word: &str, ids: std::ops::RangeInclusive<u64>) {
    for number in ids {
        let appended = log.append(TypeNo(1), format!("{word}{number}").as_bytes());
        assert_eq!(appended.expect("there is room"), id(number));
    }
}

/// Returns a consumer as another process has it.
fn consumer(disk: &Disk) -> Consumer {
    Reader::open_on(disk).and_then(|reader| reader.consumer("backend")).expect("the name is free")
}

/// Takes all records, and returns them with the reported errors.
fn take(consumer: &mut Consumer) -> (Vec<String>, Vec<String>) {
    let mut records = Vec::new();
    let mut told = Vec::new();
    loop {
        match consumer.next_batch(7) {
            Ok(batch) if batch.is_empty() => return (records, told),
            Ok(batch) => {
                let words = batch.iter().map(|record| String::from_utf8_lossy(&record.bytes).into_owned());
                records.extend(words);
            }
            Err(error) => told.push(error.to_string()),
        }
    }
}

fn words(word: &str, ids: std::ops::RangeInclusive<u64>) -> Vec<String> {
    ids.map(|number| format!("{word}{number}")).collect()
}

#[test]
fn a_rollback_by_a_writer_that_stays_open_reaches_a_consumer_that_was_away() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "old", 1..=100);
        let mut first = consumer(&disk);
        assert_eq!(take(&mut first).0.len(), 100);
        first.commit(id(100)).unwrap();
        drop(first);
        log.truncate_after(Some(id(50))).unwrap();
        append(&log, "new", 51..=150);
        assert_eq!(log.consumers().unwrap()[0].position, Some(id(50)));
        let mut again = consumer(&disk);
        assert_eq!((again.position(), again.set_back_from()), (Some(id(50)), Some(id(100))));
        assert_eq!(take(&mut again), (words("new", 51..=150), vec![]));
    });
}

#[test]
fn a_commit_of_what_was_rolled_back_counts_up_to_the_rollback() {
    in_both(|open| {
        for is_beside in [false, true] {
            let disk = SimDisk::new(1).disk();
            let log = open(&disk);
            let reader = Reader::open_on(&disk).unwrap();
            let consumer = || if is_beside { reader.consumer("c") } else { log.consumer("c") }.unwrap();
            append(&log, "old", 1..=10);
            let mut slow = consumer();
            let batch = slow.next_batch(100).unwrap();
            log.truncate_after(Some(id(5))).unwrap();
            append(&log, "new", 6..=12);
            for record in &batch {
                slow.commit(record.id).unwrap();
                assert!(log.consumers().unwrap()[0].position <= Some(id(5)), "beside: {is_beside}");
            }
            drop(slow);
            let mut again = consumer();
            assert_eq!(take(&mut again).0, words("new", 6..=12), "beside: {is_beside}");
            again.commit(id(12)).unwrap();
            drop(again);
            assert_eq!(consumer().position(), Some(id(12)), "what was read since counts");
        }
    });
}

#[test]
fn no_commit_is_lost_however_often_the_log_was_rolled_back() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "old", 1..=10);
        let mut consumer = consumer(&disk);
        assert_eq!(take(&mut consumer).0.len(), 10);
        consumer.commit(id(10)).unwrap();
        for round in 1..=3u64 {
            log.truncate_after(Some(id(5))).unwrap();
            append(&log, &format!("round{round}-"), 6..=6);
            let (records, told) = take(&mut consumer);
            assert_eq!((records, told.len()), (words(&format!("round{round}-"), 6..=6), 1));
            consumer.commit(id(6)).unwrap();
            let status = &log.consumers().unwrap()[0];
            assert_eq!((status.position, status.lag), (Some(id(6)), 0), "round {round}");
        }
        drop((consumer, log));
        let log = open(&disk);
        assert_eq!(log.consumers().unwrap()[0].position, Some(id(6)));
    });
}

#[test]
fn a_consumer_ahead_of_a_restored_log_goes_on_at_its_end() {
    in_both(|open| {
        for is_first in [true, false] {
            let full = SimDisk::new(1).disk();
            let restored = SimDisk::new(2).disk();
            let log = open(&full);
            append(&log, "old", 1..=100);
            consumer(&full).commit(id(100)).unwrap();
            let log = open(&restored);
            append(&log, "old", 1..=50);
            log.close().unwrap();
            // The directory of positions is newer than the backup.
            let path = std::path::Path::new("transid/backend");
            let position = full.open_file(path).unwrap();
            let mut bytes = vec![0; usize::try_from(position.len().unwrap()).unwrap()];
            position.read_exact_at(&mut bytes, 0).unwrap();
            restored.create_file(path).unwrap().write_all_at(&bytes, 0).unwrap();

            let early = is_first.then(|| consumer(&restored));
            let log = open(&restored);
            append(&log, "new", 51..=150);
            let mut consumer = early.unwrap_or_else(|| consumer(&restored));
            assert_eq!((consumer.position(), consumer.set_back_from()), (Some(id(50)), Some(id(100))));
            assert_eq!(take(&mut consumer), (words("new", 51..=150), vec![]));
            consumer.commit(id(150)).unwrap();
            assert_eq!(log.consumers().unwrap()[0].lag, 0);
        }
    });
}

#[test]
fn retention_sees_the_consumers_that_there_are_now() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "r", 1..=100);
        consumer(&disk).commit(id(5)).unwrap();
        assert_eq!(log.who_blocks(id(91)).unwrap()[0].records, 85, "one that came after the writer");
        let policy =
            Retention { records_max: Some(10), consumers: Consumers::Protect, ..Retention::default() };
        log.retain(&policy).unwrap();
        assert!(log.first() <= Some(id(6)));
        consumer(&disk).commit(id(100)).unwrap();
        assert_eq!(log.who_blocks(id(91)).unwrap(), [], "one that has gone on");
        log.retain(&policy).unwrap();
        assert!(log.first() == Some(id(91)) || log.parameters().format_version == 1);
    });
}

#[test]
fn a_consumer_that_is_removed_holds_nothing_back_and_may_come_again() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "r", 1..=10);
        let reader = Reader::open_on(&disk).unwrap();
        assert!(!reader.remove_consumer("backend").unwrap());
        log.consumer("backend").unwrap().commit(id(5)).unwrap();
        let held = log.consumer("backend").unwrap();
        assert_matches!(reader.remove_consumer("backend"), Err(Error::Locked { .. }));
        drop(held);
        assert!(reader.remove_consumer("backend").unwrap());
        assert_eq!((log.consumers().unwrap(), reader.consumers().unwrap()), (vec![], vec![]));
        drop(log);
        let log = open(&disk);
        assert_eq!(log.consumers().unwrap(), []);
        for is_beside in [false, true] {
            let mut again =
                if is_beside { reader.consumer("backend") } else { log.consumer("backend") }.unwrap();
            assert_eq!((again.position(), again.set_back_from()), (None, None));
            assert_eq!(again.next_batch(100).unwrap().len(), 10);
            again.commit(id(3)).unwrap();
            drop(again);
            assert_eq!(log.consumers().unwrap()[0].position, Some(id(3)));
            assert!(reader.remove_consumer("backend").unwrap());
        }
    });
}

#[test]
fn records_that_were_trimmed_do_not_wait_for_a_consumer() {
    let disk = SimDisk::new(1).disk();
    let log = crate::log::open(&disk);
    append(&log, "r", 1..=100);
    log.consumer("slow").unwrap().commit(id(5)).unwrap();
    log.trim_before(id(91)).unwrap();
    assert_eq!(log.consumers().unwrap()[0].lag, 10);
}

#[test]
fn a_batch_of_large_records_is_bounded_by_their_bytes() {
    let disk = SimDisk::new(1).disk();
    let log = crate::log::open(&disk);
    for _ in 0..20 {
        log.append(TypeNo(1), &vec![7; 3 << 20]).unwrap();
    }
    let mut consumer = log.consumer("backend").unwrap();
    let mut seen = 0;
    while let batch = consumer.next_batch(1000).unwrap()
        && !batch.is_empty()
    {
        assert!(batch.len() <= 3, "{} records at once", batch.len());
        seen += batch.len();
    }
    assert_eq!(seen, 20);
}

#[test]
fn a_start_costs_as_many_syncs_beside_hundreds_of_consumers_as_beside_one() {
    in_both(|open| {
        let syncs = |consumers: u64| {
            let sim = SimDisk::new(1);
            let disk = sim.disk();
            let log = open(&disk);
            append(&log, "r", 1..=10);
            let reader = Reader::open_on(&disk).unwrap();
            for number in 0..consumers {
                reader.consumer(&format!("c{number}")).unwrap().commit(id(1 + number % 10)).unwrap();
            }
            drop(log);
            let before = sim.calls();
            let log = open(&disk);
            let calls = usize::try_from(sim.calls() - before).unwrap();
            let trace = sim.trace();
            let syncs = trace[trace.len() - calls..].iter().filter(|line| line.contains("sync")).count();
            assert_eq!(log.consumers().unwrap().len() as u64, consumers);
            syncs
        };
        assert_eq!(syncs(300), syncs(1));
    });
}

#[test]
fn a_position_of_a_program_that_knew_no_timelines_counts() {
    let disk = SimDisk::new(1).disk();
    let log = crate::log::open(&disk);
    append(&log, "r", 1..=10);
    consumer(&disk).commit(TransId::new(7).unwrap()).unwrap();
    drop(log);
    let log = crate::log::open(&disk);
    assert_eq!(log.consumer("backend").unwrap().position(), Some(id(7)));
}

#[test]
fn retention_by_size_counts_the_bytes_that_large_records_take() {
    let disk = SimDisk::new(1).disk();
    let log = crate::log::open_small(&disk);
    for _ in 0..20 {
        log.append(TypeNo(1), &[7; 10_000]).unwrap();
    }
    log.retain(&Retention { bytes_max: Some(2 * 12_288 + 1), ..Retention::default() }).unwrap();
    assert_eq!(log.first(), Some(id(19)));
}

/// The sealer does this, and so do programs that read by id.
#[test]
fn what_was_read_elsewhere_counts_on_the_present_timeline() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "old", 1..=10);
        let mut beside = consumer(&disk);
        let mut here = log.consumer("here").unwrap();
        log.truncate_after(Some(id(5))).unwrap();
        append(&log, "new", 6..=12);
        for consumer in [&mut beside, &mut here] {
            consumer.commit(id(11)).unwrap();
            assert_eq!(consumer.position(), Some(id(11)));
        }
        assert!(log.consumers().unwrap().iter().all(|status| status.position == Some(id(11))));
    });
}

#[test]
fn what_was_read_elsewhere_counts_also_after_two_rollbacks_of_which_one_took_nothing_that_was_read() {
    in_both(|open| {
        let disk = SimDisk::new(1).disk();
        let log = open(&disk);
        append(&log, "old", 1..=10);
        let mut consumer = consumer(&disk);
        assert_eq!(take(&mut consumer).0.len(), 10);
        for word in ["new", "newer"] {
            log.truncate_after(None).unwrap();
            take(&mut consumer);
            append(&log, word, 1..=5);
        }
        consumer.commit(id(3)).unwrap();
        assert_eq!(log.consumers().unwrap()[0].position, Some(id(3)));
    });
}
