//! Writes the JSON entries of a row or a nested object. Fields with default values are omitted.

use chrono::{DateTime, Datelike, Timelike};
use intake::push_json_string;
use serde::Serialize;

/// Appends entries to a JSON object. Each entry ends with a comma, and [`close`] removes the last one.
pub(crate) struct ObjectWriter<'o>(pub(crate) &'o mut Vec<u8>);

impl ObjectWriter<'_> {
    /// Writes a key, and then lets a function write its value.
    #[inline]
    pub(crate) fn entry(&mut self, key: &str, value: impl FnOnce(&mut Vec<u8>)) {
        self.0.push(b'"');
        self.0.extend_from_slice(key.as_bytes());
        self.0.extend_from_slice(b"\":");
        value(self.0);
        self.0.push(b',');
    }

    pub(crate) fn string(&mut self, key: &str, text: &[u8]) {
        if !text.is_empty() {
            self.entry(key, |out| push_json_string(out, text));
        }
    }

    /// Writes the name of an enum value, or its number as a string if the value is unknown.
    pub(crate) fn enum_name(&mut self, key: &str, number: i32, names: &[&str]) {
        match usize::try_from(number).ok().and_then(|index| names.get(index)) {
            Some(name) => self.string(key, name.as_bytes()),
            None => self.string(key, number.to_string().as_bytes()),
        }
    }

    /// Writes a trace or span id in hexadecimal. An all-zero id is omitted: OTLP defines it as invalid, and some
    /// exporters send it for "no id".
    pub(crate) fn id(&mut self, key: &str, id: &[u8]) {
        if id.iter().any(|byte| *byte > 0) {
            self.entry(key, |out| {
                let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
                out.push(b'"');
                out.extend(id.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
                out.push(b'"');
            });
        }
    }

    /// Writes the optional ids of a log record or an exemplar. By OTLP, an id of another length is invalid, and means
    /// that there is no trace or no span.
    pub(crate) fn trace_context(&mut self, trace_id: &[u8], span_id: &[u8]) {
        if trace_id.len() == 16 {
            self.id("trace_id", trace_id);
        }
        if span_id.len() == 8 {
            self.id("span_id", span_id);
        }
    }

    /// Writes an integer or a boolean, even if it has the default value.
    pub(crate) fn scalar(&mut self, key: &str, value: impl Serialize) {
        self.entry(key, |out| write_scalar(out, value));
    }

    pub(crate) fn nonzero_integer<N: Serialize + Default + PartialEq + Copy>(
        &mut self,
        key: &str,
        number: N,
    ) {
        if number != N::default() {
            self.scalar(key, number);
        }
    }

    pub(crate) fn double(&mut self, key: &str, number: Option<f64>) {
        if let Some(number) = number {
            self.entry(key, |out| write_double(out, number));
        }
    }

    /// Writes a timestamp with microsecond precision, the most that a timestamp column holds. Returns the remaining
    /// nanoseconds.
    pub(crate) fn timestamp_micros(&mut self, key: &str, nanos: u64) -> u64 {
        if nanos > 0 {
            self.entry(key, |out| write_timestamp(out, nanos, 6));
        }
        nanos % 1000
    }

    /// Writes a timestamp as two columns: `time` in microseconds, and `nanos` with the remainder. A zero timestamp is
    /// omitted.
    pub(crate) fn row_timestamp(&mut self, nanos: u64) {
        if nanos > 0 {
            let rest = self.timestamp_micros("time", nanos);
            self.scalar("nanos", rest);
        }
    }

    /// Writes a `time` entry with nanosecond precision, for objects inside a JSON column.
    pub(crate) fn timestamp_nanos(&mut self, nanos: u64) {
        if nanos > 0 {
            self.entry("time", |out| write_timestamp(out, nanos, 9));
        }
    }

    pub(crate) fn array<T>(&mut self, key: &str, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
        if !items.is_empty() {
            self.entry(key, |out| write_array(out, items, write));
        }
    }

    pub(crate) fn objects<T>(&mut self, key: &str, items: &[T], write: impl Fn(&T, &mut ObjectWriter<'_>)) {
        self.array(key, items, |out, item| {
            out.push(b'{');
            write(item, &mut ObjectWriter(out));
            close(out, b'}');
        });
    }
}

pub(crate) fn write_array<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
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

pub(crate) fn write_scalar(out: &mut Vec<u8>, value: impl Serialize) {
    serde_json::to_writer(out, &value).expect("a number can be written to memory");
}

/// Writes a float. JSON cannot represent non-finite values, so they are written as `NaN`, `Infinity` and `-Infinity`,
/// as Python does. Loghold's streams accept that spelling.
pub(crate) fn write_double(out: &mut Vec<u8>, number: f64) {
    if number.is_finite() {
        write_scalar(out, number);
    } else if number.is_nan() {
        out.extend_from_slice(b"NaN");
    } else {
        out.extend_from_slice(if number > 0.0 { b"Infinity" } else { b"-Infinity" });
    }
}

/// Writes a quoted RFC 3339 timestamp with `digits` fractional digits, by filling in a template.
fn write_timestamp(out: &mut Vec<u8>, nanos: u64, digits: usize) {
    let time =
        DateTime::from_timestamp((nanos / 1_000_000_000).cast_signed(), 0).unwrap_or_default().naive_utc();
    let mut text = *b"\"0000-00-00T00:00:00.000000000";
    let parts =
        [time.year().cast_unsigned(), time.month(), time.day(), time.hour(), time.minute(), time.second()]
            .map(u64::from);
    for (mut number, end) in parts.into_iter().chain([nanos % 1_000_000_000]).zip([5, 8, 11, 14, 17, 20, 30])
    {
        for digit in text.iter_mut().take(end).rev().take_while(|digit| **digit == b'0') {
            *digit = b'0' + (number % 10) as u8;
            number /= 10;
        }
    }
    out.extend_from_slice(text.split_at(21 + digits).0);
    out.extend_from_slice(b"Z\"");
}
