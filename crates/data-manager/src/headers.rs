//! Request headers for HTTP sources that need authentication, selected by URL prefix. Pure.

use std::collections::BTreeMap;
use std::fmt;

use percent_encoding::percent_decode_str;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use url::Url;

use crate::error::{Error, ErrorKind, Result};

/// The maximum number of headers of one prefix. Servers commonly reject a request with more than 100.
const HEADERS_MAX: usize = 64;

/// Headers that select the bytes of a response, frame a message, or address a proxy. A download depends on their
/// values, so only the HTTP client sets them.
const RESERVED_NAMES: [&str; 19] = [
    "Accept-Encoding",
    "Connection",
    "Content-Length",
    "Content-Range",
    "Expect",
    "Host",
    "If-Match",
    "If-Modified-Since",
    "If-None-Match",
    "If-Range",
    "If-Unmodified-Since",
    "Keep-Alive",
    "Proxy-Authorization",
    "Proxy-Connection",
    "Range",
    "TE",
    "Trailer",
    "Transfer-Encoding",
    "Upgrade",
];

/// The headers that HTTP sources send, by URL prefix.
///
/// Set them in [`Options::headers`](crate::Options::headers), and renew them with
/// [`Hold::set_headers`](crate::Hold::set_headers).
///
/// A request gets the headers of the longest prefix that matches its URL, and no others. A prefix matches the whole
/// origin (scheme, host and port) and whole path segments. Mirrors and the targets of redirects are matched by their
/// own URLs, so headers never leave their prefix. Neither `Debug` nor an error shows a header.
///
/// ```
/// use data_manager::{Hold, Options, RequestHeaders};
///
/// # let dir = tempfile::tempdir().unwrap();
/// let mut options = Options::new(dir.path());
/// options.headers.insert("https://data.example/private", "Authorization", "Bearer first")?;
/// let manager = Hold::open(options)?;
///
/// let mut renewed = RequestHeaders::default();
/// renewed.insert("https://data.example/private", "Authorization", "Bearer second")?;
/// manager.set_headers(renewed);
/// # Ok::<(), data_manager::Error>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
#[doc(alias("authorization", "token", "credentials"))]
pub struct RequestHeaders {
    /// No map is empty, and every value is marked as sensitive, which keeps it out of HTTP/2's compression table.
    by_prefix: BTreeMap<Prefix, HeaderMap>,
}

/// A URL prefix in normal form, so that all spellings of it are equal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    /// The scheme and the host in lower case, and the port unless it is the default.
    origin: String,
    /// The percent-decoded path segments.
    segments: Vec<Vec<u8>>,
}

/// A prefix of a header file, with the headers that were read for it so far.
struct Section {
    line_number: usize,
    prefix: Prefix,
    headers: HeaderMap,
}

impl RequestHeaders {
    /// Parses a header file. Each URL prefix is in brackets, and is followed by its headers, one on each line.
    ///
    /// ```text
    /// # A comment takes a whole line.
    /// [https://data.example/private]
    /// Authorization: Bearer TOKEN
    /// ```
    ///
    /// Blank lines, indentation, CRLF and a byte order mark are ignored.
    ///
    /// # Errors
    /// Returns `Invalid` as [`RequestHeaders::insert`] does, for a prefix without headers, and for a duplicate prefix
    /// or header. The message has the line's number, but none of its text.
    pub fn parse(text: &str) -> Result<RequestHeaders> {
        let mut sections: Vec<Section> = Vec::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let line_number = index + 1;
            parse_line(line.trim(), line_number, &mut sections)
                .map_err(|error| at_line(line_number, &error))?;
        }

        let mut by_prefix = BTreeMap::new();
        for Section { line_number, prefix, headers } in sections {
            if headers.is_empty() {
                return Err(at_line(line_number, &invalid("the URL prefix has no headers")));
            }
            if by_prefix.insert(prefix, headers).is_some() {
                return Err(at_line(line_number, &invalid("duplicate URL prefix")));
            }
        }
        Ok(RequestHeaders { by_prefix })
    }

    /// Sets a header for the URLs below `prefix`, replacing any earlier value.
    ///
    /// # Errors
    /// Returns `Invalid` if the prefix is not a plain `http` or `https` URL, if the name or the value is malformed, or
    /// if only the HTTP client may set the header, such as `Range`, `Host`, `Accept-Encoding` or `If-Match`.
    pub fn insert(&mut self, prefix: &str, name: &str, value: &str) -> Result<()> {
        let prefix = Prefix::parse(prefix)?;
        let name = parse_name(name)?;
        let value = parse_value(value)?;
        insert_header(self.by_prefix.entry(prefix).or_default(), name, value)
    }

    /// Returns the headers of the longest prefix that matches a URL.
    pub(crate) fn of(&self, url: &Url) -> Option<&HeaderMap> {
        if self.by_prefix.is_empty() {
            return None;
        }

        let mut prefix = Prefix::of(url);
        if prefix.has_hidden_parent() {
            // The server may resolve the path to any other one, so only a prefix of the whole origin is certain.
            prefix.segments.clear();
        }
        loop {
            if let Some(headers) = self.by_prefix.get(&prefix) {
                return Some(headers);
            }
            prefix.segments.pop()?;
        }
    }
}

/// Shows only the number of prefixes, because any other part may be a secret.
impl fmt::Debug for RequestHeaders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestHeaders").field("prefixes", &self.by_prefix.len()).finish_non_exhaustive()
    }
}

impl Prefix {
    fn parse(text: &str) -> Result<Prefix> {
        let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| invalid("the URL prefix must be a valid http:// or https:// URL"))?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid("the URL prefix must not have a user name or a password"));
        }
        if url.query().is_some() || url.fragment().is_some() {
            return Err(invalid("the URL prefix must not have a query or a fragment"));
        }
        if text.contains('*') {
            return Err(invalid("the URL prefix must not have a wildcard; it matches every path below it"));
        }

        let mut prefix = Prefix::of(&url);
        if prefix.has_hidden_parent() {
            return Err(invalid("the URL prefix must not have an encoded `..`"));
        }
        prefix.segments.pop_if(|last| last.is_empty());
        Ok(prefix)
    }

    /// Returns the longest prefix of a URL. The URL parser has already resolved `.` and `..`.
    fn of(url: &Url) -> Prefix {
        let mut segments = Vec::new();
        if let Some(encoded) = url.path_segments() {
            segments.extend(encoded.map(|segment| percent_decode_str(segment).collect::<Vec<u8>>()));
        }
        Prefix { origin: url.origin().ascii_serialization(), segments }
    }

    /// Returns whether a segment contains a `..` that only some servers resolve, as in `..%2F`, `..%5C` and `..;`.
    fn has_hidden_parent(&self) -> bool {
        let is_separator = |byte: &u8| matches!(byte, b'/' | b'\\' | b';');
        self.segments.iter().any(|segment| segment.split(is_separator).any(|part| part == b".."))
    }
}

/// Adds a trimmed line of a header file to `sections`.
fn parse_line(line: &str, line_number: usize, sections: &mut Vec<Section>) -> Result<()> {
    if line.is_empty() || line.starts_with('#') {
        return Ok(());
    }
    if let Some(rest) = line.strip_prefix('[') {
        let prefix = rest.strip_suffix(']').ok_or_else(|| invalid("expected `]` at the end of the line"))?;
        sections.push(Section { line_number, prefix: Prefix::parse(prefix)?, headers: HeaderMap::new() });
        return Ok(());
    }

    // A URL without brackets looks like the header `https`. The previous prefix would then get this one's headers.
    let header = line.split_once(':').filter(|header| !header.1.starts_with("//"));
    let Some((name, value)) = header else {
        return Err(invalid("expected `Name: value`, or a URL prefix in brackets"));
    };
    let Some(section) = sections.last_mut() else {
        return Err(invalid("expected a URL prefix in brackets before the first header"));
    };

    let name = parse_name(name.trim_end())?;
    if section.headers.contains_key(&name) {
        return Err(invalid("duplicate header for this URL prefix"));
    }
    insert_header(&mut section.headers, name, parse_value(value)?)
}

/// Parses a header's name. HTTP allows more characters, but in practice they mean a misplaced host name or secret.
fn parse_name(name: &str) -> Result<HeaderName> {
    if let Some(reserved) = RESERVED_NAMES.iter().find(|reserved| reserved.eq_ignore_ascii_case(name)) {
        return Err(invalid(format!(
            "the header {reserved} cannot be set, because the HTTP client controls it"
        )));
    }
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    let parsed = HeaderName::from_bytes(name.as_bytes()).ok().filter(|_| is_plain);
    parsed.ok_or_else(|| invalid("a header name must consist of letters, digits, `-` and `_`"))
}

fn parse_value(value: &str) -> Result<HeaderValue> {
    let value = value.trim_ascii();
    if value.is_empty() {
        return Err(invalid("the header's value is empty"));
    }
    let parsed = HeaderValue::from_str(value).ok().filter(|_| value.is_ascii());
    let mut parsed = parsed.ok_or_else(|| invalid("a header's value must be one line of printable ASCII"))?;
    parsed.set_sensitive(true);
    Ok(parsed)
}

fn insert_header(headers: &mut HeaderMap, name: HeaderName, value: HeaderValue) -> Result<()> {
    if headers.len() >= HEADERS_MAX && !headers.contains_key(&name) {
        return Err(invalid(format!("a URL prefix can have at most {HEADERS_MAX} headers")));
    }
    headers.insert(name, value);
    Ok(())
}

/// The message must not quote the input: a secret may be in any part of a malformed line.
fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, message)
}

fn at_line(line_number: usize, error: &Error) -> Error {
    invalid(format!("line {line_number}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key_of<'a>(headers: &'a RequestHeaders, url: &str) -> Option<&'a str> {
        Some(headers.of(&Url::parse(url).unwrap())?.get("key")?.to_str().unwrap())
    }

    #[test]
    fn the_longest_prefix_of_whole_origin_and_whole_segments_wins() {
        let text = "[https://A.example:443]\nKey: origin\n[https://a.example/data/]\nKey: data\n\
                    [https://a.example/data/é x]\nKey: deep\n[https://a.example/other]\nOther: 1\n\
                    [http://b.example:81/data]\nKey: b";
        let headers = RequestHeaders::parse(text).unwrap();
        for (url, expected) in [
            ("https://a.example", Some("origin")),
            ("HTTPS://user@A.EXAMPLE:443/database", Some("origin")),
            ("https://a.example/Data/1", Some("origin")),
            ("https://a.example/data?v=1", Some("data")),
            ("https://a.example/x/../%64ata/1..2", Some("data")),
            ("https://a.example/data/%c3%a9%20x/1", Some("deep")),
            ("https://a.example/data/..%2Fx", Some("origin")),
            ("https://a.example/other/1", None),
            ("https://a.example.evil/data", None),
            ("https://a.example@evil.example/data", None),
            ("https://a.example:444/data", None),
            ("http://a.example/data", None),
            ("http://b.example:81/data/1", Some("b")),
            ("http://b.example/data/1", None),
            ("http://b.example:81/data%2F1", None),
            ("http://b.example:81/data/../1", None),
            ("http://b.example:81/data/%2e%2E/1", None),
            ("http://b.example:81/data/%2e%2e%5c1", None),
            ("http://b.example:81/data/..;/1", None),
        ] {
            assert_eq!(key_of(&headers, url), expected, "{url}");
        }
    }

    #[test]
    fn a_file_may_have_a_byte_order_mark_crlf_comments_and_indentation() {
        let text = "\u{feff}# Tokens\r\n\r\n[ https://a.example ]\r\n  # old\r\n\tkey :  a: b #c \r\n";
        let mut expected = RequestHeaders::default();
        expected.insert("https://a.example/", "Key", "a: b #c").unwrap();
        assert_eq!(RequestHeaders::parse(text).unwrap(), expected);
    }

    #[test]
    fn an_error_names_the_line_and_shows_none_of_it() {
        for (line, expected) in [
            ("secret", "expected `Name: value`"),
            ("https://b.example/secret", "in brackets"),
            ("secret.example:8080", "a header name"),
            ("Bearer secret: x", "a header name"),
            (": secret", "a header name"),
            ("secret:", "is empty"),
            ("Other: “secret”", "printable ASCII"),
            ("Other: secret\rHost: b", "printable ASCII"),
            ("KEY: secret", "duplicate header"),
            ("range: secret", "Range cannot be set"),
            ("If-None-Match: secret", "If-None-Match cannot be set"),
            ("[https://b.example] secret", "expected `]`"),
            ("[s3://secret]", "http:// or https://"),
            ("[https://secret@b.example]", "user name"),
            ("[https://b.example/?secret]", "query"),
            ("[https://*.secret.example]", "wildcard"),
            ("[https://b.example/..%2Fsecret]", "encoded"),
            ("[https://b.example/secret]", "has no headers"),
            ("[https://A.example:443/]\nKey: secret", "duplicate URL prefix"),
        ] {
            let error =
                RequestHeaders::parse(&format!("[https://a.example]\nKey: secret\n{line}")).unwrap_err();
            let message = error.to_string();
            assert!(message.starts_with("line 3: ") && message.contains(expected), "{line}: {message}");
            assert!(!format!("{error:?}").contains("secret"), "{error:?}");
        }
        assert!(RequestHeaders::parse("Key: secret").unwrap_err().to_string().contains("before the first"));
    }

    #[test]
    fn a_prefix_has_a_limited_number_of_headers() {
        let mut headers = RequestHeaders::default();
        for number in 0..HEADERS_MAX {
            headers.insert("https://a.example", &format!("Key-{number}"), "1").unwrap();
        }
        headers.insert("https://a.example", "Key-0", "2").unwrap();
        assert!(headers.insert("https://a.example", "Other", "1").is_err());
    }
}
