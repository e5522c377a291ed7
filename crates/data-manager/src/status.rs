//! The reports that the data manager returns about its chunks, sources, data directories and pins. Each value is a
//! snapshot taken at the time of the call.
//!
//! A chunk is *hidden* if lookups no longer find it, although its files may still exist. A *lease* is a named pin
//! that survives a restart.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use crate::assignment::Priority;
use crate::data_chunk::{BlockRange, ChunkId, DatasetId, HexId, debug_with_ids};

/// The state of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum ChunkState {
    /// Queued for download.
    #[default]
    Queued,
    /// Waiting to be retried after a failure.
    Failed,
    /// Being downloaded.
    Staging,
    /// Published and visible.
    Ready,
    /// Deleted or corrupt, and hidden. Its files are removed after the last pin is dropped.
    Retired,
    /// Being removed.
    Removing,
    /// Unavailable: published earlier, but now hidden because its files were missing or unreadable. The chunk becomes
    /// ready again when the files are back.
    #[doc(alias = "Unavailable")]
    Away,
    /// Partially downloaded before the last restart, and not requested since. See
    /// [`partial_chunks`](crate::Hold::partial_chunks).
    Partial,
}

/// The reason why the last download attempt failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// The source reports that the object does not exist or may not be read.
    Missing,
    /// The address, scheme or redirect is not allowed.
    Refused,
    /// The source had a temporary failure, did not respond, or is in backoff after failures.
    Source,
    /// The downloaded bytes do not match the descriptor.
    Damaged,
    /// No data directory has enough disk space.
    #[doc(alias = "NoSpace")]
    NoRoom,
    /// The disk failed.
    Disk,
    /// This crate, or a custom source, panicked.
    Panicked,
}

/// Everything known about one chunk.
#[derive(Clone, PartialEq, Default, Serialize)]
#[non_exhaustive]
pub struct ChunkStatus {
    /// The chunk's id.
    #[serde(with = "crate::data_chunk::id_text")]
    pub id: ChunkId,
    /// The dataset that the chunk belongs to.
    #[serde(with = "crate::data_chunk::id_text")]
    pub dataset_id: DatasetId,
    /// The dataset's name, if known.
    pub dataset_name: Option<String>,
    /// The chunk's block range, half-open.
    pub block_range: BlockRange,
    /// The chunk's lifecycle state.
    pub state: ChunkState,
    /// Whether the chunk is wanted: it was requested, and not deleted since.
    pub is_wanted: bool,
    /// The chunk's download priority.
    pub priority: Priority,
    /// The number of consecutive failed download attempts.
    pub attempts: u32,
    /// Why the last attempt failed.
    pub last_error: Option<String>,
    /// The kind of the last failure.
    pub last_failure: Option<FailureKind>,
    /// Time until the next retry. `None` if none is scheduled.
    pub next_try_in: Option<Duration>,
    /// The URL of the chunk's first file, without query and user information.
    pub source: Option<String>,
    /// Bytes downloaded so far or, when ready, on disk.
    pub bytes_done: u64,
    /// Total bytes, if known.
    pub bytes_total: Option<u64>,
    /// The current number of pins.
    pub pins: usize,
    /// How long the chunk has been continuously pinned.
    pub pinned_for: Option<Duration>,
    /// The names of the leases that pin the chunk.
    pub leases: Vec<String>,
    /// The directory with the chunk's files, once it is ready.
    pub path: Option<PathBuf>,
}

debug_with_ids! {
    ChunkStatus: id, dataset_id; dataset_name, block_range, state, is_wanted, priority, attempts, last_error,
    last_failure, next_try_in, source, bytes_done, bytes_total, pins, pinned_for, leases, path
}

/// A download in progress.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct ChunkProgress {
    /// The chunk's id.
    #[serde(with = "crate::data_chunk::id_text")]
    pub id: ChunkId,
    /// The dataset that the chunk belongs to.
    #[serde(with = "crate::data_chunk::id_text")]
    pub dataset_id: DatasetId,
    /// The chunk's block range, half-open.
    pub block_range: BlockRange,
    /// Bytes downloaded so far, including those from earlier attempts.
    pub bytes_done: u64,
    /// Total bytes, once the length of every file is known.
    pub bytes_total: Option<u64>,
}

debug_with_ids!(ChunkProgress: id, dataset_id; block_range, bytes_done, bytes_total);

/// Counters and gauges of the whole data manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[non_exhaustive]
pub struct Totals {
    /// Chunks that are ready.
    pub ready: u64,
    /// The total size of ready chunks, in bytes.
    pub ready_bytes: u64,
    /// Chunks queued for download.
    pub queued: u64,
    /// Chunks that wait to be retried.
    pub failed: u64,
    /// Chunks being downloaded.
    pub staging: u64,
    /// Deleted or corrupt chunks whose files stay until their last pin is dropped.
    pub retired: u64,
    /// Chunks being removed.
    pub removing: u64,
    /// Unavailable chunks, whose files were missing or could not be read when they were last checked.
    pub away: u64,
    /// Body bytes received since startup.
    pub fetched_bytes: u64,
    /// Chunks published since startup.
    pub published: u64,
    /// Chunks removed since startup.
    pub removed: u64,
    /// Failed download attempts since startup.
    pub failures: u64,
    /// Chunks found corrupt since startup.
    pub damaged: u64,
    /// Corrupt chunks that have not been replaced yet.
    pub unhealed: u64,
    /// Tasks that panicked since startup.
    pub panics: u64,
    /// Requests in flight.
    pub connections: u64,
}

/// The state of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DataDirStatus {
    /// The directory's path.
    pub path: PathBuf,
    /// The total size of the ready chunks in the directory, in bytes.
    pub ready_bytes: u64,
    /// Bytes of partly downloaded chunks.
    pub staged_bytes: u64,
    /// Free bytes that the file system last reported.
    pub free_bytes: u64,
    /// The disk space that downloads leave free, in bytes.
    pub kept_free_bytes: u64,
    /// Why downloads into the directory are paused, if they are.
    pub paused: Option<String>,
    /// Whether downloads stay paused until a restart, because an fsync failed.
    pub until_restart: bool,
}

/// The state of a source.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SourceStatus {
    /// Scheme, host and port.
    pub source: String,
    /// Requests that succeeded.
    pub successes: u64,
    /// Requests that failed.
    pub failures: u64,
    /// Why the last failed request failed.
    pub last_error: Option<String>,
    /// The remaining backoff after failures (circuit breaker): no requests are sent to the source for this long.
    pub closed_for: Option<Duration>,
    /// Requests in flight.
    pub connections: u32,
    /// Time since the source's last response.
    pub answered_ago: Option<Duration>,
}

/// A chunk that is pinned.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct PinStatus {
    /// The chunk's id.
    #[serde(with = "crate::data_chunk::id_text")]
    pub id: ChunkId,
    /// The number of pins.
    pub pins: usize,
    /// How long the chunk has been continuously pinned, accurate to a second.
    pub pinned_for: Duration,
    /// Whether the removal of the chunk's files waits for these pins to be dropped.
    pub blocks_removal: bool,
}

debug_with_ids!(PinStatus: id; pins, pinned_for, blocks_removal);
