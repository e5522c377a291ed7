//! Trims a log by the rules of `--keep` while a command writes it.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};

use rtrans::{Error, Log};
use streams::Keep;

use crate::process::exit::Outcome;
use crate::process::runtime::start_thread;
use crate::terminal::notes::{LastProblem, Notes};

/// Applies the rules at intervals, until the returned sender is dropped.
pub(super) fn keep_small(log: &Log, keep: Vec<Keep>, notes: Notes) -> Outcome<SyncSender<()>> {
    let (running, ended) = sync_channel(0);
    if keep.is_empty() {
        return Ok(running);
    }
    Keep::apply(&keep, log)?;
    let log = log.clone();
    let work = move || {
        let mut last = LastProblem::default();
        while ended.recv_timeout(Keep::EVERY) == Err(RecvTimeoutError::Timeout) {
            match Keep::apply(&keep, &log) {
                Err(Error::Closed) => return,
                kept => last.say(&notes, kept.err().map(|error| format!("the log is not trimmed: {error}"))),
            }
        }
    };
    start_thread("retention", work)?;
    Ok(running)
}
