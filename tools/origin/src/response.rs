//! The response of a correct server, with ranges, conditional requests and `ETag`s. `injection` adds the faults.

use std::fmt::Display;
use std::ops::Range;

use crate::content::Content;
use crate::request::{Request, RequestedRange};
use crate::script::{Framing, Response};

/// A file as a response describes it.
#[derive(Clone, Debug)]
pub(crate) struct File {
    pub(crate) len: u64,
    pub(crate) etag: Option<String>,
    pub(crate) content_type: &'static str,
    pub(crate) content: Content,
}

/// Returns the response to a request for `range` of a file.
pub(crate) fn correct_response(request: &Request, file: &File, range: RequestedRange) -> Response {
    let header = |name| request.entry.header(name);
    // The comparison is strong: a weak tag equals nothing. Dates never match, because the server sends none.
    let is_current =
        |tag: &str| file.etag.as_deref().is_some_and(|etag| !etag.starts_with("W/") && tag.trim() == etag);
    let names_file = |tags: &str| tags.trim() == "*" || tags.split(',').any(is_current);
    if header("if-match").is_some_and(|tags| !names_file(tags)) {
        return Response::text(412, "the file is another one\n");
    }
    if header("if-none-match").is_some_and(names_file) {
        let headers = file.etag.clone().map(|etag| ("ETag", etag)).into_iter().collect();
        return Response { headers, framing: Framing::None, ..Response::text(304, "") };
    }
    let range = if header("if-range").is_none_or(is_current) { range } else { RequestedRange::Whole };
    match range.within(file.len) {
        None => of_file(200, file, 0..file.len),
        Some(Ok(range)) => part(file, range, file.len),
        Some(Err(_)) => Response::text(416, "").with("Content-Range", &format!("bytes */{}", file.len)),
    }
}

pub(crate) fn part(file: &File, range: Range<u64>, total: impl Display) -> Response {
    let value = format!("bytes {}-{}/{total}", range.start, range.end.saturating_sub(1));
    of_file(206, file, range).with("Content-Range", &value)
}

pub(crate) fn of_file(status: u16, file: &File, range: Range<u64>) -> Response {
    let etag = file.etag.clone().map(|etag| ("ETag", etag));
    let headers = [("Content-Type", file.content_type.to_owned()), ("Accept-Ranges", "bytes".to_owned())];
    Response {
        status,
        headers: headers.into_iter().chain(etag).collect(),
        framing: Framing::Length(range.end - range.start),
        source: file.content.clone(),
        range,
    }
}
