//! `RequestScheduler`: admission control for the requests of all downloads. Each open request holds a
//! [`RequestPermit`].
//!
//! Permits are granted by priority, and never for a source (scheme, host and port) whose circuit breaker is open. Two
//! limits apply: the configured number of connections, and an adaptive concurrency limit on the total *load*. A
//! request's load is the share of its time in which it receives bytes.
//!
//! A request that stalls becomes *overdue*. It keeps its connection, but no longer counts against the adaptive limit,
//! and it can be *preempted* (told to give up) if other requests wait for a connection. A *hedge* is a second request
//! for the bytes of an overdue one. A source is *late* if most of its requests are overdue for their first byte.

pub(crate) mod concurrency_limit;
pub(crate) mod health;

mod hedges;
mod latency_histogram;
mod permit;
mod source_stats;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hashbrown::HashMap;
use host::Clock;
use tokio::sync::{Notify, oneshot};
use url::Url;

use crate::catalogue::QueueKey;
use crate::download::scheduler::concurrency_limit::ConcurrencyLimit;
use crate::download::scheduler::health::{Admission, Health};
use crate::download::scheduler::hedges::{Hedge, Hedges};
use crate::download::scheduler::source_stats::{FULL_LOAD, SourceStats};
use crate::download_error::{DownloadError, Result};
use crate::options::Limits;
use crate::status::SourceStatus;
use crate::sync::lock;

/// The limits of the time without bytes after which a request is overdue. Within them, the time is four times the
/// source's latency.
const OVERDUE_MIN: Duration = Duration::from_millis(20);
const OVERDUE_MAX: Duration = Duration::from_secs(2);
/// The time after which a request to a source of unknown latency is overdue. The shorter one applies if another
/// request to the source is already overdue.
const OVERDUE_UNKNOWN: Duration = Duration::from_millis(150);
const OVERDUE_UNKNOWN_STALLED: Duration = Duration::from_millis(25);

/// An overdue request can be preempted after this time. The time doubles with each attempt.
const PREEMPT_AFTER: Duration = Duration::from_millis(500);

/// The minimum timeout for the first byte. The timeout doubles with each attempt.
const FIRST_BYTE_MIN: Duration = Duration::from_secs(2);
/// The timeout for the first byte from a source of unknown latency.
const FIRST_BYTE_UNKNOWN: Duration = Duration::from_secs(15);
const FIRST_BYTE_MAX: Duration = Duration::from_mins(1);

/// A chunk that has failed before gets no permit while overdue requests take this fraction (1/n) of all connections.
const RETRY_DIVISOR: u32 = 4;

/// If more sources than this are known, healthy ones without open requests are forgotten.
const SOURCES_MAX: usize = 1_024;

/// Gives out permits for requests. It is cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct RequestScheduler {
    clock: Clock,
    /// The lock is never held during I/O. Waiting requests are notified after it is released.
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    concurrency: ConcurrencyLimit,
    limits: Limits,
    /// Open requests that count against the limit. Overdue ones do not.
    counted_requests: u32,
    /// The total load of the counted requests, in units of `FULL_LOAD` per request. The concurrency limit applies to
    /// this.
    load: u32,
    /// All open requests, including overdue ones.
    open: u32,
    /// Counted requests that have received a response.
    receiving_requests: u32,
    /// Requests that wait for a permit, the most urgent first. The waiter's number makes each key unique.
    waiting: BTreeMap<(QueueKey, u64), Waiter>,
    last_waiter_number: u64,
    last_request_number: u64,
    /// Overdue requests that can be preempted, by request number, so the oldest comes first.
    preemptible: BTreeMap<u64, PreemptibleRequest>,
    /// The number of the request that was preempted and has not ended yet. There is at most one.
    preempted: Option<u64>,
    sources: HashMap<String, SourceState>,
    /// Healthy sources are forgotten when this many sources are known.
    sources_sweep_at: usize,
    fetched_bytes: u64,
    hedges: Hedges,
}

#[derive(Debug)]
struct Waiter {
    source: String,
    /// The maximum length of the response body.
    bytes: u64,
    is_retry: bool,
    reply: oneshot::Sender<Result<RequestPermit>>,
}

/// An overdue request that waits to be preempted.
#[derive(Debug)]
struct PreemptibleRequest {
    source: String,
    preemption: Arc<Notify>,
}

#[derive(Debug, Default)]
struct SourceState {
    health: Health,
    open: u32,
    /// The send time and number of each open request that is overdue for its first byte.
    overdue: BTreeSet<(Duration, u64)>,
    /// Open requests that have received a response.
    answered_requests: usize,
    /// When the source last responded.
    answered_at: Option<Duration>,
    /// The latest send time of any request that got a response.
    last_served_sent_at: Duration,
}

/// The permission to have one request open to one source. When it is dropped, the next request may start.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    scheduler: RequestScheduler,
    pub(crate) source: String,
    /// Identifies the request. Later requests have higher numbers.
    number: u64,
    started: Duration,
    /// The time to first byte, once that has arrived.
    first_byte: Duration,
    load: u32,
    /// Whether the request counts against the adaptive limit, which it does unless it is overdue.
    is_counted: bool,
    has_response: bool,
    /// The request's cost in the hedge budget, until it replaces the stalled request.
    hedge: Option<Hedge>,
    /// Whether the source's circuit breaker was told of a response or a failure.
    is_reported: bool,
    /// Notified when this request is preempted.
    preemption: Arc<Notify>,
}

/// The timeouts of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    /// After this time the request is overdue: it continues, but no longer keeps others from starting.
    pub(crate) overdue: Duration,
    /// An overdue request can be preempted after this further time, if others wait because too many requests are open.
    pub(crate) preempt_after: Duration,
    /// The request fails if it has no response after this time.
    pub(crate) first_byte: Duration,
}

/// Returns the name of a URL's source: scheme, host and port.
pub(crate) fn source_of(url: &Url) -> String {
    let port = url.port_or_known_default().map_or(String::new(), |port| format!(":{port}"));
    format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default())
}

impl RequestScheduler {
    pub(crate) fn new(limits: Limits, clock: Clock) -> RequestScheduler {
        let concurrency = ConcurrencyLimit::new(limits.connections_max);
        let inner = Inner { concurrency, limits, sources_sweep_at: SOURCES_MAX, ..Inner::default() };
        RequestScheduler { clock, inner: Arc::new(Mutex::new(inner)) }
    }

    pub(crate) fn limits(&self) -> Limits {
        self.lock().limits
    }

    pub(crate) fn set_limits(&self, limits: Limits) {
        let mut inner = self.lock();
        inner.limits = limits;
        inner.concurrency.set_limit_max(limits.connections_max);
        self.grant(inner);
    }

    /// Waits for a permit to request up to `bytes` from `source`. `is_retry` says whether the chunk has
    /// failed before.
    ///
    /// # Errors
    /// Returns `Backoff` without waiting, if the source's circuit breaker is open.
    pub(crate) async fn acquire(
        &self,
        queue_key: QueueKey,
        source: &str,
        bytes: u64,
        is_retry: bool,
    ) -> Result<RequestPermit> {
        let (reply, granted) = oneshot::channel();
        let _dequeues_on_drop = {
            let mut inner = self.lock();
            inner.last_waiter_number += 1;
            let key = (queue_key, inner.last_waiter_number);
            inner.waiting.insert(key, Waiter { source: source.to_string(), bytes, is_retry, reply });
            DequeueOnDrop { scheduler: self, key }
        };

        // Lets concurrent callers join the queue first. Tasks run in no particular order, but the first permits must go
        // to the most urgent requests.
        tokio::task::yield_now().await;
        self.grant(self.lock());
        granted.await.unwrap_or_else(|_| Err(DownloadError::cancelled()))
    }

    /// Returns a permit for a hedged request, if there is spare capacity and the hedge budget allows it. A hedge to the
    /// same source is denied if most requests to it are overdue, because the hedge would not be faster.
    pub(crate) fn try_acquire_hedge(
        &self,
        source: &str,
        bytes: u64,
        is_same_source: bool,
    ) -> Option<RequestPermit> {
        let now = self.clock.monotonic();
        let mut inner = self.lock();
        if !inner.waiting.is_empty()
            || !inner.has_free_connection()
            || inner.load >= inner.concurrency.limit().saturating_mul(FULL_LOAD)
            || inner.is_source_full(source)
        {
            return None;
        }

        let state = inner.source(source, now);
        let is_late = state.open > 1 && state.is_late();
        let hedge = Hedge { bytes, is_same_source };
        if state.health.may_start(now) != Admission::Yes
            || (is_same_source && is_late)
            || !inner.hedges.may_open(hedge, inner.fetched_bytes)
        {
            return None;
        }

        let mut permit = inner.open_request(source, bytes, now, self);
        permit.hedge = Some(hedge);
        inner.hedges.open(hedge);
        Some(permit)
    }

    /// Returns the timeouts for a request to a source. They grow with the source's latency, and with failed `attempts`.
    pub(crate) fn timeouts(&self, source: &str, attempts: u32) -> Timeouts {
        let inner = self.lock();
        let state = inner.sources.get(source);
        let usual_latency = state.and_then(|state| state.health.first_byte_estimate());
        let p95 = state.and_then(|state| state.health.first_byte_p95());
        let has_overdue = state.is_some_and(|state| !state.overdue.is_empty());
        drop(inner);

        let default_overdue = if has_overdue { OVERDUE_UNKNOWN_STALLED } else { OVERDUE_UNKNOWN };
        let overdue = usual_latency
            .map_or(default_overdue, |latency| latency.saturating_mul(4).clamp(OVERDUE_MIN, OVERDUE_MAX));
        let first_byte = p95.map_or(FIRST_BYTE_UNKNOWN, |p95| p95.saturating_mul(16));
        let doubled_first_byte = first_byte.max(FIRST_BYTE_MIN).saturating_mul(1 << attempts.min(5));
        // This doubles too, so that a slow source eventually gets enough time, even if many other requests wait.
        let preempt_after = PREEMPT_AFTER.saturating_mul(1 << attempts.min(8));
        Timeouts { overdue, preempt_after, first_byte: doubled_first_byte.min(FIRST_BYTE_MAX) }
    }

    /// Returns whether mirrors should be preferred to this source.
    pub(crate) fn is_avoided(&self, source: &str) -> bool {
        let now = self.clock.monotonic();
        self.lock().sources.get(source).is_some_and(|state| state.health.is_avoided(now))
    }

    /// Returns whether more requests to a source are overdue than have a response. The cause may be the source or the
    /// objects.
    pub(crate) fn is_mostly_stalled(&self, source: &str) -> bool {
        self.lock().sources.get(source).is_some_and(|state| state.overdue.len() > state.answered_requests)
    }

    /// Returns the expected rate of another request to a source, in bytes per second: the median rate, but at most an
    /// equal share of the link's capacity. Returns `None` if the median is unknown.
    pub(crate) fn expected_rate(&self, source: &str) -> Option<u64> {
        let inner = self.lock();
        let median_rate = inner.sources.get(source)?.health.body_rate()?;
        let link_share =
            inner.concurrency.best_rate().map(|rate| rate / u64::from(inner.counted_requests.max(1)));
        Some(link_share.map_or(median_rate, |share| median_rate.min(share)))
    }

    /// Returns the median rate of a source's bodies in bytes per second, or `None` if there are too few samples.
    pub(crate) fn median_rate(&self, source: &str) -> Option<u64> {
        self.lock().sources.get(source)?.health.body_rate()
    }

    /// Returns how many of the next `rest` bytes of a file one request to a source should fetch.
    pub(crate) fn run_bytes(&self, source: &str, rest: u64) -> u64 {
        let inner = self.lock();
        let stats = inner.sources.get(source).map_or_default(|state| state.health.stats());
        inner.run_bytes(stats, rest)
    }

    /// Returns the remaining backoff of a source, if it has one.
    pub(crate) fn remaining_backoff(&self, source: &str) -> Option<Duration> {
        let now = self.clock.monotonic();
        let until = self.lock().sources.get(source).and_then(|state| state.health.backoff_until())?;
        Some(until.saturating_sub(now)).filter(|rest| !rest.is_zero())
    }

    pub(crate) fn fetched_bytes(&self) -> u64 {
        self.lock().fetched_bytes
    }

    /// Returns the number of open requests.
    pub(crate) fn open(&self) -> u32 {
        self.lock().open
    }

    pub(crate) fn sources(&self) -> Vec<SourceStatus> {
        let now = self.clock.monotonic();
        let inner = self.lock();
        let mut sources: Vec<SourceStatus> = inner
            .sources
            .iter()
            .map(|(name, state)| SourceStatus {
                source: name.clone(),
                successes: state.health.success_count,
                failures: state.health.failure_count,
                last_error: state.health.last_error.clone(),
                closed_for: state.health.backoff_until().map(|until| until.saturating_sub(now)),
                connections: state.open,
                answered_ago: state.answered_at.map(|at| now.saturating_sub(at)),
            })
            .collect();
        sources.sort_by(|a, b| a.source.cmp(&b.source));
        sources
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Gives permits to the most urgent waiting requests that may have one. They are notified without the
    /// lock.
    fn grant(&self, mut inner: MutexGuard<'_, Inner>) {
        let granted = inner.grant(self.clock.monotonic(), self);
        drop(inner);
        // If a request no longer waits, its permit is dropped here, and the drop grants the capacity to the next one.
        for (waiter, result) in granted {
            drop(waiter.reply.send(result));
        }
    }
}

/// Removes a waiting request when its future is dropped. After the request got a permit, there is nothing to
/// remove.
struct DequeueOnDrop<'a> {
    scheduler: &'a RequestScheduler,
    key: (QueueKey, u64),
}

impl Drop for DequeueOnDrop<'_> {
    fn drop(&mut self) {
        self.scheduler.lock().waiting.remove(&self.key);
    }
}

impl Inner {
    /// Dequeues the most urgent requests that need not wait any more, and returns each with its permit or its error.
    fn grant(&mut self, now: Duration, scheduler: &RequestScheduler) -> Vec<(Waiter, Result<RequestPermit>)> {
        let mut granted = Vec::new();
        let mut last_skipped = None;
        loop {
            let unvisited_keys = (last_skipped.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
            let Some((&key, waiter)) = self.waiting.range(unvisited_keys).next() else { break };
            let source = waiter.source.clone();

            if !self.has_free_connection() {
                self.preempt_oldest(|_| true);
                break;
            }
            if self.load >= self.load_max() {
                self.concurrency.on_saturated();
                break;
            }

            // Open requests that are not counted are the overdue ones.
            let retries_max = (self.limits.connections_max / RETRY_DIVISOR).max(1);
            let must_defer_retry = waiter.is_retry && self.open - self.counted_requests >= retries_max;
            if must_defer_retry || self.is_source_full(&source) {
                self.preempt_oldest(|other_source| must_defer_retry || other_source == source);
                last_skipped = Some(key);
                continue;
            }

            let admission = self.source(&source, now).health.may_start(now);
            let Some(waiter) = self.waiting.remove(&key) else { break };
            let result = match admission {
                Admission::Yes | Admission::Probe => {
                    Ok(self.open_request(&source, waiter.bytes, now, scheduler))
                }
                Admission::NotBefore(until) => {
                    Err(DownloadError::in_backoff(&source, until.saturating_sub(now)))
                }
            };
            granted.push((waiter, result));
        }
        granted
    }

    fn has_free_connection(&self) -> bool {
        self.open < self.limits.connections_max
    }

    /// Returns the load at which no further request may start. While no request receives bytes, the link is unused,
    /// so the limit is raised by the number of overdue requests.
    fn load_max(&self) -> u32 {
        let extra_requests = if self.receiving_requests == 0 { self.open - self.counted_requests } else { 0 };
        self.concurrency.limit().saturating_add(extra_requests).saturating_mul(FULL_LOAD)
    }

    /// Returns whether a request waits only because of the adaptive concurrency limit.
    fn is_limit_saturated(&self) -> bool {
        !self.waiting.is_empty() && self.has_free_connection() && self.load >= self.load_max()
    }

    /// Returns how many of the next `rest` bytes of a file one request should fetch.
    fn run_bytes(&self, stats: SourceStats, rest: u64) -> u64 {
        let waiting = u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);
        stats.run_bytes(rest, self.concurrency.limit().saturating_sub(waiting))
    }

    /// Returns whether a source has as many open requests as it may have.
    fn is_source_full(&self, source: &str) -> bool {
        self.sources.get(source).is_some_and(|state| {
            // For a source that is late with most responses, overdue requests count against the concurrency limit too.
            let is_late = state.is_late() && state.health.first_byte_p95().is_some();
            let adaptive_limit = if is_late { self.concurrency.limit() } else { u32::MAX };
            state.open >= self.limits.connections_per_source_max.min(adaptive_limit)
        })
    }

    /// Returns the state of a source, which is created if needed. If too many sources are known, first forgets those
    /// that have no open requests and are not in backoff.
    fn source(&mut self, source: &str, now: Duration) -> &mut SourceState {
        if self.sources.len() >= self.sources_sweep_at && !self.sources.contains_key(source) {
            self.sources.retain(|_, state| {
                state.open > 0 || state.health.backoff_until().is_some_and(|until| until > now)
            });
            // Amortizes the sweep: if many sources are in backoff, not every new one should scan them all.
            self.sources_sweep_at = self.sources.len().saturating_mul(2).max(SOURCES_MAX);
        }
        self.sources.entry_ref(source).or_default()
    }

    /// Counts a new request as open, and returns its permit.
    fn open_request(
        &mut self,
        source: &str,
        bytes: u64,
        now: Duration,
        scheduler: &RequestScheduler,
    ) -> RequestPermit {
        let source_state = self.source(source, now);
        source_state.open += 1;
        let stats = source_state.health.stats();
        let load = stats.load(self.run_bytes(stats, bytes));

        self.counted_requests += 1;
        self.load += load;
        self.open += 1;
        self.last_request_number += 1;
        RequestPermit {
            scheduler: scheduler.clone(),
            source: source.to_string(),
            number: self.last_request_number,
            started: now,
            first_byte: Duration::ZERO,
            load,
            is_counted: true,
            has_response: false,
            hedge: None,
            is_reported: false,
            preemption: Arc::default(),
        }
    }

    /// Preempts the oldest preemptible request whose source matches. Does nothing until the last preempted request has
    /// ended.
    fn preempt_oldest(&mut self, is_match: impl Fn(&str) -> bool) {
        if self.preempted.is_some() {
            return;
        }
        let mut oldest = self.preemptible.extract_if(.., |_, request| is_match(&request.source));
        if let Some((number, request)) = oldest.next() {
            self.preempted = Some(number);
            request.preemption.notify_one();
        }
    }

    /// Makes a request no longer preemptible, because it has received bytes or has ended.
    fn clear_preemptible(&mut self, number: u64) {
        self.preemptible.remove(&number);
        self.preempted.take_if(|preempted| *preempted == number);
    }
}

impl SourceState {
    /// Returns whether most requests are overdue for their first byte. Requests sent before one that got a response are
    /// ignored: the source works, so their delay must come from the objects.
    fn is_late(&self) -> bool {
        let late_count = self.overdue.range((self.last_served_sent_at, 0)..).count();
        let overtaken_count = self.overdue.len() - late_count;
        late_count > (self.open as usize).saturating_sub(overtaken_count) / 2
    }
}

#[cfg(test)]
#[path = "../../tests/unit/scheduler.rs"]
mod tests;
