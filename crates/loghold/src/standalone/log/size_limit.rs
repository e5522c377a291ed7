//! Sets `--size-max` for `loghold log append`, and warns of the records that `--at-limit drop-oldest` deletes.

use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use cli::args::log::{AppendArguments, LimitAction};
use cli::process::exit::CommandResult;
use cli::process::runtime::spawn_detached;
use cli::terminal::notes::Notes;
use quantity::counted;
use rtrans::{Dropped, Log};

/// A log that drops records all the time gets one warning in this interval.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The first warning comes within this time of the first dropped record.
const FIRST_WARNING_DELAY: Duration = Duration::from_millis(100);

/// Warns of dropped records periodically, and a last time when it is dropped.
pub(super) struct SizeLimit {
    log: Log,
    notes: Notes,
    /// Ends the thread that warns.
    _running: SyncSender<()>,
}

impl SizeLimit {
    /// Returns `None` unless the limit drops records.
    pub(super) fn set(
        log: &Log,
        arguments: &AppendArguments,
        notes: &Notes,
    ) -> CommandResult<Option<SizeLimit>> {
        let Some(bytes_max) = arguments.size_max else { return Ok(None) };
        log.limit_size(bytes_max, arguments.at_limit.into())?;
        if arguments.at_limit != LimitAction::DropOldest {
            return Ok(None);
        }

        let (running, shutdown) = sync_channel(0);
        let limit = SizeLimit { log: log.clone(), notes: notes.clone(), _running: running };
        let log = log.clone();
        let notes = notes.clone();
        spawn_detached("size limit", move || {
            let mut interval = FIRST_WARNING_DELAY;
            while shutdown.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                if warn_of_dropped(&log, &notes) {
                    interval = WARNING_INTERVAL;
                }
            }
        })?;
        Ok(Some(limit))
    }
}

impl Drop for SizeLimit {
    fn drop(&mut self) {
        warn_of_dropped(&self.log, &self.notes);
    }
}

/// Returns true if records were dropped since the last call.
fn warn_of_dropped(log: &Log, notes: &Notes) -> bool {
    let Some(Dropped { records, first, last, consumer, .. }) = log.take_dropped() else { return false };
    let reader = match consumer {
        Some(name) => format!("the consumer {name} had not"),
        None => "no consumer had".to_owned(),
    };
    notes.print_line(&format!(
        "warning: the log is at --size-max, and has dropped {} between {first} and {last} that {reader} read",
        counted(records, "record")
    ));
    true
}
