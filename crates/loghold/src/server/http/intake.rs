//! Turns the body of an append into records: unpacks it and divides it, within the memory for bodies.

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

/// By how much a body is expected to grow when it is unpacked, and by how much each further try allows more.
const GROWTH: usize = 8;

/// The most memory for what a body is turned into. Its records may repeat what it has only once.
pub(super) const CONVERTED_BYTES_MAX: usize = 64 << 20;

/// Reads the body of an append to a stream, in any form that [`intake`] knows.
pub(super) async fn records(
    api: &Api,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(Form, Bytes, Share), Problem> {
    // Clients empty this header to keep their library from choosing a type.
    let is_untyped = headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty);
    let kind = if is_untyped { None } else { single(headers, CONTENT_TYPE.as_str())? };
    let media = Media::parse(kind.unwrap_or_default())?;
    let (body, mut share) = unpacked(api, headers, body, bytes_max).await?;
    let declared = match media {
        Media::Whole => return Ok((Form::Whole, body, share)),
        Media::Frames => return Ok((Form::Frames, body, share)),
        Media::Text(declared) => declared,
    };
    // JSON and lines do not grow, so the first try is the only one for them.
    let expected = if Packing::of(&body).is_some() { GROWTH * body.len() } else { body.len() };
    let divide = move |body: &Bytes, limit| match intake::lines(body, declared, limit)? {
        Cow::Borrowed(_) => Ok(body.clone()),
        Cow::Owned(lines) => Ok(lines.into()),
    };
    match convert(api, &mut share, body, expected..bytes_max, divide).await {
        Ok(lines) => Ok((Form::Lines, lines, share)),
        Err(problem) if problem.code == "invalid" => Err(problem.hint(
            "nothing was appended; for a body that is no JSON, send the Content-Type text/csv, text/x-log (a record \
             on each line) or application/octet-stream (one record)",
        )),
        Err(problem) => Err(problem),
    }
}

/// Returns the elements of the batches that some records wrap.
pub(super) async fn elements(
    api: &Api,
    (form, body, share): (Form, Bytes, &mut Share),
    each: Each,
) -> Result<Bytes, Problem> {
    if form != Form::Lines {
        return Err(Problem::invalid("each needs a body of JSON, and this one has another Content-Type"));
    }
    let sizes = 2 * body.len()..CONVERTED_BYTES_MAX;
    convert(api, share, body, sizes, move |lines: &Bytes, limit| {
        intake::elements(lines, &each, limit).map(Bytes::from)
    })
    .await
}

/// Reads a body, and undoes its `Content-Encoding`. `bytes_max` holds before and after that.
pub(super) async fn unpacked(
    api: &Api,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Share), Problem> {
    let packing = packing(headers)?;
    let (body, mut share) = body::read(&api.bodies, headers, body, bytes_max).await?;
    let Some(packing) = packing else { return Ok((body, share)) };
    let plain = Box::pin(unpack(api, &mut share, (body, packing), bytes_max)).await?;
    Ok((plain, share))
}

pub(super) async fn unpack(
    api: &Api,
    share: &mut Share,
    (body, packing): (Bytes, Packing),
    bytes_max: usize,
) -> Result<Bytes, Problem> {
    let sizes = GROWTH * body.len()..bytes_max;
    convert(api, share, body, sizes, move |body: &Bytes, limit| packing.unpack(body, limit).map(Bytes::from))
        .await
}

/// Converts a body whose result has an unknown size, from the expected one to the most that is allowed.
///
/// The memory for each try is taken from the budget first. A try that outgrows it is repeated with more, so no
/// thread waits for memory, and a small request never takes the share of a large one.
pub(super) async fn convert<T: Send + 'static>(
    api: &Api,
    share: &mut Share,
    body: Bytes,
    sizes: std::ops::Range<usize>,
    work: impl Fn(&Bytes, usize) -> Result<T, Error> + Clone + Send + 'static,
) -> Result<T, Problem> {
    let mut limit = sizes.start.max(1).min(sizes.end);
    loop {
        // A compressed body is in memory both unpacked and divided.
        let copies = if Packing::of(&body).is_some() { 2 } else { 1 };
        api.bodies.grow(share, body.len() + copies * limit).await?;
        let result = if limit.max(body.len()) <= SMALL_BYTES_MAX {
            work(&body, limit)
        } else {
            let (body, work) = (body.clone(), work.clone());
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
