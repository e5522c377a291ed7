//! The fleet state as last seen by this process's worker, for the status and the metrics.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fleet::{FleetHealth, Plan};
use host::locked;
use quantity::show_duration;

use crate::health::condition::HealthCondition;

/// The codes of fleet-wide conditions. Every worker reports them, but they are not specific to any worker.
pub(crate) const FLEET_WIDE_CODES: [&str; 4] =
    ["planner_stopped", "planner_frozen", "workers_lost", "copies_missing"];

/// The fleet state that this process's worker read in the last iteration of its loop.
#[derive(Debug, Default)]
pub(crate) struct FleetObservation {
    /// The summary of the fleet's state that a planner last published, and its age.
    pub(crate) fleet_health: Option<FleetHealth>,
    pub(crate) newest_plan: Option<Arc<Plan>>,
    /// The store that this worker follows, if it has lost the manifests of the worker's chunks.
    pub(crate) lost_store: Option<String>,
}

/// The worker's latest [`FleetObservation`], which is empty unless a worker is running. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct FleetView(Arc<Mutex<FleetObservation>>);

/// A guard that clears the fleet state shown in the status and the metrics when this process's worker exits.
pub(crate) struct FleetViewGuard(pub(crate) FleetView);

impl FleetView {
    pub(crate) fn publish(&self, observation: FleetObservation) {
        *locked(&self.0) = observation;
    }

    /// Returns the fleet's health as the worker last saw it, if a worker is running and has seen any.
    pub fn fleet_health(&self) -> Option<FleetHealth> {
        locked(&self.0).fleet_health.clone()
    }

    pub(crate) fn lost_store_condition(&self) -> Option<HealthCondition> {
        let message = format!(
            "the store {} has lost the manifests of this worker's chunks",
            locked(&self.0).lost_store.as_ref()?
        );
        let advice = "If the stream was removed, stop this worker and delete its data directory. Otherwise, \
            restore the store.";
        Some(HealthCondition::new("fleet_store_gone", message, advice))
    }

    /// Returns the newest placement (which worker holds which chunks) that this process's worker has read.
    pub fn newest_plan(&self) -> Option<Arc<Plan>> {
        locked(&self.0).newest_plan.clone()
    }
}

impl Drop for FleetViewGuard {
    fn drop(&mut self) {
        self.0.publish(FleetObservation::default());
    }
}

pub(crate) fn fleet_conditions(fleet_health: &FleetHealth) -> Vec<HealthCondition> {
    let mut conditions = Vec::new();
    let mut add = |code, message, advice| conditions.push(HealthCondition::new(code, message, advice));
    let planner_status = &fleet_health.planner_status;
    if fleet_health.is_planner_stopped() {
        // Truncate the planner's idle time to whole seconds, so that the health message changes less often.
        let quiet = show_duration(Duration::from_secs(fleet_health.planner_idle_for.as_secs()));
        let message = format!("no planner has checked the fleet for {quiet}");
        add(
            "planner_stopped",
            message,
            "Start `loghold fleet run` on any machine. Until then, no worker gets new chunks.",
        );
    } else if planner_status.is_frozen {
        let message =
            format!("the placement is frozen, because {} workers are silent", planner_status.workers_silent);
        let advice = "Restart the workers. Remove those that will not return with `loghold fleet drain`.";
        add("planner_frozen", message, advice);
    }
    if planner_status.workers_lost > 0 {
        let message = format!("lost workers in the fleet: {}", planner_status.workers_lost);
        add("workers_lost", message, "Restart the workers, or remove them with `loghold fleet drain`.");
    }
    if planner_status.copies_overdue > 0 {
        let message = format!("missing chunk copies in the fleet: {}", planner_status.copies_overdue);
        add("copies_missing", message, "`loghold fleet status` shows which workers lack them, and why.");
    }
    conditions
}

#[cfg(test)]
mod tests {
    use fleet::PlannerStatus;

    use super::*;

    #[test]
    fn each_fleet_condition_has_its_code() {
        let codes = |fleet_health: &FleetHealth| {
            fleet_conditions(fleet_health).into_iter().map(|condition| condition.code).collect::<Vec<_>>()
        };
        let planner_status = PlannerStatus { poll_id: 1, silent_after_ms: 9, ..PlannerStatus::default() };
        let mut fleet_health = FleetHealth::new(planner_status, Duration::ZERO);
        assert!(codes(&fleet_health).is_empty());
        fleet_health.planner_status.is_frozen = true;
        fleet_health.planner_status.workers_lost = 1;
        fleet_health.planner_status.copies_overdue = 2;
        assert_eq!(codes(&fleet_health), FLEET_WIDE_CODES[1..]);
        fleet_health.planner_idle_for = Duration::from_millis(10);
        assert_eq!(codes(&fleet_health), [FLEET_WIDE_CODES[0], FLEET_WIDE_CODES[2], FLEET_WIDE_CODES[3]]);
    }
}
