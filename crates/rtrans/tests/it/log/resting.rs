//! Tests that an idle log costs little, and that a suspended one (`Log::rest`) is still safe from other writers.
#![expect(
    clippy::disallowed_methods,
    reason = "the tests look at the process, and change logs behind their writers"
)]

use std::assert_matches;
use std::fs;
use std::os::unix::fs::MetadataExt;

use host::sim::{Fault, Times};

use super::*;

/// Returns how many handles this process has of a directory, and of anything in it. On overlayfs, as in a container,
/// locks keep theirs, and are not counted.
fn handles_in(dir: &Path) -> usize {
    let targets =
        fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let is_overlay = Disk::open_existing(dir).unwrap().file_system().unwrap() == "overlay";
    let is_lock = |target: &Path| target.ends_with("LOCK") || target.starts_with(dir.join("transid.lock"));
    targets.filter(|target| target.starts_with(dir) && !(is_overlay && is_lock(target))).count()
}

fn disk_bytes(dir: &Path) -> u64 {
    let bytes_of = |entry: fs::DirEntry| {
        let metadata = entry.metadata().unwrap();
        metadata.blocks() * 512 + if metadata.is_dir() { disk_bytes(&entry.path()) } else { 0 }
    };
    fs::read_dir(dir).unwrap().map(Result::unwrap).map(bytes_of).sum()
}

fn with_threads() -> [Options; 2] {
    of_both_formats().map(|options| Options { threads: Threads::Own, ..options })
}

/// Returns the id of the thread that wakes a future of the log, which is the log's own.
#[cfg(feature = "async")]
fn own_thread(sim: &SimDisk, log: &Log, ended: std::sync::mpsc::SyncSender<()>) -> std::thread::ThreadId {
    use std::cell::Cell;
    use std::sync::mpsc::{SyncSender, sync_channel};
    use std::task::{Context, Wake, Waker};

    thread_local!(static ENDED: Cell<Option<SyncSender<()>>> = const { Cell::new(None) });
    struct Witness(SyncSender<std::thread::ThreadId>, SyncSender<()>);
    impl Wake for Witness {
        fn wake(self: std::sync::Arc<Self>) {
            // The sender is dropped when this thread ends.
            ENDED.set(Some(self.1.clone()));
            self.0.send(std::thread::current().id()).unwrap();
        }
    }
    let (sender, woken) = sync_channel(1);
    let held = sim.hold_syncs();
    let waker = Waker::from(std::sync::Arc::new(Witness(sender, ended)));
    let ticket = std::pin::pin!(log.append_async(TypeNo(1), b"x").unwrap());
    assert!(ticket.poll(&mut Context::from_waker(&waker)).is_pending());
    drop(held);
    woken.recv().unwrap()
}

#[cfg(feature = "async")]
#[test]
fn the_thread_of_an_idle_log_ends_and_the_next_ticket_starts_another() {
    use std::sync::mpsc::{RecvTimeoutError, sync_channel};
    let sim = SimDisk::new(1);
    let log = open(&sim.disk());
    let threads = [(); 2].map(|()| {
        let (sender, ended) = sync_channel(1);
        let thread = own_thread(&sim, &log, sender);
        assert_eq!(ended.recv_timeout(Duration::from_mins(1)), Err(RecvTimeoutError::Disconnected));
        thread
    });
    assert_ne!(threads[0], threads[1]);
}

/// Returns how many KiB of a mapped file count as memory of this process.
fn resident_kib(file: &Path) -> u64 {
    let maps = fs::read_to_string("/proc/self/smaps").unwrap();
    let of_file = maps.lines().skip_while(|line| !line.ends_with(file.to_str().unwrap()));
    let mut sizes = of_file.filter_map(|line| line.strip_prefix("Rss:")?.trim().strip_suffix(" kB"));
    sizes.next().expect("the file is mapped").parse().unwrap()
}

#[test]
fn files_that_were_read_in_passing_leave_the_memory_with_their_indexes() {
    host::needs_linux!("/proc");
    let dir = tempfile::tempdir().unwrap();
    let parameters = Parameters { max_size_data_file: 1 << 20, ..Parameters::format_2() };
    let log = Log::open(dir.path(), Options { parameters: Some(parameters), ..small() }).unwrap();
    for _ in 0..1_200 {
        log.append_at(Level::Os, TypeNo(1), &[7; 10_000]).unwrap();
    }
    log.close().unwrap();
    let reader = Reader::open(dir.path()).unwrap();
    let early = ["0/data.2", "0/index.2"].map(|name| dir.path().canonicalize().unwrap().join(name));
    assert!(reader.batches(..).all(|batch| batch.is_ok()));
    assert!(early.iter().all(|file| resident_kib(file) > 0));
    assert!(reader.batches(..).in_passing().all(|batch| batch.is_ok()));
    assert_eq!(early.map(|file| resident_kib(&file)), [0, 0]);
}

#[test]
fn a_resting_log_has_no_handles_and_continues_with_the_next_call() {
    host::needs_linux!("/proc");
    for options in with_threads() {
        let dir = tempfile::tempdir().unwrap();
        let log = Log::open(dir.path(), options.clone()).unwrap();
        log.rest().unwrap();
        let mut beside = Reader::open(dir.path()).unwrap().follow(id(1));
        for round in 1..=6 {
            fill(&log, 16);
            drop(log.append_async(TypeNo(1), b"ticket").unwrap());
            log.rest().unwrap();
            assert_eq!(ids(&log).len(), round * 17);
            assert!(beside.by_ref().take(17).all(|record| record.is_ok()));
        }
        drop(beside);
        log.consumer("c").unwrap().commit(id(50)).unwrap();
        log.rest().unwrap();
        log.truncate_after(Some(id(100))).unwrap();
        log.rest().unwrap();
        assert_eq!((log.consumers().unwrap()[0].lag, handles_in(dir.path())), (50, 0));
        assert_matches!(Log::open(dir.path(), options.clone()), Err(Error::Locked { .. }));
        log.clone().close().unwrap();
        let again = Log::open(dir.path(), options).unwrap();
        assert!(again.recovery().is_clean() && ids(&again).len() == 100, "{}", again.recovery());
    }
}

#[test]
fn a_log_that_was_changed_while_it_rested_acknowledges_and_writes_nothing() {
    type Change = fn(&Path) -> Option<Log>;
    fn intrude(dir: &Path) -> Log {
        fs::remove_file(dir.join("LOCK")).unwrap();
        let other = Log::open(dir, Options::default()).unwrap();
        fill(&other, 1);
        other
    }

    let changes: [(&str, Change); 7] = [
        ("another writer is there", |dir| Some(intrude(dir))),
        ("another writer was there", |dir| intrude(dir).close().map(|()| None).unwrap()),
        ("another writer was there, and its lock file is gone", |dir| {
            drop(intrude(dir));
            fs::remove_file(dir.join("LOCK")).map(|()| None).unwrap()
        }),
        ("it was handed over", |dir| Reader::open(dir).unwrap().hand_over().map(|()| None).unwrap()),
        ("another log has its place", |dir| {
            fs::remove_dir_all(dir).unwrap();
            Log::open(dir, Options::default()).unwrap().close().map(|()| None).unwrap()
        }),
        ("its data file was replaced", |dir| {
            fs::copy(dir.join("0/data.0"), dir.join("copy")).unwrap();
            fs::rename(dir.join("copy"), dir.join("0/data.0")).map(|()| None).unwrap()
        }),
        ("its data file was removed", |dir| fs::remove_file(dir.join("0/data.0")).map(|()| None).unwrap()),
    ];

    for options in with_threads() {
        for (what, change) in changes {
            let place = tempfile::tempdir().unwrap();
            let dir = place.path().join("log");
            let log = Log::open(&dir, options.clone()).unwrap();
            fill(&log, 3);
            log.rest().unwrap();

            let other = change(&dir);
            let files = || ["tail", "0/data.0"].map(|name| fs::read(dir.join(name)).ok());
            let before = files();
            let error = log.append(TypeNo(1), b"late").unwrap_err();
            let is_final =
                matches!(error, Error::Locked { .. } | Error::Replaced { .. }) && !error.is_transient();
            assert!(is_final && log.rest().is_err() && log.close().is_err(), "{what}: {error}");
            assert!(files() == before, "{what}: the old writer has written");
            if let Some(other) = other {
                fill(&other, 1);
            }
        }
    }
}

#[test]
fn a_resting_log_whose_lock_file_was_deleted_locks_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options::default()).unwrap();
    log.rest().unwrap();
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    fill(&log, 1);
    log.rest().unwrap();
    assert_matches!(Log::open(dir.path(), Options::default()), Err(Error::Locked { pid: Some(_), .. }));
}

#[test]
fn a_log_without_handles_stays_at_rest_with_durable_records() {
    for options in of_both_formats() {
        let sim = SimDisk::new(2);
        let log = open_with(&sim.disk(), &options);
        log.append_at(Level::Os, TypeNo(1), b"one").unwrap();
        for (call, is_trim) in [(1, false), (1, true), (2, false), (2, true)] {
            log.rest().unwrap();
            sim.fail_call(sim.calls() + call, Fault::Emfile, Times::Once);
            let failed =
                if is_trim { log.trim_before(id(1)).err() } else { log.append(TypeNo(1), b"no").err() };
            assert!(
                matches!(failed, Some(Error::NoHandles(_))) && log.failure().is_none(),
                "{call}: {failed:?}"
            );
        }
        let cut = sim.fork();
        cut.crash_as(0);
        assert_eq!(ids(&open_with(&cut.disk(), &options)), [1]);
        assert_eq!(log.append(TypeNo(1), b"two").unwrap(), id(2));
    }
}

#[test]
fn a_resting_log_is_closed_without_a_free_handle() {
    for options in of_both_formats() {
        let sim = SimDisk::new(4);
        let log = open_with(&sim.disk(), &options);
        log.append_at(Level::Os, TypeNo(1), b"one").unwrap();
        log.rest().unwrap();
        sim.fail_call(sim.calls() + 1, Fault::Emfile, Times::Forever);
        log.close().unwrap();
        sim.crash();
        let again = open_with(&sim.disk(), &options);
        assert!(again.recovery().damaged.is_empty() && ids(&again) == [1], "{}", again.recovery());
    }
}

#[test]
fn a_second_close_repeats_the_failure_of_the_first() {
    let sim = SimDisk::new(5);
    let log = open_small(&sim.disk());
    log.rest().unwrap();
    drop(log.append_async(TypeNo(1), b"lost").unwrap());
    sim.fail_call(sim.calls() + 1, Fault::Emfile, Times::Forever);
    for _ in 0..2 {
        assert_matches!(log.clone().close(), Err(Error::NoHandles(_)));
    }
}

#[test]
fn an_open_consumer_keeps_its_name_without_a_handle() {
    host::needs_linux!("/proc");
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options::default()).unwrap();
    fill(&log, 3);
    let mut consumer = log.consumer("c").unwrap();
    assert_eq!(consumer.next_batch(1).unwrap().len(), 1);
    consumer.commit(id(1)).unwrap();
    log.rest().unwrap();
    assert_eq!((consumer.next_batch(9).unwrap().len(), handles_in(dir.path())), (2, 0));
    let beside = Reader::open(dir.path()).unwrap();
    assert_matches!(beside.consumer("c"), Err(Error::Locked { pid: Some(_), .. }));
    drop(consumer);
    assert_eq!(beside.consumer("c").unwrap().position(), Some(id(1)));
}

#[test]
fn a_log_takes_little_disk_until_it_grows() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options { level: Level::Os, ..Options::default() }).unwrap();
    fill(&log, 300);
    log.truncate_after(Some(id(200))).unwrap();
    log.rest().unwrap();
    assert!(disk_bytes(dir.path()) < 1 << 20, "{}", disk_bytes(dir.path()));
    (0..700).for_each(|_| assert!(log.append(TypeNo(1), &[7; 10_000]).is_ok()));
    log.close().unwrap();
    let lens =
        [1, 2, 3, 4].map(|number| fs::metadata(dir.path().join(format!("0/data.{number}"))).unwrap().len());
    assert_eq!(lens, [256 << 10, 1 << 20, 4 << 20, 16 << 20]);
}

#[test]
fn the_room_of_a_trimmed_short_file_is_used_on_a_full_disk() {
    let sim = SimDisk::new(3);
    let log =
        open_with(&sim.disk(), &Options { threads: Threads::None, level: Level::Os, ..Options::default() });
    sim.capacity((1280 << 10) + 8192);
    let error = (0..1000).find_map(|_| log.append(TypeNo(1), &[7; 10_000]).err());
    assert_matches!(error, Some(Error::DiskFull(_)), "{error:?}");
    log.trim_before(log.last().unwrap()).unwrap();
    log.append(TypeNo(1), &[7; 10_000]).unwrap();
}
