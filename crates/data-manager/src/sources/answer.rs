//! Interprets the status and the headers of an HTTP response to a request for bytes. Pure.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures_util::stream;
use reqwest::StatusCode;
use reqwest::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, DATE, ETAG, HeaderMap, RETRY_AFTER,
};
use url::Url;

use crate::data_source::{FetchRequest, FetchResponse, SourceError, SourceErrorKind, Validator};
use crate::sources::failure::SourceResult;
use crate::text::parse_digits;

/// The longest wait that a response can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(5);
/// A longer `ETag` is ignored, because it would be written to disk and sent with every range.
const ETAG_BYTES_MAX: usize = 512;

/// A source may send less than the requested range, but at least this much, so that a file does not take
/// countless requests.
const PART_BYTES_MIN: u64 = 64 << 10;

/// Checks a response, which must have the requested range, a part of it, or the whole object. Returns it with
/// an empty body. `now` is the wall clock, which is used for a `Retry-After` date if the server sends no
/// `Date`.
pub(super) fn judge(
    request: &FetchRequest,
    status: StatusCode,
    headers: &HeaderMap,
    now: SystemTime,
) -> SourceResult<FetchResponse> {
    match status {
        StatusCode::OK | StatusCode::PARTIAL_CONTENT => {}
        // A condition has failed, although the request had none.
        StatusCode::PRECONDITION_FAILED if request.validator.is_none() => {
            return Err(SourceError::permanent(format!("the source answered {status}")));
        }
        _ => return Err(failure_of_status(status, headers, now)),
    }
    check_encoding(headers)?;
    let validator = strong_validator(headers);
    let length = headers.get(CONTENT_LENGTH).and_then(|value| parse_digits(value.to_str().ok()?.trim()));
    let (offset, length, total) = match (status, &request.range) {
        (StatusCode::PARTIAL_CONTENT, Some(range)) => {
            let (sent, total) = part(range, length, headers)?;
            check_version(request.validator.as_ref(), validator.as_ref())?;
            (sent.start, Some(sent.end - sent.start), total)
        }
        (StatusCode::PARTIAL_CONTENT, None) => {
            return Err(SourceError::transient("a part (206) was sent where the whole was asked for"));
        }
        _ => (0, length, length),
    };
    Ok(FetchResponse { offset, total, length, validator, body: Box::pin(stream::empty()) })
}

/// Checks the version of a part, because only parts of the same version are ever joined.
fn check_version(wanted: Option<&Validator>, found: Option<&Validator>) -> SourceResult<()> {
    match (wanted, found) {
        (Some(wanted), Some(found)) if wanted != found => Err(SourceError::changed(format!(
            "the object is another version: ETag {} was asked for, {} sent",
            wanted.0, found.0
        ))),
        // It is unknown whether this is the same version, so the part cannot be joined to older ones.
        (Some(wanted), None) => Err(SourceError::changed(format!(
            "a part (206) without a strong ETag, where ETag {} was asked for",
            wanted.0
        ))),
        _ => Ok(()),
    }
}

/// Which part of an object was sent, and the length of the object, if it is known.
type Part = (Range<u64>, Option<u64>);

/// Returns the part that was sent, if it is in `range`.
fn part(range: &Range<u64>, length: Option<u64>, headers: &HeaderMap) -> SourceResult<Part> {
    let text = headers.get(CONTENT_RANGE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let Some((sent, total)) = content_range(text) else {
        return Err(SourceError::transient(format!("a part (206) with Content-Range {text:?}")));
    };
    let wanted_end = total.map_or(range.end, |total| total.min(range.end));
    let is_enough = sent.end == wanted_end || total.is_none() || sent.end - sent.start >= PART_BYTES_MIN;
    if sent.start != range.start || sent.end > wanted_end || !is_enough {
        return Err(SourceError::transient(format!(
            "bytes {}..{} were asked for, Content-Range {text:?} sent",
            range.start, range.end
        )));
    }
    if length.is_some_and(|length| length != sent.end - sent.start) {
        return Err(SourceError::transient(format!("Content-Range {text:?} with another Content-Length")));
    }
    Ok((sent, total))
}

/// Parses `bytes FIRST-LAST/TOTAL`. Returns a half-open range that is not empty, and the total, or `None` for
/// `*`. The range ends within the total.
fn content_range(text: &str) -> Option<Part> {
    let (unit, rest) = text.trim().split_once(' ')?;
    let (range, total) = rest.trim().split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let sent = parse_digits(first)?..parse_digits(last)?.checked_add(1)?;
    let total = if total == "*" { None } else { Some(parse_digits(total)?) };
    let is_sound = unit.eq_ignore_ascii_case("bytes")
        && sent.start < sent.end
        && total.is_none_or(|total| sent.end <= total);
    is_sound.then_some((sent, total))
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
    SourceError { retry_after, ..SourceError::new(kind, format!("the source answered {status}")) }
}

/// Returns an error for an encoded body. Lengths, ranges and digests would be those of other bytes, and a
/// small response could expand to a huge one.
fn check_encoding(headers: &HeaderMap) -> SourceResult<()> {
    let names = headers.get_all(CONTENT_ENCODING).iter();
    for name in names.flat_map(|value| value.as_bytes().split(|&byte| byte == b',')) {
        let name = name.trim_ascii();
        // `aws-chunked` is the encoding of the upload. Some stores repeat it, but send plain bytes.
        let is_plain = [b"".as_slice(), b"identity", b"aws-chunked"]
            .iter()
            .any(|plain| name.eq_ignore_ascii_case(plain));
        if !is_plain {
            return Err(SourceError::permanent(format!(
                "the source sends Content-Encoding {:?} though identity was asked for",
                String::from_utf8_lossy(name)
            )));
        }
    }
    Ok(())
}

/// Returns whether a response is declared as an HTML page, although none was requested. A URL that ends in
/// `/` is a listing, which is a page.
pub(super) fn is_odd_page(url: &Url, headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let is_page = kind.get(..9).is_some_and(|kind| kind.eq_ignore_ascii_case("text/html"));
    let name = url.path_segments().and_then(|mut segments| segments.next_back()).unwrap_or_default();
    let extension = Path::new(name).extension().unwrap_or_default();
    let is_page_wanted =
        name.is_empty() || ["html", "htm"].iter().any(|page| extension.eq_ignore_ascii_case(page));
    is_page && !is_page_wanted
}

/// Returns an error if an HTML page was sent instead of the file. Networks send sign-in pages and proxies
/// send error pages with status 200. These begin with a tag. A file that its server wrongly declares as a
/// page does not.
pub(super) fn check_beginning(bytes: &[u8]) -> SourceResult<()> {
    if bytes.trim_ascii_start().starts_with(b"<") {
        return Err(SourceError::transient(
            "an HTML page was sent in place of the file: a sign-in or error page?",
        ));
    }
    Ok(())
}

/// Returns a strong `ETag` as it was sent. Weak, malformed and very long ones are ignored.
fn strong_validator(headers: &HeaderMap) -> Option<Validator> {
    let text = headers.get(ETAG)?.to_str().ok()?.trim();
    let inner = text.strip_prefix('"')?.strip_suffix('"')?;
    (!inner.contains('"') && text.len() <= ETAG_BYTES_MAX).then(|| Validator(text.to_owned()))
}

/// Returns how long the source asks the caller to wait. The header has seconds or a date. A date is compared
/// with the server's own clock, if the server sends it.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let wait = if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        // A number that does not fit means a very long time.
        Duration::from_secs(text.parse().unwrap_or(u64::MAX))
    } else {
        let until = httpdate::parse_http_date(text).ok()?;
        let sent = headers.get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        until.duration_since(sent.unwrap_or(now)).unwrap_or_default()
    };
    Some(wait.min(RETRY_AFTER_MAX))
}
