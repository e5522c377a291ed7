//! Runs the keeper of `loghold seal`, if its plan has `[upkeep]`.

use crate::plans::messages::upkeep_failed;
use crate::process::exit::Outcome;
use crate::process::runtime::start_thread;
use crate::terminal::notes::{LastProblem, Notes};
use quantity::show_duration;
use sealer::{Error, Keeper};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use streams::unless_crashed;

/// The pause after a failed step, and the longest one between two steps.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

const PAUSE_MAX: Duration = Duration::from_hours(1);

/// Does all that is due now. Files whose grace is not over stay for a later run.
pub(super) fn catch_up(mut keeper: Keeper, notes: &Notes) -> Result<(), Error> {
    while keeper.step()?.next_in == Some(Duration::ZERO) {}
    LastProblem::default().say(notes, lateness(&keeper));
    Ok(())
}

/// Starts a thread that runs until the result is dropped. A message tells it of a new chunk.
pub(super) fn start(mut keeper: Keeper, notes: Notes) -> Outcome<SyncSender<()>> {
    let (sender, sealed) = sync_channel(1);
    start_thread("upkeep", move || {
        let mut last = LastProblem::default();
        loop {
            let step = unless_crashed(|| keeper.step());
            last.say(&notes, step.as_ref().err().map(upkeep_failed).or_else(|| lateness(&keeper)));
            let pause = step.map_or(PAUSE_AFTER_FAILURE, |kept| kept.next_in.unwrap_or(PAUSE_MAX));
            if sealed.recv_timeout(pause.min(PAUSE_MAX)) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    })?;
    Ok(sender)
}

fn lateness(keeper: &Keeper) -> Option<String> {
    let late_by = show_duration(Duration::from_hours(keeper.expires_late_by()?.as_secs() / 3600));
    Some(format!(
        "old rows expire {late_by} late, because the clock has jumped ahead or nothing ran for long. If it is right, run \
         `loghold store accept-clock URL`"
    ))
}
