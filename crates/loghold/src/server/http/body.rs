//! Reads the body of a request, or refuses one that a path does not take.

use std::time::Duration;

use axum::body::Body;
use budget::{Room, Share};
use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Limited};
use http_server::header;
use hyper::body::Body as _;
use hyper::header::{EXPECT, HeaderMap};
use tokio::time::timeout;

use crate::server::http::reply::Problem;
use crate::server::patience::{FIRST_BYTES, Upload};

/// A body up to this size counts as small. It is converted without a thread.
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;

/// A body is in memory twice until it is written: as it came, and as the log takes it.
const COPIES: usize = 2;

/// How long a client may take to send a body that is not wanted.
const TIME_MAX: Duration = Duration::from_mins(1);

/// How long the rest of a refused body is read.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How much of an unwanted body is read. A client that can finish sending is sure to get the refusal.
const UNWANTED_BYTES_MAX: usize = 16 << 10;

/// Reads the whole body of a request, up to `bytes_max`, with the memory of a room.
pub(super) async fn read(
    room: &Room,
    headers: &HeaderMap,
    mut body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Share), Problem> {
    let announced = body.size_hint().exact().map(|len| usize::try_from(len).unwrap_or(usize::MAX));
    let is_too_long = announced > Some(bytes_max);
    let read = if is_too_long {
        Err(too_long(bytes_max))
    } else {
        read_frames(room, &mut body, announced, bytes_max).await
    };
    if let Err(problem) = &read {
        let waits = header(headers, EXPECT).is_some_and(|what| what.eq_ignore_ascii_case("100-continue"));
        if problem.code != "too_slow" && !(is_too_long && waits) {
            Box::pin(skip(body, bytes_max.saturating_mul(4))).await;
        }
    }
    read
}

async fn read_frames(
    room: &Room,
    body: &mut Body,
    announced: Option<usize>,
    bytes_max: usize,
) -> Result<(Bytes, Share), Problem> {
    let (mut bytes, mut share, mut upload) = (Vec::new(), Share::default(), Upload::default());
    // Half as much again leaves room for what its records take besides their bytes.
    let cost = |len: usize| COPIES * len + if len <= SMALL_BYTES_MAX { 0 } else { len / 2 };
    // A body of known length ends with its last byte. Waiting to be told so would take another poll.
    while !body.is_end_stream() {
        let holds = Some(room).filter(|_| bytes.len() > FIRST_BYTES);
        let slow = || {
            Problem::new(
                "too_slow",
                "the request has taken a minute, or was too slow while others waited for its memory",
            )
        };
        let Some(frame) = upload.next(holds, body.frame()).await.ok_or_else(slow)? else { break };
        let Ok(data) = frame.map_err(|_| Problem::invalid("the body ends early"))?.into_data() else {
            continue;
        };
        let len = bytes.len() + data.len();
        if len > bytes_max {
            return Err(too_long(bytes_max));
        }
        if len > FIRST_BYTES {
            // Nobody knows how long a body without a length becomes, so a long one takes its share at once.
            let whole = announced.unwrap_or(if len <= SMALL_BYTES_MAX { len } else { len.max(16 << 20) });
            room.grow(&mut share, cost(whole)).await?;
            bytes.reserve_exact(announced.unwrap_or(0).saturating_sub(bytes.len()));
        }
        upload.note(data.len());
        bytes.extend_from_slice(&data);
    }
    share.shrink(cost(bytes.len()));
    Ok((bytes.into(), share))
}

fn too_long(bytes_max: usize) -> Problem {
    Problem::new("too_large", format!("a request has {} MiB at the most", bytes_max >> 20))
}

/// Reads a refused body without keeping it. Most clients look for an answer only when they have sent all.
async fn skip(mut body: Body, bytes_max: usize) {
    let mut left = bytes_max;
    let all = async {
        while left > 0
            && let Some(Ok(frame)) = body.frame().await
        {
            left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        }
    };
    let _too_slow = timeout(WAIT_MAX, all).await;
}

/// Fails if the body has a value. Some clients send `{}` or `null` with every request, which is no value.
pub(super) async fn expect_empty(body: Body) -> Result<(), Problem> {
    if body.is_end_stream() {
        return Ok(());
    }
    let read = Box::pin(timeout(TIME_MAX, Limited::new(body, UNWANTED_BYTES_MAX).collect())).await;
    match read.map(|read| read.map(Collected::to_bytes)) {
        Ok(Ok(body)) if matches!(body.trim_ascii(), b"" | b"{}" | b"null") => Ok(()),
        Err(_) => Err(Problem::new("too_slow", "the request did not come to its end in a minute")),
        _ => Err(Problem::invalid("this request takes no body")
            .hint("give values in the address, as `?name=value`: /openapi.json lists them")),
    }
}
