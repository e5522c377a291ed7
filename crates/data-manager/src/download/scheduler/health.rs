//! `Health`: the scheduler's circuit breaker and latency statistics for one source. After repeated failures the
//! breaker opens, and the source gets no requests during a backoff. A single *probe* request then checks whether it
//! has recovered.
//!
//! Timeouts never open the breaker. After repeated timeouts the source is only *avoided*: downloads prefer its mirrors.

use std::time::Duration;

use crate::backoff::{doubled, jitter};
use crate::data_source::SourceErrorKind;
use crate::download::scheduler::latency_histogram::{COUNT_MIN, LatencyHistogram};
use crate::download::scheduler::source_stats::{LONG_BYTES_MIN, SourceStats};
use crate::download_error::{DownloadError, DownloadErrorKind};

/// The circuit breaker opens after this many consecutive failures.
const FAILURES_TO_OPEN: u32 = 8;
/// The limit of the first backoff, before jitter. It doubles with each backoff after which the source still fails.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_mins(1);
/// If the probe has no result after this time, another one is sent. The first may have been cancelled.
const PROBE_MAX: Duration = Duration::from_secs(30);
/// While a probe is open, other requests check again after this time. Most probes get a response within a second.
const PROBE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Bodies shorter than this are not measured, because they say little about the transfer rate.
const BODY_BYTES_MIN: u64 = 64 << 10;
/// The transfer rate is known after this many bodies.
const BODIES_MIN: u16 = 8;

/// Whether a request to a source may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The request may start.
    Yes,
    /// The request may start as the only one. Its result closes or reopens the circuit breaker.
    Probe,
    /// The request may not start before this time, on the clock that `now` was read from.
    NotBefore(Duration),
}

/// The circuit breaker and the statistics of one source (a scheme, host and port).
#[derive(Debug, Default)]
pub(crate) struct Health {
    state: State,
    failures_in_row: u32,
    backoffs_in_row: u32,
    timeouts_in_row: u32,
    /// Other sources are preferred until this time, if there are any.
    avoided_until: Duration,
    pub(crate) success_count: u64,
    pub(crate) failure_count: u64,
    /// The message of the last failure.
    pub(crate) last_error: Option<String>,
    first_byte_times: LatencyHistogram,
    /// The times to the first byte of long bodies only.
    long_body_first_byte_times: LatencyHistogram,
    /// The time that bodies took per MiB.
    times_per_mib: LatencyHistogram,
}

/// The state of the circuit breaker.
#[derive(Debug, Default, Clone, Copy)]
enum State {
    /// Requests may start.
    #[default]
    Closed,
    /// No request may start until the backoff ends.
    Open { until: Duration },
    /// Half-open: one request checks whether the source has recovered. At `until`, that probe counts as lost.
    Probing { until: Duration },
}

impl Health {
    /// Returns whether a request may start now. [`Admission::Probe`] is given to one caller, which must report the
    /// result.
    pub(crate) fn may_start(&mut self, now: Duration) -> Admission {
        match self.state {
            State::Closed => Admission::Yes,
            State::Open { until } if now < until => Admission::NotBefore(until),
            State::Probing { until } if now < until => {
                Admission::NotBefore(until.min(now.saturating_add(PROBE_POLL_INTERVAL)))
            }
            State::Open { .. } | State::Probing { .. } => {
                self.state = State::Probing { until: now.saturating_add(PROBE_MAX) };
                Admission::Probe
            }
        }
    }

    /// Records a response with its time to first byte. One response closes the circuit breaker.
    pub(crate) fn on_success(&mut self, first_byte: Duration) {
        self.success_count += 1;
        self.first_byte_times.add(first_byte);
        self.close();
    }

    /// Records a failure. `random` is the jitter, which spreads the backoffs of many workers.
    pub(crate) fn on_failure(&mut self, now: Duration, error: &DownloadError, random: u64) {
        self.failure_count += 1;
        self.last_error = Some(error.message.clone());
        match error.kind {
            DownloadErrorKind::Source(SourceErrorKind::Transient | SourceErrorKind::Busy) => {
                self.failures_in_row += 1;
                self.open_if_due(now, error.retry_after_capped(), random);
            }
            // The source has responded, so the object is the problem.
            DownloadErrorKind::Source(
                SourceErrorKind::Internal | SourceErrorKind::Permanent | SourceErrorKind::Changed,
            ) => self.close(),
            _ => self.on_cancelled(now),
        }
    }

    /// Records a failure that does not count towards opening the circuit breaker, because the source responded to other
    /// requests in the meantime, or because this object has failed before.
    pub(crate) fn on_uncounted_failure(&mut self, now: Duration, error: &DownloadError) {
        self.failure_count += 1;
        self.last_error = Some(error.message.clone());
        self.on_cancelled(now);
    }

    /// Records a timeout. The object may be the cause, so the circuit breaker stays closed. But after several
    /// consecutive timeouts, mirrors are preferred for as long as a backoff would take.
    pub(crate) fn on_timeout(&mut self, now: Duration, error: &DownloadError, random: u64) {
        self.on_uncounted_failure(now, error);
        self.timeouts_in_row += 1;
        if let Some(doublings) = self.timeouts_in_row.checked_sub(FAILURES_TO_OPEN)
            && self.avoided_until <= now
        {
            self.avoided_until =
                now.saturating_add(jitter(doubled(BACKOFF_MIN, doublings, BACKOFF_MAX), random));
        }
    }

    /// Returns whether mirrors should be preferred to this source.
    pub(crate) fn is_avoided(&self, now: Duration) -> bool {
        self.avoided_until > now || self.backoff_until().is_some_and(|until| until > now)
    }

    /// Records that a request ended without a result. If it was the probe, the next caller gets the probe.
    pub(crate) fn on_cancelled(&mut self, now: Duration) {
        if let State::Probing { .. } = self.state {
            self.state = State::Open { until: now };
        }
    }

    /// Returns when a request should next try the source, or `None` if the circuit breaker is closed.
    pub(crate) fn backoff_until(&self) -> Option<Duration> {
        match self.state {
            State::Closed => None,
            State::Open { until } => Some(until),
            State::Probing { until } => {
                // `until` minus `PROBE_MAX` is when the probe started.
                Some(until.saturating_sub(PROBE_MAX).saturating_add(PROBE_POLL_INTERVAL))
            }
        }
    }

    /// Returns the 95th percentile of the time to first byte, or `None` if there are too few samples.
    pub(crate) fn first_byte_p95(&self) -> Option<Duration> {
        self.first_byte_times.percentile(95, COUNT_MIN)
    }

    /// Like `first_byte_p95`, but a single sample is enough.
    pub(crate) fn first_byte_estimate(&self) -> Option<Duration> {
        self.first_byte_times.percentile(95, 1)
    }

    /// Returns the source's median latencies. A single sample is enough.
    pub(crate) fn stats(&self) -> SourceStats {
        SourceStats {
            first_byte: self.first_byte_times.percentile(50, 1),
            long_body_first_byte: self.long_body_first_byte_times.percentile(50, 1),
            per_mib: self.times_per_mib.percentile(50, 1),
        }
    }

    /// Records a complete body, with the time to its first byte and the time for the rest.
    pub(crate) fn on_body(&mut self, bytes: u64, first_byte: Duration, transfer_time: Duration) {
        if bytes >= BODY_BYTES_MIN {
            let per_mib_ns = transfer_time.as_nanos().saturating_mul(1 << 20) / u128::from(bytes);
            self.times_per_mib.add(Duration::from_nanos(u64::try_from(per_mib_ns).unwrap_or(u64::MAX)));
        }
        if bytes >= LONG_BYTES_MIN {
            self.long_body_first_byte_times.add(first_byte);
        }
    }

    /// Returns the median transfer rate in bytes per second, or `None` if there are too few samples.
    pub(crate) fn body_rate(&self) -> Option<u64> {
        let per_mib_ms = self.times_per_mib.percentile(50, BODIES_MIN)?.as_millis().max(1);
        u64::try_from((1_000 << 20) / per_mib_ms).ok()
    }

    fn close(&mut self) {
        self.state = State::Closed;
        self.failures_in_row = 0;
        self.backoffs_in_row = 0;
        self.timeouts_in_row = 0;
        self.avoided_until = Duration::ZERO;
    }

    /// Opens the circuit breaker after enough consecutive failures, or after a failed probe. The backoff lasts at
    /// least `retry_after`.
    fn open_if_due(&mut self, now: Duration, retry_after: Duration, random: u64) {
        match self.state {
            State::Closed if self.failures_in_row < FAILURES_TO_OPEN => {}
            // Requests that were in flight when the breaker opened fail one by one. They extend the backoff only by
            // their `Retry-After`.
            State::Open { until } => {
                self.state = State::Open { until: until.max(now.saturating_add(retry_after)) };
            }
            State::Closed | State::Probing { .. } => {
                let backoff =
                    jitter(doubled(BACKOFF_MIN, self.backoffs_in_row, BACKOFF_MAX), random).max(retry_after);
                self.backoffs_in_row += 1;
                self.state = State::Open { until: now.saturating_add(backoff) };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use proptest::prelude::*;

    use super::*;
    use crate::data_source::SourceError;

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn failure(kind: SourceErrorKind) -> DownloadError {
        SourceError::new(kind, "the source said no").into()
    }

    fn opened() -> Health {
        let mut health = Health::default();
        for _ in 0..FAILURES_TO_OPEN {
            assert_eq!(health.may_start(at(0)), Admission::Yes);
            health.on_failure(at(0), &failure(SourceErrorKind::Transient), u64::MAX);
        }
        health
    }

    #[test]
    fn eight_failures_in_a_row_rest_the_source_and_seven_do_not() {
        let mut health = opened();
        assert_matches!(health.may_start(at(0)), Admission::NotBefore(until) if until <= at(500));
        let mut health = Health::default();
        for _ in 0..4 {
            for _ in 0..7 {
                health.on_failure(at(0), &failure(SourceErrorKind::Busy), u64::MAX);
                assert_eq!(health.may_start(at(0)), Admission::Yes);
            }
            health.on_success(at(5));
        }
        assert_eq!(health.may_start(at(0)), Admission::Yes);
        assert_eq!((health.success_count, health.failure_count), (4, 28));
    }

    #[test]
    fn one_probe_goes_out_after_the_rest_and_its_end_decides() {
        let mut health = opened();
        assert_eq!(health.may_start(at(500)), Admission::Probe);
        assert_eq!(health.may_start(at(500)), Admission::NotBefore(at(500) + PROBE_POLL_INTERVAL));
        health.on_failure(at(600), &failure(SourceErrorKind::Transient), u64::MAX);
        let Admission::NotBefore(until) = health.may_start(at(600)) else { panic!("the source rests again") };
        assert!(until > at(1_500) && until <= at(1_600), "the second rest is twice the first: {until:?}");
        assert_eq!(health.may_start(until), Admission::Probe);
        health.on_success(at(5));
        assert_eq!(health.may_start(until), Admission::Yes);
        for _ in 0..FAILURES_TO_OPEN {
            health.on_failure(until, &failure(SourceErrorKind::Transient), u64::MAX);
        }
        assert!(health.backoff_until() <= Some(until + BACKOFF_MIN), "after a success the rests begin anew");
    }

    #[test]
    fn a_failure_that_says_nothing_new_gives_the_probe_to_another() {
        let mut health = opened();
        assert_eq!(health.may_start(at(500)), Admission::Probe);
        health.on_uncounted_failure(at(600), &failure(SourceErrorKind::Transient));
        assert_eq!(health.may_start(at(600)), Admission::Probe);
        assert_eq!(health.failure_count, u64::from(FAILURES_TO_OPEN) + 1);
    }

    #[test]
    fn a_silent_source_is_shunned_but_never_closed() {
        let mut health = Health::default();
        for _ in 0..FAILURES_TO_OPEN {
            assert!(!health.is_avoided(at(0)));
            health.on_timeout(at(0), &failure(SourceErrorKind::Transient), u64::MAX);
        }
        assert!(health.is_avoided(at(400)) && !health.is_avoided(at(500)));
        assert_eq!(health.may_start(at(0)), Admission::Yes);
        health.on_timeout(at(500), &failure(SourceErrorKind::Transient), u64::MAX);
        assert!(health.is_avoided(at(1_400)), "the second time is twice the first");
        health.on_success(at(5));
        assert!(!health.is_avoided(at(1_400)));
    }

    #[test]
    fn a_lost_probe_is_given_to_another() {
        let mut health = opened();
        assert_eq!(health.may_start(at(500)), Admission::Probe);
        assert_eq!(health.may_start(at(500) + PROBE_MAX), Admission::Probe);
        health.on_cancelled(at(31_000));
        assert_eq!(health.may_start(at(31_000)), Admission::Probe);
    }

    #[test]
    fn an_object_that_is_not_there_is_no_failure_of_the_source() {
        let mut health = Health::default();
        for _ in 0..100 {
            health.on_failure(at(0), &failure(SourceErrorKind::Permanent), 0);
        }
        assert_eq!(health.may_start(at(0)), Admission::Yes);
        assert_eq!(health.last_error.as_deref(), Some("the source said no"));
    }

    #[test]
    fn failures_during_the_rest_do_not_lengthen_it_unless_the_source_asks() {
        let mut health = opened();
        let until = health.backoff_until();
        for _ in 0..200 {
            health.on_failure(at(1), &failure(SourceErrorKind::Transient), u64::MAX);
        }
        assert_eq!(health.backoff_until(), until);
        let mut busy = failure(SourceErrorKind::Busy);
        busy.retry_after = Some(Duration::from_secs(1 << 40));
        health.on_failure(at(1), &busy, 0);
        assert_eq!(health.backoff_until(), Some(at(1) + Duration::from_mins(5)));
    }

    proptest! {
        #[test]
        fn the_estimate_is_the_95th_of_100_within_a_quarter(times in proptest::collection::vec(4u64..60_000, 20..400)) {
            let mut health = Health::default();
            for &ms in &times {
                health.on_success(at(ms));
            }
            let mut sorted = times.clone();
            sorted.sort_unstable();
            let exact = sorted[sorted.len() * 95 / 100];
            let estimate = health.first_byte_p95().expect("enough are known").as_millis();
            prop_assert!(estimate >= u128::from(exact) && estimate <= u128::from(exact) * 5 / 4 + 1);
        }
    }
}
