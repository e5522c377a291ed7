//! Request header parsing. A header that would change the meaning of a request is either honored or rejected, never
//! ignored. No I/O.

use std::fmt::Display;

use hyper::header::{
    ACCEPT, CONTENT_ENCODING, CONTENT_RANGE, HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH,
    IF_UNMODIFIED_SINCE, TRANSFER_ENCODING,
};
use intake::Compression;

use crate::http::response::Problem;

pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub(crate) const LAST_EVENT_ID: &str = "last-event-id";

/// Returns the value of a single-valued header. Fails if the header is repeated, empty or not ASCII.
pub(crate) fn single_header<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let invalid = |reason| Problem::invalid(format!("the header {name} {reason}"));
    // A request has few headers, so a linear scan is faster than parsing and hashing the name.
    let mut values = headers.iter().filter(|(key, _)| **key == *name).map(|(_, value)| value);
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(invalid("is given twice"));
    }
    match value.to_str().map_err(|_| invalid("contains non-ASCII characters"))?.trim() {
        "" => Err(invalid("is empty: set a value, or omit it")),
        text => Ok(Some(text)),
    }
}

/// Parses the value of a single-valued header.
pub(crate) fn parse_header<T, E: Display>(
    headers: &HeaderMap,
    name: &str,
    parse: fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Problem> {
    let Some(text) = single_header(headers, name)? else { return Ok(None) };
    match parse(text) {
        Ok(value) => Ok(Some(value)),
        Err(error) => Err(Problem::invalid(format!("the header {name} is {text:?}: {error}"))),
    }
}

/// Returns whether `Accept` lists exactly this media type, with a weight above 0.
pub(crate) fn accepts(headers: &HeaderMap, media_type: &str) -> bool {
    accepted_media_types(headers).iter().any(|candidate| candidate == media_type)
}

/// Returns the media types in `Accept` by descending weight. Types of equal weight keep their order.
pub(crate) fn accepted_media_types(headers: &HeaderMap) -> Vec<String> {
    let with_weight = |item: &String| {
        let mut parts = item.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or_default().to_owned();
        (media_type, parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0_f32))
    };
    let mut weighted: Vec<_> =
        list_items(headers, &ACCEPT).iter().map(with_weight).filter(|(_, weight)| *weight > 0.0).collect();
    weighted.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    weighted.into_iter().map(|(media_type, _)| media_type).collect()
}

/// Fails if the body has a content or transfer encoding that would have to be decoded.
pub(crate) fn ensure_plain_body(headers: &HeaderMap) -> Result<(), Problem> {
    for (name, plain) in [(CONTENT_ENCODING, "identity"), (TRANSFER_ENCODING, "chunked")] {
        if let Some(coding) = list_items(headers, &name).iter().find(|coding| *coding != plain) {
            let detail = format!("the {name} {coding} is not supported here");
            return Err(Problem::new("unsupported", detail).hint("send the body uncompressed"));
        }
    }
    Ok(())
}

/// Returns the compression of the body. Fails on an unsupported content or transfer encoding.
pub(crate) fn content_encoding(headers: &HeaderMap) -> Result<Option<Compression>, Problem> {
    if let Some(coding) = list_items(headers, &TRANSFER_ENCODING).iter().find(|coding| *coding != "chunked") {
        let detail = format!("the {TRANSFER_ENCODING} {coding} is not supported");
        return Err(Problem::new("unsupported", detail).hint("specify the compression in Content-Encoding"));
    }
    Ok(Compression::parse(&list_items(headers, &CONTENT_ENCODING))?)
}

/// Rejects conditional and partial writes (`If-Match`, `Content-Range` and so on), which no route supports.
pub(crate) fn ensure_unconditional(headers: &HeaderMap) -> Result<(), Problem> {
    let conditions = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE, CONTENT_RANGE];
    headers
        .keys()
        .filter(|name| conditions.contains(name))
        .try_for_each(|name| ensure_absent(headers, name.as_str()))
}

/// Fails if the request has a header that the route cannot honor.
pub(crate) fn ensure_absent(headers: &HeaderMap, name: &str) -> Result<(), Problem> {
    if headers.contains_key(name) {
        return Err(Problem::invalid(format!("the header {name} has no effect on this route: omit it")));
    }
    Ok(())
}

/// Returns the items of a comma-separated header in lower case. The list may span several header lines.
fn list_items(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let items = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let items = items.map(|item| String::from_utf8_lossy(item.trim_ascii()).to_ascii_lowercase());
    items.filter(|item| !item.is_empty()).collect()
}
