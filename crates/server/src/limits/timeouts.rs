//! Timeouts for slow clients. A client that holds a memory reservation gets a strict timeout only while other requests
//! are waiting for memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use budget::MemoryPool;
use futures_util::future::poll_immediate;
use http_server::Timeouts;
use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

/// How much of a request is read before memory is reserved for it. A client that only announces a body reserves
/// nothing.
pub(crate) const UNRESERVED_PREFIX_BYTES: usize = 16 << 10;

/// The timeout for receiving a whole request.
const UPLOAD_TIMEOUT: Duration = Duration::from_mins(1);

/// The minimum upload rate under memory pressure: a request with a memory reservation must deliver this many bytes in
/// every `WINDOW_DURATION`. That period is long enough for a busy client or packet loss, which can cause a pause of a
/// second.
const WINDOW_BYTES_MIN: usize = 96 << 10;
const WINDOW_DURATION: Duration = Duration::from_secs(3);

/// TCP keepalive closes the connection of a client that has vanished after about two minutes.
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_PROBES: u32 = 6;

/// Turns on TCP keepalive, for a connection that has no idle timeout.
pub(crate) fn enable_keepalive(socket: &TcpStream) {
    let _best_effort = sockopt::set_socket_keepalive(socket, true)
        .and_then(|()| sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE))
        .and_then(|()| sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL))
        .and_then(|()| sockopt::set_tcp_keepcnt(socket, KEEPALIVE_PROBES));
}

/// Returns the write timeouts for responses that may hold reservations in `pools`.
pub(crate) fn response_timeouts<const N: usize>(pools: [&MemoryPool; N]) -> Timeouts {
    let pools = pools.map(MemoryPool::clone);
    Timeouts {
        write_timeout: None,
        has_waiters: Some(Arc::new(move || pools.iter().any(|pool| pool.waiters() > 0))),
    }
}

/// Enforces the timeouts while one request is being received.
#[derive(Debug, Default)]
pub(crate) struct UploadTimer {
    /// The deadline for the whole request. Set the first time a read has to wait.
    deadline: Option<Instant>,
    window: Option<RateWindow>,
}

/// The period over which the minimum upload rate is measured.
#[derive(Debug)]
struct RateWindow {
    deadline: Instant,
    received_bytes: usize,
}

impl UploadTimer {
    /// Awaits the read `more`, and returns `None` on timeout. `pool` is the memory pool in which the request has a
    /// reservation.
    pub(crate) async fn read<T>(
        &mut self,
        pool: Option<&MemoryPool>,
        more: impl Future<Output = T>,
    ) -> Option<T> {
        let mut more = pin!(more);
        // A small body arrives with its headers, and needs no timer.
        if let Some(ready) = poll_immediate(&mut more).await {
            return Some(ready);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + UPLOAD_TIMEOUT);
        loop {
            let mut wake_at = deadline;
            if pool.is_some() {
                let window = self.window.get_or_insert_with(|| RateWindow {
                    deadline: Instant::now() + WINDOW_DURATION,
                    received_bytes: 0,
                });
                wake_at = window.deadline.min(deadline);
            }
            if let Ok(arrived) = Box::pin(timeout_at(wake_at, &mut more)).await {
                return Some(arrived);
            }
            if Instant::now() >= deadline || pool.is_some_and(|pool| pool.waiters() > 0) {
                return None;
            }
            self.window = None;
        }
    }

    pub(crate) fn record_bytes(&mut self, bytes: usize) {
        if let Some(window) = &mut self.window {
            window.received_bytes += bytes;
            if window.received_bytes >= WINDOW_BYTES_MIN {
                self.window = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use budget::Reservation;
    use tokio::time::sleep;

    use super::*;

    /// Returns how many seconds pass until a client that sends `bytes` ten times per second times out.
    async fn seconds_until_timeout(pool: Option<&MemoryPool>, bytes: usize) -> u64 {
        let mut upload = UploadTimer::default();
        let started_at = Instant::now();
        while upload.read(pool, sleep(Duration::from_millis(101))).await.is_some() {
            upload.record_bytes(bytes);
        }
        started_at.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_may_be_slow_until_it_holds_what_others_wait_for() {
        let pool = MemoryPool::new(10 << 20, 0);
        let _all = pool.reserve_blocking(usize::MAX);
        assert_eq!(seconds_until_timeout(Some(&pool), 1).await, 60);
        let contended = pool.clone();
        tokio::spawn(async move {
            while contended.grow(&mut Reservation::default(), usize::MAX).await.is_err() {}
        });
        assert_eq!(
            [
                seconds_until_timeout(Some(&pool), 1000).await,
                seconds_until_timeout(Some(&pool), 10_000).await,
                seconds_until_timeout(None, 1).await
            ],
            [3, 60, 60]
        );
    }
}
