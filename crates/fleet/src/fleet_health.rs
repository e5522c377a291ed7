//! `FleetHealth`: what a worker knows of its fleet: what a planner saw last, and whether a planner still looks.

use std::time::Duration;

use crate::documents::PlannerStatus;

/// After this many missed looks a planner has stopped, or cannot reach the store.
const MISSED_POLLS_MAX: u32 = 4;

/// The fleet, as a worker knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FleetHealth {
    /// What a planner saw last. If no planner looks any more, the numbers of workers are updated, but those
    /// of copies are not.
    pub planner_status: PlannerStatus,
    /// How long no planner has looked.
    pub planner_idle_for: Duration,
    /// When a new look of a planner was noticed, by a clock that never goes back.
    seen_at: Duration,
}

impl FleetHealth {
    /// Creates an outlook from a survey of this age.
    pub fn new(planner_status: PlannerStatus, planner_idle_for: Duration) -> FleetHealth {
        FleetHealth { planner_status, planner_idle_for, seen_at: Duration::ZERO }
    }

    /// Updates the outlook with the present survey. Clocks are not compared: a planner has looked if the
    /// survey changed.
    pub fn observe(
        previous: Option<FleetHealth>,
        planner_status: PlannerStatus,
        now: Duration,
    ) -> FleetHealth {
        let unchanged = previous.filter(|previous| previous.planner_status.poll_id == planner_status.poll_id);
        let seen_at = unchanged.as_ref().map_or(now, |unchanged| unchanged.seen_at);
        FleetHealth { planner_status, planner_idle_for: now.saturating_sub(seen_at), seen_at }
    }

    /// Returns true if no planner looks any more.
    pub fn is_planner_stopped(&self) -> bool {
        let missed = Duration::from_millis(self.planner_status.every_ms).saturating_mul(MISSED_POLLS_MAX);
        self.planner_idle_for > missed.max(Duration::from_millis(self.planner_status.silent_after_ms))
    }

    /// Counts the workers by the ages of their signs of life.
    pub fn recount_workers(&mut self, ages: &[Duration]) {
        let count_older =
            |millis| ages.iter().filter(|age| **age >= Duration::from_millis(millis)).count() as u64;
        let lost = count_older(self.planner_status.lost_after_ms);
        self.planner_status.workers = ages.len() as u64;
        self.planner_status.workers_silent = count_older(self.planner_status.silent_after_ms) - lost;
        self.planner_status.workers_lost = lost;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planner_that_no_longer_polls_has_stopped() {
        let planner_status = |poll_id| PlannerStatus {
            poll_id,
            every_ms: 30_000,
            silent_after_ms: 90_000,
            ..PlannerStatus::default()
        };
        let mut fleet_health = None;
        for (seconds, poll_id, is_planner_stopped) in
            [(0, 7, false), (120, 7, false), (121, 7, true), (150, 8, false), (200, 8, false), (300, 8, true)]
        {
            let seen =
                FleetHealth::observe(fleet_health, planner_status(poll_id), Duration::from_secs(seconds));
            assert_eq!(seen.is_planner_stopped(), is_planner_stopped, "after {seconds} s");
            fleet_health = Some(seen);
        }
    }
}
