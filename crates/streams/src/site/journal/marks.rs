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
use crate::site::dir::ChangeScope;

/// A backlog of this size starts a round at once, regardless of the configured interval.
const EAGER_BYTES: usize = 8 << 20;

/// The tables that a round could not replicate, each with its error.
pub(super) type Skipped = Arc<BTreeMap<String, Error>>;

#[derive(Debug)]
pub(super) struct Marks {
    clock: Clock,
    /// The bytes changed since the last round began. Each change counts as at least one byte.
    bytes: AtomicUsize,
    state: Mutex<State>,
    /// Wakes the replication thread.
    work: Condvar,
    /// Wakes threads that wait for a round.
    moved: Condvar,
    /// Wakes async tasks that wait for a round.
    pub(super) moved_for_tasks: Notify,
}

/// A round that has committed. Rounds are numbered from 1 in each process.
#[derive(Debug, Default)]
pub(super) struct CommittedRound {
    pub(super) number: u64,
    pub(super) skipped: Skipped,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The last round that has started.
    begun: u64,
    /// The last round that a caller waits for.
    wanted: u64,
    /// The last round that has committed.
    pub(super) passed: CommittedRound,
    /// The last round whose checkpoint has succeeded, including the deletion of obsolete objects.
    pub(super) swept: CommittedRound,
    /// The last round whose checkpoint a caller waits for.
    pub(super) sweep_wanted: u64,
    pub(super) is_sweeping: bool,
    /// The time of the oldest change that no round has picked up yet.
    changed_at: Option<Duration>,
    /// The time of the oldest change that a round has picked up, but not committed.
    taken_change_at: Option<Duration>,
    /// When the first round since the last commit started. Backpressure is based on this time.
    pub(super) trying_since: Option<Duration>,
    /// When the last round that had work ended, whether it committed or failed.
    pub(super) ended_at: Duration,
    /// The error of the last round, if it failed.
    pub(super) failure: Option<Error>,
    /// The error of the last checkpoint, if it failed.
    pub(super) sweep_failure: Option<Error>,
    /// Set when replication has stopped for good: after fencing, a disk failure, a handover or shutdown.
    pub(super) over: Option<Error>,
}

impl State {
    /// Returns the replication lag: the age of the oldest change that is not in the bucket.
    pub(super) fn behind(&self, now: Duration) -> Duration {
        match self.taken_change_at.or(self.changed_at) {
            Some(oldest) => now.saturating_sub(oldest),
            None => Duration::ZERO,
        }
    }

    /// Stops replication for good. If it has stopped already, the earlier reason stays.
    pub(super) fn end_with(&mut self, reason: Error) {
        self.over.get_or_insert(reason);
    }

    /// Returns whether a caller waits for a round that has not committed.
    pub(super) fn is_wanted(&self) -> bool {
        self.wanted > self.passed.number
    }

    /// Returns the result for a caller that waits until `reached` is at least `round`, or `None` to keep waiting.
    pub(super) fn outcome(
        &self,
        reached: &CommittedRound,
        round: u64,
        scope: ChangeScope<'_>,
    ) -> Option<Result<(), Error>> {
        if reached.number < round {
            return self.over.clone().map(Err);
        }
        if let ChangeScope::Table(table) = scope
            && let Some(error) = reached.skipped.get(table)
        {
            let message = format!("the stream of {table} cannot be copied to the bucket: {error}");
            return Some(Err(Error::Later(message)));
        }
        Some(Ok(()))
    }
}

impl Marks {
    pub(super) fn new(clock: &Clock) -> Marks {
        Marks {
            clock: clock.clone(),
            bytes: AtomicUsize::new(0),
            state: Mutex::default(),
            work: Condvar::new(),
            moved: Condvar::new(),
            moved_for_tasks: Notify::new(),
        }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&locked(&self.state))
    }

    /// Modifies the state, and wakes all waiters.
    pub(super) fn change<T>(&self, modify: impl FnOnce(&mut State) -> T) -> T {
        let result = modify(&mut locked(&self.state));
        self.work.notify_all();
        self.moved.notify_all();
        self.moved_for_tasks.notify_waiters();
        result
    }

    /// Counts a change that is on the disk. Takes the lock only for the first change since the last round began, and
    /// when the backlog crosses [`EAGER_BYTES`].
    pub(super) fn note(&self, bytes: usize) {
        let backlog = self.bytes.fetch_add(bytes.max(1), Ordering::AcqRel);
        if backlog == 0 || (backlog < EAGER_BYTES && backlog + bytes >= EAGER_BYTES) {
            let now = self.clock.monotonic();
            locked(&self.state).changed_at.get_or_insert(now);
            self.work.notify_all();
        }
    }

    /// Requests a round that includes all changes made so far, and returns its number.
    pub(super) fn want(&self) -> u64 {
        let round = {
            let mut state = locked(&self.state);
            state.wanted = state.begun + 1;
            state.wanted
        };
        self.work.notify_all();
        round
    }

    /// Starts the next round, and returns its number.
    pub(super) fn begin(&self) -> u64 {
        let now = self.clock.monotonic();
        let mut state = locked(&self.state);
        self.bytes.store(0, Ordering::Release);
        let changed_at = state.changed_at.take();
        state.taken_change_at = state.taken_change_at.or(changed_at);
        state.trying_since.get_or_insert(now);
        state.begun += 1;
        state.begun
    }

    /// Ends a round that had nothing to write.
    pub(super) fn end_idle(&self) {
        let mut state = locked(&self.state);
        state.taken_change_at = None;
        state.trying_since = None;
    }

    /// Ends a round that has committed or failed. A fencing error stops replication for good.
    pub(super) fn end(&self, round: u64, outcome: Result<Skipped, Error>) {
        let now = self.clock.monotonic();
        self.change(|state| {
            state.ended_at = now;
            state.failure = outcome.as_ref().err().cloned();
            match outcome {
                Ok(skipped) => {
                    state.passed = CommittedRound { number: round, skipped };
                    state.taken_change_at = None;
                    state.trying_since = None;
                }
                Err(fenced @ Error::Claimed(_)) => state.end_with(fenced),
                Err(_) => {}
            }
        });
    }

    pub(super) fn expect_going_on(&self) -> Result<(), Error> {
        match self.read(|state| state.over.clone()) {
            Some(reason) => Err(reason),
            None => Ok(()),
        }
    }

    /// Blocks the replication thread until the next round should start. Returns false if replication has stopped.
    ///
    /// First waits out `pause`, the rate limit, unless the backlog is large. Then waits for a change or a request, but
    /// at most `idle_timeout`, so that an idle owner still writes heartbeats.
    pub(super) fn wait_for_work(&self, pause: Duration, idle_timeout: Duration) -> bool {
        let should_pause = |state: &mut State| {
            let is_eager = state.failure.is_none() && self.bytes.load(Ordering::Acquire) >= EAGER_BYTES;
            state.over.is_none() && !is_eager
        };
        let is_idle = |state: &mut State| {
            state.over.is_none()
                && state.failure.is_none()
                && !state.is_wanted()
                && state.changed_at.is_none()
        };
        let state = locked(&self.state);
        let (state, _) =
            self.work.wait_timeout_while(state, pause, should_pause).unwrap_or_else(PoisonError::into_inner);
        let (state, _) = self
            .work
            .wait_timeout_while(state, idle_timeout, is_idle)
            .unwrap_or_else(PoisonError::into_inner);
        state.over.is_none()
    }

    /// Blocks until `poll` returns a value. Returns `None` on timeout.
    pub(super) fn wait<T>(&self, time_limit: Duration, poll: impl Fn(&State) -> Option<T>) -> Option<T> {
        let (state, _) = self
            .moved
            .wait_timeout_while(locked(&self.state), time_limit, |state| poll(state).is_none())
            .unwrap_or_else(PoisonError::into_inner);
        poll(&state)
    }
}
