//! Parses a request: its method, path, range and headers.

use std::ops::Range;

use percent_encoding::percent_decode_str;

use crate::log::LogEntry;

/// The largest head of a request. The response to a longer one is 431.
pub(crate) const HEAD_BYTES_MAX: usize = 64 << 10;

/// The highest number of header lines. The response to more is 431.
const HEADERS_MAX: usize = 100;

#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// What the log shows of it.
    pub(crate) entry: LogEntry,
    /// The target as it was sent.
    pub(crate) target: String,
    pub(crate) keeps_alive: bool,
    pub(crate) range: RequestedRange,
}

/// The requested part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestedRange {
    Whole,
    /// From this offset up to an end that is not included, or up to the end of the file.
    From(u64, Option<u64>),
    /// This many bytes at the end of the file.
    Last(u64),
}

impl RequestedRange {
    /// Parses a `Range` header. Several ranges, other units and invalid values count as no range, as the
    /// standard allows.
    pub(crate) fn parse(value: Option<&str>) -> RequestedRange {
        let bounds = value.and_then(|value| value.trim().strip_prefix("bytes=")?.split_once('-'));
        let Some((first, last)) = bounds else { return RequestedRange::Whole };
        match (number(first), number(last)) {
            (Some(first), Some(last)) if first <= last => {
                RequestedRange::From(first, Some(last.saturating_add(1)))
            }
            (Some(first), None) if last.is_empty() => RequestedRange::From(first, None),
            (None, Some(count)) if first.is_empty() => RequestedRange::Last(count),
            _ => RequestedRange::Whole,
        }
    }

    /// Returns the requested bytes of a file with this length: `None` for the whole file, and `Err` if the
    /// range has no bytes.
    pub(crate) fn within(self, len: u64) -> Option<Result<Range<u64>, OutOfRange>> {
        let range = match self {
            RequestedRange::Whole => return None,
            RequestedRange::From(first, end) => first..end.unwrap_or(len).min(len),
            RequestedRange::Last(count) => len.saturating_sub(count)..len,
        };
        Some(if range.is_empty() { Err(OutOfRange) } else { Ok(range) })
    }

    /// Returns the range as the log shows it.
    pub(crate) fn logged(self, len: Option<u64>) -> Option<(u64, Option<u64>)> {
        match self {
            RequestedRange::Whole => None,
            RequestedRange::From(first, end) => Some((first, end)),
            RequestedRange::Last(count) => Some((len?.saturating_sub(count), None)),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OutOfRange;

/// Returns a request and the length of its head, or `None` if more bytes are needed.
///
/// # Errors
/// The status to respond with before the connection is closed.
pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Request, usize)>, u16> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut raw = httparse::Request::new(&mut headers);
    let len = match raw.parse(bytes) {
        Ok(httparse::Status::Complete(len)) => len,
        Ok(httparse::Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return Ok(None),
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Err(431),
        Err(_) => return Err(400),
    };

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let target = raw.path.unwrap_or_default();
    let (path, query) = target.split_once('?').map_or((target, None), |(path, query)| (path, Some(query)));
    let entry = LogEntry {
        method: raw.method.unwrap_or_default().to_owned(),
        path: decoded(path.trim_start_matches('/')),
        query: query.map(str::to_owned),
        headers: raw.headers.iter().map(|header| (header.name.to_owned(), text(header.value))).collect(),
        ..LogEntry::default()
    };

    let wants_more = match entry.header("connection").map(str::to_ascii_lowercase).as_deref() {
        Some("close") => false,
        Some("keep-alive") => true,
        _ => raw.version == Some(1),
    };
    // The body of a request is not read, so nothing after such a head is a request.
    let has_body = entry.header("content-length").is_some_and(|len| len.trim() != "0")
        || entry.header("transfer-encoding").is_some();
    let keeps_alive = wants_more && !has_body;
    let range = RequestedRange::parse(entry.header("range"));
    Ok(Some((Request { entry, target: target.to_owned(), keeps_alive, range }, len)))
}

/// Parses digits only. The standard library would also accept a sign.
fn number(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

fn decoded(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails when a range is off by one, or nonsense is taken for a range.
    #[test]
    fn ranges_are_understood_and_nonsense_is_no_range() {
        let within = |value, len| RequestedRange::parse(Some(value)).within(len);
        assert_eq!(within("bytes=0-0", 10), Some(Ok(0..1)));
        assert_eq!(within("bytes=2-", 10), Some(Ok(2..10)));
        assert_eq!(within("bytes=2-99", 10), Some(Ok(2..10)));
        assert_eq!(within("bytes=-3", 10), Some(Ok(7..10)));
        assert_eq!(within("bytes=-30", 10), Some(Ok(0..10)));
        assert_eq!(within("bytes=10-", 10), Some(Err(OutOfRange)));
        assert_eq!(within("bytes=-0", 10), Some(Err(OutOfRange)));
        assert_eq!(within("bytes=0-18446744073709551615", 10), Some(Ok(0..10)));
        for nonsense in ["bytes=-", "bytes=5-4", "bytes=0-1,3-4", "bytes=+1-2", "lines=1-2", "bytes=a-b", ""]
        {
            assert_eq!(within(nonsense, 10), None, "{nonsense}");
        }
    }

    /// Fails when a path is decoded twice, or a broken escape is a panic.
    #[test]
    fn paths_are_decoded_once() {
        assert_eq!(decoded("a%20b/%2525%2"), "a b/%25%2");
        assert_eq!(decoded("%e4%zz%"), "\u{fffd}%zz%");
    }
}
