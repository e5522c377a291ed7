//! Tests that no power failure loses a record that a reader has seen, if it was appended at `Level::Disk`. The writer
//! is
//! stopped at each of its disk calls, by a kill or by a failure.

use std::assert_matches;

use host::Clock;
use host::sim::{Fault, SimDisk, Times};
use rtrans::{Error, Level, Log, Options, Reader, Record, TypeNo};

use crate::proof::kit::{seeds, small, small_1};

/// The levels of the records, which fill several files and directories. A record for the disk follows files that
/// are not synced yet.
const LEVELS: [Level; 12] = {
    use Level::{Disk, Os};
    [Disk, Disk, Os, Disk, Os, Os, Os, Os, Os, Disk, Disk, Os]
};

/// Appends until an append fails. Returns the log, and how many records were acknowledged.
fn append_all(sim: &SimDisk, options: &Options) -> Option<(Log, usize)> {
    let log = Log::open_on(&sim.disk(), &Clock::system(), options.clone()).ok()?;
    let is_appended =
        |(number, level): &(u8, Level)| log.append_at(*level, TypeNo(1), &[*number; 1100]).is_ok();
    let count = (0..).zip(LEVELS).take_while(is_appended).count();
    Some((log, count))
}

fn read(reader: &Reader) -> Vec<Record> {
    reader.scan(..).collect::<Result<_, Error>>().unwrap()
}

/// Cuts the power on copies of the disk, and looks for the records with and without a writer.
fn expect_durable(sim: &SimDisk, options: &Options, seen: &[Record], what: &str) {
    let count = LEVELS[..seen.len()].iter().rposition(|level| *level == Level::Disk).map_or(0, |at| at + 1);
    // Without a seed, nothing is left that was not synced.
    for seed in seeds(3).into_iter().map(Some).chain([None]) {
        let cut = sim.fork();
        if let Some(seed) = seed {
            cut.reseed(seed);
            cut.crash();
        } else {
            cut.crash_as(0);
        }
        let alone = read(&Reader::open_on(&cut.disk()).unwrap());
        let log = Log::open_on(&cut.disk(), &Clock::system(), options.clone()).unwrap();
        for left in [alone, read(log.reader())] {
            assert!(
                left.starts_with(&seen[..count]),
                "{what}, seed {seed:?}: {} of {count} are left",
                left.len()
            );
        }
    }
}

/// Calls `check` for each disk call of the scene, in both formats.
fn sweep(check: impl Fn(&Options, u64, &str)) {
    for (format, options) in [(1, small_1(0)), (2, small(0))] {
        let sim = SimDisk::new(1);
        let (_log, count) = append_all(&sim, &options).unwrap();
        assert_eq!(count, LEVELS.len());
        for call in 1..=sim.calls() {
            check(&options, call, &format!("format {format}, call {call}"));
        }
    }
}

#[test]
fn what_a_reader_gets_after_a_kill_at_any_call_survives_a_power_cut() {
    sweep(|options, call, what| {
        let sim = SimDisk::new(call);
        sim.crash_at(call);
        let Some((_log, acknowledged)) = append_all(&sim, options) else { return };
        sim.kill();
        let seen = read(&Reader::open_on(&sim.disk()).unwrap());
        assert!(seen.len() >= acknowledged, "{what}: {} of {acknowledged} are read", seen.len());
        expect_durable(&sim, options, &seen, what);
    });
}

#[test]
fn what_a_reader_gets_after_a_failure_of_any_call_survives_a_power_cut() {
    sweep(|options, call, what| {
        let sim = SimDisk::new(call);
        sim.fail_call(call, Fault::Eio, Times::Once);
        let Some((log, acknowledged)) = append_all(&sim, options) else { return };
        let beside = || read(&Reader::open_on(&sim.disk()).unwrap());
        let expect = |seen: Vec<Record>| {
            assert!(seen.len() >= acknowledged, "{what}: {} of {acknowledged} are read", seen.len());
            expect_durable(&sim, options, &seen, what);
        };
        if log.failure().is_none() {
            expect(read(log.reader()));
        } else {
            // Its own reader has ended, but may have got these records just before.
            assert_matches!(log.scan(..).next(), Some(Err(Error::Poisoned(_))), "{what}");
            let readable: Vec<_> = beside().into_iter().filter(|record| record.id < log.next_id()).collect();
            assert_eq!(readable.last().map(|record| record.id), log.last(), "{what}");
            expect(readable);
        }
        expect(beside());
        sim.kill();
        expect(beside());
    });
}
