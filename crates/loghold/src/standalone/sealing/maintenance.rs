//! Runs the keeper (the compactor, which also enforces retention) for `loghold seal`, if the plan has an `[upkeep]`
//! section.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use api::plans::messages::maintenance_failed_message;
use cli::process::exit::CommandResult;
use cli::process::runtime::spawn_detached;
use cli::terminal::notes::{Notes, WarningDeduplicator};
use quantity::show_duration;
use sealer::{Error, Keeper};
use streams::catch_panic;

/// The delay before a failed maintenance step is retried.
const RETRY_DELAY: Duration = Duration::from_mins(1);

/// The longest interval between two maintenance steps.
const INTERVAL_MAX: Duration = Duration::from_hours(1);

/// Runs all maintenance that is due now. Replaced files that are still in their grace period are left for a later run.
pub(super) fn run_due_steps(mut keeper: Keeper, notes: &Notes) -> Result<(), Error> {
    while keeper.step()?.next_in == Some(Duration::ZERO) {}
    WarningDeduplicator::default().report(notes, retention_delay_warning(&keeper));
    Ok(())
}

/// Starts the maintenance thread, which runs until the returned sender is dropped. Sending on it wakes the thread after
/// a chunk was sealed.
pub(super) fn start(mut keeper: Keeper, notes: Notes) -> CommandResult<SyncSender<()>> {
    let (sender, sealed) = sync_channel(1);
    spawn_detached("upkeep", move || {
        let mut last_problem = WarningDeduplicator::default();
        loop {
            let step = catch_panic(|| keeper.step());
            last_problem.report(
                &notes,
                step.as_ref()
                    .err()
                    .map(maintenance_failed_message)
                    .or_else(|| retention_delay_warning(&keeper)),
            );
            let delay = step.map_or(RETRY_DELAY, |report| report.next_in.unwrap_or(INTERVAL_MAX));
            if sealed.recv_timeout(delay.min(INTERVAL_MAX)) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })?;
    Ok(sender)
}

/// Returns a warning if old rows expire late because the keeper (the compactor, which enforces retention) does not
/// trust a forward jump of the wall clock.
fn retention_delay_warning(keeper: &Keeper) -> Option<String> {
    let late_by = show_duration(Duration::from_hours(keeper.expires_late_by()?.as_secs() / 3600));
    Some(format!(
        "retention is delayed by {late_by}, because the clock jumped ahead or nothing ran for a long time. \
         If the clock is correct, run `loghold store accept-clock URL`"
    ))
}
