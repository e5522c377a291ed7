//! Tests logs whose clock was wrong for a while: searches by time, and trims by age.

use std::time::{Duration, SystemTime};

use host::sim::{ManualClock, SimDisk};
use rtrans::{Log, Options, Parameters, Reader, Retention, Threads, TransId, TypeNo};

const HOUR: Duration = Duration::from_hours(1);
const YEAR: Duration = Duration::from_hours(8760);

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + 55 * YEAR
}

struct Trial {
    sim: SimDisk,
    clock: ManualClock,
}

impl Trial {
    fn new() -> Trial {
        Trial { sim: SimDisk::new(1), clock: ManualClock::new(now()) }
    }

    fn open(&self) -> Log {
        let parameters = Parameters { max_size_data_file: 4096, ..Parameters::format_2() };
        let options = Options { parameters: Some(parameters), threads: Threads::None, ..Options::default() };
        Log::open_on(&self.sim.disk(), &self.clock.clock(), options).unwrap()
    }

    /// Appends records while the clock shows this time.
    fn append(&self, log: &Log, time: SystemTime, count: u32) {
        self.clock.set_wall(time);
        for _ in 0..count {
            log.append(TypeNo(1), &[7; 100]).unwrap();
        }
    }
}

fn id(number: u64) -> Option<TransId> {
    TransId::new(number)
}

fn by_age(age: Duration) -> Retention {
    Retention { age_max: Some(age), ..Retention::default() }
}

#[test]
fn one_clock_that_was_ahead_does_not_stop_the_time_of_later_records() {
    let trial = Trial::new();
    let log = trial.open();
    trial.append(&log, now() + 70 * YEAR, 1);
    trial.append(&log, now(), 1);
    assert_eq!(log.read(id(2).unwrap()).unwrap().unwrap().appended_at, Some(now()));
    trial.append(&log, now() + HOUR, 1);
    assert_eq!(log.seek_time(now() + HOUR / 2).unwrap(), id(3));
}

#[test]
fn a_log_whose_times_stood_still_for_long_recovers_by_itself() {
    for count in [1, 200] {
        let trial = Trial::new();
        let log = trial.open();
        // Many files with such times. Earlier versions made them from one wrong time.
        trial.append(&log, now() + 70 * YEAR, count);
        drop(log);
        let log = trial.open();
        trial.append(&log, now(), 50);
        assert_eq!(log.retain(&by_age(HOUR)).unwrap().records, 0, "nothing says that they are older");
        trial.append(&log, now() + 2 * HOUR, 5);
        let first = id(u64::from(count) + 51);
        assert_eq!(log.seek_time(now() + HOUR).unwrap(), first);
        assert_eq!(Reader::open_on(&trial.sim.disk()).unwrap().seek_time(now() + HOUR).unwrap(), first);
        log.retain(&by_age(HOUR)).unwrap();
        assert_eq!(log.first(), first, "{count} records");
    }
}

#[test]
fn no_record_goes_early_for_the_wrong_time_of_another_one() {
    for wrong in [now() - YEAR, now() + YEAR, SystemTime::UNIX_EPOCH] {
        let trial = Trial::new();
        let log = trial.open();
        trial.append(&log, now() - 3 * HOUR, 1);
        trial.append(&log, now(), 1);
        trial.append(&log, wrong, 1);
        trial.append(&log, now() + HOUR, 1);
        assert_eq!(log.seek_time(now() - HOUR).unwrap(), id(2));
        log.retain(&by_age(2 * HOUR)).unwrap();
        assert_eq!(log.first(), id(2), "{wrong:?}");
    }
}

#[test]
fn small_steps_back_and_a_clock_that_was_not_set_leave_times_as_they_were() {
    let trial = Trial::new();
    let log = trial.open();
    trial.append(&log, now(), 1);
    trial.append(&log, now() - Duration::from_secs(5), 1);
    drop(log);
    let log = trial.open();
    trial.append(&log, SystemTime::UNIX_EPOCH, 1);
    let times: Vec<_> = log.scan(..).map(|record| record.unwrap().appended_at).collect();
    assert_eq!(times, [Some(now()); 3]);
}
