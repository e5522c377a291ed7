//! `FaultyServer`: an HTTP file server with fault injection, from which the demo downloads its chunks.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use host::locked;
use http_body_util::StreamBody;
use http_server::Server;
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, RANGE, RETRY_AFTER};
use hyper::{Request, Response, StatusCode};
use tokio::net::TcpListener;

/// How long a body stalls.
const STALL_DURATION: Duration = Duration::from_secs(3);

/// A fault that is injected once, into the next response for a file.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// The connection is aborted after this many bytes of the body.
    TruncateAfter(usize),
    /// The response is a 503 with `Retry-After`.
    Busy,
    /// One bit of the byte at this offset is flipped.
    FlipAt(usize),
    /// The body stalls after this many bytes.
    StallAfter(usize),
}

/// A web server on a loopback port. Its files and pending faults are keyed by URL path.
#[derive(Debug)]
pub(crate) struct FaultyServer {
    pub(crate) address: SocketAddr,
    files: Mutex<HashMap<String, Bytes>>,
    faults: Mutex<HashMap<String, Fault>>,
    requests: AtomicUsize,
}

impl FaultyServer {
    /// Starts the server on the current tokio runtime. It runs as long as the runtime.
    pub(crate) async fn start(
        files: HashMap<String, Bytes>,
        faults: HashMap<String, Fault>,
    ) -> io::Result<Arc<FaultyServer>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let server = Arc::new(FaultyServer {
            address: listener.local_addr()?,
            files: Mutex::new(files),
            faults: Mutex::new(faults),
            requests: AtomicUsize::new(0),
        });

        let shared = Arc::clone(&server);
        let handler = move |request| {
            let server = Arc::clone(&shared);
            async move { server.respond(&request) }
        };
        tokio::spawn(async move { Server::default().serve(listener, handler, std::future::pending()).await });
        Ok(server)
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}/{path}", self.address)
    }

    pub(crate) fn requests(&self) -> usize {
        self.requests.load(Relaxed)
    }

    pub(crate) fn add(&self, files: impl IntoIterator<Item = (String, Bytes)>) {
        locked(&self.files).extend(files);
    }

    fn respond(
        &self,
        request: &Request<Incoming>,
    ) -> Response<impl Body<Data = Bytes, Error = io::Error> + use<>> {
        self.requests.fetch_add(1, Relaxed);
        let path = request.uri().path().trim_start_matches('/');
        let file = locked(&self.files).get(path).cloned();
        let Some(file) = file else { return empty(StatusCode::NOT_FOUND) };

        let fault = locked(&self.faults).remove(path);
        if let Some(Fault::Busy) = fault {
            let mut busy = empty(StatusCode::SERVICE_UNAVAILABLE);
            busy.headers_mut().insert(RETRY_AFTER, 1.into());
            return busy;
        }

        let requested =
            request.headers().get(RANGE).and_then(|range| parse_range(range.to_str().ok()?, file.len()));
        let range = requested.clone().unwrap_or(0..file.len());
        let mut response = Response::new(body(&file.slice(range.clone()), fault));
        let headers = response.headers_mut();
        headers.insert(CONTENT_LENGTH, range.len().into());
        headers.insert(ETAG, hyper::header::HeaderValue::from_static("\"1\""));
        if requested.is_some() {
            let content_range =
                format!("bytes {}-{}/{}", range.start, range.end.saturating_sub(1), file.len());
            headers.extend(content_range.parse().ok().map(|content_range| (CONTENT_RANGE, content_range)));
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        response
    }
}

/// Parses `bytes=FIRST-LAST` and `bytes=FIRST-`.
fn parse_range(range: &str, len: usize) -> Option<Range<usize>> {
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    let end = if last.is_empty() { len } else { last.parse::<usize>().ok()?.saturating_add(1).min(len) };
    let first = first.parse().ok()?;
    (first < end).then_some(first..end)
}

type Frames = stream::BoxStream<'static, io::Result<Frame<Bytes>>>;

fn empty(status: StatusCode) -> Response<StreamBody<Frames>> {
    let mut response = Response::new(StreamBody::new(stream::empty().boxed()));
    *response.status_mut() = status;
    response
}

fn body(bytes: &Bytes, fault: Option<Fault>) -> StreamBody<Frames> {
    let part = |range: Range<usize>| Ok(Frame::data(bytes.slice(range)));
    let len = bytes.len();
    StreamBody::new(match fault {
        Some(Fault::TruncateAfter(at)) => {
            stream::iter([part(0..at.min(len)), Err(io::ErrorKind::ConnectionReset.into())]).boxed()
        }
        Some(Fault::FlipAt(at)) => {
            let mut corrupted = bytes.to_vec();
            corrupted.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1);
            stream::iter([Ok(Frame::data(corrupted.into()))]).boxed()
        }
        Some(Fault::StallAfter(at)) => {
            let rest = part(at.min(len)..len);
            let rest = stream::once(async move {
                tokio::time::sleep(STALL_DURATION).await;
                rest
            });
            stream::iter([part(0..at.min(len))]).chain(rest).boxed()
        }
        Some(Fault::Busy) | None => stream::iter([part(0..len)]).boxed(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_within_its_file() {
        assert_eq!(parse_range("bytes=2-4", 10), Some(2..5));
        assert_eq!(parse_range("bytes=2-", 10), Some(2..10));
        assert_eq!(parse_range("bytes=2-400", 10), Some(2..10));
        assert_eq!((parse_range("bytes=10-", 10), parse_range("rows=1-2", 10)), (None, None));
    }
}
