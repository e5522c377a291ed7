//! Helpers for operations that inspect the chunks of the data manager.

use std::time::Duration;

use clap::ValueEnum;
use cli::args::StateName;
use cli::terminal::notes::Notes;
use data_manager::DataManagerImpl;
use data_manager::status::ChunkStatus;
use quantity::counted;

use crate::chunk_operations::operation::OperationContext;
use crate::reports::chunk::{is_reachable, state_name};

/// How long a command waits for the hold's startup scan of its data directories.
pub(crate) const SCAN_TIMEOUT: Duration = Duration::from_secs(30);

/// The most chunks whose files a command rechecks on disk, which takes up to a second. With more chunks, it shows the
/// result of the hold's last scan of its data directories.
pub(crate) const RESCAN_CHUNKS_MAX: usize = 10_000;

/// Waits for the hold's startup scan, which finds files that were added or removed manually since the last run. Inside
/// `serve` that scan may be old, so the chunks are also checked again.
pub(crate) fn wait_for_scan(work: &OperationContext) {
    wait_for_scan_within(work, SCAN_TIMEOUT);
}

/// Like [`wait_for_scan`], with a custom timeout.
pub(crate) fn wait_for_scan_within(
    OperationContext { manager, notes, pending_downloads: wishes, .. }: &OperationContext,
    timeout: Duration,
) {
    let is_scanned = manager.wait_looked(timeout);
    let chunks = if wishes.is_some() { manager.list_chunks() } else { Vec::new() };
    if chunks.len() <= RESCAN_CHUNKS_MAX {
        // Recheck the chunks' files on disk. An error is ignored, because it means that the data manager is closed and
        // has nothing to check.
        drop(chunk_worker::verify_chunks(manager, chunks));
    }
    if !is_scanned {
        notes.note(
            "the data directory is large, and its scan is not finished: chunks that were added manually \
             may not be listed",
        );
    }
}

/// Returns the status of every local or desired chunk, including the partial chunks of interrupted downloads.
pub(crate) fn all_statuses(manager: &DataManagerImpl) -> Vec<ChunkStatus> {
    let mut statuses = manager.statuses();
    statuses.extend(manager.partial_chunks());
    statuses
}

/// Returns whether a chunk is in one of the states that `names` lists.
pub fn is_in_states(status: &ChunkStatus, names: &[StateName]) -> bool {
    let word = state_name(status.state);
    names.iter().filter_map(ValueEnum::to_possible_value).any(|name| name.get_name() == word)
}

/// Prints a message if the files of any of these chunks are missing or unreadable.
pub(crate) fn warn_unreachable_chunks(statuses: &[ChunkStatus], notes: &Notes) {
    let unreachable = statuses.iter().filter(|status| !is_reachable(status)).count();
    if unreachable > 0 {
        let are = if unreachable == 1 { "is" } else { "are" };
        notes.note(&format!(
            "{} {are} away: the downloaded files are missing or unreadable; a chunk reappears when its \
             files are back, and `loghold chunk rm` removes it (`loghold chunk ls --state away`)",
            counted(unreachable, "chunk")
        ));
    }
}
