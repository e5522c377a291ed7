//! `Output`: writes JSON up to a limit, with the spellings that a table reads exactly.

use core::fmt::NumBuffer;
use std::collections::BTreeMap;
use std::io::{self, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use chrono::{DateTime, Datelike, NaiveDate, Timelike};
use num_bigint::BigInt;
use quantity::{TrailingZeros, write_decimal};
use serde_json::value::RawValue;

use crate::frame::Role;
use crate::input::{DecodeError, Decoded};

/// Converting a decimal takes quadratic time. This is enough for the 1,000 digits that a column of `PostgreSQL` can declare.
const DECIMAL_BYTES_MAX: usize = 512;
const SCALE_MAX: u64 = 16_383;

/// So many values that are left out count as one byte, so that the limit also bounds the CPU time.
const SKIPPED_PER_BYTE: usize = 4;

const NANOS_IN_SECOND: u32 = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Millis,
    Micros,
    Nanos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Zone {
    Utc,
    Local,
}

pub(crate) struct Output<'o> {
    bytes: &'o mut Vec<u8>,
    start: usize,
    /// The JSON of a key is compared as text, so it must not change with a compatible version of its schema.
    pub(crate) role: Role,
    /// Scalars may pass this length by a few bytes before it is checked.
    len_max: usize,
    skipped: usize,
}

impl Unit {
    fn split(self, count: i64) -> (i64, u32) {
        let (per_second, nanos) = match self {
            Unit::Millis => (1000, 1_000_000),
            Unit::Micros => (1_000_000, 1000),
            Unit::Nanos => (1_000_000_000, 1),
        };
        (count.div_euclid(per_second), u32::try_from(count.rem_euclid(per_second)).unwrap_or(0) * nanos)
    }
}

/// Returns a key with its quotes and its colon.
pub(crate) fn encoded_key(name: &str) -> Box<[u8]> {
    format!("{}:", serde_json::Value::from(name)).into_bytes().into()
}

/// Returns the first member of an object whose type the schema alone does not tell, with its comma. No field can have
/// this key. Protobuf's own `@type` would take the column `type` from a field of that name.
pub(crate) fn type_member(name: &str) -> Box<[u8]> {
    format!("\"@schema_type\":{},", serde_json::Value::from(name)).into_bytes().into()
}

/// Adds the name of its type to the JSON of an object that lacks it.
pub(crate) fn add_type_member(json: &mut Vec<u8>, name: &str) {
    let member = type_member(name);
    if json.starts_with(b"{") && !json.get(1..).is_some_and(|rest| rest.starts_with(b"\"@schema_type\":")) {
        let len = member.len() - usize::from(json == b"{}");
        json.splice(1..1, member.into_iter().take(len));
    }
}

impl<'o> Output<'o> {
    pub(crate) fn new(bytes: &'o mut Vec<u8>, role: Role, added_max: usize) -> Output<'o> {
        Output { start: bytes.len(), role, len_max: bytes.len().saturating_add(added_max), bytes, skipped: 0 }
    }

    /// Returns how many more bytes fit, or `None` beyond the limit.
    #[inline]
    pub(crate) fn bytes_left(&self) -> Option<usize> {
        self.len_max.checked_sub(self.bytes.len() + self.skipped / SKIPPED_PER_BYTE)
    }

    /// Fails unless so many more bytes fit.
    #[inline]
    pub(crate) fn ensure_space(&self, len: usize) -> Decoded {
        if self.bytes_left() >= Some(len) { Ok(()) } else { Err(DecodeError::TooLarge) }
    }

    /// Counts a value that is left out.
    #[inline]
    pub(crate) fn skip(&mut self) {
        self.skipped += 1;
    }

    #[inline]
    pub(crate) fn raw(&mut self, json: &[u8]) {
        self.bytes.extend_from_slice(json);
    }

    /// Ends an item of a list or an object.
    #[inline]
    pub(crate) fn end_item(&mut self) -> Decoded {
        self.bytes.push(b',');
        self.ensure_space(0)
    }

    /// Writes a closing bracket, in the place of the last item's comma.
    #[inline]
    pub(crate) fn close(&mut self, bracket: u8) {
        self.bytes.pop_if(|last| *last == b',');
        self.bytes.push(bracket);
    }

    /// Sorts the members of the object that was written by their keys.
    pub(crate) fn sort_members(&mut self) {
        let json = self.bytes.get(self.start..).unwrap_or_default();
        let members = serde_json::from_slice::<BTreeMap<String, &RawValue>>(json);
        if let Ok(sorted) = members.and_then(|members| serde_json::to_vec(&members)) {
            self.bytes.splice(self.start.., sorted);
        }
    }

    #[inline]
    pub(crate) fn bool(&mut self, is_true: bool) {
        self.raw(if is_true { b"true" } else { b"false" });
    }

    #[inline]
    pub(crate) fn integer(&mut self, value: impl Into<i64>) {
        self.raw(value.into().format_into(&mut NumBuffer::new()).as_bytes());
    }

    #[inline]
    pub(crate) fn unsigned(&mut self, value: u64) {
        self.raw(value.format_into(&mut NumBuffer::new()).as_bytes());
    }

    /// JSON has no number for NaN and the infinities. As strings they are kept in `_rest`, and counted.
    pub(crate) fn float<F: Into<f64> + Copy + serde::Serialize>(&mut self, value: F) {
        match value.into() {
            f64::INFINITY => self.raw(b"\"Infinity\""),
            f64::NEG_INFINITY => self.raw(b"\"-Infinity\""),
            wide if wide.is_nan() => self.raw(b"\"NaN\""),
            wide if self.role == Role::Key && wide.fract() == 0.0 && wide.abs() < 1e19 => {
                self.raw(format!("{:.0}", wide + 0.0).as_bytes());
            }
            _ => serde_json::to_writer(&mut *self.bytes, &value).expect("a vector takes any number"),
        }
    }

    #[inline]
    pub(crate) fn string(&mut self, bytes: &[u8]) -> Decoded {
        self.ensure_space(bytes.len())?;
        // Without an early exit, the compiler vectorizes this.
        let needs_care = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | 0x80..);
        if bytes.iter().fold(false, |found, byte| found | needs_care(byte)) {
            let text = str::from_utf8(bytes).map_err(|_| DecodeError::Invalid("a string is not UTF-8"))?;
            return serde_json::to_writer(self, text).map_err(|_| DecodeError::TooLarge);
        }
        self.bytes.push(b'"');
        self.raw(bytes);
        self.bytes.push(b'"');
        Ok(())
    }

    pub(crate) fn base64(&mut self, bytes: &[u8]) -> Decoded {
        self.ensure_space(bytes.len() / 3 * 4)?;
        self.string(BASE64_STANDARD.encode(bytes).as_bytes())
    }

    /// Writes `unscaled`, a big-endian integer in two's complement, divided by ten to the power of `scale`. It has no
    /// zeros at the end of its fraction, so a key stays the same when its scale grows.
    pub(crate) fn decimal(&mut self, unscaled: &[u8], scale: i64) -> Decoded {
        if unscaled.len() > DECIMAL_BYTES_MAX || scale.unsigned_abs() > SCALE_MAX {
            return Err(DecodeError::Invalid("a decimal has too many digits"));
        }

        let mut buffer = NumBuffer::new();
        let large;
        let text = if unscaled.len() <= size_of::<i128>() {
            let sign = -i128::from(unscaled.first().is_some_and(|first| *first >= 0x80));
            unscaled.iter().fold(sign, |value, byte| value << 8 | i128::from(*byte)).format_into(&mut buffer)
        } else {
            large = BigInt::from_signed_bytes_be(unscaled).to_string();
            &large
        };

        let scale = isize::try_from(scale).expect("it is at most SCALE_MAX");
        self.ensure_space(text.len() + scale.unsigned_abs())?;
        write_decimal(text, scale, TrailingZeros::Trim, self.bytes);
        Ok(())
    }

    pub(crate) fn days(&mut self, days: i64) {
        match i32::try_from(days).ok().and_then(NaiveDate::from_epoch_days).filter(|day| is_shown(*day)) {
            Some(day) => self.date(day),
            None => self.out_of_range(days, "days"),
        }
    }

    pub(crate) fn date(&mut self, day: NaiveDate) {
        self.bytes.push(b'"');
        self.bare_date(day);
        self.bytes.push(b'"');
    }

    /// All values of a type have as many digits, because a column reads one spelling fastest.
    pub(crate) fn timestamp(&mut self, count: i64, unit: Unit, zone: Zone) {
        let (seconds, nanos) = unit.split(count);
        self.seconds(seconds, nanos, unit, zone);
    }

    pub(crate) fn seconds(&mut self, seconds: i64, nanos: u32, unit: Unit, zone: Zone) {
        let time = DateTime::from_timestamp(seconds, 0).filter(|time| is_shown(time.date_naive()));
        let Some(time) = time.filter(|_| nanos < NANOS_IN_SECOND) else {
            return self.out_of_range(seconds, &format!("seconds and {nanos} ns"));
        };
        self.bytes.push(b'"');
        self.bare_date(time.date_naive());
        self.bytes.push(b'T');
        self.bare_clock(time.num_seconds_from_midnight());
        self.bytes.push(b'.');
        if unit == Unit::Nanos {
            self.digits::<9>(nanos);
        } else {
            self.digits::<6>(nanos / 1000);
        }
        self.raw(if zone == Zone::Utc { b"Z\"" } else { b"\"" });
    }

    /// Writes a time of day as `PostgreSQL` does, without zeros at the end of its fraction.
    pub(crate) fn clock(&mut self, count: i64, unit: Unit) {
        let (seconds, nanos) = unit.split(count);
        let Ok(seconds @ ..=86_400) = u32::try_from(seconds) else {
            return self.out_of_range(seconds, &format!("seconds and {nanos} ns"));
        };
        self.bytes.push(b'"');
        self.bare_clock(seconds);
        if nanos > 0 {
            self.bytes.push(b'.');
            self.digits::<9>(nanos);
            while self.bytes.pop_if(|last| *last == b'0').is_some() {}
        }
        self.bytes.push(b'"');
    }

    /// A column would guess the unit of a bare number, and might read it as another time.
    fn out_of_range(&mut self, count: i64, unit: &str) {
        self.raw(format!("\"{count} {unit}\"").as_bytes());
    }

    fn bare_date(&mut self, day: NaiveDate) {
        self.digits::<4>(day.year().unsigned_abs());
        self.bytes.push(b'-');
        self.digits::<2>(day.month());
        self.bytes.push(b'-');
        self.digits::<2>(day.day());
    }

    fn bare_clock(&mut self, seconds: u32) {
        self.digits::<2>(seconds / 3600);
        self.bytes.push(b':');
        self.digits::<2>(seconds / 60 % 60);
        self.bytes.push(b':');
        self.digits::<2>(seconds % 60);
    }

    #[inline]
    fn digits<const N: usize>(&mut self, mut value: u32) {
        let mut digits = [b'0'; N];
        for digit in digits.iter_mut().rev() {
            *digit += (value % 10) as u8;
            value /= 10;
        }
        self.raw(&digits);
    }
}

/// Returns whether a table can have this day.
pub(crate) fn is_shown(day: NaiveDate) -> bool {
    (1..=9999).contains(&day.year())
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.ensure_space(bytes.len()).map_err(io::Error::other)?;
        self.raw(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
