//! `AssignmentProgress`: tracks the current *assignment*, a call that replaces the whole set of wanted chunks.
//!
//! The assignment is *applied* once all its chunks are ready. The chunks outside it are *dropped* (deleted), which
//! may be delayed until a grace period after that, so that readers can switch to other workers. Does no I/O.

use std::collections::HashSet;
use std::time::Duration;

use crate::assignment::Dropping;
use crate::data_chunk::ChunkId;

/// The current assignment.
#[derive(Debug, Default)]
pub(crate) struct AssignmentProgress {
    id: String,
    /// The chunks of the assignment.
    pub(super) members: HashSet<ChunkId>,
    /// The members that are not ready yet.
    pub(super) missing: HashSet<ChunkId>,
    /// When the chunks outside the assignment are dropped.
    pub(super) dropping: Dropping,
    /// The chunks outside the assignment that are still to be dropped.
    pub(super) draining: Vec<ChunkId>,
    applied_at: Option<Duration>,
}

impl AssignmentProgress {
    pub(crate) fn new(id: String, members: HashSet<ChunkId>, dropping: Dropping) -> AssignmentProgress {
        AssignmentProgress { id, members, dropping, ..AssignmentProgress::default() }
    }

    /// Records that a ready chunk became corrupt or unavailable. If it is a member, the assignment counts as applied
    /// again only after the chunk is back.
    pub(crate) fn lost(&mut self, id: &ChunkId) {
        if self.members.contains(id) {
            self.missing.insert(*id);
            self.applied_at = None;
        }
    }

    /// Removes a chunk from the assignment, because a later call deleted it.
    pub(crate) fn forget(&mut self, id: &ChunkId) {
        self.members.remove(id);
        self.missing.remove(id);
        self.keep(id);
    }

    /// Keeps a chunk that was to be dropped, because a later call requested it.
    pub(crate) fn keep(&mut self, id: &ChunkId) {
        self.draining.retain(|draining| draining != id);
    }

    /// Returns the assignment's id on the first call after all its chunks have become ready.
    pub(crate) fn newly_applied(&mut self, now: Duration) -> Option<String> {
        if self.applied_at.is_some() || !self.missing.is_empty() {
            return None;
        }
        self.applied_at = Some(now);
        Some(self.id.clone())
    }

    /// Returns the assignment's id if all its chunks are ready.
    pub(crate) fn applied(&self) -> Option<&str> {
        self.applied_at.map(|_| self.id.as_str())
    }

    /// Returns the chunks to drop now. Each is returned once.
    pub(crate) fn due_drops(&mut self, now: Duration) -> Vec<ChunkId> {
        let is_due = self.next_time().is_some_and(|drop_at| drop_at <= now);
        if is_due { std::mem::take(&mut self.draining) } else { Vec::new() }
    }

    /// Returns the time when chunks are to be dropped.
    pub(crate) fn next_time(&self) -> Option<Duration> {
        match self.dropping {
            Dropping::AfterApplied(grace_period) if !self.draining.is_empty() => {
                self.applied_at.map(|applied_at| applied_at.saturating_add(grace_period))
            }
            _ => None,
        }
    }
}
