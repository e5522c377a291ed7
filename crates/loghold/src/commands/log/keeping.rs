//! Enforces the retention rules of `--keep` while `loghold log append` writes a log.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};

use rtrans::{Error, Log};
use streams::Keep;

use crate::process::exit::Outcome;
use crate::process::runtime::start_thread;
use crate::terminal::notes::{LastProblem, Notes};

/// Applies the retention rules now, and then periodically in a background thread until the returned sender is dropped.
pub(super) fn keep_small(log: &Log, rules: Vec<Keep>, notes: Notes) -> Outcome<SyncSender<()>> {
    let (guard, shutdown) = sync_channel(0);
    if rules.is_empty() {
        return Ok(guard);
    }
    Keep::apply(&rules, log)?;
    let log = log.clone();
    let work = move || {
        let mut last_problem = LastProblem::default();
        while shutdown.recv_timeout(Keep::EVERY) == Err(RecvTimeoutError::Timeout) {
            match Keep::apply(&rules, &log) {
                Err(Error::Closed) => return,
                result => last_problem
                    .say(&notes, result.err().map(|error| format!("the log is not trimmed: {error}"))),
            }
        }
    };
    start_thread("retention", work)?;
    Ok(guard)
}
