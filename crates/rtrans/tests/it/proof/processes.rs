//! Tests a writer that stays open, and consumers of other processes that come and go, with rollbacks, trims,
//! kills, power cuts and restored backups. At the end, each consumer must have exactly the records of the
//! log. A plain list shows which ones these are.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use host::sim::{ManualClock, Random, SimDisk, repetitions};
use rtrans::{Consumer, Consumers, Error, Level, Log, Options, Reader, Record, Retention, TransId, TypeNo};

use crate::proof::kit::{id, seeds, setting, small, small_1};

/// The steps of one log.
const LIFE_STEPS: u64 = 1_000;

const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];

/// A backend: a process that may be running or not, and the results that it keeps.
#[derive(Default)]
struct Backend {
    consumer: Option<Consumer>,
    /// The last record that it saw under each id.
    made: BTreeMap<u64, u64>,
    /// The first record that was there when it started.
    begun: u64,
    /// Its consumer is new and has not read yet.
    is_beginning: bool,
    /// The ids of the last batch that are not committed yet.
    batch: Vec<u64>,
    /// Retention must keep the records that it has not seen.
    is_protected: bool,
}

struct Processes {
    sim: SimDisk,
    clock: ManualClock,
    options: Options,
    log: Option<Log>,
    /// The records of the log, including trimmed ones. Each record has a number of its own.
    list: Vec<u64>,
    backends: [Backend; 3],
    backup: Option<(SimDisk, Vec<u64>)>,
    random: Random,
    number: u64,
}

fn number_of(record: &Record) -> u64 {
    record.bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl Processes {
    fn new(seed: u64, options: Options) -> Processes {
        let mut processes = Processes {
            sim: SimDisk::new(seed),
            clock: ManualClock::new(UNIX_EPOCH + Duration::from_secs(1_000_000)),
            options,
            log: None,
            list: Vec::new(),
            backends: Default::default(),
            backup: None,
            random: Random::new(seed),
            number: 0,
        };
        processes.log();
        processes
    }

    /// Returns the writer, and opens the log if necessary.
    fn log(&mut self) -> Log {
        if self.log.is_none() {
            let opened = Log::open_on(&self.sim.disk(), &self.clock.clock(), self.options.clone());
            let log = opened.unwrap_or_else(|error| panic!("the log does not open: {error}"));
            // An empty log does not show which id comes next.
            let last = log.last().map_or_else(|| self.append_one(&log) - 1, TransId::get);
            let number = self.list.len() as u64 + 1;
            assert!(last < number, "{last} records are there of {}", self.list.len());
            let added = usize::from(log.last().is_some_and(|found| found.get() > last));
            self.cut(usize::try_from(last).unwrap_or(0));
            self.list.extend([self.number].iter().take(added));
            self.log = Some(log);
        }
        self.log.clone().expect("it is open")
    }

    fn below(&mut self, limit: u64) -> usize {
        usize::try_from(self.random.below(limit)).unwrap_or(0)
    }

    fn step(&mut self) {
        if self.random.once_in(3) {
            self.clock.advance(Duration::from_micros(self.random.below(1_000)));
        }
        let name = self.below(3);
        match self.random.below(100) {
            0..=24 => self.append(),
            25..=34 => self.take(name),
            35..=49 => self.commit(name),
            50..=59 => self.backends[name].consumer = None,
            60..=79 => self.look(name),
            80..=85 => self.roll_back(),
            86..=88 => self.retain(),
            89..=91 => self.log = None,
            92 => self.end(SimDisk::kill),
            93 => self.end(SimDisk::crash),
            94..=95 => self.back_up(),
            96 => self.restore(),
            97 => self.remove(name),
            _ => drop(self.log()),
        }
    }

    fn append(&mut self) {
        let log = self.log();
        for _ in 0..=self.random.below(6) {
            let id = self.append_one(&log);
            self.list.push(self.number);
            assert_eq!(id, self.list.len() as u64);
        }
    }

    fn append_one(&mut self, log: &Log) -> u64 {
        self.number += 1;
        let level = if self.random.once_in(3) { Level::Disk } else { Level::Os };
        let ack = log.append_at(level, TypeNo(1), &self.number.to_le_bytes());
        ack.expect("there is room").id.get()
    }

    /// Returns the backend's consumer, and opens it if necessary.
    fn consumer(&mut self, name: usize) -> &mut Consumer {
        let backend = &mut self.backends[name];
        let sim = &self.sim;
        backend.consumer.get_or_insert_with(|| {
            backend.batch.clear();
            let reader = Reader::open_on(&sim.disk()).expect("there is a log");
            let opened = reader.consumer(NAMES[name]);
            let consumer = opened.unwrap_or_else(|error| panic!("{} does not open: {error}", NAMES[name]));
            backend.is_beginning = consumer.is_new();
            consumer
        })
    }

    /// Takes a batch and keeps its records.
    fn take(&mut self, name: usize) {
        self.take_some(name);
    }

    fn take_some(&mut self, name: usize) -> bool {
        let max = 1 + self.below(9);
        let taken = self.consumer(name).next_batch(max);
        let backend = &mut self.backends[name];
        if std::mem::take(&mut backend.is_beginning) {
            let first = Reader::open_on(&self.sim.disk()).expect("there is a log").first_id();
            backend.begun = backend.begun.max(first.get());
        }
        match taken {
            Ok(batch) => {
                backend.made.extend(batch.iter().map(|record| (record.id.get(), number_of(record))));
                if !batch.is_empty() {
                    backend.batch = batch.iter().map(|record| record.id.get()).collect();
                }
                !batch.is_empty()
            }
            Err(Error::RolledBack { .. }) => {
                backend.batch.clear();
                true
            }
            Err(Error::Trimmed { first }) => {
                assert!(!backend.is_protected, "{} has not seen what lay before {first}", NAMES[name]);
                backend.begun = backend.begun.max(first.get());
                true
            }
            Err(error) => panic!("{} is told: {error}", NAMES[name]),
        }
    }

    /// Commits some of the last batch, even if it was taken long ago.
    fn commit(&mut self, name: usize) {
        let count = self.backends[name].batch.len();
        if count == 0 || self.backends[name].consumer.is_none() {
            return;
        }
        let at = self.below(count as u64);
        let upto = self.backends[name].batch[at];
        self.backends[name].batch.drain(..=at);
        match self.consumer(name).commit(id(upto)) {
            Ok(()) => {
                // A commit of an old batch may count for less, and that may already be trimmed.
                let reader = Reader::open_on(&self.sim.disk()).expect("there is a log");
                let all = reader.consumers().expect("the disk is well");
                let found = all.iter().find(|status| status.name == NAMES[name]).expect("it has committed");
                let next = found.position.map_or(1, |position| position.get() + 1);
                self.backends[name].is_protected |= reader.first().is_some_and(|first| first.get() <= next);
            }
            Err(Error::BeyondEnd { .. }) => {}
            Err(error) => panic!("{} cannot commit {upto}: {error}", NAMES[name]),
        }
    }

    /// Reads to the end, and checks that the backend has the records of the log.
    fn look(&mut self, name: usize) {
        while self.take_some(name) {}
        let reader = Reader::open_on(&self.sim.disk()).expect("there is a log");
        let Some(first) = reader.first() else { return };
        let Backend { made, begun, .. } = &self.backends[name];
        for (id, number) in (1..).zip(&self.list).filter(|(id, _)| *id >= first.get().max(*begun)) {
            assert_eq!(made.get(&id), Some(number), "{} and record {id} of {}", NAMES[name], self.list.len());
        }
    }

    fn roll_back(&mut self) {
        let log = self.log();
        let first = log.first().and_then(|first| usize::try_from(first.get() - 1).ok());
        let first = first.unwrap_or(self.list.len());
        let after = self.list.len().saturating_sub(self.below(12)).max(first);
        log.truncate_after(TransId::new(after as u64)).expect("nothing is final");
        self.cut(after);
    }

    fn cut(&mut self, after: usize) {
        self.list.truncate(after);
        // The meaning of a newer position in an older history is undefined, so the backup is dropped.
        self.backup.take_if(|(_, list)| list.len() > after);
    }

    fn retain(&mut self) {
        let records_max = 20 + self.random.below(40);
        let policy = Retention {
            records_max: Some(records_max),
            consumers: Consumers::Protect,
            ..Retention::default()
        };
        self.log().retain(&policy).expect("the disk is well");
    }

    /// Ends all processes, or the machine.
    fn end(&mut self, how: impl Fn(&SimDisk)) {
        how(&self.sim);
        self.log = None;
        self.backends.iter_mut().for_each(|backend| backend.consumer = None);
        drop(self.log());
    }

    fn back_up(&mut self) {
        let copy = self.sim.fork();
        copy.kill();
        self.backup = Some((copy, self.list.clone()));
    }

    /// Replaces the log with a backup. Positions that still exist replace those in the backup.
    fn restore(&mut self) {
        let Some((copy, list)) = self.backup.take() else { return };
        self.log = None;
        self.backends.iter_mut().for_each(|backend| backend.consumer = None);
        let disk = copy.disk();
        for name in NAMES {
            let path = Path::new("transid").join(name);
            let files = self.sim.files().expect("the disk is well");
            if let Some((_, bytes)) = files.into_iter().find(|(found, _)| found.ends_with(&path)) {
                drop(disk.remove_file(&path));
                let file = disk.create_file(&path).expect("there is room");
                file.write_all_at(&bytes, 0).and_then(|()| disk.sync_all()).expect("there is room");
            }
        }
        self.sim = copy;
        self.list = list;
        if self.random.once_in(2) {
            drop(self.log());
        }
    }

    fn remove(&mut self, name: usize) {
        self.backends[name] = Backend::default();
        let reader = Reader::open_on(&self.sim.disk()).expect("there is a log");
        reader.remove_consumer(NAMES[name]).expect("nobody has the name");
        assert!(
            reader.consumers().expect("the disk is well").iter().all(|status| status.name != NAMES[name])
        );
    }
}

#[test]
fn consumers_of_other_processes_end_up_with_what_the_log_holds() {
    // These are the steps of all seeds together, half of them with each format.
    let steps = setting("LOGHOLD_STEPS", repetitions(15_000, 100_000));
    for seed in seeds(steps.div_ceil(LIFE_STEPS)) {
        let options = if seed % 2 == 0 { small(0) } else { small_1(0) };
        let mut processes = Processes::new(seed, options);
        let lived = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            (0..LIFE_STEPS.min(steps)).for_each(|_| processes.step());
        }));
        if let Err(panic) = lived {
            eprintln!("seed {seed}: set LOGHOLD_SEED={seed} to see it again");
            std::panic::resume_unwind(panic);
        }
    }
}
