//! Validates the status and the headers of an HTTP response to a range request, for the HTTP source and the object
//! store source. It has workarounds for servers and proxies that handle ranges incorrectly. Pure.
//!
//! The *object* is the file at the source, and its *total* is its length. A *part* is the range of it that one response
//! contains. A *validator* is a strong `ETag`, which identifies the object's version. The *declared length* is the
//! `Content-Length`.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures_util::stream;
use reqwest::StatusCode;
use reqwest::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, DATE, ETAG, HeaderMap, RETRY_AFTER,
};
use url::Url;

use crate::data_source::{FetchRequest, FetchResponse, Sent, SourceError, SourceErrorKind, Validator};
use crate::sources::failure::SourceResult;
use crate::text::parse_digits;

/// The upper limit for `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(5);
/// A longer `ETag` is ignored, because it would be written to disk and sent with every range.
const ETAG_BYTES_MAX: usize = 512;

/// A source may send less than the requested range, but at least this much, so that a file does not take
/// countless requests.
const PART_BYTES_MIN: u64 = 64 << 10;

/// A response may begin before the requested range, as with caches that keep whole blocks. Up to this many leading
/// bytes are read and dropped. Beyond that, the caller gets the actual offset, and requests the whole object.
const LEAD_BYTES_MAX: u64 = 16 << 20;

/// A server that limits the length of its parts mostly does so at a multiple of one of these.
const ROUND_BYTES: [u64; 2] = [1 << 20, 1_000_000];

/// The length of the range that is tried after a longer one was rejected.
const SHORT_RANGE_BYTES: u64 = 1 << 20;

/// A response that has passed the checks.
pub(super) struct AcceptedResponse {
    /// The response, with an empty body in place of the real one, which the caller attaches.
    pub(super) sent: Sent,
    /// How many bytes at the start of the body precede the requested range, and must be dropped.
    pub(super) lead_bytes: u64,
}

/// Checks a response, which must have the beginning of the requested range, or the whole object. `now` is the
/// wall clock, which is used for a `Retry-After` date if the server sends no `Date`.
pub(super) fn validate(
    request: &FetchRequest,
    status: StatusCode,
    headers: &HeaderMap,
    now: SystemTime,
) -> SourceResult<AcceptedResponse> {
    match status {
        StatusCode::OK | StatusCode::PARTIAL_CONTENT => {}
        // The request had no `If-Match`, so this status cannot mean that the object has changed.
        StatusCode::PRECONDITION_FAILED if request.validator.is_none() => {
            return Err(SourceError::permanent(format!("the source returned {status}")));
        }
        _ => return Err(failure_of_status(status, headers, now)),
    }

    let encoding = encoding(headers);
    let validator = strong_validator(headers);
    let declared_length = content_length(headers);

    let mut offset = 0;
    let mut lead_bytes = 0;
    let (length, total) = match (extent(status, declared_length, headers)?, &request.range) {
        (Extent::Whole { length, total }, _) => (length, total),
        (Extent::Part(sent_range, total), Some(range)) => {
            check_part(range, &sent_range, total)?;
            check_version(request.validator.as_ref(), validator.as_ref())?;
            lead_bytes =
                Some(range.start - sent_range.start).filter(|lead| *lead <= LEAD_BYTES_MAX).unwrap_or(0);
            offset = sent_range.start + lead_bytes;
            (Some(sent_range.end - offset), total)
        }
        (Extent::Part(..), None) => {
            return Err(SourceError::transient("a partial response (206) to a request for the whole object"));
        }
    };

    // A server that compresses on the fly sends no `Content-Length`, and its range counts uncompressed bytes. The
    // body's length is then unknown.
    let length = length.filter(|_| encoding.is_none() || declared_length.is_some());
    let response = FetchResponse { offset, total, length, validator, body: Box::pin(stream::empty()) };
    Ok(AcceptedResponse { sent: Sent { response, encoding }, lead_bytes })
}

/// Returns whether a response to a range request claims to be the whole object, but may be only a part: its length is
/// that of the range, or a round number at which the server may have cut it.
///
/// Some servers honour a range without saying so, and only a request without a range reveals that. Short responses are
/// exempt: they are mostly whole small files, whose known size is checked anyway.
pub(super) fn may_be_part(request: &FetchRequest, status: StatusCode, headers: &HeaderMap) -> bool {
    let requested_length = requested_bytes(request);
    let declared_length = content_length(headers);
    let claims_whole_object =
        status == StatusCode::OK && content_range(content_range_text(headers), declared_length).is_none();
    // Some servers are off by one in the length of a range.
    let is_round = |length: u64| ROUND_BYTES.iter().any(|round| length.saturating_add(1) % round <= 2);
    let may_be_cut = |length| length == requested_length || (length < requested_length && is_round(length));
    claims_whole_object
        && declared_length.is_some_and(|length| length >= PART_BYTES_MIN && may_be_cut(length))
}

/// Returns whether a status may reject only the range of a request, and not the object. Firewalls and proxies use these
/// statuses to forbid ranges, or long ranges.
pub(super) fn may_reject_range(request: &FetchRequest, status: StatusCode) -> bool {
    request.range.is_some() && is_rejection(status)
}

/// Returns the fallback requests after a range was rejected: one for the whole object, and one for a short range. In
/// the middle of an object the short range comes first, because it keeps the bytes received so far.
pub(super) fn fallback_requests(request: &FetchRequest) -> Vec<FetchRequest> {
    let mut ranges = vec![None];
    if let Some(range) = request.range.as_ref().filter(|_| requested_bytes(request) > SHORT_RANGE_BYTES) {
        // The short range goes second (index 1) at the start of the object, and first (index 0) elsewhere.
        ranges.insert(usize::from(range.start == 0), Some(range.start..range.start + SHORT_RANGE_BYTES));
    }
    ranges.into_iter().map(|range| FetchRequest { range, ..request.clone() }).collect()
}

/// Returns whether the response to a fallback request should be used instead of the rejection. An error is used
/// unless it is another rejection. A success for the short range is used only if it is marked as a part, because the
/// caller does not know that less was requested.
pub(super) fn replaces_rejection(fallback: &FetchRequest, status: StatusCode, headers: &HeaderMap) -> bool {
    if !status.is_success() {
        return !is_rejection(status);
    }
    fallback.range.is_none()
        || matches!(extent(status, content_length(headers), headers), Ok(Extent::Part(..)))
}

fn is_rejection(status: StatusCode) -> bool {
    matches!(status.as_u16(), 400 | 403 | 413 | 501)
}

/// Returns the length of the requested range, or 0 if there is none.
pub(super) fn requested_bytes(request: &FetchRequest) -> u64 {
    request.range.as_ref().map_or(0, |range| range.end.saturating_sub(range.start))
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    parse_digits(headers.get(CONTENT_LENGTH)?.to_str().ok()?.trim())
}

fn content_range_text(headers: &HeaderMap) -> &str {
    headers.get(CONTENT_RANGE).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Checks that a part has the expected version, because parts of different versions must never be joined.
fn check_version(expected: Option<&Validator>, received: Option<&Validator>) -> SourceResult<()> {
    match (expected, received) {
        (Some(expected), Some(received)) if expected != received => Err(SourceError::changed(format!(
            "the object has changed: expected ETag {}, received {}",
            expected.0, received.0
        ))),
        // It is unknown whether this is the same version, so the part cannot be joined to older ones.
        (Some(expected), None) => Err(SourceError::changed(format!(
            "a partial response (206) without a strong ETag; expected ETag {}",
            expected.0
        ))),
        _ => Ok(()),
    }
}

/// Which part of an object was sent, and the length of the object, if it is known.
type Part = (Range<u64>, Option<u64>);

/// How much of an object a response has: all of it, or a range with the object's total if that is known.
enum Extent {
    Whole { length: Option<u64>, total: Option<u64> },
    Part(Range<u64>, Option<u64>),
}

/// Returns how much of an object a response contains. The headers take precedence over the status: some servers send a
/// whole object with 206, and some a part with 200.
fn extent(status: StatusCode, declared_length: Option<u64>, headers: &HeaderMap) -> SourceResult<Extent> {
    let text = content_range_text(headers);
    let is_partial = status == StatusCode::PARTIAL_CONTENT;
    let Some((sent_range, total)) = content_range(text, declared_length) else {
        if is_partial {
            return Err(SourceError::transient(format!(
                "a partial response (206) with Content-Range {text:?}"
            )));
        }
        return Ok(Extent::Whole { length: declared_length, total: declared_length });
    };

    let lengths_agree = declared_length.map(|length| length == sent_range.end - sent_range.start);
    match (is_partial, lengths_agree) {
        (true, Some(false)) => {
            Err(SourceError::transient(format!("Content-Range {text:?} with another Content-Length")))
        }
        // Status 200, and no `Content-Length` confirms the `Content-Range`, so the body counts as the whole object.
        // If it is only a part after all, the download notices that it ends before the total.
        (false, Some(false) | None) => {
            Ok(Extent::Whole { length: declared_length, total: total.or(declared_length) })
        }
        _ if sent_range.start == 0 && Some(sent_range.end) == total => {
            Ok(Extent::Whole { length: total, total })
        }
        _ => Ok(Extent::Part(sent_range, total)),
    }
}

/// Checks that a part contains the first byte of the requested `range`, and is not needlessly short. It may extend
/// beyond the range on either side.
fn check_part(range: &Range<u64>, sent_range: &Range<u64>, total: Option<u64>) -> SourceResult<()> {
    let wanted_end = total.map_or(range.end, |total| total.min(range.end));
    let is_enough =
        || sent_range.end >= wanted_end || total.is_none() || sent_range.end - range.start >= PART_BYTES_MIN;
    if sent_range.contains(&range.start) && is_enough() {
        return Ok(());
    }
    Err(SourceError::transient(format!(
        "bytes {range:?} were requested, but Content-Range is {sent_range:?}"
    )))
}

/// Parses `bytes FIRST-LAST/TOTAL`. Returns a half-open range that is not empty, and the total, or `None` for
/// `*`. The range ends within the total.
///
/// Some servers echo the request: they write `bytes=`, or a last byte beyond the end of the object. The latter is
/// accepted if the `declared_length` length is that of the rest of the object.
fn content_range(text: &str, declared_length: Option<u64>) -> Option<Part> {
    let (unit, rest) = text.trim().split_once([' ', '='])?;
    let (range, total) = rest.trim().split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let mut sent_range = parse_digits(first)?..parse_digits(last)?.checked_add(1)?;
    let total = if total == "*" { None } else { Some(parse_digits(total)?) };
    if let Some(total) = total.filter(|total| sent_range.end > *total) {
        sent_range.end = declared_length?.checked_add(sent_range.start).filter(|end| *end == total)?;
    }
    (unit.eq_ignore_ascii_case("bytes") && sent_range.start < sent_range.end).then_some((sent_range, total))
}

/// Returns the error for a response that has neither the object nor a part of it.
pub(super) fn failure_of_status(status: StatusCode, headers: &HeaderMap, now: SystemTime) -> SourceError {
    let kind = match status.as_u16() {
        429 | 503 => SourceErrorKind::Busy,
        // The object is not the version that `If-Match` named, or it has become shorter.
        412 | 416 => SourceErrorKind::Changed,
        408 | 425 => SourceErrorKind::Transient,
        400..=499 => SourceErrorKind::Permanent,
        // 502 and 504 mean that a proxy could not reach the source. So do 520 to 530, which a widely used
        // proxy has added.
        500..=501 | 505..=519 | 531..=599 => SourceErrorKind::Internal,
        _ => SourceErrorKind::Transient,
    };
    let retry_after = match kind {
        SourceErrorKind::Busy | SourceErrorKind::Transient | SourceErrorKind::Internal => {
            retry_after(headers, now)
        }
        _ => None,
    };
    SourceError { retry_after, ..SourceError::new(kind, format!("the source returned {status}")) }
}

/// Returns the name of the body's encoding, if it has one. A body is never decoded: lengths, ranges and digests
/// would be those of other bytes, and a small response could expand to a huge one.
fn encoding(headers: &HeaderMap) -> Option<String> {
    // `aws-chunked` is the encoding of the upload. Some stores repeat it, but send plain bytes.
    let is_plain = |name: &[u8]| {
        [b"".as_slice(), b"identity", b"aws-chunked"].iter().any(|plain| name.eq_ignore_ascii_case(plain))
    };
    let values = headers.get_all(CONTENT_ENCODING).iter();
    let names = values.flat_map(|value| value.as_bytes().split(|&byte| byte == b','));
    let name = names.map(<[u8]>::trim_ascii).find(|name| !is_plain(name))?;
    Some(String::from_utf8_lossy(name).into_owned())
}

/// Returns whether a response is declared as an HTML page, although none was requested. A URL that ends in
/// `/` is a listing, which is a page.
pub(super) fn is_unexpected_html(url: &Url, headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_html = content_type.get(..9).is_some_and(|prefix| prefix.eq_ignore_ascii_case("text/html"));
    let name = url.path_segments().and_then(|mut segments| segments.next_back()).unwrap_or_default();
    let extension = Path::new(name).extension().unwrap_or_default();
    let is_html_expected =
        name.is_empty() || ["html", "htm"].iter().any(|page| extension.eq_ignore_ascii_case(page));
    is_html && !is_html_expected
}

/// Returns an error if the first bytes of a body that is declared as HTML begin with a tag. Captive portals and
/// proxies send such pages with status 200. A data file that is only mislabelled as HTML passes.
pub(super) fn ensure_not_html(bytes: &[u8]) -> SourceResult<()> {
    if bytes.trim_ascii_start().starts_with(b"<") {
        return Err(SourceError::transient(
            "an HTML page was sent in place of the file: a login or error page?",
        ));
    }
    Ok(())
}

/// Returns a strong `ETag` as it was sent. Weak, empty, malformed and very long ones are ignored.
fn strong_validator(headers: &HeaderMap) -> Option<Validator> {
    let text = headers.get(ETAG)?.to_str().ok()?.trim();
    let unquoted = text.strip_circumfix('"', '"')?;
    (!unquoted.is_empty() && !unquoted.contains('"') && text.len() <= ETAG_BYTES_MAX)
        .then(|| Validator(text.to_owned()))
}

/// Parses `Retry-After`, which has seconds or a date. A date is compared with the server's own clock, if the response
/// has a `Date` header.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        // A number that does not fit means a very long time.
        Duration::from_secs(text.parse().unwrap_or(u64::MAX))
    } else {
        let until = httpdate::parse_http_date(text).ok()?;
        let server_now =
            headers.get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        until.duration_since(server_now.unwrap_or(now)).unwrap_or_default()
    };
    Some(wait.min(RETRY_AFTER_MAX))
}
