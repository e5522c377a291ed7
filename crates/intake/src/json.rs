//! Splits JSON into records. Each top-level value is a record, except that a top-level array yields one for each
//! element.

use std::borrow::Cow;

use crate::error::{Error, invalid_encoding};
use crate::fast_path::object_len;
use crate::value::{Expected, minify, skip_value};
use crate::window::Window;

pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The record separator, which precedes each value in a JSON text sequence (RFC 7464).
const RECORD_SEPARATOR: u8 = 0x1e;

#[derive(Clone, Debug, Default)]
pub(crate) struct JsonReader {
    state: ParserState,
    /// The number of top-level values started so far.
    top_level_values: u64,
    /// Whether a top-level array had an element that is not an object.
    has_non_object_element: bool,
    /// The end of the previous top-level value.
    previous_end: Option<ValueEnd>,
    /// Whether invalid UTF-8 stays in its record, as in a line of a log.
    keeps_invalid_bytes: bool,
    closers: Vec<u8>,
    minified: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct ValueEnd {
    line: u64,
    /// Whether the top-level JSON value ended with `}` or `]`.
    has_bracket: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ParserState {
    #[default]
    TopLevel,
    FirstElement,
    LaterElement,
}

impl JsonReader {
    pub(crate) fn next<'a>(&'a mut self, window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
        match self.find_record(window) {
            Ok(true) => {}
            Err(Error::Malformed(_) | Error::InvalidJson(_)) if window.leaves_record_open() => {
                return Ok(None);
            }
            Ok(false) => return window.check(0).map(|()| None),
            Err(error) => return Err(error),
        }

        window.begin_record();
        let line = window.line();
        let fast_path_len = object_len(window.buffered());
        if let Some(len) = fast_path_len {
            window.advance(len);
        } else {
            let skipped = skip_value(window, &mut self.closers);
            let may_continue = skipped.is_err() || window.record().last().is_some_and(u8::is_ascii_digit);
            if may_continue && window.leaves_record_open() {
                return Ok(None);
            }
            skipped.map_err(|expected| syntax_error(window, expected))?;
        }

        let record = window.record();
        window.check(record.len())?;
        if !(self.keeps_invalid_bytes || record.is_ascii())
            && let Err(error) = simdutf8::compat::from_utf8(record)
        {
            let before = record.get(..error.valid_up_to()).unwrap_or_default();
            return Err(invalid_encoding(line + memchr::memchr_iter(b'\n', before).count() as u64));
        }

        if self.state == ParserState::TopLevel {
            self.previous_end = Some(ValueEnd { line: window.line(), has_bracket: record.ends_with(b"}") });
        }
        if fast_path_len.is_some() || memchr::memchr2(b'\n', b'\r', record).is_none() {
            return Ok(Some(record));
        }
        minify(record, &mut self.minified);
        Ok(Some(&self.minified))
    }

    /// Advances the input to the first byte of the next record. Returns whether there is one.
    fn find_record(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        loop {
            let next = discard_whitespace(window);
            match (self.state, next) {
                (ParserState::TopLevel, None) => return Ok(false),
                (ParserState::TopLevel, Some(RECORD_SEPARATOR)) => window.advance(1),
                // The input may be several concatenated files, each of which may start with a byte order mark.
                (ParserState::TopLevel, Some(0xef))
                    if window.fill_until(|ahead| ahead.len() >= 3).starts_with(BYTE_ORDER_MARK) =>
                {
                    window.advance(BYTE_ORDER_MARK.len());
                }
                (ParserState::TopLevel, Some(first)) => {
                    // Only objects and arrays may share a line. Otherwise `2024 10` or `007` would parse as several numbers.
                    if let Some(previous) = self.previous_end
                        && previous.line == window.line()
                        && !(previous.has_bracket && matches!(first, b'{' | b'['))
                    {
                        return Err(syntax_error(window, "the end of the line"));
                    }
                    self.top_level_values += 1;
                    self.ensure_unambiguous(window)?;
                    if first != b'[' {
                        return Ok(true);
                    }
                    window.advance(1);
                    self.state = ParserState::FirstElement;
                }
                (_, Some(b']')) => {
                    window.advance(1);
                    self.state = ParserState::TopLevel;
                    self.previous_end = Some(ValueEnd { line: window.line(), has_bracket: true });
                }
                (ParserState::FirstElement, _) => return self.begin_element(window),
                (ParserState::LaterElement, Some(b',')) => {
                    window.advance(1);
                    return self.begin_element(window);
                }
                (ParserState::LaterElement, _) => return Err(syntax_error(window, "`,` or `]`")),
            }
        }
    }

    fn begin_element(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        self.state = ParserState::LaterElement;
        self.has_non_object_element |=
            discard_whitespace(window).is_some_and(|first| !matches!(first, b'{' | b']'));
        self.ensure_unambiguous(window)?;
        Ok(true)
    }

    /// Rejects input with several top-level values if one is an array of non-objects, such as `[1,"a"]`. Each such
    /// array is probably a row, and must not be split into one record per cell.
    fn ensure_unambiguous(&self, window: &Window<'_>) -> Result<(), Error> {
        if self.has_non_object_element && self.top_level_values > 1 {
            return Err(Error::Malformed(format!(
                "line {}: one of several JSON values is an array of non-objects, which could be one record or \
                 many: wrap it in an object, such as {{\"row\":[1,2]}}",
                window.line()
            )));
        }
        Ok(())
    }
}

/// Parses bytes that must be exactly one JSON object, and returns it as a single-line record. It comes from a log or its
/// shipper, which would drop a refused line, so its strings may have invalid UTF-8.
pub(crate) fn parse_single_object(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes).trim_ascii();
    if object_len(bytes) == Some(bytes.len()) {
        return Ok(bytes.into());
    }
    let mut window = Window::new(Box::new(bytes), bytes.len());
    let mut json = JsonReader { keeps_invalid_bytes: true, ..JsonReader::default() };
    let first = if bytes.starts_with(b"{") { json.next(&mut window)?.map(<[u8]>::to_vec) } else { None };
    match first {
        Some(record) if json.next(&mut window)?.is_none() => Ok(record.into()),
        _ => Err(Error::Malformed("expected exactly one JSON object".to_owned())),
    }
}

/// Returns whether a line is exactly one JSON object.
pub fn is_json_object(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"{") && parse_single_object(line).is_ok()
}

/// Skips whitespace without keeping it in the buffer, and peeks at the next byte.
pub(crate) fn discard_whitespace(window: &mut Window<'_>) -> Option<u8> {
    loop {
        window.begin_record();
        match window.peek()? {
            b' ' | b'\t' | b'\r' => window.advance(1),
            b'\n' => {
                window.advance(1);
                window.count_lines(1);
            }
            byte => return Some(byte),
        }
    }
}

fn syntax_error(window: &mut Window<'_>, expected: Expected) -> Error {
    let found = match window.peek() {
        None => "the end of the input".to_owned(),
        Some(b'\n' | b'\r') => "the end of the line".to_owned(),
        Some(byte @ b' '..=b'~') => format!("`{}`", char::from(byte)),
        Some(byte) => format!("the byte {byte:#04x}"),
    };
    if let Err(error) = window.check(0) {
        return error;
    }
    let line = window.line();
    let column = window.column();
    Error::InvalidJson(format!(
        "line {line}, column {column}: the JSON is broken: expected {expected}, found {found}"
    ))
}
