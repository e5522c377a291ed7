//! `Run`: one seed's sequence of operations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use host::locked;
use host::sim::{Random, SimDisk};
use sealer::Pin;

use super::clients::Client;
use super::model::Model;
use super::readers::Reader;
use super::starts::{Shelved, command};
use super::view::{View, in_order, list};
use super::{NAME, Setup};
use crate::simulation::bucket::{Bucket, BucketClient};
use crate::simulation::machine::{Machine, SEAL_AFTER, TASKS, World, run_task_step};
use crate::{
    AcceptLoss, Change, ConditionKind, Create, DefinitionMap, DeleteRecords, Erase, Error, IfClaimed,
    NamedStream, Setting,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Append,
    Retry,
    Read,
    Replicate,
    /// Uploads to the journal fail until the next `Replicate` or start.
    Withhold,
    Seal,
    Maintain,
    Compact,
    Erase,
    DropOrAuto,
    Evolve,
    PinOrAuto,
    DeleteRecords,
    LoseChunks,
    /// The next start is interrupted once more.
    Interrupt,
    Restart,
    LoseMachine,
    Return,
    BackUp,
    Restore,
}

const WEIGHTS: [(Operation, usize); 20] = [
    (Operation::Append, 10),
    (Operation::Retry, 5),
    (Operation::Read, 4),
    (Operation::Replicate, 3),
    (Operation::Withhold, 1),
    (Operation::Seal, 4),
    (Operation::Maintain, 3),
    (Operation::Compact, 6),
    (Operation::Erase, 3),
    (Operation::DropOrAuto, 3),
    (Operation::Evolve, 4),
    (Operation::PinOrAuto, 2),
    (Operation::DeleteRecords, 2),
    (Operation::LoseChunks, 2),
    (Operation::Interrupt, 3),
    (Operation::Restart, 1),
    (Operation::LoseMachine, 3),
    (Operation::Return, 3),
    (Operation::BackUp, 2),
    (Operation::Restore, 3),
];

pub(super) struct Run {
    pub(super) setup: Setup,
    pub(super) random: Random,
    pub(super) world: World,
    pub(super) bucket: Arc<Bucket>,
    pub(super) client: Arc<BucketClient>,
    pub(super) machine: Machine,
    pub(super) model: Model,
    pub(super) clients: Vec<Client>,
    /// The uids that each reader has received from any server.
    pub(super) received: BTreeSet<(Reader, u64)>,
    pub(super) replicated_offsets: BTreeMap<u32, u64>,
    pub(super) former_owners: Vec<Shelved>,
    pub(super) backups: Vec<Shelved>,
    pub(super) definitions: DefinitionMap,
    pub(super) interruptions: u64,
    /// The scale of `fee` in the newest schema.
    pub(super) scale: usize,
    pub(super) step: u64,
    pub(super) uids: u64,
}

impl Run {
    pub(super) fn new(seed: u64, setup: Setup) -> Run {
        let world = World::new();
        let bucket = Arc::default();
        let server = command(setup, &bucket, &SimDisk::new(seed), IfClaimed::Fail).start(&world).unwrap();
        Run {
            setup,
            random: Random::new(seed),
            world,
            bucket,
            client: server.client,
            machine: server.machine,
            model: Model::default(),
            clients: Vec::new(),
            received: BTreeSet::new(),
            replicated_offsets: BTreeMap::new(),
            former_owners: Vec::new(),
            backups: Vec::new(),
            definitions: DefinitionMap::new(),
            interruptions: 0,
            scale: 1,
            step: 0,
            uids: 0,
        }
    }

    pub(super) fn run(mut self, steps: u64) {
        println!("{:?}", self.setup);
        self.create_stream();
        // Swarm testing: each seed omits some operations, because one can hide the faults of another.
        let mut choices = Vec::new();
        for (operation, weight) in WEIGHTS {
            let is_possible = match operation {
                Operation::Replicate | Operation::Withhold => self.setup.has_journal(),
                Operation::Compact => self.setup.has_base || !self.setup.is_compacted,
                Operation::DropOrAuto => !self.setup.is_compacted,
                Operation::Evolve | Operation::PinOrAuto => self.setup.has_schemas,
                Operation::DeleteRecords => self.setup.has_schemas && !self.setup.is_compacted,
                _ => true,
            };
            if operation == Operation::Append || (is_possible && !self.random.once_in(5)) {
                choices.extend(std::iter::repeat_n(operation, weight));
            }
        }
        let skipped = std::env::var("LOGHOLD_WITHOUT").unwrap_or_default();
        let operations: Vec<_> = (0..steps).filter_map(|_| self.pick(&choices)).collect();
        for operation in operations {
            if !skipped.split(',').any(|name| name == format!("{operation:?}")) {
                self.apply(operation);
            }
        }
        self.finish();
    }

    /// Restores a snapshot from between a start and its first journal entry, which has a later commit of the group.
    pub(super) fn restore_snapshot_from_before_first_entry(mut self) {
        self.create_stream();
        for operation in [Operation::Append, Operation::Replicate, Operation::LoseMachine, Operation::BackUp]
        {
            self.apply(operation);
        }
        self.read(Reader::Group, usize::MAX);
        self.apply(Operation::Replicate);
        assert!(self.replicated_offsets[&0] > 0);
        self.apply(Operation::Restore);
    }

    fn create_stream(&mut self) {
        let partitions = Setting::parse("partitions", &self.setup.partitions.to_string()).unwrap();
        let policy = if self.setup.is_compacted { "compact" } else { "delete" };
        let mut settings = vec![partitions, Setting::parse("cleanup-policy", policy).unwrap()];
        if self.setup.is_compacted && !self.setup.has_base {
            settings.push(Setting::parse("log-compaction", "off").unwrap());
        }
        self.change(Create(settings)).unwrap();
        self.create_readers();
        self.replicate();
        self.maintain();
    }

    fn apply(&mut self, operation: Operation) {
        self.step += 1;
        println!("{}: {operation:?}", self.step);
        let journal = self.bucket.below("_journal");
        let mut sent = Vec::new();
        match operation {
            Operation::Append => sent = self.append(),
            Operation::Retry => sent = self.retry(),
            Operation::Read => {
                for reader in self.readers() {
                    let records_max = self.pick(&[0, 2, usize::MAX, usize::MAX]).unwrap();
                    self.read(reader, records_max);
                }
            }
            Operation::Replicate => self.replicate(),
            Operation::Withhold => *locked(&self.bucket.is_journal_withheld) = true,
            Operation::Seal => self.seal(),
            Operation::Maintain => self.maintain(),
            Operation::Compact => self.compact(),
            Operation::Erase => self.erase(),
            Operation::DropOrAuto => self.drop_or_auto(),
            Operation::Evolve => self.evolve(),
            Operation::PinOrAuto => self.pin_or_auto(),
            Operation::DeleteRecords => self.delete_records(),
            Operation::LoseChunks => self.lose_chunks(),
            Operation::Interrupt => self.interruptions += 1,
            Operation::Restart => self.restart(),
            Operation::LoseMachine => self.lose_machine(),
            Operation::Return => self.bring_back_owner(),
            Operation::BackUp => self.back_up(),
            Operation::Restore => self.restore(),
        }
        if self.bucket.below("_journal") != journal {
            self.model.unreplicated.clear();
        }
        let before = self.model.current.view.clone();
        self.model.check_step(self.setup, self.view(), &sent);
        if matches!(operation, Operation::Erase | Operation::Maintain | Operation::Compact) {
            self.assert_other_records_stay(&before);
        }
        self.assert_nothing_skipped();
        self.assert_definitions();
        self.edit_definitions();
    }

    fn replicate(&mut self) {
        self.end_outage();
        if let Some(journal) = &self.machine.streams.node().unwrap().journal {
            journal.run_round().unwrap();
            self.model.durable.extend(self.model.current.view.table.clone());
            self.model.replicated_erasures.extend(&self.model.current.erasures);
            self.replicated_offsets = self.group_offsets();
        }
    }

    /// Lets uploads to the journal succeed, and returns whether they were withheld.
    pub(super) fn end_outage(&self) -> bool {
        std::mem::take(&mut *locked(&self.bucket.is_journal_withheld))
    }

    /// The first step of the sealer may only start the seal interval.
    fn seal(&self) {
        for _ in 0..2 {
            self.world.time.advance(SEAL_AFTER);
            run_task_step(&self.stream(), 0);
        }
    }

    fn maintain(&mut self) {
        let stream = self.stream();
        self.world.block_on(self.machine.streams.poll_store(false)).unwrap();
        (1..TASKS).for_each(|task| run_task_step(&stream, task));
        let has_failed =
            stream.health().iter().any(|condition| condition.kind == ConditionKind::MaintenanceFailing);
        if !has_failed && !*locked(&self.bucket.is_journal_withheld) {
            self.model.erased.extend(&self.model.current.erasures);
            self.assert_no_false_lag();
        }
    }

    fn erase(&mut self) {
        let rows = in_order(&self.model.current.view.table);
        let rows: Vec<_> = rows.into_iter().map(|(uid, row)| (uid, row.id)).collect();
        let chosen = if self.random.once_in(3) { rows.last().copied() } else { self.pick(&rows) };
        let Some((uid, id)) = chosen else { return };
        println!("    uid {uid}, which is record {id}");
        self.insist(Erase(vec![id], None));
        self.model.erasable.insert(uid);
        self.model.current.erasures.insert(uid);
    }

    fn drop_or_auto(&mut self) {
        let dropped = Pin::dropped("secret").unwrap();
        let pin = if self.model.is_secret_dropped { dropped.removal() } else { dropped };
        println!("    {pin}");
        self.model.is_secret_dropped = pin.is_dropped();
        self.model.secrets = (1..=self.uids).map(|uid| (uid, false)).collect();
        self.insist(pin);
    }

    /// Deletes the records of a partition up to one of them.
    fn delete_records(&mut self) {
        let uids: Vec<_> = self.model.current.view.log.keys().copied().collect();
        let Some(last) = self.pick(&uids) else { return };
        let View { log, offsets, .. } = &self.model.current.view;
        let (partition, end) = (log[&last].partition, offsets[&last] + 1);
        println!("    partition {partition} before offset {end}");
        self.model
            .deleted
            .extend(uids.iter().filter(|uid| log[uid].partition == partition && offsets[uid] < end));
        self.insist(DeleteRecords(vec![(partition, Some(end))]));
        assert!(!self.view().log.contains_key(&last), "uid {last} was not deleted");
    }

    /// Loses some of the last chunks, as far as the log can rebuild them, and accepts the loss.
    fn lose_chunks(&mut self) {
        let count = self.pick(&[1, 2, usize::MAX]).unwrap();
        let view = &self.model.current.view;
        let only_in_table = view.table.iter().filter(|(uid, _)| !view.log.contains_key(uid));
        let first = only_in_table.map(|(_, row)| row.id + 1).fold(view.first_in_log, u64::max);
        let table = self.world.block_on(self.stream().snapshot()).unwrap();
        for chunk in table.chunks().iter().rev().take(count).filter(|chunk| chunk.first_transid >= first) {
            println!("    the records {} to {}", chunk.first_transid, chunk.last_transid);
            let folder = chunk.object_name("");
            locked(&self.bucket.objects).retain(|name, _| !name.contains(&folder));
        }
        self.insist(AcceptLoss);
    }

    fn finish(mut self) {
        for reader in self.readers() {
            self.read(reader, usize::MAX);
        }
        for operation in [Operation::Replicate, Operation::Seal, Operation::Maintain].repeat(3) {
            self.apply(operation);
        }
        if self.setup.has_base {
            self.merge();
            self.apply(Operation::Maintain);
            self.assert_compacted();
        }
        self.replicate();
        assert_eq!(self.machine.streams.health(), [], "the server is not healthy");
        let view = &self.model.current.view;
        assert!(view.table.values().all(|row| row.id <= view.last_sealed), "records stay unsealed");
    }

    /// Makes a change that may need the journal. If it fails during an outage, repeats it afterwards.
    pub(super) fn insist(&self, change: impl Change + Clone) {
        if let Err(error) = self.change(change.clone()) {
            assert!(self.end_outage(), "the change is rejected: {error}");
            println!("    again after the outage: {error}");
            self.change(change).expect("the change is rejected");
        }
    }

    pub(super) fn change<C: Change>(&self, change: C) -> Result<C::Response, Error> {
        self.world.change(&self.machine, NAME, change)
    }

    pub(super) fn stream(&self) -> NamedStream {
        self.machine.streams.find(NAME).unwrap()
    }

    /// Reads log and table, and prints them if they have changed.
    pub(super) fn view(&self) -> View {
        let view = View::of(&self.world, &self.stream());
        if view != self.model.current.view {
            let log = if view.log == view.table { "the same".to_owned() } else { list(&view.log) };
            println!("    table, sealed to {}: {}; log: {log}", view.last_sealed, list(&view.table));
        }
        view
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        self.pick_index(choices.len()).map(|index| choices[index])
    }

    pub(super) fn pick_index(&mut self, count: usize) -> Option<usize> {
        (count > 0).then(|| self.random.below(count as u64).try_into().unwrap())
    }
}
