//! `Outage`: a circuit breaker for an object store. While the store is unreachable, callers can serve cached responses.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::ClassifiedError;
use crate::extensions::UnreachableError;

/// The timeout for a probe, which is a request that costs the store almost nothing. A store that is slow but responds to
/// probes is not considered unreachable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);

/// During an outage, one request per this interval is let through to test whether the store has recovered.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// When a request takes longer than this, a probe checks whether the store is reachable at all. With
/// [`BucketConnector::fail_fast`](crate::BucketConnector::fail_fast), a reader then waits less than 2 s for a host that is down.
const REACHABILITY_CHECK_DELAY: Duration = Duration::from_millis(800);

/// When the reachability probe takes longer than this, the store counts as *silent*: either slow or down.
const SILENT_AFTER: Duration = Duration::from_millis(1100);

/// The key that probes request. No such object exists.
pub(crate) const PROBE_KEY: &str = "loghold/is-the-store-there";

/// How often `Outage`'s background task probes the store during an outage.
const BACKGROUND_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The default maximum age of a cached response during an outage.
const DEFAULT_MAX_STALENESS: Duration = Duration::from_hours(24);

/// A circuit breaker for an object store. While the store is unreachable, requests fail fast, except for an occasional
/// one that probes the store.
#[derive(Debug)]
#[doc(alias = "CircuitBreaker")]
pub struct Outage {
    /// `None` while the store is reachable.
    open_circuit: Mutex<Option<OpenCircuit>>,
    memory_max: Duration,
    stale_responses: AtomicU64,
    is_enabled: bool,
    /// A client without retries that fails fast if the store is unreachable.
    probe_client: Option<Arc<dyn ObjectStore>>,
    /// The store counts as silent until this time: it has not responded for two seconds, but may only be slow.
    silent_until: Mutex<Option<Instant>>,
    /// Whether a background task probes the store during an outage, so that readers never have to.
    is_watched: AtomicBool,
    /// Wakes the background task when an outage begins.
    circuit_opened: Notify,
    /// Aborts all pending requests once the store is found to be unresponsive. Not used when the store returns errors,
    /// so that each request gets its own error.
    became_unresponsive: Notify,
}

/// The state of the circuit breaker during an outage.
#[derive(Debug)]
struct OpenCircuit {
    /// When the next request may probe the store.
    retry_at: Duration,
    /// Why the store is considered unreachable.
    reason: String,
}

impl Default for Outage {
    fn default() -> Outage {
        Outage::remembering(DEFAULT_MAX_STALENESS)
    }
}

impl Outage {
    /// Creates a circuit breaker that allows cached responses up to the given age during an outage.
    #[doc(alias = "with_max_staleness")]
    pub fn remembering(memory_max: Duration) -> Outage {
        Outage {
            open_circuit: Mutex::default(),
            memory_max,
            stale_responses: AtomicU64::new(0),
            is_enabled: true,
            probe_client: None,
            silent_until: Mutex::default(),
            is_watched: AtomicBool::new(false),
            circuit_opened: Notify::new(),
            became_unresponsive: Notify::new(),
        }
    }

    /// Adds a fail-fast client for probes, to quickly detect a host that is powered off or partitioned.
    #[must_use]
    pub fn reached_by(self, client: Arc<dyn ObjectStore>) -> Outage {
        Outage { probe_client: Some(client), ..self }
    }

    /// Creates a disabled circuit breaker, for a store that cannot be unreachable, such as a local directory. Errors
    /// are passed through unchanged.
    #[doc(alias = "disabled")]
    pub fn impossible() -> Outage {
        Outage { is_enabled: false, ..Outage::default() }
    }

    /// Returns whether a cached response of this age may still be served.
    pub fn remembers(&self, age: Duration) -> bool {
        age <= self.memory_max
    }

    /// Returns the maximum age of a cached response, or `None` if the circuit breaker is disabled.
    pub fn memory_max(&self) -> Option<Duration> {
        self.is_enabled.then_some(self.memory_max)
    }

    /// Counts a request that was served from the cache during an outage.
    pub fn count_from_memory(&self) {
        self.stale_responses.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how many requests were served from the cache during outages.
    pub fn answers_from_memory(&self) -> u64 {
        self.stale_responses.load(Ordering::Relaxed)
    }

    /// Runs the request `call` through the circuit breaker. Returns `None` if the store is unreachable.
    ///
    /// If `call` takes longer than `timeout`, it is awaited for as long as the store responds to `probe`, which should
    /// be a cheap request. If `call` fails while probes succeed, its error is returned and no outage begins. `now` is a
    /// monotonic clock.
    pub async fn ask<T, P, A>(
        &self,
        now: impl Fn() -> Duration,
        timeout: Duration,
        call: impl Future<Output = Result<T, Error>>,
        probe: impl Fn() -> P,
    ) -> Option<Result<T, Error>>
    where
        P: Future<Output = Result<A, Error>>,
    {
        if !self.is_enabled {
            return Some(call.await);
        }
        if !self.allows_request(now()) {
            return None;
        }
        if self.is_away() {
            if !probe_succeeds(&probe).await {
                return None;
            }
            *self.open_circuit() = None;
        }

        let mut call = pin!(call);
        let mut silent = pin!(self.became_unresponsive.notified());
        let mut unreached = pin!(self.wait_unreachable());
        loop {
            let (is_silent, reason) = tokio::select! {
                biased;
                result = &mut call => match transient_error(&result) {
                    Some(reason) if !self.is_reachable(&probe).await => (false, reason.to_string()),
                    _ => {
                        *self.silent_until() = None;
                        return Some(result);
                    }
                },
                // Another request has already found the store unresponsive.
                () = &mut silent => return None,
                reason = &mut unreached => (true, reason),
                is_reachable = async {
                    tokio::time::sleep(timeout).await;
                    probe_succeeds(&probe).await
                } => {
                    if is_reachable {
                        continue;
                    }
                    (true, "it accepts requests, but they time out".to_owned())
                }
            };

            *self.silent_until() = None;
            *self.open_circuit() =
                Some(OpenCircuit { retry_at: now().saturating_add(RETRY_INTERVAL), reason });
            self.circuit_opened.notify_one();
            if is_silent {
                self.became_unresponsive.notify_waiters();
            }
            return None;
        }
    }

    /// Returns whether the store responds to a probe. Prefers the fail-fast client, which does not retry, so that a
    /// store that fails every request is detected quickly.
    async fn is_reachable<P, A>(&self, fallback_probe: &impl Fn() -> P) -> bool
    where
        P: Future<Output = Result<A, Error>>,
    {
        match &self.probe_client {
            Some(client) => probe_succeeds(&|| probe(&**client)).await,
            None => probe_succeeds(fallback_probe).await,
        }
    }

    /// Completes after two seconds if the store does not respond even to a probe, and otherwise stays pending. A store
    /// that is only slow may still respond later.
    pub async fn silence(&self) {
        tokio::time::sleep(REACHABILITY_CHECK_DELAY).await;
        if let Some(client) = &self.probe_client
            && tokio::time::timeout(SILENT_AFTER, probe(&**client)).await.is_err()
        {
            // Mark the store as silent (unresponsive, but not yet known to be down) for `RETRY_INTERVAL`. That is
            // longer than `PROBE_TIMEOUT`, so by then a probe has decided whether the store is unreachable.
            *self.silent_until() = Some(Instant::now() + RETRY_INTERVAL);
            return;
        }
        std::future::pending::<()>().await;
    }

    /// Returns whether the store is unresponsive, but an outage has not been confirmed yet.
    pub fn is_silent(&self) -> bool {
        self.silent_until().is_some_and(|until| Instant::now() < until)
    }

    fn silent_until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.silent_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Completes with the cause if a probe by `probe_client`, which does not retry, cannot reach the store. Otherwise
    /// stays pending.
    async fn wait_unreachable(&self) -> String {
        tokio::time::sleep(REACHABILITY_CHECK_DELAY).await;
        if let Some(client) = &self.probe_client
            && let Err(error) = probe(&**client).await
        {
            let reason = ClassifiedError::classify(&error);
            // An HTTP status or a permanent error does not indicate an unreachable store.
            if reason.is_transient() && reason.status().is_none() {
                return reason.to_string();
            }
        }
        std::future::pending().await
    }

    /// Runs forever, and probes the store periodically during outages. While this runs, requests during an outage fail
    /// immediately instead of probing.
    pub async fn watch<P, A>(&self, probe: impl Fn() -> P)
    where
        P: Future<Output = Result<A, Error>>,
    {
        self.is_watched.store(true, Ordering::Relaxed);
        loop {
            while !self.is_away() {
                self.circuit_opened.notified().await;
            }
            tokio::time::sleep(BACKGROUND_PROBE_INTERVAL).await;
            if probe_succeeds(&probe).await {
                *self.open_circuit() = None;
            }
        }
    }

    /// Returns the cause of the current outage, if there is one.
    pub fn reason(&self) -> Option<String> {
        self.open_circuit().as_ref().map(|circuit| circuit.reason.clone())
    }

    /// Returns the error for a request that cannot be served from the cache during an outage.
    pub fn error(&self) -> Error {
        Error::Generic {
            store: "buckets",
            source: Box::new(UnreachableError(self.reason().unwrap_or_default())),
        }
    }

    /// Returns whether the store is currently considered unreachable.
    #[doc(alias = "is_unreachable")]
    pub fn is_away(&self) -> bool {
        self.open_circuit().is_some()
    }

    fn open_circuit(&self) -> MutexGuard<'_, Option<OpenCircuit>> {
        self.open_circuit.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the caller may send a request. During an outage, only one caller per retry interval may (the
    /// half-open state of a circuit breaker).
    fn allows_request(&self, now: Duration) -> bool {
        let mut state = self.open_circuit();
        let Some(circuit) = state.as_mut() else { return true };
        let is_allowed = circuit.retry_at <= now && !self.is_watched.load(Ordering::Relaxed);
        if is_allowed {
            // Other callers keep failing fast while this caller probes.
            circuit.retry_at = now.saturating_add(RETRY_INTERVAL);
        }
        is_allowed
    }
}

/// Returns whether a probe completes in time and without a transient error.
async fn probe_succeeds<P, A>(probe: &impl Fn() -> P) -> bool
where
    P: Future<Output = Result<A, Error>>,
{
    let result = tokio::time::timeout(PROBE_TIMEOUT, probe()).await;
    result.is_ok_and(|result| transient_error(&result).is_none())
}

/// Returns the cause of a failed request if the failure is transient.
fn transient_error<T>(result: &Result<T, Error>) -> Option<ClassifiedError> {
    result.as_ref().err().map(ClassifiedError::classify).filter(ClassifiedError::is_transient)
}

/// Sends a health probe: a HEAD request for a nonexistent key. It touches no real object, so a problem with a single
/// object cannot look like an outage.
///
/// # Errors
/// A healthy store also returns an error: not found, or access denied.
pub async fn probe(store: &dyn ObjectStore) -> Result<(), Error> {
    store.head(&Path::from(PROBE_KEY)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_store_that_is_away_is_asked_now_and_then() {
        let outage = Outage::default();
        let timeout = Duration::from_secs(5);
        // Sends a request at second `at` that takes `takes` seconds, while a probe takes `probe_takes`. Returns whether
        // there was a response, and the elapsed seconds.
        let ask = async |at: u64, takes: u64, probe_takes: u64| {
            let wait = async |seconds| {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(())
            };
            let began = Instant::now();
            let now = || Duration::from_secs(at);
            let response = outage.ask(now, timeout, wait(takes), || wait(probe_takes)).await;
            (response.is_some(), began.elapsed().as_secs())
        };
        assert_eq!(ask(0, 4, 60).await, (true, 4));
        assert_eq!(ask(1, 60, 0).await, (true, 60), "it is slow, and answers");
        assert_eq!(ask(2, 12, 60).await, (true, 12), "it is slow, and the probe is too");
        assert_eq!(ask(2, 60, 60).await, (false, 13));
        assert_eq!(ask(3, 0, 0).await, (false, 0), "nobody waits");
        assert_eq!(ask(12, 60, 60).await, (false, 8), "one looks whether it is back");
        assert_eq!(ask(13, 0, 0).await, (false, 0));
        assert_eq!(ask(22, 4, 1).await, (true, 5));
        assert_eq!(ask(23, 4, 60).await, (true, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn one_request_that_fails_is_no_outage() {
        let outage = Outage::default();
        let fails = async || Err::<(), _>(Error::Generic { store: "S3", source: "it broke off".into() });
        let response = outage.ask(Duration::default, PROBE_TIMEOUT, fails(), async || Ok(())).await;
        assert!(response.is_some_and(|response| response.is_err()) && !outage.is_away());
        assert!(
            outage.ask(Duration::default, PROBE_TIMEOUT, fails(), fails).await.is_none() && outage.is_away()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn no_reader_waits_for_a_store_that_is_watched() {
        const SECOND: Duration = Duration::from_secs(1);
        let outage = Outage::default();
        let began = Instant::now();
        // The store recovers after a minute.
        let probe = async || {
            tokio::time::sleep_until(began + 60 * SECOND).await;
            Ok(())
        };
        let ask = async |at: u32| {
            tokio::time::sleep(at * SECOND).await;
            let asked = Instant::now();
            let response = outage.ask(|| began.elapsed(), 2 * SECOND, probe(), probe).await;
            (response.is_some(), asked.elapsed().as_secs())
        };
        tokio::select! {
            () = outage.watch(probe) => {}
            asked = async { tokio::join!(ask(0), ask(7), ask(11), ask(25), ask(59), ask(63)) } => {
                let (first, second, later, much_later, last, back) = asked;
                assert_eq!((first, second), ((false, 10), (false, 3)), "they wait together");
                assert_eq!((later, much_later, last), ((false, 0), (false, 0), (false, 0)));
                assert_eq!(back, (true, 0));
            }
        }
    }
}
