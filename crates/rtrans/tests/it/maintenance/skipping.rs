//! Tests that skipped ids are neither corrupt nor counted, and that no gap outlives a rollback.

use std::path::Path;
use std::time::Duration;

use host::Clock;
use host::sim::SimDisk;
use rtrans::{
    Consumers, Error, Log, Options, Parameters, Reader, Retention, Threads, TransId, TypeNo, check, check_on,
    import_from,
};

fn id(number: u64) -> TransId {
    TransId::new(number).unwrap()
}

fn open(sim: &SimDisk) -> Log {
    let parameters = Some(Parameters { max_size_data_file: 4096, ..Parameters::format_2() });
    let options = Options { parameters, threads: Threads::None, ..Options::default() };
    Log::open_on(&sim.disk(), &Clock::system(), options).unwrap()
}

fn append(log: &Log, count: usize) -> Vec<u64> {
    (0..count).map(|_| log.append(TypeNo(1), &[7; 300]).unwrap().get()).collect()
}

fn skip_to(log: &Log, next: u64) {
    log.skip_to(id(next), log.new_timeline().unwrap()).unwrap();
}

/// Returns a log with the records 1, 2, 3 and 1000.
fn with_skip(sim: &SimDisk) -> Log {
    let log = open(sim);
    append(&log, 3);
    skip_to(&log, 1000);
    append(&log, 1);
    log
}

fn ids(reader: &Reader) -> Vec<u64> {
    reader.scan(..).map(|record| record.unwrap().id.get()).collect()
}

#[test]
fn a_consumer_passes_skipped_ids() {
    let log = with_skip(&SimDisk::new(1));
    let records = log.consumer("reader").unwrap().next_batch(100).unwrap();
    assert!(records.iter().map(|record| record.id.get()).eq([1, 2, 3, 1000]));
}

#[test]
fn batches_report_skipped_ids_on_request() {
    let log = with_skip(&SimDisk::new(1));
    let batches = log.reader().batches(id(4)..).reporting_skips();
    let [Err(Error::Corrupt(skipped)), Ok(batch)] = &batches.collect::<Vec<_>>()[..] else {
        panic!("no report")
    };
    assert_eq!((skipped.ids, batch.first()), (Some((id(4), id(999))), id(1000)));
}

#[test]
fn a_limit_on_records_does_not_count_skipped_ids() {
    let log = with_skip(&SimDisk::new(1));
    let keep = |records| Retention { records_max: Some(records), ..Retention::default() };
    assert_eq!(log.retain(&keep(100)).unwrap().records, 0);
    assert_eq!(log.retain(&keep(2)).unwrap().records, 2);
    assert_eq!(ids(log.reader()), [3, 1000]);
}

#[test]
fn a_trim_of_nothing_but_skipped_ids_takes_nothing_from_a_consumer() {
    let sim = SimDisk::new(1);
    let log = with_skip(&sim);
    log.consumer("reader").unwrap().reset(Some(id(3))).unwrap();
    assert_eq!(log.who_blocks(id(1000)).unwrap(), []);
    let policy = Retention { records_max: Some(1), consumers: Consumers::Ignore, ..Retention::default() };
    log.retain(&policy).unwrap();
    append(&log, 30);
    log.close().unwrap();

    let log = open(&sim);
    assert_eq!(log.first_id(), id(1000));
    assert_eq!(log.consumer("reader").unwrap().next_batch(1).unwrap()[0].id, id(1000));
}

#[test]
fn a_rollback_of_nothing_but_skipped_ids_takes_nothing_from_a_follower() {
    let log = open(&SimDisk::new(1));
    append(&log, 1);
    skip_to(&log, 1000);
    let mut follow = log.follow(id(2));
    assert_eq!(follow.next_within(Duration::from_millis(1)).unwrap(), None);

    log.truncate_after(log.last()).unwrap();
    append(&log, 1);
    assert_eq!(follow.next_within(Duration::ZERO).unwrap().unwrap().id, id(2));
}

#[test]
fn records_appended_after_a_rollback_into_a_gap_are_read() {
    let sim = SimDisk::new(1);
    let log = open(&sim);
    append(&log, 40);
    log.close().unwrap();
    sim.disk().remove_file(Path::new("0/data.1")).unwrap();

    let log = open(&sim);
    let Some(Error::Corrupt(corruption)) = log.scan(..).find_map(Result::err) else {
        panic!("nothing is lost")
    };
    log.truncate_after(Some(corruption.ids.unwrap().0.next())).unwrap();
    let appended = append(&log, 20);
    let read: Vec<u64> = log.scan(..).flatten().map(|record| record.id.get()).collect();
    assert!(read.ends_with(&appended), "{read:?}");
}

#[test]
fn lost_records_that_were_rewound_are_no_damage() {
    let sim = SimDisk::new(1);
    let log = open(&sim);
    append(&log, 40);
    log.close().unwrap();
    sim.disk().remove_file(Path::new("0/data.1")).unwrap();

    let log = open(&sim);
    log.rewind_to(id(3)).unwrap();
    append(&log, 1);
    let findings = check_on(&sim.disk()).unwrap();
    assert!(findings.is_sound(), "{findings:?}");
    assert_eq!(findings.records, 3);
}

#[test]
fn a_file_that_is_only_in_remote_storage_is_no_damage_before_a_rollback() {
    let log = open(&SimDisk::new(1));
    append(&log, 40);
    log.rewind_to(id(15)).unwrap();
    append(&log, 20);

    let dir = tempfile::tempdir().unwrap();
    log.copy_from(id(30), &host::Disk::open(dir.path()).unwrap(), Path::new("copy")).unwrap();
    let findings = check(dir.path().join("copy")).unwrap();
    assert!(findings.is_sound(), "{findings:?}");
}

#[test]
fn a_backup_has_the_skip_and_counts_only_records() {
    let place = tempfile::tempdir().unwrap();
    let log = Log::open(place.path().join("log"), Options::default()).unwrap();
    append(&log, 3);
    skip_to(&log, 1000);
    append(&log, 1);

    let findings = log.backup(place.path().join("copy")).unwrap().findings;
    assert!(findings.is_sound(), "{findings:?}");
    assert_eq!(findings.records, 4);
    assert_eq!(ids(&Reader::open(place.path().join("copy")).unwrap()), [1, 2, 3, 1000]);
}

#[test]
fn an_import_loses_nothing_at_a_skip_and_keeps_no_place_of_a_record_with_a_new_id() {
    let old = with_skip(&SimDisk::new(1));
    let new = open(&SimDisk::new(2));
    let imported = import_from(old.reader(), &new).unwrap();
    assert_eq!((imported.records, imported.lost), (4, 0));
    assert_eq!(new.reader().place(id(3)), old.reader().place(id(3)));
    assert_ne!(new.reader().place(id(4)).timeline(), old.reader().place(id(1000)).timeline());
}
