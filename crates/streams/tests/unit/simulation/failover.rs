//! `Run`: daemons that hold their answers take a namespace from each other, while a client repeats each change until it is
//! acknowledged. A seed chooses the changes, the deaths, the stalls and the faults of the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use host::sim::{Random, SimDisk};
use sealer::{Scratch, Store};

use super::bucket::{Bucket, Fault, Way};
use super::machine::{GRACE, Machine, NoCopies, SEAL_AFTER, TASKS, World, record, take_turn};
use crate::site::dir::StreamsDir;
use crate::site::rules::tests::rules;
use crate::{
    Ack, Append, Beginning, Erase, Error, ForgetGroup, IfClaimed, JournalSettings, Remove, Rules, Sight,
    Site, Standby, Streams, To,
};

const NAMES: [&str; 2] = ["orders", "clicks"];
const GROUP: &str = "mailer";

pub(super) struct Run {
    random: Random,
    world: World,
    bucket: Arc<Bucket>,
    owner: Arc<Daemon>,
    /// The disks of earlier owners, and old copies of disks.
    old_disks: Vec<SimDisk>,
    streams: [Promised; 2],
    /// The uids of erased and removed records.
    gone: BTreeSet<u64>,
    uids: u64,
}

struct Daemon {
    machine: Machine,
    way: Arc<Way>,
}

#[derive(Default)]
struct Promised {
    /// The number of each row by its uid.
    rows: BTreeMap<u64, u64>,
    position: Option<u64>,
    /// Each record that a reader of any daemon has seen.
    seen: BTreeMap<u64, Vec<u8>>,
}

#[derive(Clone, Copy, Debug)]
enum Wish {
    Append { uid: u64 },
    Erase { uid: u64, number: u64 },
    Commit { number: u64 },
    Remove,
}

fn ask(world: &World, daemon: &Daemon, (which, wish): (usize, Wish)) -> Result<u64, Error> {
    let (machine, name) = (&daemon.machine, NAMES[which]);
    match wish {
        Wish::Append { uid } => {
            let append = Append { key: Some(uid.to_string()), ..Append::of(record(uid)) };
            world.change(machine, name, append).map(|done| done.first.unwrap().get())
        }
        Wish::Erase { number, .. } => world.change(machine, name, Erase(vec![number], None)).map(|_| 0),
        Wish::Commit { number } => world.commit(machine, name, GROUP, number).map(|()| 0),
        Wish::Remove => match world.change(machine, name, Remove) {
            Err(Error::NoStream(_)) => Ok(0),
            removed => removed.map(|()| 0),
        },
    }
}

/// Starts a daemon as the program does: it stands by until it may claim the namespace.
fn start(world: &World, way: Arc<Way>, disk: &SimDisk) -> Result<Daemon, Error> {
    let site = Site {
        dir: disk.disk().root().to_owned(),
        store: Store::of("file:///no/such/bucket", Arc::<Way>::clone(&way)),
        is_store_in_dir: false,
        namespace: "shop".to_owned(),
        if_claimed: IfClaimed::Refuse,
        machine: "simulated".to_owned(),
        door: None,
        journal: Some(JournalSettings { ack: Ack::Bucket, put_every: Duration::ZERO, transfers: 0 }),
    };
    let (open, clock) =
        (|| StreamsDir::open_on(disk.disk(), Some(Arc::new(disk.folders()))), world.time.clock());
    if let Beginning::Standby(mut standby) = Standby::begin_in(open()?, &site, &clock)? {
        for second in 0.. {
            assert!(second < 12, "a standby does not take over");
            if standby.look_for_farewell()? == Sight::Claimed || standby.look()? == Sight::Claimed {
                break;
            }
            world.time.advance(Duration::from_secs(1));
        }
    }
    world.time.advance(Duration::from_millis(1));
    let streams = Streams::by_hand(&Scratch::in_memory(64 << 20), &clock);
    let rules = Rules { seal_after: SEAL_AFTER, grace: GRACE, ..rules(&[]) };
    streams.enter_dir(site, open()?, rules.clone())?;
    streams.configure(rules, Arc::new(NoCopies));
    Ok(Daemon { machine: Machine { disk: disk.clone(), streams }, way })
}

fn way_to(bucket: &Arc<Bucket>) -> Arc<Way> {
    Arc::new(Way { bucket: Arc::clone(bucket), fault: Mutex::default() })
}

/// Takes a round of the journal, and a turn of each task.
fn work(world: &World, daemon: &Daemon, tasks: std::ops::Range<u64>) {
    let streams = &daemon.machine.streams;
    drop(streams.open_site().unwrap().journal.as_ref().unwrap().take_round());
    drop(world.wait(streams.look_at_store(true)));
    streams.named().iter().for_each(|stream| tasks.clone().for_each(|task| take_turn(stream, task)));
}

impl Run {
    pub(super) fn new(seed: u64) -> Run {
        let (world, bucket) = (World::new(), Arc::default());
        let owner = Arc::new(start(&world, way_to(&bucket), &SimDisk::new(seed)).unwrap());
        let (old_disks, streams, gone) = Default::default();
        Run { random: Random::new(seed), world, bucket, owner, old_disks, streams, gone, uids: 0 }
    }

    pub(super) fn take(mut self, operations: u64) {
        for _ in 0..operations {
            match self.random.below(20) {
                0..=3 => self.stall(),
                4..=7 => self.with_fault(),
                8 => self.with_power_cut(),
                9 => {
                    println!("a clean stop");
                    self.owner.machine.streams.say_farewell().unwrap();
                    self.replace();
                }
                10 => self.old_disks.push(self.owner.machine.disk.fork()),
                11 => self.bucket.deliver(),
                12..=14 => {
                    self.world.time.advance(Duration::from_secs(self.random.below(15)));
                    work(&self.world, &self.owner, 0..TASKS);
                }
                _ => {
                    let wish = self.wish();
                    self.insist(wish);
                }
            }
        }
        self.finish();
    }

    fn wish(&mut self) -> (usize, Wish) {
        let which = usize::from(self.random.once_in(3));
        let last = self.streams[which].rows.iter().next_back().map(|(uid, number)| (*uid, *number));
        self.uids += 1;
        let wish = match (self.random.below(10), last) {
            (0, Some(_)) => Wish::Remove,
            (1 | 2, Some((uid, number))) => Wish::Erase { uid, number },
            (3, Some((_, number))) => Wish::Commit { number },
            _ => Wish::Append { uid: self.uids },
        };
        println!("{wish:?} for {}", NAMES[which]);
        (which, wish)
    }

    /// Notes what an answer has promised.
    fn note(&mut self, (which, wish): (usize, Wish), answer: u64) {
        let promised = &mut self.streams[which];
        match wish {
            Wish::Append { uid } => {
                assert_eq!(*promised.rows.entry(uid).or_insert(answer), answer, "{uid} has two numbers");
            }
            Wish::Erase { uid, .. } => {
                promised.rows.remove(&uid);
                self.gone.insert(uid);
            }
            Wish::Commit { number } => promised.position = Some(number),
            Wish::Remove => self.gone.extend(std::mem::take(promised).rows.into_keys()),
        }
    }

    fn insist(&mut self, wish: (usize, Wish)) {
        *locked(&self.owner.way.fault) = None;
        let answer = ask(&self.world, &self.owner, wish).or_else(|_| {
            work(&self.world, &self.owner, 0..0);
            ask(&self.world, &self.owner, wish)
        });
        self.note(wish, answer.unwrap());
    }

    fn conclude(&mut self, wish: (usize, Wish), answer: &Result<u64, Error>) {
        println!("the answer is {answer:?}");
        match answer {
            Ok(answer) => self.note(wish, *answer),
            Err(_) => self.insist(wish),
        }
    }

    /// Lets a reader see all that a daemon shows. No record may differ from what any reader has seen before.
    fn read(&mut self, daemon: &Daemon) {
        for (name, promised) in NAMES.into_iter().zip(&mut self.streams) {
            let log = daemon.machine.streams.find(name).and_then(|stream| stream.reader());
            for record in log.iter().flat_map(|log| log.scan(..)).flatten() {
                let seen = promised.seen.entry(record.id.get()).or_insert_with(|| record.bytes.clone());
                assert_eq!(*seen, record.bytes, "a reader has seen a record that was taken back");
            }
        }
    }

    /// A request fails during a change or during the tasks, and the machine may die right after that.
    fn with_fault(&mut self) {
        let fault = [Fault::Dropped, Fault::Unanswered, Fault::Late]
            .into_iter()
            .nth(usize::try_from(self.random.below(3)).unwrap());
        let (wish, owner) = (self.wish(), Arc::clone(&self.owner));
        let after = if self.random.once_in(2) { self.random.below(2) } else { self.random.below(30) };
        println!("{fault:?} after {after} requests");
        *locked(&owner.way.fault) = fault.map(|fault| (after, fault));
        let answer = ask(&self.world, &owner, wish);
        self.read(&owner);
        if self.random.once_in(2) {
            work(&self.world, &owner, 0..TASKS);
        }
        *locked(&owner.way.fault) = None;
        if self.random.once_in(2) {
            owner.machine.disk.crash();
            self.replace();
            self.append_beside(wish);
        }
        self.conclude(wish, &answer);
        self.check();
    }

    fn with_power_cut(&mut self) {
        let (wish, disk) = (self.wish(), self.owner.machine.disk.clone());
        println!("the power will be cut");
        disk.crash_at(disk.calls() + 1 + self.random.below(60));
        let answer = ask(&self.world, &self.owner, wish);
        disk.crash();
        self.owner = Arc::new(start(&self.world, way_to(&self.bucket), &disk).unwrap());
        self.conclude(wish, &answer);
        self.check();
    }

    /// The owner stands still before one of its requests, is overtaken, and goes on as if nothing had happened.
    fn stall(&mut self) {
        let wish = self.wish();
        let after = if self.random.once_in(2) { self.random.below(3) } else { self.random.below(40) };
        self.stall_at(wish, after);
    }

    /// Returns whether the owner has made so many requests.
    fn stall_at(&mut self, wish: (usize, Wish), after: u64) -> bool {
        let old = Arc::clone(&self.owner);
        let ((stalled, is_stalled), (go_on, told)) = (sync_channel(2), sync_channel(1));
        println!("a stall after {after} requests");
        *locked(&old.way.fault) = Some((after, Fault::Stall(stalled.clone(), told)));
        let (own_world, is_repeated) =
            (World::sharing(&self.world), matches!(wish.1, Wish::Remove) || self.random.once_in(3));
        let (answer, has_stalled) = std::thread::scope(|scope| {
            let go_on = go_on;
            let asking = scope.spawn(|| {
                let answer = ask(&own_world, &old, wish);
                work(&own_world, &old, 0..TASKS);
                stalled.send(false).unwrap();
                answer
            });
            let is_stalled = is_stalled.recv().unwrap();
            self.replace();
            if is_repeated {
                self.insist(wish);
            }
            self.uids += 1;
            self.insist((wish.0, Wish::Append { uid: self.uids }));
            if is_stalled {
                go_on.send(()).unwrap();
            }
            (asking.join().unwrap(), is_stalled)
        });
        if !is_repeated || (answer.is_ok() && matches!(wish.1, Wish::Append { .. })) {
            self.conclude(wish, &answer);
        }
        *locked(&old.way.fault) = None;
        assert!(
            ask(&self.world, &old, (0, Wish::Append { uid: 0 })).is_err(),
            "an overtaken daemon acknowledges"
        );
        old.machine.disk.crash();
        self.old_disks.push(old.machine.disk.clone());
        self.check();
        has_stalled
    }

    /// Another record takes the number that one without an answer may have had.
    fn append_beside(&mut self, (which, wish): (usize, Wish)) {
        if !matches!(wish, Wish::Remove) {
            self.uids += 1;
            self.insist((which, Wish::Append { uid: self.uids }));
        }
    }

    /// Another machine takes over, with an empty disk or an old one. Its first try may be cut short.
    fn replace(&mut self) {
        let old = self.old_disks.pop().filter(|_| self.random.once_in(2));
        println!("another machine takes over, with an old disk: {}", old.is_some());
        let disk = old.unwrap_or_else(|| SimDisk::new(self.random.next()));
        disk.crash();
        if self.random.once_in(3) {
            let way = way_to(&self.bucket);
            if self.random.once_in(2) {
                *locked(&way.fault) = Some((self.random.below(30), Fault::Late));
            } else {
                disk.crash_at(disk.calls() + 1 + self.random.below(300));
            }
            drop(start(&self.world, way, &disk));
            disk.crash();
        }
        self.owner = Arc::new(start(&self.world, way_to(&self.bucket), &disk).unwrap());
    }

    /// Rows whose erasure was acknowledged may be there until `finish`.
    fn check(&mut self) {
        let owner = Arc::clone(&self.owner);
        self.read(&owner);
        for (name, promised) in NAMES.into_iter().zip(&self.streams) {
            let Ok(stream) = owner.machine.streams.find(name) else {
                assert!(promised.rows.is_empty(), "{name} is lost");
                continue;
            };
            let mut rows = self.world.rows(&stream);
            rows.retain(|uid, _| !self.gone.contains(uid));
            assert_eq!(rows, promised.rows, "{name}");
            assert_eq!(owner.machine.position_of(GROUP, name), promised.position, "{name}");
        }
    }

    fn append_some(&mut self, count: u64) {
        for _ in 0..count {
            self.uids += 1;
            self.insist((0, Wish::Append { uid: self.uids }));
        }
    }

    /// Only the bucket is left.
    fn lose_all_disks(&mut self) {
        self.owner.machine.disk.crash();
        self.old_disks.clear();
        self.replace();
    }

    /// Returns how many appends come before the one that leads to the first checkpoint.
    pub(super) fn appends_before_checkpoint(mut self) -> u64 {
        let removes_objects = |_: &u64| {
            let before = locked(&self.bucket.objects).len();
            self.append_some(1);
            locked(&self.bucket.objects).len() < before
        };
        (0..100).find(removes_objects).unwrap()
    }

    /// After some appends, the owner stalls at one request of the next. Returns whether it has made so many.
    pub(super) fn stall_after(mut self, appends: u64, after: u64) -> bool {
        self.append_some(appends);
        self.uids += 1;
        let has_stalled = self.stall_at((0, Wish::Append { uid: self.uids }), after);
        self.lose_all_disks();
        self.check();
        has_stalled
    }

    /// The entry of an append fails, and another append follows, at this owner or at the next one.
    pub(super) fn fail_entry(mut self, fault: Fault, dies_at_once: bool) {
        self.append_some(1);
        self.uids += 1;
        let (wish, owner) = ((0, Wish::Append { uid: self.uids }), Arc::clone(&self.owner));
        *locked(&owner.way.fault) = Some((0, fault));
        let answer = ask(&self.world, &owner, wish);
        self.read(&owner);
        if dies_at_once {
            self.lose_all_disks();
        }
        self.bucket.deliver();
        self.append_some(1);
        self.lose_all_disks();
        self.conclude(wish, &answer);
        self.check();
    }

    /// One request of the removal of a sealed stream fails, and the owner dies. Returns whether there were so many.
    pub(super) fn die_in_removal(mut self, after: u64) -> bool {
        self.append_some(2);
        self.world.settle(&self.owner.machine);
        self.append_some(1);
        let (wish, owner) = ((0, Wish::Remove), Arc::clone(&self.owner));
        *locked(&owner.way.fault) = Some((after, Fault::Dropped));
        let answer = ask(&self.world, &owner, wish);
        let has_struck = locked(&owner.way.fault).is_none();
        self.lose_all_disks();
        if answer.is_ok() || self.owner.machine.streams.find(NAMES[0]).is_err() {
            self.note(wish, 0);
        } else {
            assert!(self.owner.machine.streams.health().is_empty(), "a part of the stream is gone");
        }
        self.check();
        has_struck
    }

    /// Somebody removes the journal beside a running owner, which then dies.
    pub(super) fn lose_journal(mut self) {
        self.append_some(3);
        locked(&self.bucket.objects)
            .retain(|name, _| !name.starts_with("_journal") && !name.starts_with("_logs"));
        self.world.time.advance(Duration::from_mins(1));
        self.append_some(1);
        self.finish();
    }

    fn finish(mut self) {
        self.bucket.deliver();
        self.owner.machine.disk.crash();
        self.replace();
        self.check();
        self.world.wait(self.owner.machine.streams.change(To::All, ForgetGroup(GROUP.to_owned()))).unwrap();
        self.streams.iter_mut().for_each(|promised| promised.position = None);
        self.bucket.deliver();
        // The first checkpoint of an owner comes after twenty entries.
        for _ in 0..24 {
            self.world.time.advance(GRACE);
            work(&self.world, &self.owner, 0..TASKS);
        }
        let gone = std::mem::take(&mut self.gone);
        self.check();
        assert_eq!(self.owner.machine.streams.health(), []);
        let objects = locked(&self.bucket.objects).clone();
        let of_journal =
            objects.iter().filter(|(name, _)| name.starts_with("_journal") || name.starts_with("_logs"));
        let text: String = of_journal.clone().map(|(_, bytes)| unpacked(bytes)).collect();
        assert!(
            gone.iter().all(|uid| !text.contains(&format!("<{uid}>"))),
            "an erased value is in the journal"
        );
        assert!(of_journal.count() < 50, "the journal only grows");
    }
}

/// Returns an object of the journal, and after it what its compressed extents contain.
fn unpacked(object: &[u8]) -> String {
    let mut all = object.to_vec();
    for at in memchr::memmem::find_iter(object, &zstd::zstd_safe::MAGICNUMBER.to_le_bytes()) {
        let mut frame = zstd::Decoder::with_buffer(&object[at..]).unwrap().single_frame();
        // Other bytes may begin like a frame.
        drop(std::io::copy(&mut frame, &mut all));
    }
    String::from_utf8_lossy(&all).into_owned()
}
