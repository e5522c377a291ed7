//! `Timeouts`: when a request to a bucket is hedged, and when it times out. Both depend on its progress.
//!
//! A request without progress may be stuck, or only slow: an upload can sit in socket buffers or a proxy, and a listing
//! can take minutes for one page. So it is not cancelled. A duplicate is sent beside it (a hedged request), and the
//! first response counts. The request fails if the store does not respond to a *probe* (a cheap test request) either,
//! or after ten minutes without progress.

use std::future::pending;
use std::time::Duration;

use buckets::{ClassifiedError, Progress, UnreachableError};
use object_store::{Error, Result};
use tokio::time::{sleep, timeout};

use crate::failure_kind::{FailureKind, is_outage};

/// The default for how long a request may make no progress while the store does not respond to probes either.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_mins(2);
/// The first duplicate is sent after this time without progress, or after half of the timeout if that is shorter.
const HEDGE_DELAY: Duration = Duration::from_secs(5);
const DELETE_HEDGE_DELAY: Duration = Duration::from_secs(15);
/// The maximum number of duplicates, which are sent one after the other. Each gets twice the time of the previous one.
const DUPLICATES_MAX: usize = 4;
/// How long a request may go without progress while the store responds to probes.
const STALL_MAX: Duration = Duration::from_mins(10);
/// An upload's timeout grows by the time that its bytes need at this speed. They may fill a slow link after they have
/// left this process, and then delay the probes too.
const BYTES_PER_SECOND_MIN: u64 = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// How long a request may go without progress, unless the store responds to a probe.
    pub(crate) silence: Duration,
    /// How long a request may go without progress before it gets a duplicate.
    pub(crate) hedge_delay: Duration,
    /// How long a probe may take. It is sent this long before `silence` ends.
    probe_timeout: Duration,
}

/// The outcome of a request.
pub(crate) struct Outcome<T> {
    pub(crate) result: Result<T>,
    /// Whether a duplicate was sent. If so, the result may show the effect of the other request.
    pub(crate) was_hedged: bool,
}

impl Timeouts {
    pub(crate) fn new(silence: Duration) -> Timeouts {
        let hedge_delay = HEDGE_DELAY.min(silence / 2);
        Timeouts { silence, hedge_delay, probe_timeout: hedge_delay }
    }

    pub(crate) fn for_upload(self, bytes: usize) -> Timeouts {
        let transfer = Duration::from_secs(bytes as u64 / BYTES_PER_SECOND_MIN);
        Timeouts { silence: self.silence.saturating_add(transfer), ..self }
    }

    /// A delete that arrives late can remove a newer object of the same name, so it is hedged later than others.
    pub(crate) fn for_delete(self) -> Timeouts {
        Timeouts { hedge_delay: DELETE_HEDGE_DELAY.min(self.silence), ..self }
    }

    /// Runs a request, which reports its progress. `probe` sends a request that costs the store almost nothing.
    pub(crate) async fn run<T, F, P>(
        self,
        request: impl Fn(Progress) -> F,
        probe: impl Fn() -> P,
    ) -> Outcome<T>
    where
        F: Future<Output = Result<T>>,
        P: Future<Output = Result<()>>,
    {
        let original = Progress::default();
        let duplicate = Progress::default();
        let mut was_hedged = false;
        let send_duplicate = || {
            was_hedged = true;
            Box::pin(request(duplicate.clone()))
        };
        let result = tokio::select! {
            biased;
            result = request(original.clone()) => result,
            result = self.hedge(send_duplicate, &original, &duplicate) => result,
            () = self.wait_for_expiry(&probe, &original, &duplicate) => {
                let source = Box::new(UnreachableError("the request timed out".to_owned()));
                Err(Error::Generic { store: "bucket", source })
            }
        };
        Outcome { result, was_hedged }
    }

    /// Sends duplicates while the original request is stalled. Completes if one of them gets a final response.
    async fn hedge<T, F: Future<Output = Result<T>>>(
        self,
        mut send: impl FnMut() -> F,
        original: &Progress,
        duplicate: &Progress,
    ) -> Result<T> {
        let mut delay = self.hedge_delay;
        for _ in 0..DUPLICATES_MAX {
            original.stalled(delay).await;
            delay = delay.saturating_mul(2);
            tokio::select! {
                biased;
                result = send() => {
                    if !result.as_ref().is_err_and(is_inconclusive) {
                        return result;
                    }
                }
                // The original was only slow, so the duplicate is cancelled to free the bandwidth.
                () = original.advanced() => {}
                () = duplicate.stalled(delay) => {}
            }
        }
        pending().await
    }

    /// Completes when the request has to fail. Any progress starts the wait again.
    async fn wait_for_expiry<P>(self, probe: &impl Fn() -> P, original: &Progress, duplicate: &Progress)
    where
        P: Future<Output = Result<()>>,
    {
        loop {
            tokio::select! {
                biased;
                () = original.advanced() => {}
                () = duplicate.advanced() => {}
                _ = timeout(STALL_MAX.max(self.silence), self.wait_for_unanswered_probe(probe)) => return,
            }
        }
    }

    /// Sends a probe near the end of each period of `silence`. Completes when one gets no response in time.
    async fn wait_for_unanswered_probe<P: Future<Output = Result<()>>>(self, probe: &impl Fn() -> P) {
        loop {
            sleep(self.silence.saturating_sub(self.probe_timeout)).await;
            let response = async {
                // Even "not found" and "access denied" show that the store works.
                if probe().await.is_err_and(|error| ClassifiedError::classify(&error).is_transient()) {
                    pending::<()>().await;
                }
            };
            if timeout(self.probe_timeout, response).await.is_err() {
                return;
            }
        }
    }
}

/// Returns whether the original request may still succeed after its duplicate has failed like this.
fn is_inconclusive(error: &Error) -> bool {
    FailureKind::of(error) == FailureKind::Conflict || is_outage(error)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::Instant;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NEVER: u32 = 1_000_000;

    /// Runs a request with a timeout of 4 s. `script` gets the number of the attempt, and returns the seconds before
    /// each of its steps of progress. Returns the attempt that won, the elapsed seconds and the number of attempts.
    async fn run(
        timeouts: fn(Timeouts) -> Timeouts,
        is_up: bool,
        script: fn(u32) -> Vec<u32>,
    ) -> (Option<u32>, u64, u32) {
        let began = Instant::now();
        let attempts = Cell::new(0);
        let request = |progress: Progress| {
            let attempt = attempts.replace(attempts.get() + 1);
            async move {
                for seconds in script(attempt) {
                    sleep(seconds * SECOND).await;
                    progress.advance();
                }
                Ok(attempt)
            }
        };
        let probe = || async move { if is_up { Ok(()) } else { pending().await } };
        let outcome = timeouts(Timeouts::new(4 * SECOND)).run(request, probe).await;
        assert_eq!(outcome.was_hedged, attempts.get() > 1);
        (outcome.result.ok(), began.elapsed().as_secs(), attempts.get())
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_that_moves_is_neither_hedged_nor_timed_out() {
        assert_eq!(run(|same| same, false, |_| vec![1; 3600]).await, (Some(0), 3600, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_hung_upload_is_sent_again_within_seconds() {
        let large = |timeouts: Timeouts| timeouts.for_upload(6 << 20);
        let first_hangs = |attempt: u32| if attempt == 0 { vec![NEVER] } else { vec![1] };
        assert_eq!(run(large, true, first_hangs).await, (Some(1), 3, 2));
        let two_hang = |attempt: u32| if attempt < 2 { vec![NEVER] } else { vec![1] };
        assert_eq!(run(large, true, two_hang).await, (Some(2), 11, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_finishes_behind_buffers_that_hide_its_progress() {
        let large = |timeouts: Timeouts| timeouts.for_upload(6 << 20);
        let (winner, seconds, _) = run(large, false, |_| vec![90]).await;
        assert_eq!((winner, seconds), (Some(0), 90));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_listing_is_awaited_while_the_store_responds() {
        let (winner, seconds, _) = run(|same| same, true, |_| vec![120; 8]).await;
        assert_eq!((winner, seconds), (Some(0), 960));
        assert_eq!(run(|same| same, true, |_| vec![NEVER]).await, (None, STALL_MAX.as_secs(), 5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_store_fails_a_request_at_its_timeout() {
        assert_eq!(run(|same| same, false, |_| vec![NEVER]).await, (None, 4, 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_delete_is_not_hedged_before_its_timeout() {
        assert_eq!(run(Timeouts::for_delete, true, |_| vec![3]).await, (Some(0), 3, 1));
    }
}
