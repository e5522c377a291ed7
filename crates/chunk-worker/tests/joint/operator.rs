//! Applies appends, operator commands and crashes to the log, between the requests of the other processes.

use std::collections::BTreeSet;
use std::time::Duration;

use chunk_store::{Role, open_consumer};
use host::sim::{Random, SimDisk};
use rtrans::{Reader, TransId};
use sealer::{Continuation, Depth, Sealer, Source, audit, continue_store};
use streams::{Append, Error, Trim, Truncate};

use crate::bucket::number_in;
use crate::followers::CONSUMER;
use crate::stream::change;
use crate::world::{Image, World, start_stream};

/// No sync of the simulated disk takes this long to begin.
const SYNC_WAIT_MAX: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Operator<'a> {
    world: &'a World,
    /// The last backup, or with a relay the replica.
    copy: Option<Image>,
    /// The content of the last record.
    number: u64,
}

impl<'a> Operator<'a> {
    pub(crate) fn new(world: &'a World) -> Operator<'a> {
        let mut operator = Operator { world, copy: None, number: 0 };
        if world.has_relay {
            operator.confirm();
        }
        operator
    }

    pub(crate) fn act(&mut self, dice: &mut Random) {
        let world = self.world;
        // Timelines are numbered by the time, with a second of chance.
        world.time.set_wall(world.time.clock().wall() + Duration::from_secs(2));
        match (dice.below(100), world.has_relay) {
            (0..50, _) => (0..=dice.below(3)).for_each(|_| self.append()),
            (50..66, _) => self.trim(dice.below(3)),
            (66..68, _) => self.kill(),
            (68..70, _) => self.cut_power(),
            (70..95, true) => self.confirm(),
            (95..98, true) => self.restore("take-overs"),
            (70..74, false) => self.roll_back(dice.below(4), false),
            (74..76, false) => self.roll_back(dice.below(12), true),
            (76..81, false) => self.back_up(),
            (81..83, false) => self.restore("restored backups"),
            (83, false) => self.lose_log(),
            (84.., false) => self.continue_store(),
            _ => {}
        }
        assert!(!world.has_relay || !world.differs(), "records were sealed that a take-over has lost");
    }

    fn next_record(&mut self) -> Vec<u8> {
        self.number += 1;
        format!(r#"{{"n":{}}}"#, self.number).into_bytes()
    }

    fn append(&mut self) {
        let record = self.next_record();
        let mut state = self.world.state();
        let appended = change(&state.stream, Append::new(record)).unwrap();
        state.image.records.push(self.number);
        assert_eq!(appended.first, TransId::new(state.image.records.len() as u64));
    }

    /// Trims as far as the consumers allow.
    fn trim(&self, kept: u64) {
        let state = self.world.state();
        if state.image.has_sealer {
            let trim = Trim { keep_records: Some(kept), seen_by_all: true, ..Trim::default() };
            let trimmed = change(&state.stream, trim).unwrap();
            let gone = index(state.stream.reader().unwrap().first_id());
            let sealed = self.world.bucket.sealed().records.clone();
            let is_sealed = state.image.records[..gone].iter().all(|record| sealed.contains(record));
            assert!(is_sealed, "records were trimmed before they were sealed");
            drop(state);
            self.world.count("trimmed records", trimmed.records_removed);
        }
    }

    fn roll_back(&self, records: u64, is_forced: bool) {
        let mut state = self.world.state();
        let last = TransId::new((state.image.records.len() as u64).saturating_sub(records));
        if TransId::after(last) < state.stream.reader().unwrap().first_id() {
            return;
        }
        let truncate = Truncate { after: last.map_or(0, TransId::get), force: is_forced };
        let is_sealed = match change(&state.stream, truncate) {
            Err(Error::Log(rtrans::Error::Finalized { .. })) => return,
            Err(Error::Sealed(_)) if !is_forced => return,
            Ok(trimmed) => !trimmed.notes.is_empty(),
            other => panic!("{other:?}"),
        };
        state.image.records.truncate(index(TransId::after(last)));
        state.rollbacks += 1;
        state.continued_at = None;
        drop(state);
        self.world.count(if is_sealed { "forced rollbacks" } else { "rollbacks" }, 1);
    }

    fn back_up(&mut self) {
        let state = self.world.state();
        self.copy = Some(Image { sim: state.image.sim.fork(), ..state.image.clone() });
    }

    /// Lets the relay confirm all records, so that the replica has them.
    fn confirm(&mut self) {
        let log = self.world.reader();
        open_consumer(&log, "to-nats", Role::Relay).unwrap().reset(log.next_id().previous()).unwrap();
        self.back_up();
    }

    fn restore(&self, what: &'static str) {
        if let Some(copy) = &self.copy {
            self.replace(Image { sim: copy.sim.fork(), ..copy.clone() });
            self.world.count(what, 1);
        }
    }

    fn lose_log(&self) {
        self.replace(Image { sim: SimDisk::new(self.number), records: Vec::new(), has_sealer: false });
        self.world.count("lost logs", 1);
    }

    fn replace(&self, image: Image) {
        let mut state = self.world.state();
        state.image.sim.kill();
        state.image = image;
        state.continued_at = None;
        drop(state);
        self.start();
    }

    fn kill(&self) {
        self.start();
        self.world.count("kills", 1);
    }

    /// Ends all processes on the log's machine, and opens the log again.
    fn start(&self) {
        let mut state = self.world.state();
        state.image.sim.kill();
        state.stream = start_stream(&state.image.sim, &self.world.time);
        state.starts += 1;
    }

    /// Cuts the power while an append waits for its sync. Whatever a reader got until then has to survive.
    fn cut_power(&mut self) {
        self.append();
        let record = self.next_record();
        let other_process = self.world.reader();
        let (sim, stream) = {
            let state = self.world.state();
            (state.image.sim.clone(), state.stream.clone())
        };
        let next = stream.reader().unwrap().next_id();
        let got = std::thread::scope(|scope| {
            let syncs = sim.hold_syncs();
            let append = scope.spawn(|| change(&stream, Append::new(record)));
            assert!(syncs.wait_for_one(SYNC_WAIT_MAX));
            let readers = [other_process, Reader::open_on(&sim.disk()).unwrap()];
            let got = readers.iter().find_map(|log| log.follow(next).next_within(Duration::ZERO).unwrap());
            sim.crash();
            drop(syncs);
            assert!(append.join().unwrap().is_err());
            got
        });
        self.start();
        let survivor = self.world.reader().read(next).unwrap();
        assert!(got.is_none() || got == survivor, "a reader got a record that was not durable");
        self.world.state().image.records.extend(survivor.map(|record| number_in(&record.bytes)));
        self.world.count("power cuts", 1);
    }

    /// Runs `loghold store continue`, if an error has asked for it.
    fn continue_store(&self) {
        let world = self.world;
        if world.differs() {
            let store = world.bucket.store();
            let continued =
                continue_store(&world.plans[0], &world.reader(), &store, Continuation::default()).unwrap();
            let sealed = world.bucket.sealed().records.clone();
            let mut state = world.state();
            let unsealed = state.image.records.iter().filter(|record| !sealed.contains(record)).count();
            assert_eq!((continued.unsealed, continued.lost), (unsealed as u64, None));
            state.continued_at = Some(sealed.len());
            state.continuations += 1;
            drop(state);
            world.count("continuations", 1);
        }
    }

    /// Ends the faults, and seals all that is left.
    pub(crate) fn calm_down(&mut self) {
        let world = self.world;
        self.start();
        self.append();
        if world.has_relay {
            self.confirm();
        }
        self.continue_store();
        let plan = world.plans[1].clone();
        let log = Source::Reader(world.reader());
        let sealer = Sealer::open_on(plan, log, &world.bucket.store(), &world.time.clock()).unwrap();
        sealer.trusting_store().to_end().seal_all().unwrap();
        world.state().is_calm = true;
    }

    pub(crate) fn expect_all_sealed(&self) {
        let world = self.world;
        let sealed = BTreeSet::from_iter(world.bucket.sealed().records.clone());
        let acknowledged = BTreeSet::from_iter(world.state().image.records.clone());
        assert!(sealed.is_superset(&acknowledged), "never sealed: {:?}", acknowledged.difference(&sealed));
        assert_eq!(audit(&world.bucket.store(), Depth::Digests, &mut |_, _| {}).unwrap().problems, []);
        let log: Reader = world.reader();
        for name in ["first", "second"].into_iter().chain(world.has_retention_guard.then_some(CONSUMER)) {
            assert_eq!(
                log.consumer_status(name).unwrap().unwrap().lag,
                0,
                "{name} keeps the log from being trimmed"
            );
        }
    }
}

/// Returns the index of a record in the list of all.
fn index(id: TransId) -> usize {
    usize::try_from(id.get() - 1).unwrap()
}
