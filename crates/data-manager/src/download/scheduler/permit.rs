//! The methods of `RequestPermit`, with which a request reports its progress to the scheduler.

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
            inner.counted -= 1;
            inner.load -= self.load;
            inner.receiving -= u32::from(self.has_response);
            let state = inner.source(&self.source, now);
            if !self.has_response {
                state.overdue.insert((self.started, self.number));
            }
            // If this is the probe, another one may be sent now, because this one takes too long.
            state.health.on_cancelled(now);
            self.scheduler.grant(inner);
        }
    }

    /// Makes the overdue request preemptible, and waits until it is preempted, because others wait for its connection.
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
        let is_first = !std::mem::replace(&mut self.has_response, true);
        inner.receiving += u32::from(is_first);
        let state = inner.source(&self.source, now);
        state.answered += usize::from(is_first);
        state.answered_at = Some(now);
        state.last_served_sent_at = state.last_served_sent_at.max(self.started);
        state.health.on_success(self.first_byte);
    }

    /// Records that bytes arrive, for the first time or again.
    pub(crate) fn on_progress(&mut self) {
        let now = self.scheduler.clock.monotonic();
        let mut inner = self.scheduler.lock();
        if !std::mem::replace(&mut self.is_counted, true) {
            inner.counted += 1;
            inner.load += self.load;
            inner.receiving += u32::from(self.has_response);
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
        // The load is rounded down to whole requests, because the last one may exceed the limit by a fraction. If that
        // counted, the trial of a new limit would never settle.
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

    /// Counts a failure against the source, if the source is responsible for it. `is_first` says whether this is the
    /// first failure of the object. The circuit breaker must not open because of one object that always fails, or
    /// because of a failure while the source responds to other requests.
    pub(crate) fn failed(&mut self, error: &DownloadError, is_first: bool, random: u64) {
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
            DownloadErrorKind::Source(SourceErrorKind::Transient) if answered_others || !is_first => {
                state.health.on_known_failure(now, error);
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
            inner.counted -= 1;
            inner.load -= self.load;
            inner.receiving -= u32::from(self.has_response);
            inner.concurrency.on_end();
        }
        if let Some(hedge) = self.hedge {
            inner.hedges.close(hedge);
        }
        inner.clear_preemptible(self.number);

        let state = inner.source(&self.source, now);
        state.open -= 1;
        state.answered -= usize::from(self.has_response);
        state.overdue.remove(&(self.started, self.number));
        if !self.is_reported {
            state.health.on_cancelled(now);
        }
        self.scheduler.grant(inner);
    }
}
