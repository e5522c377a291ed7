//! The report on a fleet: its latest placement plan, and the heartbeats of its workers.

use std::collections::BTreeMap;
use std::time::Duration;

use cli::process::exit::CommandResult;
use fleet::{Beat, Board, Outlook, Patience, Plan, Seat, Sign, State, copies_missing};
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
    pub board: Board,
    pub plan: Plan,
    pub heartbeats: BTreeMap<String, Sign>,
    /// The fleet's health as a planner (the process that assigns chunks to workers) last reported it. `None` if no
    /// planner has reported yet.
    outlook: Option<Outlook>,
    /// The heartbeat age at which a worker counts as silent.
    silent_after: Duration,
}

pub fn read_snapshot(board: Board) -> CommandResult<FleetSnapshot> {
    let now = Clock::system().wall();
    let signs = board.signs(now)?.into_iter().map(|sign| (sign.beat.name.clone(), sign)).collect();
    let plan = board.newer_plan(0)?.unwrap_or_else(|| Plan { version: 1, ..Plan::default() });
    let outlook = match board.survey()? {
        Some(survey) => Some(Outlook::of(survey, board.survey_age(now)?)),
        None => None,
    };
    let silent_after = outlook.as_ref().map(|outlook| Duration::from_millis(outlook.survey.silent_after_ms));
    let silent_after = silent_after.unwrap_or(Patience::default().silent);
    Ok(FleetSnapshot { board, plan, heartbeats: signs, outlook, silent_after })
}

impl FleetSnapshot {
    /// Returns the codes of a worker's health conditions: those in its heartbeat, plus `stalled` if the planner (the
    /// process that assigns chunks to workers) sees no download progress.
    pub fn conditions(&self, heartbeat: &Beat) -> Vec<String> {
        let mut codes = heartbeat.conditions.clone();
        if let Some(outlook) = &self.outlook
            && outlook.survey.stalled.contains(&heartbeat.name)
        {
            codes.push("stalled".to_owned());
        }
        codes
    }

    pub fn is_silent(&self, sign: &Sign) -> bool {
        sign.age >= self.silent_after
    }

    /// Returns the name of a worker's state. The age of its heartbeat takes precedence over its state in the placement
    /// plan, which is stale if the planner has stopped.
    pub fn state(&self, sign: &Sign, seat: Option<&Seat>) -> &'static str {
        match (seat.map(|seat| seat.state), self.is_silent(sign)) {
            (Some(State::Leaving), _) => "leaving",
            (Some(State::Here | State::Silent), _) if seat.is_some_and(|seat| seat.is_paused) => "paused",
            (Some(State::Lost), true) => "lost",
            (_, true) => "silent",
            (None, false) => "new",
            (Some(_), false) => "here",
        }
    }
}

/// Reads the state of a fleet from its store, and builds the report.
pub fn report(board: &Board) -> CommandResult<FleetReport> {
    let snapshot = read_snapshot(board.clone())?;
    let plan = &snapshot.plan;
    let mut rows = Vec::new();
    let shares = snapshot.board.shares(plan)?;
    for sign in snapshot.heartbeats.values() {
        let heartbeat = &sign.beat;
        let seat = plan.workers.iter().zip(&shares).find(|(seat, _)| seat.name == heartbeat.name);
        rows.push(WorkerReport {
            name: heartbeat.name.clone(),
            state: snapshot.state(sign, seat.map(|(seat, _)| seat)),
            chunks: seat.map_or(0, |(_, share)| share.len()),
            chunks_missing: seat.map_or(0, |(_, share)| share.missing_at(heartbeat, &plan.stores)),
            plan: heartbeat.plan,
            capacity: heartbeat.capacity,
            last_sign_ms: milliseconds(sign.age),
            stored_bytes: heartbeat.stored,
            free_bytes: heartbeat.free,
            conditions: snapshot.conditions(heartbeat),
            rack: heartbeat.rack.clone(),
            address: heartbeat.address.clone(),
        });
    }
    let present =
        snapshot.heartbeats.values().filter(|sign| !snapshot.is_silent(sign)).map(|sign| &sign.beat);
    let missing = copies_missing(&plan.stores, &shares, &present.collect::<Vec<_>>());
    Ok(FleetReport {
        plan: plan.number,
        copies_short: plan.short,
        copies_missing: plan.short + missing,
        copies_sharing: snapshot.outlook.as_ref().map_or(0, |outlook| outlook.survey.copies_sharing),
        planner: snapshot.outlook.as_ref().map(|outlook| PlannerReport {
            last_look_ms: milliseconds(outlook.quiet_for),
            is_stopped: outlook.is_stopped(),
            is_frozen: outlook.survey.is_frozen,
        }),
        workers: rows,
    })
}
