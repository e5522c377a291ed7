//! Why a loop around a hold has failed.

use chunk_store::Halt;

use crate::pause_tracker::StuckReason;

/// Why a loop has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The store failed, or its contents are damaged.
    #[error(transparent)]
    Store(#[from] chunk_store::Error),
    /// The hold refused something.
    #[error(transparent)]
    Hold(#[from] data_manager::Error),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// The log is not the one that is sealed into the store.
    #[error("the log does not match the store: {0}")]
    LogMismatch(Halt),
    /// The name of the store's dataset is not valid for a hold. The text says why.
    #[error("{0}")]
    Dataset(String),
    /// No download can continue, and some chunks are missing.
    #[error("{stuck}; {chunks_left} chunks were not downloaded")]
    Stuck {
        /// Why no download can continue.
        stuck: StuckReason,
        /// How many chunks were not fetched.
        chunks_left: usize,
    },
    /// Another hold has joined the fleet under this name.
    #[error("another worker in the fleet is named {0:?}: give each worker a unique name")]
    NameTaken(String),
    /// The hold was closed.
    #[error("the data manager was closed")]
    Closed,
    /// The listener wants no more reports.
    #[error("the listener has stopped")]
    ListenerStopped,
}
