//! `Peer`: one port of another daemon, to which this one passes requests on.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use host::locked;
use http_server::FORWARDED;
use http_server::rustls::pki_types::ServerName;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{CONNECTION, EXPECT, HOST, HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use streams::Door;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsConnector;

use crate::process::stop_signal::end_of;

/// An owner answers the probe of another daemon with the id of its claim.
pub(super) const OWNER: HeaderName = HeaderName::from_static("loghold-owner");

const CONNECT_MAX: Duration = Duration::from_secs(2);

/// How many connections wait for the next request, and how long. A daemon that stops waits for them, see [`FORWARDED`].
const IDLE_COUNT_MAX: usize = 64;
const IDLE_MAX: Duration = Duration::from_millis(200);

/// The connections that wait, each with the time at which it began to.
type Idle = Arc<Mutex<Vec<(SendRequest<Body>, Instant)>>>;

/// Dropping it, or [`Peer::give_up`], ends all its connections.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) address: String,
    /// The certificate in its claim. It may have the one of this daemon's file instead, after both were renewed.
    tls: Option<(Vec<u8>, Option<PathBuf>)>,
    idle: Idle,
    running: (Mutex<Option<watch::Sender<()>>>, watch::Receiver<()>),
}

/// A connection that takes a request.
#[derive(Debug)]
pub(super) struct Line(SendRequest<Body>, Idle);

impl Peer {
    pub(super) fn new(address: &str, door: &Door, own_certificate: Option<PathBuf>) -> Peer {
        let tls = door
            .certificate
            .as_ref()
            .map(|digits| (hex::decode(digits).unwrap_or_default(), own_certificate));
        let (sender, running) = watch::channel(());
        Peer {
            address: address.to_owned(),
            tls,
            idle: Arc::default(),
            running: (Mutex::new(Some(sender)), running),
        }
    }

    pub(super) fn give_up(&self) {
        locked(&self.running.0).take();
    }

    /// Returns when it is given up.
    pub(super) fn until_given_up(&self) -> impl Future<Output = ()> + use<> {
        end_of(self.running.1.clone())
    }

    /// Returns a connection for a client's own bytes, with its TLS.
    pub(super) async fn dial(&self) -> io::Result<TcpStream> {
        let socket = timeout(CONNECT_MAX, TcpStream::connect(&self.address)).await??;
        socket.set_nodelay(true).map(|()| socket)
    }

    /// Returns a connection. Nothing was sent if this fails, so the caller may try another peer.
    pub(super) async fn line(&self) -> io::Result<Line> {
        match self.idle_line() {
            Some(line) => Ok(line),
            None => self.new_line().await,
        }
    }

    /// Returns a connection to the port for operators on which the daemon has answered, so that even its stop lets one more
    /// request in. The kernel takes new connections that the daemon may never accept.
    pub(super) async fn accepted_line(&self) -> io::Result<Line> {
        if let Some(line) = self.idle_line() {
            return Ok(line);
        }
        let mut line = self.new_line().await?;
        let is_open = async { io::Result::Ok(!closes(&line.probe().await?) && line.0.ready().await.is_ok()) };
        timeout(CONNECT_MAX, is_open)
            .await??
            .then_some(line)
            .ok_or_else(|| io::Error::other("it is stopping"))
    }

    fn idle_line(&self) -> Option<Line> {
        std::iter::from_fn(|| locked(&self.idle).pop())
            .find(|(sender, since)| sender.is_ready() && since.elapsed() < IDLE_MAX)
            .map(|(sender, _)| Line(sender, Arc::clone(&self.idle)))
    }

    async fn new_line(&self) -> io::Result<Line> {
        let sender = match &self.tls {
            None => self.speak(self.dial().await?).await?,
            Some((claimed, own)) => {
                let own = own
                    .iter()
                    .filter_map(|file| connections::read_certificates(file).ok()?.into_iter().next());
                let config = connections::client_config_for(own.chain([claimed.clone().into()]).collect());
                let (connector, socket) =
                    (TlsConnector::from(Arc::new(config.map_err(io::Error::other)?)), self.dial().await?);
                let name = ServerName::from(socket.peer_addr()?.ip());
                self.speak(timeout(CONNECT_MAX, connector.connect(name, socket)).await??).await?
            }
        };
        Ok(Line(sender, Arc::clone(&self.idle)))
    }

    async fn speak(
        &self,
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<SendRequest<Body>> {
        let ((sender, connection), end) =
            (handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?, self.until_given_up());
        tokio::spawn(async move {
            tokio::select! {
                _ended = connection => {}
                () = end => {}
            }
        });
        Ok(sender)
    }

    /// Fails unless the daemon at this address has the claim with this id.
    pub(super) async fn expect_owner(&self, id: &str) -> io::Result<()> {
        let mut line = self.line().await?;
        let headers = line.probe().await?;
        line.keep(&headers);
        let is_owner = headers.get(OWNER).is_some_and(|own| own == id);
        is_owner.then_some(()).ok_or_else(|| io::Error::other("another program answers there"))
    }
}

impl Line {
    /// Passes a request on. After a failure nobody knows whether it has arrived.
    pub(super) async fn send(mut self, request: Request<Body>) -> io::Result<Response<Incoming>> {
        let answer = self.ask(request).await?;
        self.keep(answer.headers());
        Ok(answer)
    }

    async fn ask(&mut self, mut request: Request<Body>) -> io::Result<Response<Incoming>> {
        request.headers_mut().remove(EXPECT);
        request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));
        self.0.send_request(request).await.map_err(io::Error::other)
    }

    /// Asks whether the daemon lives, and returns the headers of its answer.
    async fn probe(&mut self) -> io::Result<HeaderMap> {
        let probe =
            Request::get("/livez").header(HOST, "localhost").body(Body::empty()).map_err(io::Error::other)?;
        let (head, body) = self.ask(probe).await?.into_parts();
        // Only a connection whose answer was read takes another request.
        drop(axum::body::to_bytes(Body::new(body), 1 << 10).await);
        Ok(head.headers)
    }

    /// Lets the connection wait for another request, once the answer with these headers is read.
    fn keep(self, headers: &HeaderMap) {
        let (Line(mut sender, idle), is_last) = (self, closes(headers));
        tokio::spawn(async move {
            if sender.ready().await.is_err() || is_last || locked(&idle).len() >= IDLE_COUNT_MAX {
                return;
            }
            locked(&idle).push((sender, Instant::now()));
            sleep(IDLE_MAX).await;
            locked(&idle).retain(|(_, since)| since.elapsed() < IDLE_MAX);
        });
    }
}

fn closes(headers: &HeaderMap) -> bool {
    headers.get(CONNECTION).is_some_and(|own| own == "close")
}
