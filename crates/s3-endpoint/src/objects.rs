//! Reads objects, and ranges of them.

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
    Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload, ObjectMeta, ObjectStore,
};

use crate::answer::{Answer, Refusal, whole};
use crate::request::{ObjectCall, range};

/// The type of an object that has none.
const ANY_BYTES: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// Answers a HEAD or GET request for an object.
pub(crate) async fn object(
    store: &dyn ObjectStore,
    location: &Path,
    call: &ObjectCall,
    headers: &HeaderMap,
    reader: Reader,
) -> Answer {
    let wanted = wanted(call, headers)?;
    let get = async |range: Option<GetRange>, head: bool, reader: &Reader| {
        let mut extensions = Extensions::default();
        extensions.insert(reader.clone());
        let options =
            GetOptions { range, head, version: call.version.clone(), extensions, ..GetOptions::default() };
        store.get_opts(location, options).await
    };
    let is_beyond =
        |found: &GetResult| wanted.as_ref().is_some_and(|range| range.as_range(found.meta.size).is_err());
    let may_get_all = wanted.is_some() && !call.is_head && headers.contains_key(IF_RANGE);
    let found = match get(wanted.clone().filter(|_| !call.is_head), call.is_head, &reader).await {
        // The version that `If-Range` names is lost.
        Err(Error::Precondition { .. }) if may_get_all && !headers.contains_key(IF_MATCH) => None,
        Err(error @ Error::Generic { .. }) if wanted.is_some() && !call.is_head => {
            Some(get(None, true, &reader).await.ok().filter(is_beyond).ok_or_else(|| Refusal::of(&error))?)
        }
        found => Some(found.map_err(|error| Refusal::of(&error))?),
    };
    // A client that has a part of another version gets all of this one.
    match found {
        Some(found) if is_range_of(headers, &found.meta) => judged(found, wanted, call, headers).await,
        Some(found) if !may_get_all => judged(found, None, call, headers).await,
        _ => {
            let reader = Reader { if_match: header(headers, IF_MATCH).map(str::to_owned), ..reader };
            judged(get(None, false, &reader).await.map_err(|error| Refusal::of(&error))?, None, call, headers)
                .await
        }
    }
}

/// Answers a request for an object of which only the description is needed.
pub(crate) async fn without_bytes(
    meta: ObjectMeta,
    from_memory: Option<FromMemory>,
    call: &ObjectCall,
    headers: &HeaderMap,
) -> Answer {
    let (payload, range) = (GetResultPayload::Stream(stream::empty().boxed()), 0..meta.size);
    let (attributes, mut extensions): (_, Extensions) = Default::default();
    from_memory.map(|from_memory| extensions.insert(from_memory));
    judged(GetResult { payload, meta, range, attributes, extensions }, wanted(call, headers)?, call, headers)
        .await
}

/// Returns the range that a request asks for.
fn wanted(call: &ObjectCall, headers: &HeaderMap) -> Result<Option<GetRange>, Refusal> {
    // A condition that cannot be read must not count as met, and a part and a range cannot both be sent.
    let is_unreadable = |name| headers.get(name).is_some_and(|value| value.to_str().is_err());
    if is_unreadable(IF_MATCH)
        || is_unreadable(IF_RANGE)
        || (call.is_first_part && headers.contains_key(RANGE))
    {
        return Err(Refusal::BAD_ARGUMENT);
    }
    Ok(if call.is_first_part { Some(GetRange::Offset(0)) } else { range(header(headers, RANGE)) })
}

/// Answers with what the store has given, if that meets the conditions and has the range.
async fn judged(
    found: GetResult,
    wanted: Option<GetRange>,
    call: &ObjectCall,
    headers: &HeaderMap,
) -> Answer {
    let size = found.meta.size;
    // The one part of an empty object is no range, and no `Content-Range` could describe it.
    let wanted = wanted.filter(|_| !(call.is_first_part && size == 0));
    let status = match judge(headers, &found.meta)? {
        StatusCode::OK if wanted.is_some() => StatusCode::PARTIAL_CONTENT,
        status => status,
    };
    // The last 0 bytes, and the last bytes of an empty object, are not valid ranges.
    let range = wanted.and_then(|wanted| wanted.as_range(size).ok()).filter(|range| !range.is_empty());
    if status == StatusCode::PARTIAL_CONTENT && range.is_none() {
        return Err(Refusal::beyond(size));
    }
    let is_without_body = call.is_head || status == StatusCode::NOT_MODIFIED || size == 0;
    let mut answer = answer(found, status, range.unwrap_or(0..size), is_without_body).await?;
    for (name, value) in &call.shown {
        put(answer.headers_mut(), HeaderName::from_static(name), value);
    }
    // A browser must not run a stored page as one of this address, because it could read all buckets here.
    if answer.headers().get(CONTENT_TYPE) != Some(&ANY_BYTES) {
        answer.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
    Ok(answer)
}

fn time(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(header(headers, name)?).ok()
}

/// Returns what the store needs to know about a request. `listed` is the object's version in a list from memory.
pub(crate) fn reader(headers: &HeaderMap, listed: Option<String>, has_tls: bool) -> Reader {
    let if_range =
        || header(headers, IF_RANGE).filter(|tag| tag.contains('"') && headers.contains_key(RANGE));
    let if_match = header(headers, IF_MATCH).or_else(if_range).map(str::to_owned);
    Reader { if_match, listed, sends_files: !has_tls }
}

/// Whether the client wants a range of this version, and not all of it.
fn is_range_of(headers: &HeaderMap, meta: &ObjectMeta) -> bool {
    match (header(headers, IF_RANGE), time(headers, IF_RANGE)) {
        (None, _) => true,
        (Some(_), Some(time)) => seconds(time) == seconds(meta.last_modified.into()),
        (Some(tag), None) => names(tag, meta.e_tag.as_deref().unwrap_or_default()),
    }
}

/// Compares the version with the conditions of the request.
fn judge(headers: &HeaderMap, meta: &ObjectMeta) -> Result<StatusCode, Refusal> {
    let etag = meta.e_tag.as_deref().unwrap_or_default();
    let is_newer = |than: SystemTime| seconds(meta.last_modified.into()) > seconds(than);
    let is_refused = match header(headers, IF_MATCH) {
        Some(tags) => !names(tags, etag),
        None => time(headers, IF_UNMODIFIED_SINCE).is_some_and(is_newer),
    };
    if is_refused {
        return Err(Refusal::REPLACED);
    }
    let is_known = match header(headers, IF_NONE_MATCH) {
        Some(tags) => names(tags, etag),
        None => time(headers, IF_MODIFIED_SINCE).is_some_and(|since| !is_newer(since)),
    };
    Ok(if is_known { StatusCode::NOT_MODIFIED } else { StatusCode::OK })
}

/// Returns whole seconds, because headers have no finer times.
fn seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

async fn answer(found: GetResult, status: StatusCode, range: Range<u64>, is_without_body: bool) -> Answer {
    let headers = described(&found, status, &range);
    let body = if is_without_body {
        whole(bytes::Bytes::new())
    } else {
        // Waits for the first bytes before the headers are sent. So an early failure becomes an error status,
        // after which clients repeat the request, and not a body that breaks off.
        let mut pieces = found.into_stream();
        let first = pieces.try_next().await.map_err(|error| Refusal::of(&error))?;
        StreamBody::new(stream::iter(first.map(Ok)).chain(pieces).map_ok(Frame::data)).boxed_unsync()
    };
    let mut answer = Response::new(body);
    (*answer.status_mut(), *answer.headers_mut()) = (status, headers);
    Ok(answer)
}

/// Returns the headers of an answer with this range of an object.
fn described(found: &GetResult, status: StatusCode, range: &Range<u64>) -> HeaderMap {
    // A map that grows is built anew each time.
    let (meta, mut all) = (&found.meta, HeaderMap::with_capacity(12));
    let headers = &mut all;
    if status != StatusCode::NOT_MODIFIED {
        headers.insert(CONTENT_LENGTH, (range.end - range.start).into());
    }
    if status == StatusCode::PARTIAL_CONTENT {
        let last = range.end.saturating_sub(1);
        put(headers, CONTENT_RANGE, &format!("bytes {}-{last}/{}", range.start, meta.size));
    }
    headers.insert(ACCEPT_RANGES, const { HeaderValue::from_static("bytes") });
    for (name, value) in Stored::of(found).iter() {
        headers.append(name, value.clone());
    }
    headers.entry(CONTENT_TYPE).or_insert(ANY_BYTES);
    // The format has no dates before 1970.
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
    mark(headers, found.extensions.get::<FromMemory>().copied());
    all
}

/// Marks an answer from memory, which was used because the bucket does not answer, and adds its age.
pub(crate) fn mark(headers: &mut HeaderMap, from_memory: Option<FromMemory>) {
    let Some(FromMemory { age }) = from_memory else { return };
    put(headers, WARNING, "110 loghold \"the bucket does not answer: this is what it said last\"");
    put(headers, AGE, &age.as_secs().to_string());
}

/// Adds a header. A value that a header cannot contain is left out, because it may come from a store.
fn put(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns an `ETag` in quotes, as every response needs it. Some stores leave them out.
pub(crate) fn quoted(etag: &str) -> String {
    if etag.ends_with('"') { etag.to_owned() } else { format!("\"{etag}\"") }
}

/// Returns true if the tags of a condition include this one.
fn names(tags: &str, etag: &str) -> bool {
    let bare = |tag: &str| tag.trim().trim_start_matches("W/").trim_matches('"').to_owned();
    tags.trim() == "*" || tags.split(',').any(|tag| bare(tag) == bare(etag))
}
