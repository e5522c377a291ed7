//! `Server`: the accept loop, HTTP/1.1 connections, and graceful shutdown.

use std::error::Error;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{CONNECTION, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, copy, sink};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::connection_limit::{ConnectionLimit, Slot};
use crate::http2;
use crate::idle::{IDLE_TIMEOUT, IdleTimer};
use crate::latency::LatencyHistogram;
use crate::socket::Socket;
use crate::timeouts::{TimeoutSocket, Timeouts};
use crate::wake_filter::filter_wakes;

/// Header that marks a request proxied by another server. The proxy cannot retry, so it closes its idle connections
/// itself, and a server that shuts down gives it one second to do so. Closing first could lose a request in flight.
pub const FORWARDED: HeaderName = HeaderName::from_static("loghold-forwarded");

/// Default connection limit.
const CONNECTIONS_MAX: usize = 4096;
/// At the connection limit, a request that has transferred nothing for this long may be evicted.
const BUSY_EVICTION_GRACE: Duration = Duration::from_secs(1);
/// Size limit of the request line and headers.
const HEADER_BYTES_MAX: usize = 32 << 10;
/// Size limit of a connection's read buffer.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// TLS handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long in-flight responses may continue after shutdown begins.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a closing connection waits for a request that its client would not retry: the connection's first request,
/// or a [`FORWARDED`] one.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Lingering close: how long input is still read and discarded after the last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a failed `accept`, such as when file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A source of incoming connections, such as a listening socket.
pub trait Listener: Send {
    /// An accepted connection.
    type Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Waits for the next connection, and returns it with the client's address.
    ///
    /// # Errors
    /// Fails if the client has disconnected, or if the process is out of file descriptors or memory.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Socket, Option<IpAddr>)>> + Send;
}

impl Listener for TcpListener {
    type Socket = Socket;

    async fn accept(&self) -> io::Result<(Socket, Option<IpAddr>)> {
        let (socket, peer) = TcpListener::accept(self).await?;
        // Disable Nagle's algorithm: responses are small, and a client may wait for one before it sends its next
        // request.
        let _best_effort = socket.set_nodelay(true);
        Ok((Socket::new(socket), Some(peer.ip().to_canonical())))
    }
}

/// Authorization by peer credentials: accepts connections from root and from the process's own user, and closes all
/// others.
impl Listener for UnixListener {
    type Socket = UnixStream;

    async fn accept(&self) -> io::Result<(UnixStream, Option<IpAddr>)> {
        let own_uid = UnixStream::pair()?.0.peer_cred()?.uid();
        loop {
            let (socket, _) = UnixListener::accept(self).await?;
            if [own_uid, 0].contains(&socket.peer_cred()?.uid()) {
                return Ok((socket, None));
            }
        }
    }
}

/// A server's TLS configuration, which can be replaced at run time. Cloning is cheap, and all clones see a replacement.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ArcSwap<ServerConfig>>);

impl Tls {
    /// Wraps a rustls configuration.
    pub fn new(config: ServerConfig) -> Tls {
        Tls(Arc::new(ArcSwap::from_pointee(config)))
    }

    /// Returns an acceptor with the current configuration.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.0.load_full())
    }

    /// Switches new connections to the configuration of `other`.
    pub fn replace(&self, other: &Tls) {
        self.0.store(other.0.load_full());
    }
}

/// An HTTP server's settings and latency histogram. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Server {
    tls: Option<Tls>,
    latencies: LatencyHistogram,
    timeouts: Timeouts,
    connections_max: Option<usize>,
    has_http2: bool,
}

/// How the HTTP/1.1 phase of a connection ended.
enum Http1Outcome {
    /// The last response was sent completely, and the server is not shutting down.
    Responded,
    /// The client speaks HTTP/2. Holds the bytes already read.
    Http2(Bytes),
    Closed,
}

impl Server {
    /// Creates a server. With `tls`, all connections must use TLS.
    pub fn new(tls: Option<Tls>) -> Server {
        Server { tls, ..Server::default() }
    }

    /// Sets the timeouts for clients that stop reading a response.
    #[must_use]
    pub fn with_timeouts(self, timeouts: Timeouts) -> Server {
        Server { timeouts, ..self }
    }

    /// Sets the connection limit.
    #[must_use]
    pub fn with_connections_max(self, count: usize) -> Server {
        Server { connections_max: Some(count), ..self }
    }

    /// Also accepts HTTP/2. The connection limit then also caps the number of concurrent HTTP/2 requests.
    #[must_use]
    pub fn with_http2(self) -> Server {
        Server { has_http2: true, ..self }
    }

    /// Returns whether TLS is on. Encryption reads the response bytes in user space, so a [`host::Sendable`] must not
    /// be used then.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the histogram of the time from a request to its response headers.
    pub fn latencies(&self) -> LatencyHistogram {
        self.latencies.clone()
    }

    /// Serves requests until `stop` completes, and then drains in-flight responses for a few seconds.
    pub async fn serve<L, A, F, B>(&self, listener: L, handler: A, stop: impl Future<Output = ()>)
    where
        L: Listener,
        A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        self.serve_with_peer_address(listener, move |request, _| handler(request), stop).await;
    }

    /// Like [`Server::serve`], but also passes the client's address to `handler`.
    pub async fn serve_with_peer_address<L, A, F, B>(
        &self,
        listener: L,
        handler: A,
        stop: impl Future<Output = ()>,
    ) where
        L: Listener,
        A: Fn(Request<Incoming>, Option<IpAddr>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let mut shutdown = watch::Sender::new(false);
        let mut connections = ConnectionLimit::new(self.connections_max.unwrap_or(CONNECTIONS_MAX));
        let http2_limit = self.has_http2.then(|| Arc::new(Semaphore::new(connections.count_max())));
        let mut stop = pin!(stop);

        loop {
            let next = async {
                let accepted = listener.accept().await;
                while !connections.try_free_slot(BUSY_EVICTION_GRACE) {
                    // The connection limit is reached and no connection can be evicted, so tell all of them to close
                    // after their current request.
                    std::mem::replace(&mut shutdown, watch::Sender::new(false)).send_replace(true);
                    tokio::time::sleep(ACCEPT_BACKOFF / 10).await;
                }
                accepted
            };
            let accepted = tokio::select! {
                () = &mut stop => break,
                next = next => next,
            };
            let Ok((socket, peer)) = accepted else {
                // `accept` failed, because the client disconnected or file descriptors have run out.
                tokio::time::sleep(ACCEPT_BACKOFF).await;
                continue;
            };

            let Server { tls, latencies, timeouts, .. } = self.clone();
            let handler = handler.clone();
            let slot = Slot::default();
            slot.set_idle(true);
            let socket = TimeoutSocket::new(socket, slot.clone(), timeouts);
            let shutdown = shutdown.subscribe();
            let handler = move |request| handler(request, peer);
            let http2_limit = http2_limit.clone();
            connections.spawn(slot.clone(), async move {
                if let Some(tls) = tls {
                    // A client whose TLS handshake fails or times out is disconnected.
                    if let Ok(Ok(socket)) =
                        tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.acceptor().accept(socket)).await
                    {
                        serve_connection(socket, handler, http2_limit, latencies, slot, shutdown).await;
                    }
                } else {
                    serve_connection(socket, handler, http2_limit, latencies, slot, shutdown).await;
                }
            });
        }

        drop(listener);
        shutdown.send_replace(true);
        // Clients that have not read their response by the drain timeout are disconnected, and can retry.
        let _timed_out = tokio::time::timeout(DRAIN_TIMEOUT, connections.join_all()).await;
    }
}

/// Serves one connection until it closes. `http2_limit` caps concurrent HTTP/2 requests, and is `None` if HTTP/2 is
/// off.
async fn serve_connection<A, F, B>(
    mut socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    handler: A,
    http2_limit: Option<Arc<Semaphore>>,
    latencies: LatencyHistogram,
    slot: Slot,
    mut shutdown: watch::Receiver<bool>,
) where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let outcome = serve_http1(&mut socket, &handler, &latencies, &slot, &mut shutdown).await;
    match (outcome, http2_limit) {
        (Http1Outcome::Http2(prefix), Some(limit)) => {
            Box::pin(http2::serve_connection(socket, prefix, handler, limit, latencies, slot, shutdown))
                .await;
        }
        (Http1Outcome::Responded, _) => {
            // Lingering close: closing a socket with unread input sends a TCP reset. A client that is still sending a
            // rejected request would then see a broken pipe instead of the error response.
            let drain = async { copy(&mut socket, &mut sink()).await };
            tokio::select! {
                _ = shutdown.wait_for(|is_shutting_down| *is_shutting_down) => {}
                _ = tokio::time::timeout(LINGER_TIMEOUT, drain) => {}
            }
        }
        (Http1Outcome::Http2(_) | Http1Outcome::Closed, _) => {}
    }
}

/// Serves the HTTP/1.1 requests of a connection.
async fn serve_http1<A, F, B>(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send,
    handler: &A,
    latencies: &LatencyHistogram,
    slot: &Slot,
    shutdown: &mut watch::Receiver<bool>,
) -> Http1Outcome
where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let may_close = Notify::new();
    let is_shutting_down = &shutdown.clone();
    let service = service_fn(|request: Request<Incoming>| {
        if !request.headers().contains_key(FORWARDED) {
            may_close.notify_one();
        }
        slot.set_idle(false);
        let started = Instant::now();
        handler(request).map(move |mut response| {
            latencies.record(started.elapsed());
            if *is_shutting_down.borrow() {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, !>(response)
        })
    });

    let idle = IdleTimer::new(slot.clone());
    let mut connection = http1::Builder::new()
        .timer(idle.clone())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_header_size(HEADER_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(socket), service);
    let may_end = pin!(async {
        tokio::select! {
            _ = shutdown.wait_for(|is_shutting_down| *is_shutting_down) => {}
            never = idle.drive() => match never {},
        }
        let _timed_out = tokio::time::timeout(LAST_REQUEST_TIMEOUT, may_close.notified()).await;
    });

    // Poll the idle timer first, so that hyper sees an expired deadline in the same wake-up.
    if let Either::Right((ended, _)) = select(filter_wakes(may_end), &mut connection).await {
        return match ended {
            Err(error) if error.is_parse_version_h2() => {
                Http1Outcome::Http2(connection.into_parts().read_buf)
            }
            Err(error) if !error.is_parse() => Http1Outcome::Closed,
            _ => Http1Outcome::Responded,
        };
    }

    Pin::new(&mut connection).graceful_shutdown();
    // Errors are ignored: a client that has disconnected needs no response.
    tokio::select! {
        biased;
        never = idle.drive() => match never {},
        _gone = connection => Http1Outcome::Closed,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::timeouts::HEADER_TIMEOUT;

    async fn serve_with_timeouts<F: Future<Output = Response<String>> + Send + 'static>(
        socket: tokio::io::DuplexStream,
        handler: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
        shutdown: watch::Receiver<bool>,
    ) {
        let slot = Slot::default();
        let socket = TimeoutSocket::new(socket, slot.clone(), Timeouts::default());
        serve_connection(socket, handler, None, LatencyHistogram::default(), slot, shutdown).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_when_it_has_been_idle_for_long_since_its_last_request() {
        let (mut client, socket) = tokio::io::duplex(4096);
        let (_sender, shutdown) = watch::channel(false);
        let handler = |_| async { Response::new("well".to_owned()) };
        let serving = tokio::spawn(serve_with_timeouts(socket, handler, shutdown));
        for _ in 0..3 {
            tokio::task::yield_now().await;
            tokio::time::advance(IDLE_TIMEOUT * 2 / 3).await;
            client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
            assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
        }
        let started = Instant::now();
        tokio::time::timeout(2 * IDLE_TIMEOUT, serving).await.unwrap().unwrap();
        assert_eq!(started.elapsed().as_secs(), IDLE_TIMEOUT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_response_has_no_timeout_and_request_headers_have_ten_seconds() {
        for is_shutting_down in [false, true] {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (_sender, shutdown) = watch::channel(is_shutting_down);
            let handler =
                |_| tokio::time::sleep(IDLE_TIMEOUT * 5 / 2).map(|()| Response::new("well".to_owned()));
            let serving = tokio::spawn(serve_with_timeouts(socket, handler, shutdown));
            if !is_shutting_down {
                client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
                assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
            }
            let started = Instant::now();
            client.write_all(b"GET / HT").await.unwrap();
            tokio::time::timeout(2 * IDLE_TIMEOUT, serving).await.unwrap().unwrap();
            assert_eq!(started.elapsed().as_secs(), HEADER_TIMEOUT.as_secs(), "{is_shutting_down}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_accepted_before_shutdown_gets_its_first_response() {
        let (mut client, socket) = tokio::io::duplex(4096);
        let (_sender, shutdown) = watch::channel(true);
        let handler = |_| async { Response::new("well".to_owned()) };
        let serving = tokio::spawn(serve_with_timeouts(socket, handler, shutdown));
        tokio::task::yield_now().await;
        client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        assert!(received.ends_with("well"), "{received}");
        serving.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn at_the_end_only_a_forwarder_gets_time_for_one_more_request() {
        let forwarded = format!("{FORWARDED}: 1\r\n");
        for (mark, sends_again, waited) in [
            ("", false, Duration::ZERO),
            (&forwarded, false, LAST_REQUEST_TIMEOUT),
            (&forwarded, true, LAST_REQUEST_TIMEOUT / 2),
        ] {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (sender, shutdown) = watch::channel(false);
            let handler = |_| async { Response::new("well".to_owned()) };
            let serving = tokio::spawn(serve_with_timeouts(socket, handler, shutdown));
            let request = format!("GET / HTTP/1.1\r\nHost: localhost\r\n{mark}\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
            assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
            sender.send_replace(true);
            let mut received = String::new();
            let started = Instant::now();
            if sends_again {
                tokio::time::sleep(waited).await;
                client.write_all(request.as_bytes()).await.unwrap();
            }
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(
                received.contains("connection: close") && received.ends_with("well"),
                sends_again,
                "{received}"
            );
            assert_eq!(started.elapsed(), waited);
            serving.await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_sends_all_of_a_rejected_request_gets_the_rejection() {
        for (head, status) in
            [("PUT / HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n", " 200 "), ("no http\r\n", " 400 ")]
        {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (_sender, shutdown) = watch::channel(false);
            let handler = |_| async { Response::new("not wanted".to_owned()) };
            let serving = tokio::spawn(serve_with_timeouts(socket, handler, shutdown));
            client.write_all(head.as_bytes()).await.unwrap();
            client.write_all(&vec![b'a'; 1_000_000]).await.unwrap();
            let mut received = String::new();
            let started = Instant::now();
            client.read_to_string(&mut received).await.unwrap();
            assert!(received.contains(status) && started.elapsed().is_zero(), "{received}");
            serving.await.unwrap();
            assert_eq!(started.elapsed().as_secs(), LINGER_TIMEOUT.as_secs());
        }
    }
}
