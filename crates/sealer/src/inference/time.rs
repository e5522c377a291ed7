//! Parses and formats the timestamps that schema inference recognizes: RFC 3339 strings, dates and Unix timestamps.
//!
//! A column stores only microseconds. It remembers the [`Form`] (notation) of its first timestamp, so that all values
//! in the same form can be rebuilt exactly. In this file, a *count* is a Unix timestamp.

use std::borrow::Cow;
use std::fmt::Write;

use chrono::{DateTime, Datelike, NaiveDate, Timelike};
use serde::{Deserialize, Serialize};

use crate::inference::kind::DIGITS_MAX;
use crate::inference::number::{Number, decimal_text};
use crate::values::json::Json;

pub(super) const MICROS_IN_DAY: i64 = 86_400_000_000;
pub(super) const MICROS_IN_MINUTE: i64 = 60_000_000;

/// The numbers that are recognized as Unix timestamps, in microseconds: the years 2001 to 2099.
const UNIX_TIMESTAMP_MICROS: std::ops::Range<i128> = 1_000_000_000_000_000..4_100_000_000_000_000;

/// The supported range in microseconds: the years 1 to 9999, which all engines accept.
pub(super) const MICROS: std::ops::Range<i64> = -62_135_596_800_000_000..253_402_300_800_000_000;

/// Each unit, with the power of ten that converts it to microseconds.
const UNITS: [(&str, i64); 4] = [("s", 6), ("ms", 3), ("us", 0), ("ns", -3)];

/// The offset of the fractional seconds in an RFC 3339 timestamp.
const FRACTION_START: usize = "2026-03-01T09:30:00.".len();

/// The notation of a date or a timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Form<'a> {
    /// A Unix timestamp in this unit.
    Count(Cow<'a, str>),
    /// A Unix timestamp in quotes.
    Quoted(Cow<'a, str>),
    /// A date, such as `2026-03-01`.
    Day,
    /// Any other string: a `strftime` pattern, and the UTC offset in minutes.
    Pattern { pattern: String, minutes: i64 },
    /// RFC 3339, with `digits` fractional digits. The zone is as written, and may be empty.
    Text { separator: char, digits: usize, zone: Cow<'a, str> },
}

/// The pinned unit of a column's Unix timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Unit {
    Days,
    S,
    Ms,
    Us,
    Ns,
}

/// A parsed timestamp. One without a zone counts as UTC.
pub(super) struct Time<'a> {
    pub(super) micros: i64,
    pub(super) form: Form<'a>,
    /// Whether `micros` is known to have all digits of the original.
    pub(super) is_lossless: bool,
}

/// Caches the date of a column's last timestamp, which the next one usually shares. It holds the date's text with the
/// separator, such as `2026-03-01T`, and that day's midnight in microseconds.
#[derive(Debug, Default)]
pub(super) struct LastDay(Option<([u8; 11], i64)>);

impl<'a> Time<'a> {
    /// Parses an RFC 3339 string, a date or a Unix timestamp.
    pub(super) fn of(value: &'a Json<'_>) -> Option<Time<'a>> {
        if let Json::Text(text) = value {
            return Time::of_text(text);
        }
        Time::of_count(Number::of(value)?)
    }

    /// Returns whether its date and its time of day, as they are written, are those in UTC.
    pub(super) fn has_no_offset(&self) -> bool {
        match &self.form {
            Form::Text { zone, .. } => zone.is_empty(),
            Form::Pattern { minutes, .. } => *minutes == 0,
            Form::Day => true,
            Form::Count(_) | Form::Quoted(_) => false,
        }
    }

    /// Reads a number as a Unix timestamp, in the unit that puts it between the years 2001 and 2099.
    pub(super) fn of_count(number: Number<'_>) -> Option<Time<'static>> {
        UNITS.iter().find_map(|(unit, power)| {
            let (micros, is_lossless) =
                number.scaled(*power).filter(|(micros, _)| UNIX_TIMESTAMP_MICROS.contains(micros))?;
            Some(Time {
                micros: micros.try_into().ok()?,
                form: Form::Count(Cow::Borrowed(unit)),
                is_lossless,
            })
        })
    }

    /// Returns the one to three sub-microsecond digits of `value`, from which this timestamp was parsed. Returns
    /// `None` if the value differs from `form` in more than these digits.
    pub(super) fn sub_micro_digits<'v>(&self, value: &'v Json<'_>, form: &Form<'_>) -> Option<Cow<'v, str>> {
        match (&self.form, form) {
            (
                Form::Text { separator, digits: digits @ 7.., zone },
                Form::Text { separator: column_separator, zone: column_zone, .. },
            ) if separator == column_separator && zone == column_zone => {
                value.text()?.get(FRACTION_START + 6..FRACTION_START + digits).map(Cow::Borrowed)
            }
            (Form::Count(unit), Form::Count(column_unit)) if unit == column_unit => {
                let (nanos, is_lossless) = Number::of(value)?.scaled(power_of(unit)? + 3)?;
                is_lossless.then(|| format!("{:03}", nanos % 1000).into())
            }
            _ => None,
        }
    }

    /// Parses `2026-03-01`, or an RFC 3339 timestamp whose zone is optional.
    fn of_text(text: &'a str) -> Option<Time<'a>> {
        let [year, month, day] = numbers(text, [4, 2, 2], b'-')?;
        let day = NaiveDate::from_ymd_opt(year.cast_signed(), month, day).filter(|_| year > 0)?;
        let separator = match text.as_bytes().get(10) {
            None => {
                let micros = day.and_hms_opt(0, 0, 0)?.and_utc().timestamp_micros();
                return Some(Time { micros, form: Form::Day, is_lossless: true });
            }
            Some(separator @ (b'T' | b' ')) => char::from(*separator),
            Some(_) => return None,
        };

        let [hour, minute, second] = numbers(text.get(11..)?, [2, 2, 2], b':')?;
        let mut zone = text.get(19..)?;
        let mut digits = 0;
        let mut nanos = 0;
        if let Some(rest) = zone.strip_prefix('.') {
            digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let missing_digits = u32::try_from(9_usize.checked_sub(digits)?).ok()?;
            nanos = rest.get(..digits)?.parse::<i64>().ok()? * 10_i64.pow(missing_digits);
            zone = rest.get(digits..)?;
        }

        let micros = day.and_hms_opt(hour, minute, second)?.and_utc().timestamp_micros();
        let micros = Some(micros + nanos / 1000 - offset(zone)?).filter(|micros| MICROS.contains(micros))?;
        let form = Form::Text { separator, digits, zone: Cow::Borrowed(zone) };
        Some(Time { micros, form, is_lossless: nanos % 1000 == 0 })
    }
}

impl Unit {
    pub(super) fn named(name: &str) -> Option<Unit> {
        let all = [Unit::Days, Unit::S, Unit::Ms, Unit::Us, Unit::Ns];
        all.into_iter().find(|unit| unit.name().eq_ignore_ascii_case(name.trim()))
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Unit::Days => "days",
            Unit::S => "s",
            Unit::Ms => "ms",
            Unit::Us => "us",
            Unit::Ns => "ns",
        }
    }

    /// Converts a number in this unit to microseconds. Also returns whether that is lossless.
    pub(super) fn read(self, count: Number<'_>) -> Option<(i64, bool)> {
        let (micros, is_lossless) = match power_of(self.name()) {
            Some(power) => count.scaled(power)?,
            None => (count.unscaled(DIGITS_MAX, 0)?.checked_mul(MICROS_IN_DAY.into())?, true),
        };
        Some((i64::try_from(micros).ok().filter(|micros| MICROS.contains(micros))?, is_lossless))
    }

    /// Formats a timestamp as a JSON number in this unit.
    pub(super) fn write(self, micros: i64) -> Option<String> {
        match self {
            Unit::Days => Some(micros.div_euclid(MICROS_IN_DAY).to_string()),
            _ => count_text(i128::from(micros) * 1000, self.name()),
        }
    }
}

impl LastDay {
    /// A faster [`Time::of`], for a timestamp in exactly this form and without sub-microsecond digits. All calls must
    /// pass the same form.
    #[inline]
    pub(super) fn read(&mut self, text: &str, form: &Form<'_>) -> Option<i64> {
        let Form::Text { digits, zone, .. } = form else { return None };
        let (day, rest) = text.as_bytes().split_first_chunk()?;
        let (clock, text_zone) = time_of_day(rest, *digits)?;
        let midnight = match self.0 {
            Some((cached_day, midnight)) if cached_day == *day && text_zone.iter().eq(zone.as_bytes()) => {
                midnight
            }
            _ => {
                let midnight = Time::of_text(text).filter(|time| time.form == *form)?.micros - clock;
                self.0 = Some((*day, midnight));
                midnight
            }
        };
        Some(midnight + clock).filter(|micros| MICROS.contains(micros))
    }
}

impl Form<'_> {
    pub(super) fn owned(&self) -> Form<'static> {
        match self {
            Form::Count(unit) => Form::Count(unit.to_string().into()),
            Form::Quoted(unit) => Form::Quoted(unit.to_string().into()),
            Form::Day => Form::Day,
            Form::Pattern { pattern, minutes } => {
                Form::Pattern { pattern: pattern.clone(), minutes: *minutes }
            }
            Form::Text { separator, digits, zone } => {
                Form::Text { separator: *separator, digits: *digits, zone: zone.to_string().into() }
            }
        }
    }

    /// Formats a timestamp as a JSON value in this form.
    pub(super) fn write(&self, micros: i64) -> Option<String> {
        let day = |time: DateTime<_>| format!("{:04}-{:02}-{:02}", time.year(), time.month(), time.day());
        match self {
            Form::Count(unit) => count_text(i128::from(micros) * 1000, unit),
            Form::Quoted(unit) => Some(format!("\"{}\"", count_text(i128::from(micros) * 1000, unit)?)),
            Form::Pattern { pattern, minutes } => {
                let local = micros.checked_add(minutes.checked_mul(MICROS_IN_MINUTE)?)?;
                let mut text = String::new();
                write!(text, "\"{}\"", DateTime::from_timestamp_micros(local)?.naive_utc().format(pattern))
                    .ok()?;
                Some(text)
            }
            Form::Day => Some(format!("\"{}\"", day(DateTime::from_timestamp_micros(micros)?))),
            Form::Text { separator, digits, zone } => {
                let time = DateTime::from_timestamp_micros(micros.checked_add(offset(zone)?)?)?;
                let clock = format!("{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second());
                let fraction = format!(".{:09}", time.nanosecond());
                let fraction = if *digits == 0 { "" } else { fraction.get(..=*digits)? };
                Some(format!("\"{}{separator}{clock}{fraction}{zone}\"", day(time)))
            }
        }
    }

    /// Returns the `strftime` format of this form, and its UTC offset in minutes.
    pub(super) fn strftime(&self) -> (String, i64) {
        match self {
            Form::Count(unit) | Form::Quoted(unit) => {
                let fraction = match &**unit {
                    "s" => "%.f",
                    "ms" => "%3f",
                    "us" => "%6f",
                    _ => "%9f",
                };
                (format!("%s{fraction}"), 0)
            }
            Form::Day => ("%F".to_owned(), 0),
            Form::Pattern { pattern, minutes } => (pattern.clone(), *minutes),
            Form::Text { separator, digits, zone } => {
                let fraction = match digits {
                    0 => "",
                    1..=3 => ".%3f",
                    4..=6 => ".%6f",
                    _ => ".%9f",
                };
                (format!("%F{separator}%T{fraction}{zone}"), offset(zone).unwrap_or(0) / MICROS_IN_MINUTE)
            }
        }
    }

    /// Like [`Form::write`], and adds sub-microsecond digits.
    pub(super) fn write_with_sub_micros(&self, micros: i64, sub_micros: &str) -> Option<String> {
        match self {
            Form::Count(unit) => {
                count_text(i128::from(micros) * 1000 + sub_micros.parse::<i128>().ok()?, unit)
            }
            Form::Text { separator, zone, .. } => {
                let mut text = Form::Text { separator: *separator, digits: 6, zone: Cow::Borrowed(zone) }
                    .write(micros)?;
                // The digits go before the zone and the closing quote.
                text.insert_str(text.len() - zone.len() - 1, sub_micros);
                Some(text)
            }
            _ => None,
        }
    }
}

/// Returns whether a number is a valid YYYYMMDDHH, such as 2026030109. As a Unix timestamp it would be in the 2030s.
pub(super) fn is_calendar_hour(value: &Json<'_>) -> bool {
    let Json::Integer(digits @ 2_000_000_000..2_100_000_000) = value else { return false };
    let part = |divisor: i128, modulus: i128| u32::try_from(digits / divisor % modulus).unwrap_or(0);
    let day =
        NaiveDate::from_ymd_opt(part(1_000_000, 10_000).cast_signed(), part(10_000, 100), part(100, 100));
    day.is_some() && part(1, 100) <= 24
}

/// Returns the power of ten that converts a unit to microseconds, or `None` for days.
fn power_of(unit: &str) -> Option<i64> {
    UNITS.iter().find(|(name, _)| *name == unit).map(|(_, power)| *power)
}

/// Formats nanoseconds as a decimal number in `unit`.
fn count_text(nanos: i128, unit: &str) -> Option<String> {
    Some(decimal_text(nanos, usize::try_from(power_of(unit)? + 3).ok()?))
}

/// Parses a time of day with `digits` fractional digits. Returns the microseconds since midnight, and the remaining
/// bytes.
#[inline]
fn time_of_day(bytes: &[u8], digits: usize) -> Option<(i64, &[u8])> {
    let number = |digits: &[u8]| {
        digits
            .iter()
            .try_fold(0, |sum, byte| byte.is_ascii_digit().then(|| 10 * sum + i64::from(byte - b'0')))
    };
    let (&[h0, h1, b':', m0, m1, b':', s0, s1], rest) = bytes.split_first_chunk()? else { return None };
    let hour = number(&[h0, h1])?;
    let minute = number(&[m0, m1])?;
    let second = number(&[s0, s1])?;
    let (fraction, rest) =
        if digits == 0 { rest } else { rest.strip_prefix(b".")? }.split_at_checked(digits)?;
    let nanos = 10_i64.pow(9_u32.checked_sub(digits.try_into().ok()?)?) * number(fraction)?;
    (hour < 24 && minute < 60 && second < 60 && nanos % 1000 == 0)
        .then(|| (((hour * 60 + minute) * 60 + second) * 1_000_000 + nanos / 1000, rest))
}

/// Returns a zone's UTC offset in microseconds.
pub(super) fn offset(zone: &str) -> Option<i64> {
    let (sign, rest) = match zone.split_at_checked(1) {
        None if zone.is_empty() => return Some(0),
        Some(("Z", "")) => return Some(0),
        Some(("+", rest)) => (1, rest),
        Some(("-", rest)) => (-1, rest),
        _ => return None,
    };
    let [hours, minutes] = match rest.len() {
        2 => numbers(rest, [2], 0).map(|[hours]| [hours, 0])?,
        4 => numbers(rest, [4], 0).map(|[both]| [both / 100, both % 100])?,
        5 => numbers(rest, [2, 2], b':')?,
        _ => return None,
    };
    (hours < 24 && minutes < 60).then(|| sign * i64::from(hours * 60 + minutes) * MICROS_IN_MINUTE)
}

/// Parses fixed-width numbers at the start of a string, with a separator between them.
fn numbers<const N: usize>(text: &str, lengths: [usize; N], separator: u8) -> Option<[u32; N]> {
    let mut bytes = text.bytes();
    let mut values = [0; N];
    for (index, (number, length)) in values.iter_mut().zip(lengths).enumerate() {
        if index > 0 && bytes.next()? != separator {
            return None;
        }
        for _ in 0..length {
            *number = *number * 10 + char::from(bytes.next()?).to_digit(10)?;
        }
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_after_another_one_is_read_as_it_would_be_alone() {
        let firsts = [
            "2024-02-29T20:50:50Z",
            "1969-12-31 23:00:00.5",
            "2024-05-01T14:00:00.123456000+0200",
            "0001-01-01T01:00:00.123+01:00",
            "9999-12-31T22:59:59.999999-01",
        ];
        for first in firsts {
            let Time { form, micros, .. } = Time::of_text(first).unwrap();
            let mut day = LastDay::default();
            for (at, new) in (0..=first.len()).flat_map(|at| (' '..='z').map(move |new| (at, new))) {
                let (start, rest) = first.split_at(at);
                let after = first.get(at + 1..).unwrap_or_default();
                for text in
                    [format!("{start}{new}{rest}"), format!("{start}{new}{after}"), format!("{start}{after}")]
                {
                    assert_eq!(day.read(first, &form), Some(micros));
                    let alone = Time::of_text(&text).filter(|time| time.is_lossless && time.form == form);
                    assert_eq!(day.read(&text, &form), alone.map(|time| time.micros), "{text} after {first}");
                }
            }
        }
    }
}
