//! The simulated state: the machine with the log, the store, and a model of the records that both should contain.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};

use host::sim::{ManualClock, Random, SimDisk};
use rtrans::{Log, Options, Reader, Threads};
use sealer::Plan;
use streams::{OverrideLogRetention, Stream};

use crate::bucket::{Bucket, FILE};
use crate::stream::{change, stream_on};
use crate::turns::Gate;

/// What all processes share.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) bucket: Bucket,
    pub(crate) time: ManualClock,
    /// The plans of the two sealers. They cut chunks differently.
    pub(crate) plans: [Plan; 2],
    /// Whether the log has a relay. Such a log is taken over, and never rolled back or restored.
    pub(crate) has_relay: bool,
    /// Whether the first follower keeps the log from being trimmed.
    pub(crate) has_retention_guard: bool,
    state: Mutex<State>,
}

/// A disk with a log, and what the log should contain.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    pub(crate) sim: SimDisk,
    /// The acknowledged records in the order of their ids, the trimmed ones too.
    pub(crate) records: Vec<u64>,
    /// Whether a sealer was started on this log. Nobody trims it before that.
    pub(crate) has_sealer: bool,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) image: Image,
    /// The stream in the process that writes the log.
    pub(crate) stream: Stream,
    /// How often the machine was started. What a process has opened before is dead.
    pub(crate) starts: u64,
    /// How often records have left the log by a rollback.
    pub(crate) rollbacks: u64,
    /// How many records were sealed when the operator last continued the store with this log.
    pub(crate) continued_at: Option<usize>,
    pub(crate) continuations: u64,
    /// Whether the faults have ended.
    pub(crate) is_calm: bool,
    counts: BTreeMap<&'static str, u64>,
}

/// The world at the beginning of a piece of work.
#[derive(Debug)]
pub(crate) struct Before {
    pub(crate) starts: u64,
    rollbacks: u64,
    continuations: u64,
    differed: bool,
    sealed: usize,
    in_log: Vec<u64>,
}

impl World {
    pub(crate) fn new(seed: u64, dice: &mut Random) -> World {
        let retain = ["all", "all", "unsealed"][usize::try_from(dice.below(3)).unwrap()];
        let numbering =
            ["'one-per-block'", "{ field = 'n' }\nlate = 'reject'"][usize::try_from(dice.below(2)).unwrap()];
        let plans = [("first", retain), ("second", "all")].map(|(consumer, retain)| {
            let records = 2 + dice.below(4);
            let text = format!(
                "dataset = 'joint'\nstore = 'file:///nowhere'\nnumbering = {numbering}\nfinality = {{ lag = 0 }}\n\
                 consumer = '{consumer}'\nretain = '{retain}'\ncut = {{ records = {records} }}\n\
                 table = [{{ file = '{FILE}', columns = 'raw' }}]"
            );
            Plan::parse(&text).unwrap()
        });
        let time = ManualClock::new(UNIX_EPOCH + Duration::from_secs(1_700_000_000));
        let image = Image { sim: SimDisk::new(seed), records: Vec::new(), has_sealer: false };
        let state = State {
            stream: start_stream(&image.sim, &time),
            image,
            starts: 0,
            rollbacks: 0,
            continued_at: None,
            continuations: 0,
            is_calm: false,
            counts: BTreeMap::new(),
        };
        let has_relay = dice.below(4) == 0;
        let has_retention_guard = dice.below(3) == 0;
        World {
            seed,
            bucket: Bucket::default(),
            time,
            plans,
            has_relay,
            has_retention_guard,
            state: Mutex::new(state),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Opens the log as another process does.
    pub(crate) fn reader(&self) -> Reader {
        Reader::open_on(&self.state().image.sim.disk()).unwrap()
    }

    pub(crate) fn count(&self, what: &'static str, times: u64) {
        *self.state().counts.entry(what).or_default() += times;
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        let sealed = self.bucket.sealed().clone();
        let of_store = [("chunks", sealed.chunks), ("compactions", sealed.compactions)];
        self.state().counts.clone().into_iter().chain(of_store).collect()
    }

    /// Returns true if the log has another history than the store, and no operator has joined them.
    pub(crate) fn differs(&self) -> bool {
        let state = self.state();
        let sealed = self.bucket.sealed();
        let is_missing = sealed.records.last().is_some_and(|last| !state.image.records.contains(last));
        is_missing && state.continued_at != Some(sealed.records.len())
    }

    pub(crate) fn before(&self) -> Before {
        let differed = self.differs();
        let sealed = self.bucket.sealed().records.len();
        let state = self.state();
        let State { starts, rollbacks, continuations, .. } = *state;
        Before { starts, rollbacks, continuations, differed, sealed, in_log: state.image.records.clone() }
    }

    /// Checks that an error has a cause: a fault that was made to happen, or a log with another history, which
    /// the error then has to name.
    pub(crate) fn expect_cause(&self, before: &Before, gate: &Gate, error: &dyn Display) {
        let now = self.before();
        let error = error.to_string();
        let has_differed = before.differed
            || now.differed
            || (now.continuations, now.rollbacks) != (before.continuations, before.rollbacks);
        let is_named = has_differed && error.contains("`loghold store continue`");
        assert!(
            gate.is_hit() || now.starts != before.starts || is_named,
            "an error without a cause: {error}"
        );
    }

    /// Checks the rows of a table: each record that was acknowledged before it was asked for is there once.
    pub(crate) fn expect_table(&self, before: &Before, rows: &[u64]) {
        let now = self.before();
        let distinct = BTreeSet::from_iter(rows);
        assert_eq!(distinct.len(), rows.len(), "a record is in the table twice: {rows:?}");
        let is_same_log = (now.starts, now.rollbacks) == (before.starts, before.rollbacks);
        let in_log = if is_same_log { before.in_log.as_slice() } else { &[] };
        let sealed = self.bucket.sealed().records.clone();
        let missing: Vec<&u64> =
            sealed[..before.sealed].iter().chain(in_log).filter(|n| !distinct.contains(n)).collect();
        assert!(missing.is_empty(), "acknowledged records are missing from the table: {missing:?}");
        let is_known = |row: &u64| sealed.contains(row) || now.in_log.contains(row);
        assert!(
            !is_same_log || rows.iter().all(is_known),
            "the table has records that were rolled back: {rows:?}"
        );
        self.count("tables", 1);
    }
}

/// Starts the process that writes the log, and makes the log if there is none.
pub(crate) fn start_stream(sim: &SimDisk, time: &ManualClock) -> Stream {
    let options = Options { threads: Threads::None, ..Options::default() };
    drop(Log::open_on(&sim.disk(), &time.clock(), options).unwrap());
    let (stream, _) = stream_on(sim, time);
    // This opens the log for writing.
    change(&stream, OverrideLogRetention(Vec::new())).unwrap();
    stream
}
