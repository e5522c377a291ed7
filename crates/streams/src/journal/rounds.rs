//! Runs the journal's replication rounds, and the maintenance that they call for.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::Error;
use crate::journal::audit::{self, Reason};
use crate::journal::context::JournalContext;
use crate::journal::replicator::{DueMaintenance, Replicator, RoundReport};
use crate::panic_guard::catch_panic;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MaintenanceMode {
    /// An audit or a checkpoint runs in the same thread as the replication round that precedes it.
    Inline,
    /// It runs in its own thread, while rounds continue.
    Background,
}

/// Runs rounds until replication stops. Rounds that use the bucket are rate-limited by the configured interval.
pub(super) fn replication_loop(shared: &Arc<JournalContext>, replicator: &Mutex<Replicator>) {
    let interval = shared.settings.round_interval;
    let mut pause = Duration::ZERO;
    while shared.progress.wait_for_work(pause, interval) {
        let started_at = shared.clock.monotonic();
        let result =
            catch_panic(|| Ok::<_, Error>(run_round(shared, replicator, MaintenanceMode::Background)));
        let was_active = match result {
            Ok(was_active) => was_active,
            Err(panic) => {
                shared.progress.update(|state| state.round_error = Some(panic));
                true
            }
        };
        let elapsed = shared.clock.monotonic().saturating_sub(started_at);
        pause = if was_active { interval.saturating_sub(elapsed) } else { Duration::ZERO };
    }
}

/// Runs a round, and then an audit or a checkpoint if one is due. Returns false if the round had nothing to write.
pub(super) fn run_round(
    shared: &Arc<JournalContext>,
    replicator: &Mutex<Replicator>,
    mode: MaintenanceMode,
) -> bool {
    let report = locked(replicator).run_round();
    match report {
        RoundReport::Idle => false,
        RoundReport::Ended => true,
        RoundReport::MaintenanceDue(due) => {
            match mode {
                MaintenanceMode::Inline => run_maintenance(shared, *due),
                MaintenanceMode::Background => spawn_maintenance(shared, *due),
            }
            true
        }
    }
}

fn spawn_maintenance(shared: &Arc<JournalContext>, due: DueMaintenance) {
    let shared_for_thread = Arc::clone(shared);
    let spawned = std::thread::Builder::new()
        .name("checkpoint".to_owned())
        .spawn(move || run_maintenance(&shared_for_thread, due));
    if let Err(error) = spawned {
        shared.progress.update(|state| {
            state.is_checkpointing = false;
            state.checkpoint_error = Some(error.into());
        });
    }
}

/// Runs an audit or a checkpoint, and publishes the outcome to the callers that wait for it.
fn run_maintenance(shared: &JournalContext, DueMaintenance { snapshot, reason, round }: DueMaintenance) {
    let result = catch_panic(|| audit::run(shared, snapshot, reason));
    shared.progress.update(|state| {
        if result.is_ok() && reason == Reason::Purge {
            state.checkpointed = round;
        }
        state.is_checkpointing = false;
        state.checkpoint_error = result.err();
    });
}
