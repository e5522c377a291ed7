//! `PositionTracker`: holds the committed position of an open consumer, and performs every write of it. It is separate
//! from the consumer's iterator, so that a worker thread can do the blocking writes for a future.
//!
//! In the writer's process a position is written by a *round*, one group commit of the log. Other processes write it to
//! the consumer's own file. Each write raises the position's *generation*, a version number. The *start id* is the
//! first
//! record that a consumer without a commit should read.

use std::collections::VecDeque;
use std::sync::Arc;

use super::reader::Reader;
use super::start_ids;
use crate::consumer_name::ConsumerName;
use crate::control::{Control, Position};
use crate::error::Error;
use crate::group_commit::{Entry, GroupCommit, QueuedEntry};
use crate::ids::TransId;
use crate::name_locks::NameLock;
use crate::positions;

/// The committed position of a consumer, and the state needed to commit a new one.
#[derive(Clone)]
pub(super) struct PositionTracker {
    pub(super) name: ConsumerName,
    pub(super) reader: Reader,
    /// The last record that the consumer has returned; 0 for none.
    pub(super) returned_id: u64,
    /// The timeline on which that record was read.
    pub(super) returned_timeline: u64,
    pub(super) position: Position,
    /// Asynchronous commits whose rounds may not have ended, oldest first. Each has the position to restore if it
    /// fails.
    pub(super) pending_commits: VecDeque<(QueuedEntry, Position)>,
    /// Whether the consumer has a stored position, so that retention waits for it.
    pub(super) is_registered: bool,
    /// The record at which reading has to continue, if a write has changed that.
    pub(super) restart_at: Option<TransId>,
    /// The error of a failed write to the position file. It is permanent, because the position may look written, and
    /// a later fsync would not report the failure.
    pub(super) failure: Option<Error>,
    pub(super) lock: Arc<NameLock>,
}

impl PositionTracker {
    pub(super) fn id(&self) -> Option<TransId> {
        TransId::new(self.position.transid)
    }

    /// Stores the first position of a new consumer, so that retention waits for it. `next` is the record that it is
    /// about to read.
    pub(super) fn register(&mut self, next: Option<TransId>) {
        let has_begun =
            next > Some(self.reader.first_id()) || self.returned_id > 0 || self.position.transid > 0;
        // A failure does not keep the consumer from reading. Its next commit reports the cause.
        drop(if has_begun { self.set(self.id()) } else { self.reset_to_start() });
    }

    /// Sets the position before the first record that is left, durably.
    fn reset_to_start(&mut self) -> Result<(), Error> {
        // The start id is written first, so that no crash leaves a position without one.
        let first = self.store_start_id();
        let result = self.set(None);
        // Retention waits for the consumer only from now on, so a trim may have moved the first id meanwhile.
        let is_first_unchanged = self.reader.refresh().is_err() || self.reader.first_id() == first;
        let first = if is_first_unchanged { first } else { self.store_start_id() };
        if result.is_ok() || !self.is_registered {
            self.restart_at = Some(first);
        }
        result
    }

    /// Sets the position durably, and makes reading continue after it. `None` is before the first record that is left.
    pub(super) fn reset(&mut self, id: Option<TransId>) -> Result<(), Error> {
        self.returned_id = 0;
        self.returned_timeline = 0;
        match id {
            Some(id) => self.set(Some(id)).inspect(|()| self.restart_at = Some(id.next())),
            None => self.reset_to_start(),
        }
    }

    /// Moves the position forward, durably.
    pub(super) fn advance(&mut self, id: TransId) -> Result<(), Error> {
        self.ensure_forward(id)?;
        self.set(Some(id))
    }

    /// Moves the position forward in the next group commit. Waits for no round, not even for the one that commits
    /// record `id`.
    pub(super) fn advance_with(&mut self, commit: &GroupCommit, id: TransId) -> Result<QueuedEntry, Error> {
        self.ensure_forward(id)?;
        let position = self.position_at(Some(id));
        let expect_id =
            TransId::new(position.transid).filter(|id| id.get() >= self.reader.segments.bounds().1);
        let controls = [Control::Position { name: self.name.clone(), position }];
        let queued = commit.put(Entry { controls: &controls, expect_id, ..Entry::default() })?;
        self.pending_commits.push_back((queued.clone(), self.position));
        self.position = position;
        Ok(queued)
    }

    /// Sets the position durably, forward or back.
    pub(super) fn set(&mut self, id: Option<TransId>) -> Result<(), Error> {
        let position = self.checked_position_at(id)?;
        match self.reader.commit() {
            Some(commit) => {
                let controls = [Control::Position { name: self.name.clone(), position }];
                let entry = Entry { controls: &controls, ..Entry::default() };
                if self.is_registered && position.transid >= self.position.transid {
                    commit.put_and_wait(entry)?;
                } else {
                    commit.hold_back(entry)?;
                }
            }
            None => self.put(position)?,
        }
        self.position = position;
        self.pending_commits.clear();
        self.is_registered = true;
        Ok(())
    }

    /// Writes the position into the consumer's own file, whether or not this process writes the log.
    pub(super) fn write_file(&mut self, id: Option<TransId>) -> Result<(), Error> {
        let position = self.checked_position_at(id)?;
        self.put(position)?;
        self.position = position;
        Ok(())
    }

    /// Stores the first remaining record as the consumer's start id, and returns it.
    fn store_start_id(&self) -> TransId {
        let first = self.reader.first_id();
        let disk = self.reader.segments.disk();
        // Errors are ignored, because commits must work on a full disk. Without the file, a restart before the first
        // commit may report a spurious trim.
        drop(self.reader.with_name_lock(&self.lock, || start_ids::write(disk, &self.name, first)));
        first
    }

    /// Writes and syncs a position in the consumer's own file. The sync is the commit point.
    fn put(&mut self, position: Position) -> Result<(), Error> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let disk = self.reader.segments.disk();
        let write = || positions::write(disk, &self.name, position);
        let written = self.reader.with_name_lock(&self.lock, write).map_err(Error::poison);
        self.failure = written.as_ref().err().filter(|error| !error.is_retryable()).cloned();
        if let Some(mut synced) = self.reader.synced() {
            synced.remove(&self.name);
            if written.is_ok() {
                synced.insert(self.name.clone(), position);
            }
        }
        written
    }

    /// Returns [`Error::Backwards`] for a record before the position. Records that were rolled back do not count.
    fn ensure_forward(&mut self, id: TransId) -> Result<(), Error> {
        self.revert_failed_commits();
        if Some(id) >= self.id() {
            return Ok(());
        }
        self.reader.ensure_open()?;
        if self.reader.commit().is_none() {
            // Another process may have rolled the log back.
            self.reader.refresh()?;
        }
        let position = self.position.rebased(&self.reader.segments.timelines().get());
        match TransId::new(position.transid) {
            Some(position) if position > id => Err(Error::Backwards { id, position }),
            _ => Ok(()),
        }
    }

    /// Reverts the latest asynchronous commits if their round has failed, as on a full disk. Also drops completed ones.
    fn revert_failed_commits(&mut self) {
        let has_failed = |queued: &QueuedEntry| {
            queued.round.outcome.get().is_some_and(|outcome| outcome.result_for(queued.needed).is_err())
        };
        while let Some((_, previous_position)) =
            self.pending_commits.pop_back_if(|(queued, _)| has_failed(queued))
        {
            self.position = Position { generation: self.position.generation, ..previous_position };
        }
        while self.pending_commits.pop_front_if(|(queued, _)| queued.round.outcome.get().is_some()).is_some()
        {
        }
    }

    /// Like [`PositionTracker::position_at`], but returns [`Error::BeyondEnd`] if the record does not exist.
    fn checked_position_at(&self, id: Option<TransId>) -> Result<Position, Error> {
        if id > self.reader.last_seen() {
            // The record may still be in memory only, where no reader sees it.
            self.reader.refresh()?;
        }
        let position = self.position_at(id);
        // The last record counts even if it was trimmed meanwhile.
        let last = TransId::new(self.reader.segments.bounds().1.saturating_sub(1));
        match id.filter(|_| TransId::new(position.transid) > last) {
            Some(id) => Err(Error::BeyondEnd { id, last }),
            None => Ok(position),
        }
    }

    /// Returns the position at record `id`, with the next generation.
    fn position_at(&self, id: Option<TransId>) -> Position {
        let transid = id.map_or(0, TransId::get);
        let generation = self.position.generation.saturating_add(1);
        let timelines = self.reader.segments.timelines().get();
        // A record that this consumer did not return was read elsewhere. It is assumed to be on the present
        // timeline.
        let timeline = if transid <= self.returned_id { self.returned_timeline } else { timelines.current() };
        Position { transid, generation, timeline, is_removed: false }.rebased(&timelines)
    }
}
