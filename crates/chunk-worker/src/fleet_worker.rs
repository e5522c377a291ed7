//! `FleetWorker`: the loop of one worker in a *fleet*, a group of machines that divide a store's chunks among them.
//!
//! A *planner* publishes numbered *plans* in the store, which assign each worker its *share* of the chunks. The
//! worker downloads its share into the data manager, evicts the other chunks, and reports its local chunks
//! in heartbeats. A chunk is *dead* once its store has replaced or dropped it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use chunk_store::Store;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::ChunkId;
use fleet::{FleetHealth, FleetStore, Heartbeat, Plan, PlannedWorker, Ranges, Share, WorkerState};
use host::Clock;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::manifest_cache::ManifestCache;
use crate::sealed_chunk::descriptor;

/// How many calls of [`FleetWorker::step`] run per heartbeat interval. Each step checks the local chunks, which needs
/// no request to the store, and reports new ones at once.
const STEPS_PER_HEARTBEAT: u32 = 3;

/// The maximum number of polls for a new plan per heartbeat interval.
const POLLS_PER_HEARTBEAT: u32 = 2;

/// A worker checks for a name conflict before its first heartbeat, and then once per this many heartbeats.
const HEARTBEATS_PER_NAME_CHECK: u64 = 4;

/// For how many heartbeat intervals a download is deferred, so that a peer can download the chunk first.
const DEFERRAL_HEARTBEATS: u32 = 4;

/// After this many consecutive failures, a chunk is reported as failing, so that the planner reassigns it.
const ATTEMPTS_MAX: u32 = 4;

/// The configuration of a [`FleetWorker`].
#[derive(Clone, Debug)]
pub struct WorkerConfig {
    /// The heartbeat fields that never change: `version`, `name`, `home`, `rack`, `address` and `capacity`. The name
    /// must be unique in the fleet. `home` identifies the local chunk store, and so reveals two workers with one
    /// name.
    pub heartbeat_template: Heartbeat,
    /// The time between two heartbeats, unless the worker's state changes sooner.
    pub heartbeat_interval: Duration,
    /// How long the worker keeps a chunk that has left its share, so that readers have time to learn of the move.
    pub drain_delay: Duration,
}

/// Opens a store by its URL.
type OpenStore = Box<dyn Fn(&str) -> Result<Store, chunk_store::Error> + Send>;

/// Keeps a data manager in sync with the plans of a fleet.
pub struct FleetWorker {
    manager: DataManagerImpl,
    fleet_store: FleetStore,
    config: WorkerConfig,
    open: OpenStore,
    /// The newest plan read. It may not include this worker yet.
    newest_plan: Option<Arc<Plan>>,
    /// The plan that the worker follows. Before the first plan, its number is 0.
    plan: Arc<Plan>,
    /// This worker's share in `plan`.
    share: Share,
    /// The chunks that a peer should download first, each with the time at which this worker began to wait.
    deferred: HashMap<ChunkKey, Duration>,
    /// The manifests that this worker needs, by store URL. Covers the plan's stores and the fleet's own store.
    stores: BTreeMap<String, ManifestCache>,
    /// Local chunks that were not found in any store.
    orphans: HashSet<ChunkId>,
    /// When the worker last polled for a new plan.
    plan_polled_at: Option<Duration>,
    /// When the worker last checked the stores for dead chunks.
    dead_chunks_checked_at: Option<Duration>,
    /// Whether the share has changed since the last heartbeat.
    has_new_share: bool,
    /// The local chunks that are to be deleted, each with its deadline.
    evictions: HashMap<ChunkId, Duration>,
    clock: Clock,
    /// The last heartbeat that this worker wrote.
    last_heartbeat: Option<TimedHeartbeat>,
    /// Another worker's heartbeat under this worker's name, as it was first seen.
    name_conflict: Option<TimedHeartbeat>,
    fleet_health: Option<FleetHealth>,
}

/// Identifies a chunk within a plan.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct ChunkKey {
    /// The position of the chunk's store in the plan.
    store_index: usize,
    /// The number of the chunk's manifest.
    number: u64,
}

/// A heartbeat, and the monotonic time at which this worker wrote or first saw it.
struct TimedHeartbeat {
    heartbeat: Heartbeat,
    seen_at: Duration,
}

/// A worker's progress in downloading its share. The JSON field names are a stable interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareProgress {
    /// The number of the plan that the worker follows, or 0 before the first plan.
    pub plan: u64,
    /// The number of chunks in the share.
    pub chunks: u64,
    /// The number of those chunks that are not downloaded yet.
    pub chunks_missing: u64,
}

impl std::fmt::Debug for FleetWorker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FleetWorker").field("config", &self.config).finish_non_exhaustive()
    }
}

impl FleetWorker {
    /// Creates a worker, without sending any request. `open` opens the stores of a plan by URL.
    pub fn new(
        manager: &DataManagerImpl,
        fleet_store: FleetStore,
        config: WorkerConfig,
        open: impl Fn(&str) -> Result<Store, chunk_store::Error> + Send + 'static,
    ) -> FleetWorker {
        FleetWorker {
            manager: manager.clone(),
            fleet_store,
            config,
            open: Box::new(open),
            newest_plan: None,
            plan: Arc::default(),
            share: Share::default(),
            deferred: HashMap::new(),
            stores: BTreeMap::new(),
            orphans: HashSet::new(),
            plan_polled_at: None,
            dead_chunks_checked_at: None,
            has_new_share: false,
            evictions: HashMap::new(),
            clock: Clock::system(),
            last_heartbeat: None,
            name_conflict: None,
            fleet_health: None,
        }
    }

    /// Replaces the worker's clock, for simulations.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn with_clock(self, clock: Clock) -> FleetWorker {
        FleetWorker { clock, ..self }
    }

    /// Returns how long the caller should wait between two calls of [`FleetWorker::step`].
    pub fn step_interval(&self) -> Duration {
        self.config.heartbeat_interval / STEPS_PER_HEARTBEAT
    }

    /// Returns the fleet's health, or `None` if no planner status has been read.
    pub fn fleet_health(&self) -> Option<&FleetHealth> {
        self.fleet_health.as_ref()
    }

    /// Returns the newest plan that the worker has read.
    pub fn newest_plan(&self) -> Option<&Arc<Plan>> {
        self.newest_plan.as_ref()
    }

    /// Runs one iteration: applies a new plan if there is one, evicts and requests chunks, and writes a heartbeat if
    /// one is due. `conditions` has the codes of this worker's health conditions, for the heartbeat.
    ///
    /// Blocks the thread. After an error, the worker stays usable, and the next call retries.
    ///
    /// # Errors
    /// Those of the store and of the data manager, and [`Error::NameTaken`] if another worker writes heartbeats under
    /// the same name.
    pub fn step(&mut self, conditions: Vec<String>) -> Result<ShareProgress, Error> {
        if self.is_poll_due() {
            let now = self.clock.monotonic();
            self.poll_plan()?;
            self.plan_polled_at = Some(now);
        }

        // An error of this check is returned last, so that it does not stop the downloads and the heartbeat.
        let dead_check = self.expire_dead_chunks();
        // A replaced chunk is evicted before its successor is requested, so that no reader gets a block twice.
        self.evict_due_chunks();
        let (progress, failing) = self.request_downloads()?;
        self.heartbeat_if_due(conditions, failing)?;
        dead_check.map(|()| progress)
    }

    /// Returns the URL of a store that has lost manifests which this worker has read, as after its stream's removal.
    pub fn lost_store(&self) -> Option<&str> {
        self.stores.values().find(|store| store.is_store_lost).map(ManifestCache::url)
    }

    /// Marks the chunks that their store has replaced or dropped for immediate eviction, once per heartbeat interval.
    /// The worker checks this itself, so that erased rows disappear even if no planner is running.
    fn expire_dead_chunks(&mut self) -> Result<(), Error> {
        let now = self.clock.monotonic();
        if self
            .dead_chunks_checked_at
            .is_none_or(|checked_at| now.saturating_sub(checked_at) >= self.config.heartbeat_interval)
        {
            self.dead_chunks_checked_at = Some(now);
            for store in self.stores.values_mut() {
                self.evictions.extend(store.take_dead()?.into_iter().map(|id| (id, now)));
            }
        }
        Ok(())
    }

    /// Returns whether it is time to poll for a new plan. A worker without a plan polls in every step.
    fn is_poll_due(&self) -> bool {
        let time_since_poll =
            self.plan_polled_at.map(|polled_at| self.clock.monotonic().saturating_sub(polled_at));
        self.plan.number == 0
            || time_since_poll.is_none_or(|time_since_poll| {
                time_since_poll >= self.config.heartbeat_interval / POLLS_PER_HEARTBEAT
            })
    }

    /// Polls for a new plan, and switches to it.
    fn poll_plan(&mut self) -> Result<(), Error> {
        if self.plan_polled_at.is_none() {
            // Most fleets distribute the chunks of the store that they coordinate through. Identify the local chunks
            // of that store now, so that the first heartbeat already reports them.
            let url = self.fleet_store.url().to_owned();
            self.open_store(&url)?;
            self.identify_local_chunks()?;
        }

        self.read_newest_plan()?;
        let is_new = |plan: &Arc<Plan>| plan.number > self.plan.number;
        let Some(plan) = self.newest_plan.clone().filter(is_new) else { return Ok(()) };
        // A plan that omits this worker or marks it as lost predates its return. The worker keeps its chunks, and
        // waits for a later plan.
        let Some(entry) = self.own_entry(&plan).filter(|entry| entry.state != WorkerState::Lost) else {
            return Ok(());
        };

        let urls = |plan: &Plan| plan.stores.iter().map(|store| store.url.clone()).collect::<Vec<_>>();
        let is_share_unchanged =
            self.own_entry(&self.plan).is_some_and(|current_entry| current_entry.share == entry.share)
                && urls(&self.plan) == urls(&plan);
        let share =
            if is_share_unchanged { self.share.clone() } else { self.fleet_store.share(&plan, entry)? };
        for (store_index, planned_store) in plan.stores.iter().enumerate() {
            self.open_store(&planned_store.url)?;
            let lists = [share.keeps.get(store_index), share.hands_over.get(store_index)];
            let numbers = lists.into_iter().flatten().flat_map(Ranges::iter).filter(|number| *number > 0);
            if let Some(store) = self.stores.get_mut(&planned_store.url) {
                store.load(numbers)?;
            }
        }
        self.identify_local_chunks()?;

        let now = self.clock.monotonic();
        let deferred = share.deferred.iter().enumerate();
        let deferred = deferred
            .flat_map(|(store_index, list)| list.iter().map(move |number| ChunkKey { store_index, number }));
        self.deferred = deferred.map(|key| (key, self.deferred.get(&key).copied().unwrap_or(now))).collect();
        self.has_new_share |= !is_share_unchanged;
        self.plan = plan;
        self.share = share;
        self.schedule_evictions();
        Ok(())
    }

    /// Reads the plans that follow `newest_plan`, until the store has no further one. Stops at the plan number in the
    /// planner's published status, if there is one, which saves a request.
    fn read_newest_plan(&mut self) -> Result<(), Error> {
        loop {
            let last_read_number = self.newest_plan.as_ref().map_or(0, |plan| plan.number);
            let Some(plan) = self.fleet_store.next_plan(last_read_number)? else { return Ok(()) };
            let is_newest = self
                .fleet_health
                .as_ref()
                .is_some_and(|fleet_health| fleet_health.planner_status.plan <= plan.number);
            self.newest_plan = Some(Arc::new(plan));
            if is_newest {
                return Ok(());
            }
        }
    }

    /// Returns this worker's entry in a plan.
    fn own_entry<'p>(&self, plan: &'p Plan) -> Option<&'p PlannedWorker> {
        plan.workers.iter().find(|entry| entry.name == self.config.heartbeat_template.name)
    }

    /// Creates the manifest cache of a store, unless it exists.
    fn open_store(&mut self, url: &str) -> Result<(), Error> {
        if !self.stores.contains_key(url) {
            self.stores.insert(url.to_owned(), ManifestCache::new((self.open)(url)?));
            // The new store may have the orphans' manifests, so they have to be searched for again.
            self.orphans.clear();
        }
        Ok(())
    }

    /// Searches the stores for the manifests of local chunks that are not in any manifest cache, and records the rest
    /// as orphans. Sends no request if all such chunks are already known to be orphans.
    fn identify_local_chunks(&mut self) -> Result<(), Error> {
        let mut orphans: HashSet<ChunkId> =
            self.manager.statuses().into_iter().map(|status| status.id).collect();
        self.remove_cached_chunks(&mut orphans);
        if !orphans.is_subset(&self.orphans) {
            self.stores.values_mut().try_for_each(|store| store.find(&orphans))?;
            self.remove_cached_chunks(&mut orphans);
        }
        self.orphans = orphans;
        Ok(())
    }

    /// Removes the chunks whose manifests are cached from `chunk_ids`.
    fn remove_cached_chunks(&self, chunk_ids: &mut HashSet<ChunkId>) {
        for (_, id) in self.stores.values().flat_map(ManifestCache::iter) {
            chunk_ids.remove(&id);
        }
    }

    /// Requests the share's missing chunks from the data manager. Returns the progress, and the manifest numbers of
    /// the chunks that fail repeatedly, by store URL.
    fn request_downloads(&self) -> Result<(ShareProgress, BTreeMap<String, Ranges>), Error> {
        let mut failing: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        let mut progress = ShareProgress { plan: self.plan.number, ..Default::default() };
        for (key, store) in self.assigned_chunks() {
            let Some((id, manifest)) = store.get(key.number) else { continue };
            let id = *id;
            progress.chunks += 1;
            if self.manager.get_chunk(id).is_none() {
                progress.chunks_missing += 1;
                let status = self.manager.status(id);
                if status.as_ref().is_some_and(|status| status.attempts >= ATTEMPTS_MAX) {
                    failing.entry(store.url().to_owned()).or_default().push(key.number);
                }
                // A chunk that awaits its deletion is not wanted. Requesting it cancels the deletion.
                if status.is_none_or(|status| !status.is_wanted) && !self.is_deferred(key) {
                    self.manager.download_chunk(descriptor(store.url(), manifest)?)?;
                }
            }
        }
        Ok((
            progress,
            failing.into_iter().map(|(url, numbers)| (url, numbers.into_iter().collect())).collect(),
        ))
    }

    /// Returns whether a download should still wait for a peer to get the chunk first.
    fn is_deferred(&self, key: ChunkKey) -> bool {
        let wait = self.config.heartbeat_interval.saturating_mul(DEFERRAL_HEARTBEATS);
        let deferred_at = self.deferred.get(&key);
        deferred_at.is_some_and(|deferred_at| self.clock.monotonic().saturating_sub(*deferred_at) < wait)
    }

    /// Returns the chunks in the share, including those that the worker keeps only until other workers have them.
    fn assigned_chunks(&self) -> impl Iterator<Item = (ChunkKey, &ManifestCache)> {
        let lists = self.share.keeps.iter().zip(&self.share.hands_over);
        self.plan.stores.iter().zip(lists).enumerate().flat_map(
            |(store_index, (planned_store, (keeps, hands_over)))| {
                let numbers = keeps.iter().chain(hands_over.iter()).filter(|number| *number > 0);
                let store = self.stores.get(&planned_store.url);
                numbers.filter_map(move |number| Some((ChunkKey { store_index, number }, store?)))
            },
        )
    }

    /// Schedules the eviction of local chunks outside the share, and drops the cached manifests of chunks that are
    /// neither assigned nor local.
    fn schedule_evictions(&mut self) {
        let wanted: HashSet<ChunkId> = self
            .assigned_chunks()
            .filter_map(|(key, store)| store.get(key.number).map(|(id, _)| *id))
            .collect();
        let now = self.clock.monotonic();
        let replaced: HashSet<ChunkId> =
            self.stores.values().flat_map(|store| store.replaced_by_any(&wanted)).collect();

        let evict_at = now.saturating_add(self.config.drain_delay);
        let mut evictions = HashMap::new();
        for store in self.stores.values_mut() {
            store.retain(|id| {
                let is_local = || self.manager.status(id).is_some();
                let is_wanted = wanted.contains(&id);
                let is_evicted = !is_wanted && is_local();
                if is_evicted {
                    evictions.insert(id, self.evictions.get(&id).copied().unwrap_or(evict_at));
                }
                is_wanted || is_evicted
            });
        }

        // Dead chunks are evicted without the drain delay. An orphan is dead if its dataset belongs to a store whose
        // whole manifest chain is cached, because such a store may forget the manifests of dead chunks.
        let tracked_datasets: Vec<_> =
            self.stores.values().filter_map(ManifestCache::tracked_dataset).collect();
        let is_dead = |id: &&ChunkId| {
            self.manager.status(**id).is_some_and(|status| tracked_datasets.contains(&status.dataset_id))
        };
        evictions.extend(self.orphans.iter().filter(is_dead).chain(&replaced).map(|id| (*id, now)));
        self.evictions = evictions;
    }

    fn evict_due_chunks(&mut self) {
        let now = self.clock.monotonic();
        self.evictions.retain(|id, evict_at| {
            let is_kept = *evict_at > now;
            if !is_kept {
                self.manager.delete_chunk(*id);
            }
            is_kept
        });
    }

    /// Writes a heartbeat if the interval has passed, or the worker's state has changed since the last one.
    fn heartbeat_if_due(
        &mut self,
        conditions: Vec<String>,
        failing: BTreeMap<String, Ranges>,
    ) -> Result<(), Error> {
        let now = self.clock.monotonic();
        let holds = self.local_chunks();
        let halted_by = self.halted_by().map(str::to_owned);
        if let Some(TimedHeartbeat { heartbeat: last, seen_at }) = &self.last_heartbeat {
            let is_state_unchanged = last.holds == holds
                && !self.has_new_share
                && last.conditions == conditions
                && last.halted_by == halted_by
                && last.failing == failing;
            if now.saturating_sub(*seen_at) < self.config.heartbeat_interval && is_state_unchanged {
                return Ok(());
            }
        }

        let last_sequence = self.last_heartbeat.as_ref().map(|last| last.heartbeat.sequence);
        let is_name_check_due =
            last_sequence.is_none_or(|last| last.is_multiple_of(HEARTBEATS_PER_NAME_CHECK));
        if is_name_check_due && !self.owns_name(now)? {
            return Ok(());
        }

        let since_epoch = host::unix_time(self.clock.wall());
        let unix_millis = u64::try_from(since_epoch.as_millis()).unwrap_or_default();
        let heartbeat = Heartbeat {
            // The sequence starts at the current time, so that a restart does not repeat the last number.
            sequence: last_sequence.map_or(unix_millis, |last| last + 1),
            unix_time: since_epoch.as_secs(),
            plan: self.plan.number,
            holds,
            stored: self.manager.data_dirs().iter().map(|dir| dir.ready_bytes + dir.staged_bytes).sum(),
            free: Some(self.free_bytes()),
            conditions,
            halted_by,
            failing,
            ..self.config.heartbeat_template.clone()
        };

        self.fleet_store.write_heartbeat(&heartbeat)?;
        self.last_heartbeat = Some(TimedHeartbeat { heartbeat, seen_at: now });
        self.has_new_share = false;
        self.refresh_fleet_health(now)
    }

    /// Returns the code of the condition that stops all downloads, if every data directory is paused.
    fn halted_by(&self) -> Option<&'static str> {
        let dirs = self.manager.data_dirs();
        let is_halted = !dirs.is_empty() && dirs.iter().all(|dir| dir.paused.is_some());
        let has_failed = dirs.iter().any(|dir| dir.until_restart);
        is_halted.then_some(if has_failed { "disk_failed" } else { "disk_full" })
    }

    /// Returns the disk space that is still available for chunks.
    fn free_bytes(&self) -> u64 {
        let dirs = self.manager.data_dirs().into_iter().filter(|dir| dir.paused.is_none());
        dirs.fold(0, |sum, dir| sum.saturating_add(dir.free_bytes.saturating_sub(dir.kept_free_bytes)))
    }

    /// Reads the planner status. If no planner is running, recounts the workers from the ages of their heartbeats.
    fn refresh_fleet_health(&mut self, now: Duration) -> Result<(), Error> {
        let planner_status = self.fleet_store.planner_status()?;
        self.fleet_health = planner_status
            .map(|planner_status| FleetHealth::observe(self.fleet_health.take(), planner_status, now));
        if let Some(fleet_health) =
            self.fleet_health.as_mut().filter(|fleet_health| fleet_health.is_planner_stopped())
        {
            fleet_health.recount_workers(&self.fleet_store.heartbeat_ages(self.clock.wall())?);
        }
        Ok(())
    }

    /// Returns whether this worker may write heartbeats under its name.
    ///
    /// If a starting worker finds a heartbeat from another `home`, it waits for 1.5 heartbeat intervals. If that
    /// heartbeat stays unchanged, its writer is gone, and the name is free. If it changes, or appears after this
    /// worker's first heartbeat, the result is [`Error::NameTaken`].
    fn owns_name(&mut self, now: Duration) -> Result<bool, Error> {
        let name = &self.config.heartbeat_template.name;
        let Some(foreign_heartbeat) = self
            .fleet_store
            .heartbeat_of(name)?
            .filter(|heartbeat| heartbeat.home != self.config.heartbeat_template.home)
        else {
            return Ok(true);
        };
        match &self.name_conflict {
            _ if self.last_heartbeat.is_some() => Err(Error::NameTaken(name.clone())),
            Some(first_sighting) if first_sighting.heartbeat.sequence != foreign_heartbeat.sequence => {
                Err(Error::NameTaken(name.clone()))
            }
            Some(first_sighting) => {
                Ok(now.saturating_sub(first_sighting.seen_at) > self.config.heartbeat_interval * 3 / 2)
            }
            None => {
                self.name_conflict = Some(TimedHeartbeat { heartbeat: foreign_heartbeat, seen_at: now });
                Ok(false)
            }
        }
    }

    /// Returns the manifest numbers of the local chunks, by store URL.
    fn local_chunks(&self) -> BTreeMap<String, Ranges> {
        let local_numbers = |store: &ManifestCache| {
            store
                .iter()
                .filter(|(_, id)| self.manager.get_chunk(*id).is_some())
                .map(|(number, _)| number)
                .collect()
        };
        self.stores.iter().map(|(url, store)| (url.clone(), local_numbers(store))).collect()
    }
}

#[cfg(test)]
mod tests;
