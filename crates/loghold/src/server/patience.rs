//! Timeouts for slow clients. A client that holds a memory reservation gets a strict timeout only while other requests
//! are waiting for memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use budget::Room;
use futures_util::future::poll_immediate;
use http_server::Patience;
use tokio::time::{Instant, timeout_at};

/// How much of a request is read before memory is reserved for it. A client that only announces a body reserves
/// nothing.
pub(super) const FIRST_BYTES: usize = 16 << 10;

/// The timeout for receiving a whole request.
const TIME_MAX: Duration = Duration::from_mins(1);

/// The minimum upload rate under memory pressure: a request with a reservation must deliver this many bytes per window.
/// The window allows for a busy client or packet loss, which can cause a pause of a second.
const STEP_BYTES: usize = 96 << 10;
const STEP_TIME: Duration = Duration::from_secs(3);

/// Returns the write timeouts for responses that may hold reservations in `pools`.
pub(super) fn while_nobody_waits<const N: usize>(pools: [&Room; N]) -> Patience {
    let pools = pools.map(Room::clone);
    Patience {
        stall_max: None,
        is_crowded: Some(Arc::new(move || pools.iter().any(|pool| pool.waiting() > 0))),
    }
}

/// Enforces the timeouts while one request is being received.
#[derive(Debug, Default)]
pub(super) struct Upload {
    /// The deadline for the whole request. Set the first time a read has to wait.
    end: Option<Instant>,
    step: Option<RateWindow>,
}

/// The period over which the minimum upload rate is measured.
#[derive(Debug)]
struct RateWindow {
    deadline: Instant,
    received_bytes: usize,
}

impl Upload {
    /// Awaits the read `more`, and returns `None` on timeout. `pool` is the memory pool in which the request has a
    /// reservation.
    pub(super) async fn next<T>(&mut self, pool: Option<&Room>, more: impl Future<Output = T>) -> Option<T> {
        let mut more = pin!(more);
        // A small body arrives with its headers, and needs no timer.
        if let Some(ready) = poll_immediate(&mut more).await {
            return Some(ready);
        }
        let deadline = *self.end.get_or_insert_with(|| Instant::now() + TIME_MAX);
        loop {
            let mut wake_at = deadline;
            if pool.is_some() {
                let window = self.step.get_or_insert_with(|| RateWindow {
                    deadline: Instant::now() + STEP_TIME,
                    received_bytes: 0,
                });
                wake_at = window.deadline.min(deadline);
            }
            if let Ok(arrived) = Box::pin(timeout_at(wake_at, &mut more)).await {
                return Some(arrived);
            }
            if Instant::now() >= deadline || pool.is_some_and(|pool| pool.waiting() > 0) {
                return None;
            }
            self.step = None;
        }
    }

    pub(super) fn note(&mut self, bytes: usize) {
        if let Some(window) = &mut self.step {
            window.received_bytes += bytes;
            if window.received_bytes >= STEP_BYTES {
                self.step = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use budget::Share;
    use tokio::time::sleep;

    use super::*;

    /// Returns how many seconds pass until a client that sends `bytes` ten times per second times out.
    async fn lasts(pool: Option<&Room>, bytes: usize) -> u64 {
        let mut upload = Upload::default();
        let started_at = Instant::now();
        while upload.next(pool, sleep(Duration::from_millis(101))).await.is_some() {
            upload.note(bytes);
        }
        started_at.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_may_be_slow_until_it_holds_what_others_wait_for() {
        let pool = Room::new(10 << 20, 0);
        let _all = pool.wait_for(usize::MAX);
        assert_eq!(lasts(Some(&pool), 1).await, 60);
        let contended = pool.clone();
        tokio::spawn(
            async move { while contended.grow(&mut Share::default(), usize::MAX).await.is_err() {} },
        );
        assert_eq!(
            [lasts(Some(&pool), 1000).await, lasts(Some(&pool), 10_000).await, lasts(None, 1).await],
            [3, 60, 60]
        );
    }
}
