//! The error type of the chunk worker.

use chunk_store::Halt;

use crate::pause_tracker::StuckReason;

/// Why a task has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The store failed, or its contents are damaged.
    #[error(transparent)]
    Store(#[from] chunk_store::Error),
    /// The data manager rejected a request.
    #[error(transparent)]
    DataManagerImpl(#[from] data_manager::Error),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] rtrans::Error),
    /// The log is not the one that is sealed into the store.
    #[error("the log does not match the store: {0}")]
    LogMismatch(Halt),
    /// The store has a dataset name or a chunk id that the data manager cannot use. Contains the message.
    #[error("{0}")]
    Dataset(String),
    /// No download can continue, and some chunks are missing.
    #[error("{stuck}; {chunks_left} chunks were not downloaded")]
    Stuck {
        /// Why no download can continue.
        stuck: StuckReason,
        /// The number of chunks that were not downloaded.
        chunks_left: usize,
    },
    /// Another worker in the fleet has the same name.
    #[error("another worker in the fleet is named {0:?}: give each worker a unique name")]
    NameTaken(String),
    /// The data manager was closed.
    #[error("the data manager was closed")]
    Closed,
    /// The [`Listener`](crate::Listener) has stopped accepting reports.
    #[error("the listener has stopped")]
    ListenerStopped,
}
