//! The part of `State` that takes and ends leases, and reports which deleted chunks they retain. Pure.

use std::sync::Arc;
use std::time::Duration;

use crate::catalogue::chunk_ref::ChunkRef;
use crate::catalogue::effects::Effects;
use crate::catalogue::entry::{ActualState, Entry};
use crate::catalogue::leases::{LeaseChange, LeaseEntry, LeaseWork, Moment};
use crate::catalogue::state::State;
use crate::data_chunk::{ChunkId, hex_id};
use crate::error::{Error, ErrorKind, Result};
use crate::event::Event;
use crate::lease::LeaseStatus;
use crate::sorted::sorted;

impl State {
    /// Takes a lease on pinned chunks. The pins protect the chunks until the lease is durable.
    pub(crate) fn take_lease(
        &mut self,
        name: &str,
        owner: &str,
        chunks: &[ChunkRef],
        lifetime: Duration,
        at: Moment,
    ) -> Result<LeaseChange> {
        if let Some(foreign) = chunks.iter().find(|chunk| !self.is_ours(chunk)) {
            let message = format!("chunk {} is not in the local chunk store", hex_id(&foreign.id()));
            return Err(Error::new(ErrorKind::Missing, message));
        }
        let ids = sorted(chunks.iter().map(ChunkRef::id));
        let dirs = sorted(chunks.iter().map(|chunk| chunk.ready_chunk().dir()));
        self.leases.take(name, owner, ids, dirs, lifetime, at)
    }

    /// Returns whether a pinned chunk belongs to this catalogue, as a ready or a hidden chunk.
    fn is_ours(&self, chunk: &ChunkRef) -> bool {
        let ready_chunk = chunk.ready_chunk();
        match self.entries.get(&ready_chunk.id).and_then(|entry| entry.copy.as_ref()) {
            Some(copy) => std::ptr::eq(copy.pinned.as_ptr(), Arc::as_ptr(ready_chunk)),
            None => self.ready_chunks.get(&ready_chunk.id).is_some_and(|held| Arc::ptr_eq(held, ready_chunk)),
        }
    }

    /// Records that a data directory has written or removed a lease's file, or failed to.
    pub(crate) fn lease_file_done(
        &mut self,
        work: &LeaseWork,
        result: std::result::Result<(), (ErrorKind, String)>,
        effects: &mut Effects,
    ) {
        if let Some(ended) = self.leases.record_result(work, result, effects.now) {
            effects.events.push(Event::LeaseEnded(ended.to_string()));
            self.collect_unpinned();
        }
        effects.notifies_waiters = true;
        effects.wakes = true;
    }

    /// Returns all leases, with the chunks that each keeps from removal.
    pub(crate) fn lease_statuses(&self, at: Moment) -> Vec<LeaseStatus> {
        let hidden_bytes = |id: &ChunkId| match self.entries.get(id) {
            Some(Entry { actual: ActualState::Retired { .. }, copy: Some(copy), .. }) => {
                Some((copy.record.dir, copy.record.bytes))
            }
            _ => None,
        };

        let status = |held: &LeaseEntry| {
            let held_back: Vec<u64> = if held.damage.is_some() {
                let all = self.entries.keys().filter_map(hidden_bytes);
                all.filter(|(dir, _)| held.dirs.contains(dir)).map(|(_, bytes)| bytes).collect()
            } else {
                held.record.chunks.iter().filter_map(hidden_bytes).map(|(_, bytes)| bytes).collect()
            };
            LeaseStatus {
                lease: held.record.lease(),
                age: Duration::from_millis(at.wall_ms.saturating_sub(held.record.taken_ms)),
                ends_in: held.ends_at.saturating_sub(at.now),
                held_back_chunks: u64::try_from(held_back.len()).unwrap_or(u64::MAX),
                held_back_bytes: held_back.into_iter().fold(0, u64::saturating_add),
                damage: held.damage.clone(),
            }
        };
        self.leases.known.values().map(status).collect()
    }
}
