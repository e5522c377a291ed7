//! `Planner`: reads the stores, the signs of the workers and the last plan, and writes the next plan if it
//! would be a different one. Several planners may run: one of them wins each number, and the others continue
//! with its plan.

mod placing;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::iter::repeat;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chunk_store::{Error, ManifestChain, Origin, Store};
use host::Clock;

use crate::documents::{
    Heartbeat, NewChunks, Plan, PlanChanges, PlannedStore, PlannedWorker, PlannerStatus, ReplicaRange,
    ReplicationRule, Share, ShareId, WorkerState,
};
use crate::failure_detector::{FailureDetector, StallDetector, Timeouts};
use crate::fleet_store::{FleetStore, OperatorRequest, WorkerStatus};

/// The most chunks of a store that a plan names as new.
const NEW_CHUNKS_MAX: u64 = 4096;

/// Makes plans for the workers of a fleet.
#[derive(Debug)]
pub struct Planner {
    fleet_store: FleetStore,
    stores: Vec<ManifestChain>,
    /// The rules that the caller gave. Those in the store take precedence, except in a dry run.
    initial_rules: Vec<ReplicationRule>,
    rules: Vec<ReplicationRule>,
    timeouts: Timeouts,
    clock: Clock,
    failure_detector: FailureDetector,
    stall_detector: StallDetector,
    /// Workers that have chunks to fetch, but receive nothing.
    stalled: BTreeSet<String>,
    /// How many copies are in the same rack as another copy of their chunk.
    copies_sharing: u64,
    /// Workers in maintenance.
    paused: BTreeSet<String>,
    /// The last plan, and the share of each worker. Before the first plan, the number is 0.
    last: (Plan, Vec<Arc<Share>>),
    /// How many bytes may be moving only to balance the workers.
    moves_bytes_max: u64,
    /// Whether it only computes plans, and writes none.
    is_dry_run: bool,
    /// The time between two looks, if it looks repeatedly.
    poll_interval: Option<Duration>,
    /// How many manifests each store had at earlier looks, the oldest first. The chunks of the first look are
    /// no longer new.
    manifest_history: VecDeque<(Duration, Vec<u64>)>,
}

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The plan that is in effect now.
    pub plan: Option<Plan>,
    /// Whether this round made it.
    pub is_new: bool,
    /// Whether another planner was first. The next round continues with its plan.
    pub has_lost_race: bool,
    /// Whether so many workers are silent that nothing is decided.
    pub is_frozen: bool,
    /// How many bytes workers have to fetch that no earlier plan gave them.
    pub bytes_added: u64,
    /// How many copies no worker has room for.
    pub copies_short: u64,
    /// How many copies are out of reach, because no worker that gives signs has them.
    pub copies_missing: u64,
}

impl Planner {
    /// Creates a planner for the chunks of some stores. `rules` say how many copies are wanted. They are
    /// written to the store if it has none; otherwise those of the store count. Without any rules, the
    /// numbers of the last plan stay in effect, or else there is one copy.
    pub fn new(
        fleet_store: FleetStore,
        stores: &[Store],
        rules: Vec<ReplicationRule>,
        (timeouts, clock): (Timeouts, Clock),
    ) -> Planner {
        Planner {
            fleet_store,
            stores: stores.iter().map(ManifestChain::of).collect(),
            initial_rules: rules,
            rules: Vec::new(),
            timeouts,
            clock,
            failure_detector: FailureDetector::default(),
            stall_detector: StallDetector::default(),
            stalled: BTreeSet::new(),
            copies_sharing: 0,
            paused: BTreeSet::new(),
            last: Default::default(),
            moves_bytes_max: u64::MAX,
            is_dry_run: false,
            poll_interval: None,
            manifest_history: VecDeque::new(),
        }
    }

    /// Limits how many bytes may be moving only to balance the workers.
    #[must_use]
    pub fn with_move_limit(self, bytes_max: u64) -> Planner {
        Planner { moves_bytes_max: bytes_max, ..self }
    }

    /// Only computes plans, and writes none.
    #[must_use]
    pub fn dry_run(self) -> Planner {
        Planner { is_dry_run: true, ..self }
    }

    /// Reports each look to the fleet, with the time until the next one.
    #[must_use]
    pub fn with_poll_interval(self, interval: Duration) -> Planner {
        Planner { poll_interval: Some(interval), ..self }
    }

    /// Looks once, and writes a plan if it would be a different one. Waits for the store, and blocks the
    /// thread.
    ///
    /// # Errors
    /// Those of the store. The call can be repeated.
    pub fn round(&mut self) -> Result<Round, Error> {
        self.read_last_plan()?;
        self.stores.iter_mut().try_for_each(ManifestChain::refresh)?;
        if self.manifest_history.is_empty() {
            // A plan would take the chunks of lost manifests from the workers, who may have their last copies.
            self.stores.iter_mut().try_for_each(Origin::expect_all_manifests)?;
        }
        self.read_rules()?;
        let statuses = self.worker_statuses()?;
        let leaving = self.fleet_store.workers_with_request(OperatorRequest::Drain)?;
        self.paused = self.fleet_store.workers_with_request(OperatorRequest::Pause)?;
        let now = self.clock.monotonic();
        let previous_state = |name: &str| Some(find_worker(&self.last, name)?.0.state);
        let liveness = self.failure_detector.evaluate(
            &statuses,
            (&leaving, &self.paused),
            (now, self.timeouts),
            previous_state,
        );
        let is_first = self.last.0.number == 0;
        let mut round = Round {
            plan: (!is_first).then(|| self.last.0.clone()),
            is_frozen: liveness.is_frozen,
            ..Round::default()
        };
        if is_first && (liveness.is_frozen || statuses.is_empty()) {
            return Ok(round);
        }
        let (stores, shares) = if liveness.is_frozen {
            // No chunk moves, but the plan shows which workers are silent.
            self.unchanged_assignment(&statuses)
        } else {
            let placement = self.place(&statuses, &liveness.states);
            round.bytes_added = placement.bytes_added;
            self.copies_sharing = placement.copies_sharing;
            round.copies_short = placement.short.iter().map(|(_, missing)| u64::from(*missing)).sum();
            let stores = self.stores.iter().map(|chain| self.planned_store(chain)).collect();
            (stores, self.shares(&statuses, &placement.replicas))
        };
        let entries = statuses.iter().zip(liveness.states.iter().copied()).zip(&shares);
        if let Some(plan) = self.next_plan(stores, entries, round.copies_short)? {
            if self.is_dry_run || self.fleet_store.publish(&plan)? {
                round.plan = Some(plan.clone());
                round.is_new = true;
                self.last = (plan, shares);
            } else {
                round.has_lost_race = true;
                return Ok(round);
            }
        } else if !liveness.is_frozen && !self.is_dry_run {
            // Other workers have the chunks of a lost worker by now. If it was asked to leave as well, it is
            // forgotten.
            let lost =
                statuses.iter().zip(&liveness.states).filter(|(_, state)| **state == WorkerState::Lost);
            let mut drained =
                lost.map(|(status, _)| &status.heartbeat.name).filter(|name| leaving.contains(*name));
            drained.try_for_each(|name| self.fleet_store.remove_worker(name))?;
        }
        self.write_status(&statuses, &liveness.states, &mut round)?;
        Ok(round)
    }

    /// Returns a store that has lost the manifests which this planner has read from it, as that of a removed stream has.
    ///
    /// # Errors
    /// Those of the store.
    pub fn lost_store(&mut self) -> Result<Option<String>, Error> {
        for chain in &mut self.stores {
            if !chain.is_intact()? {
                return Ok(Some(chain.store().url().to_owned()));
            }
        }
        Ok(None)
    }

    /// Returns the signs of all workers. Some stores cut a listing short, so a worker of the last plan is
    /// requested by its name before it counts as gone.
    fn worker_statuses(&self) -> Result<Vec<WorkerStatus>, Error> {
        let mut statuses = self.fleet_store.worker_statuses(self.clock.wall())?;
        for worker in &self.last.0.workers {
            if statuses.iter().all(|status| status.heartbeat.name != worker.name) {
                let heartbeat = self.fleet_store.heartbeat_of(&worker.name)?;
                statuses.extend(heartbeat.map(|heartbeat| WorkerStatus { heartbeat, age: Duration::ZERO }));
            }
        }
        statuses.sort_unstable_by(|one, other| one.heartbeat.name.cmp(&other.heartbeat.name));
        Ok(statuses)
    }

    /// Reads how many copies are wanted. A dry run can try other numbers.
    fn read_rules(&mut self) -> Result<(), Error> {
        if self.is_dry_run && !self.initial_rules.is_empty() {
            self.rules.clone_from(&self.initial_rules);
            return Ok(());
        }
        let mut stored = self.fleet_store.replication_rules()?;
        if stored.is_none() && !self.initial_rules.is_empty() {
            self.fleet_store.init_replication_rules(&self.initial_rules)?;
            stored = self.fleet_store.replication_rules()?;
        }
        self.rules = stored.unwrap_or_default();
        Ok(())
    }

    /// Reads the newest plan, unless this planner wrote it.
    fn read_last_plan(&mut self) -> Result<(), Error> {
        if let Some(plan) = self.fleet_store.newer_plan(self.last.0.number)? {
            let shares = self.fleet_store.shares(&plan)?;
            self.last = (plan, shares);
        }
        Ok(())
    }

    /// Returns the stores and shares of the last plan, for the present workers.
    fn unchanged_assignment(&self, statuses: &[WorkerStatus]) -> (Vec<PlannedStore>, Vec<Arc<Share>>) {
        let stores = self.last.0.stores.clone();
        let share = |status: &WorkerStatus| match find_worker(&self.last, &status.heartbeat.name) {
            Some((_, share)) => Arc::clone(share),
            None => Arc::new(Share::empty(stores.len())),
        };
        let shares = statuses.iter().map(share).collect();
        (stores, shares)
    }

    fn planned_store(&self, chain: &ManifestChain) -> PlannedStore {
        let dataset = chain.last().map(|manifest| &manifest.dataset);
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| rule.dataset.is_none() || rule.dataset.as_ref() == dataset);
        let before = self.last.0.stores.iter().find(|store| store.url == chain.store().url());
        let previous_ranges = before.map_or_else(|| vec![ReplicaRange::all(1)], |store| store.copies.clone());
        PlannedStore {
            url: chain.store().url().to_owned(),
            manifests: chain.next_sequence() - 1,
            copies: if self.rules.is_empty() {
                previous_ranges
            } else {
                rules.map(|rule| rule.range).collect()
            },
        }
    }

    /// Writes the new shares, and returns the next plan; `None` if it would be the same as the last one.
    fn next_plan<'a>(
        &self,
        stores: Vec<PlannedStore>,
        entries: impl Iterator<Item = ((&'a WorkerStatus, WorkerState), &'a Arc<Share>)>,
        copies_short: u64,
    ) -> Result<Option<Plan>, Error> {
        let last = &self.last.0;
        let number = last.number + 1;
        let mut workers = Vec::new();
        let mut changes = PlanChanges { version: 1, ..PlanChanges::default() };
        for ((WorkerStatus { heartbeat, .. }, state), share) in entries {
            let name = heartbeat.name.clone();
            let address = heartbeat.address.clone();
            let unchanged = find_worker(&self.last, &name).filter(|(_, old)| *old == share);
            let share = match unchanged {
                Some((worker, _)) => worker.share.clone(),
                None if share.is_empty() => None,
                None if self.is_dry_run => Some(ShareId { plan: number, digest: String::new() }),
                None => {
                    changes.shares.insert(name.clone(), Share::clone(share));
                    Some(self.fleet_store.write_share(number, &name, share)?)
                }
            };
            let is_paused = self.paused.contains(&name);
            workers.push(PlannedWorker { name, state, address, share, is_paused });
        }
        if last.stores == stores && last.workers == workers && last.copies_short == copies_short {
            return Ok(None);
        }
        changes.chunks = self.new_chunks(&stores);
        let changes =
            if self.is_dry_run { None } else { self.fleet_store.write_changes(number, &changes)? };
        Ok(Some(Plan { version: 1, number, stores, workers, copies_short, changes }))
    }

    /// Returns the chunks that the last plan did not name. Those of a store that has very many are left out,
    /// because a checkpoint of its manifests is shorter.
    fn new_chunks(&self, stores: &[PlannedStore]) -> BTreeMap<String, NewChunks> {
        let last = self.last.0.stores.iter();
        let placed: HashMap<&str, u64> = last.map(|store| (&*store.url, store.manifests)).collect();
        let new = stores.iter().filter_map(|store| {
            let after = placed.get(&*store.url).copied().unwrap_or_default();
            let chain = self.stores.iter().find(|chain| chain.store().url() == store.url)?;
            let numbers = after..store.manifests;
            // The beginning of an epoch has no chunk, and neither has a manifest that the chain has forgotten.
            let path = |before: u64| {
                chain.numbered(before + 1).map(|manifest| manifest.path.clone()).unwrap_or_default()
            };
            (1..=NEW_CHUNKS_MAX)
                .contains(&numbers.end.saturating_sub(after))
                .then(|| (store.url.clone(), NewChunks { after, paths: numbers.map(path).collect() }))
        });
        new.collect()
    }

    /// Counts the missing copies, and reports this look to the fleet.
    fn write_status(
        &mut self,
        statuses: &[WorkerStatus],
        states: &[WorkerState],
        round: &mut Round,
    ) -> Result<(), Error> {
        let due_counts = self.due_manifest_counts();
        let (plan, shares) = &self.last;
        let with = |is_included: &dyn Fn(&Heartbeat, WorkerState) -> bool| -> Vec<&Heartbeat> {
            let workers = statuses.iter().map(|status| &status.heartbeat).zip(states);
            workers
                .filter(|(heartbeat, state)| is_included(heartbeat, **state))
                .map(|(heartbeat, _)| heartbeat)
                .collect()
        };
        let is_alive = |state| !matches!(state, WorkerState::Silent | WorkerState::Lost);
        let present = with(&|_, state| is_alive(state));
        // The copies of a worker in maintenance are expected to be away.
        let expected = with(&|heartbeat, state| is_alive(state) || self.paused.contains(&heartbeat.name));
        round.copies_missing = plan.copies_short + copies_missing(&plan.stores, shares, &present);
        let Some(interval) = self.poll_interval.filter(|_| !self.is_dry_run) else { return Ok(()) };
        let mut old = plan.stores.clone();
        for (planned, manifests) in old.iter_mut().zip(due_counts) {
            planned.manifests = planned.manifests.min(manifests);
        }
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let count = |wanted| states.iter().filter(|state| **state == wanted).count() as u64;
        self.fleet_store.write_planner_status(&PlannerStatus {
            version: 1,
            // The time gives other numbers to a second planner, and to one that was restarted.
            poll_id: self.clock.wall().duration_since(UNIX_EPOCH).map_or(0, millis),
            every_ms: millis(interval),
            silent_after_ms: millis(self.timeouts.silent),
            lost_after_ms: millis(self.timeouts.lost),
            plan: plan.number,
            is_frozen: round.is_frozen,
            workers: statuses.len() as u64,
            workers_silent: count(WorkerState::Silent),
            workers_lost: count(WorkerState::Lost),
            copies_missing: round.copies_missing,
            copies_overdue: plan.copies_short + copies_missing(&old, shares, &expected),
            copies_sharing: self.copies_sharing,
            stalled: self.stalled.iter().cloned().collect(),
        })
    }

    /// Returns how many manifests each store had so long ago that their chunks should be in place.
    fn due_manifest_counts(&mut self) -> Vec<u64> {
        let now = self.clock.monotonic();
        let counts = self.stores.iter().map(|chain| chain.next_sequence() - 1).collect();
        self.manifest_history.push_back((now, counts));
        while self
            .manifest_history
            .get(1)
            .is_some_and(|(at, _)| now.saturating_sub(*at) >= self.timeouts.lost)
        {
            self.manifest_history.pop_front();
        }
        self.manifest_history.front().map(|(_, counts)| counts.clone()).unwrap_or_default()
    }
}

/// Returns the seat of a worker in a plan, and its share.
fn find_worker<'a>(
    (plan, shares): &'a (Plan, Vec<Arc<Share>>),
    worker: &str,
) -> Option<(&'a PlannedWorker, &'a Arc<Share>)> {
    plan.workers.iter().zip(shares).find(|(worker, _)| worker.name == worker)
}

/// Returns how many copies that workers should have are at none of the present workers. A copy that is being
/// moved counts at its old place.
pub fn copies_missing(stores: &[PlannedStore], shares: &[Arc<Share>], present: &[&Heartbeat]) -> u64 {
    let missing = stores.iter().enumerate().map(|(store_index, planned)| {
        let wanted = shares.iter().filter_map(|share| share.keeps.get(store_index)).zip(repeat(1_i64));
        let there = present.iter().filter_map(|heartbeat| heartbeat.holds.get(&planned.url)).zip(repeat(-1));
        // How many more copies are lacking from each number on than before it.
        let (mut steps, end) = (Vec::new(), planned.manifests + 1);
        for (numbers, copies) in wanted.chain(there) {
            steps.extend(
                numbers.bounds().map(|bound| bound.min(end)).zip([copies, -copies].into_iter().cycle()),
            );
        }
        steps.sort_unstable();
        let lacking =
            steps.iter().zip(steps.iter().skip(1)).scan(0_i64, |lacking, ((from, step), (before, _))| {
                *lacking += step;
                Some(u64::try_from(*lacking).unwrap_or(0) * (before - from))
            });
        lacking.sum::<u64>()
    });
    missing.sum()
}

#[cfg(test)]
mod tests;
