//! `Connection`: moves bytes between a socket and the protocol's state machine, and negotiates TLS.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_server::Tls;
use http_server::rustls::ServerConfig;
use postgres_wire::{CancelKey, ConnectionOptions, Request};
use query_wire::QueryError;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// The timeout for the TLS handshake, the startup message and the password together.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client gets to read the last message and close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

const READ_BYTES: usize = 8 << 10;

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {}

pub(super) struct Connection {
    pub(super) protocol: postgres_wire::Connection,
    /// Output that the socket has not taken yet.
    pub(super) unsent: Bytes,
    socket: Box<dyn Socket>,
    tls: Option<Tls>,
}

/// What a new client wants.
pub(super) enum Greeting {
    Login { password: Option<String> },
    Cancel(CancelKey),
}

impl Connection {
    pub(super) fn new(
        socket: impl Socket,
        tls: Option<Tls>,
        needs_password: bool,
        key: CancelKey,
    ) -> Connection {
        let mode = if tls.is_some() { postgres_wire::Tls::Required } else { postgres_wire::Tls::Unavailable };
        Connection {
            protocol: postgres_wire::Connection::new(ConnectionOptions { tls: mode, needs_password, key }),
            unsent: Bytes::new(),
            socket: Box::new(socket),
            tls,
        }
    }

    /// Returns `None` if the client has left, has been rejected, or is too slow.
    pub(super) async fn greet(&mut self) -> Option<Greeting> {
        let negotiate = async {
            loop {
                match self.protocol.poll() {
                    Request::Read { .. } => {
                        self.read().await.ok()?;
                    }
                    Request::Write(bytes) => {
                        self.unsent = bytes;
                        self.flush().await.ok()?;
                    }
                    // The handshake's future is large, and would stay part of every idle connection.
                    Request::AcceptTls => Box::pin(self.accept_tls()).await?,
                    Request::Authenticate { password } => return Some(Greeting::Login { password }),
                    Request::Cancel(key) => return Some(Greeting::Cancel(key)),
                    _ => return None,
                }
            }
        };
        timeout(LOGIN_TIMEOUT, negotiate).await.ok()?
    }

    async fn accept_tls(&mut self) -> Option<()> {
        let mut config = ServerConfig::clone(self.tls.as_ref()?.acceptor().config());
        // Since version 17, libpq offers this protocol alone.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        let plain = std::mem::replace(&mut self.socket, Box::new(tokio::io::empty()));
        self.socket = Box::new(TlsAcceptor::from(Arc::new(config)).accept(plain).await.ok()?);
        Some(())
    }

    /// Passes some bytes from the client to the state machine, and returns their number. Fails at the end of the
    /// stream. Cancel-safe.
    pub(super) async fn read(&mut self) -> io::Result<usize> {
        poll_fn(|context| {
            // The buffer is on the stack, so an idle connection has none.
            let mut storage = [MaybeUninit::uninit(); READ_BYTES];
            let mut buffer = ReadBuf::uninit(&mut storage);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.protocol.receive(buffer.filled());
            Poll::Ready(Ok(buffer.filled().len()))
        })
        .await
    }

    /// Writes `unsent`. Cancel-safe.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all_buf(&mut self.unsent).await?;
        // Even an empty slice keeps its buffer and that buffer's reservation alive.
        self.unsent = Bytes::new();
        self.socket.flush().await
    }

    /// Sends `error` as fatal, if there is one, and closes the socket.
    pub(super) async fn close(&mut self, error: Option<QueryError>) {
        let close = async {
            if let Some(error) = error {
                self.flush().await?;
                self.protocol.terminate(error);
                while let Request::Write(bytes) = self.protocol.poll() {
                    self.unsent = bytes;
                    self.flush().await?;
                }
            }
            self.socket.shutdown().await?;
            // Closing a socket with unread data sends a TCP reset, and the client could lose the error.
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await
        };
        let _best_effort = timeout(CLOSE_TIMEOUT, close).await;
    }
}
