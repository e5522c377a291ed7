//! `Upstream`: the proxy's client for one port of another server, with a connection pool and certificate pinning.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use cli::process::stop_signal::wait_closed;
use host::locked;
use http_server::FORWARDED;
use http_server::rustls::pki_types::ServerName;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, EXPECT, HOST, HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use streams::Endpoints;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

/// The response header in which a namespace's owner returns the id of its ownership claim, so that a probing server can
/// verify whom it has reached.
pub(crate) const OWNER_HEADER: HeaderName = HeaderName::from_static("loghold-owner");

/// The request header with another server's message to an owner.
pub(super) const MESSAGE_HEADER: HeaderName = HeaderName::from_static("loghold-peer");

/// The timeout for connecting to a peer. It also applies to the TLS handshake and to a new connection's first probe.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The size and idle timeout of the connection pool. The timeout is short, because a stopping server waits for proxy
/// connections to close; see [`FORWARDED`].
const IDLE_CONNECTIONS_MAX: usize = 64;
const IDLE_TIMEOUT: Duration = Duration::from_millis(200);

/// The pool of idle connections, each with the time at which it became idle.
type ConnectionPool = Arc<Mutex<Vec<(SendRequest<Body>, Instant)>>>;

/// One port of another server, as a proxy target. Dropping it or calling `disconnect` closes all its connections.
#[derive(Debug)]
pub(crate) struct Upstream {
    pub(crate) address: String,
    tls: Option<PinnedCertificates>,
    pool: ConnectionPool,
    /// Dropping this sender closes all connections to the peer.
    disconnect_sender: Mutex<Option<watch::Sender<()>>>,
    running: watch::Receiver<()>,
}

/// The certificates that a peer may present.
#[derive(Debug)]
struct PinnedCertificates {
    /// The certificate that the peer has published last, in its ownership claim or after a renewal.
    claimed: Mutex<Vec<u8>>,
    /// This server's own certificate file. Its certificate is accepted too, because the peer presents the same one
    /// after both servers have renewed theirs.
    local_file: Option<PathBuf>,
}

/// A proxy connection that is ready for a request.
#[derive(Debug)]
pub(crate) struct ProxyConnection {
    sender: SendRequest<Body>,
    pool: ConnectionPool,
}

impl Upstream {
    pub(crate) fn new(address: &str, endpoints: &Endpoints, local_certificate: Option<PathBuf>) -> Upstream {
        let tls = endpoints.certificate.as_ref().map(|digits| PinnedCertificates {
            claimed: Mutex::new(hex::decode(digits).unwrap_or_default()),
            local_file: local_certificate,
        });
        let (sender, running) = watch::channel(());
        Upstream {
            address: address.to_owned(),
            tls,
            pool: Arc::default(),
            disconnect_sender: Mutex::new(Some(sender)),
            running,
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Pins the peer's renewed certificate, given in hexadecimal, in place of the previous one.
    pub(crate) fn accept_certificate(&self, digits: &str) {
        if let (Some(tls), Ok(certificate)) = (&self.tls, hex::decode(digits)) {
            *locked(&tls.claimed) = certificate;
        }
    }

    pub(crate) fn disconnect(&self) {
        locked(&self.disconnect_sender).take();
    }

    /// Returns a future that completes when this peer is disconnected or dropped.
    pub(crate) fn until_disconnected(&self) -> impl Future<Output = ()> + use<> {
        wait_closed(self.running.clone())
    }

    /// Opens a plain TCP connection. The TCP proxy uses it to pass a client's bytes through, including the client's
    /// TLS.
    pub(crate) async fn dial(&self) -> io::Result<TcpStream> {
        let socket = timeout(CONNECT_TIMEOUT, TcpStream::connect(&self.address)).await??;
        socket.set_nodelay(true)?;
        Ok(socket)
    }

    /// Returns a pooled or new HTTP connection. On failure nothing was sent, so the caller may retry with another peer.
    pub(crate) async fn connection(&self) -> io::Result<ProxyConnection> {
        match self.pooled_connection() {
            Some(connection) => Ok(connection),
            None => self.new_connection().await,
        }
    }

    /// Returns a connection to the HTTP API port on which the peer has already responded. Such a connection serves one
    /// more request even during shutdown, whereas a new one may wait in the kernel's backlog and never be accepted.
    pub(crate) async fn accepted_connection(&self) -> io::Result<ProxyConnection> {
        if let Some(connection) = self.pooled_connection() {
            return Ok(connection);
        }
        let mut connection = self.new_connection().await?;
        let is_open = async {
            let headers = connection.probe(None).await?;
            io::Result::Ok(!closes_connection(&headers) && connection.sender.ready().await.is_ok())
        };
        if timeout(CONNECT_TIMEOUT, is_open).await?? {
            Ok(connection)
        } else {
            Err(io::Error::other("it is stopping"))
        }
    }

    fn pooled_connection(&self) -> Option<ProxyConnection> {
        std::iter::from_fn(|| locked(&self.pool).pop())
            .find(|(sender, since)| sender.is_ready() && since.elapsed() < IDLE_TIMEOUT)
            .map(|(sender, _)| ProxyConnection { sender, pool: Arc::clone(&self.pool) })
    }

    async fn new_connection(&self) -> io::Result<ProxyConnection> {
        let sender = match &self.tls {
            None => self.start_http(self.dial().await?).await?,
            Some(PinnedCertificates { claimed, local_file }) => {
                let local = local_file
                    .as_ref()
                    .and_then(|file| connections::read_certificates(file).ok()?.into_iter().next());
                let claimed = locked(claimed).clone();
                let config =
                    connections::pinned_client_config(local.into_iter().chain([claimed.into()]).collect());
                let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
                let socket = self.dial().await?;
                let name = ServerName::from(socket.peer_addr()?.ip());
                self.start_http(timeout(CONNECT_TIMEOUT, connector.connect(name, socket)).await??).await?
            }
        };
        Ok(ProxyConnection { sender, pool: Arc::clone(&self.pool) })
    }

    async fn start_http(
        &self,
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<SendRequest<Body>> {
        let (sender, connection) = handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
        let disconnected = self.until_disconnected();
        tokio::spawn(async move {
            tokio::select! {
                _ended = connection => {}
                () = disconnected => {}
            }
        });
        Ok(sender)
    }

    /// Sends a liveness probe, optionally with a message for an owner, and returns the response headers.
    pub(crate) async fn probe(&self, message: Option<HeaderValue>) -> io::Result<HeaderMap> {
        let mut connection = self.connection().await?;
        let headers = connection.probe(message).await?;
        connection.return_to_pool(&headers);
        Ok(headers)
    }

    /// Probes the peer, and fails unless it is the owner with this claim id. Returns the response headers.
    pub(crate) async fn probe_owner(&self, id: &str, message: Option<HeaderValue>) -> io::Result<HeaderMap> {
        let headers = self.probe(message).await?;
        if headers.get(OWNER_HEADER).is_some_and(|value| value == id) {
            Ok(headers)
        } else {
            Err(io::Error::other("a different program is listening at that address"))
        }
    }
}

impl ProxyConnection {
    /// Proxies a request. After an error it is unknown whether the peer received the request.
    pub(crate) async fn send(mut self, request: Request<Body>) -> io::Result<Response<Incoming>> {
        let response = self.send_request(request).await?;
        self.return_to_pool(response.headers());
        Ok(response)
    }

    async fn send_request(&mut self, mut request: Request<Body>) -> io::Result<Response<Incoming>> {
        request.headers_mut().remove(EXPECT);
        request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));
        self.sender.send_request(request).await.map_err(io::Error::other)
    }

    /// Sends a liveness probe, and returns the response headers.
    async fn probe(&mut self, message: Option<HeaderValue>) -> io::Result<HeaderMap> {
        let mut probe =
            Request::get("/livez").header(HOST, "localhost").body(Body::empty()).map_err(io::Error::other)?;
        probe.headers_mut().extend(message.map(|message| (MESSAGE_HEADER, message)));
        let (head, body) = self.send_request(probe).await?.into_parts();
        // The connection can be reused only after the body has been read.
        drop(axum::body::to_bytes(Body::new(body), 1 << 10).await);
        Ok(head.headers)
    }

    /// Returns the connection to the pool once the response has been read, unless its headers close the connection.
    fn return_to_pool(self, headers: &HeaderMap) {
        let ProxyConnection { mut sender, pool } = self;
        let is_last = closes_connection(headers);
        tokio::spawn(async move {
            if sender.ready().await.is_err() || is_last || locked(&pool).len() >= IDLE_CONNECTIONS_MAX {
                return;
            }
            locked(&pool).push((sender, Instant::now()));
            sleep(IDLE_TIMEOUT).await;
            locked(&pool).retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        });
    }
}

fn closes_connection(headers: &HeaderMap) -> bool {
    headers.get(CONNECTION).is_some_and(|value| value == "close")
}
