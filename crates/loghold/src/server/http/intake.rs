//! Decompresses the body of an append and splits it into records. All memory is reserved from the body pool first,
//! which applies backpressure.

use std::borrow::Cow;

use axum::body::Body;
use budget::Share;
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use intake::{Each, Error, Media, Packing};
use streams::Form;

use crate::server::http::api::Api;
use crate::server::http::body::{self, SMALL_BYTES_MAX};
use crate::server::http::call::blocking;
use crate::server::http::headers::{packing, single};
use crate::server::http::reply::Problem;

/// The expected compression ratio, and the factor by which each retry raises the output limit.
const GROWTH: usize = 8;

/// Size limit of a converted body. Conversion can inflate a body, because every record may repeat data that the body
/// has only once.
pub(super) const CONVERTED_BYTES_MAX: usize = 64 << 20;

/// Reads the body of an append to a named stream, in any format that [`intake`] supports.
pub(super) async fn records(
    api: &Api,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(Form, Bytes, Share), Problem> {
    // Clients send an empty `Content-Type` to keep their HTTP library from adding a default.
    let is_untyped = headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty);
    let content_type = if is_untyped { None } else { single(headers, CONTENT_TYPE.as_str())? };
    let media = Media::parse(content_type.unwrap_or_default())?;
    let (body, mut reservation) = unpacked(api, headers, body, bytes_max).await?;
    let declared = match media {
        Media::Whole => return Ok((Form::Whole, body, reservation)),
        Media::Frames => return Ok((Form::Frames, body, reservation)),
        Media::Text(declared) => declared,
    };
    // JSON and plain lines do not grow when they are split, so they need no retry.
    let expected = if Packing::of(&body).is_some() { GROWTH * body.len() } else { body.len() };
    let split = move |body: &Bytes, limit| match intake::lines(body, declared, limit)? {
        Cow::Borrowed(_) => Ok(body.clone()),
        Cow::Owned(lines) => Ok(lines.into()),
    };
    match convert(api, &mut reservation, body, expected..bytes_max, split).await {
        Ok(lines) => Ok((Form::Lines, lines, reservation)),
        Err(problem) if problem.code == "invalid" => Err(problem.hint(
            "nothing was appended; for a body that is no JSON, send the Content-Type text/csv, text/x-log (a record \
             on each line) or application/octet-stream (one record)",
        )),
        Err(problem) => Err(problem),
    }
}

/// Unnests batches: returns one record for each element of the array at the path `each`.
pub(super) async fn elements(
    api: &Api,
    form: Form,
    body: Bytes,
    reservation: &mut Share,
    each: Each,
) -> Result<Bytes, Problem> {
    if form != Form::Lines {
        return Err(Problem::invalid("each needs a body of JSON, and this one has another Content-Type"));
    }
    let sizes = 2 * body.len()..CONVERTED_BYTES_MAX;
    convert(api, reservation, body, sizes, move |lines: &Bytes, limit| {
        intake::elements(lines, &each, limit).map(Bytes::from)
    })
    .await
}

/// Reads a body, and decompresses it according to `Content-Encoding`. `bytes_max` limits both the compressed and the
/// decompressed size.
pub(super) async fn unpacked(
    api: &Api,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Share), Problem> {
    let compression = packing(headers)?;
    let (body, mut reservation) = body::read(&api.bodies, headers, body, bytes_max).await?;
    let Some(compression) = compression else { return Ok((body, reservation)) };
    let plain = Box::pin(unpack(api, &mut reservation, body, compression, bytes_max)).await?;
    Ok((plain, reservation))
}

pub(super) async fn unpack(
    api: &Api,
    reservation: &mut Share,
    body: Bytes,
    compression: Packing,
    bytes_max: usize,
) -> Result<Bytes, Problem> {
    let sizes = GROWTH * body.len()..bytes_max;
    convert(api, reservation, body, sizes, move |body: &Bytes, limit| {
        compression.unpack(body, limit).map(Bytes::from)
    })
    .await
}

/// Runs a conversion whose output size is unknown. `sizes` ranges from the expected size to the limit.
///
/// Each attempt reserves its memory first. An attempt that exceeds its reservation is retried with a larger one. So no
/// blocking thread waits for memory, and a small request never reserves as much as a large one.
pub(super) async fn convert<T: Send + 'static>(
    api: &Api,
    reservation: &mut Share,
    body: Bytes,
    sizes: std::ops::Range<usize>,
    work: impl Fn(&Bytes, usize) -> Result<T, Error> + Clone + Send + 'static,
) -> Result<T, Problem> {
    let mut limit = sizes.start.max(1).min(sizes.end);
    loop {
        // A compressed body needs two output buffers: the decompressed bytes, and the split records.
        let copies = if Packing::of(&body).is_some() { 2 } else { 1 };
        api.bodies.grow(reservation, body.len() + copies * limit).await?;
        let result = if limit.max(body.len()) <= SMALL_BYTES_MAX {
            work(&body, limit)
        } else {
            let body = body.clone();
            let work = work.clone();
            blocking(move || Ok(work(&body, limit))).await?
        };
        match result {
            Err(Error::TooLarge(_)) if limit < sizes.end => {
                limit = limit.saturating_mul(GROWTH).min(sizes.end);
            }
            result => return Ok(result?),
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let code = match error {
            Error::Broken(_) | Error::Unreadable(_) => "invalid",
            Error::Unsupported(_) => "unsupported",
            Error::TooLarge(_) => "too_large",
        };
        Problem::new(code, error.to_string())
    }
}
