//! Tests a log as a bounded queue: its size limit, and what appends and consumers see at the limit.

use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::Duration;

use host::sim::{Random, SimDisk, repetitions};
use host::{Clock, Disk};
use rtrans::{
    AtLimit, Batch, Consumer, Error, Level, Log, Options, Parameters, Reader, Retention, Threads, TypeNo,
    check_on,
};

use super::small_files::bytes_in;
use super::{fill, id, of_both_formats, open, open_with};
use crate::proof::kit::seeds;

const LIMIT: u64 = 1 << 20;

/// What the documentation allows beyond the limit.
const MARGIN: u64 = 64 << 10;

const MESSAGE: &[u8] = &[7; 10_000];

fn size(disk: &Disk) -> u64 {
    bytes_in(disk, Path::new(""))
}

fn inline() -> Options {
    Options { threads: Threads::None, ..Options::default() }
}

/// Appends until the log refuses, and returns the error.
fn fill_up(log: &Log) -> Error {
    (0..1000).find_map(|_| log.append(TypeNo(1), MESSAGE).err()).expect("the log has a limit")
}

/// Reads and commits all records, and returns their number.
fn drain(consumer: &mut Consumer) -> usize {
    let records = consumer.next_batch(usize::MAX).unwrap();
    if let Some(last) = records.last() {
        consumer.commit(last.id).unwrap();
    }
    records.len()
}

#[test]
fn retention_waits_for_a_consumer_that_has_not_read_yet() {
    for options in of_both_formats() {
        let log = open_with(&SimDisk::new(1).disk(), &options);
        let mut mail = log.consumer("mail").unwrap();
        let mut search = log.consumer("search").unwrap();
        fill(&log, 30);
        drain(&mut mail);
        log.retain(&Retention { records_max: Some(0), ..Retention::default() }).unwrap();
        assert_eq!(drain(&mut search), 30);
    }
}

#[test]
fn an_append_at_the_limit_names_the_slowest_consumer_and_succeeds_once_that_has_caught_up() {
    let disk = SimDisk::new(1).disk();
    let log = open_with(&disk, &inline());
    let mut mail = log.consumer("mail").unwrap();
    let mut search = log.consumer("search").unwrap();
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    fill_up(&log);
    let count = drain(&mut mail);

    let error = fill_up(&log);
    assert_matches!(&error, Error::SizeLimit { consumer: Some(name), .. } if name == "search", "{error}");
    assert!(error.is_transient() && size(&disk) <= LIMIT && count > 75, "{count} records");
    assert_eq!(drain(&mut search), count);
    assert!(size(&disk) < LIMIT / 3, "a commit frees the files");
    assert_eq!(log.append(TypeNo(1), MESSAGE).unwrap(), id(count as u64 + 1));
    assert_eq!(log.take_dropped(), None);
}

#[test]
fn a_log_without_consumers_trims_nothing() {
    let log = open_with(&SimDisk::new(1).disk(), &inline());
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    assert_matches!(fill_up(&log), Error::SizeLimit { consumer: None, .. });
    assert_eq!(log.first(), Some(id(1)));
}

#[test]
fn commits_at_the_limit_are_durable_and_do_not_grow_the_log() {
    let sim = SimDisk::new(1);
    let log = open_with(&sim.disk(), &inline());
    let mut mail = log.consumer("mail").unwrap();
    let _stalled = log.consumer("stalled").unwrap();
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    fill_up(&log);
    for _ in 0..3000 {
        mail.commit(id(5)).unwrap();
    }
    mail.commit(id(6)).unwrap();
    assert!(size(&sim.disk()) <= LIMIT);

    sim.crash();
    assert_eq!(open(&sim.disk()).consumer("mail").unwrap().position(), Some(id(6)));
}

#[test]
fn dropped_records_are_reported_to_the_producer_and_to_the_consumer() {
    let disk = SimDisk::new(1).disk();
    let log = open_with(&disk, &inline());
    let mut mail = log.consumer("mail").unwrap();
    log.limit_size(LIMIT, AtLimit::DropOldest).unwrap();
    fill(&log, 3);
    drain(&mut mail);
    for _ in 0..1000 {
        log.append(TypeNo(1), MESSAGE).unwrap();
        assert!(size(&disk) <= LIMIT);
    }

    let first = log.first_id();
    assert_matches!(mail.next_batch(1), Err(Error::Trimmed { first: found }) if found == first);
    let kept = drain(&mut mail) as u64;
    log.clone().close().unwrap();
    let dropped = log.take_dropped().unwrap();
    assert_eq!((dropped.first, dropped.last.next(), dropped.records + kept), (id(4), first, 1000));
    assert_eq!((dropped.consumer.as_deref(), log.take_dropped()), (Some("mail"), None));
    assert!(disk.list(Path::new("")).unwrap().iter().all(|entry| entry.name != "0"), "empty directories go");
}

#[test]
fn producers_wait_for_a_consumer_of_this_process_or_of_another() {
    for is_elsewhere in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), Options { level: Level::Os, ..Options::default() }).unwrap();
        drop(log.consumer("mail").unwrap());
        let reader = if is_elsewhere { Reader::open(dir.path()).unwrap() } else { log.reader().clone() };
        let mut mail = reader.consumer("mail").unwrap();
        log.limit_size(LIMIT, AtLimit::Wait).unwrap();

        thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| (0..150).for_each(|_| assert!(log.append(TypeNo(1), MESSAGE).is_ok())));
            }
            for number in 1..=450 {
                let records = mail.wait_batch(1, Duration::from_mins(1)).unwrap();
                assert_eq!(records[0].id, id(number));
                assert!(log.next_id().get() - log.first_id().get() <= LIMIT / MESSAGE.len() as u64);
                if number % 30 == 0 {
                    mail.commit(id(number)).unwrap();
                }
            }
        });
    }
}

#[test]
fn closing_the_log_ends_the_wait() {
    let log = open(&SimDisk::new(1).disk());
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    fill_up(&log);
    log.limit_size(LIMIT, AtLimit::Wait).unwrap();
    thread::scope(|scope| {
        let producer = scope.spawn(|| log.append(TypeNo(1), MESSAGE));
        log.clone().close().unwrap();
        assert_matches!(producer.join().unwrap(), Err(Error::Closed));
    });
}

#[cfg(feature = "async")]
#[test]
fn a_future_waits_at_the_limit_without_blocking_the_consumer_on_its_thread() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let dir = tempfile::tempdir().unwrap();
    runtime.block_on(async {
        let log =
            Log::open_async(dir.path(), Options { level: Level::Os, ..Options::default() }).await.unwrap();
        let mut mail = log.consumer_async("mail").await.unwrap();
        log.limit_size_async(LIMIT, AtLimit::Wait).await.unwrap();
        let produce = async {
            for _ in 0..300 {
                drop(log.enqueue(&Batch::new().push(TypeNo(1), MESSAGE)).await.unwrap());
            }
        };
        let consume = async {
            while mail.position() < Some(id(300)) {
                let records = mail.batch(20).await.unwrap();
                mail.save(records.last().unwrap().id).await.unwrap();
            }
        };
        tokio::join!(produce, consume);

        let reader = Reader::open_async(dir.path()).await.unwrap();
        let mut late = reader.consumer_async("late").await.unwrap();
        late.reset_async(Some(id(299))).await.unwrap();
        assert_eq!(late.batch(5).await.unwrap()[0].id, id(300));
        let all = Retention { records_max: Some(0), ..Retention::default() };
        assert_eq!(log.retain_async(&all).await.unwrap().first, Some(id(300)));
        log.close_async().await.unwrap();
    });
}

#[test]
fn a_larger_log_shrinks_to_a_new_limit_once_it_is_consumed() {
    let disk = SimDisk::new(1).disk();
    let log = open_with(&disk, &inline());
    let mut mail = log.consumer("mail").unwrap();
    (0..300).for_each(|_| assert!(log.append(TypeNo(1), MESSAGE).is_ok()));
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    assert_matches!(log.append(TypeNo(1), b"x"), Err(Error::SizeLimit { .. }));

    assert_eq!(drain(&mut mail), 300);
    log.append(TypeNo(1), b"x").unwrap();
    assert!(size(&disk) < LIMIT / 3);
    assert_eq!(drain(&mut mail), 1);
}

#[test]
fn skipped_ids_do_not_count_as_dropped() {
    let log = open_with(&SimDisk::new(1).disk(), &inline());
    log.limit_size(LIMIT, AtLimit::DropOldest).unwrap();
    fill(&log, 3);
    log.skip_to(id(1000), log.new_timeline().unwrap()).unwrap();
    (0..200).for_each(|_| assert!(log.append(TypeNo(1), MESSAGE).is_ok()));
    assert_eq!(log.take_dropped().unwrap().records + log.scan(..).count() as u64, 203);
}

#[test]
fn a_consumer_that_is_created_before_the_limit_is_set_costs_at_most_one_file() {
    let disk = SimDisk::new(1).disk();
    let log = open_with(&disk, &inline());
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    fill_up(&log);
    while log.append(TypeNo(1), &[1; 500]).is_ok() {}
    log.close().unwrap();

    let log = open_with(&disk, &inline());
    let _search = log.consumer("search").unwrap();
    log.limit_size(LIMIT, AtLimit::DropOldest).unwrap();
    assert!(size(&disk) <= LIMIT + MARGIN);
    log.append(TypeNo(1), b"x").unwrap();
    assert!(log.take_dropped().is_none_or(|dropped| dropped.records < 15));
}

#[test]
fn a_reader_that_finds_a_file_deleted_before_the_writer_has_reported_it_gets_trimmed() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options { level: Level::Os, ..inline() }).unwrap();
    log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
    fill_up(&log);
    log.sync().unwrap();
    let reader = Reader::open(dir.path()).unwrap();
    let disk = Disk::open(dir.path()).unwrap();
    let tail_before = disk.open_file(Path::new("tail")).unwrap().read_all(4096).unwrap();

    log.limit_size(LIMIT, AtLimit::DropOldest).unwrap();
    log.append(TypeNo(1), &MESSAGE.repeat(20)).unwrap();
    disk.edit_file(Path::new("tail")).unwrap().write_all_at(&tail_before, 0).unwrap();
    let read = reader.read(id(1));
    assert_matches!(read, Err(Error::Trimmed { .. }), "{read:?}");
}

#[test]
fn rollbacks_skips_and_marks_stay_within_the_limit_too() {
    type Change = fn(&Log) -> Result<(), Error>;
    let changes: [Change; 4] = [
        |log| log.finalize(id(1)),
        |log| log.fence(1),
        |log| log.truncate_after(log.last().unwrap().previous()),
        |log| log.skip_to(log.next_id().next(), log.new_timeline()?),
    ];
    for change in changes {
        let disk = SimDisk::new(1).disk();
        let log = open_with(&disk, &inline());
        log.limit_size(LIMIT, AtLimit::Refuse).unwrap();
        let mut mail = log.consumer("mail").unwrap();
        fill_up(&log);
        let error = (0..10_000).find_map(|_| change(&log).err()).unwrap();
        assert!(matches!(error, Error::SizeLimit { .. }) && size(&disk) <= LIMIT + MARGIN, "{error}");

        drain(&mut mail);
        log.append(TypeNo(1), MESSAGE).unwrap();
        change(&log).unwrap();
    }
}

#[test]
fn the_preallocated_space_of_an_earlier_file_drops_no_record() {
    let disk = SimDisk::new(1).disk();
    let log = open_with(&disk, &inline());
    let mut mail = log.consumer("mail").unwrap();
    (0..150).for_each(|_| assert!(log.append(TypeNo(1), MESSAGE).is_ok()));
    drain(&mut mail);
    fill(&log, 1);
    drop((mail, log));

    for _ in 0..2 {
        let log = open_with(&disk, &inline());
        log.limit_size(2 * LIMIT, AtLimit::DropOldest).unwrap();
        (0..40).for_each(|_| assert!(log.append(TypeNo(1), MESSAGE).is_ok()));
        assert_eq!(log.take_dropped(), None);
    }
}

#[test]
fn what_no_limit_can_hold_is_rejected_at_once() {
    let log = open_with(&SimDisk::new(1).disk(), &inline());
    assert_matches!(log.limit_size(LIMIT - 1, AtLimit::Wait), Err(Error::BadParameters { .. }));
    log.limit_size(LIMIT, AtLimit::Wait).unwrap();
    assert_matches!(log.append(TypeNo(1), &vec![0; 300_000]), Err(Error::TooLarge { .. }));
    log.append(TypeNo(1), &vec![0; 260_000]).unwrap();

    let options = Options { parameters: Some(Parameters::format_1()), ..inline() };
    let original = open_with(&SimDisk::new(1).disk(), &options);
    assert_matches!(original.limit_size(LIMIT, AtLimit::Wait), Err(Error::Unsupported { .. }));
}

#[test]
fn a_full_disk_fails_appends_only_until_it_has_space_again() {
    let sim = SimDisk::new(1);
    let log = open_with(&sim.disk(), &inline());
    let mut mail = log.consumer("mail").unwrap();
    log.limit_size(LIMIT, AtLimit::Wait).unwrap();
    sim.capacity(LIMIT / 2);
    assert_matches!(fill_up(&log), Error::DiskFull(_));
    drain(&mut mail);
    log.append(TypeNo(1), MESSAGE).unwrap();
}

/// A program with a bounded log and two backends, which is killed at random calls of its disk.
struct Outbox {
    sim: SimDisk,
    options: Options,
    at_limit: AtLimit,
    random: Random,
    /// The length of each acknowledged record, by its id.
    acknowledged: BTreeMap<u64, usize>,
    /// The length of each record that each backend has received. `None` if it was told that the record was dropped.
    received: [BTreeMap<u64, Option<usize>>; 2],
}

impl Outbox {
    /// Runs until the first error of the disk. The last run takes no steps, and lets the backends catch up.
    fn run(&mut self, steps: u64) -> Result<(), Error> {
        let log = Log::open_on(&self.sim.disk(), &Clock::system(), self.options.clone())?;
        log.limit_size(LIMIT, self.at_limit)?;
        let mut backends = [log.consumer("mail")?, log.consumer("search")?];

        // Each backend stalls in a third of the runs.
        let is_stalled = [self.random.once_in(3), self.random.once_in(3)];
        for _ in 0..steps {
            match usize::try_from(self.random.below(6)).unwrap() {
                index @ 0..2 if !is_stalled[index] => drop(self.consume(index, &mut backends[index])?),
                _ => self.produce(&log)?,
            }
            assert!(size(&self.sim.disk()) <= LIMIT + MARGIN, "{} bytes", size(&self.sim.disk()));
        }
        for (index, backend) in backends.iter_mut().enumerate().filter(|_| steps == 0) {
            while self.consume(index, backend)? {}
        }
        Ok(())
    }

    fn produce(&mut self, log: &Log) -> Result<(), Error> {
        let (count, len_max) = [(1, 200_000), (3, 20_000), (3, 20_000), (40, 30)][self.index(4)];
        let bytes = vec![7; self.index(len_max)];
        let batch = (0..count).fold(Batch::new(), |batch, _| batch.push(TypeNo(1), &bytes));
        match log.append_batch(&batch) {
            Err(Error::SizeLimit { .. }) => assert_eq!(self.at_limit, AtLimit::Refuse),
            appended => {
                let first = appended?.first.unwrap().get();
                self.acknowledged.extend((first..first + count).map(|id| (id, bytes.len())));
            }
        }
        Ok(())
    }

    /// Returns false if the backend has caught up.
    fn consume(&mut self, index: usize, backend: &mut Consumer) -> Result<bool, Error> {
        let records = match backend.next_batch(1 + self.index(200)) {
            Err(Error::Trimmed { first }) if self.at_limit == AtLimit::DropOldest => {
                let next = self.received[index].keys().next_back().map_or(1, |last| last + 1);
                self.received[index].extend((next..first.get()).map(|id| (id, None)));
                return Ok(true);
            }
            records => records?,
        };
        self.received[index].extend(records.iter().map(|record| (record.id.get(), Some(record.bytes.len()))));
        let Some(last) = records.last() else { return Ok(false) };
        backend.commit(last.id).map(|()| true)
    }

    fn index(&mut self, bound: u64) -> usize {
        usize::try_from(self.random.below(bound)).unwrap()
    }
}

#[test]
fn a_bounded_log_stays_within_its_limit_and_delivers_every_record_through_kills() {
    for seed in seeds(repetitions(20, 600)) {
        println!("seed {seed}");
        let parameters = Parameters {
            max_size_data_file: [16 << 20, 16 << 20, 32 << 10][usize::try_from(seed % 3).unwrap()],
            index_num_per_file: if seed % 5 == 0 { 100 } else { 1 << 20 },
            index_file_num_per_dir: 4,
            ..Parameters::format_2()
        };
        let mut outbox = Outbox {
            sim: SimDisk::new(seed),
            options: Options { parameters: Some(parameters), ..inline() },
            at_limit: if seed % 4 == 3 { AtLimit::DropOldest } else { AtLimit::Refuse },
            random: Random::new(seed),
            acknowledged: BTreeMap::new(),
            received: Default::default(),
        };

        for _ in 0..30 {
            let sim = outbox.sim.clone();
            let is_interrupted = outbox.random.once_in(2);
            if is_interrupted {
                sim.crash_at(sim.calls() + outbox.random.below(4000));
            }
            let steps = 1 + outbox.random.below(100);
            if let Err(error) = outbox.run(steps) {
                assert!(is_interrupted && matches!(error, Error::Io(_) | Error::Poisoned(_)), "{error}");
            }
            if outbox.random.once_in(2) {
                sim.kill();
            } else {
                sim.crash();
            }
            assert!(size(&sim.disk()) <= LIMIT + MARGIN, "{} bytes", size(&sim.disk()));
        }

        outbox.run(0).unwrap();
        assert!(outbox.acknowledged.values().sum::<usize>() as u64 > 3 * LIMIT);
        for (id, len) in &outbox.acknowledged {
            for received in &outbox.received {
                assert!(received[id].is_none_or(|found| found == *len), "record {id}");
            }
        }
        assert_eq!(check_on(&outbox.sim.disk()).unwrap().list, []);
    }
}
