//! Counts the requests that the table of a named stream makes to a bucket, because each one costs money. Also checks
//! that the owner, which polls only rarely, still notices lost objects and other writers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Created, Dated, Error, Place};
use host::sim::SimDisk;
use host::{Clock, locked};
use sealer::{ManifestChain, Scratch, Store, compact};

use super::bucket::BucketClient;
use super::machine::{Machine, NoCache, World, record, run_task_step};
use crate::condition::ConditionKind;
use crate::metadata::defaults::tests::test_defaults;
use crate::metadata::dir::StreamsDir;
use crate::{Append, IfClaimed, NamedStream, NodeConfig, StreamDefaults, Streams};

const MINUTE: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_mins(10);

/// A bucket that records each request as its method and the kind of its object.
#[derive(Debug)]
struct RecordingBucket {
    objects: Store,
    clock: Clock,
    requests: Mutex<Vec<String>>,
}

impl RecordingBucket {
    fn record(&self, method: &str, name: &str) -> &dyn Place {
        let kinds = ["_claims", "manifests", "epochs", "timelines", "_shape", "parquet", "chunks", "iceberg"];
        let kind = kinds.into_iter().find(|kind| name.contains(kind)).unwrap_or(name);
        // The fencing check asks for the claim after the owner's. Other requests for claims are made once for the whole
        // namespace, so they are not the table's.
        if kind != "_claims" || name.ends_with("02.json") {
            locked(&self.requests).push(format!("{method} {kind}"));
        }
        self.objects.place()
    }
}

impl Place for RecordingBucket {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        self.record("PUT", name).put(name, bytes)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, Error> {
        self.record("PUT", name).put_new(name, bytes)
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, Error> {
        self.record("GET", name).get(name, bytes_max)
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, Error> {
        self.record("LIST", directory).list(directory, after)
    }

    /// Compaction needs a time for the chunk from before the first epoch, whose manifest has none.
    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, Error> {
        Ok(self.list(directory, "")?.into_iter().map(|name| (name, Some(self.clock.wall()))).collect())
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.record("DELETE", name).remove(name)
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, Error> {
        self.record("LIST", directory).folders(directory)
    }

    fn remove_folder(&self, directory: &str) -> Result<(), Error> {
        // The client of an object store lists the folder, deletes its objects, and lists it again.
        self.record("LIST", directory);
        self.record("LIST", directory);
        self.record("DELETE", directory).remove_folder(directory)
    }
}

/// An owner with one stream, and the default grace period.
struct Owner {
    world: World,
    bucket: Arc<RecordingBucket>,
    machine: Machine,
    seal_after: Duration,
    records: u64,
}

impl Owner {
    /// Starts an owner, and seals two chunks. The first epoch begins between them.
    fn start(seal_after: Duration) -> Owner {
        let world = World::new();
        let client = BucketClient { bucket: Arc::default(), fault: Mutex::default() };
        let objects = Store::of("memory://objects", Arc::new(client));
        let bucket =
            Arc::new(RecordingBucket { objects, clock: world.time.clock(), requests: Mutex::default() });
        let disk = SimDisk::new(1);
        let config = NodeConfig {
            dir: disk.disk().root().to_owned(),
            store: Store::of("memory://bucket", Arc::<RecordingBucket>::clone(&bucket)),
            is_store_in_dir: false,
            namespace: "shop".to_owned(),
            if_claimed: IfClaimed::Fail,
            machine: "simulated".to_owned(),
            endpoints: None,
            journal: None,
        };
        let defaults = StreamDefaults { seal_after, grace: Duration::from_hours(1), ..test_defaults(&[]) };
        let dir = StreamsDir::open_on(disk.disk(), Some(Arc::new(disk.folders()))).unwrap();
        let streams = Streams::without_tasks(&Scratch::in_memory(64 << 20), &world.time.clock());
        streams.open_node_in(config, dir, defaults.clone()).unwrap();
        streams.configure(defaults, Arc::new(NoCache));
        let mut owner = Owner { world, bucket, machine: Machine { disk, streams }, seal_after, records: 0 };
        owner.seal_chunk();
        owner.seal_chunk();
        owner.take_requests();
        owner
    }

    fn stream(&self) -> NamedStream {
        self.machine.streams.named().pop().unwrap()
    }

    fn append(&mut self) {
        self.records += 1;
        self.world.change(&self.machine, "orders", Append::new(record(self.records))).unwrap();
    }

    /// Runs the sealer, the keeper and the poll now and after each minute. Each runs twice, because the real tasks wake
    /// each other. The table is queried all the time.
    fn run_for(&self, time: Duration) {
        let stream = self.stream();
        for minute in 0..=time.as_secs() / 60 {
            if minute > 0 {
                self.world.time.advance(MINUTE);
            }
            for task in [0, 0, 1, 3, 1, 3] {
                run_task_step(&stream, task);
            }
            drop(stream.output.snapshot());
        }
    }

    fn seal_chunk(&mut self) {
        self.append();
        self.run_for(self.seal_after);
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut *locked(&self.bucket.requests))
    }

    /// Returns the table's chain, as another process would read it.
    fn chain(&self) -> ManifestChain {
        let folder = format!("shop/{}", self.stream().state.metadata().folder());
        let mut chain = ManifestChain::of(&self.bucket.objects.below(&folder));
        chain.refresh().unwrap();
        chain
    }

    fn conditions(&self) -> Vec<ConditionKind> {
        self.stream().output.conditions().iter().map(|condition| condition.kind).collect()
    }

    #[track_caller]
    fn assert_all_sealed(&self) {
        let stream = self.stream();
        let table = stream.output.snapshot().unwrap();
        assert_eq!(table.last_sealed(), self.records);
        assert_eq!(table.version(), self.chain().next_sequence());
        assert!(self.world.rows(&stream).into_keys().eq(1..=self.records));
        assert_eq!(self.conditions(), []);
    }
}

#[test]
fn a_chunk_costs_four_puts_and_the_six_reads_that_check_them() {
    let mut owner = Owner::start(MINUTE);
    for _ in 0..3 {
        owner.seal_chunk();
        let expected = [
            "GET _claims",
            "PUT _shape",
            "PUT parquet",
            "GET _shape",
            "GET parquet",
            "PUT timelines",
            "GET manifests",
            "PUT manifests",
            "GET manifests",
            "GET epochs",
            "DELETE timelines",
            // Whether `store iceberg` has turned the table in the bucket on.
            "GET iceberg",
        ];
        assert_eq!(owner.take_requests(), expected);
    }
    owner.assert_all_sealed();
}

#[test]
fn a_table_without_a_due_chunk_makes_no_request_but_one_poll_in_ten_minutes() {
    for has_unsealed_record in [false, true] {
        let mut owner = Owner::start(2 * POLL_INTERVAL);
        if has_unsealed_record {
            owner.append();
        }
        let mut per_minute = Vec::new();
        for _ in 0..10 {
            owner.run_for(MINUTE);
            per_minute.push(owner.take_requests());
        }
        per_minute.retain(|requests| !requests.is_empty());
        assert_eq!(per_minute.len(), 1, "{per_minute:?}");
        let poll = per_minute.concat();
        assert!(poll.len() <= 7 && poll.iter().all(|request| request.starts_with("GET")), "{poll:?}");
    }
}

/// Includes compaction, epochs and the deletion of dead files.
#[test]
fn four_hours_of_a_busy_stream_stay_within_their_requests() {
    for (minutes, limits) in [(1, [1030, 2520, 25]), (15, [90, 435, 24])] {
        let mut owner = Owner::start(minutes * MINUTE);
        // Dead files are first deleted after two hours.
        for _ in 0..120 / minutes {
            owner.seal_chunk();
        }
        owner.take_requests();
        for _ in 0..240 / minutes {
            owner.seal_chunk();
        }
        let mut counts = BTreeMap::<String, usize>::new();
        for request in owner.take_requests() {
            *counts.entry(request).or_default() += 1;
        }
        let totals = ["PUT", "GET", "LIST"].map(|method| {
            counts
                .iter()
                .filter(|(request, _)| request.starts_with(method))
                .map(|(_, count)| count)
                .sum::<usize>()
        });
        println!("sealed after {minutes} min: {totals:?} puts, reads and listings: {counts:?}");
        // A month has 180 times four hours. S3 charges $0.005 for 1,000 puts or listings, and $0.0004 for 1,000 reads.
        let [puts, reads, listings] = totals;
        let dollars = 100 * 180 * (50 * (puts + listings) + 4 * reads) / 10_000_000;
        println!("100 such streams cost ${dollars} a month");
        assert!(totals.iter().zip(limits).all(|(total, limit)| *total <= limit), "the limits are {limits:?}");
        owner.assert_all_sealed();
    }
}

#[test]
fn the_poll_notices_a_lost_file_and_a_lost_manifest() {
    let owner = Owner::start(MINUTE);
    let chain = owner.chain();
    chain.store().place().remove(&chain.live()[0].object_name("records.parquet")).unwrap();
    owner.run_for(POLL_INTERVAL);
    assert_eq!(owner.conditions(), [ConditionKind::FilesMissing]);

    let owner = Owner::start(MINUTE);
    remove_last_manifest(&owner.chain());
    owner.run_for(POLL_INTERVAL);
    assert_eq!(owner.conditions(), [ConditionKind::TableFailing]);
}

#[test]
fn no_manifest_is_written_after_a_lost_one() {
    let mut owner = Owner::start(MINUTE);
    remove_last_manifest(&owner.chain());
    owner.seal_chunk();
    assert!(!owner.take_requests().contains(&"PUT manifests".to_owned()));
    assert!(owner.stream().output.sealer_failure().is_some());
}

fn remove_last_manifest(chain: &ManifestChain) {
    chain.store().place().remove(&format!("manifests/{:020}.json", chain.next_sequence() - 1)).unwrap();
}

#[test]
fn the_manifests_of_another_process_are_noticed_by_the_next_chunk_or_the_poll() {
    for (has_next_chunk, begins_epoch) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut owner = Owner::start(MINUTE);
        let plan = owner.stream().output.plan().unwrap();
        let mut merges = 0;
        compact(&plan, owner.chain().store(), u64::MAX, &mut |_| merges += 1).unwrap();
        assert_eq!(merges, 1);
        if begins_epoch {
            assert!(owner.chain().begin_epoch(Vec::new(), &owner.world.time.clock()).unwrap());
        }
        if has_next_chunk {
            owner.seal_chunk();
        } else {
            owner.run_for(POLL_INTERVAL);
        }
        owner.assert_all_sealed();
        owner.seal_chunk();
        owner.assert_all_sealed();
    }
}
