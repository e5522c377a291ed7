//! Simulation of an operator: copies a live store, restores an older one, brings old directories back, and loses or
//! damages objects. After each mishap the operator follows the printed advice. That must lead to a healthy server, and
//! every acknowledged record must be there once, unless its loss was named first.

mod interrupted_repairs;
mod lost_timelines;
mod retries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::locked;
use host::sim::{Random, SimDisk};
use sealer::Depth;

use super::bucket::Bucket;
use super::machine::{GRACE, World};
use super::server::{Command, SimServer, client_of, run_after, store_of};
use super::warnings;
use crate::{
    AcceptLoss, Ack, Append, Error, IfClaimed, Losses, NotOwner, Remove, StartRole, check_journals,
    journal_gaps,
};

const NAMES: [&str; 2] = ["orders", "clicks"];

/// Three records of this size fill a log's first data file.
const LARGE_BYTES: usize = 100 << 10;

type Objects = BTreeMap<String, Bytes>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Lose,
    Damage,
}

/// Which data directory serves the store after a mishap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survivor {
    /// The owner keeps running, and hands over to an empty directory a minute later.
    Running,
    /// The owner crashes, and starts again.
    Restarted,
    /// The owner's machine is lost.
    Empty,
}

pub(super) struct Operator {
    random: Random,
    world: World,
    bucket: Arc<Bucket>,
    owner: SimServer,
    /// For each stream, the record id of each acknowledged row by its uid.
    rows: [BTreeMap<u64, u64>; 2],
    /// The rows whose loss has been named.
    named: BTreeSet<u64>,
    /// A copy of the store, taken at one moment.
    backup: Option<Objects>,
    old_disks: Vec<SimDisk>,
    uids: u64,
}

impl Operator {
    pub(super) fn new(seed: u64) -> Operator {
        warnings::take();
        let world = World::new();
        let bucket = Arc::default();
        let owner = Command::new(client_of(&bucket), &SimDisk::new(seed)).start(&world).unwrap();
        Operator {
            random: Random::new(seed),
            world,
            bucket,
            owner,
            rows: Default::default(),
            named: BTreeSet::new(),
            backup: None,
            old_disks: Vec::new(),
            uids: 0,
        }
    }

    /// Returns a store with every kind of object: sealed and unsealed rows, entries, parts and checkpoints of two
    /// owners, and a data file that only the bucket has.
    pub(super) fn with_small_store() -> Operator {
        let mut operator = Operator::new(1);
        (0..4).for_each(|_| operator.append(0, LARGE_BYTES));
        operator.append(1, 0);
        operator.seal();
        operator.checkpoint();
        operator.hand_over_without_reading();
        assert!(operator.has_absent_files());
        operator.append(0, 0);
        operator.append(1, 0);
        run_after(&operator.world, &operator.owner, Duration::from_secs(3));
        operator
    }

    pub(super) fn run(mut self, operations: u64) {
        for _ in 0..operations {
            let stream = usize::from(self.random.once_in(3));
            match self.random.below(20) {
                0 | 1 => self.seal(),
                2 => self.checkpoint(),
                3 => self.hand_over(),
                4 | 5 => self.backup = Some(self.objects()),
                6 => self.serve_copy(),
                7 | 8 => self.restore_store(None),
                9 => self.bring_back_old_directory(),
                10..=12 => self.harm_random_object(),
                13 => self.append(stream, LARGE_BYTES),
                _ => self.append(stream, 0),
            }
        }
        self.hand_over();
    }

    /// Restores a copy from before a stream's creation. Another server then creates a stream of the same name.
    pub(super) fn restore_store_without_stream(mut self) {
        self.backup = Some(self.objects());
        self.append(0, 0);
        self.seal();
        self.append(0, 0);
        self.restore_store(Some(true));
    }

    /// Restores a copy whose last data file the last owner has never downloaded.
    pub(super) fn restore_store_under_stand_in(mut self) {
        self.append(0, 0);
        self.backup = Some(self.objects());
        (0..4).for_each(|_| self.append(0, LARGE_BYTES));
        self.seal();
        self.checkpoint();
        self.hand_over_without_reading();
        assert!(self.has_absent_files());
        self.append(0, 0);
        let first = 1;
        let last = self.uids;
        self.restore_store(Some(false));
        assert!(self.rows[0].contains_key(&first) && self.rows[0].contains_key(&last));
    }

    /// Restores a copy from before the creation of a stream whose first data file the last owner has never downloaded.
    /// Another server starts first.
    pub(super) fn restore_store_without_stream_of_stand_in(mut self) {
        self.append(0, 0);
        self.backup = Some(self.objects());
        (0..4).for_each(|_| self.append(1, LARGE_BYTES));
        self.seal();
        self.checkpoint();
        self.hand_over_without_reading();
        assert!(self.has_absent_files());
        self.append(1, 0);
        self.restore_store(Some(true));
        assert_eq!(self.rows[1].values().copied().collect::<Vec<_>>(), [2, 3, 4, 5]);
    }

    pub(super) fn objects(&self) -> Objects {
        locked(&self.bucket.objects).clone()
    }

    fn append(&mut self, stream: usize, padding: usize) {
        self.uids += 1;
        let id = append(&self.world, &self.owner, stream, self.uids, padding);
        println!("{} is record {id} of {}, with {padding} bytes of padding", self.uids, NAMES[stream]);
        assert!(self.rows[stream].values().all(|other| *other != id), "the id {id} is given twice");
        self.rows[stream].insert(self.uids, id);
    }

    fn seal(&mut self) {
        println!("seal");
        (0..2).for_each(|_| run_after(&self.world, &self.owner, GRACE));
    }

    fn replicate(&self) {
        run_after(&self.world, &self.owner, Duration::from_secs(3));
    }

    /// Only a directory that acknowledges from its disk keeps its log when it returns.
    fn fail_over(&mut self, disk: &SimDisk) {
        self.stop_owner(false);
        let command = Command::new(client_of(&self.bucket), disk);
        let command = Command { ack: Some(Ack::Disk), if_claimed: IfClaimed::TakeOver, ..command };
        self.owner = command.start(&self.world).unwrap();
    }

    fn has(&self, uid: u64) -> bool {
        rows(&self.world, &self.owner, 0).contains_key(&uid)
    }

    /// The removal of a stream forces a checkpoint.
    fn checkpoint(&mut self) {
        println!("checkpoint");
        self.world.change(&self.owner.machine, "brief", Append::new("{}")).unwrap();
        self.world.change(&self.owner.machine, "brief", Remove).unwrap();
    }

    fn stop_owner(&mut self, is_clean: bool) -> SimDisk {
        if is_clean {
            self.owner.machine.streams.audit_journal();
            match self.owner.machine.streams.hand_over() {
                // Without its own claim, an owner cannot tell whose an unreadable one is, and stops.
                Err(Error::NotOwner(NotOwner::Fenced { owner, .. })) if owner.contains("the lost claim") => {}
                handed_over => handed_over.unwrap(),
            }
        }
        self.owner.machine.disk.crash();
        self.owner.machine.disk.clone()
    }

    fn new_disk(&mut self) -> SimDisk {
        SimDisk::new(self.random.next())
    }

    fn hand_over(&mut self) {
        println!("hand over");
        let old = self.stop_owner(true);
        self.old_disks.push(old);
        let disk = self.new_disk();
        self.start(Command::new(client_of(&self.bucket), &disk));
        self.check();
    }

    /// Hands over to an empty directory, and leaves its old data files in the bucket: a search for losses fetches them.
    fn hand_over_without_reading(&mut self) {
        self.stop_owner(true);
        self.owner = Command::new(client_of(&self.bucket), &self.new_disk()).start(&self.world).unwrap();
    }

    /// Starts an owner, and follows the advice of each error and health condition.
    fn start(&mut self, mut command: Command) {
        for _ in 0..4 {
            match command.start(&self.world) {
                Ok(owner) => {
                    self.owner = owner;
                    if self.follow_conditions() {
                        return;
                    }
                    command.if_claimed = IfClaimed::TakeOver;
                }
                Err(Error::NotOwner(NotOwner::Fenced { .. })) => command.if_claimed = IfClaimed::TakeOver,
                Err(Error::Tables(sealer::Error::Damaged { name, .. })) if name.starts_with("_journal/") => {
                    let store = store_of(&command.client);
                    let [gaps] = &journal_gaps(&store).unwrap()[..] else {
                        panic!("{name} cannot be accepted")
                    };
                    println!("accept {gaps:?}");
                    gaps.accept(&store).unwrap();
                    // The message says that any stream may have lost its last changes.
                    self.named.extend(self.rows.iter().filter_map(|rows| rows.keys().next_back()));
                }
                Err(error) => panic!("no advice helps: {error}"),
            }
            println!("start again, with {:?}", command.if_claimed);
            command.disk.crash();
        }
        panic!("the advice leads nowhere: {:?}", self.owner.machine.streams.health());
    }

    /// Accepts the losses that the owner names. Returns false if it advises a restart with `--take-over`.
    fn follow_conditions(&mut self) -> bool {
        run_after(&self.world, &self.owner, Duration::from_secs(3));
        let streams = self.owner.machine.streams.clone();
        for (index, name) in NAMES.into_iter().enumerate() {
            let Ok(stream) = streams.find(name) else { continue };
            let losses = match self.world.block_on(stream.losses()) {
                Ok(losses) => losses,
                Err(error) if error.to_string().contains("--take-over") => return false,
                Err(error) => panic!("{name}: {error}"),
            };
            if !losses.store.is_empty() || !losses.damaged.is_empty() || !losses.journal_objects.is_empty() {
                println!("accept in {name}: {losses:?}");
                self.name_losses(index, &losses);
                self.world.change(&self.owner.machine, name, AcceptLoss).unwrap();
            }
        }
        run_after(&self.world, &self.owner, Duration::from_secs(3));
        !streams.health().iter().any(|condition| condition.needs_take_over)
    }

    fn name_losses(&mut self, stream: usize, losses: &Losses) {
        let damaged = losses.damaged.iter().map(|ids| ids.start().get()..=ids.end().get());
        let chunks = losses.store.chunks.iter().map(|(chunk, _)| chunk.first_transid..=chunk.last_transid);
        let ranges: Vec<_> = damaged.chain(chunks).collect();
        let is_named = |id: &u64| ranges.iter().any(|range| range.contains(id));
        self.named.extend(self.rows[stream].iter().filter(|(_, id)| is_named(id)).map(|(uid, _)| *uid));
    }

    /// Checks that the owner is healthy and has every row whose loss was not named. Forgets the lost ones.
    fn check(&mut self) {
        assert_eq!(self.owner.machine.streams.health(), []);
        let warnings = warnings::take();
        for (stream, expected) in self.rows.iter_mut().enumerate() {
            let found = rows(&self.world, &self.owner, stream);
            for ids in warnings.iter().filter_map(|warning| warning.records_of(NAMES[stream])) {
                expected.retain(|_, id| !ids.contains(id));
            }
            let lost: Vec<_> =
                expected.keys().filter(|uid| !found.contains_key(uid) && !self.named.contains(uid)).collect();
            assert!(lost.is_empty(), "{} has silently lost {lost:?}", NAMES[stream]);
            *expected = found;
        }
        self.named.clear();
    }

    /// Serves a copy of the live store. Its tables may have been copied later than its journal.
    fn serve_copy(&mut self) {
        println!("serve a copy");
        let mut objects = self.objects();
        self.append(0, 0);
        self.seal();
        objects.retain(|name, _| name.starts_with('_'));
        objects.extend(self.objects().into_iter().filter(|(name, _)| !name.starts_with('_')));
        let copy = Arc::new(Bucket::default());
        *locked(&copy.objects) = objects;
        let staging = Command::new(client_of(&copy), &self.new_disk()).start(&self.world).unwrap();
        let id = append(&self.world, &staging, 0, 0, 0);
        let mut expected = self.rows[0].clone();
        assert!(expected.values().all(|other| *other < id), "the copy gives the id {id} twice");
        expected.insert(0, id);
        assert_eq!(rows(&self.world, &staging, 0), expected);
        self.check();
    }

    /// Restores an older store. Then the last owner's directory starts, either at once or after another server. The
    /// seed decides that unless `is_other_first` does.
    fn restore_store(&mut self, is_other_first: Option<bool>) {
        let Some(backup) = self.backup.take() else { return };
        let is_clean = self.random.once_in(2);
        let has_absent_files = self.has_absent_files();
        let last = self.stop_owner(is_clean);
        *locked(&self.bucket.objects) = backup;
        self.old_disks.clear();
        if !is_other_first.unwrap_or_else(|| !has_absent_files && !self.random.once_in(2)) {
            println!("restore the store, and start the last owner");
            self.start(Command::new(client_of(&self.bucket), &last));
            self.recover_set_aside(&last);
            return self.check();
        }
        println!("restore the store, and start another server");
        let before = std::mem::take(&mut self.rows);
        let disk = self.new_disk();
        self.start(Command::new(client_of(&self.bucket), &disk));
        self.check();
        self.append(0, 0);
        self.stand_by(&last);
        for (rows, before) in self.rows.iter_mut().zip(before) {
            rows.extend(before);
        }
        self.recover_set_aside(&last);
        self.check();
    }

    /// Returns whether some records of the owner's logs are only in the bucket, so that a restore may remove them.
    fn has_absent_files(&self) -> bool {
        self.owner.machine.streams.named().iter().any(|stream| stream.reader().unwrap().has_absent_files())
    }

    fn stand_by(&self, disk: &SimDisk) {
        let command = Command::new(client_of(&self.bucket), disk);
        let StartRole::Standby(standby) = command.choose_role(&self.world).unwrap() else {
            panic!("an old directory does not stand by");
        };
        standby.empty_directory().unwrap();
    }

    /// Follows the advice for streams that were set aside: serves them once with `--take-over`.
    fn recover_set_aside(&mut self, disk: &SimDisk) {
        let Ok(entries) = disk.disk().list("set-aside".as_ref()) else { return };
        for entry in entries.iter().filter(|entry| entry.name.to_string_lossy().starts_with("data.")) {
            let folder = std::path::Path::new("set-aside").join(&entry.name);
            println!("serve {}", folder.display());
            self.stop_owner(true);
            let command = Command::new(client_of(&self.bucket), disk);
            self.start(Command { folder: folder.clone(), if_claimed: IfClaimed::TakeOver, ..command });
            self.stop_owner(true);
            disk.disk().remove_tree(&folder).unwrap();
            let next = self.new_disk();
            self.start(Command::new(client_of(&self.bucket), &next));
        }
    }

    fn bring_back_old_directory(&mut self) {
        let Some(disk) = self.old_disks.pop() else { return };
        println!("an old directory returns");
        if self.random.once_in(2) {
            self.stand_by(&disk);
        } else {
            self.start_old_directory(&disk);
        }
        self.recover_set_aside(&disk);
        self.check();
    }

    fn start_old_directory(&mut self, disk: &SimDisk) {
        self.stop_owner(false);
        self.start(Command::new(client_of(&self.bucket), disk));
    }

    fn harm_random_object(&mut self) {
        // Nothing can reveal the loss of the very last entry, so that is a heartbeat.
        run_after(&self.world, &self.owner, Duration::from_secs(3));
        run_after(&self.world, &self.owner, Duration::from_secs(3));
        let names: Vec<String> = self.objects().into_keys().collect();
        let name = &names[usize::try_from(self.random.below(names.len() as u64)).unwrap()];
        let harm = if self.random.once_in(2) { Harm::Lose } else { Harm::Damage };
        let survivors = [Survivor::Running, Survivor::Restarted, Survivor::Empty];
        let survivor = survivors[usize::try_from(self.random.below(3)).unwrap()];
        self.harm(name, harm, survivor);
    }

    /// Harms one object, and recovers. Returns how many rows are lost.
    pub(super) fn harm(&mut self, name: &str, harm: Harm, survivor: Survivor) -> usize {
        println!("{harm:?} {name}: {survivor:?}");
        let count = |operator: &Operator| operator.rows.iter().map(BTreeMap::len).sum::<usize>();
        let before = count(self);
        let mut bytes = locked(&self.bucket.objects).remove(name).unwrap().to_vec();
        if harm == Harm::Damage {
            bytes.truncate(bytes.len() / 2);
            locked(&self.bucket.objects).insert(name.to_owned(), bytes.into());
        }
        if survivor == Survivor::Running {
            run_after(&self.world, &self.owner, Duration::from_mins(1));
        }
        let old = self.stop_owner(survivor == Survivor::Running);
        let disk = if survivor == Survivor::Restarted {
            old
        } else {
            self.old_disks.push(old);
            self.new_disk()
        };
        self.start(Command::new(client_of(&self.bucket), &disk));
        self.check();
        let lost = before - count(self);

        self.append(0, 0);
        self.checkpoint();
        self.seal();
        self.check();
        // An audit reads back only a few objects.
        let problems = || check_journals(&store_of(&self.owner.client), Depth::Digests).unwrap();
        for _ in (0..8).take_while(|_| !problems().is_empty()) {
            run_after(&self.world, &self.owner, Duration::from_mins(1));
        }
        assert_eq!(problems(), []);
        lost
    }
}

fn append(world: &World, server: &SimServer, stream: usize, uid: u64, padding: usize) -> u64 {
    let record = format!(r#"{{"uid":{uid}{}}}"#, " ".repeat(padding));
    world.change(&server.machine, NAMES[stream], Append::new(record)).unwrap().first.unwrap().get()
}

/// Returns the record id of each row by its uid.
fn rows(world: &World, server: &SimServer, stream: usize) -> BTreeMap<u64, u64> {
    let stream = match server.machine.streams.find(NAMES[stream]) {
        Err(Error::NoStream(_)) => return BTreeMap::new(),
        found => found.unwrap(),
    };
    let table = world.block_on(stream.newest_rows(usize::MAX)).unwrap();
    let mut rows = BTreeMap::new();
    for row in &table.rows {
        let cell = |name| {
            let index = table.columns.iter().position(|column| column == name).unwrap();
            row[index].as_ref().unwrap().parse::<u64>().unwrap()
        };
        assert_eq!(rows.insert(cell("uid"), cell("_record")), None, "{} has two rows", cell("uid"));
    }
    rows
}
