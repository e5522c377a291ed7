//! The data manager's change notifications, which [`Hold::watch`](crate::Hold::watch) subscribes to. They form a
//! bounded stream with any number of watchers. A watcher that lags gets the number of events that it missed.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use crate::data_chunk::{ChunkId, HexId};

/// How many events a watcher may fall behind before it misses the oldest.
pub(crate) const EVENTS_BEHIND_MAX: usize = 4_096;

/// A state change in the data manager.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A chunk was requested and is queued for download.
    Queued(ChunkId),
    /// A download has started or resumed.
    Started(ChunkId),
    /// The chunk is published: it is durable, and lookups find it.
    Ready(ChunkId),
    /// A download attempt failed.
    Failed {
        /// The chunk.
        id: ChunkId,
        /// Why the attempt failed.
        reason: String,
        /// The delay until the next retry. `None`: the chunk is not retried until it is requested again.
        next_try: Option<Duration>,
    },
    /// Lookups no longer find the chunk. Its files stay while it is pinned.
    Hidden(ChunkId),
    /// The chunk's files were removed.
    Removed(ChunkId),
    /// A chunk is corrupt, and its files were moved to the quarantine directory.
    Quarantined {
        /// The chunk.
        id: ChunkId,
        /// A description of the corruption.
        reason: String,
    },
    /// The lease (a named pin that survives a restart) with this name was released, was revoked, or expired. Files of
    /// deleted chunks that only this lease retained are removed now.
    LeaseEnded(String),
    /// Every chunk of the [`Assignment`](crate::Assignment) with this id is ready. All other chunks have been
    /// removed, or will be.
    Applied(String),
    /// Downloads into a data directory are paused.
    Paused {
        /// The data directory.
        data_dir: PathBuf,
        /// Why downloads are paused.
        reason: String,
        /// Whether downloads stay paused until a restart, because an fsync failed. Otherwise they resume when disk
        /// space is available.
        until_restart: bool,
    },
    /// Downloads into a data directory have resumed.
    Resumed(PathBuf),
    /// This watcher was too slow and missed this many events. Query the current state instead.
    Lagged(u64),
}

/// Like a derived `Debug`, but with ids in hex.
impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_with_id = |f: &mut fmt::Formatter<'_>, name: &str, id: &ChunkId| {
            f.debug_tuple(name).field(&HexId(id)).finish()
        };
        match self {
            Event::Queued(id) => write_with_id(f, "Queued", id),
            Event::Started(id) => write_with_id(f, "Started", id),
            Event::Ready(id) => write_with_id(f, "Ready", id),
            Event::Failed { id, reason, next_try } => f
                .debug_struct("Failed")
                .field("id", &HexId(id))
                .field("reason", reason)
                .field("next_try", next_try)
                .finish(),
            Event::Hidden(id) => write_with_id(f, "Hidden", id),
            Event::Removed(id) => write_with_id(f, "Removed", id),
            Event::Quarantined { id, reason } => {
                f.debug_struct("Quarantined").field("id", &HexId(id)).field("reason", reason).finish()
            }
            Event::LeaseEnded(name) => f.debug_tuple("LeaseEnded").field(name).finish(),
            Event::Applied(assignment) => f.debug_tuple("Applied").field(assignment).finish(),
            Event::Paused { data_dir, reason, until_restart } => f
                .debug_struct("Paused")
                .field("data_dir", data_dir)
                .field("reason", reason)
                .field("until_restart", until_restart)
                .finish(),
            Event::Resumed(data_dir) => f.debug_tuple("Resumed").field(data_dir).finish(),
            Event::Lagged(missed) => f.debug_tuple("Lagged").field(missed).finish(),
        }
    }
}

/// A subscription to the data manager's events. Receives the events that happen after its creation.
#[derive(Debug)]
pub struct Watch {
    pub(crate) receiver: broadcast::Receiver<Event>,
}

impl Watch {
    /// Returns the next event, or `None` after the data manager was closed.
    pub async fn next(&mut self) -> Option<Event> {
        to_event(self.receiver.recv().await)
    }

    /// Returns the next event, or `None` after the data manager was closed. Blocks the thread.
    ///
    /// # Panics
    /// Panics inside an async task; use [`Watch::next`] there.
    pub fn wait(&mut self) -> Option<Event> {
        to_event(self.receiver.blocking_recv())
    }

    /// Returns the next event if there is one already. Does not wait.
    pub fn next_now(&mut self) -> Option<Event> {
        match self.receiver.try_recv() {
            Ok(event) => Some(event),
            Err(TryRecvError::Lagged(missed)) => Some(Event::Lagged(missed)),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        }
    }
}

fn to_event(result: Result<Event, RecvError>) -> Option<Event> {
    match result {
        Ok(event) => Some(event),
        Err(RecvError::Lagged(missed)) => Some(Event::Lagged(missed)),
        Err(RecvError::Closed) => None,
    }
}
