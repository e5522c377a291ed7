//! The part of the catalogue's `State` that decides which action the task loop starts next, and when its next timer
//! is due. Does no I/O.
//!
//! An *intent* is a journal record that hides a chunk from readers, or shows it again. A *retired* chunk is hidden,
//! and is removed once no pin or *lease* (a durable pin that expires) holds it. *Staged parts* are a partial
//! download, and *leftovers* are those of an earlier run. An *idle* download waits for its source.

use std::sync::Arc;
use std::time::Duration;

use crate::cancel::CancelToken;
use crate::catalogue::action::{Action, DownloadOrder, Intent, Removal};
use crate::catalogue::assignment_progress::AssignmentProgress;
use crate::catalogue::effects::Effects;
use crate::catalogue::entry::{ActualState, Entry, StagedParts};
use crate::catalogue::progress::StagingProgress;
use crate::catalogue::state::State;
use crate::catalogue::unavailable::is_held;
use crate::data_chunk::ChunkId;
use crate::download_error::{DownloadError, DownloadErrorKind};
use crate::event::Event;
use crate::sorted::sorted;

/// The maximum number of concurrent removals. Most of them only wait for a shared fsync.
const REMOVING_MAX: usize = 128;

/// The maximum number of concurrent downloads, including idle ones that wait for their sources, as a multiple of
/// `chunks_in_flight_max`.
const WITH_IDLE_FACTOR_MAX: usize = 8;

/// Staged parts that no call has requested are removed after this time.
const LEFTOVER_AGE: Duration = Duration::from_hours(1);

/// The space reserved for a download until its size is known.
const INITIAL_RESERVATION_BYTES: u64 = 1 << 20;

impl State {
    /// Returns the next task to start, if there is one.
    pub(crate) fn next_action(&mut self, effects: &mut Effects) -> Option<Action> {
        self.check_assignment(effects);
        self.retry_intents(effects.now);
        if !self.intents.is_empty() {
            return Some(Action::WriteIntents(self.intents.drain(..).collect()));
        }
        if let Some(work) = self.leases.next_work(effects.now) {
            return Some(Action::Lease(work));
        }
        if self.removing < REMOVING_MAX
            && let Some(action) = self.next_removal(effects.now)
        {
            return Some(action);
        }
        if let Some(action) = self.next_recheck(effects.now) {
            return Some(action);
        }
        self.next_download(effects)
    }

    /// Returns whether an intent still matches the state of its chunk.
    fn is_current(&self, intent: &Intent) -> bool {
        let Intent { record, hidden } = intent;
        let current = match self.ready_chunks.get(&record.id) {
            Some(ready_chunk) => Some((ready_chunk.sequence(), None)),
            None => self
                .entries
                .get(&record.id)
                .and_then(Entry::hidden)
                .map(|(hidden_record, why)| (hidden_record.sequence, Some(why))),
        };
        current == Some((record.sequence, *hidden))
    }

    /// Requeues the intents whose write failed, and whose retry is due by `now`.
    fn retry_intents(&mut self, now: Duration) {
        while self.intents_later.front().is_some_and(|(retry_at, _)| *retry_at <= now)
            && let Some((_, intents)) = self.intents_later.pop_front()
        {
            // A newer intent for the same chunk may have been written in the meantime. An older one must not
            // follow it.
            let current = intents.into_iter().filter(|intent| self.is_current(intent));
            let current: Vec<Intent> = current.collect();
            self.intents.extend(current);
        }
    }

    /// Returns the intents that have not been written yet, including those that failed earlier for lack of
    /// space.
    pub(crate) fn take_intents(&mut self) -> Vec<Intent> {
        self.retry_intents(Duration::MAX);
        self.intents.drain(..).collect()
    }

    /// Returns the actions that must run before closing, because the next startup would not know of them: lease
    /// changes, and the removal of staged parts whose chunks were deleted.
    pub(crate) fn last_actions(&mut self) -> Vec<Action> {
        let mut actions: Vec<Action> = self.leases.take_work().map(Action::Lease).collect();
        for id in sorted(self.removals.iter().copied()) {
            let task = self.next_task();
            if let Some(Entry {
                actual: actual @ ActualState::Nothing,
                wanted: None,
                staged: Some(staged),
                ..
            }) = self.entries.get_mut(&id)
            {
                *actual = ActualState::Removing { task, why: None };
                self.removing += 1;
                actions.push(Action::Discard { task, id, dir: staged.dir });
            }
        }
        actions
    }

    fn next_removal(&mut self, now: Duration) -> Option<Action> {
        self.drop_old_leftovers(now);
        while self.removals_later.first().is_some_and(|(retry_at, _)| *retry_at <= now)
            && let Some((_, id)) = self.removals_later.pop_first()
        {
            self.removals.push_back(id);
        }

        while let Some(id) = self.removals.pop_front() {
            let task = self.next_task();
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            let (action, why) = match (&entry.actual, &entry.copy) {
                (ActualState::Retired { .. }, Some(copy)) if self.leases.is_held(&id, copy.record.dir) => {
                    // The chunk stays until the lease ends. Then all retired chunks are checked again.
                    self.retired.insert(id);
                    continue;
                }
                // The chunk may have been requested, pinned and deleted again since it was queued.
                (&ActualState::Retired { why, is_recorded: true }, Some(copy))
                    if copy.pinned.strong_count() == 0 =>
                {
                    let record = copy.record.clone();
                    let leases = &self.leases;
                    let is_removable = |dir: &u16| *dir != record.dir && !leases.is_held(&id, *dir);
                    let elsewhere = self.disks.writable().filter(is_removable).collect();
                    (Action::Remove(Removal { task, record, why, elsewhere }), Some(why))
                }
                (ActualState::Nothing, _) if entry.wanted.is_none() => {
                    (Action::Discard { task, id, dir: entry.staged.map_or(0, |staged| staged.dir) }, None)
                }
                _ => continue,
            };

            entry.actual = ActualState::Removing { task, why };
            self.retired.remove(&id);
            self.removing += 1;
            return Some(action);
        }
        None
    }

    /// Queues the removal of hidden chunks that are no longer in use. Must be called after a pin was dropped
    /// or a lease has ended.
    pub(crate) fn collect_unpinned(&mut self) {
        self.retire_unused_damaged();
        let entries = &self.entries;
        let leases = &self.leases;
        let is_removable = |id: &ChunkId| match entries.get(id) {
            Some(Entry { actual: ActualState::Retired { is_recorded, .. }, copy: Some(copy), .. }) => {
                *is_recorded && !is_held(leases, copy)
            }
            _ => false,
        };
        let removable_ids = sorted(self.retired.iter().filter(|id| is_removable(id)).copied());
        for id in removable_ids {
            self.retired.remove(&id);
            self.removals.push_back(id);
        }
    }

    /// Returns whether all download slots are taken. An idle download frees its slot, up to a limit on the total.
    fn is_full(&self) -> bool {
        self.staging >= self.idle + self.chunks_in_flight_max
            || self.staging >= self.chunks_in_flight_max.saturating_mul(WITH_IDLE_FACTOR_MAX)
    }

    fn next_download(&mut self, effects: &mut Effects) -> Option<Action> {
        if self.is_full() {
            return None;
        }

        while let Some(id) = self.next_in_queue(effects.now) {
            let task = self.next_task();
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            let Some(wanted) = entry.wanted.clone() else { continue };
            let bytes = wanted.bytes().or(entry.needed_bytes).unwrap_or(INITIAL_RESERVATION_BYTES);

            if let Some(StagedParts { dir, taken_bytes, .. }) = entry.staged
                && self.disks.is_poisoned(dir)
            {
                // That directory accepts no more writes, so the download restarts in another one. The next startup
                // removes the old parts.
                self.disks.adjust_staged(dir, taken_bytes, 0);
                entry.staged = None;
            }

            // If a reader still uses paths into the old copy, the new copy must go to the same directory.
            let required_dir = entry.copy.as_ref().filter(|copy| is_held(&self.leases, copy));
            let required_dir = required_dir.map(|copy| copy.record.dir);
            let staged_dir = entry.staged.map(|staged| staged.dir);
            let done_bytes = entry.staged.map_or(0, |staged| staged.done_bytes);
            let taken_bytes = entry.staged.map_or(0, |staged| staged.taken_bytes);
            let extra_bytes = bytes.saturating_sub(taken_bytes);
            let must_move_from = |dir: u16| match required_dir {
                Some(required_dir) => required_dir != dir,
                None => self.disks.is_better_elsewhere(dir, extra_bytes, bytes),
            };
            if let Some(dir) = staged_dir
                && must_move_from(dir)
            {
                // The staged parts are discarded. After that, the download starts over in a directory with
                // enough space.
                entry.actual = ActualState::Removing { task, why: None };
                self.removing += 1;
                return Some(Action::Discard { task, id, dir });
            }

            let dir = match self.disks.choose(required_dir.or(staged_dir), extra_bytes, effects) {
                Ok(dir) => dir,
                Err(reason) => {
                    let error = DownloadError::new(DownloadErrorKind::NoRoom, reason);
                    self.failed(id, error, 0, effects);
                    continue;
                }
            };

            entry.staged = Some(StagedParts { dir, done_bytes, taken_bytes });
            entry.is_refreshed = false;
            let cancel = CancelToken::default();
            let progress = Arc::new(StagingProgress::default());
            progress.set(done_bytes, wanted.bytes());
            entry.actual = ActualState::Staging {
                task,
                cancel: cancel.clone(),
                progress: Arc::clone(&progress),
                is_idle: false,
            };

            self.staging += 1;
            self.disks.reserve(dir, task, extra_bytes);
            effects.events.push(Event::Started(id));
            let attempts = entry.attempts;
            return Some(Action::Download(DownloadOrder { task, wanted, dir, attempts, cancel, progress }));
        }
        None
    }

    /// Returns the next chunk to download.
    ///
    /// If many downloads are idle, the chunks at the front of the queue may all come from one source that hangs. To
    /// avoid head-of-line blocking, every second chunk is then taken from the back of the queue.
    fn next_in_queue(&mut self, now: Duration) -> Option<ChunkId> {
        // Each download gets the next task id, so the id's parity alternates between the two ends.
        let takes_from_back = self.idle > self.chunks_in_flight_max / 4 && self.last_task.is_multiple_of(2);
        if takes_from_back { self.queue.pop_last(now) } else { self.queue.pop(now) }
    }

    /// Returns when the next timer is due, after which `next_action` may have more work.
    pub(crate) fn next_time(&self, now: Duration) -> Option<Duration> {
        // Times count from startup, which is when the leftovers were found, so their age limit is also their deadline.
        let leftovers = (!self.leftovers.is_empty() && now < LEFTOVER_AGE).then_some(LEFTOVER_AGE);
        let drops = self.assignment.as_ref().and_then(AssignmentProgress::next_time);
        // If no download can start, the task loop waits for a task's report. A time in the past would make it spin.
        let downloads = if self.is_full() { None } else { self.queue.next_time() };
        let can_remove = self.removing < REMOVING_MAX;
        let removals = self.removals_later.first().filter(|_| can_remove).map(|&(retry_at, _)| retry_at);
        let intents = self.intents_later.front().map(|(retry_at, _)| *retry_at);
        let leases = self.leases.next_time();
        let rechecks = self.next_recheck_time();
        [downloads, leftovers, drops, removals, intents, leases, rechecks].into_iter().flatten().min()
    }

    fn drop_old_leftovers(&mut self, now: Duration) {
        if now >= LEFTOVER_AGE {
            while let Some((id, staged)) = self.leftovers.pop_first() {
                self.discard_found(id, staged, now);
            }
        }
    }
}
