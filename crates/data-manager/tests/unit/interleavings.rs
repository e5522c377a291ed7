//! Tests of pins, deletions and publications under a scheduler that tries many thread orders. The catalogue, its state,
//! its snapshots and its pins are the real ones; the test plays the task loop, the publisher and the disk. There are no
//! real threads and no real time. The schedule of a failure is printed, and can be replayed with `shuttle::replay`
//! within `test_locks::scheduled`.

use std::collections::HashSet;
use std::path::Path;
use std::time::SystemTime;

use host::TimeSource;
use host::sim::repetitions;
use shuttle::thread;
use url::Url;

use super::*;
use crate::assignment::Priority;
use crate::catalogue::DownloadOrder;
use crate::file_spec::{CheckedChunk, FileSpec};
use crate::sync::Mutex;
use crate::sync::atomic::{AtomicBool, Ordering};

const ID: ChunkId = [3; 32];
const DATASET: DatasetId = [1; 32];
/// The number of forced thread switches in the scheduler that looks for rare orders.
const DEPTH: usize = 4;

/// Time stands still.
#[derive(Debug)]
struct Still;

impl TimeSource for Still {
    fn monotonic(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }
}

/// The files on the disk: the publications that are there, by their numbers.
#[derive(Debug, Default)]
struct Files {
    there: HashSet<u64>,
}

#[derive(Debug, Clone)]
struct World {
    catalogue: Arc<DataCatalogue>,
    wakeup: Arc<Wakeup>,
    files: Arc<Mutex<Files>>,
    /// Set when all calls of the test have ended.
    is_over: Arc<AtomicBool>,
}

fn record(sequence: u64) -> Record {
    Record {
        id: ID,
        dataset_id: DATASET,
        block_range: 0..10,
        bytes: 1,
        names: "a.parquet".into(),
        dir: 0,
        sequence,
        foreign_path: None,
    }
}

fn wanted() -> WantedChunk {
    let url = Url::parse("https://data.example/a").expect("a URL");
    let file = FileSpec { name: "a.parquet".to_string(), url, size: Some(1), sha256: None, sum: None };
    let chunk = CheckedChunk { id: ID, dataset_id: DATASET, block_range: 0..10, files: vec![file] };
    WantedChunk { chunk: Arc::new(chunk), priority: Priority::default() }
}

impl World {
    /// A hold that has the chunk as publication 1.
    fn new() -> World {
        let wakeup = Arc::new(Wakeup::default());
        let mut locations = Locations::new(vec![Arc::from(Path::new("/data"))], Arc::clone(&wakeup));
        let ready = locations.ready_chunk(&record(1)).into_iter().collect();
        let found = StartupContents { ready, ..StartupContents::default() };
        let spaces = vec![DirSpace::new("/data".into(), None, 1 << 40, 1 << 40)];
        let clock = Clock::custom(Arc::new(Still));
        let catalogue = DataCatalogue::new(Arc::clone(&wakeup), locations, spaces, found, 0, 4, clock);
        let files = Files { there: HashSet::from([1]) };
        World {
            catalogue: Arc::new(catalogue),
            wakeup,
            files: Arc::new(Mutex::new(files)),
            is_over: Arc::default(),
        }
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock().expect("no test panics in it")
    }

    /// Does the actions that the state asks for, as the loop and its tasks do, until all calls have ended and
    /// nothing is left to do.
    fn run_loop(&self) {
        loop {
            let is_over = self.is_over.load(Ordering::Acquire);
            while let Some(action) = self.catalogue.next_action() {
                self.act(action);
            }
            let status = self.catalogue.status(&ID);
            let is_settled = status.is_none_or(|status| status.is_wanted && status.path.is_some());
            if is_over && is_settled {
                return;
            }
            // A lost wake-up fails here: the scheduler finds that no thread can continue.
            shuttle::future::block_on(self.wakeup.notified());
        }
    }

    fn act(&self, action: Action) {
        match action {
            Action::WriteIntents(intents) => {
                self.catalogue.change(|state, effects| state.intents_written(&intents, effects));
            }
            Action::Remove(Removal { task, record, .. }) => {
                assert!(self.files().there.remove(&record.sequence), "removed twice");
                thread::yield_now();
                self.catalogue.removed(ID, task);
            }
            Action::Download(DownloadOrder { task, .. }) => {
                let sequence = self.catalogue.change(|state, _| state.next_sequence());
                assert!(self.files().there.is_empty(), "published over another");
                self.files().there.insert(sequence);
                thread::yield_now();
                self.catalogue.published(task, &record(sequence));
            }
            Action::Discard { task, .. } => self.catalogue.removed(ID, task),
            Action::Lease(work) => unreachable!("nobody takes a lease in these stories: {work:?}"),
            Action::Recheck(away) => unreachable!("no files go away in these stories: {away:?}"),
        }
    }

    /// Finds the chunk and reads it for a while.
    fn read(&self) {
        let Some(pin) = self.catalogue.visible.find(&DATASET, 5) else { return };
        let sequence = pin.ready_chunk().sequence();
        assert!(self.files().there.contains(&sequence), "found without its files");
        let second = pin.clone();
        drop(pin);
        thread::yield_now();
        assert!(self.files().there.contains(&sequence), "its files went under a pin");
        drop(second);
    }

    /// Runs these functions beside the loop until they end, and returns when the loop has nothing left to do.
    fn story(&self, tellers: Vec<fn(&World)>) {
        let world = self.clone();
        let own = self.clone();
        let looping = thread::spawn(move || own.run_loop());
        let tellers = tellers.into_iter().map(|tell| {
            let world = self.clone();
            thread::spawn(move || tell(&world))
        });
        let tellers: Vec<_> = tellers.collect();
        for teller in tellers {
            teller.join().expect("it tells its story");
        }
        world.is_over.store(true, Ordering::Release);
        world.wakeup.notify();
        looping.join().expect("it ends");
    }
}

/// Runs each test in random schedules, and in schedules with few thread switches, which find rarer orders.
fn told_in_many_orders(tellers: &[fn(&World)], check: fn(&World)) {
    let tellers = tellers.to_vec();
    let story = move || {
        let world = World::new();
        world.story(tellers.clone());
        check(&world);
    };
    let schedules = repetitions(300, 3_000);
    test_locks::scheduled(|| {
        shuttle::check_random(story.clone(), schedules);
        shuttle::check_pct(story, schedules, DEPTH);
    });
}

#[test]
fn a_deleted_chunk_keeps_its_files_for_its_readers_and_loses_them_after_the_last() {
    let read: fn(&World) = World::read;
    let delete: fn(&World) = |world| assert!(world.catalogue.unwant(ID));
    told_in_many_orders(&[read, read, delete], |world| {
        assert!(world.catalogue.visible.find(&DATASET, 5).is_none());
        assert!(world.files().there.is_empty(), "its last pin was dropped");
    });
}

#[test]
fn a_chunk_that_is_deleted_and_asked_for_again_ends_ready_with_one_copy_of_its_files() {
    let read: fn(&World) = |world| {
        world.read();
        world.read();
    };
    let change: fn(&World) = |world| {
        world.catalogue.unwant(ID);
        world.catalogue.want(wanted()).unwrap();
    };
    told_in_many_orders(&[read, read, change], |world| {
        let pin = world.catalogue.visible.find(&DATASET, 5).expect("the last call asked for it");
        assert_eq!(world.files().there, HashSet::from([pin.ready_chunk().sequence()]));
    });
}

#[test]
fn a_chunk_whose_deletion_came_last_is_gone_whatever_was_called_before() {
    let read: fn(&World) = World::read;
    let change: fn(&World) = |world| {
        world.catalogue.unwant(ID);
        world.catalogue.want(wanted()).unwrap();
        world.catalogue.unwant(ID);
    };
    told_in_many_orders(&[read, read, change], |world| {
        assert!(!world.catalogue.is_known(&ID) && world.catalogue.visible.find(&DATASET, 5).is_none());
        assert!(world.files().there.is_empty());
    });
}

#[test]
fn who_waits_for_a_chunk_is_told_of_it() {
    let wait: fn(&World) = |world| {
        let gone = |catalogue: &DataCatalogue| (!catalogue.is_known(&ID)).then_some(());
        assert!(world.catalogue.wait_for(Duration::MAX, gone).is_some());
    };
    let read: fn(&World) = World::read;
    let delete: fn(&World) = |world| assert!(world.catalogue.unwant(ID));
    told_in_many_orders(&[wait, read, delete], |world| assert!(!world.catalogue.is_known(&ID)));
}

#[test]
fn calls_that_come_together_end_in_one_order_that_readers_and_the_disk_agree_on() {
    let change: fn(&World) = |world| {
        world.catalogue.unwant(ID);
        world.catalogue.want(wanted()).unwrap();
        world.catalogue.unwant(ID);
    };
    let ask: fn(&World) = |world| world.catalogue.want(wanted()).unwrap();
    told_in_many_orders(&[World::read, change, ask], |world| {
        let held = world.catalogue.get(&ID).map(|pin| pin.ready_chunk().sequence());
        let found = world.catalogue.visible.find(&DATASET, 5).map(|pin| pin.ready_chunk().sequence());
        assert_eq!(found, held, "readers see what the state says");
        assert_eq!(world.files().there, HashSet::from_iter(held));
    });
}
