//! Reads the body of a request, or refuses one that a path does not take.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Collected, Limited};
use hyper::body::{Body, Incoming};

use crate::commands::serve::api::reply::Problem;

/// How long a client may take to send the body of its request.
const TIME_MAX: Duration = Duration::from_mins(1);

/// How much of an unwanted body is read. A client that can finish sending is sure to get the refusal.
const UNWANTED_BYTES_MAX: usize = 64 << 10;

/// Reads the whole body of a request, up to `bytes_max`.
pub(super) async fn whole(body: Incoming, bytes_max: usize) -> Result<Bytes, Problem> {
    let too_long = || Problem::new("too_large", format!("a request has {} MiB at the most", bytes_max >> 20));
    let body = tokio::time::timeout(TIME_MAX, Limited::new(body, bytes_max).collect()).await;
    let body =
        body.map_err(|_| Problem::new("too_slow", "the request did not come to its end in a minute"))?;
    body.map(Collected::to_bytes).map_err(|_| too_long())
}

/// Fails if the body has a value. Some clients send `{}` or `null` with every request, which is no value.
pub(super) async fn expect_empty(body: Incoming) -> Result<(), Problem> {
    if body.is_end_stream() {
        return Ok(());
    }
    match whole(body, UNWANTED_BYTES_MAX).await {
        Ok(body) if matches!(body.trim_ascii(), b"" | b"{}" | b"null") => Ok(()),
        Err(problem) if problem.code == "too_slow" => Err(problem),
        _ => Err(Problem::invalid("this request takes no body")
            .hint("give values in the address, as `?name=value`: /openapi.json lists them")),
    }
}
