//! `RequestScheduler`: admission control for the requests of all downloads. Each open request holds a
//! [`RequestPermit`].
//!
//! Permits are granted by priority, up to an adaptive concurrency limit, and never for a source whose circuit breaker
//! is open. A request that stalls becomes *overdue*: it no longer counts against the adaptive limit, and it can be
//! *preempted* if other requests wait for a connection.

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

/// The range of the time without bytes after which a request is overdue. The actual time depends on the source's
/// latency.
const OVERDUE_MIN: Duration = Duration::from_millis(20);
const OVERDUE_MAX: Duration = Duration::from_secs(2);
/// The same time for a source of unknown latency. The shorter one applies if another request to the source is already
/// overdue.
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
    /// Locked for work in memory only. Waiting requests are notified after it is released.
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    concurrency: ConcurrencyLimit,
    limits: Limits,
    /// Open requests that count against the limit. Overdue ones do not.
    counted: u32,
    /// The total load of the counted requests, in units of `FULL_LOAD` per request. The concurrency limit applies to
    /// this.
    load: u32,
    /// All open requests, including overdue ones.
    open: u32,
    /// Counted requests that have received a response.
    receiving: u32,
    waiting: BTreeMap<(QueueKey, u64), Waiter>,
    last_waiter: u64,
    last_request: u64,
    /// Overdue requests that can be preempted, the oldest first.
    preemptible: BTreeMap<u64, PreemptibleRequest>,
    /// The request that was preempted and has not ended yet. There is at most one.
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
    /// Open requests that wait unusually long for their first byte, sorted by the time when they were sent.
    overdue: BTreeSet<(Duration, u64)>,
    /// Open requests that have received a response.
    answered: usize,
    /// When the source last responded.
    answered_at: Option<Duration>,
    /// When the most recent request that got a response was sent.
    last_served_sent_at: Duration,
}

/// The permission to have one request open to one source. When it is dropped, the next request may start.
#[derive(Debug)]
pub(crate) struct RequestPermit {
    scheduler: RequestScheduler,
    pub(crate) source: String,
    number: u64,
    started: Duration,
    /// The time to first byte, once that has arrived.
    first_byte: Duration,
    load: u32,
    is_counted: bool,
    has_response: bool,
    /// The request's cost in the hedge budget, until it replaces the stalled request.
    hedge: Option<Hedge>,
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
            inner.last_waiter += 1;
            let key = (queue_key, inner.last_waiter);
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
    pub(crate) fn try_acquire_hedge(&self, source: &str, bytes: u64, is_same: bool) -> Option<RequestPermit> {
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
        let hedge = Hedge { bytes, is_same };
        if state.health.may_start(now) != Admission::Yes
            || (is_same && is_late)
            || !inner.hedges.may_open(hedge, inner.fetched_bytes)
        {
            return None;
        }

        let mut permit = inner.open_request(source, bytes, now, self);
        permit.hedge = Some(hedge);
        inner.hedges.open(hedge);
        Some(permit)
    }

    pub(crate) fn timeouts(&self, source: &str, attempts: u32) -> Timeouts {
        let inner = self.lock();
        let state = inner.sources.get(source);
        let usual = state.and_then(|state| state.health.first_byte_estimate());
        let p95 = state.and_then(|state| state.health.first_byte_p95());
        let has_overdue = state.is_some_and(|state| !state.overdue.is_empty());
        drop(inner);

        let unknown = if has_overdue { OVERDUE_UNKNOWN_STALLED } else { OVERDUE_UNKNOWN };
        let overdue = usual.map_or(unknown, |usual| usual.saturating_mul(4).clamp(OVERDUE_MIN, OVERDUE_MAX));
        let first_byte = p95.map_or(FIRST_BYTE_UNKNOWN, |p95| p95.saturating_mul(16));
        let doubled = first_byte.max(FIRST_BYTE_MIN).saturating_mul(1 << attempts.min(5));
        // This doubles too, so that a slow source eventually gets enough time, even if many other requests wait.
        let preempt_after = PREEMPT_AFTER.saturating_mul(1 << attempts.min(8));
        Timeouts { overdue, preempt_after, first_byte: doubled.min(FIRST_BYTE_MAX) }
    }

    /// Returns whether mirrors should be preferred to this source.
    pub(crate) fn is_avoided(&self, source: &str) -> bool {
        let now = self.clock.monotonic();
        self.lock().sources.get(source).is_some_and(|state| state.health.is_avoided(now))
    }

    /// Returns whether more requests to a source are overdue than have a response. The cause may be the source or the
    /// objects.
    pub(crate) fn is_mostly_stalled(&self, source: &str) -> bool {
        self.lock().sources.get(source).is_some_and(|state| state.overdue.len() > state.answered)
    }

    /// Returns the expected rate of another request to a source, in bytes per second: the median rate, but at most an
    /// equal share of the link's capacity. Returns `None` if the median is unknown.
    pub(crate) fn expected_rate(&self, source: &str) -> Option<u64> {
        let inner = self.lock();
        let usual = inner.sources.get(source)?.health.body_rate()?;
        let part = inner.concurrency.best_rate().map(|rate| rate / u64::from(inner.counted.max(1)));
        Some(part.map_or(usual, |part| usual.min(part)))
    }

    /// Returns the median rate of a source's bodies in bytes per second, or `None` if there are too few samples.
    pub(crate) fn median_rate(&self, source: &str) -> Option<u64> {
        self.lock().sources.get(source)?.health.body_rate()
    }

    /// Returns how many of the next `rest` bytes of a file one request to a source should fetch.
    pub(crate) fn run_bytes(&self, source: &str, rest: u64) -> u64 {
        let inner = self.lock();
        let usual = inner.sources.get(source).map(|state| state.health.stats()).unwrap_or_default();
        inner.run_bytes(usual, rest)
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
        // If a request no longer waits, its permit is dropped, which calls this function again for the next
        // one.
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
        let mut skipped = None;
        loop {
            let behind = (skipped.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
            let Some((&key, waiter)) = self.waiting.range(behind).next() else { break };
            let source = waiter.source.clone();

            if !self.has_free_connection() {
                self.preempt_oldest(|_| true);
                break;
            }
            if self.load >= self.load_max() {
                self.concurrency.on_saturated();
                break;
            }

            let retries_max = (self.limits.connections_max / RETRY_DIVISOR).max(1);
            let is_one_too_many = waiter.is_retry && self.open - self.counted >= retries_max;
            if is_one_too_many || self.is_source_full(&source) {
                self.preempt_oldest(|other| is_one_too_many || other == source);
                skipped = Some(key);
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

    /// Returns the load at which no further request may start. The limit is meant for requests that receive bytes, so
    /// it is raised by the number of overdue requests as long as none does.
    fn load_max(&self) -> u32 {
        let silent = if self.receiving == 0 { self.open - self.counted } else { 0 };
        self.concurrency.limit().saturating_add(silent).saturating_mul(FULL_LOAD)
    }

    /// Returns whether a request waits only because of the adaptive concurrency limit.
    fn is_limit_saturated(&self) -> bool {
        !self.waiting.is_empty() && self.has_free_connection() && self.load >= self.load_max()
    }

    /// Returns how many of the next `rest` bytes of a file one request should fetch.
    fn run_bytes(&self, usual: SourceStats, rest: u64) -> u64 {
        let waiting = u32::try_from(self.waiting.len()).unwrap_or(u32::MAX);
        usual.run_bytes(rest, self.concurrency.limit().saturating_sub(waiting))
    }

    fn is_source_full(&self, source: &str) -> bool {
        self.sources.get(source).is_some_and(|state| {
            // For a source that is late with most responses, overdue requests count against the concurrency limit too.
            let is_late = state.is_late() && state.health.first_byte_p95().is_some();
            let most = if is_late { self.concurrency.limit() } else { u32::MAX };
            state.open >= self.limits.connections_per_source_max.min(most)
        })
    }

    /// Returns the state of a source, which is created if needed. Sources with open requests are never evicted.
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

    fn open_request(
        &mut self,
        source: &str,
        bytes: u64,
        now: Duration,
        scheduler: &RequestScheduler,
    ) -> RequestPermit {
        let state = self.source(source, now);
        state.open += 1;
        let usual = state.health.stats();
        let load = usual.load(self.run_bytes(usual, bytes));

        self.counted += 1;
        self.load += load;
        self.open += 1;
        self.last_request += 1;
        RequestPermit {
            scheduler: scheduler.clone(),
            source: source.to_string(),
            number: self.last_request,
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
        let late = self.overdue.range((self.last_served_sent_at, 0)..).count();
        let outrun = self.overdue.len() - late;
        late > (self.open as usize).saturating_sub(outrun) / 2
    }
}

#[cfg(test)]
#[path = "../../tests/unit/scheduler.rs"]
mod tests;
