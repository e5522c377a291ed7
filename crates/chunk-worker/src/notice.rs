//! How the tasks of this crate report to their caller. A task, such as following a store, prints nothing itself. It
//! passes messages and download progress to a `Listener`, which a command or the server implements.

use std::time::Duration;

use chunk_store::Manifest;
use data_manager::ChunkRef;
use data_manager::data_chunk::ChunkId;
use data_manager::status::ChunkProgress;

use crate::error::Error;

/// A message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A chunk's download has reached the named step: `started` or `ready`.
    Step(ChunkId, &'static str),
    /// A download attempt has failed, or the chunk was given up. These messages can be frequent.
    Failure(ChunkId, String),
    /// Any other message.
    Note(String),
}

/// The combined progress of all downloads of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OverallProgress {
    /// The number of chunks that are ready.
    pub chunks_ready: usize,
    /// The number of chunks that were given up: the task no longer waits for them, because their downloads failed.
    pub chunks_given_up: usize,
    /// The total number of chunks.
    pub chunks_all: usize,
    /// The bytes on the local disk, including partial downloads.
    pub bytes_done: u64,
    /// The total size of all chunks, or `None` while any size is unknown.
    pub bytes_all: Option<u64>,
    /// The bytes received since the data manager was opened.
    pub bytes_fetched: u64,
}

/// How far a [`Follower`](crate::Follower) is behind the store that it mirrors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The number of records in the chunks that are sealed, but still to be downloaded.
    pub records: u64,
    /// The time since the follower was last caught up.
    pub duration: Duration,
    /// The time since the store last responded.
    pub since_last_response: Duration,
}

/// Receives the reports of a task. The task calls these methods inline, so they should return quickly.
pub trait Listener {
    /// Receives a message for the user.
    fn notice(&mut self, notice: Notice);

    /// Receives the task's progress and its elapsed time, up to several times per second.
    fn progress(&mut self, _elapsed: Duration, _overall: &OverallProgress, _in_flight: &[ChunkProgress]) {}

    /// Receives a follower's lag, after each poll of the store.
    fn lag(&mut self, _lag: Lag) {}

    /// Receives each chunk that a follower has downloaded.
    ///
    /// # Errors
    /// [`Error::ListenerStopped`] to end the task, because nobody reads the reports any more.
    fn arrived(&mut self, _chunk: &Manifest, _pin: &ChunkRef) -> Result<(), Error> {
        Ok(())
    }
}
