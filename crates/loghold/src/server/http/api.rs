//! `Api`: what all requests share.

use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use host::Clock;
use http_server::Server;
use quantity::milliseconds;
use serde_json::Value;
use streams::Streams;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::budget::Budget;
use crate::server::daemon::Daemon;
use crate::server::http::events::Events;
use crate::server::http::history::History;
use crate::server::http::reply::Problem;
use crate::server::s3::Rest;

/// The most event streams at the same time.
const STREAMS_MAX: usize = 2048;

/// The most readers of the log at the same time, and the most followers. Each of them has a thread.
const READERS_MAX: usize = 256;

/// The most requests for the newest rows of a table at the same time.
const PEEKERS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Api {
    pub(super) daemon: Arc<Daemon>,
    pub(super) rest: Arc<Rest>,
    /// What operators connect to.
    pub(super) server: Server,
    pub(super) description: Value,
    pub(super) events: Arc<Events>,
    pub(super) history: Mutex<History>,
    pub(super) bodies: Budget,
    pub(super) event_streams: Places,
    pub(super) readers: Places,
    /// Followers have places of their own. They stay for long, and must not keep out other readers.
    pub(super) followers: Places,
    pub(super) peekers: Places,
}

/// Room for a limited number of long answers.
#[derive(Debug)]
pub(super) struct Places(Arc<Semaphore>);

impl Api {
    pub(super) fn new(daemon: &Arc<Daemon>, rest: &Arc<Rest>, description: Value) -> Api {
        let places = |count| Places(Arc::new(Semaphore::new(count)));
        Api {
            daemon: Arc::clone(daemon),
            rest: Arc::clone(rest),
            server: daemon.credentials.server(),
            description,
            events: Events::new(unix_ms()),
            history: Mutex::default(),
            bodies: daemon.budget.clone(),
            event_streams: places(STREAMS_MAX),
            readers: places(READERS_MAX),
            followers: places(READERS_MAX),
            peekers: places(PEEKERS_MAX),
        }
    }

    pub(super) fn streams(&self) -> &Streams {
        &self.daemon.streams
    }
}

impl Places {
    pub(super) fn take(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let full = |_| Problem::new("too_many", "as many requests of this kind are open as there may be");
        Arc::clone(&self.0).try_acquire_owned().map_err(full)
    }
}

pub(super) fn unix_ms() -> u64 {
    Clock::system().wall().duration_since(UNIX_EPOCH).map_or(0, milliseconds)
}
