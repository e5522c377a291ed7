//! `DownloadWaiter`: lets a command wait for the downloads that it has requested, and reports their progress.
//!
//! The data manager downloads and retries in the background, possibly forever, so the waiter decides when to
//! stop. Each chunk is *pending*, *ready* (downloaded), or *given up*: no longer waited for, although the data
//! manager may keep retrying it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use data_manager::DataManagerImpl;
use data_manager::data_chunk::{ChunkId, hex_id};
use data_manager::event::{Event, Watch};
use data_manager::status::ChunkState;
use quantity::show_duration;
use tokio::time::Instant;

use crate::notice::{Listener, Notice, OverallProgress};
use crate::pause_tracker::{PauseTracker, StuckReason};

/// How often the progress is reported.
const TICK: Duration = Duration::from_millis(200);

/// The pause after a check of all chunks is at least this multiple of the check's duration.
const CHECK_PAUSE_FACTOR: u32 = 10;

/// A period without received data has to last this long before it counts against the retry limit.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// The default for [`RetryLimit::Timeout`].
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// When to give up on a failing download. A chunk that the data manager does not retry is always given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetryLimit {
    /// When the delay before the next attempt reaches this time, or no download has received data for this long.
    Timeout(Duration),
    /// After this many consecutive failed attempts.
    Attempts(u32),
}

/// What to wait for, and for how long.
#[derive(Debug)]
pub struct WantedChunks {
    /// The chunks, and their sizes if they are known.
    pub chunks: HashMap<ChunkId, Option<u64>>,
    /// When to give up on a chunk.
    pub retry_limit: RetryLimit,
}

/// Why the wait ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitOutcome {
    /// Every chunk is ready or given up.
    Settled,
    /// No download can continue, for this reason.
    Stuck(StuckReason),
    /// The data manager was closed.
    Closed,
}

/// Waits for the downloads of a set of chunks. Create it before requesting the chunks, so that no event is missed.
#[derive(Debug)]
pub struct DownloadWaiter<'a> {
    manager: &'a DataManagerImpl,
    watch: Watch,
    /// The size of each wanted chunk, if it is known.
    sizes: HashMap<ChunkId, Option<u64>>,
    /// Which chunks are pending, ready or given up.
    pub tracker: DownloadTracker,
    pause_tracker: PauseTracker,
    /// Whether events were missed, so that all chunks have to be checked.
    has_missed_events: bool,
    /// The earliest time for the next check of all chunks.
    next_full_check_at: Instant,
    started_at: Instant,
    /// The data manager's count of downloaded bytes at the last tick.
    fetched_bytes: u64,
    /// The tick at which `fetched_bytes` last changed.
    last_data_at: Instant,
}

impl<'a> DownloadWaiter<'a> {
    /// Creates a waiter, which receives the data manager's events from now on.
    pub fn new(manager: &'a DataManagerImpl, wanted: WantedChunks) -> DownloadWaiter<'a> {
        let now = Instant::now();
        DownloadWaiter {
            manager,
            watch: manager.watch(),
            tracker: DownloadTracker::new(wanted.chunks.keys().copied(), wanted.retry_limit),
            sizes: wanted.chunks,
            pause_tracker: PauseTracker::default(),
            has_missed_events: false,
            next_full_check_at: now,
            started_at: now,
            fetched_bytes: 0,
            last_data_at: now,
        }
    }

    /// Waits until all chunks are ready or given up, or until no download can continue. Needs a Tokio runtime with
    /// timers.
    pub async fn run(&mut self, listener: &mut impl Listener) -> WaitOutcome {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.check_all(listener);

        while !self.tracker.pending.is_empty() {
            tokio::select! {
                event = self.watch.next() => match event {
                    Some(event) => self.handle_event(event, listener),
                    None => return WaitOutcome::Closed,
                },
                _ = ticks.tick() => self.tick(listener),
            }
            if let Some(stuck) = self.pause_tracker.stuck(self.manager) {
                return WaitOutcome::Stuck(stuck);
            }
        }
        WaitOutcome::Settled
    }

    fn handle_event(&mut self, event: Event, listener: &mut impl Listener) {
        match event {
            Event::Ready(id) => self.check_chunk(id, listener),
            Event::Started(id) => listener.notice(Notice::Step(id, "started")),
            Event::Failed { id, reason, next_try } if self.tracker.is_wanted(&id) => {
                let attempts = self.manager.status(id).map_or(0, |status| status.attempts);
                self.handle_failure(id, attempts, &reason, next_try, listener);
            }
            Event::Quarantined { id, reason } => self.handle_corruption(id, &reason, listener),
            Event::Lagged(_) => {
                self.has_missed_events = true;
                self.pause_tracker.refresh(self.manager);
            }
            other => self.pause_tracker.handle_event(other, listener),
        }
    }

    fn handle_failure(
        &mut self,
        id: ChunkId,
        attempts: u32,
        reason: &str,
        next_try: Option<Duration>,
        listener: &mut impl Listener,
    ) {
        if self.tracker.record_failure(id, attempts, reason, next_try) {
            listener.notice(Notice::Failure(id, format!("download failed: {reason}")));
        } else if self.tracker.pending.contains(&id) {
            let next_try = show_duration(next_try.unwrap_or_default());
            let message = format!("attempt {attempts} failed, retrying in {next_try}: {reason}");
            listener.notice(Notice::Failure(id, message));
        }
    }

    /// Handles a chunk that was quarantined as corrupt. It may already have counted as ready.
    fn handle_corruption(&mut self, id: ChunkId, reason: &str, listener: &mut impl Listener) {
        self.tracker.record_corruption(id);
        let is_fetched_again = self.manager.status(id).is_some_and(|status| status.is_wanted);
        if !is_fetched_again {
            self.tracker.record_failure(id, 0, reason, None);
        }
        let consequence =
            if is_fetched_again { "downloading it again" } else { "and its source is no longer known" };
        listener.notice(Notice::Note(format!("chunk {}: corrupt, {consequence}: {reason}", hex_id(&id))));
    }

    /// Reads the state of every pending chunk from the data manager. Runs at the start, and after events were missed.
    fn check_all(&mut self, listener: &mut impl Listener) {
        self.has_missed_events = false;
        let check_started_at = Instant::now();
        let pending: Vec<ChunkId> = self.tracker.pending.iter().copied().collect();
        for id in pending {
            self.check_chunk(id, listener);
        }
        self.next_full_check_at = Instant::now() + check_started_at.elapsed() * CHECK_PAUSE_FACTOR;
    }

    fn check_chunk(&mut self, id: ChunkId, listener: &mut impl Listener) {
        let Some(status) = self.manager.status(id).filter(|_| self.tracker.is_wanted(&id)) else { return };
        match status.state {
            ChunkState::Ready if !self.tracker.is_ready(&id) => {
                self.tracker.record_ready(id, status.bytes_done);
                listener.notice(Notice::Step(id, "ready"));
            }
            ChunkState::Failed => {
                let reason = status.last_error.unwrap_or_default();
                self.handle_failure(id, status.attempts, &reason, status.next_try_in, listener);
            }
            _ => {}
        }
    }

    fn tick(&mut self, listener: &mut impl Listener) {
        let fetched_bytes = self.manager.totals().fetched_bytes;
        self.report_progress(fetched_bytes, listener);
        self.pause_tracker.report_source_backoffs(self.manager, listener);
        let now = Instant::now();
        if self.has_missed_events && now >= self.next_full_check_at {
            self.check_all(listener);
        }
        if self.fetched_bytes == fetched_bytes {
            self.give_up_idle_chunks(now - self.last_data_at, listener);
        } else {
            self.fetched_bytes = fetched_bytes;
            self.last_data_at = now;
        }
    }

    /// Gives up the failed chunks that have exceeded their retry limit. `idle_for` is the time since any download
    /// last received data.
    fn give_up_idle_chunks(&mut self, idle_for: Duration, listener: &mut impl Listener) {
        if idle_for < IDLE_MIN {
            return;
        }
        let pending: Vec<ChunkId> = self.tracker.pending.iter().copied().collect();
        for id in pending {
            let Some(status) = self.manager.status(id).filter(|status| status.state == ChunkState::Failed)
            else {
                continue;
            };
            let reason = status.last_error.unwrap_or_default();
            if self.tracker.record_idle(id, status.attempts, &reason, idle_for) {
                let idle_for = show_duration(idle_for);
                let message = format!("download failed after {idle_for} without data: {reason}");
                listener.notice(Notice::Failure(id, message));
            }
        }
    }

    fn report_progress(&self, bytes_fetched: u64, listener: &mut impl Listener) {
        let in_flight = self.manager.progress();
        let requested = in_flight.iter().filter(|chunk| self.tracker.is_wanted(&chunk.id));
        let bytes_staged: u64 = requested.map(|chunk| chunk.bytes_done).sum();
        let overall = OverallProgress {
            chunks_ready: self.tracker.ready.len(),
            chunks_given_up: self.tracker.given_up.len(),
            chunks_all: self.tracker.wanted_len(),
            bytes_done: self.tracker.ready_bytes().saturating_add(bytes_staged),
            bytes_all: self.sizes.values().try_fold(0u64, |sum, size| sum.checked_add((*size)?)),
            bytes_fetched,
        };
        listener.progress(self.started_at.elapsed(), &overall, &in_flight);
    }
}

/// Tracks whether each wanted chunk is pending, ready or given up. Does no IO.
#[derive(Debug)]
pub struct DownloadTracker {
    retry_limit: RetryLimit,
    pending: HashSet<ChunkId>,
    /// The size of each ready chunk.
    ready: HashMap<ChunkId, u64>,
    /// Why each chunk was given up.
    given_up: BTreeMap<ChunkId, String>,
}

impl DownloadTracker {
    /// Returns a tracker in which all these chunks are pending.
    fn new(wanted: impl IntoIterator<Item = ChunkId>, retry_limit: RetryLimit) -> DownloadTracker {
        let pending = wanted.into_iter().collect();
        DownloadTracker { retry_limit, pending, ready: HashMap::new(), given_up: BTreeMap::new() }
    }

    /// Records that a chunk is ready. The chunk may have been given up before, because the data manager keeps
    /// retrying it while other chunks are pending.
    fn record_ready(&mut self, id: ChunkId, bytes: u64) {
        if self.pending.remove(&id) || self.given_up.remove(&id).is_some() {
            self.ready.insert(id, bytes);
        }
    }

    /// Records that a chunk is corrupt. A ready chunk becomes pending again.
    fn record_corruption(&mut self, id: ChunkId) {
        if self.ready.remove(&id).is_some() {
            self.pending.insert(id);
        }
    }

    /// Records a failed download attempt. Returns whether the chunk is given up because of it.
    fn record_failure(
        &mut self,
        id: ChunkId,
        attempts: u32,
        reason: &str,
        next_try: Option<Duration>,
    ) -> bool {
        let is_exhausted = match (self.retry_limit, next_try) {
            (_, None) => true,
            (RetryLimit::Timeout(timeout), Some(next_try)) => next_try >= timeout,
            (RetryLimit::Attempts(attempts_max), _) => attempts >= attempts_max,
        };
        is_exhausted && self.give_up(id, reason)
    }

    /// Records that no download has received data for `idle_for` while this chunk awaits a retry. Returns whether the
    /// chunk is given up because of it.
    fn record_idle(&mut self, id: ChunkId, attempts: u32, reason: &str, idle_for: Duration) -> bool {
        let is_exhausted = match self.retry_limit {
            RetryLimit::Timeout(timeout) => idle_for >= timeout,
            // While the data manager backs off from a source, chunks that it never attempted get no failures, so a
            // limit on attempts alone would never end the wait.
            RetryLimit::Attempts(_) => idle_for >= RETRY_TIMEOUT && attempts == 0,
        };
        is_exhausted && self.give_up(id, reason)
    }

    fn ready_bytes(&self) -> u64 {
        self.ready.values().sum()
    }

    /// Gives up a chunk, and returns whether it was pending.
    fn give_up(&mut self, id: ChunkId, reason: &str) -> bool {
        let was_pending = self.pending.remove(&id);
        if was_pending {
            self.given_up.insert(id, reason.to_owned());
        }
        was_pending
    }

    /// Returns whether this chunk belongs to the set.
    pub fn is_wanted(&self, id: &ChunkId) -> bool {
        self.pending.contains(id) || self.given_up.contains_key(id) || self.ready.contains_key(id)
    }

    /// Returns whether this chunk is ready.
    pub fn is_ready(&self, id: &ChunkId) -> bool {
        self.ready.contains_key(id)
    }

    /// Returns how many chunks the set has.
    pub fn wanted_len(&self) -> usize {
        self.pending.len() + self.ready.len() + self.given_up.len()
    }

    /// Returns the chunks that were given up, and why.
    pub fn given_up(&self) -> &BTreeMap<ChunkId, String> {
        &self.given_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: ChunkId = [1; 32];
    const TWO: ChunkId = [2; 32];

    #[test]
    fn a_set_is_settled_when_each_chunk_is_ready_or_given_up() {
        let mut tracker = DownloadTracker::new([ONE, TWO], RetryLimit::Timeout(RETRY_TIMEOUT));
        tracker.record_ready(ONE, 10);
        tracker.record_ready(ONE, 10);
        assert!(!tracker.pending.is_empty());
        assert!(tracker.record_failure(TWO, 1, "404", Some(Duration::from_secs(45))));
        assert!(tracker.pending.is_empty());
        assert_eq!((tracker.ready.len(), tracker.ready_bytes(), tracker.wanted_len()), (1, 10, 2));
        assert_eq!(tracker.given_up[&TWO], "404");
    }

    #[test]
    fn what_is_tried_again_soon_is_waited_for() {
        let mut tracker = DownloadTracker::new([ONE], RetryLimit::Timeout(RETRY_TIMEOUT));
        assert!(!tracker.record_failure(ONE, 7, "reset", Some(Duration::from_secs(12))));
        assert!(tracker.record_failure(ONE, 8, "refused", None));
    }

    #[test]
    fn a_number_of_tries_overrules_the_time_to_the_next() {
        let mut tracker = DownloadTracker::new([ONE, TWO], RetryLimit::Attempts(3));
        assert!(!tracker.record_failure(ONE, 2, "404", Some(Duration::from_hours(1))));
        assert!(tracker.record_failure(ONE, 3, "404", Some(Duration::from_hours(1))));
        assert!(tracker.record_failure(TWO, 1, "refused", None));
    }

    #[test]
    fn silence_ends_the_waiting_for_what_failed() {
        let seconds = Duration::from_secs;
        let mut tracker = DownloadTracker::new([ONE], RetryLimit::Timeout(seconds(5)));
        assert!(!tracker.record_idle(ONE, 4, "503", seconds(4)));
        assert!(tracker.record_idle(ONE, 4, "503", seconds(5)));
        let mut tracker = DownloadTracker::new([ONE, TWO], RetryLimit::Attempts(9));
        assert!(!tracker.record_idle(ONE, 1, "503", Duration::from_hours(1)));
        assert!(tracker.record_idle(TWO, 0, "left alone", RETRY_TIMEOUT));
    }

    #[test]
    fn a_chunk_that_turns_out_damaged_is_waited_for_again() {
        let mut tracker = DownloadTracker::new([ONE], RetryLimit::Timeout(RETRY_TIMEOUT));
        tracker.record_ready(ONE, 5);
        tracker.record_corruption(ONE);
        tracker.record_corruption(TWO);
        assert!(!tracker.pending.is_empty() && tracker.pending.contains(&ONE));
        assert_eq!((tracker.ready.len(), tracker.ready_bytes(), tracker.wanted_len()), (0, 0, 1));
    }

    #[test]
    fn a_chunk_that_was_given_up_and_comes_after_all_counts() {
        let mut tracker = DownloadTracker::new([ONE, TWO], RetryLimit::Attempts(1));
        tracker.record_failure(ONE, 1, "reset", Some(Duration::ZERO));
        tracker.record_ready(ONE, 5);
        assert!(tracker.given_up.is_empty());
        assert!(tracker.is_ready(&ONE));
        tracker.record_ready([9; 32], 100);
        assert_eq!(tracker.ready_bytes(), 5);
    }
}
