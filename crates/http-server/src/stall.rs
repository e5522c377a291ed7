//! `Impatient`: a connection that fails when its client is too slow with the head of a request, or takes no bytes for too long.

use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

use crate::places::Seat;

/// How long the head of a request may take once it has begun.
pub(crate) const HEAD_MAX: Duration = Duration::from_secs(10);

/// While others wait, a client may take no byte for this long.
const CROWDED_STALL_MAX: Duration = Duration::from_secs(2);

/// How long a client may take no byte of a response. The default waits for ever.
#[derive(Clone, Default)]
pub struct Patience {
    /// `None` for no limit.
    pub stall_max: Option<Duration>,
    /// Returns whether others wait for something that a response may hold. The limit is two seconds then.
    pub is_crowded: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

/// A connection that tells its seat when bytes move, and fails when its client is too slow.
#[derive(Debug)]
pub struct Impatient<S> {
    socket: S,
    seat: Seat,
    patience: Patience,
    /// Runs while a write waits, and has when that began.
    writing: Option<(Instant, Pin<Box<Sleep>>)>,
    /// When the seat became idle, and when the first byte came after that.
    head: Option<(Instant, Instant)>,
    reading: Option<Pin<Box<Sleep>>>,
}

impl<S: Unpin> Impatient<S> {
    /// Watches a socket.
    pub fn new(socket: S, seat: Seat, patience: Patience) -> Impatient<S> {
        Impatient { socket, seat, patience, writing: None, head: None, reading: None }
    }

    fn watched(
        &mut self,
        task: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            (self.writing, self.head) = (None, None);
            self.seat.note_move();
            return written;
        }
        let (began, timer) =
            self.writing.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(CROWDED_STALL_MAX))));
        loop {
            ready!(timer.as_mut().poll(task));
            let Patience { stall_max, is_crowded } = &self.patience;
            if stall_max.is_some_and(|most| began.elapsed() >= most)
                || is_crowded.as_ref().is_some_and(|is| is())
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
        task: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (read, own) = (Pin::new(&mut self.socket).poll_read(task, into), &mut *self);
        if !own.seat.is_idle() {
            (own.head, own.reading) = (None, None);
            return read.map(|read| read.inspect(|()| own.seat.note_move()));
        }
        let idle_since = own.seat.since();
        if own.head.is_none_or(|(known, _)| known != idle_since) {
            (own.head, own.reading) = (read.is_ready().then(|| (idle_since, Instant::now())), None);
        }
        let Some((_, began)) = own.head.filter(|_| read.is_pending()) else { return read };
        let timer = own.reading.get_or_insert_with(|| Box::pin(sleep_until(began + HEAD_MAX)));
        timer.as_mut().poll(task).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }
}

impl fmt::Debug for Patience {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Patience").field("stall_max", &self.stall_max).finish_non_exhaustive()
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Impatient<S> {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(task, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(task, parts);
        self.watched(task, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_is_served_until_it_stops() {
        let (mut client, socket) = tokio::io::duplex(1);
        let patience = Patience { stall_max: Some(Duration::from_mins(1)), is_crowded: None };
        let (mut socket, began) = (Impatient::new(socket, Seat::default(), patience), Instant::now());
        let read = async {
            for _ in 0..3 {
                sleep(Duration::from_secs(50)).await;
                client.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(socket.write_all(&[7; 9]), read);
        assert_eq!((written.unwrap_err().kind(), began.elapsed().as_secs()), (io::ErrorKind::TimedOut, 210));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_stays_until_others_wait() {
        let ((_client, socket), began) = (tokio::io::duplex(1), Instant::now());
        let patience = Patience {
            stall_max: None,
            is_crowded: Some(Arc::new(move || began.elapsed().as_secs() >= 500)),
        };
        let written = Impatient::new(socket, Seat::default(), patience).write_all(&[7; 9]).await;
        assert_eq!((written.unwrap_err().kind(), began.elapsed().as_secs()), (io::ErrorKind::TimedOut, 500));
    }
}
