//! `Socket`: a TCP connection that sends mapped files by `sendfile`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use host::{is_sendable, send_file, send_parts};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// The kernel announces room only when a third of its buffer is free, for which a slow reader needs minutes. So a
/// write that has waited this long is tried without that. Otherwise such a reader would count as stalled.
const TRY_AFTER: Duration = Duration::from_secs(1);

/// A TCP connection. It sends the bytes of a [`host::Sendable`] without a copy.
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    /// Since when writes wait for room. It stays until all room is used, or each piece would get a new time limit.
    full_since: Option<Instant>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> Socket {
        Socket { stream, full_since: None }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(task, into)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, task: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(task, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        task: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let is_file = |part: &IoSlice<'_>| !part.is_empty() && is_sendable(part);
        let (others, rest) = parts.split_at(parts.iter().position(is_file).unwrap_or(parts.len()));
        let file = rest.first().filter(|_| others.iter().all(|part| part.is_empty()));
        let Socket { stream, full_since } = self.get_mut();
        let attempt = || match file {
            Some(file) => send_file(&*stream, file),
            None => send_parts(&*stream, others),
        };
        loop {
            let sent = if stream.poll_write_ready(task)?.is_ready() {
                *full_since = None;
                stream.try_io(Interest::WRITABLE, attempt)
            } else if full_since.get_or_insert_with(Instant::now).elapsed() >= TRY_AFTER {
                attempt()
            } else {
                return Poll::Pending;
            };
            if !sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return Poll::Ready(sent);
            }
            *full_since = None;
        }
    }

    /// Otherwise hyper would copy all parts into one buffer.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    #[tokio::test]
    async fn parts_of_files_arrive_in_their_order_among_other_bytes() {
        let home = tempfile::tempdir().unwrap();
        let file = host::Disk::open(home.path()).unwrap().create_file("a".as_ref()).unwrap();
        // More than a socket takes at once.
        let content: Vec<u8> = (0..3_000_000_u32).flat_map(u32::to_le_bytes).collect();
        file.write_all_at(&content, 0).unwrap();
        let sendable = file.sendable(content.len() as u64).unwrap();
        let map = sendable.as_ref();
        assert!(is_sendable(&map[7..]) && !is_sendable(&content));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = Socket::new(listener.accept().await.unwrap().0);
        let send = async {
            let mut parts = [b"head", &map[7..], b"", &map[1..3], b"tail"].map(IoSlice::new);
            let mut parts = &mut parts[..];
            while !parts.is_empty() {
                let sent = socket.write_vectored(parts).await.unwrap();
                IoSlice::advance_slices(&mut parts, sent);
            }
            socket.shutdown().await.unwrap();
        };
        let mut got = Vec::new();
        tokio::join!(send, client.read_to_end(&mut got)).1.unwrap();
        assert!(got == [b"head", &content[7..], &content[1..3], b"tail"].concat());
    }

    #[tokio::test]
    async fn a_write_that_has_waited_takes_the_little_room_that_a_slow_reader_has_made() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpSocket::new_v4().unwrap();
        client.set_recv_buffer_size(4 << 10).unwrap();
        let mut client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = Socket::new(listener.accept().await.unwrap().0);
        let bytes = vec![7; 64 << 20];
        let mut sent = socket.write(&bytes).await.unwrap();
        while let Some(more) = socket.write(&bytes).now_or_never() {
            sent += more.unwrap();
        }
        client.read_exact(&mut vec![0; sent / 4]).await.unwrap();
        tokio::time::pause();
        tokio::time::advance(TRY_AFTER).await;
        for _ in 0..3 {
            assert!(
                socket.write(b"more").now_or_never().is_some_and(|more| more.unwrap() > 0),
                "{sent} bytes"
            );
        }
    }
}
