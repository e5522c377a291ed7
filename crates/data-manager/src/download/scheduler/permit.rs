//! The methods of `RequestPermit`, with which an open request reports its progress to the scheduler. Dropping the
//! permit frees the request's connection.
//!
//! The reports update the scheduler's counters and the source's circuit breaker. Most end with `grant`, which passes
//! any
//! freed capacity to waiting requests. `scheduler.rs` defines *overdue*, *preempted*, *load* and *hedge*.

use std::sync::Arc;
use std::time::Duration;

use crate::data_source::SourceErrorKind;
use crate::download::scheduler::source_stats::FULL_LOAD;
use crate::download::scheduler::{PreemptibleRequest, RequestPermit};
use crate::download_error::{DownloadError, DownloadErrorKind};

impl RequestPermit {
    /// Records that the request has stalled. It no longer counts against the concurrency limit, so others may start.
    pub(crate) fn overdue(&mut self) {
        if std::mem::take(&mut self.is_counted) {
            let now = self.scheduler.clock.monotonic();
            let mut inner = self.scheduler.lock();
            inner.counted_requests -= 1;
            inner.load -= self.load;
            inner.receiving_requests -= u32::from(self.has_response);
            let state = inner.source(&self.source, now);
            if !self.has_response {
                state.overdue.insert((self.started, self.number));
            }
            // If this request is the circuit breaker's probe, it takes too long, so another probe may be sent.
            state.health.on_cancelled(now);
            self.scheduler.grant(inner);
        }
    }

    /// Offers this overdue request for preemption, and waits until the scheduler needs its connection for another
    /// request. The caller must then drop the request.
    pub(crate) async fn wait_preempted(&mut self) {
        // Discards a late notification from an earlier call.
        self.preemption = Arc::default();
        {
            let mut inner = self.scheduler.lock();
            let request =
                PreemptibleRequest { source: self.source.clone(), preemption: Arc::clone(&self.preemption) };
            inner.preemptible.insert(self.number, request);
            self.scheduler.grant(inner);
        }
        self.preemption.notified().await;
    }

    /// Records that the first byte has arrived.
    pub(crate) fn on_response(&mut self) {
        self.on_progress();
        self.is_reported = true;
        let now = self.scheduler.clock.monotonic();
        self.first_byte = now.saturating_sub(self.started);
        let mut inner = self.scheduler.lock();
        let is_first_response = !std::mem::replace(&mut self.has_response, true);
        inner.receiving_requests += u32::from(is_first_response);
        let state = inner.source(&self.source, now);
        state.answered_requests += usize::from(is_first_response);
        state.answered_at = Some(now);
        state.last_served_sent_at = state.last_served_sent_at.max(self.started);
        state.health.on_success(self.first_byte);
    }

    /// Records that bytes arrive. An overdue request then counts against the limit again, and cannot be preempted.
    pub(crate) fn on_progress(&mut self) {
        let now = self.scheduler.clock.monotonic();
        let mut inner = self.scheduler.lock();
        if !std::mem::replace(&mut self.is_counted, true) {
            inner.counted_requests += 1;
            inner.load += self.load;
            inner.receiving_requests += u32::from(self.has_response);
            inner.source(&self.source, now).overdue.remove(&(self.started, self.number));
        }
        inner.clear_preemptible(self.number);
        // Another request may have to be preempted instead.
        self.scheduler.grant(inner);
    }

    /// Records that this hedge has replaced the stalled request.
    pub(crate) fn on_hedge_won(&mut self) {
        if let Some(hedge) = self.hedge.take() {
            self.scheduler.lock().hedges.on_won(hedge);
        }
    }

    /// Records that bytes of the body have arrived.
    pub(crate) fn received(&self, bytes: u64) {
        let now = self.scheduler.clock.monotonic();
        let mut inner = self.scheduler.lock();
        inner.fetched_bytes += bytes;
        // Long bodies may saturate the limit for minutes without any new call for a permit, so saturation is detected
        // here.
        if inner.is_limit_saturated() {
            inner.concurrency.on_saturated();
        }
        // The load is rounded down to whole requests, because the last one granted may exceed the limit by a
        // fraction. `ConcurrencyLimit` evaluates a new limit only once the load is within it, which would otherwise
        // never happen.
        let receiving = inner.load / FULL_LOAD;
        if inner.concurrency.on_bytes(now, bytes, receiving) {
            self.scheduler.grant(inner);
        }
    }

    /// Records that the whole body has arrived. `waited` is the time spent waiting for it.
    pub(crate) fn delivered(&self, bytes: u64, waited: Duration) {
        let now = self.scheduler.clock.monotonic();
        self.scheduler.lock().source(&self.source, now).health.on_body(bytes, self.first_byte, waited);
    }

    /// Reports a failure to the source's circuit breaker, unless the cause is local.
    ///
    /// A transient failure does not count towards opening the breaker if the chunk has failed before
    /// (`is_first_attempt` is false), or if the source has responded since this request was sent. One object that
    /// always fails must not block its whole source. `random` is the jitter for the backoff.
    pub(crate) fn failed(&mut self, error: &DownloadError, is_first_attempt: bool, random: u64) {
        if !matches!(error.kind, DownloadErrorKind::Source(_) | DownloadErrorKind::TooSlow) {
            return;
        }

        self.is_reported = true;
        let now = self.scheduler.clock.monotonic();
        let mut inner = self.scheduler.lock();
        let state = inner.source(&self.source, now);
        let answered_others = state.answered_at.is_some_and(|at| at > self.started);
        match error.kind {
            DownloadErrorKind::TooSlow => state.health.on_timeout(now, error, random),
            DownloadErrorKind::Source(SourceErrorKind::Transient) if answered_others || !is_first_attempt => {
                state.health.on_uncounted_failure(now, error);
            }
            _ => state.health.on_failure(now, error, random),
        }
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        let now = self.scheduler.clock.monotonic();
        let mut inner = self.scheduler.lock();
        inner.open -= 1;
        if self.is_counted {
            inner.counted_requests -= 1;
            inner.load -= self.load;
            inner.receiving_requests -= u32::from(self.has_response);
            inner.concurrency.on_end();
        }
        if let Some(hedge) = self.hedge {
            inner.hedges.close(hedge);
        }
        inner.clear_preemptible(self.number);

        let state = inner.source(&self.source, now);
        state.open -= 1;
        state.answered_requests -= usize::from(self.has_response);
        state.overdue.remove(&(self.started, self.number));
        if !self.is_reported {
            state.health.on_cancelled(now);
        }
        self.scheduler.grant(inner);
    }
}
