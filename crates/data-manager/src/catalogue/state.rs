//! `State`: the desired and the actual state of every chunk. Pure: no I/O, no clock, no lock.
//!
//! API calls and task results change the state, and collect their side effects in `Effects`. The task loop polls it
//! for the next `Action`, which moves the actual state towards the desired one.
//!
//! | Term | Meaning |
//! |---|---|
//! | wanted | requested, and not deleted since |
//! | ready | downloaded, and visible to readers |
//! | hidden | published, but not visible: *retired* (to be removed), or *away* (unavailable, and rechecked) |
//! | intent | a journal record that hides a chunk, or makes it visible again |
//! | staged parts | a partial download |
//! | lease | a durable pin that expires |
//! | assignment | a set of chunks that replaces all wanted chunks at once |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::assignment::Dropping;
use crate::catalogue::action::Intent;
use crate::catalogue::assignment_progress::AssignmentProgress;
use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::conflicts::{same_bytes, same_content, same_files};
use crate::catalogue::disks::Disks;
use crate::catalogue::effects::Effects;
use crate::catalogue::entry::{ActualState, Content, Defect, Entry, HiddenCopy, StagedParts, WantedChunk};
use crate::catalogue::leases::Leases;
use crate::catalogue::queue::Queue;
use crate::catalogue::ready_chunks::ReadyChunks;
use crate::data_chunk::ChunkId;
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::on_disk::record::{HideReason, Record};
use crate::sorted::sorted;
use crate::status::Totals;

/// The desired and the actual state of every chunk.
///
/// A chunk is either in `ready_chunks` (ready and wanted, the usual case, which takes little memory) or in
/// `entries` (everything else), but never in both.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) ready_chunks: ReadyChunks,
    pub(crate) entries: HashMap<ChunkId, Entry>,
    /// Exactly the entries for which `is_waiting` is true.
    pub(super) queue: Queue,
    pub(crate) disks: Disks,
    pub(crate) assignment: Option<AssignmentProgress>,
    pub(crate) leases: Leases,
    /// Staged parts that were found at startup and have not been requested yet.
    pub(super) leftovers: BTreeMap<ChunkId, StagedParts>,
    /// Hidden chunks that may still be pinned or leased, or whose intent is not on disk yet.
    pub(super) retired: HashSet<ChunkId>,
    /// Hidden chunks that may be removed now, and staged parts that are not wanted. They are checked again
    /// before the removal, because some may have changed.
    pub(super) removals: VecDeque<ChunkId>,
    /// Failed removals, with the time of the next attempt.
    pub(super) removals_later: BTreeSet<(Duration, ChunkId)>,
    /// The unavailable chunks: those whose `Entry::copy` awaits a recheck, or a download that replaces it.
    pub(super) away: BTreeSet<ChunkId>,
    /// When the next recheck of the unavailable chunks is due.
    pub(super) next_recheck: Duration,
    pub(super) is_rechecking: bool,
    /// Whether another recheck must follow the running one immediately.
    pub(super) is_recheck_due: bool,
    /// The number of data directories whose startup scan is complete.
    pub(crate) scanned_dirs: usize,
    /// Queued chunks whose last attempt lacked disk space.
    pub(super) waiting_for_space: HashSet<ChunkId>,
    /// Intents that are still to be written to the journal.
    pub(super) intents: VecDeque<Intent>,
    /// Intents that could not be written, with the time of the next attempt.
    pub(super) intents_later: VecDeque<(Duration, Vec<Intent>)>,
    /// The number of running downloads, including idle ones.
    pub(super) staging: usize,
    /// The number of running downloads that wait for their sources and transfer no bytes.
    pub(super) idle: usize,
    /// The number of running removals.
    pub(super) removing: usize,
    pub(crate) chunks_in_flight_max: usize,
    /// The id of the newest task.
    pub(super) last_task: u64,
    /// The number of the newest chunk in the order of publication.
    pub(super) last_sequence: u64,
    /// Counters since startup.
    pub(crate) counters: Totals,
    /// Failures since startup after which a chunk is not retried automatically.
    pub(crate) given_up: u64,
    /// Chunks that were found corrupt since startup and have not been replaced yet. Chunks that are no longer wanted
    /// are left out.
    pub(crate) unrepaired: HashSet<ChunkId>,
    /// Increases with every change that a caller may wait for.
    pub(crate) changes: u64,
}

impl State {
    pub(crate) fn new(
        ready_chunks: ReadyChunks,
        disks: Disks,
        last_sequence: u64,
        chunks_in_flight_max: usize,
    ) -> State {
        State { ready_chunks, disks, chunks_in_flight_max, last_sequence, ..State::default() }
    }

    /// Adds a chunk that was to be deleted, or moved to quarantine, when the last run ended.
    pub(crate) fn found_retired(&mut self, record: Record, why: HideReason) {
        let id = record.id;
        // The index does not say whether the chunk was corrupt when it was deleted. If a lease keeps it, it counts as
        // corrupt, so that its files are verified before it becomes visible again.
        let may_be_corrupt = why == HideReason::Unwanted && self.leases.is_held(&id, record.dir);
        let copy =
            HiddenCopy { record, pinned: Weak::new(), defect: may_be_corrupt.then_some(Defect::Damaged) };
        let actual = ActualState::Retired { why, is_recorded: true };
        self.entries.insert(id, Entry::of(copy, actual, Duration::ZERO));
        self.removals.push_back(id);
    }

    /// Adds staged parts that were found at startup.
    pub(crate) fn found_staged(&mut self, id: ChunkId, staged: StagedParts) {
        match self.entries.get_mut(&id) {
            // These parts belong to the download that replaces the chunk.
            Some(Entry { copy: Some(HiddenCopy { defect: Some(_), .. }), staged: parts, .. }) => {
                *parts = Some(staged);
            }
            _ => drop(self.leftovers.insert(id, staged)),
        }
        self.disks.adjust_staged(staged.dir, 0, staged.taken_bytes);
    }

    /// Marks a chunk as wanted. The request overrides the current assignment, which therefore no longer drops the
    /// chunk.
    pub(crate) fn want(&mut self, wanted: WantedChunk, effects: &mut Effects) -> Result<()> {
        self.check(&wanted)?;
        let id = wanted.chunk.id;
        if let Some(error) = self.unwritable()
            && self.needs_source(&id)
        {
            return Err(error);
        }
        self.add_wanted(wanted, effects);
        if let Some(assignment) = &mut self.assignment {
            assignment.keep(&id);
        }
        Ok(())
    }

    /// Returns an error if no chunk can be stored any more, because an fsync has failed in every data directory.
    pub(crate) fn unwritable(&self) -> Option<Error> {
        if self.disks.writable().next().is_some() {
            return None;
        }
        let failed_dir = self.disks.statuses().into_iter().next()?;
        let message = format!(
            "cannot download chunks, because the data directory {} accepts no more writes: {}; close the \
             data manager and reopen it",
            failed_dir.path.display(),
            failed_dir.paused.unwrap_or_default()
        );
        Some(Error::new(ErrorKind::Io, message))
    }

    /// Returns whether a chunk would have to be downloaded if it were requested now. A chunk that is ready,
    /// or hidden but not removed yet, needs no download.
    pub(crate) fn needs_source(&self, id: &ChunkId) -> bool {
        let is_hidden =
            |entry: &Entry| matches!(entry.actual, ActualState::Retired { why: HideReason::Unwanted, .. });
        self.ready_chunks.get(id).is_none() && !self.entries.get(id).is_some_and(is_hidden)
    }

    /// Returns an error if a request contradicts what is known about the chunk.
    fn check(&self, requested: &WantedChunk) -> Result<()> {
        let id = requested.chunk.id;
        let content = Content::of(&requested.chunk);
        if let Some(ready_chunk) = self.ready_chunks.get(&id) {
            same_content(&id, &Content::of_record(&ready_chunk.record()), &content)?;
            return same_bytes(&id, ready_chunk.bytes(), requested);
        }

        let Some(entry) = self.entries.get(&id) else { return Ok(()) };
        if let Some(known_content) = &entry.content {
            same_content(&id, known_content, &content)?;
        }
        if let Some(earlier_request) = &entry.wanted {
            same_files(&id, &earlier_request.chunk, &requested.chunk)?;
        }
        match (&entry.actual, &entry.copy) {
            (ActualState::Retired { why: HideReason::Unwanted, .. }, Some(copy)) => {
                same_bytes(&id, copy.record.bytes, requested)
            }
            _ => Ok(()),
        }
    }

    /// Makes a chunk wanted. The caller has already checked the request.
    fn add_wanted(&mut self, wanted: WantedChunk, effects: &mut Effects) {
        let id = wanted.chunk.id;
        if self.ready_chunks.get(&id).is_some() {
            return;
        }

        let entry = self.entries.entry(id).or_insert_with(|| {
            let staged = self.leftovers.remove(&id);
            Entry { staged, ..Entry::new(ActualState::Nothing, effects.now) }
        });
        entry.content.get_or_insert_with(|| Content::of(&wanted.chunk));

        let earlier_request = entry.wanted.as_ref().map(|earlier_request| Arc::clone(&earlier_request.chunk));
        // Sizes and digests from an earlier request still apply if this one lacks them.
        let wanted = match &earlier_request {
            Some(earlier_request) => wanted.with_checks_of(earlier_request),
            None => wanted,
        };
        let is_refreshed = earlier_request
            .as_ref()
            .is_some_and(|earlier_request| earlier_request.files != wanted.chunk.files);

        let was_waiting = entry.is_waiting();
        if was_waiting {
            self.queue.remove(entry.queue_key(id), entry.not_before);
            if is_refreshed || entry.not_before == Duration::MAX {
                // New URLs may work, so the backoff is reset. With the same URLs an early retry would only fail again,
                // unless the chunk is one that is retried only on request.
                entry.attempts = 0;
                entry.not_before = Duration::ZERO;
            }
        } else if let ActualState::Staging { cancel, .. } = &entry.actual
            && is_refreshed
        {
            entry.is_refreshed = true;
            if earlier_request
                .is_some_and(|earlier_request| wanted.chunk.has_more_checks_than(&earlier_request))
            {
                // The running download would not check the new sizes and digests.
                effects.cancels.push(cancel.clone());
            }
        }

        entry.wanted = Some(wanted);
        if entry.is_waiting() {
            self.queue.push(entry.queue_key(id), entry.not_before, effects.now);
            if !was_waiting {
                effects.events.push(Event::Queued(id));
            }
        }

        if matches!(entry.actual, ActualState::Away) {
            self.recheck_soon();
        }
        self.revive(id, effects);
        self.queue_replacement(id, effects);
        effects.wakes = true;
    }

    /// Makes a deleted chunk visible again, without a download, if it is wanted again and intact.
    ///
    /// The chunk is reported as ready only once this is durable, because until then a crash could still complete the
    /// deletion. A chunk that may be missing or corrupt is rechecked first.
    fn revive(&mut self, id: ChunkId, effects: &mut Effects) {
        let Some(Entry { actual, copy: Some(copy), .. }) = self.entries.get_mut(&id) else { return };
        if !matches!(actual, ActualState::Retired { why: HideReason::Unwanted, .. }) {
            return;
        }
        let record = copy.record.clone();
        let Some(defect) = copy.defect else {
            let pinned = copy.pinned.upgrade();
            return self.make_visible(record, pinned, effects);
        };
        *actual = ActualState::Away;
        self.intents.push_back(Intent { record, hidden: Some(defect.hidden()) });
        self.retired.remove(&id);
        self.away.insert(id);
        self.recheck_soon();
    }

    /// Makes a chunk ready that is already on disk: it was hidden, or unknown to the catalogue. `pinned` is the chunk
    /// in memory, if it is still pinned.
    pub(super) fn make_visible(
        &mut self,
        record: Record,
        pinned: Option<Arc<ReadyChunk>>,
        effects: &mut Effects,
    ) {
        let Some(ready_chunk) = pinned.or_else(|| self.ready_chunks.locations.ready_chunk(&record)) else {
            return;
        };
        let id = record.id;
        self.entries.remove(&id);
        self.retired.remove(&id);
        self.away.remove(&id);
        self.unrepaired.remove(&id);
        self.disks.adjust(record.dir, ready_chunk.bytes(), 0);
        self.ready_chunks.insert(ready_chunk);
        self.intents.push_back(Intent { record, hidden: None });
        effects.notifies_waiters = true;
        self.assignment_chunk_ready(id, effects);
    }

    /// Makes a chunk unwanted. Returns whether the chunk was known.
    pub(crate) fn unwant(&mut self, id: ChunkId, effects: &mut Effects) -> bool {
        self.unrepaired.remove(&id);
        if let Some(assignment) = &mut self.assignment {
            assignment.forget(&id);
        }

        if self.ready_chunks.get(&id).is_some() {
            self.retire(id, HideReason::Unwanted, effects);
            return true;
        }
        if let Some(staged) = self.leftovers.remove(&id) {
            self.discard_found(id, staged, effects.now);
            effects.wakes = true;
            return true;
        }

        let Some(entry) = self.entries.get_mut(&id) else { return false };
        let was_waiting = entry.is_waiting();
        let queue_key = entry.queue_key(id);
        entry.wanted = None;
        let has_copy = entry.copy.is_some();

        if was_waiting || matches!(entry.actual, ActualState::Away) {
            self.queue.remove(queue_key, entry.not_before);
            if entry.staged.is_some() {
                entry.actual = ActualState::Nothing;
                self.removals.push_back(id);
            } else if has_copy {
                self.retire_away(id, effects);
            } else {
                self.entries.remove(&id);
                effects.events.push(Event::Removed(id));
            }
        } else if let ActualState::Staging { cancel, .. } = &entry.actual {
            effects.cancels.push(cancel.clone());
        } else if let Some(copy) = &mut entry.copy {
            // Startup downloads corrupt chunks again, so the index must record that this one is no longer wanted.
            if let ActualState::Retired { why: HideReason::Damaged, .. } = entry.actual {
                copy.defect = Some(Defect::Damaged);
                self.retire_away(id, effects);
            } else if let ActualState::Removing { why: Some(why @ HideReason::Damaged), .. } =
                &mut entry.actual
            {
                *why = HideReason::Unwanted;
                let record = copy.record.clone();
                self.intents.push_back(Intent { record, hidden: Some(HideReason::Unwanted) });
            }
        }
        effects.wakes = true;
        true
    }

    /// Hides a ready chunk. After the last pin is dropped, its files are deleted or, if it is corrupt, moved to
    /// quarantine.
    pub(super) fn retire(&mut self, id: ChunkId, why: HideReason, effects: &mut Effects) {
        // The intent is written for a corrupt chunk too. It may be in quarantine by the next startup, which must not
        // list it.
        let Some(copy) = self.hide(id, why, effects) else { return };
        let actual = ActualState::Retired { why, is_recorded: false };
        self.entries.insert(id, Entry::of(copy, actual, effects.now));
        self.retired.insert(id);
    }

    /// Makes a ready chunk invisible. The caller adds its new entry.
    pub(super) fn hide(&mut self, id: ChunkId, why: HideReason, effects: &mut Effects) -> Option<HiddenCopy> {
        let ready_chunk = self.ready_chunks.remove(&id)?;
        let record = ready_chunk.record();
        self.disks.adjust(record.dir, 0, record.bytes);
        self.intents.push_back(Intent { record: record.clone(), hidden: Some(why) });
        let pinned = Arc::downgrade(&ready_chunk);
        effects.events.push(Event::Hidden(id));
        effects.released.push(ready_chunk);
        effects.wakes = true;
        Some(HiddenCopy { record, pinned, defect: None })
    }

    /// Hides a ready chunk that was found corrupt. It is moved to quarantine once it is unpinned, and downloaded from
    /// the descriptor `redownload`. Returns whether the chunk was ready.
    pub(crate) fn damaged(
        &mut self,
        id: ChunkId,
        reason: String,
        redownload: Option<WantedChunk>,
        effects: &mut Effects,
    ) -> bool {
        if !self.report_lost(id, reason, effects) {
            return false;
        }
        self.unrepaired.insert(id);
        self.retire(id, HideReason::Damaged, effects);
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.wanted = redownload;
        }
        true
    }

    /// Counts and reports a chunk that is corrupt or unavailable. Returns whether it was ready.
    pub(super) fn report_lost(&mut self, id: ChunkId, reason: String, effects: &mut Effects) -> bool {
        if self.ready_chunks.get(&id).is_none() {
            return false;
        }
        self.counters.damaged += 1;
        effects.events.push(Event::Quarantined { id, reason });
        if let Some(assignment) = &mut self.assignment {
            assignment.lost(&id);
        }
        true
    }

    /// Replaces the set of wanted chunks with `wanted`. All other chunks are deleted according to
    /// `assignment.dropping`.
    pub(crate) fn apply(
        &mut self,
        mut assignment: AssignmentProgress,
        mut wanted: Vec<WantedChunk>,
        effects: &mut Effects,
    ) -> Result<()> {
        // If no directory is writable, neither downloads nor deletions could be made durable.
        if let Some(error) = self.unwritable() {
            return Err(error);
        }

        wanted.sort_unstable_by_key(|request| request.chunk.id);
        // Conflicts are found before anything changes, so that the assignment applies completely or not at
        // all.
        for request in &wanted {
            self.check(request)?;
        }

        self.assignment = None;
        let is_unassigned = |id: &ChunkId| !assignment.members.contains(id);
        let ready_ids = self.ready_chunks.by_id.iter().map(|ready_chunk| ready_chunk.id);
        let unassigned_on_disk =
            sorted(ready_ids.chain(self.leftovers.keys().copied()).filter(is_unassigned));
        let wanted_entries = self.entries.iter().filter(|(_, entry)| entry.wanted.is_some());
        let unassigned_requests = sorted(wanted_entries.map(|(id, _)| *id).filter(is_unassigned));

        for request in wanted {
            self.add_wanted(request, effects);
        }
        for id in unassigned_requests {
            self.unwant(id, effects);
        }

        let is_missing = |id: &&ChunkId| self.ready_chunks.get(id).is_none();
        assignment.missing = assignment.members.iter().filter(is_missing).copied().collect();
        if assignment.dropping == Dropping::Now {
            for id in unassigned_on_disk {
                self.unwant(id, effects);
            }
        } else {
            assignment.draining = unassigned_on_disk;
        }

        self.assignment = Some(assignment);
        self.check_assignment(effects);
        effects.wakes = true;
        Ok(())
    }

    /// Records for the current assignment that a chunk has become ready.
    pub(super) fn assignment_chunk_ready(&mut self, id: ChunkId, effects: &mut Effects) {
        if let Some(assignment) = &mut self.assignment {
            assignment.missing.remove(&id);
            effects.wakes = true;
        }
    }

    /// Emits `Applied` once all chunks of the assignment are ready, and deletes the omitted chunks after the grace
    /// period.
    pub(super) fn check_assignment(&mut self, effects: &mut Effects) {
        let Some(assignment) = &mut self.assignment else { return };
        if let Some(id) = assignment.newly_applied(effects.now) {
            effects.events.push(Event::Applied(id));
        }
        let due_ids = assignment.due_drops(effects.now);
        for id in due_ids {
            self.unwant(id, effects);
        }
    }

    /// Removes staged parts that were found at startup and are not wanted.
    pub(super) fn discard_found(&mut self, id: ChunkId, staged: StagedParts, now: Duration) {
        let entry = self.entries.entry(id).or_insert_with(|| Entry::new(ActualState::Nothing, now));
        entry.staged.get_or_insert(staged);
        self.removals.push_back(id);
    }

    pub(super) fn next_task(&mut self) -> u64 {
        self.last_task += 1;
        self.last_task
    }
}

#[cfg(test)]
#[path = "../../tests/unit/state.rs"]
mod tests;
