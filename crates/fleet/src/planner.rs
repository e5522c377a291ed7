//! `Planner`: decides which worker of a fleet has which chunks. In each *round*, it reads the manifests, the workers'
//! heartbeats and the last *plan* (the published placement), and publishes a new plan if the placement changes.
//!
//! A worker without recent heartbeats is first *silent*, and later *lost*, which reassigns its chunks. If too many
//! workers are silent, placement is *frozen*: no chunk moves. A *copy* is one replica of a chunk on one worker.
//!
//! Several planners may run at once. A conditional put decides which of them writes each plan number, and the others
//! continue from that plan.

mod placing;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::iter::repeat;
use std::sync::Arc;
use std::time::Duration;

use chunk_store::{Error, ManifestChain, Origin, Store};
use host::Clock;

use crate::documents::{
    Heartbeat, NewChunks, Plan, PlanChanges, PlannedStore, PlannedWorker, PlannerStatus, ReplicaRange,
    ReplicationRule, Share, ShareId, WorkerState,
};
use crate::failure_detector::{FailureDetector, StallDetector, Timeouts};
use crate::fleet_store::{FleetStore, OperatorRequest, WorkerStatus};

/// The maximum number of new chunks per store that a plan's changes list.
const NEW_CHUNKS_MAX: u64 = 4096;

/// Computes and publishes the plans of a fleet.
#[derive(Debug)]
pub struct Planner {
    fleet_store: FleetStore,
    stores: Vec<ManifestChain>,
    /// The rules passed to [`Planner::new`]. Rules in the store take precedence, except in a dry run.
    initial_rules: Vec<ReplicationRule>,
    /// The rules in effect for the current round.
    rules: Vec<ReplicationRule>,
    timeouts: Timeouts,
    clock: Clock,
    failure_detector: FailureDetector,
    stall_detector: StallDetector,
    /// The workers whose pending downloads make no progress.
    stalled: BTreeSet<String>,
    /// The number of copies that share a rack with another copy of their chunk.
    copies_sharing: u64,
    /// The workers that are paused for maintenance.
    paused: BTreeSet<String>,
    /// The last plan. Before the first plan, its number is 0.
    last: LastPlan,
    /// The limit on bytes in transit for rebalancing.
    moves_bytes_max: u64,
    /// Whether plans are only computed, and never written.
    is_dry_run: bool,
    /// The time between two rounds. `None` for a one-off run, which publishes no planner status.
    poll_interval: Option<Duration>,
    /// For each recent round, its time and the manifest count of each store, oldest first. The chunks that existed at
    /// the oldest of these rounds should be downloaded by now, so their missing copies are overdue.
    manifest_history: VecDeque<(Duration, Vec<u64>)>,
}

/// A plan, and the share of each of its workers in the plan's order.
#[derive(Debug, Default)]
struct LastPlan {
    plan: Plan,
    shares: Vec<Arc<Share>>,
}

/// The result of one planning round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The plan that is in effect now.
    pub plan: Option<Plan>,
    /// Whether this round created the plan.
    pub is_new: bool,
    /// Whether another planner published this plan number first. The next round continues from that plan.
    pub has_lost_race: bool,
    /// Whether placement is suspended because too many workers are silent.
    pub is_frozen: bool,
    /// The bytes that workers have to download in addition to what earlier plans assigned.
    pub bytes_added: u64,
    /// The number of copies that could not be assigned, because no worker has the capacity.
    pub copies_short: u64,
    /// The number of copies that no reachable worker has, including `copies_short`.
    pub copies_missing: u64,
}

impl Planner {
    /// Creates a planner for the chunks of some stores.
    ///
    /// `rules` are written to the fleet store if it has no replication rules yet. Otherwise the stored rules apply.
    /// Without any rules, the replication factors of the last plan stay in effect, and the default is one copy.
    pub fn new(
        fleet_store: FleetStore,
        stores: &[Store],
        rules: Vec<ReplicationRule>,
        timeouts: Timeouts,
        clock: Clock,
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
            last: LastPlan::default(),
            moves_bytes_max: u64::MAX,
            is_dry_run: false,
            poll_interval: None,
            manifest_history: VecDeque::new(),
        }
    }

    /// Limits the bytes in transit for rebalancing. Replacing lost copies is not limited.
    #[must_use]
    pub fn with_move_limit(self, bytes_max: u64) -> Planner {
        Planner { moves_bytes_max: bytes_max, ..self }
    }

    /// Makes the planner compute plans without writing them.
    #[must_use]
    pub fn dry_run(self) -> Planner {
        Planner { is_dry_run: true, ..self }
    }

    /// Makes each round publish a [`PlannerStatus`], which announces the next round within `interval`.
    #[must_use]
    pub fn with_poll_interval(self, interval: Duration) -> Planner {
        Planner { poll_interval: Some(interval), ..self }
    }

    /// Polls the fleet once, and publishes a new plan if it differs from the last one. Blocks the thread.
    ///
    /// # Errors
    /// Those of the store. The call can be retried.
    pub fn round(&mut self) -> Result<Round, Error> {
        self.read_last_plan()?;
        self.stores.iter_mut().try_for_each(ManifestChain::refresh)?;
        if self.manifest_history.is_empty() {
            // If the store has lost manifests, a plan would evict their chunks, and workers may have the last copies.
            self.stores.iter_mut().try_for_each(Origin::ensure_all_manifests)?;
        }
        self.read_rules()?;

        let statuses = self.worker_statuses()?;
        let leaving = self.fleet_store.workers_with_request(OperatorRequest::Drain)?;
        self.paused = self.fleet_store.workers_with_request(OperatorRequest::Pause)?;
        let now = self.clock.monotonic();
        let previous_state = |name: &str| self.last.find_worker(name).map(|(worker, _)| worker.state);
        let liveness = self.failure_detector.evaluate(
            &statuses,
            &leaving,
            &self.paused,
            now,
            self.timeouts,
            previous_state,
        );

        let is_first_plan = self.last.plan.number == 0;
        let mut round = Round {
            plan: (!is_first_plan).then(|| self.last.plan.clone()),
            is_frozen: liveness.is_frozen,
            ..Round::default()
        };
        if is_first_plan && (liveness.is_frozen || statuses.is_empty()) {
            return Ok(round);
        }

        let (stores, shares) = if liveness.is_frozen {
            // No chunk moves, but the plan still records which workers are silent.
            self.unchanged_assignment(&statuses)
        } else {
            let placement = self.place(&statuses, &liveness.states);
            round.bytes_added = placement.bytes_added;
            self.copies_sharing = placement.copies_sharing;
            round.copies_short =
                placement.shortfalls.iter().map(|shortfall| u64::from(shortfall.copies)).sum();
            let stores = self.stores.iter().map(|chain| self.planned_store(chain)).collect();
            (stores, self.shares(&statuses, &placement.replicas))
        };

        if let Some(plan) =
            self.next_plan(stores, &statuses, &liveness.states, &shares, round.copies_short)?
        {
            if self.is_dry_run || self.fleet_store.publish(&plan)? {
                round.plan = Some(plan.clone());
                round.is_new = true;
                self.last = LastPlan { plan, shares };
            } else {
                round.has_lost_race = true;
                return Ok(round);
            }
        } else if !liveness.is_frozen && !self.is_dry_run {
            // The placement is stable, so the chunks of lost workers have been reassigned. Remove those lost workers
            // that an operator has drained.
            for (status, state) in statuses.iter().zip(&liveness.states) {
                if *state == WorkerState::Lost && leaving.contains(&status.heartbeat.name) {
                    self.fleet_store.remove_worker(&status.heartbeat.name)?;
                }
            }
        }

        self.write_status(&statuses, &liveness.states, &mut round)?;
        Ok(round)
    }

    /// Returns the URL of a store that has lost manifests which this planner has read, as after its stream's removal.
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

    /// Returns the heartbeats of all workers, sorted by name. Some stores truncate listings, so a worker of the last
    /// plan counts as removed only after a GET of its heartbeat finds nothing.
    fn worker_statuses(&self) -> Result<Vec<WorkerStatus>, Error> {
        let mut statuses = self.fleet_store.worker_statuses(self.clock.wall())?;
        for worker in &self.last.plan.workers {
            if statuses.iter().all(|status| status.heartbeat.name != worker.name) {
                let heartbeat = self.fleet_store.heartbeat_of(&worker.name)?;
                statuses.extend(heartbeat.map(|heartbeat| WorkerStatus { heartbeat, age: Duration::ZERO }));
            }
        }
        statuses.sort_unstable_by(|one, other| one.heartbeat.name.cmp(&other.heartbeat.name));
        Ok(statuses)
    }

    /// Loads the replication rules. A dry run uses the caller's rules, if there are any.
    fn read_rules(&mut self) -> Result<(), Error> {
        if self.is_dry_run && !self.initial_rules.is_empty() {
            self.rules.clone_from(&self.initial_rules);
            return Ok(());
        }
        let mut stored_rules = self.fleet_store.replication_rules()?;
        if stored_rules.is_none() && !self.initial_rules.is_empty() {
            self.fleet_store.init_replication_rules(&self.initial_rules)?;
            stored_rules = self.fleet_store.replication_rules()?;
        }
        self.rules = stored_rules.unwrap_or_default();
        Ok(())
    }

    /// Loads the newest plan and its shares, unless this planner already has them.
    fn read_last_plan(&mut self) -> Result<(), Error> {
        if let Some(plan) = self.fleet_store.newer_plan(self.last.plan.number)? {
            let shares = self.fleet_store.shares(&plan)?;
            self.last = LastPlan { plan, shares };
        }
        Ok(())
    }

    /// Returns the stores of the last plan, and each current worker's share in that plan.
    fn unchanged_assignment(&self, statuses: &[WorkerStatus]) -> (Vec<PlannedStore>, Vec<Arc<Share>>) {
        let stores = self.last.plan.stores.clone();
        let share = |status: &WorkerStatus| match self.last.find_worker(&status.heartbeat.name) {
            Some((_, share)) => Arc::clone(share),
            None => Arc::new(Share::empty(stores.len())),
        };
        let shares = statuses.iter().map(share).collect();
        (stores, shares)
    }

    /// Returns a store's entry in the next plan.
    fn planned_store(&self, chain: &ManifestChain) -> PlannedStore {
        let dataset = chain.last().map(|manifest| &manifest.dataset);
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| rule.dataset.is_none() || rule.dataset.as_ref() == dataset);
        let previous_store = self.last.plan.stores.iter().find(|store| store.url == chain.store().url());
        let previous_ranges =
            previous_store.map_or_else(|| vec![ReplicaRange::all(1)], |store| store.copies.clone());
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

    /// Writes the changed shares, and returns the next plan. Returns `None` if the plan would equal the last one.
    fn next_plan(
        &self,
        stores: Vec<PlannedStore>,
        statuses: &[WorkerStatus],
        states: &[WorkerState],
        shares: &[Arc<Share>],
        copies_short: u64,
    ) -> Result<Option<Plan>, Error> {
        let last_plan = &self.last.plan;
        let number = last_plan.number + 1;
        let mut workers = Vec::new();
        let mut changes = PlanChanges { version: 1, ..PlanChanges::default() };

        for ((WorkerStatus { heartbeat, .. }, &state), share) in statuses.iter().zip(states).zip(shares) {
            let name = heartbeat.name.clone();
            let address = heartbeat.address.clone();
            let unchanged = self.last.find_worker(&name).filter(|(_, last_share)| *last_share == share);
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

        if last_plan.stores == stores
            && last_plan.workers == workers
            && last_plan.copies_short == copies_short
        {
            return Ok(None);
        }
        changes.chunks = self.new_chunks(&stores);
        let changes =
            if self.is_dry_run { None } else { self.fleet_store.write_changes(number, &changes)? };
        Ok(Some(Plan { version: 1, number, stores, workers, copies_short, changes }))
    }

    /// Returns the chunks that the last plan did not cover. A store with more than `NEW_CHUNKS_MAX` of them is
    /// omitted, because reading a checkpoint of its manifests is cheaper.
    fn new_chunks(&self, stores: &[PlannedStore]) -> BTreeMap<String, NewChunks> {
        let last_stores = self.last.plan.stores.iter();
        let last_planned_numbers: HashMap<&str, u64> =
            last_stores.map(|store| (&*store.url, store.manifests)).collect();
        let chunks_by_store = stores.iter().filter_map(|store| {
            let after = last_planned_numbers.get(&*store.url).copied().unwrap_or_default();
            let chain = self.stores.iter().find(|chain| chain.store().url() == store.url)?;
            let numbers = after..store.manifests;
            // The path is empty for a manifest that starts an epoch, or that the chain no longer has.
            let path = |previous_number: u64| {
                chain.numbered(previous_number + 1).map_or_default(|manifest| manifest.path.clone())
            };
            (1..=NEW_CHUNKS_MAX)
                .contains(&numbers.end.saturating_sub(after))
                .then(|| (store.url.clone(), NewChunks { after, paths: numbers.map(path).collect() }))
        });
        chunks_by_store.collect()
    }

    /// Sets `round.copies_missing`, and publishes the planner status if this planner runs periodically.
    fn write_status(
        &mut self,
        statuses: &[WorkerStatus],
        states: &[WorkerState],
        round: &mut Round,
    ) -> Result<(), Error> {
        let due_counts = self.due_manifest_counts();
        let LastPlan { plan, shares } = &self.last;
        let heartbeats_where = |is_included: &dyn Fn(&Heartbeat, WorkerState) -> bool| -> Vec<&Heartbeat> {
            let workers = statuses.iter().map(|status| &status.heartbeat).zip(states);
            workers
                .filter(|(heartbeat, state)| is_included(heartbeat, **state))
                .map(|(heartbeat, _)| heartbeat)
                .collect()
        };
        let is_alive = |state| !matches!(state, WorkerState::Silent | WorkerState::Lost);
        let alive_workers = heartbeats_where(&|_, state| is_alive(state));
        // The copies of a paused worker are expected to be unreachable, so they are never overdue.
        let alive_or_paused_workers =
            heartbeats_where(&|heartbeat, state| is_alive(state) || self.paused.contains(&heartbeat.name));
        round.copies_missing = plan.copies_short + copies_missing(&plan.stores, shares, &alive_workers);

        let Some(interval) = self.poll_interval.filter(|_| !self.is_dry_run) else { return Ok(()) };
        let mut stores_with_due_chunks = plan.stores.clone();
        for (planned, manifests) in stores_with_due_chunks.iter_mut().zip(due_counts) {
            planned.manifests = planned.manifests.min(manifests);
        }

        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let count = |wanted| states.iter().filter(|state| **state == wanted).count() as u64;
        self.fleet_store.write_planner_status(&PlannerStatus {
            version: 1,
            // A timestamp, unlike a counter, also differs between planners and across restarts.
            poll_id: host::unix_ms(self.clock.wall()),
            every_ms: millis(interval),
            silent_after_ms: millis(self.timeouts.silent),
            lost_after_ms: millis(self.timeouts.lost),
            plan: plan.number,
            is_frozen: round.is_frozen,
            workers: statuses.len() as u64,
            workers_silent: count(WorkerState::Silent),
            workers_lost: count(WorkerState::Lost),
            copies_missing: round.copies_missing,
            copies_overdue: plan.copies_short
                + copies_missing(&stores_with_due_chunks, shares, &alive_or_paused_workers),
            copies_sharing: self.copies_sharing,
            stalled: self.stalled.iter().cloned().collect(),
        })
    }

    /// Records each store's current manifest count, and returns the counts as of one `lost` timeout ago, or of the
    /// first round if that is later. The chunks of those manifests should have all their copies by now.
    fn due_manifest_counts(&mut self) -> Vec<u64> {
        let now = self.clock.monotonic();
        let counts = self.stores.iter().map(|chain| chain.next_sequence() - 1).collect();
        self.manifest_history.push_back((now, counts));
        while self
            .manifest_history
            .get(1)
            .is_some_and(|(round_time, _)| now.saturating_sub(*round_time) >= self.timeouts.lost)
        {
            self.manifest_history.pop_front();
        }
        self.manifest_history.front().map_or_default(|(_, counts)| counts.clone())
    }
}

impl LastPlan {
    /// Returns a worker's entry in the plan, and its share.
    fn find_worker(&self, name: &str) -> Option<(&PlannedWorker, &Arc<Share>)> {
        self.plan.workers.iter().zip(&self.shares).find(|(worker, _)| worker.name == name)
    }
}

/// Returns how many assigned copies are missing, according to the heartbeats in `present`. A copy that is being moved
/// is not missing while its old worker has it.
pub fn copies_missing(stores: &[PlannedStore], shares: &[Arc<Share>], present: &[&Heartbeat]) -> u64 {
    let mut missing = 0;
    for (store_index, planned) in stores.iter().enumerate() {
        // Sweep over the manifest numbers. Each step is a manifest number, and by how much the deficit (assigned
        // minus downloaded copies) changes there. A run of numbers adds its copies at its start, and removes them at
        // its end.
        let assigned = shares.iter().filter_map(|share| share.keeps.get(store_index)).zip(repeat(1_i64));
        let held = present.iter().filter_map(|heartbeat| heartbeat.holds.get(&planned.url)).zip(repeat(-1));
        let end = planned.manifests + 1;
        let mut steps = Vec::new();
        for (numbers, copies) in assigned.chain(held) {
            steps.extend(
                numbers.bounds().map(|bound| bound.min(end)).zip([copies, -copies].into_iter().cycle()),
            );
        }
        steps.sort_unstable();

        let mut deficit = 0_i64;
        for ((range_start, step), (range_end, _)) in steps.iter().zip(steps.iter().skip(1)) {
            deficit += step;
            missing += u64::try_from(deficit).unwrap_or(0) * (range_end - range_start);
        }
    }
    missing
}

#[cfg(test)]
mod tests;
