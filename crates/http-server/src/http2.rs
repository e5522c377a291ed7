//! Serves a connection whose client has begun with HTTP/2, as those of gRPC do.

use std::convert::Infallible;
use std::error::Error;
use std::io::Cursor;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{Either, Empty};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{HOST, HeaderValue};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, join, split};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};

use crate::idle::IDLE_MAX;
use crate::places::Seat;
use crate::times::Times;

/// The most requests of one connection at a time, and how many bytes each may send before they are read. The window of the
/// connection has room for all of them, so that a request which waits for memory does not hold up the one that has it.
const REQUESTS_MAX: u32 = 16;
const WINDOW_BYTES: u32 = 64 << 10;
const HEAD_BYTES_MAX: u32 = 32 << 10;

/// How long requests may take after the client was told that the connection ends.
const FAREWELL_MAX: Duration = Duration::from_mins(2);

/// Serves a connection to its end. `begun` are the bytes that were read from it already. Each request takes one of `places`.
pub(crate) async fn talk<A, F, B>(
    (socket, begun): (impl AsyncRead + AsyncWrite + Unpin + Send + 'static, Bytes),
    (answer, places): (A, Arc<Semaphore>),
    (times, seat): (Times, Seat),
    mut ending: watch::Receiver<bool>,
) where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    // Frames also come between requests, and these must not count as a head that has begun.
    seat.note_idle(false);
    let (asked, (reading, writing)) = (Notify::new(), split(socket));
    let service = service_fn(|request| {
        asked.notify_one();
        let (since, times) = (Instant::now(), times.clone());
        let admitted =
            Arc::clone(&places).try_acquire_owned().map(|place| (place, answer(as_http1(request))));
        async move {
            let Ok((_place, answer)) = admitted else {
                let mut busy = Response::new(Either::Right(Empty::new()));
                *busy.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                return Ok::<_, Infallible>(busy);
            };
            let answer = answer.await;
            times.note(since.elapsed());
            Ok(answer.map(Either::Left))
        }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(REQUESTS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(REQUESTS_MAX * WINDOW_BYTES)
        .max_header_list_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(join(Cursor::new(begun).chain(reading), writing)), service);
    let mut connection = pin!(connection);
    let is_idle = async { while timeout(IDLE_MAX, asked.notified()).await.is_ok() {} };
    tokio::select! {
        _ended = connection.as_mut() => return,
        () = async { drop(ending.wait_for(|is_ending| *is_ending).await) } => {}
        () = is_idle => {}
    }
    connection.as_mut().graceful_shutdown();
    let _cut_off = timeout(FAREWELL_MAX, connection).await;
}

/// Moves the host from the address into its header, where the caller and a daemon behind it look for it.
fn as_http1(mut request: Request<Incoming>) -> Request<Incoming> {
    if let Some(Ok(host)) = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str())) {
        request.headers_mut().insert(HOST, host);
    }
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    request
}
