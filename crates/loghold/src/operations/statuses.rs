//! What several operations need to know about the chunks of a hold.

use crate::args::StateName;
use crate::operations::operation::Work;
use crate::reports::chunk::{is_here, state_word};
use crate::terminal::notes::Notes;
use clap::ValueEnum;
use data_manager::Hold;
use data_manager::status::ChunkStatus;
use quantity::counted;
use std::time::Duration;

/// How long a command waits until the hold has looked through its directories.
pub(crate) const LOOK_TIME_MAX: Duration = Duration::from_secs(30);

/// This many chunks can be checked within a second. A command that lists more shows what the last look found.
pub(crate) const LOOKED_AT_MAX: usize = 10_000;

/// Waits until the hold has looked through its directories, because files may have been added or removed by
/// hand since the last run. If `serve` has the hold, that look may be old, so the chunks are checked again.
pub(crate) fn look_through(work: &Work) {
    look_through_for(work, LOOK_TIME_MAX);
}

/// Like [`look_through`], with another limit to the wait.
pub(crate) fn look_through_for(Work { hold, notes, wishes, .. }: &Work, time_max: Duration) {
    let is_through = hold.wait_looked(time_max);
    let chunks = if wishes.is_some() { hold.list_chunks() } else { Vec::new() };
    if chunks.len() <= LOOKED_AT_MAX {
        // A closed hold has nothing to check.
        drop(service::look(hold, chunks));
    }
    if !is_through {
        notes.say("the data directory is large, and not looked through yet: what was put there by hand may be missing here");
    }
}

/// Returns every chunk of which anything is here or wanted, also the parts that a stopped download has left.
pub(crate) fn all_statuses(hold: &Hold) -> Vec<ChunkStatus> {
    let mut statuses = hold.statuses();
    statuses.extend(hold.partial_chunks());
    statuses
}

pub(crate) fn is_in_states(status: &ChunkStatus, names: &[StateName]) -> bool {
    let word = state_word(status.state);
    names.iter().filter_map(ValueEnum::to_possible_value).any(|name| name.get_name() == word)
}

/// Reports how many of these chunks are away.
pub(crate) fn say_what_is_away(statuses: &[ChunkStatus], notes: &Notes) {
    let away = statuses.iter().filter(|status| !is_here(status)).count();
    if away > 0 {
        let are = if away == 1 { "is" } else { "are" };
        notes.say(&format!(
            "{} {are} away: files that were fetched are not there or cannot be read; what comes back is shown again, and \
             `loghold chunk rm` forgets it (`loghold chunk ls --state away`)",
            counted(away, "chunk")
        ));
    }
}
