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
//! | [`image`], [`object`], [`lineage`] | the replicated state, its encoding and its descent; pure |
//! | [`store`] | access to the bucket |
//! | [`local`], [`local_position`], [`history`], [`stand_ins`] | what the data directory knows about the journal |
//! | [`replicator`] | replication rounds, built on [`capture`], [`upload`] and [`entry_writer`] (heartbeats) |
//! | [`rounds`], [`progress`] | the threads of the rounds, and their progress for callers that wait for a commit |
//! | [`audit`], [`checkpoint`] | maintenance, which keeps the journal complete and short |
//! | [`reconcile`] | what happens to the directory at a start, built on [`load`], [`restore`] and [`staging`] |
//! | [`standbys`] | the probes of standbys, whose absence makes heartbeats frequent |
//! | [`last_entry`], [`remote_files`] | watching an owner; fetching old data files after a failover |
//! | [`check`] | `store check` and `store accept-loss` |

mod audit;
mod capture;
pub(crate) mod check;
mod checkpoint;
mod context;
mod entry_writer;
mod history;
pub(crate) mod image;
pub(crate) mod last_entry;
mod lineage;
pub(crate) mod load;
mod local;
pub(crate) mod local_position;
pub(crate) mod object;
mod progress;
pub(crate) mod reconcile;
pub(crate) mod remote_files;
mod replicator;
mod restore;
mod rounds;
mod staging;
mod stand_ins;
pub(crate) mod standbys;
pub(crate) mod store;
mod upload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use host::{Clock, locked};
use quantity::show_duration;
use tokio::time::timeout;

use crate::condition::{Condition, ConditionKind};
use crate::error::Error;
use crate::journal::context::JournalContext;
use crate::journal::local_position::LocalPosition;
use crate::journal::progress::{RoundProgress, RoundState};
use crate::journal::reconcile::{IfBehind, Outcome};
use crate::journal::remote_files::RemoteFiles;
use crate::journal::replicator::Replicator;
use crate::journal::rounds::{MaintenanceMode, replication_loop, run_round};
use crate::journal::store::JournalStore;
use crate::log::stream_log::StreamLog;
use crate::metadata::claim::{Ack, JournalGuarantee};
use crate::metadata::dir::{ChangeScope, STREAMS, StreamsDir};
use crate::metadata::ownership::{IfClaimed, Ownership};

/// An idle owner writes a heartbeat (an empty entry) this often.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);

/// A standby starts a failover after this long without a new journal entry, which is three missed heartbeats.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(9);

/// The heartbeat interval of an owner that misses the probes of a standby.
const SHORT_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);

/// The failover timeout of a standby whose probes fail too.
pub(crate) const SHORT_FAILOVER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Backpressure for `--ack bucket`: new changes are rejected once replication rounds have failed to commit for this
/// long.
const BACKPRESSURE_THRESHOLD: Duration = Duration::from_secs(5);

/// How long an accepted change waits for its commit in the bucket.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a query waits for the fencing check after this server has stalled.
const FENCING_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The same, if a standby may have taken over, and the bucket has not failed so far.
const SLOW_FENCING_CHECK_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a shutdown waits for its audit. A slow listing must not prevent the handover.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The error text for a change that timed out waiting for its commit in the bucket, and so may or may not be stored.
const OUTCOME_UNKNOWN: &str = "the change may or may not have been applied yet";

/// Configuration of the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalSettings {
    /// Whether a change is acknowledged once it is on the local disk, or only after its commit in the bucket.
    pub ack: Ack,
    /// The minimum interval between the starts of two replication rounds. A backlog of 8 MiB starts a round at once.
    pub round_interval: Duration,
    /// How many 16 MiB transfers may be in flight. Rounds and checkpoints each have this limit.
    pub transfers: usize,
}

/// The journal of this process. Dropping it stops replication.
#[derive(Debug)]
pub(crate) struct Journal {
    shared: Arc<JournalContext>,
    replicator: Arc<Mutex<Replicator>>,
    remote_files: RemoteFiles,
    /// Set once the replication thread runs. Until then, and in simulations, a caller that waits for a round runs it.
    thread_started: OnceLock<()>,
    /// Unfinished calls of [`Journal::purge`] by table. A call that timed out and is retried keeps waiting for the same
    /// checkpoint.
    purges: Mutex<BTreeMap<String, PendingPurge>>,
}

#[derive(Clone, Copy, Debug)]
struct PendingPurge {
    /// Chosen by the caller of `Journal::purge`, to tell a retry from a new call.
    purge_id: u64,
    /// The log files to purge, which are already deleted locally, are gone from the journal too once a checkpoint of
    /// this replication round or a later one has finished.
    round: u64,
}

impl JournalSettings {
    /// Returns what this server's ownership claim tells standbys: its `--ack` mode, and whether the journal has every
    /// change that it acknowledged.
    pub(crate) fn guarantee(self, dir: &StreamsDir) -> Result<JournalGuarantee, Error> {
        let is_covered = self.ack == Ack::Bucket && LocalPosition::read(dir)?.is_covered;
        Ok(JournalGuarantee { ack: self.ack, is_covered })
    }
}

/// Returns whether a process that held `claim`, or a later one, has reconciled the data directory with the journal.
pub(crate) fn is_reconciled(dir: &StreamsDir, claim: u64) -> Result<bool, Error> {
    Ok(LocalPosition::read(dir)?.end.claim >= claim)
}

impl Journal {
    /// Creates the journal of a data directory, and reads its `LocalPosition` from disk. Sends no request to the
    /// bucket.
    pub(crate) fn open(
        settings: JournalSettings,
        dir: &Arc<StreamsDir>,
        ownership: &Arc<Ownership>,
        clock: &Clock,
    ) -> Result<Journal, Error> {
        restore::resolve_replacements(dir)?;
        let position_at_open = LocalPosition::read(dir)?;
        dir.enable_dirty_tracking();

        let claims = ownership.claims();
        let store = JournalStore::new(&claims.store, &claims.namespace, settings.transfers)?;
        let image = Arc::default();
        let remote_files = RemoteFiles::new(store.clone(), Arc::clone(&image));
        let shared = Arc::new(JournalContext {
            settings,
            position_at_open,
            store,
            dir: Arc::clone(dir),
            ownership: Arc::clone(ownership),
            clock: clock.clone(),
            image,
            written_checkpoint: Mutex::default(),
            last_verified: Mutex::default(),
            progress: RoundProgress::new(clock),
            has_threads: OnceLock::new(),
            logs: Mutex::default(),
            standbys: Mutex::default(),
            parts_allocated: 0.into(),
        });

        let replicator = Arc::new(Mutex::new(Replicator::new(&shared)));
        Ok(Journal {
            shared,
            replicator,
            remote_files,
            thread_started: OnceLock::new(),
            purges: Mutex::default(),
        })
    }

    /// Returns whether a change is acknowledged only after its commit in the bucket (`--ack bucket`).
    pub(crate) fn acks_from_bucket(&self) -> bool {
        self.shared.settings.ack == Ack::Bucket
    }

    /// Returns whether the data directory was in use before this process started. If not, only the journal knows which
    /// streams exist.
    pub(crate) fn was_used_before(&self) -> bool {
        self.shared.position_at_open != LocalPosition::EMPTY
    }

    /// Claims the namespace, and restores from the journal whatever the data directory lacks. No stream may be open
    /// yet.
    pub(crate) fn reconcile(&self, if_claimed: IfClaimed) -> Result<Outcome, Error> {
        let if_behind = if if_claimed == IfClaimed::TakeOver { IfBehind::Merge } else { IfBehind::Restore };
        locked(&self.replicator).reconcile(if_behind)
    }

    /// Lets the journal write heartbeats from a thread of their own. Must be called before anything is written.
    pub(crate) fn allow_threads(&self) {
        self.shared.has_threads.get_or_init(|| ());
    }

    /// Writes a heartbeat during a long startup, so that no standby starts a failover.
    pub(crate) fn heartbeat(&self) {
        locked(&self.replicator).heartbeat();
    }

    /// Replicates a stream from now on, until its log is closed. The log must not be open yet.
    pub(crate) fn add_log(&self, table: &str, log: &Arc<StreamLog>) {
        log.attach_journal(self.remote_files.fetcher_for(table), self.acks_from_bucket());
        locked(&self.shared.logs).insert(table.to_owned(), Arc::downgrade(log));
        self.shared.dir.mark_dirty(ChangeScope::Table(table));
    }

    /// With `--ack disk`, records durably that the data directory may from now on have acknowledged changes that the
    /// journal lacks. Must be called before the server accepts its first change.
    pub(crate) fn prepare_for_writes(&self) -> Result<(), Error> {
        let position = LocalPosition::read(&self.shared.dir)?;
        if position.is_covered && !self.acks_from_bucket() {
            LocalPosition { is_covered: false, ..position }.save(self.shared.dir.disk())?;
        }
        Ok(())
    }

    /// Starts the replication thread.
    pub(crate) fn start(&self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let replicator = Arc::clone(&self.replicator);
        std::thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || replication_loop(&shared, &replicator))?;
        self.thread_started.get_or_init(|| ());
        Ok(())
    }

    fn is_started(&self) -> bool {
        self.thread_started.get().is_some()
    }

    /// Runs a round in the calling thread, followed by an audit or a checkpoint if one is due.
    pub(crate) fn run_round(&self) -> Result<(), Error> {
        let mode = if self.shared.has_threads.get().is_some() {
            MaintenanceMode::Background
        } else {
            MaintenanceMode::Inline
        };
        run_round(&self.shared, &self.replicator, mode);
        match self.shared.progress.read(|state| state.round_error.clone()) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Tells the replication thread that a change of this size is on the disk. Does not block.
    pub(crate) fn record_change(&self, bytes: usize) {
        self.shared.progress.record_change(bytes);
    }

    /// Backpressure for `--ack bucket`: rejects a new change while the bucket commits nothing, because the change could
    /// not be acknowledged. Does not block.
    pub(crate) fn ensure_accepting_writes(&self) -> Result<(), Error> {
        if !self.acks_from_bucket() {
            return Ok(());
        }
        let now = self.shared.clock.monotonic();
        self.shared.progress.read(|state| {
            if let Some(reason) = &state.stop_reason {
                return Err(reason.clone());
            }
            if let Some(since) = state.uncommitted_since
                && now.saturating_sub(since) > BACKPRESSURE_THRESHOLD
            {
                return Err(not_committed_error(state, "nothing was changed"));
            }
            Ok(())
        })
    }

    /// Waits until all changes made so far are committed in the bucket, or until `is_replicated` reports that the
    /// caller's own change is.
    pub(crate) async fn wait_for_commit(
        &self,
        scope: ChangeScope<'_>,
        is_replicated: impl Fn() -> bool,
    ) -> Result<(), Error> {
        if is_replicated() {
            return Ok(());
        }
        let progress = &self.shared.progress;
        let round = progress.request_round();
        let outcome = |state: &RoundState| {
            if is_replicated() {
                return Some(Ok(()));
            }
            state.outcome(&state.committed, round, scope)
        };
        if !self.is_started() {
            return self.wait_blocking(Duration::ZERO, outcome);
        }
        match self.wait_until(COMMIT_TIMEOUT, outcome).await {
            Some(result) => result,
            None => Err(progress.read(|state| not_committed_error(state, OUTCOME_UNKNOWN))),
        }
    }

    /// Waits until `poll`, which is called with the current `RoundState`, returns a value. Returns `None` on timeout.
    async fn wait_until<T>(
        &self,
        time_limit: Duration,
        poll: impl Fn(&RoundState) -> Option<T>,
    ) -> Option<T> {
        let progress = &self.shared.progress;
        let waiting = timeout(time_limit, async {
            loop {
                // Subscribe before reading the state, so that no wakeup is lost.
                let changed = progress.changed_async.notified();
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
    pub(crate) fn flush(&self, table: &str) -> Result<(), Error> {
        let round = self.shared.progress.request_round();
        self.wait_blocking(COMMIT_TIMEOUT, |state| {
            state.outcome(&state.committed, round, ChangeScope::Table(table))
        })
    }

    /// Forces a checkpoint, and blocks until no journal object contains the files that were deleted from the table's
    /// log before the first call with this `purge_id`.
    pub(crate) fn purge(&self, table: &str, purge_id: u64) -> Result<(), Error> {
        let progress = &self.shared.progress;
        let round = self.round_for_purge(table, purge_id);
        progress.update(|state| state.checkpoint_requested = state.checkpoint_requested.max(round));
        // Request a replication round, because a checkpoint only starts at the end of one.
        progress.request_round();
        let outcome =
            |state: &RoundState| state.outcome(&state.checkpointed, round, ChangeScope::Table(table));
        let result = self.wait_blocking(COMMIT_TIMEOUT, outcome);
        if progress.read(outcome).is_some() {
            locked(&self.purges).remove(table);
        }
        result
    }

    /// Returns the replication round whose checkpoint `Journal::purge` has to wait for. A retry with the same
    /// `purge_id` gets the same round.
    fn round_for_purge(&self, table: &str, purge_id: u64) -> u64 {
        let mut purges = locked(&self.purges);
        if let Some(pending) = purges.get(table)
            && pending.purge_id == purge_id
        {
            return pending.round;
        }
        let round = self.shared.progress.request_round();
        purges.insert(table.to_owned(), PendingPurge { purge_id, round });
        round
    }

    /// Blocks until `outcome` returns a result. Without a replication thread, runs one round instead of waiting.
    fn wait_blocking(
        &self,
        time_limit: Duration,
        outcome: impl Fn(&RoundState) -> Option<Result<(), Error>>,
    ) -> Result<(), Error> {
        let progress = &self.shared.progress;
        if !self.is_started() {
            // Ignore the replication round's error here: `RoundState` keeps it, and `progress.wait` returns it through
            // `outcome`.
            drop(self.run_round());
        }
        let time_limit = if self.is_started() { time_limit } else { Duration::ZERO };
        match progress.wait(time_limit, outcome) {
            Some(result) => result,
            None => Err(progress.read(|state| not_committed_error(state, OUTCOME_UNKNOWN))),
        }
    }

    /// Fencing for reads with `--ack bucket`: fails if another server has taken over while this one was stalled. A
    /// bucket that is known to be unreachable delays a query by at most [`FENCING_CHECK_TIMEOUT`].
    pub(crate) async fn ensure_current(&self) -> Result<(), Error> {
        let progress = &self.shared.progress;
        let now = self.shared.clock.monotonic();
        if !self.acks_from_bucket() {
            return Ok(());
        }
        // A round within the failover timeout makes a new fencing check unnecessary: each round checks for a later claim,
        // and a standby waits that long before it takes over.
        let (is_timeout_short, has_standby) = {
            let standbys = locked(&self.shared.standbys);
            (standbys.was_one_missed(now), standbys.has_had_one())
        };
        let age_max = if is_timeout_short { SHORT_FAILOVER_TIMEOUT } else { FAILOVER_TIMEOUT };
        let recent_round = |state: &RoundState| {
            let is_recent = now.saturating_sub(state.last_round_start) < age_max;
            (is_recent || state.stop_reason.is_some()).then_some(())
        };
        if self.is_started() && progress.read(recent_round).is_none() {
            let may_be_slow = has_standby && progress.read(|state| state.round_error.is_none());
            progress.request_round();
            let time_limit = if may_be_slow { SLOW_FENCING_CHECK_TIMEOUT } else { FENCING_CHECK_TIMEOUT };
            self.wait_until(time_limit, recent_round).await;
        }
        self.shared.ownership.ensure_not_fenced()
    }

    /// Records the probe of a standby that can take over. Does not block.
    pub(crate) fn record_probe(&self, id: u64, spare_bytes: u64) {
        locked(&self.shared.standbys).record_probe(id, spare_bytes, self.shared.clock.monotonic());
    }

    /// Returns whether there is a standby, and each has disk space for all logs and for `extra_bytes`. Does not block.
    pub(crate) fn has_standby_with_space(&self, extra_bytes: u64) -> bool {
        let spare = locked(&self.shared.standbys).spare_bytes(self.shared.clock.monotonic());
        let logs: u64 = locked(&self.shared.image).data_files().map(|(_, _, file)| file.len).sum();
        // The margin keeps two servers whose disks the logs fill from taking turns.
        spare.is_some_and(|spare| spare.saturating_sub(extra_bytes) > logs + logs / 4)
    }

    /// Waits until replication has stopped for good, and returns the reason.
    pub(crate) async fn wait_until_stopped(&self) -> Error {
        loop {
            if let Some(reason) =
                self.wait_until(Duration::from_hours(1), |state| state.stop_reason.clone()).await
            {
                return reason;
            }
        }
    }

    /// The fencing check, with the journal's short timeout.
    pub(crate) fn ensure_owner(&self) -> Result<(), Error> {
        self.shared.ensure_owner()
    }

    /// Stops replication because this server is fenced. Does not block.
    pub(crate) fn stop(&self, reason: Error) {
        self.shared.progress.update(|state| state.stop(reason));
    }

    /// Audits the journal now, and uploads what it lacks. Waits for at most [`AUDIT_TIMEOUT`].
    pub(crate) fn audit(&self) {
        self.request_audit();
        let is_done = |state: &RoundState| {
            let has_ended = !state.is_audit_requested && !state.is_checkpointing;
            (has_ended || state.stop_reason.is_some() || state.round_error.is_some()).then_some(Ok(()))
        };
        let _reported_by_the_handover = self.wait_blocking(AUDIT_TIMEOUT, is_done);
    }

    fn request_audit(&self) {
        self.shared.progress.update(|state| state.is_audit_requested = true);
        self.shared.progress.request_round();
    }

    /// Returns whether an audit has found objects missing since the last call. Does not block.
    pub(crate) fn take_has_lost_objects(&self) -> bool {
        self.shared.progress.update(|state| std::mem::take(&mut state.has_lost_objects))
    }

    pub(crate) fn remote_files(&self) -> &RemoteFiles {
        &self.remote_files
    }

    /// Gives up the bytes of a table's log that the bucket has lost. Does not block.
    pub(crate) fn accept_loss(&self, table: &str) {
        locked(&self.shared.image).give_up(&format!("{STREAMS}/{table}"));
        self.request_audit();
    }

    /// Hands the namespace over to a standby, which then need not wait for the failover timeout. See
    /// [`Replicator::hand_over`].
    pub(crate) fn hand_over(&self) -> Result<(), Error> {
        locked(&self.replicator).hand_over()
    }

    /// Returns the replication lag: the age of the oldest change that is not in the bucket. Does not block.
    pub(crate) fn lag(&self) -> Duration {
        let now = self.shared.clock.monotonic();
        self.shared.progress.read(|state| state.lag(now))
    }

    /// Reports replication lag, failing checkpoints and lost journal objects. `stream_of` returns the name of a
    /// table's stream. Does not block.
    pub(crate) fn health(&self, stream_of: impl Fn(&str) -> Option<String>) -> Vec<Condition> {
        let now = self.shared.clock.monotonic();
        let rejects_changes = self.ensure_accepting_writes().is_err();
        let mut conditions = Vec::new();

        self.shared.progress.read(|state| {
            let lag = state.lag(now);
            if rejects_changes && state.stop_reason.is_none() {
                let message = format!("all changes are rejected: {}", describe_cause(state));
                conditions.push(ConditionKind::JournalLagging.with_message(message));
            } else if lag > COMMIT_TIMEOUT {
                let message = format!(
                    "the changes of the last {} are only on this machine: {}",
                    show_duration(lag),
                    describe_cause(state)
                );
                conditions.push(ConditionKind::JournalLagging.with_message(message));
            }
            if state.round_error.is_none()
                && let Some(error) = &state.checkpoint_error
            {
                let message = format!("old objects cannot be removed from the journal: {error}");
                conditions.push(ConditionKind::CheckpointFailing.with_message(message));
            }
        });

        for (table, objects) in self.remote_files.lost_objects() {
            let stream = stream_of(&table);
            let message = format!(
                "records of {} were in {} that the journal has lost, such as {}",
                stream.as_ref().unwrap_or(&table),
                quantity::counted(objects.len(), "object"),
                objects.first().map_or("", String::as_str)
            );
            conditions.push(Condition { stream, ..ConditionKind::JournalDamaged.with_message(message) });
        }
        conditions
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.shared.progress.update(|state| state.stop(Error::Interrupted));
    }
}

fn not_committed_error(state: &RoundState, effect: &str) -> Error {
    let message = format!("the bucket does not confirm changes, and {effect}: {}", describe_cause(state));
    match state.round_error.as_ref().or(state.checkpoint_error.as_ref()) {
        Some(source) => Error::unavailable_because(message, source.clone()),
        None => Error::unavailable(message),
    }
}

fn describe_cause(state: &RoundState) -> String {
    match state.round_error.as_ref().or(state.checkpoint_error.as_ref()) {
        Some(error) => error.to_string(),
        None => "the bucket is slow, or does not respond".to_owned(),
    }
}

#[cfg(test)]
#[path = "../../tests/unit/journal.rs"]
mod tests;
