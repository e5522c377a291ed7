//! The report on a fleet: its latest placement plan, and the heartbeats of its workers.

use std::collections::BTreeMap;
use std::time::Duration;

use cli::process::exit::CommandResult;
use fleet::{
    FleetHealth, FleetStore, Heartbeat, Plan, PlannedWorker, Timeouts, WorkerState, WorkerStatus,
    copies_missing,
};
use host::Clock;
use quantity::milliseconds;
use schemars::JsonSchema;
use serde::Serialize;

/// A fleet's latest placement and the state of its workers. The fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub struct FleetReport {
    /// The number of the latest placement; 0 if there is none yet.
    pub plan: u64,
    /// Chunk copies that are missing because no worker has enough disk space.
    pub copies_short: u64,
    /// Copies of chunks that no reachable worker has. This includes `copies_short`.
    pub copies_missing: u64,
    /// Copies that share a rack with another copy of the same chunk, although other racks exist, as of the planner's
    /// last check.
    pub copies_sharing: u64,
    /// The planner that checked the fleet most recently; null if none has reported yet.
    pub planner: Option<PlannerReport>,
    pub workers: Vec<WorkerReport>,
}

/// A planner of the fleet. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub struct PlannerReport {
    pub last_look_ms: u64,
    /// Whether the planner has missed enough checks to be considered stopped.
    pub is_stopped: bool,
    /// Whether the placement is frozen because too many workers are silent.
    pub is_frozen: bool,
}

/// A worker of the fleet. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub struct WorkerReport {
    pub name: String,
    /// `here`, `silent`, `paused` for maintenance, `leaving`, `lost`, or `new` before its first placement.
    pub state: &'static str,
    /// The number of chunks assigned to the worker.
    pub chunks: u64,
    /// The number of assigned chunks that are missing.
    pub chunks_missing: u64,
    /// The number of the placement that the worker follows.
    pub plan: u64,
    pub(crate) capacity: u64,
    /// The time since the worker's last heartbeat, by the store's clock.
    pub last_sign_ms: u64,
    /// The total size of the worker's chunks.
    pub stored_bytes: u64,
    /// The remaining capacity of the worker's disks; null if the worker runs an older version.
    pub free_bytes: Option<u64>,
    /// The worker's condition codes. `stalled` means that none of its pending downloads make progress.
    pub conditions: Vec<String>,
    pub rack: Option<String>,
    pub address: Option<String>,
}

/// The state of a fleet as read from its store: the latest placement plan, and the heartbeats of workers and planners.
pub struct FleetSnapshot {
    pub fleet_store: FleetStore,
    pub plan: Plan,
    pub heartbeats: BTreeMap<String, WorkerStatus>,
    /// The fleet's health as a planner (the process that assigns chunks to workers) last reported it. `None` if no
    /// planner has reported yet.
    fleet_health: Option<FleetHealth>,
    /// The heartbeat age at which a worker counts as silent.
    silent_after: Duration,
}

impl std::fmt::Debug for FleetSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FleetSnapshot").field("silent_after", &self.silent_after).finish_non_exhaustive()
    }
}

pub fn read_snapshot(fleet_store: FleetStore) -> CommandResult<FleetSnapshot> {
    let now = Clock::system().wall();
    let statuses = fleet_store
        .worker_statuses(now)?
        .into_iter()
        .map(|status| (status.heartbeat.name.clone(), status))
        .collect();
    let plan = fleet_store.newer_plan(0)?.unwrap_or_else(|| Plan { version: 1, ..Plan::default() });
    let fleet_health = match fleet_store.planner_status()? {
        Some(planner_status) => Some(FleetHealth::new(planner_status, fleet_store.planner_status_age(now)?)),
        None => None,
    };
    let silent_after = fleet_health
        .as_ref()
        .map(|fleet_health| Duration::from_millis(fleet_health.planner_status.silent_after_ms));
    let silent_after = silent_after.unwrap_or(Timeouts::default().silent);
    Ok(FleetSnapshot { fleet_store, plan, heartbeats: statuses, fleet_health, silent_after })
}

impl FleetSnapshot {
    /// Returns the codes of a worker's health conditions: those in its heartbeat, plus `stalled` if the planner (the
    /// process that assigns chunks to workers) sees no download progress.
    pub fn conditions(&self, heartbeat: &Heartbeat) -> Vec<String> {
        let mut codes = heartbeat.conditions.clone();
        if let Some(fleet_health) = &self.fleet_health
            && fleet_health.planner_status.stalled.contains(&heartbeat.name)
        {
            codes.push("stalled".to_owned());
        }
        codes
    }

    pub fn is_silent(&self, status: &WorkerStatus) -> bool {
        status.age >= self.silent_after
    }

    /// Returns the name of a worker's state. The age of its heartbeat takes precedence over its state in the placement
    /// plan, which is stale if the planner has stopped.
    pub fn state(&self, status: &WorkerStatus, worker: Option<&PlannedWorker>) -> &'static str {
        match (worker.map(|worker| worker.state), self.is_silent(status)) {
            (Some(WorkerState::Leaving), _) => "leaving",
            (Some(WorkerState::Here | WorkerState::Silent), _)
                if worker.is_some_and(|worker| worker.is_paused) =>
            {
                "paused"
            }
            (Some(WorkerState::Lost), true) => "lost",
            (_, true) => "silent",
            (None, false) => "new",
            (Some(_), false) => "here",
        }
    }
}

/// Reads the state of a fleet from its store, and builds the report.
pub fn report(fleet_store: &FleetStore) -> CommandResult<FleetReport> {
    let snapshot = read_snapshot(fleet_store.clone())?;
    let plan = &snapshot.plan;

    let mut rows = Vec::new();
    let shares = snapshot.fleet_store.shares(plan)?;
    for status in snapshot.heartbeats.values() {
        let heartbeat = &status.heartbeat;
        let worker = plan.workers.iter().zip(&shares).find(|(worker, _)| worker.name == heartbeat.name);
        rows.push(WorkerReport {
            name: heartbeat.name.clone(),
            state: snapshot.state(status, worker.map(|(worker, _)| worker)),
            chunks: worker.map_or(0, |(_, share)| share.len()),
            chunks_missing: worker.map_or(0, |(_, share)| share.missing_at(heartbeat, &plan.stores)),
            plan: heartbeat.plan,
            capacity: heartbeat.capacity,
            last_sign_ms: milliseconds(status.age),
            stored_bytes: heartbeat.stored,
            free_bytes: heartbeat.free,
            conditions: snapshot.conditions(heartbeat),
            rack: heartbeat.rack.clone(),
            address: heartbeat.address.clone(),
        });
    }

    let present = snapshot
        .heartbeats
        .values()
        .filter(|status| !snapshot.is_silent(status))
        .map(|status| &status.heartbeat);
    let missing = copies_missing(&plan.stores, &shares, &present.collect::<Vec<_>>());

    Ok(FleetReport {
        plan: plan.number,
        copies_short: plan.copies_short,
        copies_missing: plan.copies_short + missing,
        copies_sharing: snapshot
            .fleet_health
            .as_ref()
            .map_or(0, |fleet_health| fleet_health.planner_status.copies_sharing),
        planner: snapshot.fleet_health.as_ref().map(|fleet_health| PlannerReport {
            last_look_ms: milliseconds(fleet_health.planner_idle_for),
            is_stopped: fleet_health.is_planner_stopped(),
            is_frozen: fleet_health.planner_status.is_frozen,
        }),
        workers: rows,
    })
}
