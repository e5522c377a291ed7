//! `PauseTracker`: tells a task that waits for downloads why they have stopped, so that it can inform the user or fail.
//!
//! The data manager stops downloads in two ways. It *backs off* from a failing source (a server or bucket),
//! and it *pauses* a data directory whose disk is full or has failed. A task is *stuck* if all directories are
//! paused.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use data_manager::DataManagerImpl;
use data_manager::event::Event;
use quantity::show_duration;

use crate::notice::{Listener, Notice};

/// A reported backoff is recorded as at least this long, so that the doublings of very short ones are not reported.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// Why no download can continue, with the message from a data directory. A failed disk sorts after a full one, and is
/// reported in preference to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum StuckReason {
    /// The disk is full.
    #[error("no disk space: {0}")]
    DiskFull(String),
    /// An fsync failed, so nothing is written until a restart.
    #[error("{0}")]
    DiskFailed(String),
}

impl StuckReason {
    fn new(reason: String, until_restart: bool) -> StuckReason {
        if until_restart { StuckReason::DiskFailed(reason) } else { StuckReason::DiskFull(reason) }
    }
}

/// The paused data directories, and the source backoffs that were already reported.
#[derive(Debug, Default)]
pub(crate) struct PauseTracker {
    /// The paused data directories, each with its reason.
    paused_dirs: HashMap<PathBuf, StuckReason>,
    /// The longest reported backoff of each source.
    reported_backoffs: HashMap<String, Duration>,
}

impl PauseTracker {
    /// Records and reports that a data directory was paused or resumed. Ignores all other events.
    pub(crate) fn handle_event(&mut self, event: Event, listener: &mut impl Listener) {
        match event {
            Event::Paused { data_dir, reason, until_restart } => {
                listener
                    .notice(Notice::Note(format!("{}: downloads are paused: {reason}", data_dir.display())));
                self.paused_dirs.insert(data_dir, StuckReason::new(reason, until_restart));
            }
            Event::Resumed(data_dir) => {
                self.paused_dirs.remove(&data_dir);
                listener.notice(Notice::Note(format!("{}: downloads resumed", data_dir.display())));
            }
            _ => {}
        }
    }

    /// Reads the state of every data directory from the data manager, after events were missed.
    pub(crate) fn refresh(&mut self, manager: &DataManagerImpl) {
        let dirs = manager.data_dirs().into_iter();
        self.paused_dirs = dirs
            .filter_map(|dir| Some((dir.path, StuckReason::new(dir.paused?, dir.until_restart))))
            .collect();
    }

    /// Returns why no download can continue, if every data directory is paused and no download is in progress.
    pub(crate) fn stuck(&self, manager: &DataManagerImpl) -> Option<StuckReason> {
        let is_stuck = manager.totals().staging == 0 && self.paused_dirs.len() >= manager.data_dirs().len();
        self.paused_dirs.values().max().filter(|_| is_stuck).cloned()
    }

    /// Reports the sources that the data manager backs off from after repeated failures. No download fails during a
    /// backoff, so the user would otherwise get no message.
    pub(crate) fn report_source_backoffs(&mut self, manager: &DataManagerImpl, listener: &mut impl Listener) {
        for status in manager.sources() {
            let (Some(backoff), Some(reason)) = (status.closed_for, status.last_error) else { continue };
            // Report a source again only when its backoff has doubled, and not for each further failure.
            if self
                .reported_backoffs
                .get(&status.source)
                .is_none_or(|&reported| backoff >= reported.saturating_mul(2))
            {
                self.reported_backoffs.insert(status.source.clone(), backoff.max(BACKOFF_MIN));
                let source = status.source;
                let backoff = show_duration(backoff);
                listener.notice(Notice::Note(format!(
                    "{source} is failing, and is paused for {backoff}: {reason}"
                )));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use data_manager::Options;

    use super::*;

    struct Deaf;

    impl Listener for Deaf {
        fn notice(&mut self, _: Notice) {}
    }

    #[test]
    fn the_end_of_a_pause_that_was_not_heard_is_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let manager = DataManagerImpl::open(Options::new(dir.path())).unwrap();
        let mut tracker = PauseTracker::default();
        let reason = "there was no room".to_string();
        let paused = Event::Paused { data_dir: dir.path().into(), reason, until_restart: false };
        tracker.handle_event(paused, &mut Deaf);
        assert!(tracker.stuck(&manager).is_some());
        tracker.refresh(&manager);
        assert_eq!(tracker.stuck(&manager), None);
    }
}
