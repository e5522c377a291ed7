//! `DataCatalogue`: the in-memory registry of all chunks. One lock protects the `State`. Readers use an immutable
//! snapshot, and take no lock.
//!
//! API calls change the desired state, the task loop (`tasks.rs`) polls for the next action, and tasks report their
//! results. The catalogue does no I/O, and releases its lock before it notifies anyone.
//!
//! A chunk is *wanted* from its request until its deletion, and *ready* (or *visible*) while readers can find it. A
//! *hidden* chunk was published, but is deleted, corrupt or unavailable (`Away`). A *lease* keeps chunks on disk as a
//! pin does, but is stored in a file, and expires. An *assignment* replaces the whole set of wanted chunks.

pub(crate) mod chunk_ref;
pub(crate) mod snapshot;

mod action;
mod assignment_progress;
mod block_index;
mod by_id;
mod conflicts;
mod disks;
mod effects;
mod entry;
mod leases;
mod next_action;
mod progress;
mod queue;
mod ready_chunks;
mod report_leases;
mod report_status;
mod reports;
mod startup;
mod state;
mod unavailable;
mod wakeup;

use std::collections::HashSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use host::Clock;
use tokio::sync::{Notify, broadcast};

use crate::assignment::Dropping;
use crate::catalogue::assignment_progress::AssignmentProgress;
use crate::catalogue::chunk_ref::{ChunkRef, Locations};
use crate::catalogue::entry::{ActualState, Entry};
use crate::catalogue::ready_chunks::ReadyChunks;
use crate::catalogue::snapshot::SnapshotCell;
use crate::data_chunk::{BlockRange, ChunkId, DatasetId};
use crate::error::{Error, ErrorKind, Result};
use crate::event::{EVENTS_BEHIND_MAX, Event, Watch};
use crate::lease::{Lease, LeaseStatus};
use crate::on_disk::record::{HideReason, Record};
use crate::status::ChunkStatus;
use crate::sync::atomic::{AtomicBool, Ordering};
use crate::sync::{Condvar, Mutex, MutexGuard, PlainMutex, lock};

pub(crate) use self::action::{Action, DownloadOrder, Intent, Removal};
pub(crate) use self::disks::{DirSpace, Disks};
pub(crate) use self::effects::Effects;
pub(crate) use self::entry::{Defect, HiddenCopy, StagedParts, WantedChunk};
pub(crate) use self::leases::{LeaseChange, LeaseWork, LoadedLease, Moment};
pub(crate) use self::queue::{QueueKey, UNKNOWN_BYTES};
pub(crate) use self::startup::StartupContents;
pub(crate) use self::state::State;
pub(crate) use self::wakeup::Wakeup;

/// How long a blocking call waits for a lease file to be written or removed.
const LEASE_TIME_MAX: Duration = Duration::from_mins(1);

/// How many chunks have their leases looked up under one acquisition of the lock, so that other callers are not
/// starved.
const STATUSES_PER_LOCK: usize = 1024;

/// The registry of all chunks.
#[derive(Debug)]
pub(crate) struct DataCatalogue {
    /// Changed by calls and tasks. The lock is held only for work in memory.
    state: Mutex<State>,
    /// Notifies waiting threads after a change.
    changed: Condvar,
    /// Notifies waiting tasks after a change.
    changed_in_tasks: Notify,
    /// The snapshot that readers use without a lock.
    pub(crate) visible: SnapshotCell,
    /// The event channel. `None` after closing, which ends the watchers. Locked only to clone or take the sender.
    events: PlainMutex<Option<broadcast::Sender<Event>>>,
    /// Set under the state's lock, so a call is either rejected, or makes its change before the task loop ends.
    is_closed: AtomicBool,
    wakeup: Arc<Wakeup>,
    opened_at: Duration,
}

impl DataCatalogue {
    /// Builds the catalogue from what startup found. `locations` must be those of the ready chunks in `startup_contents`, and must
    /// notify `wakeup`.
    pub(crate) fn new(
        wakeup: Arc<Wakeup>,
        locations: Locations,
        spaces: Vec<DirSpace>,
        startup_contents: StartupContents,
        free_bytes_min: u64,
        chunks_in_flight_max: usize,
        clock: Clock,
    ) -> DataCatalogue {
        let mut ready_chunks = ReadyChunks::new(locations);
        let mut disks = Disks::new(spaces, free_bytes_min);
        let last_sequence = startup_contents.last_sequence();
        for ready_chunk in &startup_contents.ready {
            disks.adjust(ready_chunk.dir(), ready_chunk.bytes(), 0);
        }
        ready_chunks.load(startup_contents.ready);
        let snapshot = ready_chunks.changed().unwrap_or_default();

        let opened_at = clock.monotonic();
        let mut state = State::new(ready_chunks, disks, last_sequence, chunks_in_flight_max);
        // Leases come first, because they decide what may be removed.
        state.leases.load(startup_contents.leases, host::unix_ms(clock.wall()));
        for record in startup_contents.absent {
            state.found_absent(record);
        }
        for (record, why) in startup_contents.hidden {
            match why {
                HideReason::Damaged if state.leases.is_held(&record.id, record.dir) => {
                    state.unrepaired.insert(record.id);
                    state.found_away(record, Defect::Damaged);
                }
                HideReason::Unwanted | HideReason::Damaged => state.found_retired(record, why),
                HideReason::Away => state.found_away(record, Defect::Missing),
            }
        }
        for id in &startup_contents.unverified {
            state.mark_unverified(id);
        }
        for (id, staged) in startup_contents.staged {
            state.found_staged(id, staged);
        }

        DataCatalogue {
            state: Mutex::new(state),
            changed: Condvar::new(),
            changed_in_tasks: Notify::new(),
            visible: SnapshotCell::new(snapshot, clock),
            events: Some(broadcast::Sender::new(EVENTS_BEHIND_MAX)).into(),
            is_closed: AtomicBool::new(false),
            wakeup,
            opened_at,
        }
    }

    /// Returns the time since the data manager was opened.
    pub(crate) fn now(&self) -> Duration {
        self.visible.clock.monotonic().saturating_sub(self.opened_at)
    }

    pub(crate) fn watch(&self) -> Watch {
        let closed_receiver = || broadcast::channel(1).1;
        Watch {
            receiver: lock(&self.events).as_ref().map_or_else(closed_receiver, broadcast::Sender::subscribe),
        }
    }

    /// Rejects all further calls, and ends all waits and watchers. Running tasks can still report their results.
    pub(crate) fn close(&self) {
        self.change(|state, effects| {
            if !self.is_closed.swap(true, Ordering::AcqRel) {
                state.leases.close();
                effects.notifies_waiters = true;
            }
        });
        let events = lock(&self.events).take();
        drop(events);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // State changes are atomic. A panic in one is a bug, but must not block other callers.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the state under the lock.
    pub(crate) fn read<R>(&self, reader: impl FnOnce(&State) -> R) -> R {
        reader(&self.lock())
    }

    /// Changes the state under the lock, and publishes a new snapshot if needed. Then releases the lock, and applies
    /// the effects: cancellations, notifications and events.
    pub(crate) fn change<R>(&self, work: impl FnOnce(&mut State, &mut Effects) -> R) -> R {
        let mut effects = Effects { now: self.now(), ..Effects::default() };
        let mut state = self.lock();
        let result = work(&mut state, &mut effects);
        if let Some(snapshot) = state.ready_chunks.changed() {
            self.visible.publish(snapshot);
        }

        let notifies_waiters = effects.notifies_waiters || !effects.events.is_empty();
        state.changes += u64::from(notifies_waiters);
        let watchers = if effects.events.is_empty() { None } else { lock(&self.events).clone() };
        drop(state);

        // If this drops the last reference to a chunk, it wakes the task loop.
        drop(effects.released);
        for cancel in effects.cancels {
            cancel.cancel();
        }
        if notifies_waiters {
            self.changed.notify_all();
            self.changed_in_tasks.notify_waiters();
        }
        if let Some(watchers) = watchers {
            for event in effects.events {
                // An error means that there are no watchers.
                drop(watchers.send(event));
            }
        }
        if effects.wakes {
            self.wakeup.notify();
        }
        result
    }

    // ---- API calls ----

    /// Like `change`, but fails if the data manager is closed.
    fn call<R>(&self, work: impl FnOnce(&mut State, &mut Effects) -> Result<R>) -> Result<R> {
        self.change(|state, effects| if self.is_closed() { Err(closed()) } else { work(state, effects) })
    }

    pub(crate) fn get(&self, id: &ChunkId) -> Option<ChunkRef> {
        self.lock().ready_chunks.get(id).map(|ready_chunk| ChunkRef::pin(ready_chunk, &self.visible.clock))
    }

    pub(crate) fn want(&self, wanted: WantedChunk) -> Result<()> {
        self.call(|state, effects| state.want(wanted, effects))
    }

    /// Deletes a chunk. Returns whether the chunk was known, and its deletion can be made durable.
    pub(crate) fn unwant(&self, id: ChunkId) -> bool {
        self.call(
            |state, effects| Ok(state.unwant(id, effects) && state.dir_blocking_deletion(&id).is_none()),
        )
        .unwrap_or(false)
    }

    /// Makes `wanted` the current assignment, with this id. `drop` says when the other chunks are deleted.
    pub(crate) fn apply(&self, id: String, drop: Dropping, wanted: Vec<WantedChunk>) -> Result<()> {
        let members: HashSet<ChunkId> = wanted.iter().map(|wanted| wanted.chunk.id).collect();
        let assignment = AssignmentProgress::new(id, members, drop);
        self.call(|state, effects| state.apply(assignment, wanted, effects))
    }

    /// Returns the id of the current assignment, if all its chunks are ready.
    pub(crate) fn applied(&self) -> Option<String> {
        self.lock().assignment.as_ref().and_then(AssignmentProgress::applied).map(str::to_string)
    }

    pub(crate) fn set_limits(&self, free_bytes_min: u64, chunks_in_flight_max: usize) -> Result<()> {
        self.call(|state, effects| {
            state.disks.set_free_bytes_min(free_bytes_min);
            state.chunks_in_flight_max = chunks_in_flight_max;
            state.retry_waiting_for_space(effects.now);
            effects.wakes = true;
            Ok(())
        })
    }

    /// Calls `poll` after every change until it returns a value. Returns `None` if `timeout` passes first.
    pub(crate) fn wait_for<R>(
        &self,
        timeout: Duration,
        mut poll: impl FnMut(&DataCatalogue) -> Option<R>,
    ) -> Option<R> {
        let deadline = self.now().saturating_add(timeout);
        loop {
            let changes_seen = self.lock().changes;
            if let Some(value) = poll(self) {
                return Some(value);
            }
            let time_left = deadline.saturating_sub(self.now());
            if time_left.is_zero() {
                return None;
            }

            // The wait ends at once if anything has changed since `changes_seen` was read.
            let state = self.lock();
            let waited =
                self.changed.wait_timeout_while(state, time_left, |state| state.changes == changes_seen);
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// Like `wait_for`, but async and without a time limit. To stop waiting, drop the future.
    pub(crate) async fn wait_for_in_task<R>(&self, mut poll: impl FnMut(&DataCatalogue) -> Option<R>) -> R {
        loop {
            let mut changed_in_tasks = std::pin::pin!(self.changed_in_tasks.notified());
            // Registers the waiter before polling, so that no change is missed.
            changed_in_tasks.as_mut().enable();
            if let Some(value) = poll(self) {
                return value;
            }
            changed_in_tasks.await;
        }
    }

    // ---- leases ----

    /// Returns the current time on both clocks.
    fn moment(&self) -> Moment {
        Moment { now: self.now(), wall_ms: host::unix_ms(self.visible.clock.wall()) }
    }

    /// Takes, renews or ends a lease. The task loop then writes or removes its file.
    pub(crate) fn change_lease(
        &self,
        change: impl FnOnce(&mut State, Moment) -> Result<LeaseChange>,
    ) -> Result<LeaseChange> {
        let moment = self.moment();
        self.call(|state, effects| {
            effects.wakes = true;
            change(state, moment)
        })
    }

    /// Waits until a lease is written or removed in all its data directories. Blocks the thread.
    pub(crate) fn wait_lease(&self, change: LeaseChange) -> Result<Lease> {
        let outcome = self.wait_for(LEASE_TIME_MAX, |_| change.outcome.get().cloned());
        lease_result(change.lease, outcome)
    }

    /// Like `wait_lease`, but async and without a time limit.
    pub(crate) async fn wait_lease_in_task(&self, change: LeaseChange) -> Result<Lease> {
        let outcome = self.wait_for_in_task(|_| change.outcome.get().cloned()).await;
        lease_result(change.lease, Some(outcome))
    }

    pub(crate) fn leases(&self) -> Vec<LeaseStatus> {
        let moment = self.moment();
        self.lock().lease_statuses(moment)
    }

    // ---- current state ----

    pub(crate) fn statuses(&self, is_selected: impl Fn(&DatasetId, &BlockRange) -> bool) -> Vec<ChunkStatus> {
        let now = self.now();
        let clock = &self.visible.clock;
        let (mut statuses, ready) = {
            let state = self.lock();
            (state.unready_statuses(now, clock, &is_selected), self.visible.load())
        };
        // There may be a million ready chunks, so they are listed without the lock.
        let ready = ready.iter().filter(|chunk| is_selected(chunk.dataset_id(), &chunk.block_range()));
        statuses.extend(ready.map(|chunk| report_status::ready_status(chunk, clock)));
        self.add_lease_names(&mut statuses);
        statuses
    }

    /// Returns the status of all chunks that are not ready.
    pub(crate) fn statuses_unready(&self) -> Vec<ChunkStatus> {
        let now = self.now();
        let clock = &self.visible.clock;
        let mut statuses = self.lock().unready_statuses(now, clock, &|_, _| true);
        self.add_lease_names(&mut statuses);
        statuses
    }

    fn add_lease_names(&self, statuses: &mut [ChunkStatus]) {
        for batch in statuses.chunks_mut(STATUSES_PER_LOCK) {
            let state = self.lock();
            for status in batch {
                status.leases = state.leases.holding(&status.id);
            }
        }
    }

    pub(crate) fn status(&self, id: &ChunkId) -> Option<ChunkStatus> {
        let now = self.now();
        self.lock().status(now, &self.visible.clock, id)
    }

    pub(crate) fn is_known(&self, id: &ChunkId) -> bool {
        let state = self.lock();
        state.ready_chunks.get(id).is_some() || state.entries.contains_key(id)
    }

    /// Returns whether a chunk is ready, wanted or being removed. An unavailable chunk that is not wanted does not
    /// count.
    pub(crate) fn is_present_or_pending(&self, id: &ChunkId) -> bool {
        let state = self.lock();
        let is_present_or_pending =
            |entry: &Entry| entry.wanted.is_some() || !matches!(entry.actual, ActualState::Away);
        state.ready_chunks.get(id).is_some() || state.entries.get(id).is_some_and(is_present_or_pending)
    }

    // ---- the task loop ----

    pub(crate) fn next_action(&self) -> Option<Action> {
        let is_unpinned = self.wakeup.take_unpinned();
        self.change(|state, effects| {
            if is_unpinned {
                state.collect_unpinned();
            }
            state.next_action(effects)
        })
    }

    /// Returns the time until the next timer is due, when `next_action` may have more work.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        let now = self.now();
        self.lock().next_time(now).map(|due_at| due_at.saturating_sub(now))
    }

    /// Stops all writes to a data directory until the next startup, because an fsync has failed or it was lost.
    pub(crate) fn poison(&self, dir: u16, reason: &str) {
        self.change(|state, effects| state.disks.poison(dir, reason, effects));
    }

    // ---- task results ----

    pub(crate) fn published(&self, task: u64, record: &Record) {
        self.change(|state, effects| state.published(task, record, effects));
    }

    /// Counts a panic of a task other than a download. Downloads report a panic as their error.
    pub(crate) fn panicked(&self) {
        self.change(|state, _| state.counters.panics += 1);
    }

    pub(crate) fn removed(&self, id: ChunkId, task: u64) {
        self.change(|state, effects| state.removed(id, task, effects));
    }
}

/// Returns the error of a call to a closed data manager.
pub(crate) fn closed() -> Error {
    Error::new(ErrorKind::Closed, "the data manager is closed: open it again")
}

/// Converts the outcome of a lease change to a result. `None` means that the wait timed out.
fn lease_result(
    lease: Lease,
    outcome: Option<std::result::Result<(), (ErrorKind, String)>>,
) -> Result<Lease> {
    let failed = |kind, reason: &str| Err(Error::new(kind, format!("the lease {}: {reason}", lease.name)));
    match outcome {
        Some(Ok(())) => Ok(lease),
        Some(Err((kind, reason))) => failed(kind, &reason),
        None => failed(ErrorKind::TimedOut, "the disk operation timed out"),
    }
}

#[cfg(test)]
#[path = "../tests/unit/interleavings.rs"]
mod interleavings;

#[cfg(test)]
#[path = "../tests/unit/catalogue.rs"]
mod tests;
