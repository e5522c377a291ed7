//! Decompresses the body of an append and splits it into records. All memory is reserved from the body pool first,
//! which applies backpressure.

use std::borrow::Cow;

use axum::body::Body;
use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use intake::{BatchPath, Compression, Error, MediaType};
use streams::{BodyFormat, blocking};

use crate::http::response::Problem;
use crate::http::routing::body;
use crate::http::routing::body::SMALL_BYTES_MAX;
use crate::http::routing::headers::{content_encoding, single_header};
use crate::http::state::ApiState;

/// The expected compression ratio of a request body.
pub(crate) const EXPANSION_FACTOR: usize = 8;

/// The factor by which `convert` raises its output limit when it retries.
const GROWTH_FACTOR: usize = 4;

/// Size limit of an OTLP or bulk request, as OTLP recommends. Such a request is converted in pieces.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 20;

/// Size limit of a request body after its conversion to records. Conversion can inflate a body, because every record
/// may repeat data that the body has only once.
pub(crate) const CONVERTED_BYTES_MAX: usize = 64 << 20;

/// Reads the body of an append to a named stream, in any format that [`intake`] supports.
pub(crate) async fn read_records(
    api: &ApiState,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(BodyFormat, Bytes, Reservation), Problem> {
    // Clients send an empty `Content-Type` to keep their HTTP library from adding a default.
    let is_untyped = headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty);
    let content_type = if is_untyped { None } else { single_header(headers, CONTENT_TYPE.as_str())? };
    let media = MediaType::parse(content_type.unwrap_or_default())?;

    let (body, mut reservation) = read_decompressed(&api.body_pool, headers, body, bytes_max).await?;
    let declared = match media {
        MediaType::SingleRecord => return Ok((BodyFormat::Whole, body, reservation)),
        MediaType::LengthPrefixed => return Ok((BodyFormat::Frames, body, reservation)),
        MediaType::Text(declared) => declared,
    };

    // The expected size of the body once it is split into records. Uncompressed JSON and plain lines do not grow when
    // they are split, so for them the first output buffer is large enough.
    let expected =
        if Compression::detect(&body).is_some() { EXPANSION_FACTOR * body.len() } else { body.len() };
    let split = move |body: &Bytes, limit| match intake::lines(body, declared, limit)? {
        Cow::Borrowed(_) => Ok(body.clone()),
        Cow::Owned(lines) => Ok(lines.into()),
    };

    let is_form =
        content_type.is_some_and(|name| name.contains("form-urlencoded")) && starts_like_form(&body);
    match convert(&api.body_pool, &mut reservation, body, expected..bytes_max, split).await {
        Ok(lines) => Ok((BodyFormat::Lines, lines, reservation)),
        // The cause is in the detail, which the server logs, because Python's handler never reads a response.
        Err(problem) if problem.code == "invalid" && is_form => Err(Problem::invalid(format!(
            "the body is a form, such as Python's HTTPHandler sends, but must be JSON: {}",
            problem.detail
        ))),
        Err(problem) if problem.code == "invalid" => Err(problem.hint(
            "nothing was appended; for a body that is not JSON, set the Content-Type to text/csv, \
             text/x-log (one record per line) or application/octet-stream (one record)",
        )),
        Err(problem) => Err(problem),
    }
}

/// Returns whether a body starts with `name=`. The media type alone says nothing, because it is the default of curl.
fn starts_like_form(body: &[u8]) -> bool {
    body.iter().take(64).find(|byte| !byte.is_ascii_alphanumeric() && **byte != b'_') == Some(&b'=')
}

/// Fails if the first record is the wrapper of a sender that repeats its token there.
pub(crate) fn ensure_no_token(form: BodyFormat, body: &[u8], token: &str) -> Result<(), Problem> {
    let start = if form == BodyFormat::Frames { size_of::<u32>() } else { 0 };
    let first = body.get(start..).unwrap_or_default().trim_ascii_start();
    let Some(key) = intake::key_of_credential(first, token) else { return Ok(()) };
    let key = String::from_utf8_lossy(key);
    Err(Problem::invalid(format!("the body has the request's token in {key}, where every reader would find it"))
        .hint("nothing was appended; remove that key, or unwrap a batch with ?each=PATH, which leaves the token out"))
}

/// Unnests batches: returns one record for each element of the array at the path `each`.
pub(crate) async fn unnest(
    api: &ApiState,
    form: BodyFormat,
    body: Bytes,
    reservation: &mut Reservation,
    each: BatchPath,
) -> Result<Bytes, Problem> {
    if form != BodyFormat::Lines {
        return Err(Problem::invalid(
            "the parameter each requires a JSON body, but the request has another Content-Type",
        ));
    }
    let sizes = 2 * body.len()..CONVERTED_BYTES_MAX;
    convert(&api.body_pool, reservation, body, sizes, move |lines: &Bytes, limit| {
        intake::unwrap_batches(lines, &each, limit).map(Bytes::from)
    })
    .await
}

/// Reads a body, and decompresses it according to `Content-Encoding`. `bytes_max` limits both the compressed and the
/// decompressed size.
pub(crate) async fn read_decompressed(
    pool: &MemoryPool,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<(Bytes, Reservation), Problem> {
    let compression = content_encoding(headers)?;
    let (body, mut reservation) = body::read(pool, headers, body, bytes_max).await?;
    let Some(compression) = compression else { return Ok((body, reservation)) };
    let plain = Box::pin(decompress(pool, &mut reservation, body, compression, bytes_max)).await?;
    Ok((plain, reservation))
}

pub(crate) async fn decompress(
    pool: &MemoryPool,
    reservation: &mut Reservation,
    body: Bytes,
    compression: Compression,
    bytes_max: usize,
) -> Result<Bytes, Problem> {
    // gzip ends with the decompressed size of its last member, which is nearly always the only one. With the memory for
    // the whole request reserved now, it need not wait later, when it holds much more.
    let stated = body.last_chunk().filter(|_| compression == Compression::Gzip);
    let stated = stated.map(|size| u32::from_le_bytes(*size) as usize);
    let stated = stated.filter(|size| (body.len() / 2..=bytes_max).contains(size));
    if let Some(size) = stated {
        reserve(pool, reservation, body.len(), body::cost(size)).await?;
    }
    let sizes = stated.unwrap_or(EXPANSION_FACTOR * body.len())..bytes_max;
    convert(pool, reservation, body, sizes, move |body: &Bytes, limit| {
        compression.decompress(body, limit).map(Bytes::from)
    })
    .await
}

/// Grows a reservation to `needed` bytes. Before it waits, it releases all but the `used` bytes, so that the unused
/// estimates of waiting requests keep no other request from running.
pub(crate) async fn reserve(
    pool: &MemoryPool,
    reservation: &mut Reservation,
    used: usize,
    needed: usize,
) -> Result<(), Problem> {
    if !pool.try_grow(reservation, needed) {
        reservation.shrink(used);
        pool.grow(reservation, needed).await?;
    }
    Ok(())
}

/// Runs a conversion whose output size is unknown. `sizes` ranges from the expected size to the limit.
///
/// Each attempt reserves its memory first. An attempt that exceeds its reservation is retried with a larger one. So no
/// blocking thread waits for memory, and a small request never reserves as much as a large one.
pub(crate) async fn convert<T: Send + 'static>(
    pool: &MemoryPool,
    reservation: &mut Reservation,
    body: Bytes,
    sizes: std::ops::Range<usize>,
    work: impl Fn(&Bytes, usize) -> Result<T, Error> + Clone + Send + 'static,
) -> Result<T, Problem> {
    let mut limit = sizes.start.max(1).min(sizes.end);
    loop {
        // A compressed body needs two output buffers: the decompressed bytes, and the split records.
        let copies = if Compression::detect(&body).is_some() { 2 } else { 1 };
        reserve(pool, reservation, body.len(), body.len() + copies * limit).await?;
        let result = if limit.max(body.len()) <= SMALL_BYTES_MAX {
            work(&body, limit)
        } else {
            let body = body.clone();
            let work = work.clone();
            blocking(move || Ok::<_, Problem>(work(&body, limit))).await?
        };
        match result {
            Err(Error::TooLarge(_)) if limit < sizes.end => {
                limit = limit.saturating_mul(GROWTH_FACTOR).min(sizes.end);
            }
            result => return Ok(result?),
        }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let code = match error {
            Error::Malformed(_)
            | Error::InvalidJson(_)
            | Error::InvalidEncoding(_)
            | Error::Unreadable(_) => "invalid",
            Error::Unsupported(_) => "unsupported",
            Error::TooLarge(_) => "too_large",
        };
        Problem::new(code, error.to_string())
    }
}
