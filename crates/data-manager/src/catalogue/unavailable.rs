//! The part of the catalogue's `State` that handles *unavailable* chunks (`Away` in the code). They were published,
//! but were missing, unreadable or corrupt (`Damaged`) when last checked, so they are hidden from readers. They are
//! rechecked periodically, and downloaded again if they are wanted. Does no I/O.
//!
//! To *retire* a chunk is to remove it once it is no longer *held*: by a pin, or by a lease (a durable pin that
//! expires). An *intent* is the journal record that hides a chunk.

use std::sync::Weak;
use std::time::Duration;

use crate::catalogue::action::{Action, Intent};
use crate::catalogue::effects::Effects;
use crate::catalogue::entry::{ActualState, Defect, Entry, HiddenCopy, WantedChunk};
use crate::catalogue::leases::Leases;
use crate::catalogue::state::State;
use crate::data_chunk::ChunkId;
use crate::download_error::{DownloadError, DownloadErrorKind};
use crate::event::Event;
use crate::on_disk::record::{HideReason, Record};
use crate::sorted::sorted;

/// The minimum interval between two rechecks of the unavailable chunks.
const RECHECK_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// The interval is at least this multiple of the last recheck's duration, which limits the load on the disk.
const RECHECK_INTERVAL_FACTOR: u32 = 20;

/// Returns whether a pin or a lease still protects the files of a hidden chunk.
pub(super) fn is_held(leases: &Leases, copy: &HiddenCopy) -> bool {
    copy.pinned.strong_count() > 0 || leases.is_held(&copy.record.id, copy.record.dir)
}

impl State {
    /// Adds a chunk whose files have disappeared since the last run.
    pub(crate) fn found_absent(&mut self, record: Record) {
        self.intents.push_back(Intent { record: record.clone(), hidden: Some(HideReason::Away) });
        self.found_away(record, Defect::Missing);
    }

    /// Adds a chunk that was unavailable when the last run ended. Its files may be back.
    pub(crate) fn found_away(&mut self, record: Record, defect: Defect) {
        let id = record.id;
        if self.ready_chunks.get(&id).is_none() && !self.entries.contains_key(&id) {
            let copy = HiddenCopy { record, pinned: Weak::new(), defect: Some(defect) };
            self.entries.insert(id, Entry::of(copy, ActualState::Away, Duration::ZERO));
            self.away.insert(id);
        }
    }

    /// Marks a deleted chunk whose directory could not be checked at startup. If the chunk is requested again, its
    /// files must be checked before it becomes visible.
    pub(crate) fn mark_unverified(&mut self, id: &ChunkId) {
        if let Some(Entry { actual: ActualState::Retired { .. }, copy: Some(copy), .. }) =
            self.entries.get_mut(id)
        {
            copy.defect = Some(Defect::Missing);
        }
    }

    /// Hides a ready chunk that is missing or unreadable. If its files do not come back, it is downloaded from the
    /// descriptor `redownload`. Returns whether the chunk was ready.
    pub(crate) fn mark_unavailable(
        &mut self,
        id: ChunkId,
        reason: String,
        defect: Defect,
        redownload: Option<WantedChunk>,
        effects: &mut Effects,
    ) -> bool {
        if !self.report_lost(id, reason.clone(), effects) {
            return false;
        }
        let Some(copy) = self.hide(id, HideReason::Away, effects) else { return false };

        let copy = HiddenCopy { defect: Some(defect), ..copy };
        let mut entry = Entry::of(copy, ActualState::Away, effects.now);
        entry.wanted = redownload;
        entry.staged = self.leftovers.remove(&id);
        entry.error = Some(DownloadError::new(DownloadErrorKind::Disk, reason));
        self.entries.insert(id, entry);
        self.away.insert(id);
        self.recheck_soon();
        true
    }

    /// Schedules an immediate recheck, which decides whether an unavailable chunk is back or must be downloaded.
    pub(super) fn recheck_soon(&mut self) {
        self.next_recheck = Duration::ZERO;
        self.is_recheck_due = self.is_rechecking;
    }

    /// Returns when the next recheck is due, or `None` if one is running or none is needed.
    pub(super) fn next_recheck_time(&self) -> Option<Duration> {
        (!self.away.is_empty() && !self.is_rechecking).then_some(self.next_recheck)
    }

    /// Starts a recheck of the unavailable chunks, if one is due.
    pub(super) fn next_recheck(&mut self, now: Duration) -> Option<Action> {
        self.next_recheck_time().filter(|due_at| *due_at <= now)?;
        self.is_rechecking = true;
        Some(Action::Recheck(self.copies_to_recheck().cloned().collect()))
    }

    /// Returns the chunks to recheck. Corrupt chunks that are queued for download are omitted, because they have
    /// already been read.
    fn copies_to_recheck(&self) -> impl Iterator<Item = &HiddenCopy> {
        let entries = self.away.iter().filter_map(|id| self.entries.get(id));
        let candidates = entries.filter(|entry| entry.may_come_back());
        candidates.filter_map(|entry| {
            entry.copy.as_ref().filter(|copy| copy.defect != Some(Defect::Damaged) || !entry.is_waiting())
        })
    }

    /// Returns the ids of corrupt chunks that have not been replaced yet, and of unavailable chunks that are wanted.
    pub(crate) fn unrepaired_ids(&self) -> Vec<ChunkId> {
        let is_wanted = |id: &&ChunkId| self.entries.get(*id).is_some_and(|entry| entry.wanted.is_some());
        sorted(self.away.iter().filter(is_wanted).chain(&self.unrepaired).copied())
    }

    /// Returns the corrupt chunks that are due to be read again.
    pub(crate) fn corrupt_to_recheck(&self) -> Vec<HiddenCopy> {
        self.copies_to_recheck().filter(|copy| copy.defect == Some(Defect::Damaged)).cloned().collect()
    }

    /// Records that a recheck found a corrupt chunk to be still corrupt.
    pub(crate) fn still_damaged(
        &mut self,
        id: ChunkId,
        redownload: Option<WantedChunk>,
        effects: &mut Effects,
    ) {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| matches!(entry.actual, ActualState::Away))
        else {
            return;
        };
        entry.wanted = entry.wanted.take().or(redownload);
        self.unrepaired.insert(id);
        self.retire_damaged(id);
        self.queue_replacement(id, effects);
        self.collect_unpinned();
        effects.notifies_waiters = true;
        effects.wakes = true;
    }

    /// Marks a corrupt chunk to be moved to quarantine once it is no longer pinned or leased.
    fn retire_damaged(&mut self, id: ChunkId) {
        let Some(Entry { actual, copy: Some(copy), .. }) = self.entries.get_mut(&id) else { return };
        *actual = ActualState::Retired { why: HideReason::Damaged, is_recorded: true };
        copy.defect = None;
        self.away.remove(&id);
        self.retired.insert(id);
    }

    /// Schedules the quarantine of corrupt chunks that are queued for download and no longer pinned or leased. They
    /// need not stay in place until their source works again.
    pub(super) fn retire_unused_damaged(&mut self) {
        let is_unused_and_corrupt = |id: &ChunkId| {
            let entry = self.entries.get(id).filter(|entry| entry.is_waiting());
            let copy = entry.and_then(|entry| entry.copy.as_ref());
            copy.is_some_and(|copy| copy.defect == Some(Defect::Damaged) && !is_held(&self.leases, copy))
        };
        for id in sorted(self.unrepaired.iter().filter(|id| is_unused_and_corrupt(id)).copied()) {
            if let Some(entry) = self.entries.get(&id) {
                self.queue.remove(entry.queue_key(id), entry.not_before);
                self.retire_damaged(id);
            }
        }
    }

    /// Queues the download of a corrupt chunk that is wanted and still pinned or leased. The new copy replaces the old
    /// one in one step.
    ///
    /// Does nothing for a chunk that is not in use, which is moved to quarantine first. Also does nothing for a chunk
    /// in another program's layout, because the new copy would get a different path.
    pub(super) fn queue_replacement(&mut self, id: ChunkId, effects: &mut Effects) {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.wanted.is_some()) else { return };
        let (ActualState::Retired { why: HideReason::Damaged, is_recorded: true }, Some(copy)) =
            (&entry.actual, &mut entry.copy)
        else {
            return;
        };
        if copy.record.foreign_path.is_some() || !is_held(&self.leases, copy) {
            return;
        }

        copy.defect = Some(Defect::Damaged);
        entry.actual = ActualState::Nothing;
        self.queue.push(entry.queue_key(id), entry.not_before, effects.now);
        self.retired.remove(&id);
        self.away.insert(id);
        effects.events.push(Event::Queued(id));
        effects.wakes = true;
    }

    /// Makes an unavailable chunk ready again, because its files are back.
    pub(crate) fn mark_available(&mut self, record: Record, effects: &mut Effects) {
        let id = record.id;
        let is_same_copy = |entry: &&mut Entry| {
            entry.may_come_back() && entry.copy.as_ref().is_some_and(|copy| copy.record == record)
        };
        let Some(entry) = self.entries.get_mut(&id).filter(is_same_copy) else { return };
        if entry.is_waiting() {
            self.queue.remove(entry.queue_key(id), entry.not_before);
        }
        let pinned = entry.copy.as_ref().and_then(|copy| copy.pinned.upgrade());
        if let Some(staged) = entry.staged.take() {
            self.leftovers.insert(id, staged);
        }
        self.make_visible(record, pinned, effects);
    }

    /// Completes a recheck that started at `started_at`, and queues the downloads of wanted chunks that are still
    /// unavailable. Readers may still use the remaining files, because the new copy gets the same path.
    ///
    /// A chunk in another program's layout would get a different path, so its download waits until it is no longer in
    /// use.
    pub(crate) fn recheck_done(&mut self, started_at: Duration, effects: &mut Effects) {
        self.is_rechecking = false;
        let duration = effects.now.saturating_sub(started_at);
        // A chunk was requested during this check, so the next one follows at once.
        let was_requested = std::mem::take(&mut self.is_recheck_due);
        let pause = RECHECK_INTERVAL_MIN.max(duration.saturating_mul(RECHECK_INTERVAL_FACTOR));
        self.next_recheck = if was_requested { Duration::ZERO } else { effects.now.saturating_add(pause) };
        effects.wakes = true;

        for id in &self.away {
            let Some(entry) = self.entries.get_mut(id) else { continue };
            let Some(copy) = entry.copy.as_ref().filter(|_| matches!(entry.actual, ActualState::Away)) else {
                continue;
            };
            let is_replaceable = copy.record.foreign_path.is_none() || !is_held(&self.leases, copy);
            if entry.wanted.is_some() && is_replaceable {
                entry.actual = ActualState::Nothing;
                entry.error = None;
                self.queue.push(entry.queue_key(*id), entry.not_before, effects.now);
                effects.events.push(Event::Queued(*id));
            }
        }
    }

    /// Schedules the removal of an unavailable chunk that is no longer wanted.
    pub(super) fn retire_away(&mut self, id: ChunkId, effects: &mut Effects) {
        self.away.remove(&id);
        let Some(Entry { actual, copy: Some(copy), .. }) = self.entries.get_mut(&id) else { return };
        self.intents.push_back(Intent { record: copy.record.clone(), hidden: Some(HideReason::Unwanted) });
        *actual = ActualState::Retired { why: HideReason::Unwanted, is_recorded: false };
        self.retired.insert(id);
        effects.wakes = true;
    }
}
