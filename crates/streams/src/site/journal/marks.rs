//! `Marks`: how far the rounds of the journal have got, and who waits for them.
//!
//! A round takes all that was changed before it began. It has *passed* when its entry is in the bucket, and no later claim was
//! there afterwards.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use host::{Clock, locked};
use tokio::sync::Notify;

use crate::error::Error;

/// With so many waiting bytes a round begins at once.
const EAGER_BYTES: usize = 8 << 20;

/// The tables that a round could not take, each with the reason.
pub(super) type Skipped = Arc<BTreeMap<String, Error>>;

#[derive(Debug)]
pub(super) struct Marks {
    clock: Clock,
    /// The bytes that were changed since the last round began. Each change counts one at least.
    bytes: AtomicUsize,
    state: Mutex<State>,
    /// Wakes the thread of the rounds, threads that wait for one, and tasks that do.
    work: Condvar,
    moved: Condvar,
    pub(super) moved_for_tasks: Notify,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The last round that has begun, and the last one that somebody waits for.
    begun: u64,
    wanted: u64,
    /// The last round that has passed, and the last one whose checkpoint has ended.
    pub(super) passed: (u64, Skipped),
    pub(super) swept: (u64, Skipped),
    /// The last round whose checkpoint somebody waits for.
    pub(super) sweep_wanted: u64,
    pub(super) is_sweeping: bool,
    /// When the first change came that no round has taken, and the first one of a round that has not passed.
    changed_at: Option<Duration>,
    taken_change_at: Option<Duration>,
    /// When the first of the rounds began that have not passed.
    pub(super) trying_since: Option<Duration>,
    /// When the last round ended, well or not.
    pub(super) ended_at: Duration,
    /// Why the last round has failed, and why the last checkpoint has.
    pub(super) failure: Option<Error>,
    pub(super) sweep_failure: Option<Error>,
    /// Why no round will pass any more.
    pub(super) over: Option<Error>,
}

impl State {
    /// Returns how long the oldest change has waited that is not in the bucket.
    pub(super) fn behind(&self, now: Duration) -> Duration {
        self.taken_change_at.or(self.changed_at).map_or(Duration::ZERO, |at| now.saturating_sub(at))
    }

    /// The first reason counts.
    pub(super) fn end_with(&mut self, why: Error) {
        self.over.get_or_insert(why);
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.wanted > self.passed.0
    }

    /// Returns the outcome of waiting until a mark has reached a round, once there is one.
    pub(super) fn outcome(
        &self,
        (mark, skipped): &(u64, Skipped),
        round: u64,
        table: &str,
    ) -> Option<Result<(), Error>> {
        if *mark < round {
            return self.over.clone().map(Err);
        }
        let later =
            |why| Error::Later(format!("the stream of {table} cannot be copied to the bucket: {why}"));
        Some(skipped.get(table).map(later).map_or(Ok(()), Err))
    }
}

impl Marks {
    pub(super) fn new(clock: &Clock) -> Marks {
        let (bytes, state, work, moved, moved_for_tasks) = Default::default();
        Marks { clock: clock.clone(), bytes, state, work, moved, moved_for_tasks }
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&locked(&self.state))
    }

    /// Changes the state, and wakes all who wait.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let changed = change(&mut locked(&self.state));
        self.work.notify_all();
        self.moved.notify_all();
        self.moved_for_tasks.notify_waiters();
        changed
    }

    /// Counts a change that the disk has. Most calls take no lock.
    pub(super) fn note(&self, bytes: usize) {
        let before = self.bytes.fetch_add(bytes.max(1), Ordering::AcqRel);
        if before == 0 || (before < EAGER_BYTES && before + bytes >= EAGER_BYTES) {
            let now = self.clock.monotonic();
            locked(&self.state).changed_at.get_or_insert(now);
            self.work.notify_all();
        }
    }

    /// Returns the round that will take all that was changed until now.
    pub(super) fn want(&self) -> u64 {
        let round = {
            let mut state = locked(&self.state);
            state.wanted = state.begun + 1;
            state.wanted
        };
        self.work.notify_all();
        round
    }

    pub(super) fn begin(&self) -> u64 {
        let (now, mut state) = (self.clock.monotonic(), locked(&self.state));
        self.bytes.store(0, Ordering::Release);
        let changed_at = state.changed_at.take();
        state.taken_change_at = state.taken_change_at.or(changed_at);
        state.trying_since.get_or_insert(now);
        state.begun += 1;
        state.begun
    }

    /// Ends a round that has found nothing to put.
    pub(super) fn end_idle(&self) {
        let mut state = locked(&self.state);
        (state.taken_change_at, state.trying_since) = (None, None);
    }

    pub(super) fn end(&self, round: u64, outcome: Result<Skipped, Error>) {
        let now = self.clock.monotonic();
        self.change(|state| {
            (state.ended_at, state.failure) = (now, outcome.as_ref().err().cloned());
            match outcome {
                Ok(skipped) => {
                    (state.passed, state.taken_change_at, state.trying_since) =
                        ((round, skipped), None, None);
                }
                Err(lost @ Error::Claimed(_)) => state.end_with(lost),
                Err(_) => {}
            }
        });
    }

    pub(super) fn expect_going_on(&self) -> Result<(), Error> {
        self.read(|state| state.over.clone()).map_or(Ok(()), Err)
    }

    /// Lets the thread of the rounds wait for `pause` unless many bytes wait, and then for at most `idle` unless something has
    /// changed. Returns false if there will be no more rounds.
    pub(super) fn wait_for_work(&self, pause: Duration, idle: Duration) -> bool {
        let is_eager =
            |state: &State| state.failure.is_none() && self.bytes.load(Ordering::Acquire) >= EAGER_BYTES;
        let paused = self
            .work
            .wait_timeout_while(locked(&self.state), pause, |state| state.over.is_none() && !is_eager(state));
        let is_idle = |state: &mut State| {
            state.over.is_none()
                && state.failure.is_none()
                && !state.is_wanted()
                && state.changed_at.is_none()
        };
        let waited =
            self.work.wait_timeout_while(paused.unwrap_or_else(PoisonError::into_inner).0, idle, is_idle);
        waited.unwrap_or_else(PoisonError::into_inner).0.over.is_none()
    }

    /// Blocks until a function has a result. `None` if the time is over first.
    pub(super) fn wait<T>(&self, time_max: Duration, result: impl Fn(&State) -> Option<T>) -> Option<T> {
        let waited =
            self.moved.wait_timeout_while(locked(&self.state), time_max, |state| result(state).is_none());
        result(&waited.unwrap_or_else(PoisonError::into_inner).0)
    }
}
