//! Long-running work around a hold, for programs that print what happens, and for daemons that log it.
//!
//! | Where | What |
//! |---|---|
//! | [`DownloadWaiter`] | waits until each chunk of a set is ready or given up |
//! | [`Follower`] | fetches what is sealed into a store, and lets the log remove it |
//! | [`FleetWorker`] | keeps the chunks that a fleet gives to a hold |
//! | [`LocalCopies`] | gives readers of a store the chunks that a hold has |
//! | [`Listener`], [`Notice`] | receives what they report |
//! | [`verify_chunks`], [`find_verified_chunk`] | check that chunks are sound before they are used |
//! | [`Error`] | why a loop has failed |
//!
//! A loop is a future, and stops when it is dropped. What was fetched stays, and the next loop continues with
//! it.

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

/// The programs of the README, compiled with the examples of these pages.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

#[cfg(doctest)]
#[doc = include_str!("../../rtrans/README.md")]
struct ReadmeOfLog;
