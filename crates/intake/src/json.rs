//! Splits JSON into records. Each top-level value is a record, except that a top-level array yields one for each
//! element.

use std::borrow::Cow;

use crate::error::Error;
use crate::plain::object_len;
use crate::value::{Expected, compact, pass_value};
use crate::window::Window;

pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// RFC 7464 puts this byte before each value.
const RECORD_SEPARATOR: u8 = 0x1e;

#[derive(Debug, Default)]
pub(crate) struct Json {
    place: Place,
    /// The number of top-level values started so far.
    values: u64,
    /// Whether a top-level array had an element that is not an object.
    has_bare_element: bool,
    /// The end of the previous top-level value.
    last: Option<ValueEnd>,
    /// The first line with invalid UTF-8. The record keeps those bytes unchanged.
    pub(crate) first_not_utf8: Option<u64>,
    closers: Vec<u8>,
    compacted: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct ValueEnd {
    line: u64,
    /// Whether the value ended with `}` or `]`.
    has_bracket: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Place {
    #[default]
    Top,
    FirstElement,
    LaterElement,
}

impl Json {
    pub(crate) fn next<'a>(&'a mut self, window: &'a mut Window<'_>) -> Result<Option<&'a [u8]>, Error> {
        if !self.find_record(window)? {
            window.expect_sound(0)?;
            return Ok(None);
        }
        window.begin();
        let line = window.line();
        let fast_path_len = object_len(window.ahead());
        match fast_path_len {
            Some(len) => window.advance(len),
            None => pass_value(window, &mut self.closers).map_err(|expected| broken(window, expected))?,
        }
        let record = window.record();
        window.expect_sound(record.len())?;
        if !record.is_ascii()
            && self.first_not_utf8.is_none()
            && let Err(error) = str::from_utf8(record)
        {
            let before = record.get(..error.valid_up_to()).unwrap_or_default();
            self.first_not_utf8 = Some(line + memchr::memchr_iter(b'\n', before).count() as u64);
        }
        if self.place == Place::Top {
            self.last = Some(ValueEnd { line: window.line(), has_bracket: record.ends_with(b"}") });
        }
        if fast_path_len.is_some() || memchr::memchr2(b'\n', b'\r', record).is_none() {
            return Ok(Some(record));
        }
        compact(record, &mut self.compacted);
        Ok(Some(&self.compacted))
    }

    /// Moves the window to the first byte of the next record. Returns whether there is one.
    fn find_record(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        loop {
            let next = drop_blanks(window);
            match (self.place, next) {
                (Place::Top, None) => return Ok(false),
                (Place::Top, Some(RECORD_SEPARATOR)) => window.advance(1),
                // Concatenated files may have a byte order mark at the start of each part.
                (Place::Top, Some(0xef))
                    if window.look(|ahead| ahead.len() >= 3).starts_with(BYTE_ORDER_MARK) =>
                {
                    window.advance(BYTE_ORDER_MARK.len());
                }
                (Place::Top, Some(first)) => {
                    // Only objects and arrays may share a line. Otherwise `2024 10` or `007` would parse as several numbers.
                    if let Some(previous) = self.last
                        && previous.line == window.line()
                        && !(previous.has_bracket && matches!(first, b'{' | b'['))
                    {
                        return Err(broken(window, "the end of the line"));
                    }
                    self.values += 1;
                    self.expect_batches(window)?;
                    if first != b'[' {
                        return Ok(true);
                    }
                    window.advance(1);
                    self.place = Place::FirstElement;
                }
                (_, Some(b']')) => {
                    window.advance(1);
                    self.place = Place::Top;
                    self.last = Some(ValueEnd { line: window.line(), has_bracket: true });
                }
                (Place::FirstElement, _) => return self.begin_element(window),
                (Place::LaterElement, Some(b',')) => {
                    window.advance(1);
                    return self.begin_element(window);
                }
                (Place::LaterElement, _) => return Err(broken(window, "`,` or `]`")),
            }
        }
    }

    fn begin_element(&mut self, window: &mut Window<'_>) -> Result<bool, Error> {
        self.place = Place::LaterElement;
        self.has_bare_element |= drop_blanks(window).is_some_and(|first| !matches!(first, b'{' | b']'));
        self.expect_batches(window)?;
        Ok(true)
    }

    /// Rejects input with several top-level values if one is an array of non-objects, such as `[1,"a"]`. Each such
    /// array is probably a row, and must not be split into one record per cell.
    fn expect_batches(&self, window: &Window<'_>) -> Result<(), Error> {
        if self.has_bare_element && self.values > 1 {
            return Err(Error::Broken(format!(
                "line {}: among several JSON values is an array whose elements are not objects, which could be one \
                 record or many: put it into an object, such as {{\"row\":[1,2]}}",
                window.line()
            )));
        }
        Ok(())
    }
}

/// Parses bytes that must be exactly one JSON object, and returns it as a single-line record.
pub(crate) fn one_object(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes).trim_ascii();
    if object_len(bytes) == Some(bytes.len()) {
        return Ok(bytes.into());
    }
    let mut window = Window::new(Box::new(bytes), bytes.len());
    let mut json = Json::default();
    let first = if bytes.starts_with(b"{") { json.next(&mut window)?.map(<[u8]>::to_vec) } else { None };
    match first {
        Some(record) if json.next(&mut window)?.is_none() => Ok(record.into()),
        _ => Err(Error::Broken("it is not one JSON object".to_owned())),
    }
}

/// Skips whitespace without keeping it in the buffer, and peeks at the next byte.
pub(crate) fn drop_blanks(window: &mut Window<'_>) -> Option<u8> {
    loop {
        window.begin();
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

fn broken(window: &mut Window<'_>, expected: Expected) -> Error {
    let found = match window.peek() {
        None => "the end of the input".to_owned(),
        Some(b'\n' | b'\r') => "the end of the line".to_owned(),
        Some(byte @ b' '..=b'~') => format!("`{}`", char::from(byte)),
        Some(byte) => format!("the byte {byte:#04x}"),
    };
    if let Err(error) = window.expect_sound(0) {
        return error;
    }
    let line = window.line();
    let column = window.column();
    Error::Broken(format!(
        "line {line}, column {column}: the JSON is broken: expected {expected}, found {found}"
    ))
}
