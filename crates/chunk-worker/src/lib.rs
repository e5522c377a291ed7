//! The chunk worker: long-running tasks that keep a data manager supplied with chunks. The tasks print
//! nothing themselves, so that both commands and the server can run them.
//!
//! | Where | What |
//! |---|---|
//! | [`DownloadWaiter`] | waits until each chunk of a set is downloaded or given up |
//! | [`Follower`] | downloads the chunks that are sealed into a store |
//! | [`RetentionGuard`] | keeps records in the log until a follower has their chunks |
//! | [`FleetWorker`] | downloads and keeps the chunks that a fleet's plan assigns to this worker |
//! | [`LocalCopies`] | lets readers of a store use the data manager's local chunks |
//! | [`Listener`], [`Notice`] | progress and messages from a task |
//! | [`verify_chunks`], [`find_verified_chunk`] | check the files of local chunks before they are used |
//! | [`Error`] | why a task has failed |
//!
//! An asynchronous task is cancelled by dropping its future. Downloaded data stays on disk, and the next task resumes
//! from it.

mod block_overlap;
mod download_waiter;
mod error;
mod fleet_worker;
mod follower;
mod local_copies;
mod manifest_cache;
mod notice;
mod pause_tracker;
mod retention_guard;
mod sealed_chunk;
#[cfg(any(test, feature = "sim"))]
mod simulated_fleet;
mod verification;

pub use download_waiter::{
    DownloadTracker, DownloadWaiter, RETRY_TIMEOUT, RetryLimit, WaitOutcome, WantedChunks,
};
pub use error::Error;
pub use fleet_worker::{FleetWorker, ShareProgress, WorkerConfig};
pub use follower::{Follower, FollowerConfig};
pub use local_copies::LocalCopies;
pub use notice::{Lag, Listener, Notice, OverallProgress};
pub use pause_tracker::StuckReason;
pub use retention_guard::RetentionGuard;
#[cfg(any(test, feature = "sim"))]
pub use simulated_fleet::SimulatedFleet;
pub use verification::{chunks_of, find_verified_chunk, verify_chunks};

/// Compiles the examples in the repository's README as doc tests.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

#[cfg(doctest)]
#[doc = include_str!("../../rtrans/README.md")]
struct ReadmeOfLog;
