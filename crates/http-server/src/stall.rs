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

use crate::places::Seat;

/// Timeout for the headers of a request, from their first byte.
pub(crate) const HEAD_MAX: Duration = Duration::from_secs(10);

/// Write timeout under backpressure, when other requests wait for a resource that this response may hold.
const CROWDED_STALL_MAX: Duration = Duration::from_secs(2);

/// Write timeouts for clients that stop reading a response. The default is no timeout.
#[derive(Clone, Default)]
pub struct Patience {
    /// How long a write may stay blocked. `None` for no limit.
    pub stall_max: Option<Duration>,
    /// Returns whether other requests are waiting for a resource that a response may hold. The write timeout is then
    /// two seconds.
    pub is_crowded: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

/// A socket wrapper that enforces the header and write timeouts, and reports activity to the connection's slot.
#[derive(Debug)]
pub struct Impatient<S> {
    socket: S,
    seat: Seat,
    patience: Patience,
    /// Set while a write is blocked.
    writing: Option<BlockedWrite>,
    /// Set from the first byte of a request until its headers are complete.
    head: Option<PartialHeaders>,
    /// Timer for the header timeout.
    reading: Option<Pin<Box<Sleep>>>,
}

#[derive(Debug)]
struct BlockedWrite {
    since: Instant,
    timer: Pin<Box<Sleep>>,
}

#[derive(Clone, Copy, Debug)]
struct PartialHeaders {
    /// When the connection became idle. Distinguishes this request from the previous one.
    idle_since: Instant,
    first_byte_at: Instant,
}

impl<S: Unpin> Impatient<S> {
    /// Wraps a socket.
    pub fn new(socket: S, slot: Seat, timeouts: Patience) -> Impatient<S> {
        Impatient { socket, seat: slot, patience: timeouts, writing: None, head: None, reading: None }
    }

    /// Passes the result of a write through, or fails the write if it has been blocked for too long.
    fn watched(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.writing = None;
            self.head = None;
            self.seat.note_move();
            return written;
        }
        let BlockedWrite { since, timer } = self.writing.get_or_insert_with(|| BlockedWrite {
            since: Instant::now(),
            timer: Box::pin(sleep(CROWDED_STALL_MAX)),
        });
        loop {
            ready!(timer.as_mut().poll(cx));
            if self.patience.stall_max.is_some_and(|limit| since.elapsed() >= limit)
                || self.patience.is_crowded.as_ref().is_some_and(|has_waiters| has_waiters())
            {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            timer.as_mut().reset(Instant::now() + CROWDED_STALL_MAX / 4);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Impatient<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.socket).poll_read(cx, buf);
        if !self.seat.is_idle() {
            self.head = None;
            self.reading = None;
            if matches!(read, Poll::Ready(Ok(()))) {
                self.seat.note_move();
            }
            return read;
        }
        let idle_since = self.seat.since();
        if self.head.is_none_or(|headers| headers.idle_since != idle_since) {
            self.head = read.is_ready().then(|| PartialHeaders { idle_since, first_byte_at: Instant::now() });
            self.reading = None;
        }
        if read.is_ready() {
            return read;
        }
        let Some(headers) = self.head else { return Poll::Pending };
        let timer =
            self.reading.get_or_insert_with(|| Box::pin(sleep_until(headers.first_byte_at + HEAD_MAX)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl fmt::Debug for Patience {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Patience").field("stall_max", &self.stall_max).finish_non_exhaustive()
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Impatient<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, parts);
        self.watched(cx, written)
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
        let timeouts = Patience { stall_max: Some(Duration::from_mins(1)), is_crowded: None };
        let mut socket = Impatient::new(socket, Seat::default(), timeouts);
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
        let timeouts = Patience {
            stall_max: None,
            is_crowded: Some(Arc::new(move || started.elapsed().as_secs() >= 500)),
        };
        let written = Impatient::new(socket, Seat::default(), timeouts).write_all(&[7; 9]).await;
        assert_eq!(
            (written.unwrap_err().kind(), started.elapsed().as_secs()),
            (io::ErrorKind::TimedOut, 500)
        );
    }
}
