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
const PAUSE: Duration = Duration::from_secs(5);

/// The pause after a check is at least this many times as long as the check.
const PAUSE_SHARE: u32 = 100;

/// Returns the chunk that contains a block, if there is one whose files are sound.
///
/// # Errors
/// [`Error::Closed`].
pub fn sound_chunk(hold: &Hold, dataset: DatasetId, block: u64) -> Result<Option<ChunkRef>, Error> {
    // Each round hides a damaged chunk, or is the last one.
    while let Some(chunk) = hold.find_chunk(dataset, block) {
        look(hold, vec![chunk.id()])?;
        if let Some(sound) = hold.get_chunk(chunk.id()) {
            return Ok(Some(sound));
        }
    }
    Ok(None)
}

/// Checks those of these chunks that are here, and waits for the result. Damaged ones are hidden from then
/// on, and the hold reports them.
///
/// # Errors
/// [`Error::Closed`].
pub fn look(hold: &Hold, chunks: Vec<ChunkId>) -> Result<(), Error> {
    match begin(hold, chunks)? {
        Some(looking) => looking.wait().map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// Like [`look`], for an async task.
pub(crate) async fn look_in_task(hold: &Hold, chunks: Vec<ChunkId>) -> Result<(), Error> {
    match begin(hold, chunks)? {
        Some(mut looking) => looking.finished().await.map(drop).ok_or(Error::Closed),
        None => Ok(()),
    }
}

/// Returns the chunks with blocks of a range, or all chunks of the dataset if there is no range.
pub fn chunks_of(hold: &Hold, dataset: DatasetId, blocks: Option<&BlockRange>) -> Vec<ChunkId> {
    let view = hold.find_range(dataset, blocks.cloned().unwrap_or(0..u64::MAX));
    view.chunks.iter().map(ChunkRef::id).collect()
}

/// Begins what [`look`] does, without waiting. Returns `None` if there is nothing to check.
fn begin(hold: &Hold, chunks: Vec<ChunkId>) -> Result<Option<Verification>, Error> {
    if chunks.is_empty() {
        // For the hold, an empty list would stand for all chunks.
        return Ok(None);
    }
    Ok(Some(hold.verify(Verify { chunks, depth: Depth::Lengths, ..Verify::default() })?))
}

/// Regularly checks whether the chunks of a hold are still there, for a loop that can fetch them again. There is
/// one check at a time.
#[derive(Debug)]
pub(crate) struct Lookout {
    looking: Option<Verification>,
    clock: Clock,
    began: Duration,
    next: Duration,
    /// Chunks that were away at the last check. Each is reported only once, because the loop may know nothing
    /// of it.
    away: HashSet<ChunkId>,
}

impl Default for Lookout {
    fn default() -> Lookout {
        let clock = Clock::system();
        // Chunks that were here before are checked when the store is read.
        let next = clock.monotonic().saturating_add(PAUSE);
        Lookout { looking: None, clock, began: Duration::ZERO, next, away: HashSet::new() }
    }
}

impl Lookout {
    /// Begins a check if it is time for one.
    pub(crate) fn begin(&mut self, hold: &Hold) -> Result<(), Error> {
        let now = self.clock.monotonic();
        if self.looking.is_none() && self.next <= now {
            self.looking = begin(hold, hold.list_chunks())?;
            self.began = now;
            self.next = now.saturating_add(PAUSE);
        }
        Ok(())
    }

    /// Waits for the end of a check. Returns the chunks that are newly away, and that the hold does not fetch
    /// again by itself, because it no longer knows where they came from.
    pub(crate) async fn lost(&mut self, hold: &Hold) -> Vec<ChunkId> {
        match &mut self.looking {
            // This also ends when the hold is closed. Then there is nothing more to do.
            Some(looking) => drop(looking.finished().await),
            None => std::future::pending().await,
        }
        self.looking = None;
        let now = self.clock.monotonic();
        let took = now.saturating_sub(self.began);
        self.next = self.next.max(now.saturating_add(took.saturating_mul(PAUSE_SHARE)));
        let unready = hold.statuses_unready().into_iter();
        let away = unready.filter(|status| status.state == ChunkState::Away && !status.is_wanted);
        let before = std::mem::replace(&mut self.away, away.map(|status| status.id).collect());
        self.away.difference(&before).copied().collect()
    }
}
