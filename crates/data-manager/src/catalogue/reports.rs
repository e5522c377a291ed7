//! The part of the catalogue's `State` that handles the results of tasks: downloads, journal writes, removals and
//! inspections of unknown directories. Does no I/O.
//!
//! *Staged parts* are a partial download. An entry's `copy` is a published directory that is *hidden* from readers,
//! because it is `Retired` (to be removed) or `Away` (missing or corrupt). An *intent* is the journal record that
//! hides a chunk, or shows it again.

use std::collections::HashMap;
use std::time::Duration;

use crate::catalogue::action::{Intent, Removal};
use crate::catalogue::effects::Effects;
use crate::catalogue::entry::{ActualState, Content, Entry, StagedParts};
use crate::catalogue::state::State;
use crate::data_chunk::ChunkId;
use crate::download_error::{DownloadError, DownloadErrorKind};
use crate::event::Event;
use crate::on_disk::record::{HideReason, Record};

/// The time between two attempts to remove a chunk.
const REMOVAL_RETRY: Duration = Duration::from_secs(30);

/// The time between two attempts to write intents.
const INTENT_RETRY: Duration = Duration::from_secs(2);

impl State {
    /// Returns the next number in the order of publication.
    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.last_sequence += 1;
        self.last_sequence
    }

    /// Records that a download was published: renamed into place and durable.
    pub(crate) fn published(&mut self, task: u64, record: &Record, effects: &mut Effects) {
        let id = record.id;
        self.leave_staging(id, task);
        let Some(entry) = self.entries.remove(&id) else { return };
        self.counters.published += 1;
        if let Some(staged) = entry.staged {
            self.disks.adjust_staged(staged.dir, staged.taken_bytes, 0);
        }
        effects.wakes = true;

        if let Some(copy) = entry.copy.filter(|copy| copy.record.dir == record.dir) {
            // Pins of the old copy become pins of the new one, because their paths lead to it.
            self.make_visible(record.clone(), copy.pinned.upgrade(), effects);
        } else {
            self.away.remove(&id);
            self.unrepaired.remove(&id);
            self.disks.adjust(record.dir, record.bytes, 0);
            let Some(ready_chunk) = self.ready_chunks.locations.ready_chunk(record) else { return };
            self.ready_chunks.insert(ready_chunk);
            if entry.wanted.is_some() {
                effects.events.push(Event::Ready(id));
                self.assignment_chunk_ready(id, effects);
            }
        }

        if entry.wanted.is_none() {
            // The chunk was deleted after the commit point. It was never visible, because readers get a new
            // snapshot only after this.
            self.retire(id, HideReason::Unwanted, effects);
        }
    }

    /// Records that a download has allocated all the space that it needs.
    pub(crate) fn allocated(&mut self, task: u64) {
        self.disks.allocated(task);
    }

    /// Reserves `bytes` in total for a download that has learned the size of its files.
    pub(crate) fn grow(
        &mut self,
        id: ChunkId,
        task: u64,
        bytes: u64,
        effects: &mut Effects,
    ) -> Result<(), String> {
        let Some(entry) = self.entries.get_mut(&id) else { return Ok(()) };
        let taken_bytes = entry.staged.map_or(0, |staged| staged.taken_bytes);
        let result = self.disks.grow(task, bytes.saturating_sub(taken_bytes), effects);
        entry.needed_bytes = result.is_err().then_some(bytes);
        result
    }

    /// Records a failed or cancelled download. `staged_bytes` is the size of the parts that it left, or `None` if it
    /// left nothing, not even a directory. `random` is the jitter for the backoff.
    pub(crate) fn not_published(
        &mut self,
        id: ChunkId,
        task: u64,
        staged_bytes: Option<u64>,
        error: DownloadError,
        random: u64,
        effects: &mut Effects,
    ) {
        self.leave_staging(id, task);
        let Some(entry) = entry_of(&mut self.entries, id, task) else { return };
        entry.actual = ActualState::Nothing;

        if let Some(earlier_parts) = entry.staged {
            entry.staged = staged_bytes.map(|done_bytes| {
                // If the download resumed earlier parts, its files keep the space that they had. If fewer bytes are
                // done than before, it restarted from zero.
                let kept_bytes =
                    if done_bytes >= earlier_parts.done_bytes { earlier_parts.taken_bytes } else { 0 };
                StagedParts { done_bytes, taken_bytes: done_bytes.max(kept_bytes), ..earlier_parts }
            });
            let taken_bytes_now = entry.staged.map_or(0, |staged| staged.taken_bytes);
            self.disks.adjust_staged(earlier_parts.dir, earlier_parts.taken_bytes, taken_bytes_now);
        }
        self.failed(id, error, random, effects);
    }

    /// Queues the retry of a failed download with a backoff. If the chunk is no longer wanted, queues its removal
    /// instead.
    pub(super) fn failed(&mut self, id: ChunkId, error: DownloadError, random: u64, effects: &mut Effects) {
        effects.wakes = true;
        let Some(entry) = self.entries.get_mut(&id) else { return };
        if entry.wanted.is_none() {
            self.removals.push_back(id);
            return;
        }

        if error.kind == DownloadErrorKind::NoRoom {
            self.waiting_for_space.insert(id);
        }
        let is_failure = !matches!(error.kind, DownloadErrorKind::Cancelled | DownloadErrorKind::Backoff);
        if is_failure {
            entry.attempts += 1;
            self.counters.failures += 1;
            self.counters.panics += u64::from(error.kind == DownloadErrorKind::Panicked);
        }

        let had_old_headers = std::mem::take(&mut entry.has_new_headers) && error.may_need_other_headers();
        let delay = if std::mem::take(&mut entry.is_refreshed) || had_old_headers {
            entry.attempts = 0;
            Some(Duration::ZERO)
        } else {
            error.backoff(entry.attempts, random)
        };
        self.given_up += u64::from(delay.is_none());
        entry.not_before = delay.map_or(Duration::MAX, |delay| effects.now.saturating_add(delay));
        self.queue.push(entry.queue_key(id), entry.not_before, effects.now);

        if is_failure {
            effects.events.push(Event::Failed { id, reason: error.message.clone(), next_try: delay });
        }
        // `Backoff` does not explain why the source is skipped. The earlier error does, so it is kept.
        let is_explained = error.kind == DownloadErrorKind::Backoff && entry.error.is_some();
        if error.kind != DownloadErrorKind::Cancelled && !is_explained {
            entry.error = Some(error);
        }
    }

    /// Frees the disk reservation and the download slot of a download that has ended.
    fn leave_staging(&mut self, id: ChunkId, task: u64) {
        self.disks.release(task);
        if let Some(Entry { actual: ActualState::Staging { is_idle, .. }, .. }) =
            entry_of(&mut self.entries, id, task)
        {
            self.idle -= usize::from(*is_idle);
            self.staging -= 1;
        }
    }

    /// Records whether a download is idle: it waits for its source and transfers no bytes. Another download may then
    /// use its slot.
    pub(crate) fn set_idle(&mut self, id: ChunkId, task: u64, idle: bool, effects: &mut Effects) {
        if let Some(Entry { actual: ActualState::Staging { is_idle, .. }, .. }) =
            entry_of(&mut self.entries, id, task)
        {
            let was_idle = std::mem::replace(is_idle, idle);
            self.idle = self.idle + usize::from(idle) - usize::from(was_idle);
            effects.wakes |= idle != was_idle;
        }
    }

    /// Returns the sequence number of the chunk that a download replaces, if that chunk is in this data
    /// directory.
    pub(crate) fn replaced(&self, id: &ChunkId, dir: u16) -> Option<u64> {
        let copy = self.entries.get(id)?.copy.as_ref();
        copy.filter(|copy| copy.record.dir == dir).map(|copy| copy.record.sequence)
    }

    /// Records that intents are durable.
    pub(crate) fn intents_written(&mut self, intents: &[Intent], effects: &mut Effects) {
        for Intent { record, hidden } in intents {
            match hidden {
                // Nothing waits for this intent.
                Some(HideReason::Away) => {}
                None => {
                    let ready_chunk = self.ready_chunks.get(&record.id);
                    if ready_chunk.is_some_and(|ready_chunk| ready_chunk.sequence() == record.sequence) {
                        effects.events.push(Event::Ready(record.id));
                    }
                }
                Some(HideReason::Unwanted | HideReason::Damaged) => {
                    if let Some(Entry {
                        actual: ActualState::Retired { is_recorded, .. },
                        copy: Some(copy),
                        ..
                    }) = self.entries.get_mut(&record.id)
                        && copy.record.sequence == record.sequence
                    {
                        *is_recorded = true;
                        effects.wakes = true;
                        self.queue_replacement(record.id, effects);
                    }
                }
            }
        }
        self.collect_unpinned();
    }

    /// Schedules another attempt for intents that could not be written for lack of space.
    pub(crate) fn intents_not_written(&mut self, intents: Vec<Intent>, now: Duration) {
        self.intents_later.push_back((now.saturating_add(INTENT_RETRY), intents));
    }

    /// Records that a removal has ended.
    pub(crate) fn removed(&mut self, id: ChunkId, task: u64, effects: &mut Effects) {
        self.removing -= 1;
        let Some(entry) = entry_of(&mut self.entries, id, task) else { return };
        self.counters.removed += 1;
        let previous_state = std::mem::take(&mut entry.actual);
        let was_published = matches!(previous_state, ActualState::Removing { why: Some(_), .. });
        // Parts that are staged to replace a published chunk are still there.
        if !was_published && let Some(staged) = entry.staged.take() {
            self.disks.adjust_staged(staged.dir, staged.taken_bytes, 0);
        }
        effects.wakes = true;

        if !self.away.contains(&id) {
            entry.copy = None;
        } else if entry.wanted.is_none() {
            // The parts that were removed were staged to replace this chunk.
            return self.retire_away(id, effects);
        }

        effects.events.push(Event::Removed(id));
        if entry.wanted.is_some() {
            entry.not_before = Duration::ZERO;
            self.queue.push(entry.queue_key(id), Duration::ZERO, effects.now);
            effects.events.push(Event::Queued(id));
        } else if entry.staged.is_some() {
            self.removals.push_back(id);
        } else {
            self.entries.remove(&id);
        }
        self.retry_waiting_for_space(effects.now);
    }

    /// Schedules another attempt for a failed removal. The chunk stays hidden, and its files may still be in
    /// place.
    pub(crate) fn not_removed(&mut self, Removal { task, record, why, .. }: &Removal, now: Duration) {
        self.removing -= 1;
        if let Some(entry) = entry_of(&mut self.entries, record.id, *task) {
            entry.actual = ActualState::Retired { why: *why, is_recorded: true };
            self.removals_later.insert((now.saturating_add(REMOVAL_RETRY), record.id));
        }
    }

    /// Cancels the quarantine of a chunk whose files turned out to be intact, and makes it ready again.
    pub(crate) fn cancel_quarantine(&mut self, task: u64, record: Record, effects: &mut Effects) {
        self.removing -= 1;
        let id = record.id;
        let Some(entry) = entry_of(&mut self.entries, id, task) else { return };
        if matches!(entry.actual, ActualState::Removing { why: Some(HideReason::Damaged), .. }) {
            return self.make_visible(record, None, effects);
        }
        // The chunk was deleted in the meantime.
        entry.actual = ActualState::Retired { why: HideReason::Unwanted, is_recorded: true };
        self.removals.push_back(id);
    }

    /// Reserves an unknown id while a directory with this id is inspected. No task starts for the id until
    /// [`State::end_inspection`] is called. Returns `None` if the id is known.
    pub(crate) fn begin_inspection(&mut self, id: ChunkId, now: Duration) -> Option<u64> {
        if self.ready_chunks.get(&id).is_some() || self.entries.contains_key(&id) {
            return None;
        }
        let task = self.next_task();
        // No files are removed. The state only keeps other tasks from starting for this id.
        let mut entry = Entry::new(ActualState::Removing { task, why: None }, now);
        entry.staged = self.leftovers.remove(&id);
        self.entries.insert(id, entry);
        Some(task)
    }

    /// Ends the inspection of a directory. A complete chunk becomes ready, unless the id was requested with different
    /// content in the meantime.
    pub(crate) fn end_inspection(
        &mut self,
        id: ChunkId,
        task: u64,
        complete_chunk: Option<Record>,
        effects: &mut Effects,
    ) {
        let Some(entry) = entry_of(&mut self.entries, id, task) else { return };
        effects.wakes = true;
        entry.actual = ActualState::Nothing;

        let content = entry.content.as_ref();
        let matches_request =
            |record: &Record| content.is_none_or(|requested| *requested == Content::of_record(record));
        if let Some(record) = complete_chunk.filter(matches_request) {
            if let Some(staged) = self.entries.remove(&id).and_then(|entry| entry.staged) {
                self.leftovers.insert(id, staged);
            }
            let sequence = self.next_sequence();
            self.make_visible(Record { sequence, ..record }, None, effects);
        } else if entry.wanted.is_some() {
            self.queue.push(entry.queue_key(id), entry.not_before, effects.now);
        } else if entry.staged.is_some() {
            self.removals.push_back(id);
        } else {
            self.entries.remove(&id);
        }
    }

    /// Ends the backoff of downloads that a source has rejected, because it may accept the new request headers.
    pub(crate) fn headers_replaced(&mut self, effects: &mut Effects) {
        for (id, entry) in &mut self.entries {
            entry.has_new_headers = matches!(entry.actual, ActualState::Staging { .. });
            if entry.is_waiting() && entry.error.as_ref().is_some_and(DownloadError::may_need_other_headers) {
                self.queue.remove(entry.queue_key(*id), entry.not_before);
                entry.attempts = 0;
                entry.not_before = Duration::ZERO;
                self.queue.push(entry.queue_key(*id), Duration::ZERO, effects.now);
            }
        }
        effects.wakes = true;
    }

    /// Ends the backoff of downloads that lacked disk space, because some may have been freed.
    pub(crate) fn retry_waiting_for_space(&mut self, now: Duration) {
        for id in std::mem::take(&mut self.waiting_for_space) {
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            if entry.is_waiting() && entry.not_before > now {
                self.queue.remove(entry.queue_key(id), entry.not_before);
                entry.not_before = Duration::ZERO;
                self.queue.push(entry.queue_key(id), Duration::ZERO, now);
            }
        }
    }
}

/// Returns the chunk's entry if this task is the one that is running for it.
fn entry_of(entries: &mut HashMap<ChunkId, Entry>, id: ChunkId, task: u64) -> Option<&mut Entry> {
    entries.get_mut(&id).filter(|entry| entry.task() == Some(task))
}
