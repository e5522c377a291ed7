//! Reads the headers of a request. A header that would change what a request does is used or refused. Pure.

use std::fmt::Display;

use hyper::header::{
    ACCEPT, CONTENT_ENCODING, CONTENT_RANGE, HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH,
    IF_UNMODIFIED_SINCE, TRANSFER_ENCODING,
};
use intake::Packing;

use crate::server::http::reply::Problem;

pub(super) const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub(super) const LAST_EVENT_ID: &str = "last-event-id";

/// Returns the value of a header that may be given once. It has to be ASCII, and must not be empty.
pub(super) fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let wrong = |what| Problem::invalid(format!("the header {name} {what}"));
    // A request has few headers, so this is quicker than making a key of the name.
    let mut values = headers.iter().filter(|(given, _)| **given == *name).map(|(_, value)| value);
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(wrong("is given twice"));
    }
    match value.to_str().map_err(|_| wrong("has characters that are not ASCII"))?.trim() {
        "" => Err(wrong("is empty: give it a value, or leave it out")),
        text => Ok(Some(text)),
    }
}

/// Parses the value of a header that may be given once.
pub(super) fn parsed<T, E: Display>(
    headers: &HeaderMap,
    name: &str,
    read: fn(&str) -> Result<T, E>,
) -> Result<Option<T>, Problem> {
    let wrong = |text, problem| Problem::invalid(format!("the header {name} is {text:?}: {problem}"));
    single(headers, name)?.map(|text| read(text).map_err(|problem| wrong(text, problem))).transpose()
}

/// Returns whether the client names this media type among those that it accepts. The weight 0 excludes it.
pub(super) fn accepts(headers: &HeaderMap, kind: &str) -> bool {
    accepted(headers).iter().any(|known| known == kind)
}

/// Returns the media types that the client accepts, with the best first. Those of one weight keep their order.
pub(super) fn accepted(headers: &HeaderMap) -> Vec<String> {
    let weighed = |item: &String| {
        let mut parts = item.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default().to_owned();
        (kind, parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0_f32))
    };
    let mut all: Vec<_> =
        items(headers, &ACCEPT).iter().map(weighed).filter(|(_, weight)| *weight > 0.0).collect();
    all.sort_by(|(_, one), (_, other)| other.total_cmp(one));
    all.into_iter().map(|(kind, _)| kind).collect()
}

/// Fails if the body is compressed, or encoded in another way that would have to be undone.
pub(super) fn expect_plain_body(headers: &HeaderMap) -> Result<(), Problem> {
    for (name, plain) in [(CONTENT_ENCODING, "identity"), (TRANSFER_ENCODING, "chunked")] {
        if let Some(coding) = items(headers, &name).iter().find(|coding| *coding != plain) {
            let detail = format!("a body with the {name} {coding} cannot be read here");
            return Err(Problem::new("unsupported", detail).hint("send the body uncompressed"));
        }
    }
    Ok(())
}

/// Returns how the body is compressed. Fails if it is encoded in a way that cannot be undone.
pub(super) fn packing(headers: &HeaderMap) -> Result<Option<Packing>, Problem> {
    if let Some(coding) = items(headers, &TRANSFER_ENCODING).iter().find(|coding| *coding != "chunked") {
        let detail = format!("a body with the {TRANSFER_ENCODING} {coding} cannot be read here");
        return Err(Problem::new("unsupported", detail).hint("name a compression in Content-Encoding"));
    }
    Ok(Packing::parse(&items(headers, &CONTENT_ENCODING))?)
}

/// Fails if a change is to be made only under a condition, or only in part. No path can do that.
pub(super) fn expect_unconditional(headers: &HeaderMap) -> Result<(), Problem> {
    let conditions = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE, CONTENT_RANGE];
    headers
        .keys()
        .filter(|name| conditions.contains(name))
        .try_for_each(|name| expect_none(headers, name.as_str()))
}

/// Fails if a header is given that this path cannot obey.
pub(super) fn expect_none(headers: &HeaderMap, name: &str) -> Result<(), Problem> {
    if headers.contains_key(name) {
        return Err(Problem::invalid(format!("the header {name} would have no effect here: leave it out")));
    }
    Ok(())
}

/// Returns the items of a header that is a list, in lower case. A list may be spread over several lines.
fn items(headers: &HeaderMap, name: &HeaderName) -> Vec<String> {
    let items = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let items = items.map(|item| String::from_utf8_lossy(item.trim_ascii()).to_ascii_lowercase());
    items.filter(|item| !item.is_empty()).collect()
}
