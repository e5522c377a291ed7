//! `Object`: writes the entries of a row, or of an object within it. A field that has its default is left out.

use chrono::{DateTime, Datelike, Timelike};
use intake::push_text;
use serde::Serialize;

/// Each entry ends with a comma, which [`close`] takes back after the last one.
pub(crate) struct Object<'o>(pub(crate) &'o mut Vec<u8>);

impl Object<'_> {
    /// Writes a key, and then lets a function write its value.
    #[inline]
    pub(crate) fn entry(&mut self, key: &str, value: impl FnOnce(&mut Vec<u8>)) {
        self.0.push(b'"');
        self.0.extend_from_slice(key.as_bytes());
        self.0.extend_from_slice(b"\":");
        value(self.0);
        self.0.push(b',');
    }

    pub(crate) fn text(&mut self, key: &str, text: &[u8]) {
        if !text.is_empty() {
            self.entry(key, |out| push_text(out, text));
        }
    }

    /// Writes the word for the number of an enumeration, or else its digits.
    pub(crate) fn word(&mut self, key: &str, number: i32, words: &[&str]) {
        match usize::try_from(number).ok().and_then(|place| words.get(place)) {
            Some(word) => self.text(key, word.as_bytes()),
            None => self.text(key, number.to_string().as_bytes()),
        }
    }

    /// The protocol calls an id of zeros invalid, and some exporters write it for none.
    pub(crate) fn id(&mut self, key: &str, id: &[u8]) {
        if id.iter().any(|byte| *byte > 0) {
            self.entry(key, |out| {
                let digit = |half: u8| half + if half < 10 { b'0' } else { b'a' - 10 };
                out.push(b'"');
                out.extend(id.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
                out.push(b'"');
            });
        }
    }

    /// Writes a whole number or a boolean, also if it is the default.
    pub(crate) fn always(&mut self, key: &str, value: impl Serialize) {
        self.entry(key, |out| plain(out, value));
    }

    pub(crate) fn whole<N: Serialize + Default + PartialEq + Copy>(&mut self, key: &str, number: N) {
        if number != N::default() {
            self.always(key, number);
        }
    }

    pub(crate) fn double(&mut self, key: &str, number: Option<f64>) {
        if let Some(number) = number {
            self.entry(key, |out| double(out, number));
        }
    }

    /// Writes a time to the microsecond, which is all that a column shows, and returns the nanoseconds after that.
    pub(crate) fn time(&mut self, key: &str, nanos: u64) -> u64 {
        if nanos > 0 {
            self.entry(key, |out| time(out, nanos, 6));
        }
        nanos % 1000
    }

    /// Writes the columns `time` and `nanos`.
    pub(crate) fn own_time(&mut self, nanos: u64) {
        if nanos > 0 {
            let rest = self.time("time", nanos);
            self.always("nanos", rest);
        }
    }

    /// Writes a time within a column of JSON.
    pub(crate) fn whole_time(&mut self, nanos: u64) {
        if nanos > 0 {
            self.entry("time", |out| time(out, nanos, 9));
        }
    }

    pub(crate) fn list<T>(&mut self, key: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        if !items.is_empty() {
            self.entry(key, |out| list(out, items, write));
        }
    }

    pub(crate) fn objects<T>(&mut self, key: &str, items: &[T], write: impl Fn(&T, &mut Object<'_>)) {
        self.list(key, items, |out, item| {
            out.push(b'{');
            write(item, &mut Object(out));
            close(out, b'}');
        });
    }
}

pub(crate) fn list<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for item in items {
        write(out, item);
        out.push(b',');
    }
    close(out, b']');
}

pub(crate) fn close(out: &mut Vec<u8>, bracket: u8) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}

pub(crate) fn plain(out: &mut Vec<u8>, value: impl Serialize) {
    serde_json::to_writer(out, &value).expect("a number can be written to memory");
}

/// JSON has no word for what is not finite, so it gets Python's, which streams take.
pub(crate) fn double(out: &mut Vec<u8>, number: f64) {
    match number {
        _ if number.is_finite() => plain(out, number),
        _ if number.is_nan() => out.extend_from_slice(b"NaN"),
        _ => out.extend_from_slice(if number > 0.0 { b"Infinity" } else { b"-Infinity" }),
    }
}

fn time(out: &mut Vec<u8>, nanos: u64, digits: usize) {
    let time =
        DateTime::from_timestamp((nanos / 1_000_000_000).cast_signed(), 0).unwrap_or_default().naive_utc();
    let mut text = *b"\"0000-00-00T00:00:00.000000000";
    let parts =
        [time.year().cast_unsigned(), time.month(), time.day(), time.hour(), time.minute(), time.second()]
            .map(u64::from);
    for (mut number, end) in parts.into_iter().chain([nanos % 1_000_000_000]).zip([5, 8, 11, 14, 17, 20, 30])
    {
        for digit in text.iter_mut().take(end).rev().take_while(|digit| **digit == b'0') {
            (*digit, number) = (b'0' + (number % 10) as u8, number / 10);
        }
    }
    out.extend_from_slice(text.split_at(21 + digits).0);
    out.extend_from_slice(b"Z\"");
}
