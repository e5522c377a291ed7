//! Reads request bodies with backpressure: reading pauses until the memory pool grants a reservation. Also rejects
//! bodies on routes that take none.

use std::time::Duration;

use axum::body::Body;
use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Limited};
use http_server::header;
use hyper::body::Body as _;
use hyper::header::{EXPECT, HeaderMap};
use tokio::time::timeout;

use crate::http::response::Problem;
use crate::limits::timeouts::{UNRESERVED_PREFIX_BYTES, UploadTimer};

/// Bodies up to this size are converted inline, without a blocking thread.
pub(crate) const SMALL_BYTES_MAX: usize = 64 << 10;

/// How many copies of a request body are in memory until it is appended: the received bytes, and the log's write
/// buffer.
const COPIES: usize = 2;

/// Timeout for reading the body of a request whose route takes none.
const UNEXPECTED_BODY_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for draining the rest of a rejected body.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// How much of a request body is read on a route that takes none, before rejecting it. Many clients see the error
/// response only if they can finish sending.
const UNEXPECTED_BODY_BYTES_MAX: usize = 16 << 10;

/// Reads a whole request body of up to `bytes_max`, and returns it with its reservation from `pool`.
pub(crate) async fn read(
    pool: &MemoryPool,
    headers: &HeaderMap,
    mut body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Reservation), Problem> {
    let content_length = body.size_hint().exact().map(|len| usize::try_from(len).unwrap_or(usize::MAX));
    let is_too_long = content_length > Some(bytes_max);
    let result = if is_too_long {
        Err(too_large(bytes_max))
    } else {
        read_frames(pool, &mut body, content_length, bytes_max).await
    };
    if let Err(problem) = &result {
        let expects_continue =
            header(headers, EXPECT).is_some_and(|value| value.eq_ignore_ascii_case("100-continue"));
        if problem.code != "too_slow" && !(is_too_long && expects_continue) {
            Box::pin(discard(body, bytes_max.saturating_mul(4))).await;
        }
    }
    result
}

async fn read_frames(
    pool: &MemoryPool,
    body: &mut Body,
    content_length: Option<usize>,
    bytes_max: usize,
) -> Result<(Bytes, Reservation), Problem> {
    let mut bytes = Vec::new();
    let mut reservation = Reservation::default();
    let mut upload = UploadTimer::default();

    // `is_end_stream` is true as soon as a body of known length has delivered its last byte, which saves one more poll.
    while !body.is_end_stream() {
        let held_pool = (bytes.len() > UNRESERVED_PREFIX_BYTES).then_some(pool);
        let Some(next) = upload.read(held_pool, body.frame()).await else {
            return Err(Problem::new(
                "too_slow",
                "the request timed out after a minute, or was too slow while other requests waited for its \
                 memory",
            ));
        };
        let Some(frame) = next else { break };
        let Ok(data) = frame.map_err(|_| Problem::invalid("the body is incomplete"))?.into_data() else {
            continue;
        };

        let len = bytes.len() + data.len();
        if len > bytes_max {
            return Err(too_large(bytes_max));
        }
        if len > UNRESERVED_PREFIX_BYTES {
            // With chunked transfer encoding the body's final size is unknown, so once it exceeds `SMALL_BYTES_MAX`,
            // reserve memory for 16 MiB in one step.
            let expected_len =
                content_length.unwrap_or(if len <= SMALL_BYTES_MAX { len } else { len.max(16 << 20) });
            pool.grow(&mut reservation, cost(expected_len)).await?;
            bytes.reserve_exact(content_length.unwrap_or(0).saturating_sub(bytes.len()));
        }
        upload.record_bytes(data.len());
        bytes.extend_from_slice(&data);
    }

    reservation.shrink(cost(bytes.len()));
    Ok((bytes.into(), reservation))
}

/// Returns the memory to reserve for a body of this size. A large body reserves an extra 50 % for per-record overhead.
pub(crate) fn cost(len: usize) -> usize {
    COPIES * len + if len <= SMALL_BYTES_MAX { 0 } else { len / 2 }
}

fn too_large(bytes_max: usize) -> Problem {
    Problem::new("too_large", format!("the request exceeds the limit of {} MiB", bytes_max >> 20))
}

/// Reads and discards a rejected body. Most clients read the response only after they have sent the whole request.
async fn discard(mut body: Body, bytes_max: usize) {
    let mut remaining = bytes_max;
    let drain = async {
        while remaining > 0
            && let Some(Ok(frame)) = body.frame().await
        {
            remaining = remaining.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        }
    };
    let _timed_out = timeout(DRAIN_TIMEOUT, drain).await;
}

/// Fails unless the body is empty. `{}` and `null` count as empty, because some clients send them with every request.
pub(crate) async fn ensure_empty(body: Body) -> Result<(), Problem> {
    if body.is_end_stream() {
        return Ok(());
    }
    let read =
        Box::pin(timeout(UNEXPECTED_BODY_TIMEOUT, Limited::new(body, UNEXPECTED_BODY_BYTES_MAX).collect()))
            .await;
    match read.map(|read| read.map(Collected::to_bytes)) {
        Ok(Ok(body)) if matches!(body.trim_ascii(), b"" | b"{}" | b"null") => Ok(()),
        Err(_) => Err(Problem::new("too_slow", "the request was not complete within a minute")),
        _ => Err(Problem::invalid("this request does not accept a body")
            .hint("pass values in the query string, as `?name=value`: /openapi.json lists them")),
    }
}
