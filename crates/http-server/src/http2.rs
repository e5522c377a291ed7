//! Serves a connection whose client opened with the HTTP/2 preface, as gRPC clients do.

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

use crate::connection_limit::Slot;
use crate::idle::IDLE_TIMEOUT;
use crate::latency::LatencyHistogram;

/// Concurrent streams per connection. The connection's flow-control window is the sum of all stream windows, so a
/// request under memory backpressure cannot block a request that already has its memory.
const CONCURRENT_STREAMS_MAX: u32 = 16;
/// Flow-control window of each stream.
const WINDOW_BYTES: u32 = 64 << 10;
const HEADER_BYTES_MAX: u32 = 32 << 10;

/// How long in-flight requests may run after the server has sent GOAWAY.
const GOAWAY_TIMEOUT: Duration = Duration::from_mins(2);

/// Serves a connection until it closes. `prefix` holds the bytes already read from the socket. Each request takes a permit
/// from `request_limit`, or is rejected with 503.
pub(crate) async fn serve_connection<A, F, B>(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    prefix: Bytes,
    handler: A,
    request_limit: Arc<Semaphore>,
    latencies: LatencyHistogram,
    slot: Slot,
    mut shutdown: watch::Receiver<bool>,
) where
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Response<B>> + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    // HTTP/2 also sends frames between requests. The connection stays marked as busy, so that those frames do not start
    // the timeout for request headers.
    slot.set_idle(false);
    let request_arrived = Notify::new();
    let (reader, writer) = split(socket);
    let service = service_fn(|request| {
        request_arrived.notify_one();
        let started = Instant::now();
        let latencies = latencies.clone();
        let admitted = Arc::clone(&request_limit)
            .try_acquire_owned()
            .map(|permit| (permit, handler(move_authority_to_host(request))));
        async move {
            let Ok((_permit, response)) = admitted else {
                let mut busy = Response::new(Either::Right(Empty::new()));
                *busy.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                return Ok::<_, !>(busy);
            };
            let response = response.await;
            latencies.record(started.elapsed());
            Ok(response.map(Either::Left))
        }
    });

    let connection = http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(CONCURRENT_STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONCURRENT_STREAMS_MAX * WINDOW_BYTES)
        .max_header_list_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(join(Cursor::new(prefix).chain(reader), writer)), service);
    let mut connection = pin!(connection);

    let idle_timeout = async { while timeout(IDLE_TIMEOUT, request_arrived.notified()).await.is_ok() {} };
    tokio::select! {
        _ended = connection.as_mut() => return,
        () = async { drop(shutdown.wait_for(|is_shutting_down| *is_shutting_down).await) } => {}
        () = idle_timeout => {}
    }
    connection.as_mut().graceful_shutdown();
    let _timed_out = timeout(GOAWAY_TIMEOUT, connection).await;
}

/// Moves `:authority` from the URI into the `Host` header, where the handler, and any server that it proxies to, expect
/// it.
fn move_authority_to_host(mut request: Request<Incoming>) -> Request<Incoming> {
    if let Some(Ok(host)) = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str())) {
        request.headers_mut().insert(HOST, host);
    }
    *request.uri_mut() = request.uri().path_and_query().cloned().map_or_default(Uri::from);
    request
}
