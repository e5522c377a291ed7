//! Reads the body of a request, or refuses one that a path does not take.

use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::poll_immediate;
use http_body_util::{BodyExt, Collected, Limited};
use http_server::header;
use hyper::body::Body as _;
use hyper::header::{EXPECT, HeaderMap};
use tokio::time::timeout;

use crate::server::budget::{Budget, COPIES, SMALL_BYTES_MAX, Share};
use crate::server::http::reply::Problem;

/// How long a client may take to send the body of its request.
const TIME_MAX: Duration = Duration::from_mins(1);

/// How long the rest of a refused body is read.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// How much of an unwanted body is read. A client that can finish sending is sure to get the refusal.
const UNWANTED_BYTES_MAX: usize = 64 << 10;

impl Budget {
    /// Reads the whole body of a request, up to `bytes_max`.
    pub(super) async fn read(
        &self,
        headers: &HeaderMap,
        mut body: Body,
        bytes_max: usize,
    ) -> Result<(Bytes, Share), Problem> {
        let (mut share, mut has_begun) = (Share::default(), false);
        let announced = body.size_hint().exact().map(|len| usize::try_from(len).unwrap_or(usize::MAX));
        let too_long =
            || Problem::new("too_large", format!("a request has {} MiB at the most", bytes_max >> 20));
        let read = async {
            if announced > Some(bytes_max) {
                return Err(too_long());
            }
            // Half as much again leaves room for what its records take besides their bytes.
            let cost = |bytes: usize| {
                if bytes <= SMALL_BYTES_MAX { COPIES * bytes } else { COPIES * bytes + bytes / 2 }
            };
            self.grow(&mut share, cost(announced.unwrap_or(0))).await?;
            has_begun = true;
            let mut bytes = Vec::with_capacity(announced.unwrap_or(0));
            // A body of known length ends with its last byte. Waiting to be told so would take another poll.
            while !body.is_end_stream()
                && let Some(frame) = body.frame().await
            {
                let frame = frame.map_err(|_| Problem::invalid("the body ends early"))?;
                let Ok(data) = frame.into_data() else { continue };
                let len = bytes.len() + data.len();
                if len > bytes_max {
                    return Err(too_long());
                }
                if announced.is_none() {
                    // Nobody knows how long it becomes, so a long one takes its share at once.
                    self.grow(&mut share, cost(if len <= SMALL_BYTES_MAX { len } else { len.max(16 << 20) }))
                        .await?;
                }
                bytes.extend_from_slice(&data);
            }
            Ok(bytes)
        };
        let slow = |_| Err(Problem::new("too_slow", "the request did not come to its end in a minute"));
        let read = {
            let mut read = pin!(read);
            // A small body comes with its headers, and needs no timer.
            match poll_immediate(&mut read).await {
                Some(read) => read,
                None => Box::pin(timeout(TIME_MAX, read)).await.unwrap_or_else(slow),
            }
        };
        match read {
            Ok(bytes) => Ok((bytes.into(), share)),
            Err(problem) => {
                drop(share);
                let waits =
                    header(headers, EXPECT).is_some_and(|what| what.eq_ignore_ascii_case("100-continue"));
                if problem.code != "too_slow" && (has_begun || !waits) {
                    Box::pin(skip(body, bytes_max.saturating_mul(4))).await;
                }
                Err(problem)
            }
        }
    }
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
