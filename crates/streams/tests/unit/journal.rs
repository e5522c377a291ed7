//! Tests failovers with `--ack bucket`, on simulated disks and a manual clock.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use chunk_store::{Created, Place};
use host::sim::{ManualClock, SimDisk};
use sealer::{Scratch, Store};

use super::*;
use crate::journal::object::ObjectName;
use crate::metadata::defaults::tests::test_defaults;
use crate::{Append, NodeConfig, OwnerStatus, Standby, StartRole, Streams, Target, Unanswered};

/// One server's client of the bucket.
#[derive(Debug)]
struct Client {
    bucket: Store,
    /// The requests that start with this text fail, such as `get` or `put _journal`.
    denied: Mutex<Option<String>>,
}

impl Client {
    fn request(&self, verb: &str, name: &str) -> Result<&dyn Place, sealer::Error> {
        let what = format!("{verb} {name}");
        if locked(&self.denied).as_ref().is_some_and(|denied| what.starts_with(denied)) {
            return Err(sealer::Error::Store { what, is_transient: true });
        }
        Ok(self.bucket.place())
    }
}

impl Place for Client {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), sealer::Error> {
        self.request("put", name)?.put(name, bytes)
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, sealer::Error> {
        self.request("put", name)?.put_new(name, bytes)
    }

    fn get(&self, name: &str, bytes_max: u64) -> Result<Option<Bytes>, sealer::Error> {
        self.request("get", name)?.get(name, bytes_max)
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, sealer::Error> {
        self.request("list", directory)?.list(directory, after)
    }

    fn folders(&self, directory: &str) -> Result<Vec<String>, sealer::Error> {
        self.request("list", directory)?.folders(directory)
    }

    fn remove(&self, name: &str) -> Result<(), sealer::Error> {
        self.request("remove", name)?.remove(name)
    }
}

struct World {
    time: ManualClock,
    bucket: SimDisk,
}

struct Server {
    streams: Streams,
    client: Arc<Client>,
}

impl World {
    fn new() -> World {
        World { time: ManualClock::new(UNIX_EPOCH + Duration::from_hours(500_000)), bucket: SimDisk::new(0) }
    }

    fn client(&self) -> Arc<Client> {
        let bucket = Store::on_disk("", &self.bucket.disk()).unwrap();
        Arc::new(Client { bucket, denied: Mutex::default() })
    }

    fn start(&self, disk: &SimDisk) -> Result<Server, Error> {
        self.time.advance(Duration::from_millis(1));
        let client = self.client();
        let streams = Streams::without_tasks(&Scratch::in_memory(64 << 20), &self.time.clock());
        streams.open_node_in(config(&client), open_dir(disk)?, test_defaults(&[]))?;
        Ok(Server { streams, client })
    }

    /// Returns an owner whose `denied` requests fail, and that has a record to upload as a part.
    fn failing_owner(&self, denied: &str) -> Server {
        let owner = self.start(&SimDisk::new(1)).unwrap();
        owner.append("first").unwrap();
        *locked(&owner.client.denied) = Some(denied.to_owned());
        // The fencing check now has to list the claims too.
        self.time.advance(Duration::from_mins(1));
        owner.append(&"x".repeat(4 << 20)).unwrap_err();
        owner
    }

    fn standby(&self) -> Box<Standby> {
        let dir = open_dir(&SimDisk::new(9)).unwrap();
        let role = Standby::choose_role_in(dir, &config(&self.client()), &self.time.clock());
        let Ok(StartRole::Standby(standby)) = role else { panic!("{role:?}") };
        standby
    }

    /// Runs `step` ten times a second while a standby's probes fail, and returns after how many it takes over.
    fn steps_to_failover(&self, has_promise: bool, step: impl Fn(u64)) -> Option<u64> {
        let mut standby = self.standby();
        (1..300).find(|steps| {
            self.time.advance(Duration::from_millis(100));
            step(*steps);
            standby.set_unanswered(Some(Unanswered {
                duration: Duration::from_millis(100 * steps),
                has_promise,
            }));
            standby.poll().unwrap() == OwnerStatus::Claimed
        })
    }

    /// Runs `step` once a second, and returns whether a healthy standby takes over within `seconds`.
    fn fails_over_within(&self, seconds: u64, step: impl Fn()) -> bool {
        let mut standby = self.standby();
        (0..seconds).any(|_| {
            self.time.advance(Duration::from_secs(1));
            step();
            standby.poll().unwrap() == OwnerStatus::Claimed
        })
    }
}

impl Server {
    fn journal(&self) -> &Journal {
        self.streams.journal().unwrap()
    }

    fn append(&self, record: &str) -> Result<(), Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(self.streams.change(Target::Name("t"), Append::new(record.to_owned()))).map(drop)
    }

    fn fail_round(&self) {
        self.journal().run_round().unwrap_err();
        self.journal().heartbeat();
    }
}

fn open_dir(disk: &SimDisk) -> Result<StreamsDir, Error> {
    StreamsDir::open_on(disk.disk(), Some(Arc::new(disk.folders())))
}

fn config(client: &Arc<Client>) -> NodeConfig {
    NodeConfig {
        dir: "data".into(),
        store: Store::of("file:///no/such/bucket", Arc::<Client>::clone(client)),
        is_store_in_dir: false,
        namespace: "shop".to_owned(),
        if_claimed: IfClaimed::TakeOver,
        machine: "simulated".to_owned(),
        endpoints: None,
        journal: Some(JournalSettings { ack: Ack::Bucket, round_interval: Duration::ZERO, transfers: 0 }),
    }
}

#[test]
fn a_standby_replaces_an_owner_that_can_write_entries_but_not_commit_them() {
    for (denied, seconds) in [("get", 10), ("list", 10), (&format!("put {}", ObjectName::PARTS_FOLDER), 20)] {
        let world = World::new();
        let owner = world.failing_owner(denied);
        assert!(world.fails_over_within(seconds, || owner.fail_round()), "{denied}");
    }
}

#[test]
fn a_lone_owner_resumes_its_commits_and_heartbeats_when_the_bucket_works_again() {
    for denied in ["get", "list", &format!("put {}", ObjectName::PARTS_FOLDER)] {
        let world = World::new();
        let owner = world.failing_owner(denied);
        for _ in 0..5 {
            world.time.advance(HEARTBEAT_INTERVAL);
            owner.fail_round();
        }
        *locked(&owner.client.denied) = None;
        owner.journal().run_round().unwrap();
        owner.append("last").unwrap();
        assert!(!world.fails_over_within(20, || owner.journal().heartbeat()), "{denied}");
    }
}

#[test]
fn a_long_upload_after_a_short_outage_has_heartbeats() {
    let world = World::new();
    let owner = world.failing_owner("put");
    assert!(!world.fails_over_within(5, || owner.fail_round()));
    *locked(&owner.client.denied) = None;
    assert!(!world.fails_over_within(20, || owner.journal().heartbeat()));
}

#[test]
fn only_a_promise_of_frequent_heartbeats_shortens_the_timeout() {
    for (has_promise, steps) in [(true, 16), (false, 91)] {
        let world = World::new();
        world.start(&SimDisk::new(1)).unwrap().append("first").unwrap();
        assert_eq!(world.steps_to_failover(has_promise, |_| {}), Some(steps));
    }
}

#[test]
fn a_broken_link_causes_no_failover_even_if_another_standby_still_probes() {
    let world = World::new();
    let owner = world.start(&SimDisk::new(1)).unwrap();
    assert!(owner.streams.record_standby_probe(1, 0));
    let failover = world.steps_to_failover(true, |_| {
        owner.streams.record_standby_probe(2, 0);
        owner.journal().heartbeat();
    });
    assert_eq!(failover, None);
    assert!(!owner.journal().shared.misses_standby(), "heartbeats stay frequent, which costs money");
}

#[test]
fn a_standby_that_was_stalled_watches_before_it_takes_over() {
    let world = World::new();
    world.start(&SimDisk::new(1)).unwrap().append("first").unwrap();
    let mut standby = world.standby();
    standby.poll().unwrap();
    world.time.advance(Duration::from_secs(3));
    standby.set_unanswered(Some(Unanswered { duration: Duration::from_secs(3), has_promise: true }));
    assert_eq!((1..20).find(|_| standby.poll().unwrap() == OwnerStatus::Claimed), Some(8));
}

/// Returns a former owner's disk, which has the only copy of record 1 and lacks record 2.
fn disk_with_only_copy(world: &World) -> SimDisk {
    let disk = SimDisk::new(1);
    world.start(&disk).unwrap().append("only copy").unwrap();
    disk.crash();
    let successor = world.start(&SimDisk::new(2)).unwrap();
    let shared = &successor.journal().shared;
    let inherited: Vec<_> = locked(&shared.image).referenced_objects().map(ObjectName::from_id).collect();
    successor.append("second").unwrap();
    shared.store.delete(&inherited).unwrap();
    disk
}

#[test]
fn a_restore_by_plain_renames_keeps_the_only_copy_of_a_record_wherever_it_crashes() {
    let original = World::new();
    let original_disk = disk_with_only_copy(&original);
    let mut has_crashed_between_renames = false;
    for call in 1.. {
        let world = World { time: original.time.clone(), bucket: original.bucket.fork() };
        let disk = original_disk.fork();
        let cut = disk.calls() + call;
        disk.reseed(call);
        disk.crash_at(cut);
        drop(world.start(&disk));
        if disk.calls() < cut {
            break;
        }
        disk.crash();
        if open_dir(&disk).unwrap().tables().unwrap().is_empty() {
            has_crashed_between_renames = true;
            let standby = open_dir(&disk.fork()).unwrap();
            let store = JournalStore::new(&world.client().bucket, "shop", 0).unwrap();
            reconcile::empty_directory(&standby, &store, 2).unwrap();
            assert_eq!(standby.histories_set_aside().unwrap().len(), 1, "call {call}");
        }
        let server = world.start(&disk).unwrap();
        let log = server.streams.find("t").unwrap().reader().unwrap();
        let records: Vec<_> = log.scan(log.first_id()..).map(|record| record.unwrap().bytes).collect();
        assert_eq!(records, [&b"only copy"[..], b"second"], "call {call}");
        assert!(!disk.files().unwrap().iter().any(|(path, _)| path.starts_with("restoring/replaced")));
    }
    assert!(has_crashed_between_renames);
}

#[test]
fn a_standby_does_not_claim_a_journal_of_a_newer_format() {
    let world = World::new();
    let owner = world.start(&SimDisk::new(1)).unwrap();
    owner.append("first").unwrap();
    let mut standby = world.standby();
    let claim = owner.journal().shared.ownership.number_and_id().unwrap().0;
    let handover = ObjectName::Handover(claim).path(&config(&owner.client).namespace);
    owner.client.put(&handover, Bytes::from_static(b"LOGHJRN2 and another footer")).unwrap();
    let claims = || owner.client.list(&format!("_claims/{}", config(&owner.client).namespace), "").unwrap();
    let before = claims();
    assert!(!before.is_empty());

    let polled = standby.poll_for_handover();
    assert!(matches!(polled, Err(Error::Tables(sealer::Error::NewerFormat { .. }))), "{polled:?}");
    assert_eq!(claims(), before);
}
