//! `GetObject` and `HeadObject`, with byte ranges and conditional requests.

use std::ops::Range;
use std::time::SystemTime;

use buckets::{FromMemory, Reader, Stored};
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

use crate::answer::{Answer, Refusal, whole};
use crate::request::{ObjectCall, range};

/// The content type of an object that has none.
const ANY_BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Handles a GET or HEAD request for an object.
pub(crate) async fn object(
    store: &dyn ObjectStore,
    location: &Path,
    request: &ObjectCall,
    headers: &HeaderMap,
    reader: Reader,
) -> Answer {
    let requested_range = wanted(request, headers)?;
    let get = async |range: Option<GetRange>, head: bool, reader: &Reader| {
        let mut extensions = Extensions::default();
        extensions.insert(reader.clone());
        let options =
            GetOptions { range, head, version: request.version.clone(), extensions, ..GetOptions::default() };
        store.get_opts(location, options).await
    };
    let is_out_of_range = |result: &GetResult| {
        requested_range.as_ref().is_some_and(|range| range.as_range(result.meta.size).is_err())
    };
    let may_get_all = requested_range.is_some() && !request.is_head && headers.contains_key(IF_RANGE);
    let store_range = if request.is_head { None } else { requested_range.clone() };
    let result = match get(store_range, request.is_head, &reader).await {
        // The version named by `If-Range` no longer exists.
        Err(Error::Precondition { .. }) if may_get_all && !headers.contains_key(IF_MATCH) => None,
        Err(error @ Error::Generic { .. }) if requested_range.is_some() && !request.is_head => Some(
            get(None, true, &reader).await.ok().filter(is_out_of_range).ok_or_else(|| Refusal::of(&error))?,
        ),
        result => Some(result.map_err(|error| Refusal::of(&error))?),
    };
    // If `If-Range` names another version, the client gets the whole current object.
    match result {
        Some(result) if is_range_of(headers, &result.meta) => {
            judged(result, requested_range, request, headers).await
        }
        Some(result) if !may_get_all => judged(result, None, request, headers).await,
        _ => {
            let reader = Reader { if_match: header(headers, IF_MATCH).map(str::to_owned), ..reader };
            judged(
                get(None, false, &reader).await.map_err(|error| Refusal::of(&error))?,
                None,
                request,
                headers,
            )
            .await
        }
    }
}

/// Responds from an object's metadata alone, with an empty body.
pub(crate) async fn without_bytes(
    meta: ObjectMeta,
    stale: Option<FromMemory>,
    request: &ObjectCall,
    headers: &HeaderMap,
) -> Answer {
    let payload = GetResultPayload::Stream(stream::empty().boxed());
    let range = 0..meta.size;
    let attributes = Attributes::default();
    let mut extensions = Extensions::default();
    if let Some(stale) = stale {
        extensions.insert(stale);
    }
    judged(
        GetResult { payload, meta, range, attributes, extensions },
        wanted(request, headers)?,
        request,
        headers,
    )
    .await
}

/// Returns the requested byte range. Part number 1 counts as the range of the whole object.
fn wanted(request: &ObjectCall, headers: &HeaderMap) -> Result<Option<GetRange>, Refusal> {
    // An unparsable precondition must not count as met, and `partNumber` cannot be combined with `Range`.
    let is_unreadable = |name| headers.get(name).is_some_and(|value| value.to_str().is_err());
    if is_unreadable(IF_MATCH)
        || is_unreadable(IF_RANGE)
        || (request.is_first_part && headers.contains_key(RANGE))
    {
        return Err(Refusal::BAD_ARGUMENT);
    }
    Ok(if request.is_first_part { Some(GetRange::Offset(0)) } else { range(header(headers, RANGE)) })
}

/// Checks the preconditions and the range against the store's result, and builds the response.
async fn judged(
    result: GetResult,
    requested_range: Option<GetRange>,
    request: &ObjectCall,
    headers: &HeaderMap,
) -> Answer {
    let size = result.meta.size;
    // Part 1 of an empty object is not treated as a range, because no `Content-Range` can describe it.
    let requested_range = if request.is_first_part && size == 0 { None } else { requested_range };
    let status = match judge(headers, &result.meta)? {
        StatusCode::OK if requested_range.is_some() => StatusCode::PARTIAL_CONTENT,
        status => status,
    };
    // A suffix range is unsatisfiable if its length is 0 or the object is empty.
    let range = requested_range
        .and_then(|requested_range| requested_range.as_range(size).ok())
        .filter(|range| !range.is_empty());
    if status == StatusCode::PARTIAL_CONTENT && range.is_none() {
        return Err(Refusal::beyond(size));
    }
    let is_without_body = request.is_head || status == StatusCode::NOT_MODIFIED || size == 0;
    let mut response = answer(result, status, range.unwrap_or(0..size), is_without_body).await?;
    for (name, value) in &request.shown {
        put(response.headers_mut(), HeaderName::from_static(name), value);
    }
    // Prevents stored cross-site scripting: an HTML object that ran under this origin could read all buckets.
    if response.headers().get(CONTENT_TYPE) != Some(&ANY_BYTES) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
    Ok(response)
}

fn time(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(header(headers, name)?).ok()
}

/// Returns the request details that the store's layers need. `listed` is the object's `ETag` in a cached listing.
pub(crate) fn reader(headers: &HeaderMap, listed: Option<String>, has_tls: bool) -> Reader {
    let if_range =
        || header(headers, IF_RANGE).filter(|tag| tag.contains('"') && headers.contains_key(RANGE));
    let if_match = header(headers, IF_MATCH).or_else(if_range).map(str::to_owned);
    Reader { if_match, listed, sends_files: !has_tls }
}

/// Returns whether `If-Range` is absent or matches this version, so that the requested range applies.
fn is_range_of(headers: &HeaderMap, meta: &ObjectMeta) -> bool {
    match (header(headers, IF_RANGE), time(headers, IF_RANGE)) {
        (None, _) => true,
        (Some(_), Some(time)) => seconds(time) == seconds(meta.last_modified.into()),
        (Some(tag), None) => names(tag, meta.e_tag.as_deref().unwrap_or_default()),
    }
}

/// Evaluates the conditional headers against the object. Returns 200 or 304, or fails with 412.
fn judge(headers: &HeaderMap, meta: &ObjectMeta) -> Result<StatusCode, Refusal> {
    let etag = meta.e_tag.as_deref().unwrap_or_default();
    let is_newer = |than: SystemTime| seconds(meta.last_modified.into()) > seconds(than);
    let precondition_failed = match header(headers, IF_MATCH) {
        Some(tags) => !names(tags, etag),
        None => time(headers, IF_UNMODIFIED_SINCE).is_some_and(is_newer),
    };
    if precondition_failed {
        return Err(Refusal::REPLACED);
    }
    let is_unmodified = match header(headers, IF_NONE_MATCH) {
        Some(tags) => names(tags, etag),
        None => time(headers, IF_MODIFIED_SINCE).is_some_and(|since| !is_newer(since)),
    };
    Ok(if is_unmodified { StatusCode::NOT_MODIFIED } else { StatusCode::OK })
}

/// Returns Unix time in seconds, which is the resolution of HTTP dates.
fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

async fn answer(result: GetResult, status: StatusCode, range: Range<u64>, is_without_body: bool) -> Answer {
    let headers = described(&result, status, &range);
    let body = if is_without_body {
        whole(bytes::Bytes::new())
    } else {
        // Wait for the first bytes before sending the headers. An early failure then becomes an error status, which
        // clients retry, instead of a truncated body.
        let mut chunks = result.into_stream();
        let first = chunks.try_next().await.map_err(|error| Refusal::of(&error))?;
        StreamBody::new(stream::iter(first.map(Ok)).chain(chunks).map_ok(Frame::data)).boxed_unsync()
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    Ok(response)
}

/// Returns the response headers for this range of an object.
fn described(result: &GetResult, status: StatusCode, range: &Range<u64>) -> HeaderMap {
    let meta = &result.meta;
    // Preallocated, because growing a `HeaderMap` rehashes it.
    let mut map = HeaderMap::with_capacity(12);
    let headers = &mut map;
    if status != StatusCode::NOT_MODIFIED {
        headers.insert(CONTENT_LENGTH, (range.end - range.start).into());
    }
    if status == StatusCode::PARTIAL_CONTENT {
        let last = range.end.saturating_sub(1);
        put(headers, CONTENT_RANGE, &format!("bytes {}-{last}/{}", range.start, meta.size));
    }
    headers.insert(ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
    for (name, value) in Stored::of(result).iter() {
        headers.append(name, value.clone());
    }
    headers.entry(CONTENT_TYPE).or_insert(ANY_BYTES);
    // HTTP dates before 1970 cannot be formatted.
    put(
        headers,
        LAST_MODIFIED,
        &httpdate::fmt_http_date(SystemTime::from(meta.last_modified).max(SystemTime::UNIX_EPOCH)),
    );
    if let Some(etag) = &meta.e_tag {
        put(headers, ETAG, &quoted(etag));
    }
    if let Some(version) = &meta.version {
        put(headers, HeaderName::from_static("x-amz-version-id"), version);
    }
    mark(headers, result.extensions.get::<FromMemory>().copied());
    map
}

/// Adds `Warning` and `Age` headers to a stale response that was served from the cache during an outage.
pub(crate) fn mark(headers: &mut HeaderMap, stale: Option<FromMemory>) {
    let Some(FromMemory { age }) = stale else { return };
    put(headers, WARNING, "110 loghold \"the bucket does not answer: this is what it said last\"");
    put(headers, AGE, &age.as_secs().to_string());
}

/// Sets a header, and skips an invalid value, which may come from a store.
fn put(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns an `ETag` in quotes, as HTTP requires. Some stores omit them.
pub(crate) fn quoted(etag: &str) -> String {
    if etag.ends_with('"') { etag.to_owned() } else { format!("\"{etag}\"") }
}

/// Returns whether the tag list of a conditional header matches `etag`.
fn names(tags: &str, etag: &str) -> bool {
    let bare = |tag: &str| tag.trim().trim_start_matches("W/").trim_matches('"').to_owned();
    tags.trim() == "*" || tags.split(',').any(|tag| bare(tag) == bare(etag))
}
