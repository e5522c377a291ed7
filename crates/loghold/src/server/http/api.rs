//! `ApiState`: the state that all HTTP requests share, including the concurrency limits of long-running requests.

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

/// Limit of concurrent `/v1/events` streams.
const STREAMS_MAX: usize = 2048;

/// Limit of concurrent log readers, and separately of followers (tailing readers). Each occupies a thread.
const READERS_MAX: usize = 256;

/// Limit of concurrent requests for the newest rows of a table.
const PEEKERS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Api {
    pub(super) daemon: Arc<Daemon>,
    pub(super) rest: Arc<Rest>,
    /// The server of the HTTP API port.
    pub(super) server: Server,
    pub(super) description: Value,
    pub(super) events: Arc<Events>,
    pub(super) history: Mutex<History>,
    pub(super) bodies: Room,
    pub(super) event_streams: Places,
    pub(super) readers: Places,
    /// Followers (tailing readers) are long-lived, so they have their own limit and cannot starve other readers.
    pub(super) followers: Places,
    pub(super) peekers: Places,
}

/// A concurrency limit for one kind of long-running request. Requests beyond the limit are rejected, not queued.
#[derive(Debug)]
pub(super) struct Places(Arc<Semaphore>);

impl Api {
    pub(super) fn new(server: &Arc<Daemon>, rest: &Arc<Rest>, openapi: Value) -> Api {
        let budget = &server.budget;
        // Each kind of long-running request gets only a fraction of the connections, to leave some for appends and probes.
        let limit = |count: usize, divisor: usize| {
            Places(Arc::new(Semaphore::new(count.min(budget.connections / divisor))))
        };
        let event_streams = limit(STREAMS_MAX, 2);
        let readers = limit(READERS_MAX, 8);
        let followers = limit(READERS_MAX, 4);
        let semaphores = [&event_streams, &readers, &followers].map(|limit| Arc::clone(&limit.0));
        let response_pool = budget.answers.clone();
        // Under backpressure, clients that stop reading are disconnected, which frees their memory and permits.
        let has_waiters = move || {
            response_pool.waiting() > 0
                || semaphores.iter().any(|semaphore| semaphore.available_permits() == 0)
        };
        let timeouts = Patience { stall_max: None, is_crowded: Some(Arc::new(has_waiters)) };
        Api {
            daemon: Arc::clone(server),
            rest: Arc::clone(rest),
            server: server.credentials.server(budget).with_http2().with_patience(timeouts),
            description: openapi,
            events: Events::new(unix_ms()),
            history: Mutex::default(),
            bodies: budget.bodies.clone(),
            event_streams,
            readers,
            followers,
            peekers: limit(PEEKERS_MAX, 1),
        }
    }

    pub(super) fn streams(&self) -> &Streams {
        &self.daemon.streams
    }

    /// Counts a rejected append in the metrics, and reports it in the server's log.
    pub(super) fn note_refused(&self, stream: &str, sender: &Sender, problem: &Problem) {
        if let Some(message) = self.daemon.note_refused(stream, sender, (problem.code, &problem.detail)) {
            self.daemon.notes().say(&message);
        }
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
