//! `Api`: what all requests share.

use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use budget::Room;
use host::Clock;
use http_server::{Patience, Server};
use quantity::milliseconds;
use serde_json::Value;
use streams::Streams;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::server::daemon::Daemon;
use crate::server::http::events::Events;
use crate::server::http::history::History;
use crate::server::http::reply::Problem;
use crate::server::refusals::Sender;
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
    pub(super) bodies: Room,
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
        let budget = &daemon.budget;
        // Long answers leave some of the connections to appends and probes.
        let places = |count: usize, part: usize| {
            Places(Arc::new(Semaphore::new(count.min(budget.connections / part))))
        };
        let (event_streams, readers, followers) =
            (places(STREAMS_MAX, 2), places(READERS_MAX, 8), places(READERS_MAX, 4));
        let (all, memory) =
            ([&event_streams, &readers, &followers].map(|own| Arc::clone(&own.0)), budget.answers.clone());
        let is_crowded =
            move || memory.waiting() > 0 || all.iter().any(|places| places.available_permits() == 0);
        Api {
            daemon: Arc::clone(daemon),
            rest: Arc::clone(rest),
            server: daemon
                .credentials
                .server(budget)
                .with_http2()
                .with_patience(Patience { stall_max: None, is_crowded: Some(Arc::new(is_crowded)) }),
            description,
            events: Events::new(unix_ms()),
            history: Mutex::default(),
            bodies: daemon.budget.bodies.clone(),
            event_streams,
            readers,
            followers,
            peekers: places(PEEKERS_MAX, 1),
        }
    }

    pub(super) fn streams(&self) -> &Streams {
        &self.daemon.streams
    }

    /// Counts records that were not appended, and tells the operator.
    pub(super) fn note_refused(&self, stream: &str, sender: &Sender, problem: &Problem) {
        let said = self.daemon.note_refused(stream, sender, (problem.code, &problem.detail));
        said.inspect(|said| self.daemon.notes().say(said));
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
