//! Tests the data manager as a guest in a long-running program: closing ends everything, in any runtime, and a slow or
//! failing disk neither stalls the executor nor needs a new process.

use std::collections::HashMap;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use data_manager::assignment::Dropping;
use data_manager::data_source::{BoxFuture, DataSource, FetchRequest, FetchResponse, SourceError};
use data_manager::error::{ErrorKind, Result};
use data_manager::event::{Event, Watch};
use data_manager::verify::Verify;
use data_manager::{Assignment, DataChunk, Hold, Options, Parts};
use futures_util::FutureExt;
use host::sim::SimDisk;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::LocalSet;

use crate::hold::fixture::scripted::{Manner, Scripted, event, options};
use crate::hold::fixture::{DATASET, PATIENCE, expect_event, id};

/// A wait that must be ended by something else than its time.
const FOREVER: Duration = Duration::from_hours(1);

/// A source whose objects all have the same four bytes.
#[derive(Debug)]
struct Same;

impl DataSource for Same {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, std::result::Result<FetchResponse, SourceError>> {
        Box::pin(async { Ok(FetchResponse::part_of(&Bytes::from_static(b"PAR1"), request.range)) })
    }
}

fn chunk(number: u8) -> DataChunk {
    let first = u64::from(number) * 10;
    let files = HashMap::from([("a.parquet".to_string(), format!("same://here/{number}"))]);
    DataChunk { id: id(number), dataset_id: DATASET, block_range: first..first + 10, files }
}

fn open_with(dir: &Path, parts: Parts) -> Hold {
    let mut options = Options::new(dir);
    options.limits.free_bytes_min = 0;
    Hold::open_with(options, Parts { sources: vec![("same".to_string(), Arc::new(Same))], ..parts }).unwrap()
}

fn open(dir: &Path, runtime: Option<Handle>) -> Hold {
    open_with(dir, Parts { runtime, ..Parts::default() })
}

fn open_on(sim: &SimDisk, runtime: Option<Handle>) -> Hold {
    open_with(Path::new("unused"), Parts { disks: vec![sim.disk()], runtime, ..Parts::default() })
}

/// Returns the hold after chunk 1 has arrived in it.
fn with_chunk(hold: Hold) -> Hold {
    hold.download_chunk(chunk(1)).unwrap();
    hold.wait_chunk(id(1), PATIENCE).unwrap();
    hold
}

/// An event is sent just after its change can be seen, so a watcher that began later might or might not get the arrival.
fn with_watched_chunk(hold: Hold) -> (Hold, Watch) {
    let mut watch = hold.watch();
    let hold = with_chunk(hold);
    expect_event(&mut watch, "the arrival", |event| *event == Event::Ready(id(1)));
    (hold, watch)
}

fn one_thread() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn one_worker() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind())
}

const CLOSED: Option<ErrorKind> = Some(ErrorKind::Closed);

#[test]
fn every_later_call_of_a_clone_says_that_the_hold_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let hold = with_chunk(open(dir.path(), None));
    let pins = [hold.get_chunk(id(1)).unwrap()];
    let lease = hold.lease("old", "", &pins, FOREVER).unwrap();
    hold.clone().close();
    let kinds = [
        kind(hold.download_chunk(chunk(2))),
        kind(hold.check_chunk(chunk(2))),
        kind(hold.apply(Assignment::default())),
        kind(hold.set_limits(hold.limits())),
        kind(hold.verify(Verify::default())),
        kind(hold.wait_ready(DATASET, 10..20, PATIENCE)),
        kind(hold.wait_chunk(id(1), PATIENCE)),
        kind(hold.wait_gone(id(9), PATIENCE)),
        kind(hold.ready(DATASET, 10..20).now_or_never().unwrap()),
        kind(hold.chunk_ready(id(1)).now_or_never().unwrap()),
        kind(hold.gone(id(9)).now_or_never().unwrap()),
        kind(hold.lease("new", "", &pins, FOREVER)),
        kind(hold.renew(&lease, FOREVER)),
        kind(hold.release(&lease)),
        kind(hold.break_lease("old")),
        kind(hold.lease_in_task("new", "", &pins, FOREVER).now_or_never().unwrap()),
        kind(hold.renew_in_task(&lease, FOREVER).now_or_never().unwrap()),
        kind(hold.release_in_task(&lease).now_or_never().unwrap()),
    ];
    assert_eq!(kinds, [CLOSED; 18]);
    assert!(hold.is_closed() && !hold.delete_chunk(id(1)) && !hold.wait_looked(PATIENCE));
    assert!(hold.find_chunk(DATASET, 12).is_none() && hold.get_chunk(id(1)).is_none());
    assert!(!hold.find_range(DATASET, 10..20).is_complete());
    assert_eq!(hold.watch().next().now_or_never(), Some(None));
    hold.note_dataset("late");
    assert_eq!(std::fs::read(pins[0].path().join("a.parquet")).unwrap(), b"PAR1");

    let again = open(dir.path(), None);
    assert_eq!(again.list_chunks(), [id(1)]);
    assert_eq!(again.dataset_name(data_manager::dataset_id("late")), None);
}

#[test]
fn closing_ends_the_waits_of_threads() {
    let dir = tempfile::tempdir().unwrap();
    let (hold, mut watch) = with_watched_chunk(open(dir.path(), None));
    std::thread::scope(|scope| {
        let waits = [
            scope.spawn(|| kind(hold.wait_ready(DATASET, 0..99, PATIENCE))),
            scope.spawn(|| kind(hold.wait_chunk(id(9), PATIENCE))),
            scope.spawn(|| kind(hold.wait_gone(id(1), PATIENCE))),
        ];
        hold.download_chunk(chunk(2)).unwrap();
        hold.wait_chunk(id(2), PATIENCE).unwrap();
        hold.close();
        assert_eq!(waits.map(|wait| wait.join().unwrap()), [CLOSED; 3]);
    });
    assert_eq!(watch.wait(), Some(Event::Queued(id(2))), "earlier events are still read");
    while watch.next().now_or_never().expect("the watcher does not wait").is_some() {}
}

#[test]
fn closing_ends_the_waits_of_tasks_before_a_slow_disk_has_answered() {
    let sim = SimDisk::new(1);
    let (hold, mut watch) = with_watched_chunk(open_on(&sim, None));
    let pins = [hold.get_chunk(id(1)).unwrap()];
    let slowly = Verify { bytes_per_second_max: Some(1), ..Verify::default() };
    let mut verification = hold.verify(slowly).unwrap();
    let syncs = sim.hold_syncs();
    let mut ready = pin!(hold.ready(DATASET, 0..99));
    let mut gone = pin!(hold.gone(id(1)));
    let mut lease = pin!(hold.lease_in_task("new", "", &pins, FOREVER));
    assert!((&mut ready).now_or_never().is_none() && (&mut gone).now_or_never().is_none());
    assert!((&mut lease).now_or_never().is_none() && syncs.wait_for_one(PATIENCE));

    let mut closing = pin!(hold.close_in_task());
    assert!((&mut closing).now_or_never().is_none(), "it waits for the disk, and does not block");
    assert_eq!(ready.now_or_never().map(kind), Some(CLOSED));
    assert_eq!(gone.now_or_never().map(kind), Some(CLOSED));
    assert_eq!(lease.now_or_never().map(kind), Some(CLOSED));
    assert_eq!(verification.finished().now_or_never(), Some(None));
    assert_eq!(watch.next().now_or_never(), Some(None));
    assert!(hold.close_in_task().now_or_never().is_none(), "a second caller waits too");
    drop(syncs);
    // This runtime has no timers.
    Builder::new_current_thread().build().unwrap().block_on(closing);
    assert!(open_on(&sim, None).leases().is_empty(), "a lease that was refused does not exist");
}

#[test]
fn no_async_call_blocks_its_thread_while_a_sync_waits() {
    let runtime = one_worker();
    for given in [None, Some(runtime.handle().clone())] {
        let sim = SimDisk::new(1);
        let hold = with_chunk(open_on(&sim, given));
        let pins = [hold.get_chunk(id(1)).unwrap()];
        let [one, other] = ["one", "other"].map(|name| hold.lease(name, "", &pins, FOREVER).unwrap());
        let syncs = sim.hold_syncs();
        hold.download_chunk(chunk(2)).unwrap();
        assert!(syncs.wait_for_one(PATIENCE));
        let mut calls = [
            hold.ready(DATASET, 10..30).map(kind).boxed(),
            hold.chunk_ready(id(2)).map(kind).boxed(),
            hold.lease_in_task("new", "", &pins, FOREVER).map(kind).boxed(),
            hold.renew_in_task(&one, FOREVER).map(kind).boxed(),
            hold.release_in_task(&other).map(kind).boxed(),
        ];
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(hold.delete_chunk(id(1)) && hold.gone(id(1)).now_or_never().is_none());
        hold.download_chunk(chunk(1)).unwrap();
        runtime.block_on(runtime.spawn(async {})).expect("the runtime's other tasks run");
        drop(syncs);
        assert_eq!(runtime.block_on(futures_util::future::join_all(calls)), [None; 5]);
    }
}

#[test]
fn a_deletion_that_races_with_closing_lasts_if_it_was_accepted() {
    for seed in 0..50 {
        let sim = SimDisk::new(seed);
        let hold = with_chunk(open_on(&sim, None));
        let is_deleted = std::thread::scope(|scope| {
            scope.spawn(|| hold.close());
            scope.spawn(|| hold.delete_chunk(id(1))).join().unwrap()
        });
        assert_eq!(open_on(&sim, None).list_chunks().is_empty(), is_deleted);
    }
}

#[tokio::test(start_paused = true)]
async fn staged_parts_that_are_deleted_just_before_closing_are_gone() {
    let dir = tempfile::tempdir().unwrap();
    let source = Scripted::new();
    let hold = source.open(options(&dir));
    let mut watch = hold.watch();
    hold.download_chunk(source.chunk("host", 1, Manner::SilentAfter(10))).unwrap();
    event(&mut watch, "a failure", |event| matches!(event, Event::Failed { .. })).await;
    hold.close_in_task().await;
    let hold = source.open(options(&dir));
    let partial = hold.partial_chunks();
    assert_eq!((partial.len(), partial[0].bytes_total), (1, Some(1_000)));
    // The loop is waiting when the next two calls come.
    tokio::task::yield_now().await;
    assert!(hold.delete_chunk(partial[0].id));
    hold.close_in_task().await;
    assert!(source.open(options(&dir)).partial_chunks().is_empty());
}

/// Runs work in one of the places where a program's code may run.
type Place = fn(&Runtime, Box<dyn FnOnce() + Send>);

const IN_SPAWN_BLOCKING: Place = |runtime, work| runtime.block_on(runtime.spawn_blocking(work)).unwrap();

const PLACES: [Place; 6] = [
    |_, work| work(),
    |runtime, work| runtime.block_on(async { work() }),
    |runtime, work| runtime.block_on(runtime.spawn(async { work() })).unwrap(),
    |runtime, work| LocalSet::new().block_on(runtime, async { work() }),
    |runtime, work| {
        let set = LocalSet::new();
        set.block_on(runtime, set.spawn_local(async { work() })).unwrap();
    },
    IN_SPAWN_BLOCKING,
];

/// Closes one hold and drops another in a place. Each must have released its directory when that returns.
fn end_in(place: Place, runtime: &Runtime, given: Option<&Handle>) {
    let sim = SimDisk::new(1);
    let hold = open_on(&sim, given.cloned());
    let clone = hold.clone();
    let its_sim = sim.clone();
    let closes = move || {
        clone.close();
        drop(open_on(&its_sim, None));
    };
    place(runtime, Box::new(closes));
    let last = open_on(&sim, given.cloned());
    let drops = move || {
        drop(last);
        drop(open_on(&sim, None));
    };
    place(runtime, Box::new(drops));
}

#[test]
fn a_hold_is_closed_and_dropped_in_any_runtime_and_has_then_released_its_directory() {
    let one_worker = one_worker();
    let one_thread = one_thread();
    for place in PLACES {
        for runtime in [&one_worker, &one_thread] {
            end_in(place, runtime, None);
            end_in(place, runtime, Some(one_worker.handle()));
        }
    }
    end_in(IN_SPAWN_BLOCKING, &one_thread, Some(one_thread.handle()));
}

#[test]
fn a_hold_on_the_only_thread_refuses_calls_at_once_and_ends_when_that_thread_runs() {
    let runtime = one_thread();
    for place in PLACES {
        let sim = SimDisk::new(1);
        let hold = open_on(&sim, Some(runtime.handle().clone()));
        let clone = hold.clone();
        place(&runtime, Box::new(move || clone.close()));
        assert_eq!(kind(hold.wait_chunk(id(1), PATIENCE)), CLOSED);
        runtime.block_on(hold.close_in_task());
        let last = open_on(&sim, Some(runtime.handle().clone()));
        place(&runtime, Box::new(move || drop(last)));
    }
}

#[test]
fn a_program_notices_a_failed_sync_and_goes_on_with_a_new_hold() {
    let sim = SimDisk::new(1);
    let hold = with_chunk(open_on(&sim, None));
    let mut watch = hold.watch();
    sim.fail_sync_next();
    hold.download_chunk(chunk(2)).unwrap();
    let error = hold.wait_chunk(id(2), PATIENCE).unwrap_err();
    assert!(error.kind() == ErrorKind::Io && error.to_string().contains("reopen it"), "{error}");
    assert_eq!(hold.ready(DATASET, 10..30).now_or_never().map(kind), Some(Some(ErrorKind::Io)));
    expect_event(&mut watch, "the pause", |event| matches!(event, Event::Paused { until_restart: true, .. }));
    assert!(hold.wait_ready(DATASET, 10..20, PATIENCE).is_ok(), "what is here can still be read");
    assert!(!hold.delete_chunk(id(1)), "this deletion cannot be recorded");
    one_thread().block_on(hold.close_in_task());

    let again = open_on(&sim, None);
    again.download_chunk(chunk(2)).unwrap();
    again.wait_ready(DATASET, 10..30, PATIENCE).unwrap();
    again.close();
    sim.crash();
    assert!(open_on(&sim, None).find_range(DATASET, 10..30).is_complete());
}

/// Returns a hold with chunk 1, in which a sync has failed after that.
fn failed(sim: &SimDisk) -> Hold {
    let hold = with_chunk(open_on(sim, None));
    sim.fail_sync_next();
    hold.download_chunk(chunk(2)).unwrap();
    assert_eq!(kind(hold.wait_chunk(id(2), PATIENCE)), Some(ErrorKind::Io));
    hold
}

#[test]
fn a_hold_that_has_failed_refuses_requests_for_chunks_that_cannot_arrive() {
    let hold = failed(&SimDisk::new(1));
    for number in [2, 3] {
        let error = hold.download_chunk(chunk(number)).unwrap_err();
        assert!(error.kind() == ErrorKind::Io && error.to_string().contains("reopen it"), "{error}");
    }
    assert!(hold.status(id(3)).is_none());
    assert_eq!(kind(hold.download_chunk(chunk(1))), None, "this chunk is here");
}

#[test]
fn a_hold_that_has_failed_refuses_assignments_and_drops_nothing() {
    let hold = failed(&SimDisk::new(1));
    let nothing = Assignment { drop: Dropping::Now, ..Assignment::default() };
    assert_eq!(kind(hold.apply(nothing)), Some(ErrorKind::Io));
    assert_eq!(hold.list_chunks(), [id(1)]);
}

#[test]
fn a_hold_whose_runtime_has_ended_is_closed() {
    let runtime = one_worker();
    let hold = with_chunk(open_on(&SimDisk::new(1), Some(runtime.handle().clone())));
    let mut waiting = pin!(hold.chunk_ready(id(2)));
    assert!((&mut waiting).now_or_never().is_none());
    drop(runtime);
    assert_eq!(kind(hold.download_chunk(chunk(2))), CLOSED);
    assert_eq!(waiting.now_or_never().map(kind), Some(CLOSED));
}

#[test]
fn opening_right_after_a_drop_on_the_only_thread_says_how_to_wait_for_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = one_thread();
    drop(open(dir.path(), Some(runtime.handle().clone())));
    let error = Hold::open(Options::new(dir.path())).unwrap_err();
    assert!(error.kind() == ErrorKind::Locked && error.to_string().contains("close_in_task"), "{error}");
}
