//! `ApiState`: the state that all HTTP requests share, including the concurrency limits of long-running requests.

pub(crate) mod events;
pub(crate) mod history;
pub(crate) mod unfinished;

use std::sync::{Arc, Mutex};

use budget::MemoryPool;
use host::Clock;
use http_server::{Server, Timeouts};
use serde_json::Value;
use streams::Streams;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::http::response::Problem;
use crate::http::state::events::EventBus;
use crate::http::state::history::History;
use crate::http::state::unfinished::UnfinishedRequests;
use crate::limits::rejections::ClientInfo;
use crate::s3::IcebergRest;
use crate::state::ServerState;

/// Limit of concurrent `/v1/events` streams.
const EVENT_STREAMS_MAX: usize = 2048;

/// Limit of concurrent log readers, and separately of followers (tailing readers). Each occupies a thread.
const READERS_MAX: usize = 256;

/// Limit of concurrent requests for the newest rows of a table.
const PREVIEWS_MAX: usize = 4;

/// Limit of requests that wait for the end of backpressure.
const WAITING_APPENDS_MAX: usize = 1024;

#[derive(Debug)]
pub(crate) struct ApiState {
    pub(crate) server: Arc<ServerState>,
    pub(crate) rest_catalog: Arc<IcebergRest>,
    /// The server of the HTTP API port.
    pub(crate) http_server: Server,
    pub(crate) openapi: Value,
    pub(crate) events: Arc<EventBus>,
    pub(crate) history: Mutex<History>,
    pub(crate) body_pool: MemoryPool,
    pub(crate) event_streams: RequestLimit,
    pub(crate) readers: RequestLimit,
    /// Followers (tailing readers) are long-lived, so they have their own limit and cannot starve other readers.
    pub(crate) followers: RequestLimit,
    pub(crate) previews: RequestLimit,
    pub(crate) waiting_appends: RequestLimit,
    pub(crate) unfinished_requests: UnfinishedRequests,
}

/// A concurrency limit for one kind of long-running request. Requests beyond the limit are rejected, not queued.
#[derive(Debug)]
pub(crate) struct RequestLimit(Arc<Semaphore>);

impl ApiState {
    pub(crate) fn new(server: &Arc<ServerState>, rest: &Arc<IcebergRest>, openapi: Value) -> ApiState {
        let budget = &server.budget;
        // Each kind of long-running request gets only a fraction of the connections, to leave some for appends and probes.
        let limit = |count: usize, divisor: usize| {
            RequestLimit(Arc::new(Semaphore::new(count.min(budget.connections / divisor))))
        };
        let event_streams = limit(EVENT_STREAMS_MAX, 2);
        let readers = limit(READERS_MAX, 8);
        let followers = limit(READERS_MAX, 4);

        let semaphores = [&event_streams, &readers, &followers].map(|limit| Arc::clone(&limit.0));
        let response_pool = budget.responses.clone();
        // While requests wait for response memory, or a concurrency limit is reached, clients that stop reading are
        // disconnected. That frees their memory and their semaphore permits.
        let has_waiters = move || {
            response_pool.waiters() > 0
                || semaphores.iter().any(|semaphore| semaphore.available_permits() == 0)
        };
        let timeouts = Timeouts { write_timeout: None, has_waiters: Some(Arc::new(has_waiters)) };

        ApiState {
            server: Arc::clone(server),
            rest_catalog: Arc::clone(rest),
            http_server: server.credentials.http_server(budget).with_http2().with_timeouts(timeouts),
            openapi,
            events: EventBus::new(unix_ms()),
            history: Mutex::default(),
            body_pool: budget.bodies.clone(),
            event_streams,
            readers,
            followers,
            previews: limit(PREVIEWS_MAX, 1),
            waiting_appends: limit(WAITING_APPENDS_MAX, 4),
            unfinished_requests: UnfinishedRequests::default(),
        }
    }

    pub(crate) fn streams(&self) -> &Streams {
        &self.server.streams
    }

    /// Counts a rejected append in the metrics, and reports it in the server's log.
    pub(crate) fn record_rejection(&self, stream: &str, sender: &ClientInfo, problem: &Problem) {
        if let Some(message) = self.server.record_rejection(stream, sender, problem.code, &problem.detail) {
            self.server.notes().note(&message);
        }
    }
}

impl RequestLimit {
    pub(crate) fn try_acquire(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let full = |_| Problem::new("too_many", "too many requests of this kind are open");
        Arc::clone(&self.0).try_acquire_owned().map_err(full)
    }
}

pub(crate) fn unix_ms() -> u64 {
    host::unix_ms(Clock::system().wall())
}
