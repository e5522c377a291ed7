//! `Socket`: a TCP connection that sends mapped files by `sendfile`.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use host::{is_sendable, send_file, send_parts};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// A TCP connection. It sends the bytes of a [`host::Sendable`] without a copy.
#[derive(Debug)]
pub struct Socket(pub(crate) TcpStream);

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(task, into)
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
        loop {
            ready!(self.0.poll_write_ready(task))?;
            let attempt = || match file {
                Some(file) => send_file(&self.0, file),
                None => send_parts(&self.0, others),
            };
            match self.0.try_io(Interest::WRITABLE, attempt) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    /// Otherwise hyper would copy all parts into one buffer.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(task)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(task)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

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
        let mut socket = Socket(listener.accept().await.unwrap().0);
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
}
