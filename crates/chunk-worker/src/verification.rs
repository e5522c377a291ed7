//! Verifies that the files of local chunks exist and have their full lengths, before the chunks are used. The data
//! manager checks all chunks in the background after each start, but a short command exits before that.

use std::collections::HashSet;
use std::time::Duration;

use data_manager::data_chunk::{BlockRange, ChunkId, DatasetId};
use data_manager::status::ChunkState;
use data_manager::verify::{Depth, Verification, Verify};
use data_manager::{ChunkRef, DataManagerImpl};
use host::Clock;

use crate::error::Error;

/// The minimum time between the starts of two periodic checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a periodic check is at least this multiple of the check's duration.
const CHECK_PAUSE_FACTOR: u32 = 100;

/// Returns the local chunk that contains a block, after verifying its files.
///
/// # Errors
/// [`Error::Closed`].
pub fn find_verified_chunk(
    manager: &DataManagerImpl,
    dataset: DatasetId,
    block: u64,
) -> Result<Option<ChunkRef>, Error> {
    // The loop ends, because each iteration either returns or hides a damaged chunk.
    while let Some(chunk) = manager.find_chunk(dataset, block) {
        verify_chunks(manager, vec![chunk.id()])?;
        if let Some(verified) = manager.get_chunk(chunk.id()) {
            return Ok(Some(verified));
        }
    }
    Ok(None)
}

/// Verifies those of these chunks that are local, and blocks until done. The data manager hides and reports the
/// damaged ones.
///
/// # Errors
/// [`Error::Closed`].
pub fn verify_chunks(manager: &DataManagerImpl, chunks: Vec<ChunkId>) -> Result<(), Error> {
    match start_verification(manager, chunks)? {
        Some(verification) => verification.wait().map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// The asynchronous version of [`verify_chunks`].
pub(crate) async fn verify_chunks_async(
    manager: &DataManagerImpl,
    chunks: Vec<ChunkId>,
) -> Result<(), Error> {
    match start_verification(manager, chunks)? {
        Some(mut verification) => verification.finished().await.map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// Returns the local chunks of a dataset that overlap `blocks`, or all of them if `blocks` is `None`.
pub fn chunks_of(manager: &DataManagerImpl, dataset: DatasetId, blocks: Option<&BlockRange>) -> Vec<ChunkId> {
    let view = manager.find_range(dataset, blocks.cloned().unwrap_or(0..u64::MAX));
    view.chunks.iter().map(ChunkRef::id).collect()
}

/// Starts a verification without waiting for it. Returns `None` if there is nothing to check.
fn start_verification(
    manager: &DataManagerImpl,
    chunks: Vec<ChunkId>,
) -> Result<Option<Verification>, Error> {
    if chunks.is_empty() {
        // The data manager would take an empty list to mean all chunks.
        return Ok(None);
    }
    Ok(Some(manager.verify(Verify { chunks, depth: Depth::Lengths, ..Verify::default() })?))
}

/// Periodically checks that the files of all local chunks still exist, so that a follower can download missing chunks
/// again. One check runs at a time.
#[derive(Debug)]
pub(crate) struct PresenceChecker {
    verification: Option<Verification>,
    clock: Clock,
    check_started_at: Duration,
    next_check_at: Duration,
    /// The chunks that were missing at the last check. Each is reported only once, because the caller may be unable
    /// to restore it.
    missing: HashSet<ChunkId>,
}

impl Default for PresenceChecker {
    fn default() -> PresenceChecker {
        let clock = Clock::system();
        // The first check can wait, because the follower verifies existing chunks when it first reads the store.
        let next_check_at = clock.monotonic().saturating_add(CHECK_INTERVAL);
        PresenceChecker {
            verification: None,
            clock,
            check_started_at: Duration::ZERO,
            next_check_at,
            missing: HashSet::new(),
        }
    }
}

impl PresenceChecker {
    /// Starts a check if one is due, and none is running.
    pub(crate) fn start_if_due(&mut self, manager: &DataManagerImpl) -> Result<(), Error> {
        let now = self.clock.monotonic();
        if self.verification.is_none() && self.next_check_at <= now {
            self.verification = start_verification(manager, manager.list_chunks())?;
            self.check_started_at = now;
            self.next_check_at = now.saturating_add(CHECK_INTERVAL);
        }
        Ok(())
    }

    /// Waits for the running check to end, or forever if there is none. Returns the newly *lost* chunks: their files
    /// are missing, and the data manager cannot download them again by itself, because it no longer knows their
    /// source.
    pub(crate) async fn wait_for_lost(&mut self, manager: &DataManagerImpl) -> Vec<ChunkId> {
        match &mut self.verification {
            // This also returns when the data manager is closed, which needs no handling here.
            Some(verification) => drop(verification.finished().await),
            None => std::future::pending().await,
        }

        self.verification = None;
        let now = self.clock.monotonic();
        let check_duration = now.saturating_sub(self.check_started_at);
        self.next_check_at =
            self.next_check_at.max(now.saturating_add(check_duration.saturating_mul(CHECK_PAUSE_FACTOR)));

        // `Away` means that a chunk's files have vanished from the disk.
        let unready = manager.statuses_unready().into_iter();
        let missing = unready.filter(|status| status.state == ChunkState::Away && !status.is_wanted);
        let previously_missing =
            std::mem::replace(&mut self.missing, missing.map(|status| status.id).collect());
        self.missing.difference(&previously_missing).copied().collect()
    }
}
