//! `AppendWait`: keeps a request waiting while the write path applies backpressure.
//!
//! Many clients give up after a few immediate retries, so a short outage would make them drop records. The request
//! waits before admission, so nothing of it is stored if the wait ends with an error, or if its client disconnects.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use streams::Backoff;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

use crate::http::state::ApiState;

/// How often a waiting request tries again. The causes of backpressure send no event when they end.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The wait of one request. All appends of the request share one deadline.
#[derive(Debug)]
pub(crate) struct AppendWait<'a> {
    api: &'a ApiState,
    /// Set by the first rejection. `None` if too many requests were waiting.
    waiting: OnceLock<Option<Waiting>>,
}

#[derive(Debug)]
struct Waiting {
    deadline: Instant,
    _permit: OwnedSemaphorePermit,
}

impl<'a> AppendWait<'a> {
    pub(crate) fn new(api: &'a ApiState) -> AppendWait<'a> {
        AppendWait { api, waiting: OnceLock::new() }
    }

    /// A waiting request keeps its body in memory. So it gives way to requests that need this memory, which may be for
    /// streams that can take them.
    fn may_wait(&self) -> bool {
        let server = &self.api.server;
        let waiting = self.waiting.get_or_init(|| {
            let permit = self.api.waiting_appends.try_acquire().ok()?;
            Some(Waiting { deadline: Instant::now() + server.current().config.append_wait, _permit: permit })
        });
        let is_running = server.shutdown_signal().has_changed().is_ok();
        is_running
            && self.api.body_pool.waiters() == 0
            && waiting.as_ref().is_some_and(|waiting| Instant::now() < waiting.deadline)
    }
}

impl Backoff for AppendWait<'_> {
    fn pause(&self) -> BoxFuture<'_, bool> {
        Box::pin(async {
            let may_wait = self.may_wait();
            if may_wait {
                sleep(RETRY_INTERVAL).await;
            }
            may_wait
        })
    }
}
