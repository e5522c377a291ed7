//! `FleetHealth`: what a worker or a status command knows about the whole fleet.
//!
//! A *planner*, the process that assigns chunks to workers, publishes a status after each poll of the heartbeats. It
//! counts the missing chunk copies, and the workers that are *silent* (their heartbeat is overdue) or *lost* (silent
//! for so long that their chunks were reassigned). `FleetHealth` adds whether any planner is still running.

use std::time::Duration;

use crate::documents::PlannerStatus;

/// After this many missed polls, the planner is assumed to have stopped or to have lost access to the store.
const MISSED_POLLS_MAX: u32 = 4;

/// The health of a fleet, as seen from one of its workers or from a status command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FleetHealth {
    /// The last published planner status. If the planner has stopped, [`FleetHealth::recount_workers`] keeps the
    /// worker counts current, but the copy counts become stale.
    pub planner_status: PlannerStatus,
    /// The time since a planner last polled.
    pub planner_idle_for: Duration,
    /// The monotonic time at which the current planner status was first seen.
    seen_at: Duration,
}

impl FleetHealth {
    /// Returns the fleet's health from a planner status and its age.
    pub fn new(planner_status: PlannerStatus, planner_idle_for: Duration) -> FleetHealth {
        FleetHealth { planner_status, planner_idle_for, seen_at: Duration::ZERO }
    }

    /// Returns the fleet's health after reading the planner status again. A changed `poll_id` shows that a planner
    /// has polled, so clocks of different machines are never compared.
    pub fn observe(
        previous: Option<FleetHealth>,
        planner_status: PlannerStatus,
        now: Duration,
    ) -> FleetHealth {
        let unchanged = previous.filter(|previous| previous.planner_status.poll_id == planner_status.poll_id);
        let seen_at = unchanged.as_ref().map_or(now, |unchanged| unchanged.seen_at);
        FleetHealth { planner_status, planner_idle_for: now.saturating_sub(seen_at), seen_at }
    }

    /// Returns whether the planner status is so old that no planner seems to be running.
    pub fn is_planner_stopped(&self) -> bool {
        let missed_polls_time =
            Duration::from_millis(self.planner_status.every_ms).saturating_mul(MISSED_POLLS_MAX);
        self.planner_idle_for
            > missed_polls_time.max(Duration::from_millis(self.planner_status.silent_after_ms))
    }

    /// Recomputes the worker counts from the ages of all heartbeats.
    pub fn recount_workers(&mut self, ages: &[Duration]) {
        let count_older =
            |millis| ages.iter().filter(|age| **age >= Duration::from_millis(millis)).count() as u64;
        let lost_count = count_older(self.planner_status.lost_after_ms);
        self.planner_status.workers = ages.len() as u64;
        self.planner_status.workers_silent = count_older(self.planner_status.silent_after_ms) - lost_count;
        self.planner_status.workers_lost = lost_count;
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
