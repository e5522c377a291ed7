//! Runs the keeper (the compactor, which also enforces retention) for `loghold seal`, if the plan has an `[upkeep]`
//! section.

use crate::plans::messages::upkeep_failed;
use crate::process::exit::Outcome;
use crate::process::runtime::start_thread;
use crate::terminal::notes::{LastProblem, Notes};
use quantity::show_duration;
use sealer::{Error, Keeper};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use streams::unless_crashed;

/// The delay before a failed maintenance step is retried.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

/// The longest interval between two maintenance steps.
const PAUSE_MAX: Duration = Duration::from_hours(1);

/// Runs all maintenance that is due now. Replaced files that are still in their grace period are left for a later run.
pub(super) fn catch_up(mut keeper: Keeper, notes: &Notes) -> Result<(), Error> {
    while keeper.step()?.next_in == Some(Duration::ZERO) {}
    LastProblem::default().say(notes, lateness(&keeper));
    Ok(())
}

/// Starts the maintenance thread, which runs until the returned sender is dropped. Sending on it wakes the thread after
/// a chunk was sealed.
pub(super) fn start(mut keeper: Keeper, notes: Notes) -> Outcome<SyncSender<()>> {
    let (sender, sealed) = sync_channel(1);
    start_thread("upkeep", move || {
        let mut last_problem = LastProblem::default();
        loop {
            let step = unless_crashed(|| keeper.step());
            last_problem.say(&notes, step.as_ref().err().map(upkeep_failed).or_else(|| lateness(&keeper)));
            let delay = step.map_or(PAUSE_AFTER_FAILURE, |report| report.next_in.unwrap_or(PAUSE_MAX));
            if sealed.recv_timeout(delay.min(PAUSE_MAX)) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })?;
    Ok(sender)
}

/// Returns a warning if retention is delayed because the keeper does not trust a forward jump of the clock.
fn lateness(keeper: &Keeper) -> Option<String> {
    let late_by = show_duration(Duration::from_hours(keeper.expires_late_by()?.as_secs() / 3600));
    Some(format!(
        "old rows expire {late_by} late, because the clock has jumped ahead or nothing ran for long. If it is right, run \
         `loghold store accept-clock URL`"
    ))
}
