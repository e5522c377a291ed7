//! Enforces the retention rules of `--keep` while `loghold log append` writes a log.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};

use cli::process::exit::CommandResult;
use cli::process::runtime::spawn_detached;
use cli::terminal::notes::{Notes, WarningDeduplicator};
use rtrans::{Error, Log};
use streams::LogRetention;

/// Applies the retention rules now, and then periodically in a background thread until the returned sender is dropped.
pub(super) fn start_retention(
    log: &Log,
    rules: Vec<LogRetention>,
    notes: Notes,
) -> CommandResult<SyncSender<()>> {
    let (guard, shutdown) = sync_channel(0);
    if rules.is_empty() {
        return Ok(guard);
    }
    LogRetention::apply(&rules, log)?;
    let log = log.clone();
    let work = move || {
        let mut last_problem = WarningDeduplicator::default();
        while shutdown.recv_timeout(LogRetention::INTERVAL) == Err(RecvTimeoutError::Timeout) {
            match LogRetention::apply(&rules, &log) {
                Err(Error::Closed) => return,
                result => last_problem
                    .report(&notes, result.err().map(|error| format!("cannot trim the log: {error}"))),
            }
        }
    };
    spawn_detached("retention", work)?;
    Ok(guard)
}
