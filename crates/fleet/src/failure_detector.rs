//! Tells the planner, which assigns chunks to a fleet's workers, which workers have failed.
//!
//! `FailureDetector` decides from heartbeats which workers are *silent* (readers avoid them) or *lost* (their chunks
//! are reassigned). If too many are silent, placement is *frozen*: no chunk moves. `StallDetector` finds *stalled*
//! workers, which send heartbeats, but whose downloads make no progress.
//!
//! Clocks of different machines are never compared. A heartbeat's age counts from the moment when this planner first
//! saw it. Only the first heartbeat seen from a worker gets its initial age from the store's clock.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use crate::documents::{Heartbeat, WorkerState};
use crate::fleet_store::WorkerStatus;
use crate::ranges::Ranges;

/// The heartbeat timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// After this time without a heartbeat, a worker is silent: readers use other workers.
    pub silent: Duration,
    /// After this time without a heartbeat, a worker is lost: its chunks are reassigned. This should be long enough
    /// for a restart or an upgrade.
    pub lost: Duration,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts { silent: Duration::from_secs(90), lost: Duration::from_mins(10) }
    }
}

/// Placement is frozen if more than one worker, and more than a fifth of all workers, are silent. An outage of the
/// network or the store is then more likely than that many failures.
const FREEZE_DIVISOR: usize = 5;

/// Tracks the heartbeats of all workers across a planner's polls.
#[derive(Debug, Default)]
pub struct FailureDetector {
    observations: HashMap<String, Observation>,
    /// The last time at which placement was frozen.
    frozen_at: Option<Duration>,
}

/// The last heartbeat seen from one worker.
#[derive(Debug)]
struct Observation {
    /// The heartbeat's `home` (the id of the worker's local chunk store) and `sequence`, which together identify it.
    id: (String, u64),
    /// When the heartbeat was first seen.
    first_seen_at: Duration,
    /// The age of the heartbeat at `first_seen_at`.
    age: Duration,
    /// Whether the worker has shown that it runs: its heartbeat has changed since this planner first saw it, or it
    /// has joined since the last plan.
    is_known_alive: bool,
}

/// The failure detector's result for the whole fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// The state of each worker, in the order of the input.
    pub states: Vec<WorkerState>,
    /// Whether so many workers are silent that no worker is declared lost, and no chunk moves.
    pub is_frozen: bool,
}

impl FailureDetector {
    /// Decides the state of every worker. `leaving` and `paused` name the workers that an operator has drained or
    /// paused. `now` is the caller's monotonic time, and `previous_state` returns a worker's state in the last plan.
    pub fn evaluate(
        &mut self,
        statuses: &[WorkerStatus],
        leaving: &BTreeSet<String>,
        paused: &BTreeSet<String>,
        now: Duration,
        timeouts: Timeouts,
        previous_state: impl Fn(&str) -> Option<WorkerState>,
    ) -> Liveness {
        self.observations.retain(|name, _| statuses.iter().any(|status| status.heartbeat.name == *name));

        let silence = |WorkerStatus { heartbeat, age }: &WorkerStatus| {
            let id = (heartbeat.home.clone(), heartbeat.sequence);
            let previous = previous_state(&heartbeat.name);
            // No worker becomes lost when it is first seen, because the whole fleet may be starting.
            let age = (*age).min(timeouts.silent);
            let first_observation =
                Observation { id: id.clone(), first_seen_at: now, age, is_known_alive: previous.is_none() };
            let observation = self.observations.entry(heartbeat.name.clone()).or_insert(first_observation);
            if observation.id != id {
                *observation =
                    Observation { id, first_seen_at: now, age: Duration::ZERO, is_known_alive: true };
            }

            let silent_for = now.saturating_sub(observation.first_seen_at).saturating_add(observation.age);
            // A worker that was silent in the last plan stays silent until it sends a new heartbeat.
            let is_silent = silent_for >= timeouts.silent
                || (!observation.is_known_alive
                    && matches!(previous, Some(WorkerState::Silent | WorkerState::Lost)));
            match previous {
                Some(WorkerState::Lost) if is_silent => Silence::Lost,
                _ if silent_for >= timeouts.lost => Silence::Long,
                _ if is_silent => Silence::Short,
                _ => Silence::None,
            }
        };
        let silences: Vec<Silence> = statuses.iter().map(silence).collect();

        // Drained and paused workers are expected to go down, so they do not count towards a freeze.
        let is_exempt = |name: &String| leaving.contains(name) || paused.contains(name);
        let non_exempt =
            statuses.iter().zip(&silences).filter(|(status, _)| !is_exempt(&status.heartbeat.name));
        let counted_silences: Vec<&Silence> =
            non_exempt.map(|(_, silence)| silence).filter(|silence| **silence != Silence::Lost).collect();
        let silent_count = counted_silences.iter().filter(|silence| ***silence != Silence::None).count();
        let is_frozen = silent_count > 1 && silent_count * FREEZE_DIVISOR > counted_silences.len();
        if is_frozen {
            self.frozen_at = Some(now);
        }

        // After a store outage, the workers return one by one. The last ones get a grace period.
        let may_declare_lost = !is_frozen
            && self.frozen_at.is_none_or(|frozen_at| now.saturating_sub(frozen_at) >= timeouts.silent);
        let state = |(status, silence): (&WorkerStatus, &Silence)| match silence {
            Silence::Lost => WorkerState::Lost,
            Silence::Long if may_declare_lost && !paused.contains(&status.heartbeat.name) => {
                WorkerState::Lost
            }
            _ if leaving.contains(&status.heartbeat.name) => WorkerState::Leaving,
            Silence::Long | Silence::Short => WorkerState::Silent,
            Silence::None => WorkerState::Here,
        };
        Liveness { states: statuses.iter().zip(&silences).map(state).collect(), is_frozen }
    }
}

/// How long a worker has gone without a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Silence {
    /// Less than the `silent` timeout.
    None,
    /// Long enough to count as silent.
    Short,
    /// Long enough to be declared lost.
    Long,
    /// The worker was already lost in the last plan, and has not returned.
    Lost,
}

/// A stalled worker gets no new chunks for this multiple of the stall timeout. Then it is tried again.
const STALL_BACKOFF_FACTOR: u32 = 6;

/// Finds workers whose downloads make no progress. The planner checks this itself, because such a worker may be
/// unable to detect or report the cause.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    observations: HashMap<String, DownloadProgress>,
}

/// A worker's stored bytes and chunks at the last poll.
#[derive(Debug, Clone, Copy, Default)]
struct DownloadProgress {
    bytes: u64,
    chunks: u64,
    /// The last time at which the worker made progress, or had nothing to download.
    waiting_since: Duration,
    /// When the worker was declared stalled.
    stalled_at: Option<Duration>,
}

impl StallDetector {
    /// Records a heartbeat, and returns whether the worker is stalled: it had pending downloads for `timeout` without
    /// progress. A stall ends with the next progress, or after the backoff.
    pub(crate) fn is_stalled(
        &mut self,
        heartbeat: &Heartbeat,
        has_pending: bool,
        now: Duration,
        timeout: Duration,
    ) -> bool {
        let chunks = heartbeat.holds.values().map(Ranges::len).sum();
        let first_observation = DownloadProgress { waiting_since: now, ..DownloadProgress::default() };
        let progress = self.observations.entry(heartbeat.name.clone()).or_insert(first_observation);
        let has_progressed = heartbeat.stored > progress.bytes || chunks > progress.chunks;
        progress.bytes = heartbeat.stored;
        progress.chunks = chunks;

        let is_backoff_over = progress.stalled_at.is_some_and(|stalled_at| {
            now.saturating_sub(stalled_at) >= timeout.saturating_mul(STALL_BACKOFF_FACTOR)
        });
        if has_progressed || is_backoff_over || (!has_pending && progress.stalled_at.is_none()) {
            progress.waiting_since = now;
            progress.stalled_at = None;
        } else if now.saturating_sub(progress.waiting_since) >= timeout {
            progress.stalled_at.get_or_insert(now);
        }
        progress.stalled_at.is_some()
    }

    /// Forgets the workers for which `is_known` returns false.
    pub(crate) fn retain(&mut self, is_known: impl Fn(&str) -> bool) {
        self.observations.retain(|name, _| is_known(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(name: &str, sequence: u64) -> WorkerStatus {
        WorkerStatus {
            heartbeat: Heartbeat { name: name.to_owned(), sequence, ..Heartbeat::default() },
            age: Duration::ZERO,
        }
    }

    /// Returns the workers' states after some polls. Each poll has its time in seconds, and the workers' sequence
    /// numbers.
    fn states(rounds: &[(u64, &[u64])], previous_state: Option<WorkerState>) -> (Vec<WorkerState>, bool) {
        let mut detector = FailureDetector::default();
        let mut liveness = Liveness::default();
        for (seconds, statuses) in rounds {
            let statuses: Vec<WorkerStatus> = (b'a'..)
                .zip(*statuses)
                .map(|(name, number)| status(&char::from(name).to_string(), *number))
                .collect();
            let now = Duration::from_secs(*seconds);
            let none = BTreeSet::new();
            liveness =
                detector.evaluate(&statuses, &none, &none, now, Timeouts::default(), |_| previous_state);
        }
        (liveness.states, liveness.is_frozen)
    }

    #[test]
    fn silence_counts_from_the_last_new_heartbeat() {
        use WorkerState::{Here, Lost, Silent};
        let six = [1; 6];
        for (seconds, state) in [(89, Here), (90, Silent), (599, Silent), (600, Lost)] {
            let (states, is_frozen) = states(&[(0, &six), (seconds, &[1, 2, 2, 2, 2, 2])], Some(Here));
            assert_eq!((states[0], states[1], is_frozen), (state, Here, false), "after {seconds} s");
        }
    }

    #[test]
    fn many_that_are_silent_at_once_are_not_lost() {
        let (states, is_frozen) =
            states(&[(0, &[1, 1, 1, 1]), (9_999, &[1, 1, 2, 2])], Some(WorkerState::Here));
        assert_eq!((states[0], is_frozen), (WorkerState::Silent, true));
    }

    #[test]
    fn the_last_one_to_return_after_an_outage_gets_time_for_it() {
        for (seconds, state) in [(9_089, WorkerState::Silent), (9_090, WorkerState::Lost)] {
            let rounds: [(u64, &[u64]); 3] = [(0, &[1, 1, 1]), (9_000, &[1, 1, 1]), (seconds, &[1, 2, 2])];
            assert_eq!(
                states(&rounds, Some(WorkerState::Here)),
                (vec![state, WorkerState::Here, WorkerState::Here], false)
            );
        }
    }

    #[test]
    fn a_lost_worker_is_back_with_its_next_heartbeat_and_not_when_another_planner_begins() {
        assert_eq!(states(&[(0, &[7])], Some(WorkerState::Lost)).0, [WorkerState::Lost]);
        assert_eq!(states(&[(0, &[7]), (5, &[7])], Some(WorkerState::Lost)).0, [WorkerState::Lost]);
        assert_eq!(states(&[(0, &[7]), (5, &[8])], Some(WorkerState::Lost)).0, [WorkerState::Here]);
    }

    #[test]
    fn the_first_poll_finds_silent_workers_and_declares_none_lost() {
        let mut statuses: Vec<WorkerStatus> =
            ["a", "b", "c", "d", "e", "f"].map(|name| status(name, 1)).into();
        statuses[2].age = Duration::from_hours(1);
        let evaluate = |statuses: &[WorkerStatus]| {
            let now = Duration::from_secs(5);
            let none = BTreeSet::new();
            FailureDetector::default()
                .evaluate(statuses, &none, &none, now, Timeouts::default(), |_| Some(WorkerState::Here))
        };
        let liveness = evaluate(&statuses);
        assert_eq!(
            (liveness.states[2], liveness.states[0], liveness.is_frozen),
            (WorkerState::Silent, WorkerState::Here, false)
        );
        statuses[3].age = Duration::from_hours(1);
        assert!(evaluate(&statuses).is_frozen);
    }

    #[test]
    fn one_in_maintenance_is_not_lost_and_does_not_freeze_the_others() {
        let statuses: Vec<WorkerStatus> = ["a", "b", "c", "d"].map(|name| status(name, 1)).into();
        let paused = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        let mut detector = FailureDetector::default();
        let mut evaluate = |seconds, statuses: &[WorkerStatus]| {
            let now = Duration::from_secs(seconds);
            detector.evaluate(statuses, &BTreeSet::new(), &paused, now, Timeouts::default(), |_| {
                Some(WorkerState::Here)
            })
        };
        evaluate(0, &statuses);
        let later = [status("a", 1), status("b", 1), status("c", 2), status("d", 2)];
        let liveness = evaluate(9_999, &later);
        assert_eq!(
            (liveness.states[0], liveness.states[2], liveness.is_frozen),
            (WorkerState::Silent, WorkerState::Here, false)
        );
    }

    #[test]
    fn a_worker_to_which_nothing_comes_rests_and_is_tried_again() {
        let mut detector = StallDetector::default();
        let mut stalled = |minutes: u64, stored: u64, has_pending: bool| {
            let heartbeat = Heartbeat { name: "w".to_owned(), stored, ..Heartbeat::default() };
            detector.is_stalled(
                &heartbeat,
                has_pending,
                Duration::from_mins(minutes),
                Duration::from_mins(10),
            )
        };
        assert!(!stalled(0, 5, true) && !stalled(9, 5, true));
        assert!(!stalled(10, 6, true), "something came");
        assert!(!stalled(19, 6, true) && stalled(20, 6, true));
        assert!(stalled(70, 6, false), "others have its chunks, and it gets no new ones");
        assert!(!stalled(80, 6, false), "it is tried again");
        assert!(!stalled(100, 6, false) && !stalled(109, 6, true) && stalled(110, 6, true));
        assert!(!stalled(111, 7, true));
    }
}
