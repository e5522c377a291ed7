//! Checks that chunks are on disk with their full lengths before they are used. Every start of the hold
//! checks all chunks in the background, but a short command ends before that.

use std::collections::HashSet;
use std::time::Duration;

use data_manager::data_chunk::{BlockRange, ChunkId, DatasetId};
use data_manager::status::ChunkState;
use data_manager::verify::{Depth, Verification, Verify};
use data_manager::{ChunkRef, Hold};
use host::Clock;

use crate::error::Error;

/// The pause between two checks, unless a check takes long.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The pause after a check is at least this many times as long as the check.
const CHECK_PAUSE_FACTOR: u32 = 100;

/// Returns the chunk that contains a block, if there is one whose files are sound.
///
/// # Errors
/// [`Error::Closed`].
pub fn find_verified_chunk(hold: &Hold, dataset: DatasetId, block: u64) -> Result<Option<ChunkRef>, Error> {
    // Each round hides a damaged chunk, or is the last one.
    while let Some(chunk) = hold.find_chunk(dataset, block) {
        verify_chunks(hold, vec![chunk.id()])?;
        if let Some(verified) = hold.get_chunk(chunk.id()) {
            return Ok(Some(verified));
        }
    }
    Ok(None)
}

/// Checks those of these chunks that are here, and waits for the result. Damaged ones are hidden from then
/// on, and the hold reports them.
///
/// # Errors
/// [`Error::Closed`].
pub fn verify_chunks(hold: &Hold, chunks: Vec<ChunkId>) -> Result<(), Error> {
    match start_verification(hold, chunks)? {
        Some(verification) => verification.wait().map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// Like [`verify_chunks`], for an async task.
pub(crate) async fn verify_chunks_async(hold: &Hold, chunks: Vec<ChunkId>) -> Result<(), Error> {
    match start_verification(hold, chunks)? {
        Some(mut verification) => verification.finished().await.map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// Returns the chunks with blocks of a range, or all chunks of the dataset if there is no range.
pub fn chunks_of(hold: &Hold, dataset: DatasetId, blocks: Option<&BlockRange>) -> Vec<ChunkId> {
    let view = hold.find_range(dataset, blocks.cloned().unwrap_or(0..u64::MAX));
    view.chunks.iter().map(ChunkRef::id).collect()
}

/// Begins what [`verify_chunks`] does, without waiting. Returns `None` if there is nothing to check.
fn start_verification(hold: &Hold, chunks: Vec<ChunkId>) -> Result<Option<Verification>, Error> {
    if chunks.is_empty() {
        // For the hold, an empty list would stand for all chunks.
        return Ok(None);
    }
    Ok(Some(hold.verify(Verify { chunks, depth: Depth::Lengths, ..Verify::default() })?))
}

/// Regularly checks whether the chunks of a hold are still there, for a loop that can fetch them again. There is
/// one check at a time.
#[derive(Debug)]
pub(crate) struct PresenceChecker {
    verification: Option<Verification>,
    clock: Clock,
    began: Duration,
    next_check: Duration,
    /// Chunks that were away at the last check. Each is reported only once, because the loop may know nothing
    /// of it.
    missing: HashSet<ChunkId>,
}

impl Default for PresenceChecker {
    fn default() -> PresenceChecker {
        let clock = Clock::system();
        // Chunks that were here before are checked when the store is read.
        let next_check = clock.monotonic().saturating_add(CHECK_INTERVAL);
        PresenceChecker {
            verification: None,
            clock,
            began: Duration::ZERO,
            next_check,
            missing: HashSet::new(),
        }
    }
}

impl PresenceChecker {
    /// Begins a check if it is time for one.
    pub(crate) fn start_if_due(&mut self, hold: &Hold) -> Result<(), Error> {
        let now = self.clock.monotonic();
        if self.verification.is_none() && self.next_check <= now {
            self.verification = start_verification(hold, hold.list_chunks())?;
            self.began = now;
            self.next_check = now.saturating_add(CHECK_INTERVAL);
        }
        Ok(())
    }

    /// Waits for the end of a check. Returns the chunks that are newly away, and that the hold does not fetch
    /// again by itself, because it no longer knows where they came from.
    pub(crate) async fn wait_for_lost(&mut self, hold: &Hold) -> Vec<ChunkId> {
        match &mut self.verification {
            // This also ends when the hold is closed. Then there is nothing more to do.
            Some(verification) => drop(verification.finished().await),
            None => std::future::pending().await,
        }
        self.verification = None;
        let now = self.clock.monotonic();
        let took = now.saturating_sub(self.began);
        self.next_check = self.next_check.max(now.saturating_add(took.saturating_mul(CHECK_PAUSE_FACTOR)));
        let unready = hold.statuses_unready().into_iter();
        let missing = unready.filter(|status| status.state == ChunkState::Away && !status.is_wanted);
        let before = std::mem::replace(&mut self.missing, missing.map(|status| status.id).collect());
        self.missing.difference(&before).copied().collect()
    }
}
