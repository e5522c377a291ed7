//! `TimeoutSocket`: protection against slow clients (Slowloris). Fails a connection whose client sends request headers
//! too slowly, or stops reading a response.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::connection_limit::Slot;

/// Timeout for the headers of a request, from their first byte.
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// Write timeout under backpressure, when other requests wait for a resource that this response may hold.
const BACKPRESSURE_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Write timeouts for clients that stop reading a response. The default is no timeout.
#[derive(Clone, Default)]
pub struct Timeouts {
    /// How long a write may stay blocked. `None` for no limit.
    pub write_timeout: Option<Duration>,
    /// Returns whether other requests are waiting for a resource that a response may hold. The write timeout is then
    /// two seconds.
    pub has_waiters: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

/// A socket wrapper that enforces the header and write timeouts. It also records the connection's last activity in
/// `slot`, from which the server decides which connection to evict at its connection limit.
#[derive(Debug)]
pub struct TimeoutSocket<S> {
    socket: S,
    slot: Slot,
    timeouts: Timeouts,
    /// Set while a write is blocked.
    blocked_write: Option<BlockedWrite>,
    /// Set from the first byte of a request until its headers are complete.
    partial_headers: Option<PartialHeaders>,
    /// Timer for the header timeout.
    header_timer: Option<Pin<Box<Sleep>>>,
}

#[derive(Debug)]
struct BlockedWrite {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

#[derive(Clone, Copy, Debug)]
struct PartialHeaders {
    /// When the connection became idle before this request's headers began to arrive. If the connection later reports a
    /// different time, a new request has begun, so the header timeout restarts.
    idle_since: Instant,
    first_byte_at: Instant,
}

impl<S: Unpin> TimeoutSocket<S> {
    /// Wraps `socket` to enforce `timeouts` on it.
    pub fn new(socket: S, slot: Slot, timeouts: Timeouts) -> TimeoutSocket<S> {
        TimeoutSocket {
            socket,
            slot,
            timeouts,
            blocked_write: None,
            partial_headers: None,
            header_timer: None,
        }
    }

    /// Passes the result of a write through, or fails the write if it has been blocked for too long.
    fn apply_write_timeout(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.blocked_write = None;
            self.partial_headers = None;
            self.slot.record_activity();
            return written;
        }
        let BlockedWrite { since, timer } = self.blocked_write.get_or_insert_with(|| BlockedWrite {
            since: Instant::now(),
            timer: Box::pin(sleep(BACKPRESSURE_WRITE_TIMEOUT)),
        });
        loop {
            ready!(timer.as_mut().poll(cx));
            if self.timeouts.write_timeout.is_some_and(|limit| since.elapsed() >= limit)
                || self.timeouts.has_waiters.as_ref().is_some_and(|has_waiters| has_waiters())
            {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset(Instant::now() + BACKPRESSURE_WRITE_TIMEOUT / 4);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(cx, buf);
        if !self.slot.is_idle() {
            self.partial_headers = None;
            self.header_timer = None;
            if matches!(read, Poll::Ready(Ok(()))) {
                self.slot.record_activity();
            }
            return read;
        }
        let idle_since = self.slot.last_activity();
        if self.partial_headers.is_none_or(|headers| headers.idle_since != idle_since) {
            self.partial_headers =
                read.is_ready().then(|| PartialHeaders { idle_since, first_byte_at: Instant::now() });
            self.header_timer = None;
        }
        if read.is_ready() {
            return read;
        }
        let Some(headers) = self.partial_headers else { return Poll::Pending };
        let timer = self
            .header_timer
            .get_or_insert_with(|| Box::pin(sleep_until(headers.first_byte_at + HEADER_TIMEOUT)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl fmt::Debug for Timeouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timeouts").field("write_timeout", &self.write_timeout).finish_non_exhaustive()
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutSocket<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, parts);
        self.apply_write_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_served_until_it_stops() {
        let (mut client, socket) = tokio::io::duplex(1);
        let timeouts = Timeouts { write_timeout: Some(Duration::from_mins(1)), has_waiters: None };
        let mut socket = TimeoutSocket::new(socket, Slot::default(), timeouts);
        let started = Instant::now();
        let read = async {
            for _ in 0..3 {
                sleep(Duration::from_secs(50)).await;
                client.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(socket.write_all(&[7; 9]), read);
        assert_eq!(
            (written.unwrap_err().kind(), started.elapsed().as_secs()),
            (io::ErrorKind::TimedOut, 210)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_stays_until_others_wait() {
        let (_client, socket) = tokio::io::duplex(1);
        let started = Instant::now();
        let timeouts = Timeouts {
            write_timeout: None,
            has_waiters: Some(Arc::new(move || started.elapsed().as_secs() >= 500)),
        };
        let written = TimeoutSocket::new(socket, Slot::default(), timeouts).write_all(&[7; 9]).await;
        assert_eq!(
            (written.unwrap_err().kind(), started.elapsed().as_secs()),
            (io::ErrorKind::TimedOut, 500)
        );
    }
}
