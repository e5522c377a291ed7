//! Cuts the power at every call, and makes every call fail once. No durable record may be lost, and the
//! remaining records must be a prefix.

use std::assert_matches;

use host::sim::{Fault, SimDisk, Times};

use super::super::{Opened, Writer};
use super::support::{Dice, Found, Item, read_all, reopen, small, write};
use crate::error::Error;

/// The calls that a scenario has made when it ends, by itself or because of a power cut.
#[derive(Clone, Debug, Default)]
struct Done {
    /// All records that were appended, including those of failed calls.
    offered: Vec<Item>,
    durable: u64,
    first_min: u64,
    first_max: u64,
    /// The log came with a container's image before it was trimmed.
    is_of_image: bool,
}

impl Done {
    fn write(&mut self, writer: &mut Writer, items: &[Item]) -> Result<(), Error> {
        self.offered.extend_from_slice(items);
        write(writer, items)
    }

    fn sync(&mut self, writer: &mut Writer) -> Result<(), Error> {
        writer.sync()?;
        self.durable = writer.next() - 1;
        Ok(())
    }

    fn truncate(&mut self, writer: &mut Writer, last: u64) -> Result<(), Error> {
        // A program that rolls back first gives up the records that it takes back.
        self.durable = self.durable.min(last);
        writer.truncate_after(last)?;
        self.offered.truncate(usize::try_from(last).unwrap());
        Ok(())
    }

    fn trim(&mut self, writer: &mut Writer, first: u64) -> Result<(), Error> {
        self.first_max = (first - 1) / 6 * 6 + 1;
        self.first_min = writer.trim_before(first)?;
        Ok(())
    }
}

/// Does everything that a writer can do: appends records of all sizes, fills files and directories, rolls
/// back into an earlier directory, trims, and appends after both.
fn scenario(sim: &SimDisk, done: &mut Done) -> Result<(), Error> {
    let mut dice = Dice(3);
    let mut items = |count: u64| -> Vec<Item> { (0..count).map(|_| dice.item(90)).collect() };
    let Opened { mut writer, .. } = super::super::open(&sim.disk(), &small(), done.durable)?;
    done.write(&mut writer, &items(1))?;
    done.sync(&mut writer)?;
    done.write(&mut writer, &items(3))?;
    done.write(&mut writer, &items(1))?;
    done.sync(&mut writer)?;
    done.write(&mut writer, &items(9))?;
    done.sync(&mut writer)?;
    done.write(&mut writer, &items(2))?;
    done.truncate(&mut writer, 10)?;
    done.write(&mut writer, &items(1))?;
    done.sync(&mut writer)?;
    done.truncate(&mut writer, 5)?;
    done.write(&mut writer, &items(9))?;
    done.sync(&mut writer)?;
    if done.is_of_image {
        sim.fix_dirs();
    }
    done.trim(&mut writer, 14)?;
    done.write(&mut writer, &items(3))?;
    done.sync(&mut writer)
}

fn fresh() -> Done {
    Done { first_min: 1, first_max: 1, ..Done::default() }
}

/// Opens the remaining log, compares it with the calls, and continues to use it.
fn check(sim: &SimDisk, done: &Done, known_durable: u64, what: &str) {
    let Opened { mut writer, segments, recovery } = reopen(sim, &small(), known_durable);
    let trace = || format!("{what}\n{}", sim.trace().join("\n"));
    let (first, next) = segments.bounds();
    assert!(recovery.damaged.is_empty(), "{recovery}: {}", trace());
    assert!(done.first_min <= first && first <= done.first_max, "{first}: {}", trace());
    assert!(next > done.durable, "{next} after {} was durable: {}", done.durable, trace());
    assert!(next <= done.offered.len() as u64 + 1, "{next}: {}", trace());
    for (id, found) in read_all(&segments) {
        let item = &done.offered[usize::try_from(id - 1).unwrap()];
        assert_eq!(found, Found::Record(item.clone()), "record {id}: {}", trace());
    }
    let more = (7, b"more".to_vec());
    write(&mut writer, std::slice::from_ref(&more)).unwrap();
    writer.sync().unwrap();
    let again = reopen(sim, &small(), next);
    assert!(again.recovery.is_clean(), "{}: {}", again.recovery, trace());
    assert_eq!(read_all(&again.segments).last(), Some(&(next, Found::Record(more))), "{}", trace());
}

fn calls_of_the_scenario() -> u64 {
    let sim = SimDisk::new(0);
    scenario(&sim, &mut fresh()).unwrap();
    sim.calls()
}

#[test]
fn a_power_cut_at_any_call_loses_nothing_that_was_durable() {
    let calls = calls_of_the_scenario();
    for call in 1..=calls + 1 {
        for seed in 0..12 {
            let sim = SimDisk::new(seed);
            sim.crash_at(call);
            let mut done = fresh();
            let cut = scenario(&sim, &mut done);
            assert_eq!(cut.is_err(), call <= calls);
            sim.crash();
            // The last start may have recorded an older end than the durable one.
            let known_durable = if seed % 3 == 0 { 0 } else { done.durable };
            check(&sim, &done, known_durable, &format!("power cut at call {call}, seed {seed}"));
        }
    }
}

#[test]
fn a_power_cut_while_directories_that_cannot_be_moved_are_trimmed_leaves_the_rest_whole() {
    let of_image = || Done { is_of_image: true, ..fresh() };
    let sim = SimDisk::new(0);
    scenario(&sim, &mut of_image()).unwrap();
    let calls = sim.calls();
    let changed = calls_of_the_scenario();
    assert!(read_all(&reopen(&sim, &small(), 0).segments).first().is_some_and(|(id, _)| *id == 13));
    assert!(calls > changed, "the directories were not moved");
    // Starts before the trim.
    for call in changed / 2..=calls {
        for seed in 0..12 {
            let sim = SimDisk::new(seed);
            sim.crash_at(call);
            let mut done = of_image();
            assert!(scenario(&sim, &mut done).is_err());
            sim.crash();
            check(&sim, &done, done.durable, &format!("power cut at call {call}, seed {seed}"));
        }
    }
}

#[test]
fn a_power_cut_during_the_repair_of_a_power_cut_changes_nothing() {
    let calls = calls_of_the_scenario();
    for call in (1..=calls).step_by(5) {
        for repair_call in 1..60 {
            let sim = SimDisk::new(call);
            sim.crash_at(call);
            let mut done = fresh();
            assert!(scenario(&sim, &mut done).is_err());
            sim.crash();
            sim.crash_at(sim.calls() + repair_call);
            let opened = super::super::open(&sim.disk(), &small(), done.durable);
            let is_over = opened.is_ok();
            sim.crash();
            check(
                &sim,
                &done,
                done.durable,
                &format!("power cut at call {call}, then {repair_call} of the repair"),
            );
            if is_over {
                break;
            }
        }
    }
}

#[test]
fn a_killed_writer_loses_nothing_that_was_written() {
    let calls = calls_of_the_scenario();
    for call in 1..=calls {
        let sim = SimDisk::new(call);
        sim.crash_at(call);
        let mut done = fresh();
        assert!(scenario(&sim, &mut done).is_err());
        sim.kill();
        check(&sim, &done, done.durable, &format!("killed at call {call}"));
    }
}

#[test]
fn a_call_that_fails_leaves_a_log_that_opens_with_all_that_was_durable() {
    let calls = calls_of_the_scenario();
    for call in 1..=calls {
        for fault in [Fault::Eio, Fault::Enospc, Fault::Emfile] {
            let sim = SimDisk::new(call);
            sim.fail_call(call, fault, Times::Once);
            let mut done = fresh();
            if scenario(&sim, &mut done).is_ok() {
                continue;
            }
            sim.crash();
            check(&sim, &done, done.durable, &format!("call {call} failed with {fault:?}"));
        }
    }
}

#[test]
fn a_full_disk_refuses_records_whole_and_takes_others_when_there_is_room() {
    let parameters = small();
    for call in 1..40 {
        let sim = SimDisk::new(call);
        let Opened { mut writer, segments, .. } = reopen(&sim, &parameters, 0);
        let kept: Vec<Item> = (0..4).map(|number| (number, vec![1; 40])).collect();
        write(&mut writer, &kept).unwrap();
        writer.sync().unwrap();
        let sync = format!("{} sync", sim.calls() + call);
        sim.fail_call(sim.calls() + call, Fault::Enospc, Times::Once);
        let refused: Vec<Item> = (0..5).map(|number| (number, vec![2; 40])).collect();
        match write(&mut writer, &refused) {
            Ok(()) => break,
            // A sync that fails because the disk is full is like any other failed sync.
            Err(Error::Io(_)) if sim.trace().iter().any(|line| line.starts_with(&sync)) => continue,
            Err(Error::DiskFull(_)) => {}
            Err(other) => panic!("call {call}: {other}\n{}", sim.trace().join("\n")),
        }
        assert_eq!((writer.next(), segments.bounds()), (5, (1, 5)), "call {call}");
        let later = (9, vec![3; 20]);
        write(&mut writer, std::slice::from_ref(&later)).unwrap();
        writer.sync().unwrap();
        sim.crash();
        let opened = reopen(&sim, &parameters, 5);
        let wanted: Vec<Found> = kept.into_iter().chain([later]).map(Found::Record).collect();
        let found: Vec<Found> = read_all(&opened.segments).into_iter().map(|(_, found)| found).collect();
        assert_eq!(found, wanted, "call {call}");
        assert!(opened.recovery.is_clean(), "call {call}: {}", opened.recovery);
    }
}

#[test]
fn a_failed_sync_is_told_and_what_it_lost_is_found_when_the_log_is_opened() {
    let sim = SimDisk::new(5);
    let Opened { mut writer, .. } = reopen(&sim, &small(), 0);
    write(&mut writer, &[(1, b"kept".to_vec())]).unwrap();
    writer.sync().unwrap();
    write(&mut writer, &[(1, b"lost".to_vec())]).unwrap();
    sim.fail_sync_next();
    assert_matches!(writer.sync(), Err(Error::Io(_)));
    sim.crash();
    let opened = reopen(&sim, &small(), 1);
    assert_eq!(read_all(&opened.segments), [(1, Found::Record((1, b"kept".to_vec())))]);
}

#[test]
fn a_rollback_that_was_cut_short_leaves_a_prefix_even_when_nobody_knows_what_was_durable() {
    let mut dice = Dice(9);
    let items: Vec<Item> = (0..17).map(|_| dice.item(30)).collect();
    for call in 1.. {
        let sim = super::support::log_of(&small(), &items);
        let mut writer = reopen(&sim, &small(), 17).writer;
        sim.crash_at(sim.calls() + call);
        let is_over = writer.truncate_after(4).is_ok();
        sim.crash();
        let opened = reopen(&sim, &small(), None);
        assert!(opened.recovery.damaged.is_empty(), "call {call}: {}", opened.recovery);
        let (_, next) = opened.segments.bounds();
        assert!((5..=18).contains(&next) && (!is_over || next == 5), "call {call}: {next}");
        if is_over {
            break;
        }
    }
}

#[test]
fn what_a_thread_syncs_is_durable_when_the_writer_says_so() {
    for seed in 0..50 {
        let sim = SimDisk::new(seed);
        let mut writer = reopen(&sim, &small(), 0).writer.with_thread();
        let items: Vec<Item> = (0..30).map(|number| (number, vec![1; 40])).collect();
        write(&mut writer, &items).unwrap();
        writer.sync().unwrap();
        sim.crash();
        let opened = reopen(&sim, &small(), 30);
        let wanted: Vec<Found> = items.into_iter().map(Found::Record).collect();
        let found: Vec<Found> = read_all(&opened.segments).into_iter().map(|(_, found)| found).collect();
        assert_eq!(found, wanted, "seed {seed}: {}", opened.recovery);
    }
}

#[test]
fn a_sync_that_fails_in_a_thread_is_told_before_anything_after_it_is_called_durable() {
    for call in 1..60 {
        let sim = SimDisk::new(call);
        let mut writer = reopen(&sim, &small(), 0).writer.with_thread();
        let items: Vec<Item> = (0..30).map(|number| (number, vec![1; 40])).collect();
        sim.fail_call(sim.calls() + call, Fault::Eio, Times::Once);
        let done = write(&mut writer, &items).and_then(|()| writer.sync());
        let is_told = matches!(done, Err(Error::Io(_)));
        assert!(is_told, "call {call}: {done:?}\n{}", sim.trace().join("\n"));
    }
}
