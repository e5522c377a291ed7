//! The part of the catalogue's `State` that answers status queries. It converts the internal state to the public types.
//!
//! A *ready* chunk is visible to readers, and every other chunk has an `Entry`. A *hidden* chunk was published, but
//! is `Retired` (to be removed) or `Away` (its files are missing or corrupt). *Staged parts* are a partial download.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::Clock;

use crate::cancel::CancelToken;
use crate::catalogue::chunk_ref::ReadyChunk;
use crate::catalogue::entry::{ActualState, Entry, StagedParts, WantedChunk};
use crate::catalogue::state::State;
use crate::data_chunk::{BlockRange, ChunkId, DatasetId};
use crate::data_source::redacted;
use crate::on_disk::record::{HideReason, Record};
use crate::status::{ChunkProgress, ChunkState, ChunkStatus, DataDirStatus, PinStatus, Totals};

impl State {
    /// Returns the status of the chunks that are not ready and match `is_selected`, without their leases.
    pub(crate) fn unready_statuses(
        &self,
        now: Duration,
        clock: &Clock,
        is_selected: &impl Fn(&DatasetId, &BlockRange) -> bool,
    ) -> Vec<ChunkStatus> {
        let unready = self.entries.iter().filter_map(|(id, entry)| {
            let content = entry.content.as_ref()?;
            is_selected(&content.dataset_id, &content.block_range)
                .then(|| entry_status(id, entry, now, clock))
                .flatten()
        });
        unready.collect()
    }

    pub(crate) fn status(&self, now: Duration, clock: &Clock, id: &ChunkId) -> Option<ChunkStatus> {
        let status = match self.ready_chunks.get(id) {
            Some(ready_chunk) => ready_status(ready_chunk, clock),
            None => entry_status(id, self.entries.get(id)?, now, clock)?,
        };
        Some(ChunkStatus { leases: self.leases.holding(id), ..status })
    }

    /// Returns the staged parts from earlier runs whose chunks are not known otherwise, sorted by id.
    pub(crate) fn partial(&self) -> Vec<(ChunkId, StagedParts)> {
        let is_unknown = |id: &ChunkId| self.ready_chunks.get(id).is_none() && !self.entries.contains_key(id);
        self.leftovers.iter().filter(|(id, _)| is_unknown(id)).map(|(id, staged)| (*id, *staged)).collect()
    }

    pub(crate) fn progress(&self) -> Vec<ChunkProgress> {
        let staging = self.entries.iter().filter_map(|(id, entry)| {
            let ActualState::Staging { progress, .. } = &entry.actual else { return None };
            let content = entry.content.as_ref()?;
            Some(ChunkProgress {
                id: *id,
                dataset_id: content.dataset_id,
                block_range: content.block_range.clone(),
                bytes_done: progress.done_bytes(),
                bytes_total: progress.total_bytes(),
            })
        });
        staging.collect()
    }

    /// Returns the cancel flags of all running downloads, the oldest first.
    pub(crate) fn running(&self) -> Vec<CancelToken> {
        let staging = self.entries.values().filter_map(|entry| match &entry.actual {
            ActualState::Staging { task, cancel, .. } => Some((*task, cancel.clone())),
            _ => None,
        });
        staging.collect::<BTreeMap<u64, CancelToken>>().into_values().collect()
    }

    pub(crate) fn totals(&self) -> Totals {
        let failed =
            self.entries.values().filter(|entry| entry.is_waiting() && entry.error.is_some()).count();
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        Totals {
            ready: count(self.ready_chunks.by_id.len()),
            ready_bytes: self.disks.statuses().iter().map(|dir| dir.ready_bytes).sum(),
            queued: count(self.queue.len().saturating_sub(failed)),
            failed: count(failed),
            staging: count(self.staging),
            retired: count(self.retired.len()),
            away: count(self.away.len()),
            removing: count(self.removing + self.removals.len()),
            unhealed: count(self.unrepaired.len()),
            ..self.counters
        }
    }

    /// Returns every pinned chunk, hidden ones first.
    pub(crate) fn pins(&self, clock: &Clock) -> Vec<PinStatus> {
        let pin = |id: &ChunkId, pins: usize, pinned_for_s: u32, blocks_removal: bool| PinStatus {
            id: *id,
            pins,
            pinned_for: Duration::from_secs(pinned_for_s.into()),
            blocks_removal,
        };
        let visible = self.ready_chunks.by_id.iter().filter_map(|ready_chunk| {
            let pins = ReadyChunk::pins_visible(ready_chunk);
            (pins > 0).then(|| pin(&ready_chunk.id, pins, ready_chunk.pinned_for_s(clock), false))
        });
        let hidden = self.retired.iter().chain(&self.away).filter_map(|id| {
            let pinned = &self.entries.get(id)?.copy.as_ref()?.pinned;
            let pins = pinned.strong_count();
            Some(pin(id, pins, pinned.upgrade()?.pinned_for_s(clock), true))
        });
        hidden.chain(visible).collect()
    }

    /// Returns the status of the chunk's data directory, if a failed fsync there blocks the chunk's deletion until a
    /// restart.
    pub(crate) fn dir_blocking_deletion(&self, id: &ChunkId) -> Option<DataDirStatus> {
        // A removal that has begun completes by itself.
        let Entry { actual: ActualState::Retired { .. }, copy: Some(copy), .. } = self.entries.get(id)?
        else {
            return None;
        };
        self.disks.statuses().into_iter().nth(copy.record.dir.into()).filter(|dir| dir.until_restart)
    }

    /// Returns the hidden chunks in a data directory's index, and the reason why each is hidden.
    pub(crate) fn hidden(&self, dir: u16) -> Vec<(Record, HideReason)> {
        let hidden = self.entries.values().filter_map(Entry::hidden);
        let mut hidden: Vec<(Record, HideReason)> = hidden
            .filter(|(record, _)| record.dir == dir)
            .map(|(record, why)| (record.clone(), why))
            .collect();
        hidden.sort_unstable_by_key(|(record, _)| record.sequence);
        hidden
    }
}

fn entry_status(id: &ChunkId, entry: &Entry, now: Duration, clock: &Clock) -> Option<ChunkStatus> {
    let content = entry.content.as_ref()?;
    let wanted = entry.wanted.as_ref();
    let copy = entry.copy.as_ref();
    let copy_bytes = copy.map(|copy| copy.record.bytes);

    let (staged_bytes, total_bytes) = match &entry.actual {
        ActualState::Staging { progress, .. } => (progress.done_bytes(), progress.total_bytes()),
        ActualState::Retired { .. } => (copy_bytes.unwrap_or_default(), copy_bytes),
        ActualState::Away => (0, copy_bytes),
        _ => (entry.staged.map_or(0, |staged| staged.done_bytes), wanted.and_then(WantedChunk::bytes)),
    };
    let state = match &entry.actual {
        ActualState::Nothing if entry.error.is_some() => ChunkState::Failed,
        ActualState::Nothing => ChunkState::Queued,
        ActualState::Staging { .. } => ChunkState::Staging,
        ActualState::Retired { .. } => ChunkState::Retired,
        ActualState::Away => ChunkState::Away,
        ActualState::Removing { .. } => ChunkState::Removing,
    };

    let pins = copy.map_or(0, |copy| copy.pinned.strong_count());
    let pinned_for = copy.and_then(|copy| copy.pinned.upgrade()).map(|pinned| pinned.pinned_for_s(clock));
    // `Duration::MAX` means that the chunk is retried only on request.
    let has_next_attempt = entry.is_waiting() && entry.not_before != Duration::MAX;
    Some(ChunkStatus {
        id: *id,
        dataset_id: content.dataset_id,
        block_range: content.block_range.clone(),
        state,
        is_wanted: wanted.is_some(),
        priority: wanted.map_or_default(|wanted| wanted.priority),
        attempts: entry.attempts,
        last_error: entry.error.as_ref().map(ToString::to_string),
        last_failure: entry.error.as_ref().map(|error| error.kind.failure()),
        next_try_in: has_next_attempt.then(|| entry.not_before.saturating_sub(now)),
        source: wanted.and_then(|wanted| wanted.chunk.files.first()).map(|file| redacted(&file.url)),
        bytes_done: staged_bytes,
        bytes_total: total_bytes,
        pins,
        pinned_for: pinned_for.map(|time_s| Duration::from_secs(time_s.into())),
        ..ChunkStatus::default()
    })
}

pub(crate) fn ready_status(ready_chunk: &Arc<ReadyChunk>, clock: &Clock) -> ChunkStatus {
    let pins = ReadyChunk::pins_visible(ready_chunk);
    let pinned_for = (pins > 0).then(|| Duration::from_secs(ready_chunk.pinned_for_s(clock).into()));
    ChunkStatus {
        id: ready_chunk.id,
        dataset_id: *ready_chunk.dataset_id(),
        block_range: ready_chunk.block_range(),
        state: ChunkState::Ready,
        is_wanted: true,
        bytes_done: ready_chunk.bytes(),
        bytes_total: Some(ready_chunk.bytes()),
        pins,
        pinned_for,
        path: Some(ready_chunk.path()),
        ..ChunkStatus::default()
    }
}
