//! Failover simulation: servers with `--ack bucket` take a namespace from each other, while a client retries each
//! change until it is acknowledged. A seed chooses the changes, the crashes, the stalls and the bucket's faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use host::locked;
use host::sim::{Random, SimDisk};

use super::bucket::{Bucket, BucketClient, Fault};
use super::machine::{GRACE, TASKS, World, record};
use super::server::{Command, SimServer, client_of, run_background_tasks};
use crate::{Append, Erase, Error, IfClaimed, Remove, RemoveGroup, Target};

const NAMES: [&str; 2] = ["orders", "clicks"];
const GROUP: &str = "mailer";

pub(super) struct Run {
    random: Random,
    world: World,
    bucket: Arc<Bucket>,
    owner: Arc<SimServer>,
    /// The disks of earlier owners, and old copies of disks.
    old_disks: Vec<SimDisk>,
    streams: [ExpectedStream; 2],
    /// The uids of erased and removed records.
    deleted_uids: BTreeSet<u64>,
    uids: u64,
}

/// The state of one stream that the acknowledged responses guarantee.
#[derive(Default)]
struct ExpectedStream {
    /// The record id of each row, by uid.
    rows: BTreeMap<u64, u64>,
    position: Option<u64>,
    /// Every record that a reader has seen on any server, by id.
    seen: BTreeMap<u64, Vec<u8>>,
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Append { uid: u64 },
    Erase { uid: u64, number: u64 },
    Commit { number: u64 },
    Remove,
}

/// An operation on one of the two streams.
#[derive(Clone, Copy, Debug)]
struct ClientRequest {
    /// An index into [`NAMES`].
    stream: usize,
    operation: Operation,
}

impl ClientRequest {
    fn append(stream: usize, uid: u64) -> ClientRequest {
        ClientRequest { stream, operation: Operation::Append { uid } }
    }
}

/// Sends a request. The response is the record id for an append, and otherwise 0.
fn send(world: &World, server: &SimServer, request: ClientRequest) -> Result<u64, Error> {
    let machine = &server.machine;
    let name = NAMES[request.stream];
    match request.operation {
        Operation::Append { uid } => {
            let append = Append { key: Some(uid.to_string()), ..Append::new(record(uid)) };
            world.change(machine, name, append).map(|appended| appended.first.unwrap().get())
        }
        Operation::Erase { number, .. } => world.change(machine, name, Erase(vec![number], None)).map(|_| 0),
        Operation::Commit { number } => world.commit(machine, name, GROUP, number).map(|()| 0),
        Operation::Remove => match world.change(machine, name, Remove) {
            Err(Error::NoStream(_)) => Ok(0),
            removed => removed.map(|()| 0),
        },
    }
}

fn start(world: &World, client: Arc<BucketClient>, disk: &SimDisk) -> Result<SimServer, Error> {
    let started =
        Command { after_failover: IfClaimed::Elected, ..Command::new(client, disk) }.start(world)?;
    let dir = &started.machine.streams.node()?.dir;
    assert!(dir.histories_set_aside()?.is_empty(), "a directory has not proved its lineage");
    Ok(started)
}

impl Run {
    pub(super) fn new(seed: u64) -> Run {
        let world = World::new();
        let bucket = Arc::default();
        let owner = Arc::new(start(&world, client_of(&bucket), &SimDisk::new(seed)).unwrap());
        Run {
            random: Random::new(seed),
            world,
            bucket,
            owner,
            old_disks: Vec::new(),
            streams: Default::default(),
            deleted_uids: BTreeSet::new(),
            uids: 0,
        }
    }

    pub(super) fn run(mut self, operations: u64) {
        for _ in 0..operations {
            match self.random.below(20) {
                0..=3 => self.stall(),
                4..=7 => self.with_fault(),
                8 => self.with_power_cut(),
                9 => {
                    println!("a clean stop");
                    self.owner.machine.streams.audit_journal();
                    self.owner.machine.streams.hand_over().unwrap();
                    self.fail_over();
                }
                10 => self.old_disks.push(self.owner.machine.disk.fork()),
                11 => self.bucket.deliver_delayed(),
                12..=14 => {
                    self.world.time.advance(Duration::from_secs(self.random.below(15)));
                    run_background_tasks(&self.world, &self.owner, 0..TASKS);
                }
                _ => {
                    let request = self.random_request();
                    self.send_until_acked(request);
                }
            }
        }
        self.finish();
    }

    fn random_request(&mut self) -> ClientRequest {
        let stream = usize::from(self.random.once_in(3));
        let last = self.streams[stream].rows.iter().next_back().map(|(uid, number)| (*uid, *number));
        self.uids += 1;
        let operation = match (self.random.below(10), last) {
            (0, Some(_)) => Operation::Remove,
            (1 | 2, Some((uid, number))) => Operation::Erase { uid, number },
            (3, Some((_, number))) => Operation::Commit { number },
            _ => Operation::Append { uid: self.uids },
        };
        println!("{operation:?} for {}", NAMES[stream]);
        ClientRequest { stream, operation }
    }

    /// Updates the expected state with an acknowledged request.
    fn record_ack(&mut self, request: ClientRequest, response: u64) {
        let expected = &mut self.streams[request.stream];
        match request.operation {
            Operation::Append { uid } => {
                assert_eq!(*expected.rows.entry(uid).or_insert(response), response, "{uid} has two numbers");
            }
            Operation::Erase { uid, .. } => {
                expected.rows.remove(&uid);
                self.deleted_uids.insert(uid);
            }
            Operation::Commit { number } => expected.position = Some(number),
            Operation::Remove => self.deleted_uids.extend(std::mem::take(expected).rows.into_keys()),
        }
    }

    /// Sends a request to the current owner without faults. It must succeed after at most one retry.
    fn send_until_acked(&mut self, request: ClientRequest) {
        *locked(&self.owner.client.fault) = None;
        let response = send(&self.world, &self.owner, request).or_else(|_| {
            run_background_tasks(&self.world, &self.owner, 0..0);
            send(&self.world, &self.owner, request)
        });
        self.record_ack(request, response.unwrap());
    }

    /// Records a successful response, or retries the request after a failed one.
    fn record_or_retry(&mut self, request: ClientRequest, response: &Result<u64, Error>) {
        println!("the answer is {response:?}");
        match response {
            Ok(response) => self.record_ack(request, *response),
            Err(_) => self.send_until_acked(request),
        }
    }

    /// Reads all records that a server exposes. None may differ from what any reader has seen before.
    fn read(&mut self, server: &SimServer) {
        for (name, expected) in NAMES.into_iter().zip(&mut self.streams) {
            let log = server.machine.streams.find(name).and_then(|stream| stream.reader());
            for record in log.iter().flat_map(|log| log.scan(..)).flatten() {
                let seen = expected.seen.entry(record.id.get()).or_insert_with(|| record.bytes.clone());
                assert_eq!(*seen, record.bytes, "a reader has seen a record that was taken back");
            }
        }
    }

    /// A bucket request fails during a change or a background task, and the machine may crash right afterwards.
    fn with_fault(&mut self) {
        let fault = [Fault::Dropped, Fault::ResponseLost, Fault::Delayed]
            .into_iter()
            .nth(usize::try_from(self.random.below(3)).unwrap());
        let request = self.random_request();
        let owner = Arc::clone(&self.owner);
        let after = if self.random.once_in(2) { self.random.below(2) } else { self.random.below(30) };
        println!("{fault:?} after {after} requests");
        *locked(&owner.client.fault) = fault.map(|fault| (after, fault));
        let response = send(&self.world, &owner, request);
        self.read(&owner);
        if self.random.once_in(2) {
            run_background_tasks(&self.world, &owner, 0..TASKS);
        }
        *locked(&owner.client.fault) = None;
        if self.random.once_in(2) {
            owner.machine.disk.crash();
            self.fail_over();
            self.append_competing(request);
        }
        self.record_or_retry(request, &response);
        self.check();
    }

    fn with_power_cut(&mut self) {
        let request = self.random_request();
        let disk = self.owner.machine.disk.clone();
        println!("the power will be cut");
        disk.crash_at(disk.calls() + 1 + self.random.below(60));
        let response = send(&self.world, &self.owner, request);
        disk.crash();
        self.owner = Arc::new(start(&self.world, client_of(&self.bucket), &disk).unwrap());
        self.record_or_retry(request, &response);
        self.check();
    }

    /// Tests fencing: the owner stalls before a bucket request, a failover happens, and the old owner resumes unaware
    /// of it.
    fn stall(&mut self) {
        let request = self.random_request();
        let after = if self.random.once_in(2) { self.random.below(3) } else { self.random.below(40) };
        self.stall_at(request, after);
    }

    /// Stalls the owner after `after` bucket requests. Returns whether it made that many.
    fn stall_at(&mut self, request: ClientRequest, after: u64) -> bool {
        let old = Arc::clone(&self.owner);
        let (stalled, is_stalled) = sync_channel(2);
        let (resume, resumed) = sync_channel(1);
        println!("a stall after {after} requests");
        *locked(&old.client.fault) = Some((after, Fault::Stall(stalled.clone(), resumed)));
        let thread_world = World::for_thread(&self.world);
        let is_retried = matches!(request.operation, Operation::Remove) || self.random.once_in(3);
        let (response, has_stalled) = std::thread::scope(|scope| {
            let resume = resume;
            let old_owner_thread = scope.spawn(|| {
                let response = send(&thread_world, &old, request);
                run_background_tasks(&thread_world, &old, 0..TASKS);
                stalled.send(false).unwrap();
                response
            });
            let is_stalled = is_stalled.recv().unwrap();
            self.fail_over();
            if is_retried {
                self.send_until_acked(request);
            }
            self.uids += 1;
            self.send_until_acked(ClientRequest::append(request.stream, self.uids));
            if is_stalled {
                resume.send(()).unwrap();
            }
            (old_owner_thread.join().unwrap(), is_stalled)
        });
        if !is_retried || (response.is_ok() && matches!(request.operation, Operation::Append { .. })) {
            self.record_or_retry(request, &response);
        }
        *locked(&old.client.fault) = None;
        assert!(
            send(&self.world, &old, ClientRequest::append(0, 0)).is_err(),
            "an overtaken daemon acknowledges"
        );
        old.machine.disk.crash();
        self.old_disks.push(old.machine.disk.clone());
        self.check();
        has_stalled
    }

    /// Appends another record, which takes the id that an unacknowledged record may have had.
    fn append_competing(&mut self, request: ClientRequest) {
        if !matches!(request.operation, Operation::Remove) {
            self.uids += 1;
            self.send_until_acked(ClientRequest::append(request.stream, self.uids));
        }
    }

    /// Fails over to another machine, with an empty disk or an old one. Its first attempt may be interrupted.
    fn fail_over(&mut self) {
        let old = self.old_disks.pop().filter(|_| self.random.once_in(2));
        println!("another machine takes over, with an old disk: {}", old.is_some());
        let disk = old.unwrap_or_else(|| SimDisk::new(self.random.next()));
        disk.crash();
        if self.random.once_in(3) {
            let client = client_of(&self.bucket);
            if self.random.once_in(2) {
                *locked(&client.fault) = Some((self.random.below(30), Fault::Delayed));
            } else {
                disk.crash_at(disk.calls() + 1 + self.random.below(300));
            }
            drop(start(&self.world, client, &disk));
            disk.crash();
        }
        self.owner = Arc::new(start(&self.world, client_of(&self.bucket), &disk).unwrap());
    }

    /// Compares the owner's tables and offsets with the expected state. Erased rows may remain until `finish`.
    fn check(&mut self) {
        let owner = Arc::clone(&self.owner);
        self.read(&owner);
        for (name, expected) in NAMES.into_iter().zip(&self.streams) {
            let Ok(stream) = owner.machine.streams.find(name) else {
                assert!(expected.rows.is_empty(), "{name} is lost");
                continue;
            };
            let mut rows = self.world.rows(&stream);
            rows.retain(|uid, _| !self.deleted_uids.contains(uid));
            assert_eq!(rows, expected.rows, "{name}");
            assert_eq!(owner.machine.position_of(GROUP, name), expected.position, "{name}");
        }
    }

    fn append_some(&mut self, count: u64) {
        for _ in 0..count {
            self.uids += 1;
            self.send_until_acked(ClientRequest::append(0, self.uids));
        }
    }

    /// Fails over with nothing but the bucket.
    fn lose_all_disks(&mut self) {
        self.owner.machine.disk.crash();
        self.old_disks.clear();
        self.fail_over();
    }

    /// Returns how many appends precede the append that triggers the first full checkpoint.
    pub(super) fn appends_before_checkpoint(mut self) -> u64 {
        let removes_objects = |_: &u64| {
            let before = locked(&self.bucket.objects).len();
            self.append_some(1);
            locked(&self.bucket.objects).len() < before
        };
        (0..100).find(removes_objects).unwrap()
    }

    /// After some appends, stalls the owner `after` bucket requests into the next append. Returns whether it made that
    /// many.
    pub(super) fn stall_after(mut self, appends: u64, after: u64) -> bool {
        self.append_some(appends);
        self.uids += 1;
        let has_stalled = self.stall_at(ClientRequest::append(0, self.uids), after);
        self.lose_all_disks();
        self.check();
        has_stalled
    }

    /// Fails the journal entry of an append. Another append follows, on the same owner or on its successor.
    pub(super) fn fail_entry(mut self, fault: Fault, dies_at_once: bool) {
        self.append_some(1);
        self.uids += 1;
        let request = ClientRequest::append(0, self.uids);
        let owner = Arc::clone(&self.owner);
        *locked(&owner.client.fault) = Some((0, fault));
        let response = send(&self.world, &owner, request);
        self.read(&owner);
        if dies_at_once {
            self.lose_all_disks();
        }
        self.bucket.deliver_delayed();
        self.append_some(1);
        self.lose_all_disks();
        self.record_or_retry(request, &response);
        self.check();
    }

    /// Fails one bucket request in the removal of a sealed stream, and crashes the owner. Returns whether the removal
    /// made enough requests to reach the fault.
    pub(super) fn die_in_removal(mut self, after: u64) -> bool {
        self.append_some(2);
        self.world.settle(&self.owner.machine);
        self.append_some(1);
        let request = ClientRequest { stream: 0, operation: Operation::Remove };
        let owner = Arc::clone(&self.owner);
        *locked(&owner.client.fault) = Some((after, Fault::Dropped));
        let response = send(&self.world, &owner, request);
        let was_injected = locked(&owner.client.fault).is_none();
        self.lose_all_disks();
        if response.is_ok() || self.owner.machine.streams.find(NAMES[0]).is_err() {
            self.record_ack(request, 0);
        } else {
            assert!(self.owner.machine.streams.health().is_empty(), "a part of the stream is gone");
        }
        self.check();
        was_injected
    }

    /// Deletes the journal while its owner is running, and later crashes the owner.
    pub(super) fn lose_journal(mut self) {
        self.append_some(3);
        locked(&self.bucket.objects)
            .retain(|name, _| !name.starts_with("_journal") && !name.starts_with("_logs"));
        self.world.time.advance(Duration::from_mins(1));
        self.append_some(1);
        self.finish();
    }

    fn finish(mut self) {
        self.bucket.deliver_delayed();
        self.owner.machine.disk.crash();
        self.fail_over();
        self.check();
        self.world
            .block_on(self.owner.machine.streams.change(Target::All, RemoveGroup(GROUP.to_owned())))
            .unwrap();
        self.streams.iter_mut().for_each(|expected| expected.position = None);
        self.bucket.deliver_delayed();
        // An owner's first full checkpoint comes after twenty entries.
        for _ in 0..24 {
            self.world.time.advance(GRACE);
            run_background_tasks(&self.world, &self.owner, 0..TASKS);
        }
        let gone = std::mem::take(&mut self.deleted_uids);
        self.check();
        assert_eq!(self.owner.machine.streams.health(), []);
        let objects = locked(&self.bucket.objects).clone();
        let journal_objects =
            objects.iter().filter(|(name, _)| name.starts_with("_journal") || name.starts_with("_logs"));
        let text: String =
            journal_objects.clone().map(|(_, bytes)| with_decompressed_extents(bytes)).collect();
        assert!(
            gone.iter().all(|uid| !text.contains(&format!("<{uid}>"))),
            "an erased value is in the journal"
        );
        assert!(journal_objects.count() < 50, "the journal only grows");
    }
}

/// Returns the bytes of a journal object, followed by its decompressed extents.
fn with_decompressed_extents(object: &[u8]) -> String {
    let mut bytes = object.to_vec();
    for offset in memchr::memmem::find_iter(object, &zstd::zstd_safe::MAGICNUMBER.to_le_bytes()) {
        let mut frame = zstd::Decoder::with_buffer(&object[offset..]).unwrap().single_frame();
        // Other bytes may look like the start of a frame, so errors are ignored.
        drop(std::io::copy(&mut frame, &mut bytes));
    }
    String::from_utf8_lossy_owned(bytes)
}
