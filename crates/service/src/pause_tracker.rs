//! What can stop all downloads: sources that are not asked for a while, and data directories without room.

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::Duration;

use data_manager::Hold;
use data_manager::event::Event;
use quantity::show_duration;

use crate::notice::{Listener, Notice};

/// A shorter rest counts as this long when it is compared with the next one.
const BACKOFF_MIN: Duration = Duration::from_secs(1);

/// Why no download can continue, with the reason of a data directory. A disk that has failed counts more than
/// one that is full.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum StuckReason {
    /// There is no room.
    #[error("no disk space: {0}")]
    DiskFull(String),
    /// A sync failed, so nothing is written until the next start.
    #[error("{0}")]
    DiskFailed(String),
}

impl StuckReason {
    fn new(reason: String, until_restart: bool) -> StuckReason {
        if until_restart { StuckReason::DiskFailed(reason) } else { StuckReason::DiskFull(reason) }
    }
}

/// The obstacles that are known, and what was reported of them.
#[derive(Debug, Default)]
pub(crate) struct PauseTracker {
    /// The data directories that wait, and why.
    paused: HashMap<PathBuf, StuckReason>,
    /// The longest rest of each source that was reported.
    reported_backoffs: HashMap<String, Duration>,
}

impl PauseTracker {
    /// Notes and reports that a data directory begins or ends to wait.
    pub(crate) fn handle_event(&mut self, event: Event, listener: &mut impl Listener) {
        match event {
            Event::Paused { data_dir, reason, until_restart } => {
                listener
                    .notice(Notice::Note(format!("{}: downloads are paused: {reason}", data_dir.display())));
                self.paused.insert(data_dir, StuckReason::new(reason, until_restart));
            }
            Event::Resumed(data_dir) => {
                self.paused.remove(&data_dir);
                listener.notice(Notice::Note(format!("{}: downloads resumed", data_dir.display())));
            }
            _ => {}
        }
    }

    /// Asks the hold for the state of each data directory, because events were missed.
    pub(crate) fn refresh(&mut self, hold: &Hold) {
        let dirs = hold.data_dirs().into_iter();
        self.paused = dirs
            .filter_map(|dir| Some((dir.path, StuckReason::new(dir.paused?, dir.until_restart))))
            .collect();
    }

    /// Returns why no download can continue, if every data directory waits.
    pub(crate) fn stuck(&self, hold: &Hold) -> Option<StuckReason> {
        let is_stuck = hold.totals().staging == 0 && self.paused.len() >= hold.data_dirs().len();
        self.paused.values().max().filter(|_| is_stuck).cloned()
    }

    /// Reports the sources that the hold leaves alone because they fail again and again. No chunk fails in
    /// the meantime, so there is no other report.
    pub(crate) fn report_source_backoffs(&mut self, hold: &Hold, listener: &mut impl Listener) {
        for status in hold.sources() {
            let (Some(backoff), Some(reason)) = (status.closed_for, status.last_error) else { continue };
            // A rest is reported again only if it is twice as long. Further objects that fail are not.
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
        let hold = Hold::open(Options::new(dir.path())).unwrap();
        let mut tracker = PauseTracker::default();
        let reason = "there was no room".to_string();
        let paused = Event::Paused { data_dir: dir.path().into(), reason, until_restart: false };
        tracker.handle_event(paused, &mut Deaf);
        assert!(tracker.stuck(&hold).is_some());
        tracker.refresh(&hold);
        assert_eq!(tracker.stuck(&hold), None);
    }
}
