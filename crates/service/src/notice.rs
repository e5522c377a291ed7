//! What a loop reports, and the trait that receives it.

use std::time::Duration;

use chunk_store::Manifest;
use data_manager::ChunkRef;
use data_manager::data_chunk::ChunkId;
use data_manager::status::ChunkProgress;

use crate::error::Error;

/// Something that happened, worth a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A chunk was begun, or is ready.
    Step(ChunkId, &'static str),
    /// A try to fetch a chunk has failed, or the chunk is given up. There may be many of these.
    Failure(ChunkId, String),
    /// Anything else that people should know.
    Note(String),
}

/// The progress of all chunks of a loop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OverallProgress {
    /// How many are ready.
    pub chunks_ready: usize,
    /// How many were given up.
    pub chunks_given_up: usize,
    /// How many there are.
    pub chunks_all: usize,
    /// Bytes that are here.
    pub bytes_done: u64,
    /// Bytes of all chunks, or `None` while a size is unknown.
    pub bytes_all: Option<u64>,
    /// Bytes received by this run.
    pub bytes_fetched: u64,
}

/// What is sealed and not here yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// How many records there are.
    pub records: u64,
    /// For how long something has been missing.
    pub duration: Duration,
    /// How long ago the store last answered.
    pub since_last_response: Duration,
}

/// Receives what a loop reports. It is called between two steps, and should return soon.
pub trait Listener {
    /// Something happened.
    fn notice(&mut self, notice: Notice);

    /// The progress of the loop, several times per second, with the time since it began.
    fn progress(&mut self, _elapsed: Duration, _overall: &OverallProgress, _in_flight: &[ChunkProgress]) {}

    /// How far behind a follower is, once per round.
    fn lag(&mut self, _lag: Lag) {}

    /// A chunk of a store has arrived.
    ///
    /// # Errors
    /// [`Error::ListenerStopped`] if nobody wants the reports any more. The loop then ends.
    fn arrived(&mut self, _chunk: &Manifest, _pin: &ChunkRef) -> Result<(), Error> {
        Ok(())
    }
}
