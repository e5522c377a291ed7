//! An assignment: the whole set of chunks that a worker is to hold, given in one call. Chunks that it does
//! not name are dropped.

use std::time::Duration;

use crate::data_chunk::DataChunk;
pub use crate::data_chunk::Priority;

/// The whole set of wanted chunks.
#[derive(Debug, Clone, Default)]
pub struct Assignment {
    /// Identifies this assignment in the event that reports it as applied.
    pub id: String,
    /// All wanted chunks, with their priorities.
    pub chunks: Vec<(DataChunk, Priority)>,
    /// When to drop chunks that are here but not in the set.
    pub drop: Dropping,
}

/// When to drop chunks that an assignment no longer names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dropping {
    /// Immediately.
    #[default]
    Now,
    /// This long after every chunk of the new set is ready. Readers find the old chunks until then.
    ///
    /// The disks must have room for the old and the new chunks together. No old chunk is dropped to make room, so
    /// otherwise the assignment waits for ever: its chunks fail with
    /// [`FailureKind::NoRoom`](crate::status::FailureKind::NoRoom) and are tried again. The same holds while a
    /// new chunk cannot be downloaded. To go on, apply the assignment again with [`Dropping::Now`].
    AfterApplied(Duration),
}
