//! Tests that closing a log, or its failure, ends everything, and that it can be opened again at once.

use std::assert_matches;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::*;

/// Ends a log in one way. The directory is in a temporary one.
type Ending = fn(&Log, &Path);

const ENDINGS: [(&str, Ending); 3] = [
    ("the log is closed", |log, _| log.clone().close().unwrap()),
    ("taken over", |log, _| log.reader().hand_over().unwrap()),
    ("was moved", |log, dir| {
        let parent = Disk::open(dir.parent().unwrap()).unwrap();
        parent.rename(Path::new("log"), Path::new("moved")).unwrap();
        log.append(TypeNo(1), b"lost").unwrap_err();
    }),
];

/// Checks that waiting and later calls end with an error that has these words. The log has three records.
fn expect_end(log: &Log, words: &str, end: impl FnOnce()) {
    let mut waiting = log.consumer("waiting").unwrap();
    let mut late = log.consumer("late").unwrap();
    assert_eq!(waiting.next_batch(9).unwrap().len(), 3);
    let expect = |call: &str, error: Option<Error>| {
        let is_right =
            error.as_ref().is_some_and(|error| error.to_string().contains(words) && !error.is_transient());
        assert!(is_right, "{call} does not say {words:?}: {error:?}");
    };

    thread::scope(|scope| {
        let consuming = scope.spawn(|| waiting.wait_batch(9, Duration::MAX));
        let following = scope.spawn(|| log.follow(id(4)).collect::<Vec<_>>());
        end();
        expect("a waiting consumer", consuming.join().unwrap().err());
        let mut items = following.join().unwrap();
        assert_eq!(items.len(), 1, "{items:?}");
        expect("a waiting follower", items.remove(0).err());
    });

    for _ in 0..2 {
        expect("scan", log.scan(..).next().unwrap().err());
        expect("next_batch", waiting.next_batch(9).err());
        expect("next_within", log.follow(id(4)).next_within(Duration::MAX).err());
        expect("commit", waiting.commit(id(3)).err());
        expect("commit_async", waiting.commit_async(id(3)).err());
        expect("reset", waiting.reset(Some(id(1))).err());
        expect("append", log.append(TypeNo(1), b"x").err());
        expect("append_async", log.append_async(TypeNo(1), b"x").err());
        expect("sync", log.sync().err());
        expect("trim_before", log.trim_before(id(2)).err());
        expect("consumer", log.consumer("new").err());
        expect("remove_consumer", log.reader().remove_consumer("waiting").err());
        expect("give_role", log.reader().give_role("waiting", "role").err());
        expect("position", log.position("input").err());
        expect("keyed_appends", log.keyed_appends().err());
        expect("finalized", log.finalized().err());
        expect("take_back", log.take_back().err());
        // The same holds after the close that a failure asks for.
        drop(log.clone().close());
    }
    expect("a late consumer", late.next_batch(9).err());
}

#[test]
fn every_call_says_why_the_log_has_ended() {
    for (words, end) in ENDINGS {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("log");
        let log = Log::open(&dir, Options::default()).unwrap();
        fill(&log, 3);
        expect_end(&log, words, || end(&log, &dir));
    }
}

#[test]
fn every_call_says_that_a_sync_has_failed() {
    for options in of_both_formats() {
        let sim = SimDisk::new(1);
        let log = open_with(&sim.disk(), &Options { threads: Threads::Own, ..options });
        fill(&log, 3);
        expect_end(&log, "a write failed", || {
            sim.fail_sync_next();
            log.append(TypeNo(1), b"lost").unwrap_err();
        });
    }
}

#[test]
fn a_closed_log_can_be_opened_again_while_its_old_handles_live_and_write_nothing() {
    for (options, has_failed) in
        of_both_formats().into_iter().flat_map(|one| [(one.clone(), false), (one, true)])
    {
        let sim = SimDisk::new(2);
        let old = open_with(&sim.disk(), &options);
        fill(&old, 25);
        let mut known = old.consumer("known").unwrap();
        let mut unnoted = old.consumer("unnoted").unwrap();
        known.commit(id(22)).unwrap();
        old.trim_before(id(21)).unwrap();
        if has_failed {
            sim.fail_sync_next();
            old.append(TypeNo(1), b"lost").unwrap_err();
        }
        assert_eq!(old.clone().close().is_err(), has_failed);
        let new = open_with(&sim.disk(), &options);
        let again = new.consumer("known").unwrap();
        assert_eq!(again.position(), Some(id(22)));
        fill(&new, 1);
        let before = sim.files().unwrap();
        assert!(known.commit(id(23)).is_err() && known.reset(None).is_err() && old.sync().is_err());
        assert!(unnoted.next_batch(99).is_err());
        drop((known, unnoted, old));
        assert!(sim.files().unwrap() == before, "an old handle has written");
        assert_matches!(new.consumer("known"), Err(Error::Locked { .. }));
        fill(&new, 1);
    }
}

#[test]
fn locks_end_at_once_while_another_thread_starts_programs() {
    let dir = tempfile::tempdir().unwrap();
    let is_done = AtomicBool::new(false);
    let reopen = || {
        for _ in 0..40 {
            let log = Log::open(dir.path(), Options::default())?;
            (0..20).try_for_each(|_| log.consumer("c").map(drop))?;
            log.close()?;
        }
        Ok::<(), Error>(())
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                Command::new("true").status().unwrap();
            }
        });
        let reopened = reopen();
        is_done.store(true, Ordering::Relaxed);
        reopened.unwrap();
    });
}

#[test]
fn a_busy_consumer_is_said_to_be_in_use() {
    let log = open(&SimDisk::new(3).disk());
    let _first = log.consumer("billing").unwrap();
    let error = log.consumer("billing").unwrap_err();
    assert!(
        error.is_transient() && error.to_string().contains("consumer billing of the log in /sim is in use"),
        "{error}"
    );
}

#[test]
fn a_commit_does_not_move_a_consumer_back_unless_a_rollback_has() {
    for (options, is_beside) in
        of_both_formats().into_iter().flat_map(|one| [(one.clone(), false), (one, true)])
    {
        let sim = SimDisk::new(4);
        let log = open_with(&sim.disk(), &options);
        fill(&log, 9);
        let reader = if is_beside { Reader::open_on(&sim.disk()).unwrap() } else { log.reader().clone() };
        let mut consumer = reader.consumer("c").unwrap();
        consumer.commit(id(8)).unwrap();
        consumer.commit(id(8)).unwrap();
        assert_matches!(consumer.commit(id(3)), Err(Error::Backwards { position, .. }) if position == id(8));
        assert!(consumer.commit_async(id(3)).is_err());
        assert_eq!(log.consumers().unwrap()[0].position, Some(id(8)));
        log.truncate_after(Some(id(4))).unwrap();
        fill(&log, 2);
        assert_matches!(consumer.commit(id(3)), Err(Error::Backwards { position, .. }) if position == id(4));
        consumer.commit(id(5)).unwrap();
        consumer.reset(Some(id(3))).unwrap();
        assert_eq!(log.consumers().unwrap()[0].position, Some(id(3)));
    }
}

#[test]
fn a_commit_that_found_no_room_does_not_stand_in_the_way_of_a_lower_one() {
    let sim = SimDisk::new(6);
    let log = open_with(&sim.disk(), &of_both_formats()[0]);
    fill(&log, 9);
    let mut consumer = log.reader().consumer("c").unwrap();
    sim.capacity(0);
    assert_matches!(consumer.commit_async(id(8)).unwrap().wait(), Err(Error::DiskFull(_)));
    sim.capacity(1 << 20);
    consumer.commit(id(3)).unwrap();
    assert_eq!(log.consumers().unwrap()[0].position, Some(id(3)));
}

#[test]
fn handles_are_shown_briefly_and_without_the_bytes_of_records() {
    let log = open(&SimDisk::new(5).disk());
    fill(&log, 50);
    let mut follow = log.follow(id(1));
    let mut scan = log.scan(..).types([TypeNo(1)]);
    let mut batches = log.batches(..);
    assert!(follow.next().is_some() && scan.next().is_some() && batches.next().is_some());
    let consumer = log.consumer("c").unwrap();
    let ticket = log.append_async(TypeNo(1), &[7; 999]).unwrap();
    let stop = follow.stop_handle();
    let reverse = log.scan_rev(..);
    let all: [&dyn std::fmt::Debug; 9] =
        [&log, log.reader(), &follow, &stop, &scan, &batches, &reverse, &consumer, &ticket];
    for shown in all.map(|handle| format!("{handle:?}")) {
        assert!(shown.len() < 200, "{shown}");
    }
}
