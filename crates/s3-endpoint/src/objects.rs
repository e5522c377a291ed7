//! Reads objects, and ranges of them.

use std::time::SystemTime;

use buckets::{FromMemory, Reader};
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use http_server::{Server, header};
use hyper::body::Frame;
use hyper::header::{
    ACCEPT_RANGES, AGE, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderMap, HeaderName,
    HeaderValue, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, IF_UNMODIFIED_SINCE, LAST_MODIFIED,
    RANGE, USER_AGENT, WARNING,
};
use hyper::{Response, StatusCode};
use object_store::path::Path;
use object_store::{Extensions, GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt};

use crate::answer::{Answer, Refusal, whole};
use crate::request::{ObjectCall, range};

/// Answers a HEAD or GET request for an object.
pub(crate) async fn object(
    store: &dyn ObjectStore,
    call: &ObjectCall,
    headers: &HeaderMap,
    reader: Reader,
) -> Answer {
    // A key that is not a plain path, such as `folder/`, never names an object here.
    let key = call.key.as_str();
    let location = Path::parse(key).ok().filter(|path| path.as_ref() == key).ok_or(Refusal::NO_KEY)?;
    // A condition that cannot be read must not count as met, and a part and a range cannot both be sent.
    let is_unreadable = |name| headers.get(name).is_some_and(|value| value.to_str().is_err());
    if is_unreadable(IF_MATCH)
        || is_unreadable(IF_RANGE)
        || (call.is_first_part && headers.contains_key(RANGE))
    {
        return Err(Refusal::BAD_ARGUMENT);
    }
    let wanted = if call.is_first_part { Some(GetRange::Offset(0)) } else { range(header(headers, RANGE)) };
    let get = async |range: Option<GetRange>| {
        let mut extensions = Extensions::default();
        extensions.insert(reader.clone());
        let options = GetOptions { range, head: call.is_head, extensions, ..GetOptions::default() };
        store.get_opts(&location, options).await
    };
    let found = match get(wanted.clone().filter(|_| !call.is_head)).await {
        Ok(found) => found,
        Err(error) if wanted.is_some() && matches!(error, object_store::Error::Generic { .. }) => {
            let beyond_end = beyond_end(store, &location, wanted.as_ref()).await;
            return Err(beyond_end.unwrap_or_else(|| Refusal::of(&error)));
        }
        Err(error) => return Err(Refusal::of(&error)),
    };
    // A client that has a part of another version gets all of this one.
    let is_other = wanted.is_some() && !is_range_of(headers, &found.meta);
    let (found, wanted) = if is_other && !call.is_head {
        (get(None).await.map_err(|error| Refusal::of(&error))?, None)
    } else {
        (found, wanted.filter(|_| !is_other))
    };
    let size = found.meta.size;
    // The last 0 bytes, and the last bytes of an empty object, are not valid ranges.
    let is_no_range = |range: &GetRange| range.as_range(size).ok().is_none_or(|range| range.is_empty());
    if wanted.as_ref().is_some_and(is_no_range) && !(call.is_first_part && size == 0) {
        return Err(Refusal::beyond(size));
    }
    let status = match judge(headers, &found.meta)? {
        StatusCode::OK if wanted.is_some() => StatusCode::PARTIAL_CONTENT,
        status => status,
    };
    let range = wanted.and_then(|wanted| wanted.as_range(size).ok()).unwrap_or(0..size);
    let mut answer = answer(found, status, range, call.is_head || status == StatusCode::NOT_MODIFIED).await?;
    for (name, value) in &call.shown {
        put(answer.headers_mut(), HeaderName::from_static(name), value);
    }
    Ok(answer)
}

fn time(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    httpdate::parse_http_date(header(headers, name)?).ok()
}

/// Requests of the same program probably belong to the same query. `listed` is the version that the reader
/// probably saw in a list, if that list came from memory.
pub(crate) fn reader(headers: &HeaderMap, listed: Option<String>, server: &Server) -> Reader {
    let program = header(headers, USER_AGENT).unwrap_or_default();
    let kind = program.bytes().fold(0, |kind: u64, byte| kind.wrapping_mul(31).wrapping_add(byte.into()));
    let if_range = || header(headers, IF_RANGE).filter(|tag| tag.contains('"'));
    let if_match = header(headers, IF_MATCH).or_else(if_range).map(str::to_owned).or(listed);
    Reader { kind, if_match, sends_files: !server.has_tls() }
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

/// Returns a refusal if the range begins after the end of the object.
async fn beyond_end(store: &dyn ObjectStore, location: &Path, wanted: Option<&GetRange>) -> Option<Refusal> {
    let size = store.head(location).await.ok()?.size;
    wanted?.as_range(size).is_err().then(|| Refusal::beyond(size))
}

async fn answer(
    found: GetResult,
    status: StatusCode,
    range: std::ops::Range<u64>,
    is_without_body: bool,
) -> Answer {
    let (meta, from_memory) = (found.meta.clone(), found.extensions.get::<FromMemory>().copied());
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
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    if status != StatusCode::NOT_MODIFIED {
        put(headers, CONTENT_LENGTH, &(range.end - range.start).to_string());
    }
    if status == StatusCode::PARTIAL_CONTENT {
        let last = range.end.saturating_sub(1);
        put(headers, CONTENT_RANGE, &format!("bytes {}-{last}/{}", range.start, meta.size));
    }
    put(headers, ACCEPT_RANGES, "bytes");
    put(headers, CONTENT_TYPE, "application/octet-stream");
    put(headers, LAST_MODIFIED, &httpdate::fmt_http_date(SystemTime::from(meta.last_modified)));
    if let Some(etag) = quoted_etag(&meta) {
        put(headers, ETAG, &etag);
    }
    mark(headers, from_memory);
    Ok(answer)
}

/// Marks an answer from memory, which was used because the bucket does not answer, and adds its age.
pub(crate) fn mark(headers: &mut HeaderMap, from_memory: Option<FromMemory>) {
    let Some(FromMemory { age }) = from_memory else { return };
    put(headers, WARNING, "110 loghold \"the bucket does not answer: this is what it said last\"");
    if let Some(age) = age {
        put(headers, AGE, &age.as_secs().to_string());
    }
}

/// Adds a header. A value that a header cannot contain is left out, because it may come from a store.
fn put(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// Returns the `ETag` in quotes, as every response needs it. Some stores, such as directories, leave them
/// out.
pub(crate) fn quoted_etag(meta: &ObjectMeta) -> Option<String> {
    let etag = meta.e_tag.as_deref()?;
    Some(if etag.ends_with('"') { etag.to_owned() } else { format!("\"{etag}\"") })
}

/// Returns true if the tags of a condition include this one.
fn names(tags: &str, etag: &str) -> bool {
    let bare = |tag: &str| tag.trim().trim_start_matches("W/").trim_matches('"').to_owned();
    tags.trim() == "*" || tags.split(',').any(|tag| bare(tag) == bare(etag))
}
