//! `Json`: divides JSON into records. Each value at the top is one, and an array there gives one for each element.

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
    /// The number of values at the top that have begun.
    values: u64,
    /// Whether an array at the top had an element that is no object.
    has_bare_element: bool,
    /// The line on which the last value at the top ended, and whether that value ended with a bracket.
    last: Option<(u64, bool)>,
    /// The first line with bytes that are no UTF-8. Its record keeps them.
    pub(crate) first_not_utf8: Option<u64>,
    closers: Vec<u8>,
    compacted: Vec<u8>,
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
            return window.expect_sound(0).map(|()| None);
        }
        window.begin();
        let line = window.line();
        let plain_len = object_len(window.ahead());
        match plain_len {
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
            self.last = Some((window.line(), record.ends_with(b"}")));
        }
        if plain_len.is_some() || memchr::memchr2(b'\n', b'\r', record).is_none() {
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
                // Files that were joined have a mark at each joint.
                (Place::Top, Some(0xef))
                    if window.look(|ahead| ahead.len() >= 3).starts_with(BYTE_ORDER_MARK) =>
                {
                    window.advance(BYTE_ORDER_MARK.len());
                }
                (Place::Top, Some(first)) => {
                    // Otherwise the text `2024 10` or `007` would pass as several numbers.
                    let is_joined = |(line, has_bracket): (u64, bool)| {
                        line == window.line() && !(has_bracket && matches!(first, b'{' | b'['))
                    };
                    if self.last.is_some_and(is_joined) {
                        return Err(broken(window, "the end of the line"));
                    }
                    self.values += 1;
                    if first != b'[' {
                        return self.expect_batches(window).map(|()| true);
                    }
                    self.expect_batches(window)?;
                    window.advance(1);
                    self.place = Place::FirstElement;
                }
                (_, Some(b']')) => {
                    window.advance(1);
                    (self.place, self.last) = (Place::Top, Some((window.line(), true)));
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
        self.expect_batches(window).map(|()| true)
    }

    /// Fails for lines such as `[1,"a"]`. Each is probably a row, which must not fall apart into its cells.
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

/// Returns the record of bytes that have to be exactly one object.
pub(crate) fn one_object(bytes: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes).trim_ascii();
    if object_len(bytes) == Some(bytes.len()) {
        return Ok(bytes.into());
    }
    let (mut window, mut json) = (Window::new(Box::new(bytes), bytes.len()), Json::default());
    let first = if bytes.starts_with(b"{") { json.next(&mut window)?.map(<[u8]>::to_vec) } else { None };
    match first {
        Some(record) if json.next(&mut window)?.is_none() => Ok(record.into()),
        _ => Err(Error::Broken("it is not one JSON object".to_owned())),
    }
}

/// Returns the next byte that is no white space, and keeps nothing before it in memory.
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
    let (line, column) = (window.line(), window.column());
    window.expect_sound(0).err().unwrap_or_else(|| {
        Error::Broken(format!(
            "line {line}, column {column}: the JSON is broken: expected {expected}, found {found}"
        ))
    })
}
