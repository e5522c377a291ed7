//! `RoundProgress`: tracks the journal's replication rounds, and wakes the callers that wait for them.
//!
//! A round includes every change made before it began. The round is *committed* when its entry is in the bucket, and
//! the fencing check afterwards has found no later claim.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, locked};
use tokio::sync::Notify;

use crate::error::Error;
use crate::metadata::dir::ChangeScope;

/// Once this many bytes await replication, a round starts at once, regardless of the configured interval.
const EAGER_BYTES: usize = 8 << 20;

/// The tables that a round could not replicate, each with its error.
pub(super) type SkippedTables = Arc<BTreeMap<String, Error>>;

#[derive(Debug)]
pub(super) struct RoundProgress {
    clock: Clock,
    /// The bytes changed since the last round began. Each change counts as at least one byte.
    backlog_bytes: AtomicUsize,
    state: Mutex<RoundState>,
    /// Wakes the replication thread.
    work_available: Condvar,
    /// Wakes threads that wait for a round.
    changed: Condvar,
    /// Wakes async tasks that wait for a round.
    pub(super) changed_async: Notify,
}

/// A round that has committed. Rounds are numbered from 1 in each process.
#[derive(Debug, Default)]
pub(super) struct CommittedRound {
    pub(super) number: u64,
    pub(super) skipped: SkippedTables,
}

#[derive(Debug, Default)]
pub(super) struct RoundState {
    /// The last round that has started.
    started: u64,
    /// The last round that a caller waits for.
    requested: u64,
    /// The last round that has committed.
    pub(super) committed: CommittedRound,
    /// The last round whose purge has succeeded, including the deletion of obsolete objects.
    pub(super) checkpointed: CommittedRound,
    /// The last round whose checkpoint a caller waits for.
    pub(super) checkpoint_requested: u64,
    /// Whether the next committed round has to be followed by an audit.
    pub(super) is_audit_requested: bool,
    /// Whether an audit has found objects missing, so that the tables may have lost some too.
    pub(super) has_lost_objects: bool,
    /// Whether an audit or a checkpoint is running.
    pub(super) is_checkpointing: bool,
    /// The time of the oldest change that no round has picked up yet.
    oldest_pending_change: Option<Duration>,
    /// The time of the oldest change that a round has picked up, but not committed.
    oldest_in_flight_change: Option<Duration>,
    /// When the first round since the last commit started. Backpressure is based on this time.
    pub(super) uncommitted_since: Option<Duration>,
    /// When the last round started.
    started_at: Duration,
    /// When the last round started that had work and has ended, whether it committed or failed. Its end proves nothing,
    /// because this process may have stalled in between.
    pub(super) last_round_start: Duration,
    /// The error of the last round, if it failed.
    pub(super) round_error: Option<Error>,
    /// The error of the last checkpoint, if it failed.
    pub(super) checkpoint_error: Option<Error>,
    /// Set when replication has stopped for good: after fencing, a disk failure, a handover or shutdown.
    pub(super) stop_reason: Option<Error>,
}

impl RoundState {
    /// Returns the replication lag: the age of the oldest change that is not in the bucket.
    pub(super) fn lag(&self, now: Duration) -> Duration {
        match self.oldest_in_flight_change.or(self.oldest_pending_change) {
            Some(oldest) => now.saturating_sub(oldest),
            None => Duration::ZERO,
        }
    }

    /// Stops replication for good. If it has stopped already, the earlier reason stays.
    pub(super) fn stop(&mut self, reason: Error) {
        self.stop_reason.get_or_insert(reason);
    }

    /// Returns whether a caller waits for a round that has not committed.
    pub(super) fn has_waiters(&self) -> bool {
        self.requested > self.committed.number
    }

    /// Returns the result for a caller that waits for the round numbered `round`, or `None` to keep waiting. `reached`
    /// is the last round that was committed, or checkpointed if the caller waits for that.
    pub(super) fn outcome(
        &self,
        reached: &CommittedRound,
        round: u64,
        scope: ChangeScope<'_>,
    ) -> Option<Result<(), Error>> {
        if reached.number < round {
            return self.stop_reason.clone().map(Err);
        }
        if let ChangeScope::Table(table) = scope
            && let Some(error) = reached.skipped.get(table)
        {
            let message = format!("the stream of {table} cannot be replicated to the bucket: {error}");
            return Some(Err(Error::unavailable_because(message, error.clone())));
        }
        Some(Ok(()))
    }
}

impl RoundProgress {
    pub(super) fn new(clock: &Clock) -> RoundProgress {
        RoundProgress {
            clock: clock.clone(),
            backlog_bytes: AtomicUsize::new(0),
            state: Mutex::default(),
            work_available: Condvar::new(),
            changed: Condvar::new(),
            changed_async: Notify::new(),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&RoundState) -> T) -> T {
        read(&locked(&self.state))
    }

    /// Modifies the `RoundState` under its lock, and wakes the replication thread and all callers that wait for a
    /// round.
    pub(super) fn update<T>(&self, modify: impl FnOnce(&mut RoundState) -> T) -> T {
        let result = modify(&mut locked(&self.state));
        self.work_available.notify_all();
        self.changed.notify_all();
        self.changed_async.notify_waiters();
        result
    }

    /// Adds a change that was written to the local disk to the replication backlog. Takes the state lock only for the
    /// first change since the last round began, and when the backlog crosses [`EAGER_BYTES`].
    pub(super) fn record_change(&self, bytes: usize) {
        let backlog = self.backlog_bytes.fetch_add(bytes.max(1), Ordering::AcqRel);
        if backlog == 0 || (backlog < EAGER_BYTES && backlog + bytes >= EAGER_BYTES) {
            let now = self.clock.monotonic();
            locked(&self.state).oldest_pending_change.get_or_insert(now);
            self.work_available.notify_all();
        }
    }

    /// Requests a round that includes all changes made so far, and returns its number.
    pub(super) fn request_round(&self) -> u64 {
        let round = {
            let mut state = locked(&self.state);
            state.requested = state.started + 1;
            state.requested
        };
        self.work_available.notify_all();
        round
    }

    /// Starts the next round, and returns its number.
    pub(super) fn begin_round(&self) -> u64 {
        let now = self.clock.monotonic();
        let mut state = locked(&self.state);
        self.backlog_bytes.store(0, Ordering::Release);
        let changed_at = state.oldest_pending_change.take();
        state.oldest_in_flight_change = state.oldest_in_flight_change.or(changed_at);
        state.uncommitted_since.get_or_insert(now);
        state.started += 1;
        state.started_at = now;
        state.started
    }

    /// Ends a round that had nothing to write.
    pub(super) fn end_idle_round(&self) {
        let mut state = locked(&self.state);
        state.oldest_in_flight_change = None;
        state.uncommitted_since = None;
    }

    /// Ends a round that has committed or failed. A fencing error stops replication for good.
    pub(super) fn end_round(&self, round: u64, outcome: Result<SkippedTables, Error>) {
        self.update(|state| {
            state.last_round_start = state.started_at;
            state.round_error = outcome.as_ref().err().cloned();
            match outcome {
                Ok(skipped) => {
                    state.committed = CommittedRound { number: round, skipped };
                    state.oldest_in_flight_change = None;
                    state.uncommitted_since = None;
                }
                Err(fenced @ Error::NotOwner(_)) => state.stop(fenced),
                Err(_) => {}
            }
        });
    }

    pub(super) fn ensure_running(&self) -> Result<(), Error> {
        match self.read(|state| state.stop_reason.clone()) {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Blocks the replication thread until the next round should start. Returns false if replication has stopped.
    ///
    /// First waits out `pause`, the rate limit, unless the backlog is large. Then waits for a change or a request, but
    /// at most `idle_timeout`, so that an idle owner still writes heartbeats.
    pub(super) fn wait_for_work(&self, pause: Duration, idle_timeout: Duration) -> bool {
        let should_pause = |state: &mut RoundState| {
            let is_eager =
                state.round_error.is_none() && self.backlog_bytes.load(Ordering::Acquire) >= EAGER_BYTES;
            state.stop_reason.is_none() && !is_eager
        };
        let is_idle = |state: &mut RoundState| {
            state.stop_reason.is_none()
                && state.round_error.is_none()
                && !state.has_waiters()
                && state.oldest_pending_change.is_none()
        };
        let state = locked(&self.state);
        let (state, _) = self
            .work_available
            .wait_timeout_while(state, pause, should_pause)
            .unwrap_or_else(PoisonError::into_inner);
        let (state, _) = self
            .work_available
            .wait_timeout_while(state, idle_timeout, is_idle)
            .unwrap_or_else(PoisonError::into_inner);
        state.stop_reason.is_none()
    }

    /// Blocks until `poll` returns a value. Returns `None` on timeout.
    pub(super) fn wait<T>(&self, time_limit: Duration, poll: impl Fn(&RoundState) -> Option<T>) -> Option<T> {
        let (state, _) = self
            .changed
            .wait_timeout_while(locked(&self.state), time_limit, |state| poll(state).is_none())
            .unwrap_or_else(PoisonError::into_inner);
        poll(&state)
    }
}
