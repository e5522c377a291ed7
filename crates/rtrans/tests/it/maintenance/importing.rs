//! Tests how an imported log appears to programs that know the old one.

use host::Clock;
use host::sim::SimDisk;
use rtrans::{Likeness, Log, Options, Place, Threads, TransId, TypeNo, import_from, resume_import};

fn open(sim: &SimDisk) -> Log {
    Log::open_on(&sim.disk(), &Clock::system(), Options { threads: Threads::None, ..Options::default() })
        .unwrap()
}

fn append(log: &Log, count: u32) {
    for number in 0..count {
        log.append(TypeNo(1), &number.to_le_bytes()).unwrap();
    }
}

/// Returns the places of all records in a log.
fn places(log: &Log) -> Vec<Place> {
    (1..=log.last().unwrap().get()).map(|id| log.reader().place(TransId::new(id).unwrap())).collect()
}

/// Returns a log that was opened several times and rolled back.
fn old() -> (SimDisk, Log) {
    let sim = SimDisk::new(1);
    for _ in 0..3 {
        append(&open(&sim), 5);
    }
    let log = open(&sim);
    log.truncate_after(TransId::new(12)).unwrap();
    append(&log, 5);
    (sim, log)
}

#[test]
fn imported_records_have_the_places_that_they_had_and_later_ones_have_their_own() {
    let (_old_sim, old) = old();
    let sim = SimDisk::new(2);
    let new = open(&sim);
    import_from(old.reader(), &new).unwrap();
    assert_eq!(places(&new), places(&old));
    append(&old, 1);
    append(&new, 1);
    let last = |log: &Log| *places(log).last().unwrap();
    assert_eq!(old.reader().look(last(&new)).unwrap(), Likeness::Other);
    assert_eq!(new.reader().look(last(&old)).unwrap(), Likeness::Until(TransId::new(17)));
}

#[test]
fn an_import_that_goes_on_in_a_later_process_keeps_them_too() {
    let (_old_sim, old) = old();
    let sim = SimDisk::new(2);
    import_from(old.reader(), &open(&sim)).unwrap();
    append(&old, 20);
    let new = open(&sim);
    resume_import(old.reader(), &new, None).unwrap();
    append(&old, 1);
    assert_eq!(places(&new), places(&old)[..37]);
}

#[test]
fn records_after_others_are_no_part_of_the_old_log() {
    let (_old_sim, old) = old();
    let sim = SimDisk::new(2);
    let new = open(&sim);
    append(&new, 1);
    import_from(old.reader(), &new).unwrap();
    for place in places(&old) {
        assert_eq!(new.reader().look(place).unwrap(), Likeness::Other);
    }
}
