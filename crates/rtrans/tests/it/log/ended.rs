//! Tries every public call of a log, its reader and its consumers after each way in which the log can end.

use std::assert_matches;
use std::fmt::Debug;
use std::time::SystemTime;

use rtrans::{Batches, Consumer, Follow, Scan, ScanRev, Scrub};

use super::*;
#[cfg(feature = "async")]
use crate::futures::{block_on, next_of};

/// A log of nine records, and handles that were in use before it ended. Each has records left to return.
struct Handles {
    log: Log,
    reader: Reader,
    consumer: Consumer,
    /// A consumer that has neither read nor committed.
    unused: Consumer,
    follow: Follow,
    scans: [Scan; 2],
    batches: Batches,
    reverse: ScanRev,
    place: tempfile::TempDir,
}

/// Makes a call, and returns its error.
type Call = fn(&mut Handles) -> Option<Error>;

const TYPE: TypeNo = TypeNo(1);

const OF_THE_LOG: &[(&str, Call)] = &[
    ("append", |it| it.log.append(TYPE, b"x").err()),
    ("append_at", |it| it.log.append_at(Level::Os, TYPE, b"x").err()),
    ("append_async", |it| it.log.append_async(TYPE, b"x").err()),
    ("append_batch", |it| it.log.append_batch(&Batch::new()).err()),
    ("append_batch_async", |it| it.log.append_batch_async(&Batch::new()).err()),
    ("append_if", |it| it.log.append_if(None, TYPE, b"x").err()),
    ("sync", |it| it.log.sync().err()),
    ("rest", |it| it.log.rest().err()),
    ("read", |it| it.log.read(id(1)).err()),
    ("scan", |it| only_error(it.log.scan(..))),
    ("batches", |it| only_error(it.log.batches(..=id(2)))),
    ("scan_rev", |it| only_error(it.log.scan_rev(..))),
    ("tail", |it| only_error(it.log.tail(0))),
    ("seek_time", |it| it.log.seek_time(SystemTime::UNIX_EPOCH).err()),
    ("follow", |it| only_error(it.log.follow(id(10)))),
    ("consumers", |it| it.log.consumers().err()),
    ("consumer", |it| it.log.consumer("new").err()),
    ("position", |it| it.log.position("input").err()),
    ("take_back", |it| it.log.take_back().err()),
    ("new_timeline", |it| it.log.new_timeline().err()),
    ("keyed_appends", |it| it.log.keyed_appends().err()),
    ("failure", |it| it.log.failure()),
    ("trim_before", |it| it.log.trim_before(id(1)).err()),
    ("retain", |it| it.log.retain(&Retention::default()).err()),
    ("first_kept", |it| {
        it.log.first_kept(&Retention { consumers: Consumers::Ignore, ..Retention::default() }).err()
    }),
    ("who_blocks", |it| it.log.who_blocks(id(9)).err()),
    ("truncate_after", |it| it.log.truncate_after(None).err()),
    ("finalize", |it| it.log.finalize(id(1)).err()),
    ("finalized", |it| it.log.finalized().err()),
    ("fence", |it| it.log.fence(1).err()),
    ("backup", |it| it.log.backup(it.place.path().join("copy")).err()),
    ("scrub", |it| it.log.scrub(&Scrub::default()).err()),
];

const OF_THE_READER: &[(&str, Call)] = &[
    ("refresh", |it| it.reader.refresh().err()),
    ("read of a record", |it| it.reader.read(id(9)).err()),
    ("read after the end", |it| it.reader.read(id(10)).err()),
    ("scan by type", |it| only_error(it.reader.scan(..).types([TYPE]))),
    ("follow from the first record", |it| only_error(it.reader.follow(id(1)))),
    ("look", |it| it.reader.look(it.reader.place(id(1))).err()),
    ("consumer_status", |it| it.reader.consumer_status("used").err()),
    ("consumers_in_role", |it| it.reader.consumers_in_role("role").err()),
    ("give_role", |it| it.reader.give_role("used", "role").err()),
    ("remove_consumer", |it| it.reader.remove_consumer("nobody").err()),
    ("expect_kept", |it| it.reader.expect_kept(id(1), it.reader.moment()).err()),
    ("expect_in_place", |it| it.reader.expect_in_place().err()),
    ("gaps", |it| it.reader.gaps().err()),
    ("hand_over", |it| it.reader.hand_over().err()),
    ("the reader's backup", |it| it.reader.backup(it.place.path().join("copy")).err()),
    ("next_within", |it| it.follow.next_within(Duration::MAX).err()),
];

const OF_CONSUMERS: &[(&str, Call)] = &[
    ("next_batch", |it| it.consumer.next_batch(9).err()),
    ("next_batch of none", |it| it.consumer.next_batch(0).err()),
    ("the first next_batch", |it| it.unused.next_batch(9).err()),
    ("wait_batch", |it| it.consumer.wait_batch(9, Duration::MAX).err()),
    ("commit", |it| it.consumer.commit(id(2)).err()),
    ("commit backwards", |it| it.consumer.commit(id(1)).err()),
    ("commit after the end", |it| it.consumer.commit(id(99)).err()),
    ("commit_async", |it| it.consumer.commit_async(id(3)).err()),
    ("reset", |it| it.consumer.reset(Some(id(1))).err()),
    ("reset to the beginning", |it| it.consumer.reset(None).err()),
];

#[cfg(feature = "async")]
const OF_TASKS: &[(&str, Call)] = &[
    ("enqueue", |it| block_on(it.log.enqueue(&Batch::new())).err()),
    ("sync_async", |it| block_on(it.log.sync_async()).err()),
    ("batch", |it| block_on(it.consumer.batch(9)).err()),
    ("batch of none", |it| block_on(it.consumer.batch(0)).err()),
    ("save", |it| block_on(it.consumer.save(id(3))).err()),
    ("stream", |it| {
        let mut follow = it.log.follow(id(1));
        only_error(std::iter::from_fn(|| next_of(&mut follow)))
    }),
];

#[cfg(not(feature = "async"))]
const OF_TASKS: &[(&str, Call)] = &[];

/// These iterators end with their error, so each can be tried once.
const OF_BEGUN_ITERATORS: &[(&str, Call)] = &[
    ("a begun scan", |it| only_error(&mut it.scans[0])),
    ("a begun scan by type", |it| only_error(&mut it.scans[1])),
    ("begun batches", |it| only_error(&mut it.batches)),
    ("a begun scan_rev", |it| only_error(&mut it.reverse)),
    ("a begun follower", |it| only_error(&mut it.follow)),
];

/// Returns the error of an iterator that has no other item.
fn only_error<T: Debug>(mut items: impl Iterator<Item = Result<T, Error>>) -> Option<Error> {
    items.next()?.err().filter(|_| items.next().is_none())
}

impl Handles {
    fn new(disk: &Disk, options: &Options) -> Handles {
        let log = open_with(disk, options);
        fill(&log, 9);
        let mut consumer = log.consumer("used").unwrap();
        let unused = log.consumer("unused").unwrap();
        assert_eq!(consumer.next_batch(2).unwrap().len(), 2);
        consumer.commit(id(2)).unwrap();
        let mut follow = log.follow(id(1));
        let mut reverse = log.scan_rev(..);
        let mut scans = [log.scan(..), log.scan(..).types([TYPE])];
        assert!(follow.next().is_some() && reverse.next().is_some());
        assert!(scans.iter_mut().all(|scan| scan.next().is_some()));
        let reader = log.reader().clone();
        let batches = log.batches(..);
        let place = tempfile::tempdir().unwrap();
        Handles { log, reader, consumer, unused, follow, scans, batches, reverse, place }
    }

    /// Checks that each call fails with an error that has these words.
    fn expect_errors(&mut self, tables: &[&[(&str, Call)]], words: &str) {
        let is_right = |error: &Error| error.to_string().contains(words) && !error.is_transient();
        let answers = tables.concat().into_iter().map(|(name, call)| (name, call(self)));
        let wrong: Vec<_> = answers.filter(|(_, error)| !error.as_ref().is_some_and(is_right)).collect();
        assert!(wrong.is_empty(), "these calls do not say {words:?}: {wrong:?}");
        // Calls that have no error to return say what was true at the end.
        let Handles { log, consumer, .. } = self;
        assert_eq!((log.first(), log.last()), (Some(id(1)), Some(id(9))));
        assert_eq!((log.first_id(), log.next_id(), consumer.position()), (id(1), id(10), Some(id(2))));
    }

    /// Checks all calls: at once, and beside a later writer that has replaced records.
    fn expect_end(mut self, words: &str, open_again: impl FnOnce() -> Log) {
        let all = [OF_THE_LOG, OF_THE_READER, OF_CONSUMERS, OF_TASKS];
        self.expect_errors(&all, words);
        let later = open_again();
        let _names = ["used", "unused"].map(|name| later.consumer(name).unwrap());
        later.truncate_after(Some(id(1))).unwrap();
        fill(&later, 12);
        self.expect_errors(&[OF_BEGUN_ITERATORS], words);
        self.expect_errors(&all, words);
        for _ in 0..2 {
            let closed = self.log.clone().close().map_err(|error| error.to_string());
            assert_eq!(closed.is_ok(), words.contains("closed"), "{closed:?}");
            assert!(closed.err().is_none_or(|error| error.contains(words)));
        }
        self.expect_errors(&all, words);
        drop(self);
        fill(&later, 1);
        assert_eq!(ids(&later).len(), 14);
        assert_matches!(later.consumer("used"), Err(Error::Locked { .. }));
    }
}

fn all_options() -> impl Iterator<Item = Options> {
    of_both_formats().into_iter().flat_map(|one| [Options { threads: Threads::Own, ..one.clone() }, one])
}

#[test]
fn every_call_says_that_the_log_is_closed_or_has_failed_and_the_log_opens_again() {
    type End = fn(&Log, &SimDisk);
    let ends: [(&str, End); 3] = [
        ("the log is closed", |log, _| log.clone().close().unwrap()),
        ("a write failed", |log, sim| {
            sim.fail_sync_next();
            log.append(TYPE, b"lost").unwrap_err();
        }),
        ("a write failed", |log, sim| {
            sim.fail_sync_next();
            drop(log.append_async(TYPE, b"lost").unwrap());
            // Opening a consumer commits the ticket, unless the log's own thread is faster.
            log.consumer("late").unwrap_err();
        }),
    ];
    for options in all_options() {
        for (words, end) in ends {
            let sim = SimDisk::new(1);
            let handles = Handles::new(&sim.disk(), &options);
            end(&handles.log, &sim);
            handles.expect_end(words, || open_with(&sim.disk(), &options));
        }
    }
}

#[test]
fn every_call_says_that_the_log_was_lost_and_the_log_opens_again() {
    for options in of_both_formats() {
        let place = tempfile::tempdir().unwrap();
        let [dir, moved] = ["log", "moved"].map(|name| place.path().join(name));
        let handles = Handles::new(&Disk::open(&dir).unwrap(), &options);
        Disk::open(place.path()).unwrap().rename(Path::new("log"), Path::new("moved")).unwrap();
        handles.log.append(TYPE, b"lost").unwrap_err();
        handles.expect_end("was moved", || Log::open(&moved, options.clone()).unwrap());

        let handles = Handles::new(&Disk::open(&dir).unwrap(), &options);
        handles.reader.hand_over().unwrap();
        handles.expect_end("taken over", || Log::open_follower(&dir, options.clone()).unwrap());
    }
}

#[test]
fn a_follower_that_gets_the_failure_can_open_the_log_at_once() {
    for (seed, options) in (0..20).flat_map(|seed| all_options().map(move |options| (seed, options))) {
        let sim = SimDisk::new(seed);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 1);
        let _consumer = log.consumer("c").unwrap();
        sim.fail_sync_next();
        std::thread::scope(|scope| {
            scope.spawn(|| log.append(TYPE, b"lost").unwrap_err());
            assert_matches!(log.follow(id(2)).next(), Some(Err(Error::Poisoned(_))));
            open_with(&sim.disk(), &options).consumer("c").unwrap();
        });
    }
}
