//! The part of the catalogue's `State` that connects leases with chunks. A *lease* is a durable pin that expires: it
//! keeps the files of chunks on disk even after they are deleted (`Retired`). This file takes leases, handles the
//! results of writing their files, and reports which deleted chunks they retain. Does no I/O.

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
        moment: Moment,
    ) -> Result<LeaseChange> {
        if let Some(unknown_chunk) = chunks.iter().find(|chunk| !self.contains_pinned(chunk)) {
            let message = format!("chunk {} is not in the local chunk store", hex_id(&unknown_chunk.id()));
            return Err(Error::new(ErrorKind::Missing, message));
        }
        let ids = sorted(chunks.iter().map(ChunkRef::id));
        let dirs = sorted(chunks.iter().map(|chunk| chunk.ready_chunk().dir()));
        self.leases.take(name, owner, ids, dirs, lifetime, moment)
    }

    /// Returns whether a pinned chunk belongs to this catalogue, whether it is still visible or not.
    fn contains_pinned(&self, chunk: &ChunkRef) -> bool {
        let ready_chunk = chunk.ready_chunk();
        match self.entries.get(&ready_chunk.id).and_then(|entry| entry.copy.as_ref()) {
            Some(copy) => std::ptr::eq(copy.pinned.as_ptr(), Arc::as_ptr(ready_chunk)),
            None => self
                .ready_chunks
                .get(&ready_chunk.id)
                .is_some_and(|visible_chunk| Arc::ptr_eq(visible_chunk, ready_chunk)),
        }
    }

    /// Records that a data directory has written or removed a lease's file, or failed to.
    pub(crate) fn lease_file_done(
        &mut self,
        work: &LeaseWork,
        result: std::result::Result<(), (ErrorKind, String)>,
        effects: &mut Effects,
    ) {
        if let Some(ended_name) = self.leases.record_result(work, result, effects.now) {
            effects.events.push(Event::LeaseEnded(ended_name.to_string()));
            self.collect_unpinned();
        }
        effects.notifies_waiters = true;
        effects.wakes = true;
    }

    /// Returns all leases, with the chunks that each keeps from removal.
    pub(crate) fn lease_statuses(&self, moment: Moment) -> Vec<LeaseStatus> {
        let deleted_dir_and_bytes = |id: &ChunkId| match self.entries.get(id) {
            Some(Entry { actual: ActualState::Retired { .. }, copy: Some(copy), .. }) => {
                Some((copy.record.dir, copy.record.bytes))
            }
            _ => None,
        };

        let status = |lease_entry: &LeaseEntry| {
            // A lease with an unreadable file retains every deleted chunk in its data directories.
            let retained_sizes: Vec<u64> = if lease_entry.damage.is_some() {
                let deleted_chunks = self.entries.keys().filter_map(deleted_dir_and_bytes);
                deleted_chunks
                    .filter(|(dir, _)| lease_entry.dirs.contains(dir))
                    .map(|(_, bytes)| bytes)
                    .collect()
            } else {
                lease_entry
                    .record
                    .chunks
                    .iter()
                    .filter_map(deleted_dir_and_bytes)
                    .map(|(_, bytes)| bytes)
                    .collect()
            };
            LeaseStatus {
                lease: lease_entry.record.lease(),
                age: Duration::from_millis(moment.wall_ms.saturating_sub(lease_entry.record.taken_ms)),
                ends_in: lease_entry.ends_at.saturating_sub(moment.now),
                held_back_chunks: u64::try_from(retained_sizes.len()).unwrap_or(u64::MAX),
                held_back_bytes: retained_sizes.into_iter().fold(0, u64::saturating_add),
                damage: lease_entry.damage.clone(),
            }
        };
        self.leases.known.values().map(status).collect()
    }
}
