//! Assignments: the desired state of a worker, as the complete set of chunks to keep, applied in one call. Chunks that
//! an assignment omits are deleted.

use std::time::Duration;

use crate::data_chunk::DataChunk;
pub use crate::data_chunk::Priority;

/// The desired state: the complete set of wanted chunks.
#[derive(Debug, Clone, Default)]
pub struct Assignment {
    /// Identifies this assignment in the event that reports it as applied.
    pub id: String,
    /// All wanted chunks, with their download priorities.
    pub chunks: Vec<(DataChunk, Priority)>,
    /// When to delete local chunks that are not in the set.
    pub drop: Dropping,
}

/// When to delete the *old* chunks, which are those that an assignment omits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Dropping {
    /// Delete the old chunks immediately.
    #[default]
    Now,
    /// Delete the old chunks after this grace period, which starts when every new chunk is ready. Readers find the old
    /// chunks until then.
    ///
    /// The old and new chunks must fit on the disks together, because no old chunk is evicted to free disk space. If
    /// they do not fit, the new chunks fail with [`FailureKind::NoRoom`](crate::status::FailureKind::NoRoom) and are
    /// retried, and the assignment never completes. It also stalls while a new chunk cannot be downloaded. To
    /// proceed, apply the assignment again with [`Dropping::Now`].
    AfterApplied(Duration),
}
