//! The journal: replicates the data directory to the bucket byte for byte, so that any machine can take over.
//!
//! A change is written to the local disk first. One thread then uploads everything that has changed as one journal
//! *entry*. Such a *round* is a group commit to the bucket.
//!
//! Fencing makes failover safe. An entry is committed only if the bucket has no later claim after the entry was
//! written. A successor writes its claim first and reads the journal afterwards, so it sees every committed entry.
//! Safety does not depend on clocks: timeouts only decide when a standby attempts a failover.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`image`], [`object`] | the replicated state and its encoding; pure |
//! | [`store`], [`local`], [`local_position`] | access to the bucket and to the data directory |
//! | [`replicator`] | replication rounds, built on [`capture`], [`upload`] and [`entry_writer`] (heartbeats) |
//! | [`progress`] | progress of the rounds, for callers that wait for a commit |
//! | [`checkpoint`] | checkpoints, which keep the journal short |
//! | [`standby`], [`last_entry`], [`restore`], [`remote_files`] | failover and recovery |

pub(crate) mod absent;
mod capture;
mod checkpoint;
mod end;
mod image;
mod local;
mod marks;
mod object;
mod pen;
mod restore;
mod shared;
mod shelf;
mod shipper;
pub(crate) mod standby;
mod standing;
mod upload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::{Clock, locked};
use quantity::show_duration;
use tokio::time::timeout;

use crate::condition::{Concern, Condition};
use crate::crash::unless_crashed;
use crate::error::Error;
use crate::log::stream_log::StreamLog;
use crate::site::claim::{Ack, Promise, Tenure};
use crate::site::dir::{ChangeScope, StreamsDir};
use crate::site::journal::absent::OldFiles;
use crate::site::journal::marks::{Marks, State};
use crate::site::journal::shared::Shared;
use crate::site::journal::shelf::Shelf;
use crate::site::journal::shipper::{DueCheckpoint, IfBehind, RoundReport, Shipper};
use crate::site::journal::standing::Standing;

/// An idle owner writes a heartbeat (an empty entry) this often.
const BEAT_EVERY: Duration = Duration::from_secs(3);

/// A standby starts a failover after this long without an entry, which is three missed heartbeats.
const SILENCE_MAX: Duration = Duration::from_secs(9);

/// Backpressure for `--ack bucket`: new changes are rejected once rounds have failed to commit for this long.
const BEHIND_MAX: Duration = Duration::from_secs(5);

/// How long an accepted change waits for its commit in the bucket.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How long a query waits for the fencing check after this server has stalled.
const DOUBT_MAX: Duration = Duration::from_secs(1);

/// Tells a client whose change timed out that the outcome is unknown.
const MAY_APPEAR: &str = "the change may still appear";

/// Configuration of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalSettings {
    /// When a change is acknowledged.
    pub ack: Ack,
    /// The minimum interval between the starts of two rounds. A backlog of 8 MiB starts a round at once.
    pub put_every: Duration,
    /// How many 16 MiB transfers may be in flight. Rounds and checkpoints each have this limit.
    pub transfers: usize,
}

/// The journal of this process. Dropping it stops replication.
#[derive(Debug)]
pub(crate) struct Journal {
    shared: Arc<Shared>,
    shipper: Arc<Mutex<Shipper>>,
    old_files: OldFiles,
    /// Set once the replication thread runs. Until then, and in simulations, a caller that waits for a round runs it.
    has_thread: OnceLock<()>,
    /// Unfinished calls of [`Journal::purge`] by table, so that a retry keeps waiting for the same checkpoint.
    purges: Mutex<BTreeMap<String, PendingPurge>>,
}

#[derive(Clone, Copy, Debug)]
struct PendingPurge {
    /// Chosen by the caller, to tell a retry from a new purge.
    purge_id: u64,
    /// The purge is done when a checkpoint of this round or a later one has finished.
    round: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckpointMode {
    /// The checkpoint runs in the thread of the round.
    Inline,
    /// The checkpoint runs in its own thread, while rounds continue.
    Background,
}

impl JournalSettings {
    /// Returns the guarantee that this server publishes in its claim.
    pub(super) fn promise(self, dir: &StreamsDir) -> Result<Promise, Error> {
        let is_covered = self.ack == Ack::Bucket && Standing::of(dir)?.is_covered;
        Ok(Promise { ack: self.ack, is_covered })
    }
}

/// Returns whether the directory has been reconciled with the journal since it wrote the given claim.
pub(super) fn has_joined(dir: &StreamsDir, claim: u64) -> Result<bool, Error> {
    Ok(Standing::of(dir)?.end.claim >= claim)
}

impl Journal {
    /// Reads the directory's local position. Sends no request to the bucket.
    pub(super) fn open(
        settings: JournalSettings,
        dir: &Arc<StreamsDir>,
        ownership: &Arc<Tenure>,
        clock: &Clock,
    ) -> Result<Journal, Error> {
        let position_at_open = Standing::of(dir)?;
        dir.note_touches();
        let store = Shelf::new(ownership.store(), ownership.namespace(), settings.transfers)?;
        let image = Arc::default();
        let remote_files = OldFiles::new(store.clone(), Arc::clone(&image));
        let shared = Arc::new(Shared {
            settings,
            before: position_at_open,
            shelf: store,
            dir: Arc::clone(dir),
            tenure: Arc::clone(ownership),
            clock: clock.clone(),
            image,
            marks: Marks::new(clock),
            logs: Mutex::default(),
            parts: 0.into(),
        });
        let replicator = Arc::new(Mutex::new(Shipper::new(&shared)));
        Ok(Journal {
            shared,
            shipper: replicator,
            old_files: remote_files,
            has_thread: OnceLock::new(),
            purges: Mutex::default(),
        })
    }

    /// Returns whether a change is acknowledged only after its commit in the bucket (`--ack bucket`).
    pub(crate) fn holds_answers(&self) -> bool {
        self.shared.settings.ack == Ack::Bucket
    }

    /// Returns whether the directory was in use before this start. If not, only the journal knows which streams exist.
    pub(crate) fn was_joined_before(&self) -> bool {
        self.shared.before != Standing::EMPTY
    }

    /// Claims the namespace, and restores from the journal whatever the directory lacks. No stream may be open yet.
    pub(crate) fn join(&self) -> Result<(), Error> {
        locked(&self.shipper).join(self.shared.before, IfBehind::Restore)
    }

    /// Writes a heartbeat during a long startup, so that no standby starts a failover.
    pub(crate) fn pulse(&self) {
        locked(&self.shipper).pulse();
    }

    /// Replicates a stream from now on, until its log is closed. The log must not be open yet.
    pub(crate) fn add(&self, table: &str, log: &Arc<StreamLog>) {
        log.join_journal(self.old_files.of(table), self.holds_answers());
        locked(&self.shared.logs).insert(table.to_owned(), Arc::downgrade(log));
        self.shared.dir.touch(ChangeScope::Table(table));
    }

    /// Must be called before the first change is accepted. With `--ack disk`, records durably that the directory may
    /// from now on have acknowledged changes that the journal lacks.
    pub(crate) fn begin_taking(&self) -> Result<(), Error> {
        let position = Standing::of(&self.shared.dir)?;
        if position.is_covered && !self.holds_answers() {
            Standing { is_covered: false, ..position }.save(self.shared.dir.disk())?;
        }
        Ok(())
    }

    /// Starts the replication thread.
    pub(crate) fn start(&self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let replicator = Arc::clone(&self.shipper);
        std::thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || replication_loop(&shared, &replicator))?;
        self.has_thread.get_or_init(|| ());
        Ok(())
    }

    fn is_started(&self) -> bool {
        self.has_thread.get().is_some()
    }

    /// Runs a round in the calling thread, followed by a checkpoint if one is due.
    pub(crate) fn take_round(&self) -> Result<(), Error> {
        take_round(&self.shared, &self.shipper, CheckpointMode::Inline);
        match self.shared.marks.read(|state| state.failure.clone()) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Tells the replication thread that a change of this size is on the disk. Does not block.
    pub(crate) fn note(&self, bytes: usize) {
        self.shared.marks.note(bytes);
    }

    /// Backpressure for `--ack bucket`: rejects a new change while the bucket commits nothing, because the change could
    /// not be acknowledged. Does not block.
    pub(crate) fn expect_taking(&self) -> Result<(), Error> {
        if !self.holds_answers() {
            return Ok(());
        }
        let now = self.shared.clock.monotonic();
        self.shared.marks.read(|state| {
            if let Some(reason) = &state.over {
                return Err(reason.clone());
            }
            if let Some(since) = state.trying_since
                && now.saturating_sub(since) > BEHIND_MAX
            {
                return Err(unconfirmed(state, "nothing was changed"));
            }
            Ok(())
        })
    }

    /// Waits until all changes made so far are committed in the bucket, or until `is_replicated` reports that the
    /// caller's own change is.
    pub(crate) async fn confirm(
        &self,
        scope: ChangeScope<'_>,
        is_replicated: impl Fn() -> bool,
    ) -> Result<(), Error> {
        if is_replicated() {
            return Ok(());
        }
        let progress = &self.shared.marks;
        let round = progress.want();
        let outcome = |state: &State| {
            if is_replicated() {
                return Some(Ok(()));
            }
            state.outcome(&state.passed, round, scope)
        };
        if !self.is_started() {
            return self.wait(Duration::ZERO, outcome);
        }
        match self.until(WAIT_MAX, outcome).await {
            Some(result) => result,
            None => Err(progress.read(|state| unconfirmed(state, MAY_APPEAR))),
        }
    }

    /// Waits until `poll` returns a value for the state of the rounds. Returns `None` on timeout.
    async fn until<T>(&self, time_limit: Duration, poll: impl Fn(&State) -> Option<T>) -> Option<T> {
        let progress = &self.shared.marks;
        let waiting = timeout(time_limit, async {
            loop {
                // Subscribe before reading the state, so that no wakeup is lost.
                let changed = progress.moved_for_tasks.notified();
                if let Some(value) = progress.read(&poll) {
                    return value;
                }
                changed.await;
            }
        });
        waiting.await.ok()
    }

    /// The blocking version of [`Journal::wait_for_commit`]. A removal or an erasure must be flushed to the journal
    /// before it is applied to the table's store.
    pub(crate) fn pass(&self, table: &str) -> Result<(), Error> {
        let round = self.shared.marks.want();
        self.wait(WAIT_MAX, |state| state.outcome(&state.passed, round, ChangeScope::Table(table)))
    }

    /// Forces a checkpoint, and blocks until no journal object contains the files that were deleted from the table's
    /// log before the first call with this `purge_id`.
    pub(crate) fn purge(&self, table: &str, purge_id: u64) -> Result<(), Error> {
        let progress = &self.shared.marks;
        let round = self.round_for_purge(table, purge_id);
        progress.change(|state| state.sweep_wanted = state.sweep_wanted.max(round));
        // A checkpoint only starts at the end of a round.
        progress.want();
        let outcome = |state: &State| state.outcome(&state.swept, round, ChangeScope::Table(table));
        let result = self.wait(WAIT_MAX, outcome);
        if progress.read(outcome).is_some() {
            locked(&self.purges).remove(table);
        }
        result
    }

    /// Returns the round whose checkpoint completes a purge. A retry gets the same round as the first attempt.
    fn round_for_purge(&self, table: &str, purge_id: u64) -> u64 {
        let mut purges = locked(&self.purges);
        if let Some(pending) = purges.get(table)
            && pending.purge_id == purge_id
        {
            return pending.round;
        }
        let round = self.shared.marks.want();
        purges.insert(table.to_owned(), PendingPurge { purge_id, round });
        round
    }

    /// Blocks until `outcome` returns a result. Without a replication thread, runs one round instead of waiting.
    fn wait(
        &self,
        time_limit: Duration,
        outcome: impl Fn(&State) -> Option<Result<(), Error>>,
    ) -> Result<(), Error> {
        let progress = &self.shared.marks;
        if !self.is_started() {
            // A failure stays in the state of the rounds, and is reported below.
            drop(self.take_round());
        }
        let time_limit = if self.is_started() { time_limit } else { Duration::ZERO };
        match progress.wait(time_limit, outcome) {
            Some(result) => result,
            None => Err(progress.read(|state| unconfirmed(state, MAY_APPEAR))),
        }
    }

    /// Fencing for reads with `--ack bucket`: fails if another server has taken over while this one was stalled. An
    /// unreachable bucket delays a query by at most [`FENCING_CHECK_TIMEOUT`].
    pub(crate) async fn expect_current(&self) -> Result<(), Error> {
        let progress = &self.shared.marks;
        let now = self.shared.clock.monotonic();
        if !self.holds_answers() {
            return Ok(());
        }
        // Each round checks for a later claim, and no standby takes over within the failover timeout.
        let recent_round = |state: &State| (now.saturating_sub(state.ended_at) < SILENCE_MAX).then_some(());
        if self.is_started() && progress.read(recent_round).is_none() {
            progress.want();
            self.until(DOUBT_MAX, recent_round).await;
        }
        self.shared.tenure.expect_not_lost()
    }

    /// Waits until replication has stopped for good, and returns the reason.
    pub(crate) async fn until_over(&self) -> Error {
        loop {
            if let Some(reason) = self.until(Duration::from_hours(1), |state| state.over.clone()).await {
                return reason;
            }
        }
    }

    /// See [`Replicator::hand_over`].
    pub(crate) fn say_farewell(&self) -> Result<(), Error> {
        locked(&self.shipper).say_farewell()
    }

    /// Returns the replication lag: the age of the oldest change that is not in the bucket. Does not block.
    pub(crate) fn behind(&self) -> Duration {
        let now = self.shared.clock.monotonic();
        self.shared.marks.read(|state| state.behind(now))
    }

    /// Reports replication lag, failing checkpoints and damaged journal objects. Does not block.
    pub(crate) fn health(&self) -> Vec<Condition> {
        let now = self.shared.clock.monotonic();
        let rejects_changes = self.expect_taking().is_err();
        let damage = self.old_files.damage();
        let mut conditions = Vec::new();
        self.shared.marks.read(|state| {
            let lag = state.behind(now);
            if rejects_changes && state.over.is_none() {
                let message = format!("all changes are refused: {}", cause(state));
                conditions.push(Concern::JournalBehind.because(message));
            } else if lag > WAIT_MAX {
                let message = format!(
                    "the changes of the last {} are on this machine alone: {}",
                    show_duration(lag),
                    cause(state)
                );
                conditions.push(Concern::JournalBehind.because(message));
            }
            if state.failure.is_none()
                && let Some(error) = &state.sweep_failure
            {
                let message = format!("old objects cannot be removed from the journal: {error}");
                conditions.push(Concern::JournalGrows.because(message));
            }
        });
        if let Some(message) = damage {
            conditions.push(Concern::JournalDamaged.because(message));
        }
        conditions
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.shared.marks.change(|state| state.end_with(Error::Interrupted));
    }
}

fn unconfirmed(state: &State, effect: &str) -> Error {
    Error::Later(format!("the bucket does not confirm changes, and {effect}: {}", cause(state)))
}

fn cause(state: &State) -> String {
    match state.failure.as_ref().or(state.sweep_failure.as_ref()) {
        Some(error) => error.to_string(),
        None => "the bucket is slow, or does not answer".to_owned(),
    }
}

/// Runs rounds until replication stops. Rounds that use the bucket are rate-limited by the configured interval.
fn replication_loop(shared: &Arc<Shared>, replicator: &Mutex<Shipper>) {
    let interval = shared.settings.put_every;
    let mut pause = Duration::ZERO;
    while shared.marks.wait_for_work(pause, interval) {
        let started_at = shared.clock.monotonic();
        let result =
            unless_crashed(|| Ok::<_, Error>(take_round(shared, replicator, CheckpointMode::Background)));
        let was_active = match result {
            Ok(was_active) => was_active,
            Err(panic) => {
                shared.marks.change(|state| state.failure = Some(panic));
                true
            }
        };
        let elapsed = shared.clock.monotonic().saturating_sub(started_at);
        pause = if was_active { interval.saturating_sub(elapsed) } else { Duration::ZERO };
    }
}

/// Runs a round, and then a checkpoint if one is due. Returns false if the round had nothing to write.
fn take_round(shared: &Arc<Shared>, replicator: &Mutex<Shipper>, mode: CheckpointMode) -> bool {
    let report = locked(replicator).take_round();
    match report {
        RoundReport::Idle => false,
        RoundReport::Ended => true,
        RoundReport::CheckpointDue(due) => {
            match mode {
                CheckpointMode::Inline => run_checkpoint(shared, due),
                CheckpointMode::Background => spawn_checkpoint(shared, due),
            }
            true
        }
    }
}

fn spawn_checkpoint(shared: &Arc<Shared>, due: DueCheckpoint) {
    let shared_for_thread = Arc::clone(shared);
    let spawned = std::thread::Builder::new()
        .name("checkpoint".to_owned())
        .spawn(move || run_checkpoint(&shared_for_thread, due));
    if let Err(error) = spawned {
        shared.marks.change(|state| {
            state.is_sweeping = false;
            state.sweep_failure = Some(error.into());
        });
    }
}

/// Writes a checkpoint, and publishes the outcome to the callers that wait for a purge.
fn run_checkpoint(shared: &Shared, due: DueCheckpoint) {
    let result = unless_crashed(|| checkpoint::make(shared, due.checkpoint));
    shared.marks.change(|state| {
        if result.is_ok() {
            state.swept = due.round;
        }
        state.is_sweeping = false;
        state.sweep_failure = result.err();
    });
}
