//! Tests tickets as futures and followers as streams, without a runtime.
#![cfg(feature = "async")]

use std::assert_matches;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use futures_core::Stream;
use host::Clock;
use host::sim::SimDisk;
use rtrans::{Batch, Error, Follow, Level, Log, Options, Reader, Record, Threads, TransId, TypeNo};

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future in this thread. It hangs if nothing wakes the future.
pub(crate) fn block_on<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        thread::park();
    }
}

/// Returns the next item of a stream.
pub(crate) fn next_of(follow: &mut Follow) -> Option<Result<Record, Error>> {
    block_on(poll_fn(|context| Pin::new(&mut *follow).poll_next(context)))
}

fn open(sim: &SimDisk, threads: Threads) -> Log {
    let options = Options { threads, ..Options::default() };
    Log::open_on(&sim.disk(), &Clock::system(), options).expect("the log opens")
}

#[test]
fn a_ticket_is_a_future_that_is_ready_once_the_record_is_durable() {
    for threads in [Threads::Own, Threads::None] {
        let sim = SimDisk::new(1);
        let log = open(&sim, threads);
        let tickets: Vec<_> = (0..300).map(|_| log.append_async(TypeNo(1), b"x").unwrap()).collect();
        for (number, ticket) in tickets.into_iter().enumerate() {
            let appended = block_on(ticket).unwrap();
            assert_eq!(appended.first.map(TransId::get), Some(number as u64 + 1));
            assert_eq!(appended.reached, Level::Disk);
        }
        sim.crash();
        drop(log);
        assert_eq!(open(&sim, threads).last().map(TransId::get), Some(300));
    }
}

#[test]
fn a_ticket_of_a_failed_sync_is_an_error() {
    let sim = SimDisk::new(2);
    let log = open(&sim, Threads::Own);
    log.append(TypeNo(1), b"x").unwrap();
    sim.fail_sync_next();
    let ticket = log.append_async(TypeNo(1), b"x").unwrap();
    assert_matches!(block_on(ticket), Err(Error::Poisoned(_)));
}

#[test]
fn a_follower_is_a_stream_that_is_woken_by_appends() {
    let sim = SimDisk::new(3);
    let log = open(&sim, Threads::Own);
    let mut follow = log.follow(TransId::FIRST);
    thread::scope(|scope| {
        let log = &log;
        let reading = scope.spawn(move || {
            let mut ids = Vec::new();
            while ids.len() < 100 {
                let record = block_on(poll_fn(|context| Pin::new(&mut follow).poll_next(context)));
                ids.push(record.expect("the log is open").unwrap().id.get());
            }
            ids
        });
        for _ in 0..100 {
            log.append(TypeNo(1), b"x").unwrap();
        }
        assert_eq!(reading.join().unwrap(), (1..=100).collect::<Vec<_>>());
    });
}

#[test]
fn a_stream_says_that_the_log_is_closed_and_ends() {
    let sim = SimDisk::new(4);
    let log = open(&sim, Threads::Own);
    let mut follow = log.follow(TransId::FIRST);
    thread::scope(|scope| {
        let reading = scope.spawn(move || [next_of(&mut follow), next_of(&mut follow)]);
        log.close().unwrap();
        assert_matches!(reading.join().unwrap(), [Some(Err(Error::Closed)), None]);
    });
}

#[test]
fn a_consumer_waits_and_commits_without_a_thread() {
    let sim = SimDisk::new(5);
    let log = open(&sim, Threads::Own);
    let mut consumer = log.consumer("backend").unwrap();
    {
        let mut waiting = pin!(consumer.batch(10));
        let mut context = Context::from_waker(Waker::noop());
        assert!(waiting.as_mut().poll(&mut context).is_pending(), "nothing is there");
        log.append(TypeNo(1), b"x").unwrap();
    }

    // The cancelled wait has not taken any record.
    thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let mut ids = Vec::new();
            while ids.len() < 100 {
                let records = block_on(consumer.batch(10)).unwrap();
                assert!((1..=10).contains(&records.len()), "{}", records.len());
                ids.extend(records.iter().map(|record| record.id.get()));
                let last = records.last().unwrap().id;
                block_on(consumer.commit_async(last).unwrap()).unwrap();
            }
            ids
        });
        for _ in 1..100 {
            log.append(TypeNo(1), b"x").unwrap();
        }
        assert_eq!(reading.join().unwrap(), (1..=100).collect::<Vec<_>>());
    });
    assert_eq!(consumer.position().map(TransId::get), Some(100));

    thread::scope(|scope| {
        let reading = scope.spawn(|| block_on(consumer.batch(10)));
        log.close().unwrap();
        assert_matches!(reading.join().unwrap(), Err(Error::Closed));
    });
}

/// How long a test waits for a sync to begin.
const PATIENCE: Duration = Duration::from_mins(1);

/// Polls a future once. While syncs are held, this hangs if the future blocks.
fn is_pending<F: Future>(future: Pin<&mut F>) -> bool {
    future.poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

fn id(number: u64) -> TransId {
    TransId::new(number).expect("ids in tests begin at 1")
}

fn sendable<F: Future + Send>(future: F) -> F {
    future
}

#[test]
fn no_call_of_a_task_waits_for_a_sync_that_is_under_way() {
    let sim = SimDisk::new(6);
    let log = open(&sim, Threads::Own);
    let mut known = log.consumer("known").unwrap();
    let mut new = log.reader().consumer("new").unwrap();
    log.append(TypeNo(1), b"one").unwrap();
    known.commit(id(1)).unwrap();
    log.append(TypeNo(1), b"two").unwrap();
    let held = sim.hold_syncs();
    drop(log.append_async(TypeNo(1), b"three").unwrap());
    assert!(held.wait_for_one(PATIENCE));
    assert_eq!(block_on(sendable(known.batch(9))).unwrap().len(), 2);
    assert!(is_pending(pin!(known.batch(9))) && is_pending(pin!(new.batch(9))));
    let mut follow = log.follow(id(3));
    assert!(is_pending(pin!(poll_fn(|context| Pin::new(&mut follow).poll_next(context)))));
    let four =
        log.append_batch_async(&Batch::new().push(TypeNo(1), b"four").position("input", id(7))).unwrap();
    assert_matches!(known.commit_async(id(5)), Err(Error::BeyondEnd { .. }));
    drop(known.commit_async(id(4)).unwrap());
    drop(known);
    let mut synced = pin!(sendable(log.sync_async()));
    assert!(is_pending(synced.as_mut()));
    drop(held);
    assert_eq!(log.consumer("known").unwrap().position(), Some(id(4)));
    assert_eq!((block_on(synced).unwrap(), block_on(four).unwrap().first), (Some(id(4)), Some(id(4))));
    assert_eq!(block_on(new.batch(9)).unwrap().len(), 4);
    assert_eq!(log.position("input").unwrap(), Some(id(7)));
}

#[test]
fn tickets_are_accepted_during_the_sync_of_a_trim_and_share_its_failure() {
    for fails in [false, true] {
        let sim = SimDisk::new(7);
        let log = open(&sim, Threads::Own);
        log.append(TypeNo(1), b"one").unwrap();
        let held = sim.hold_syncs();
        thread::scope(|scope| {
            let trimming = scope.spawn(|| log.trim_before(id(2)));
            assert!(held.wait_for_one(PATIENCE));
            let ticket = log.append_async(TypeNo(1), b"two").unwrap();
            if fails {
                sim.fail_sync_next();
            }
            drop(held);
            assert_eq!(trimming.join().unwrap().is_err(), fails);
            assert_eq!(block_on(ticket).ok().and_then(|appended| appended.first), (!fails).then(|| id(2)));
        });
    }
}

#[test]
fn a_task_waits_for_the_end_of_a_rollback_and_its_position_does_not() {
    let sim = SimDisk::new(8);
    let log = open(&sim, Threads::Own);
    let mut consumer = log.consumer("c").unwrap();
    log.append_batch(&Batch::new().push(TypeNo(1), b"one").push(TypeNo(1), b"two")).unwrap();
    assert_eq!(consumer.next_batch(9).unwrap().len(), 2);
    let held = sim.hold_syncs();
    let batch = Batch::new().push(TypeNo(1), b"other");
    thread::scope(|scope| {
        scope.spawn(|| log.truncate_after(Some(id(1))).unwrap());
        assert!(held.wait_for_one(PATIENCE));
        let mut queued = pin!(sendable(log.enqueue(&batch)));
        assert!(is_pending(queued.as_mut()));
        let committed = consumer.commit_async(id(2)).unwrap();
        drop(held);
        assert_eq!(block_on(block_on(queued).unwrap()).unwrap().first, Some(id(2)));
        block_on(committed).unwrap();
    });
    assert_eq!(log.consumers().unwrap()[0].position, Some(id(1)));
}

#[test]
fn a_task_waits_for_room_in_a_full_queue() {
    let sim = SimDisk::new(9);
    let options = Options { batch_bytes_max: 4096, in_flight_bytes_max: 8192, ..Options::default() };
    let log = Log::open_on(&sim.disk(), &Clock::system(), options).unwrap();
    log.append(TypeNo(1), b"one").unwrap();
    let held = sim.hold_syncs();
    let batch = Batch::new().push(TypeNo(1), &[7; 5000]);
    drop(block_on(log.enqueue(&batch)).unwrap());
    assert!(held.wait_for_one(PATIENCE));
    drop(block_on(log.enqueue(&batch)).unwrap());
    assert!(is_pending(pin!(log.enqueue(&batch))));
    let mut queued = pin!(log.enqueue(&batch));
    let mut held = Some(held);
    // Syncs continue only after the future has asked to be woken.
    let ticket = block_on(poll_fn(|context| {
        let polled = queued.as_mut().poll(context);
        held = None;
        polled
    }));
    assert_eq!(block_on(ticket.unwrap()).unwrap().first, Some(id(4)));
}

#[test]
fn a_task_closes_the_log_without_waiting_for_its_sync() {
    let sim = SimDisk::new(10);
    let log = open(&sim, Threads::Own);
    log.append_at(Level::Os, TypeNo(1), b"one").unwrap();
    let held = sim.hold_syncs();
    let mut closed = pin!(sendable(log.clone().close_async()));
    assert!(is_pending(closed.as_mut()) && held.wait_for_one(PATIENCE));
    assert_matches!(log.append_async(TypeNo(1), b"late"), Err(Error::Closed));
    assert_matches!(block_on(log.sync_async()), Err(Error::Closed));
    drop(held);
    block_on(closed).unwrap();
    assert_eq!(open(&sim, Threads::Own).last(), Some(id(1)));
}

#[test]
fn dropping_a_close_that_was_never_polled_does_not_wait_for_its_sync() {
    let sim = SimDisk::new(13);
    let log = open(&sim, Threads::Own);
    log.append_at(Level::Os, TypeNo(1), b"one").unwrap();
    let mut follow = log.follow(id(2));
    let held = sim.hold_syncs();
    without_waiting(held, || drop(log.close_async()));
    assert_matches!(follow.next(), Some(Err(Error::Closed)));
    assert_eq!(open(&sim, Threads::Own).last(), Some(id(1)));
}

#[test]
fn bounds_positions_and_readable_records_do_not_wait_for_the_sync_of_a_ticket() {
    let sim = SimDisk::new(14);
    let log = open(&sim, Threads::Own);
    log.append_batch(&Batch::new().push(TypeNo(1), b"one").push(TypeNo(1), b"two")).unwrap();
    let mut consumer = log.consumer("c").unwrap();
    consumer.commit(id(1)).unwrap();
    let held = sim.hold_syncs();
    drop(log.append_async(TypeNo(1), b"three").unwrap());
    let committed = consumer.commit_async(id(2)).unwrap();
    assert!(held.wait_for_one(PATIENCE));
    without_waiting(held, || {
        assert_eq!((log.first(), log.last()), (Some(id(1)), Some(id(2))));
        assert_eq!((log.first_id(), log.next_id()), (id(1), id(3)));
        assert_eq!((log.scan(..log.next_id()).count(), log.scan_rev(..=id(2)).count()), (2, 2));
        let status = log.reader().consumer_status("c").unwrap().unwrap();
        assert_eq!((status.position, status.lag), (Some(id(1)), 1));
        assert_eq!(log.consumers().unwrap(), [status]);
    });
    block_on(committed).unwrap();
    assert_eq!((log.last(), log.consumers().unwrap()[0].position), (Some(id(3)), Some(id(2))));
}

#[test]
fn a_list_of_consumers_has_one_that_is_just_beginning() {
    let sim = SimDisk::new(15);
    let log = open(&sim, Threads::Own);
    log.append(TypeNo(1), b"one").unwrap();
    let mut consumer = log.reader().consumer("new").unwrap();
    let held = sim.hold_syncs();
    assert!(is_pending(pin!(consumer.batch(9))) && held.wait_for_one(PATIENCE));
    thread::scope(|scope| {
        scope.spawn(|| drop(held));
        assert_eq!(log.consumers().unwrap().len(), 1, "a trim by this list would pass the consumer");
    });
}

/// Checks that calls return while syncs are held.
fn without_waiting(held: impl Sized, calls: impl FnOnce() + Send) {
    let (sender, returned) = std::sync::mpsc::sync_channel(1);
    thread::scope(|scope| {
        scope.spawn(move || {
            calls();
            sender.send(()).unwrap();
        });
        let returned = returned.recv_timeout(PATIENCE);
        drop(held);
        returned.expect("no call waits for a sync");
    });
}

#[test]
fn waiting_tasks_get_the_failure_of_the_log() {
    let sim = SimDisk::new(11);
    let log = open(&sim, Threads::Own);
    log.append(TypeNo(1), b"one").unwrap();
    let mut consumer = log.consumer("c").unwrap();
    let mut follow = log.follow(id(2));
    assert_eq!(block_on(consumer.batch(9)).unwrap().len(), 1);
    let mut next = || block_on(poll_fn(|context| Pin::new(&mut follow).poll_next(context)));
    thread::scope(|scope| {
        let consuming = scope.spawn(|| block_on(consumer.batch(9)));
        let following = scope.spawn(&mut next);
        sim.fail_sync_next();
        drop(log.append_async(TypeNo(1), b"lost").unwrap());
        assert_matches!(consuming.join().unwrap(), Err(Error::Poisoned(_)));
        assert_matches!(following.join().unwrap(), Some(Err(Error::Poisoned(_))));
    });
    assert_matches!(block_on(log.sync_async()), Err(Error::Poisoned(_)));
    assert_matches!(block_on(log.close_async()), Err(Error::Poisoned(_)));
    assert!(matches!(block_on(consumer.batch(9)), Err(Error::Poisoned(_))) && next().is_none());
}

#[test]
fn a_consumer_of_another_writer_waits_and_commits_in_a_task() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), Options::default()).unwrap();
    let mut consumer = Reader::open(dir.path()).unwrap().consumer("beside").unwrap();
    assert!(is_pending(pin!(consumer.batch(9))));
    thread::scope(|scope| {
        scope.spawn(|| (0..30).for_each(|_| assert!(log.append(TypeNo(1), b"x").is_ok())));
        while consumer.position() != Some(id(30)) {
            let records = block_on(consumer.batch(9)).unwrap();
            assert_eq!(records[0].id, TransId::after(consumer.position()));
            block_on(sendable(consumer.save(records.last().unwrap().id))).unwrap();
        }
    });
    assert_eq!(log.consumers().unwrap()[0].lag, 0);
}

#[test]
fn a_consumer_of_another_writer_leaves_its_syncs_to_a_thread() {
    let sim = SimDisk::new(12);
    let log = open(&sim, Threads::Own);
    log.append(TypeNo(1), b"one").unwrap();
    let reader = Reader::open_on(&sim.disk()).unwrap();
    let mut reading = reader.consumer("reading").unwrap();
    let mut saving = reader.consumer("saving").unwrap();
    let held = sim.hold_syncs();
    assert!(is_pending(pin!(reading.batch(9))) && is_pending(pin!(saving.save(id(1)))));
    drop((saving, held));
    assert_eq!(block_on(reading.batch(9)).unwrap().len(), 1);
    assert_eq!(reader.consumer("saving").unwrap().position(), Some(id(1)));
}
