//! `GetObject` and `HeadObject`, with byte ranges and conditional requests.

use std::ops::Range;
use std::time::SystemTime;

use buckets::{ObjectHeaders, ReadHints, StaleResponse};
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use http_server::header;
use hyper::body::Frame;
use hyper::header::{
    ACCEPT_RANGES, AGE, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE,
    IF_UNMODIFIED_SINCE, LAST_MODIFIED, RANGE, WARNING,
};
use hyper::{Response, StatusCode};
use object_store::path::Path;
use object_store::{
    Attributes, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload, ObjectMeta, ObjectStore,
};

use crate::request::{ObjectRequest, parse_range};
use crate::response::{S3Error, S3Result, full_body};

/// The content type of an object that has none.
const OCTET_STREAM: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Handles a GET or HEAD request for an object.
pub(crate) async fn get_object(
    store: &dyn ObjectStore,
    location: &Path,
    request: &ObjectRequest,
    headers: &HeaderMap,
    hints: ReadHints,
) -> S3Result {
    let requested_range = requested_byte_range(request, headers)?;
    let get = async |range: Option<GetRange>, head: bool, hints: &ReadHints| {
        let mut extensions = Extensions::default();
        extensions.insert(hints.clone());
        let options =
            GetOptions { range, head, version: request.version.clone(), extensions, ..GetOptions::default() };
        store.get_opts(location, options).await
    };
    let is_out_of_range = |result: &GetResult| {
        requested_range.as_ref().is_some_and(|range| range.as_range(result.meta.size).is_err())
    };

    let may_get_all = requested_range.is_some() && !request.is_head && headers.contains_key(IF_RANGE);
    let store_range = if request.is_head { None } else { requested_range.clone() };
    let result = match get(store_range, request.is_head, &hints).await {
        // The version named by `If-Range` no longer exists.
        Err(Error::Precondition { .. }) if may_get_all && !headers.contains_key(IF_MATCH) => None,
        Err(error @ Error::Generic { .. }) if requested_range.is_some() && !request.is_head => Some(
            get(None, true, &hints)
                .await
                .ok()
                .filter(is_out_of_range)
                .ok_or_else(|| S3Error::from_store_error(&error))?,
        ),
        result => Some(result.map_err(|error| S3Error::from_store_error(&error))?),
    };

    // If `If-Range` names another version, the client gets the whole current object.
    match result {
        Some(result) if if_range_matches(headers, &result.meta) => {
            conditional_response(result, requested_range, request, headers).await
        }
        Some(result) if !may_get_all => conditional_response(result, None, request, headers).await,
        _ => {
            let hints = ReadHints { if_match: header(headers, IF_MATCH).map(str::to_owned), ..hints };
            conditional_response(
                get(None, false, &hints).await.map_err(|error| S3Error::from_store_error(&error))?,
                None,
                request,
                headers,
            )
            .await
        }
    }
}

/// Responds from an object's metadata alone, with an empty body.
pub(crate) async fn metadata_response(
    meta: ObjectMeta,
    stale: Option<StaleResponse>,
    request: &ObjectRequest,
    headers: &HeaderMap,
) -> S3Result {
    let payload = GetResultPayload::Stream(stream::empty().boxed());
    let range = 0..meta.size;
    let attributes = Attributes::default();
    let mut extensions = Extensions::default();
    if let Some(stale) = stale {
        extensions.insert(stale);
    }
    conditional_response(
        GetResult { payload, meta, range, attributes, extensions },
        requested_byte_range(request, headers)?,
        request,
        headers,
    )
    .await
}

/// Returns the requested byte range. Part number 1 counts as the range of the whole object.
fn requested_byte_range(request: &ObjectRequest, headers: &HeaderMap) -> Result<Option<GetRange>, S3Error> {
    // An unparsable precondition must not count as met, and `partNumber` cannot be combined with `Range`.
    let is_unreadable = |name| headers.get(name).is_some_and(|value| value.to_str().is_err());
    if is_unreadable(IF_MATCH)
        || is_unreadable(IF_RANGE)
        || (request.is_first_part && headers.contains_key(RANGE))
    {
        return Err(S3Error::BAD_ARGUMENT);
    }
    Ok(if request.is_first_part { Some(GetRange::Offset(0)) } else { parse_range(header(headers, RANGE)) })
}

/// Checks the request's conditional headers and byte range against the object that the store returned, and builds the
/// response.
async fn conditional_response(
    result: GetResult,
    requested_range: Option<GetRange>,
    request: &ObjectRequest,
    headers: &HeaderMap,
) -> S3Result {
    let size = result.meta.size;
    // Part 1 of an empty object is not treated as a range, because no `Content-Range` can describe it.
    let requested_range = if request.is_first_part && size == 0 { None } else { requested_range };
    let status = match evaluate_preconditions(headers, &result.meta)? {
        StatusCode::OK if requested_range.is_some() => StatusCode::PARTIAL_CONTENT,
        status => status,
    };
    // A suffix range is unsatisfiable if its length is 0 or the object is empty.
    let range = requested_range
        .and_then(|requested_range| requested_range.as_range(size).ok())
        .filter(|range| !range.is_empty());
    if status == StatusCode::PARTIAL_CONTENT && range.is_none() {
        return Err(S3Error::range_not_satisfiable(size));
    }
    let is_without_body = request.is_head || status == StatusCode::NOT_MODIFIED || size == 0;
    let mut response = build_response(result, status, range.unwrap_or(0..size), is_without_body).await?;
    for (name, value) in &request.header_overrides {
        set_header(response.headers_mut(), HeaderName::from_static(name), value);
    }
    // Prevents stored cross-site scripting: an HTML object that ran under this origin could read all buckets.
    if response.headers().get(CONTENT_TYPE) != Some(&OCTET_STREAM) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
    Ok(response)
}

fn date_header(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(header(headers, name)?).ok()
}

/// Returns the hints that accompany a read to the store: the `ETag` that the client requires, and whether the body may
/// be memory-mapped (only without TLS). `listed` is the object's `ETag` in a cached listing.
pub(crate) fn read_hints(headers: &HeaderMap, listed: Option<String>, has_tls: bool) -> ReadHints {
    let if_range =
        || header(headers, IF_RANGE).filter(|tag| tag.contains('"') && headers.contains_key(RANGE));
    let if_match = header(headers, IF_MATCH).or_else(if_range).map(str::to_owned);
    ReadHints { if_match, listed_etag: listed, allows_mmap: !has_tls }
}

/// Returns whether `If-Range` is absent or matches this version, so that the requested range applies.
fn if_range_matches(headers: &HeaderMap, meta: &ObjectMeta) -> bool {
    match (header(headers, IF_RANGE), date_header(headers, IF_RANGE)) {
        (None, _) => true,
        (Some(_), Some(time)) => seconds(time) == seconds(meta.last_modified.into()),
        (Some(tag), None) => etag_matches(tag, meta.e_tag.as_deref().unwrap_or_default()),
    }
}

/// Evaluates the conditional headers against the object. Returns 200 or 304, or fails with 412.
fn evaluate_preconditions(headers: &HeaderMap, meta: &ObjectMeta) -> Result<StatusCode, S3Error> {
    let etag = meta.e_tag.as_deref().unwrap_or_default();
    let is_newer = |than: SystemTime| seconds(meta.last_modified.into()) > seconds(than);
    let precondition_failed = match header(headers, IF_MATCH) {
        Some(tags) => !etag_matches(tags, etag),
        None => date_header(headers, IF_UNMODIFIED_SINCE).is_some_and(is_newer),
    };
    if precondition_failed {
        return Err(S3Error::PRECONDITION_FAILED);
    }
    let is_unmodified = match header(headers, IF_NONE_MATCH) {
        Some(tags) => etag_matches(tags, etag),
        None => date_header(headers, IF_MODIFIED_SINCE).is_some_and(|since| !is_newer(since)),
    };
    Ok(if is_unmodified { StatusCode::NOT_MODIFIED } else { StatusCode::OK })
}

/// Returns Unix time in seconds, which is the resolution of HTTP dates.
fn seconds(time: SystemTime) -> u64 {
    host::unix_time(time).as_secs()
}

async fn build_response(
    result: GetResult,
    status: StatusCode,
    range: Range<u64>,
    is_without_body: bool,
) -> S3Result {
    let headers = response_headers(&result, status, &range);
    let body = if is_without_body {
        full_body(bytes::Bytes::new())
    } else {
        // Wait for the first bytes before sending the headers. An early failure then becomes an error status, which
        // clients retry, instead of a truncated body.
        let mut chunks = result.into_stream();
        let first = chunks.try_next().await.map_err(|error| S3Error::from_store_error(&error))?;
        StreamBody::new(stream::iter(first.map(Ok)).chain(chunks).map_ok(Frame::data)).boxed_unsync()
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// Returns the response headers for this range of an object.
fn response_headers(result: &GetResult, status: StatusCode, range: &Range<u64>) -> HeaderMap {
    let meta = &result.meta;
    // Preallocated, because growing a `HeaderMap` rehashes it.
    let mut map = HeaderMap::with_capacity(12);
    let headers = &mut map;
    if status != StatusCode::NOT_MODIFIED {
        headers.insert(CONTENT_LENGTH, (range.end - range.start).into());
    }
    if status == StatusCode::PARTIAL_CONTENT {
        let last = range.end.saturating_sub(1);
        set_header(headers, CONTENT_RANGE, &format!("bytes {}-{last}/{}", range.start, meta.size));
    }
    headers.insert(ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });

    for (name, value) in ObjectHeaders::from_response(result).iter() {
        headers.append(name, value.clone());
    }
    headers.entry(CONTENT_TYPE).or_insert(OCTET_STREAM);
    // HTTP dates before 1970 cannot be formatted.
    set_header(
        headers,
        LAST_MODIFIED,
        &httpdate::fmt_http_date(SystemTime::from(meta.last_modified).max(SystemTime::UNIX_EPOCH)),
    );

    if let Some(etag) = &meta.e_tag {
        set_header(headers, ETAG, &quoted(etag));
    }
    if let Some(version) = &meta.version {
        set_header(headers, HeaderName::from_static("x-amz-version-id"), version);
    }
    mark_stale(headers, result.extensions.get::<StaleResponse>().copied());
    map
}

/// Adds `Warning` and `Age` headers to a stale response that was served from the cache during an outage.
pub(crate) fn mark_stale(headers: &mut HeaderMap, stale: Option<StaleResponse>) {
    let Some(StaleResponse { age }) = stale else { return };
    set_header(
        headers,
        WARNING,
        "110 loghold \"the bucket does not respond: this is its last cached response\"",
    );
    set_header(headers, AGE, &age.as_secs().to_string());
}

/// Sets a header, and skips an invalid value, which may come from a store.
fn set_header(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns an `ETag` in quotes, as HTTP requires. Some stores omit them.
pub(crate) fn quoted(etag: &str) -> String {
    if etag.ends_with('"') { etag.to_owned() } else { format!("\"{etag}\"") }
}

/// Returns whether the tag list of a conditional header matches `etag`.
fn etag_matches(tags: &str, etag: &str) -> bool {
    let bare = |tag: &str| tag.trim().trim_start_matches("W/").trim_matches('"').to_owned();
    tags.trim() == "*" || tags.split(',').any(|tag| bare(tag) == bare(etag))
}
