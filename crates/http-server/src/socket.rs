//! `Socket`: a TCP connection that sends memory-mapped files with `sendfile`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use host::{is_sendable, send_file, send_parts};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// A write that has been blocked this long is attempted without a readiness event. The kernel reports a socket as
/// writable only when a third of its send buffer is free, which can take minutes, so a slow reader would otherwise
/// count as stalled.
const FORCE_WRITE_AFTER: Duration = Duration::from_secs(1);

/// A TCP connection with zero-copy writes for the bytes of a [`host::Sendable`].
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    /// When writes began to wait for the socket to become writable. After `FORCE_WRITE_AFTER`, a write is attempted
    /// anyway. Stays set if that write succeeds, or each small write would wait that long again.
    blocked_since: Option<Instant>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream) -> Socket {
        Socket { stream, blocked_since: None }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let is_file = |part: &IoSlice<'_>| !part.is_empty() && is_sendable(part);
        let (others, rest) = parts.split_at(parts.iter().position(is_file).unwrap_or(parts.len()));
        // A file is sent only after all buffers before it, to keep the byte order.
        let file = if others.iter().all(|part| part.is_empty()) { rest.first() } else { None };
        let Socket { stream, blocked_since } = self.get_mut();
        let attempt = || match file {
            Some(file) => send_file(&*stream, file),
            None => send_parts(&*stream, others),
        };
        loop {
            let sent = if stream.poll_write_ready(cx)?.is_ready() {
                *blocked_since = None;
                stream.try_io(Interest::WRITABLE, attempt)
            } else if blocked_since.get_or_insert_with(Instant::now).elapsed() >= FORCE_WRITE_AFTER {
                attempt()
            } else {
                return Poll::Pending;
            };
            if !sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return Poll::Ready(sent);
            }
            *blocked_since = None;
        }
    }

    /// Without vectored writes, hyper would copy all slices into one buffer.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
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
        let dir = tempfile::tempdir().unwrap();
        let file = host::Disk::open(dir.path()).unwrap().create_file("a".as_ref()).unwrap();
        // The test file is larger than the socket's send buffer.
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
        let mut received = Vec::new();
        tokio::join!(send, client.read_to_end(&mut received)).1.unwrap();
        assert!(received == [b"head", &content[7..], &content[1..3], b"tail"].concat());
    }

    #[tokio::test]
    async fn a_blocked_write_uses_the_little_buffer_space_that_a_slow_reader_has_freed() {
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
        tokio::time::advance(FORCE_WRITE_AFTER).await;
        for _ in 0..3 {
            assert!(
                socket.write(b"more").now_or_never().is_some_and(|more| more.unwrap() > 0),
                "{sent} bytes"
            );
        }
    }
}
