//! `Server`: accepts connections, and has their requests answered.

use std::convert::Infallible;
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

use crate::http2;
use crate::idle::{IDLE_MAX, Idle};
use crate::places::{Places, Seat};
use crate::socket::Socket;
use crate::stall::{Impatient, Patience};
use crate::times::Times;
use crate::wakes::at_own_wakes;

/// Marks a request that another server passes on. That one cannot repeat it, so it closes its idle connections by itself,
/// and a server that ends gives it a second for that. Closing first could lose a request that is on its way.
pub const FORWARDED: HeaderName = HeaderName::from_static("loghold-forwarded");

/// The most connections at the same time, unless the caller wants fewer.
const CONNECTIONS_MAX: usize = 4096;
/// When all places are taken, a request that has moved no byte for this long loses its own.
const SILENCE_MIN: Duration = Duration::from_secs(1);
/// The longest head of a request, and the most that a connection reads at a time.
const HEAD_BYTES_MAX: usize = 32 << 10;
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// How long the TLS handshake may take.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// How long responses may continue after the server was told to end.
const DRAIN_MAX: Duration = Duration::from_secs(8);
/// How long after that a request may come that its client would not repeat: a connection's first, or a [`FORWARDED`] one.
const LAST_REQUEST_MAX: Duration = Duration::from_secs(1);
/// How long a client may go on sending after the last response.
const LINGER_MAX: Duration = Duration::from_secs(10);
/// The pause before the next connection is accepted, if the process had no room for one.
const PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections, such as a listening socket does.
pub trait Listener: Send {
    /// A connection.
    type Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    /// Waits for the next connection, and returns it with the address of its client.
    ///
    /// # Errors
    /// Fails if the client has gone away, or if the process has no room for another connection.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Socket, Option<IpAddr>)>> + Send;
}

impl Listener for TcpListener {
    type Socket = Socket;

    async fn accept(&self) -> io::Result<(Socket, Option<IpAddr>)> {
        let (socket, peer) = TcpListener::accept(self).await?;
        // Responses are small, and a client may wait for one before it sends its next request.
        let _slower = socket.set_nodelay(true);
        Ok((Socket::new(socket), Some(peer.ip().to_canonical())))
    }
}

/// Accepts connections of root, and of the user that runs the program. Closes all others.
impl Listener for UnixListener {
    type Socket = UnixStream;

    async fn accept(&self) -> io::Result<(UnixStream, Option<IpAddr>)> {
        let own = UnixStream::pair()?.0.peer_cred()?.uid();
        loop {
            let (socket, _) = UnixListener::accept(self).await?;
            if [own, 0].contains(&socket.peer_cred()?.uid()) {
                return Ok((socket, None));
            }
        }
    }
}

/// The certificate and the key of a server. Cloning is cheap, and all clones change together.
#[derive(Clone, Debug)]
pub struct Tls(Arc<ArcSwap<ServerConfig>>);

impl Tls {
    /// Uses this configuration.
    pub fn new(config: ServerConfig) -> Tls {
        Tls(Arc::new(ArcSwap::from_pointee(config)))
    }

    /// Returns what begins TLS on a new connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.0.load_full())
    }

    /// Uses another configuration for new connections.
    pub fn replace(&self, other: &Tls) {
        self.0.store(other.0.load_full());
    }
}

/// How connections are served. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Server {
    tls: Option<Tls>,
    times: Times,
    patience: Patience,
    connections_max: Option<usize>,
    has_http2: bool,
}

/// How the requests of HTTP/1.1 on a connection have ended.
enum Ended {
    /// The last response was sent whole, and the server goes on.
    Answered,
    /// The client speaks HTTP/2, and these are its first bytes.
    Http2(Bytes),
    Closed,
}

impl Server {
    /// Uses TLS for all connections if there is a certificate.
    pub fn new(tls: Option<Tls>) -> Server {
        Server { tls, ..Server::default() }
    }

    /// Closes a connection whose client takes no byte of a response for too long.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Server {
        Server { patience, ..self }
    }

    /// Has at most so many connections.
    #[must_use]
    pub fn with_connections_max(self, count: usize) -> Server {
        Server { connections_max: Some(count), ..self }
    }

    /// Also serves clients that begin with HTTP/2. They may have as many requests open as there may be connections.
    #[must_use]
    pub fn with_http2(self) -> Server {
        Server { has_http2: true, ..self }
    }

    /// Whether the process reads the bytes of responses, to encrypt them. A [`host::Sendable`] is not for that.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns the measured times until responses begin.
    pub fn times(&self) -> Times {
        self.times.clone()
    }

    /// Answers requests until `stop` completes. Responses that have begun then get a few seconds to finish.
    pub async fn serve<L, A, F, B>(&self, listener: L, answer: A, stop: impl Future<Output = ()>)
    where
        L: Listener,
        A: Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        self.serve_peers(listener, move |request, _| answer(request), stop).await;
    }

    /// Like [`Server::serve`], and tells `answer` the address of each client.
    pub async fn serve_peers<L, A, F, B>(&self, listener: L, answer: A, stop: impl Future<Output = ()>)
    where
        L: Listener,
        A: Fn(Request<Incoming>, Option<IpAddr>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let mut ending = watch::Sender::new(false);
        let mut places = Places::new(self.connections_max.unwrap_or(CONNECTIONS_MAX));
        let of_http2 = self.has_http2.then(|| Arc::new(Semaphore::new(places.count_max())));
        let mut stop = pin!(stop);
        loop {
            let next = async {
                let accepted = listener.accept().await;
                while !places.make_room(SILENCE_MIN) {
                    // All of them are busy, so each ends after its present request.
                    std::mem::replace(&mut ending, watch::Sender::new(false)).send_replace(true);
                    tokio::time::sleep(PAUSE / 10).await;
                }
                accepted
            };
            let accepted = tokio::select! {
                () = &mut stop => break,
                next = next => next,
            };
            let Ok((socket, peer)) = accepted else {
                // The client went away, or no file handle is left.
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let (Server { tls, times, patience, .. }, answer, seat) =
                (self.clone(), answer.clone(), Seat::default());
            seat.note_idle(true);
            let (socket, ending) = (Impatient::new(socket, seat.clone(), patience), ending.subscribe());
            let answer = (move |request| answer(request, peer), of_http2.clone());
            places.spawn(seat.clone(), async move {
                if let Some(tls) = tls {
                    // A client without TLS, or with too slow a handshake, is disconnected.
                    if let Ok(Ok(socket)) =
                        tokio::time::timeout(HANDSHAKE_MAX, tls.acceptor().accept(socket)).await
                    {
                        talk(socket, answer, (times, seat), ending).await;
                    }
                } else {
                    talk(socket, answer, (times, seat), ending).await;
                }
            });
        }
        drop(listener);
        ending.send_replace(true);
        // Clients that read more slowly are disconnected, and can ask again.
        let _cut_off = tokio::time::timeout(DRAIN_MAX, places.until_empty()).await;
    }
}

/// Serves one connection to its end.
async fn talk<A, F, B>(
    mut socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    (answer, of_http2): (A, Option<Arc<Semaphore>>),
    (times, seat): (Times, Seat),
    mut ending: watch::Receiver<bool>,
) where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    match (answer_all(&mut socket, &answer, (&times, &seat), &mut ending).await, of_http2) {
        (Ended::Http2(begun), Some(places)) => {
            Box::pin(http2::talk((socket, begun), (answer, places), (times, seat), ending)).await;
        }
        (Ended::Answered, _) => {
            // A socket that is closed with unread bytes resets the connection. A client that is still sending a refused
            // request would then see a broken pipe, and not the refusal.
            let rest = async { copy(&mut socket, &mut sink()).await };
            tokio::select! {
                _ = ending.wait_for(|is_ending| *is_ending) => {}
                _ = tokio::time::timeout(LINGER_MAX, rest) => {}
            }
        }
        (Ended::Http2(_) | Ended::Closed, _) => {}
    }
}

/// Answers the requests of a connection.
async fn answer_all<A, F, B>(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send,
    answer: &A,
    (times, seat): (&Times, &Seat),
    ending: &mut watch::Receiver<bool>,
) -> Ended
where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (may_close, is_ending) = (Notify::new(), &ending.clone());
    let service = service_fn(|request: Request<Incoming>| {
        if !request.headers().contains_key(FORWARDED) {
            may_close.notify_one();
        }
        seat.note_idle(false);
        let began = Instant::now();
        answer(request).map(move |mut answer| {
            times.note(began.elapsed());
            if *is_ending.borrow() {
                answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(answer)
        })
    });
    let idle = Idle::new(seat.clone());
    let mut connection = http1::Builder::new()
        .timer(idle.clone())
        .header_read_timeout(IDLE_MAX)
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .serve_connection(TokioIo::new(socket), service);
    let may_end = pin!(async {
        tokio::select! {
            _ = ending.wait_for(|is_ending| *is_ending) => {}
            never = idle.keep_waking() => match never {},
        }
        let _silent = tokio::time::timeout(LAST_REQUEST_MAX, may_close.notified()).await;
    });
    // The timer is moved first, so the connection sees a deadline that the timer has passed.
    if let Either::Right((ended, _)) = select(at_own_wakes(may_end), &mut connection).await {
        return match ended {
            Err(error) if error.is_parse_version_h2() => Ended::Http2(connection.into_parts().read_buf),
            Err(error) if !error.is_parse() => Ended::Closed,
            _ => Ended::Answered,
        };
    }
    Pin::new(&mut connection).graceful_shutdown();
    // A client that went away needs no answer.
    tokio::select! {
        biased;
        never = idle.keep_waking() => match never {},
        _gone = connection => Ended::Closed,
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::stall::HEAD_MAX;

    async fn watched_talk<F: Future<Output = Response<String>> + Send + 'static>(
        socket: tokio::io::DuplexStream,
        answer: impl Fn(Request<Incoming>) -> F + Send + Sync + 'static,
        ending: watch::Receiver<bool>,
    ) {
        let seat = Seat::default();
        talk(
            Impatient::new(socket, seat.clone(), Patience::default()),
            (answer, None),
            (Times::default(), seat),
            ending,
        )
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_when_it_has_been_idle_for_long_since_its_last_request() {
        let (mut client, socket) = tokio::io::duplex(4096);
        let (_sender, ending) = watch::channel(false);
        let answer = |_| async { Response::new("well".to_owned()) };
        let talking = tokio::spawn(watched_talk(socket, answer, ending));
        for _ in 0..3 {
            tokio::task::yield_now().await;
            tokio::time::advance(IDLE_MAX * 2 / 3).await;
            client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
            assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
        }
        let began = Instant::now();
        tokio::time::timeout(2 * IDLE_MAX, talking).await.unwrap().unwrap();
        assert_eq!(began.elapsed().as_secs(), IDLE_MAX.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_answer_has_all_the_time_and_the_head_of_a_request_ten_seconds() {
        for is_ending in [false, true] {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (_sender, ending) = watch::channel(is_ending);
            let answer = |_| tokio::time::sleep(IDLE_MAX * 5 / 2).map(|()| Response::new("well".to_owned()));
            let talking = tokio::spawn(watched_talk(socket, answer, ending));
            if !is_ending {
                client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
                assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
            }
            let began = Instant::now();
            client.write_all(b"GET / HT").await.unwrap();
            tokio::time::timeout(2 * IDLE_MAX, talking).await.unwrap().unwrap();
            assert_eq!(began.elapsed().as_secs(), HEAD_MAX.as_secs(), "{is_ending}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_was_accepted_before_the_end_gets_its_first_answer() {
        let (mut client, socket) = tokio::io::duplex(4096);
        let (_sender, ending) = watch::channel(true);
        let answer = |_| async { Response::new("well".to_owned()) };
        let talking = tokio::spawn(watched_talk(socket, answer, ending));
        tokio::task::yield_now().await;
        client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
        let mut got = String::new();
        client.read_to_string(&mut got).await.unwrap();
        assert!(got.ends_with("well"), "{got}");
        talking.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn at_the_end_only_a_forwarder_gets_time_for_one_more_request() {
        let passed_on = format!("{FORWARDED}: 1\r\n");
        for (mark, asks_again, waited) in [
            ("", false, Duration::ZERO),
            (&passed_on, false, LAST_REQUEST_MAX),
            (&passed_on, true, LAST_REQUEST_MAX / 2),
        ] {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (sender, ending) = watch::channel(false);
            let answer = |_| async { Response::new("well".to_owned()) };
            let talking = tokio::spawn(watched_talk(socket, answer, ending));
            let request = format!("GET / HTTP/1.1\r\nHost: localhost\r\n{mark}\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
            assert!(client.read(&mut [0; 4096]).await.unwrap() > 0);
            sender.send_replace(true);
            let (mut got, began) = (String::new(), Instant::now());
            if asks_again {
                tokio::time::sleep(waited).await;
                client.write_all(request.as_bytes()).await.unwrap();
            }
            client.read_to_string(&mut got).await.unwrap();
            assert_eq!(got.contains("connection: close") && got.ends_with("well"), asks_again, "{got}");
            assert_eq!(began.elapsed(), waited);
            talking.await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_sends_all_of_a_refused_request_gets_the_refusal() {
        for (head, status) in
            [("PUT / HTTP/1.1\r\nContent-Length: 1000000\r\n\r\n", " 200 "), ("no http\r\n", " 400 ")]
        {
            let (mut client, socket) = tokio::io::duplex(4096);
            let (_sender, ending) = watch::channel(false);
            let answer = |_| async { Response::new("not wanted".to_owned()) };
            let talking = tokio::spawn(watched_talk(socket, answer, ending));
            client.write_all(head.as_bytes()).await.unwrap();
            client.write_all(&vec![b'a'; 1_000_000]).await.unwrap();
            let (mut got, began) = (String::new(), Instant::now());
            client.read_to_string(&mut got).await.unwrap();
            assert!(got.contains(status) && began.elapsed().is_zero(), "{got}");
            talking.await.unwrap();
            assert_eq!(began.elapsed().as_secs(), LINGER_MAX.as_secs());
        }
    }
}
