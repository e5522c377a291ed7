//! `Run`: one seed's sequence of changes, steps and faults.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use host::sim::{Fault, Random, SimDisk, Times};
use sealer::{Pin, SealedTables};

use super::machine::{Machine, TASKS, World, record, run_task_step};
use super::model::{Row, RowState, StreamModel};
use crate::{
    Append, BodyFormat, Confirmation, Erase, Error, IfClaimed, Remove, RemoveGroup, Setting, Target,
    UpdateSettings,
};

const NAMES: [&str; 2] = ["orders", "Web-Logs"];
const GROUP: &str = "mailer";

pub(super) struct Run {
    random: Random,
    world: World,
    machine: Machine,
    models: [StreamModel; 2],
    /// A copy of the directory, with the models as they were when it was taken.
    copy: Option<(SimDisk, [StreamModel; 2])>,
    /// The ids of the streams that were removed.
    removed: BTreeSet<String>,
    uids: u64,
}

impl Run {
    pub(super) fn new(seed: u64) -> Run {
        let world = World::new();
        let machine = world.start(&SimDisk::new(seed), IfClaimed::Fail).unwrap();
        Run {
            random: Random::new(seed),
            world,
            machine,
            models: Default::default(),
            copy: None,
            removed: BTreeSet::new(),
            uids: 0,
        }
    }

    pub(super) fn run(mut self, operations: u64) {
        for _ in 0..operations {
            let stream_index = usize::from(self.random.once_in(3));
            match self.random.below(40) {
                0 => self.remove(stream_index),
                1 | 2 => self.copy_directory(),
                3..=5 => self.take_over(),
                6..=9 => self.with_power_cut(stream_index),
                10..=12 => self.with_failing_bucket(stream_index),
                13..=16 => self.check(),
                _ => self.random_operation(stream_index),
            }
        }
        self.finish();
    }

    fn random_operation(&mut self, stream_index: usize) {
        match self.random.below(20) {
            0..=6 => self.append(stream_index),
            7 | 8 => self.erase(stream_index),
            9 => self.pin(stream_index),
            10 => self.set(stream_index),
            11 => self.commit(stream_index),
            12 => self.world.time.advance(Duration::from_secs(self.random.below(15))),
            _ => {
                let task = self.random.below(TASKS + 3) % TASKS;
                if let Ok(stream) = self.machine.streams.find(NAMES[stream_index]) {
                    run_task_step(&stream, task);
                }
            }
        }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(usize::try_from(self.random.below(choices.len().max(1) as u64)).unwrap()).copied()
    }

    fn append(&mut self, stream_index: usize) {
        let uids = self.uids + 1..=self.uids + 1 + self.random.below(3);
        self.uids = *uids.end();
        let body = uids.clone().map(record).collect::<Vec<_>>().join("\n");
        let key = self.random.once_in(2).then(|| self.uids.to_string());
        let appended = self.world.change(
            &self.machine,
            NAMES[stream_index],
            Append { format: BodyFormat::Lines, key, ..Append::new(body) },
        );
        let first = appended.ok().map(|appended| appended.first.unwrap().get());
        println!("{uids:?} to {}: {first:?}", NAMES[stream_index]);
        for (uid, offset) in uids.zip(0..) {
            let fate = if first.is_some() { RowState::Present } else { RowState::InDoubt };
            self.models[stream_index]
                .rows
                .insert(uid, Row { state: fate, id: first.map(|first| first + offset) });
        }
    }

    fn erase(&mut self, stream_index: usize) {
        let candidates =
            self.models[stream_index].rows.iter().rev().filter(|(_, row)| row.state == RowState::Present);
        let candidates: Vec<_> = candidates.filter_map(|(uid, row)| Some((*uid, row.id?))).take(6).collect();
        let Some((uid, number)) = self.pick(&candidates) else { return };
        let erased = self.world.change(&self.machine, NAMES[stream_index], Erase(vec![number], None));
        println!("erase {uid} as {number}: {erased:?}");
        self.models[stream_index].rows.get_mut(&uid).unwrap().state =
            if erased.is_ok() { RowState::Erasing } else { RowState::InDoubt };
    }

    fn pin(&mut self, stream_index: usize) {
        let kind = self.pick(&["text", "long", "double"]).unwrap();
        let pinned = self.world.change(&self.machine, NAMES[stream_index], Pin::new("zip", kind).unwrap());
        println!("pin {kind} in {}: {pinned:?}", NAMES[stream_index]);
        self.models[stream_index].pin = pinned.ok().map(|()| kind);
    }

    fn set(&mut self, stream_index: usize) {
        let keep = self.pick(&["unseen", "30s", "all"]).unwrap();
        let set = UpdateSettings(vec![Setting::parse("keep", keep).unwrap()], Confirmation::Missing);
        self.models[stream_index].keep =
            self.world.change(&self.machine, NAMES[stream_index], set).ok().map(|_| keep);
    }

    fn commit(&mut self, stream_index: usize) {
        let Ok(log) = self.machine.streams.find(NAMES[stream_index]).and_then(|stream| stream.reader())
        else {
            return;
        };
        let last =
            (log.next_id().get() - 1).saturating_sub(self.random.below(3)).max(log.first_id().get() - 1);
        self.models[stream_index].position =
            self.world.commit(&self.machine, NAMES[stream_index], GROUP, last).ok().map(|()| last);
    }

    /// Removes a stream. An unacknowledged removal is retried, as an operator would do.
    fn remove(&mut self, stream_index: usize) {
        println!("remove {}", NAMES[stream_index]);
        self.check();
        if self.random.once_in(2) {
            self.machine.disk.crash_at(self.machine.disk.calls() + 1 + self.random.below(20));
            drop(self.world.change(&self.machine, NAMES[stream_index], Remove));
            self.restart();
        }
        let removed = self.world.change(&self.machine, NAMES[stream_index], Remove);
        assert_matches!(removed, Ok(()) | Err(Error::NoStream(_)), "{removed:?}");
        self.world.block_on(self.machine.streams.poll_store(false)).unwrap();
        self.removed.extend(std::mem::take(&mut self.models[stream_index]).id);
    }

    fn with_power_cut(&mut self, stream_index: usize) {
        println!("the power will be cut");
        self.machine.disk.crash_at(self.machine.disk.calls() + 1 + self.random.below(60));
        (0..3).for_each(|_| self.random_operation(stream_index));
        self.restart();
    }

    fn restart(&mut self) {
        self.machine.disk.crash();
        self.machine = self.world.start(&self.machine.disk, IfClaimed::Fail).unwrap();
    }

    fn with_failing_bucket(&mut self, stream_index: usize) {
        println!("the bucket will fail");
        let bucket = self.world.bucket.clone();
        let call = bucket.calls() + 1 + self.random.below(80);
        bucket.fail_call(call, Fault::Emfile, Times::Once);
        (0..3).for_each(|_| self.random_operation(stream_index));
        while bucket.calls() < call {
            drop(bucket.disk().space());
        }
    }

    fn copy_directory(&mut self) {
        println!("copy the directory");
        self.check();
        // Until a stream's metadata is in the store, nobody could detect that a later stream has replaced it.
        self.machine.streams.named().iter().for_each(|stream| stream.state.publish_metadata().unwrap());
        self.copy = Some((self.machine.disk.fork(), self.models.clone()));
    }

    fn take_over(&mut self) {
        self.check();
        let copy = self.copy.clone().filter(|_| self.random.once_in(2));
        println!("take over, with a copy: {}", copy.is_some());
        let disk = copy.as_ref().map_or_else(|| SimDisk::new(self.random.next()), |(disk, _)| disk.fork());
        disk.crash();
        for (stream_index, model) in self.models.iter_mut().enumerate() {
            let Ok(stream) = self.machine.streams.find(NAMES[stream_index]) else { continue };
            let state = &stream.state;
            state.publish_metadata().unwrap();
            let sealed = SealedTables::of(&state.table_store()).look().unwrap().last_sealed();
            model.fail_over(sealed, copy.as_ref().map(|(_, lives)| &lives[stream_index]));
        }
        if self.random.once_in(2) {
            disk.crash_at(disk.calls() + 1 + self.random.below(600));
            drop(self.world.start(&disk, IfClaimed::TakeOver));
            disk.crash();
        }
        let old = std::mem::replace(&mut self.machine, self.world.start(&disk, IfClaimed::TakeOver).unwrap());
        self.assert_fenced(&old);
        self.finish_interrupted_erasures();
        self.check();
    }

    /// A new owner rejects queries while its table has rows whose erasure the old owner has committed.
    fn finish_interrupted_erasures(&self) {
        for (name, model) in NAMES.into_iter().zip(&self.models) {
            if let Ok(stream) = self.machine.streams.find(name)
                && let Err(error) = self.world.block_on(stream.snapshot())
            {
                let is_open = |row: &Row| matches!(row.state, RowState::Erasing | RowState::InDoubt);
                assert!(error.to_string().contains("erased rows are being removed"), "{error}");
                assert!(model.rows.values().any(is_open), "{name} rejects queries without an open erasure");
                (0..TASKS).for_each(|task| run_task_step(&stream, task));
            }
        }
    }

    /// Checks fencing: the old owner writes nothing, even if its background tasks run before it notices the failover.
    fn assert_fenced(&self, old: &Machine) {
        let before = self.world.bucket.files().unwrap();
        for stream in old.streams.named() {
            for task in 0..TASKS {
                run_task_step(&stream, task);
            }
        }
        assert_matches!(self.world.block_on(old.streams.poll_store(true)), Err(Error::NotOwner(_)));
        assert_matches!(self.world.change(old, NAMES[0], Append::new("{}")), Err(Error::NotOwner(_)));
        assert!(before == self.world.bucket.files().unwrap(), "an overtaken daemon has written to the store");
    }

    fn check(&mut self) {
        for (name, model) in NAMES.into_iter().zip(&mut self.models) {
            let stream = match self.machine.streams.find(name) {
                Err(Error::NoStream(_)) => {
                    model.check_table(&std::collections::BTreeMap::new());
                    continue;
                }
                found => found.unwrap(),
            };
            model.check_table(&self.world.rows(&stream));
            let info = stream.info();
            let id = info.id.unwrap();
            assert!(
                *model.id.get_or_insert(id.clone()) == id && !self.removed.contains(&id),
                "{name} is another stream"
            );
            assert!(
                model.keep.is_none_or(|keep| info.settings.views[1].value == keep),
                "{:?}",
                info.settings
            );
            let position = self.machine.position_of(GROUP, name);
            assert!(
                model.position.is_none() || position == model.position,
                "{position:?} is not {:?}",
                model.position
            );
            let columns = self
                .world
                .block_on(stream.snapshot())
                .unwrap()
                .shape()
                .map_or_default(sealer::Shape::columns);
            let kind =
                columns.into_iter().find(|column| column.path == "zip").map(|column| column.kind.to_string());
            assert!(
                model.pin.zip(kind.as_deref()).is_none_or(|(pin, kind)| pin == kind),
                "{kind:?} is not {:?}",
                model.pin
            );
        }
    }

    fn finish(mut self) {
        self.world.settle(&self.machine);
        self.world.block_on(self.machine.streams.change(Target::All, RemoveGroup(GROUP.to_owned()))).unwrap();
        self.models.iter_mut().for_each(|model| model.position = None);
        self.world.settle(&self.machine);
        self.check();
        assert_eq!(self.machine.streams.health(), []);
        let files = self.machine.disk.files().unwrap();
        let in_use = files.iter().filter(|(path, _)| path.starts_with("streams"));
        let text: String = in_use.map(|(_, bytes)| String::from_utf8_lossy(bytes)).collect();
        for (uid, row) in self.models.iter().flat_map(|model| &model.rows) {
            assert_ne!(row.state, RowState::Erasing, "{uid} is still in its table");
            assert!(
                row.state != RowState::Erased || !text.contains(&format!("<{uid}>")),
                "{uid} is still in a log"
            );
        }
        let folders = self.machine.streams.node_config().unwrap().store.place().folders("shop").unwrap();
        assert!(
            folders.len() <= self.machine.streams.named().len(),
            "a removed stream has left files: {folders:?}"
        );
    }
}
