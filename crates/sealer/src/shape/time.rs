//! `Form`: how a time was written. A column remembers that of its first value, so that later ones of the same form
//! can be rebuilt from their cells.

use std::borrow::Cow;

use chrono::{DateTime, Datelike, NaiveDate, Timelike};
use serde::{Deserialize, Serialize};

use crate::shape::number::{Number, decimal_text};
use crate::values::json::Json;

pub(super) const MICROS_IN_DAY: i64 = 86_400_000_000;

/// The counts since 1970 that can be times, in microseconds: the years 2001 to 2099.
const COUNTS: std::ops::Range<i128> = 1_000_000_000_000_000..4_100_000_000_000_000;

/// The years 1 to 9999, which all engines show.
const MICROS: std::ops::Range<i64> = -62_135_596_800_000_000..253_402_300_800_000_000;

/// Each unit with the power of ten that makes microseconds of it.
const UNITS: [(&str, i64); 4] = [("s", 6), ("ms", 3), ("us", 0), ("ns", -3)];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum Form<'a> {
    /// So many of this unit since 1970.
    Count(Cow<'a, str>),
    Day,
    /// RFC 3339, with so many digits after the second. The zone is as written, and may be empty.
    Text {
        separator: char,
        digits: usize,
        zone: Cow<'a, str>,
    },
}

/// A time that was read. One without a zone counts as UTC.
pub(super) struct Time<'a> {
    pub(super) micros: i64,
    pub(super) form: Form<'a>,
    /// False if it is finer than a microsecond.
    pub(super) is_whole: bool,
}

impl<'a> Time<'a> {
    pub(super) fn of(value: &'a Json<'_>) -> Option<Time<'a>> {
        if let Json::Text(text) = value {
            return Time::of_text(text);
        }
        let number = Number::of(value)?;
        UNITS.iter().find_map(|(unit, power)| {
            let (micros, is_whole) = number.cut(*power).filter(|(micros, _)| COUNTS.contains(micros))?;
            Some(Time { micros: micros.try_into().ok()?, form: Form::Count(Cow::Borrowed(unit)), is_whole })
        })
    }

    fn of_text(text: &'a str) -> Option<Time<'a>> {
        let [year, month, day] = numbers(text, [4, 2, 2], b'-')?;
        let day = NaiveDate::from_ymd_opt(year.cast_signed(), month, day).filter(|_| year > 0)?;
        let separator = match text.as_bytes().get(10) {
            None => {
                let micros = day.and_hms_opt(0, 0, 0)?.and_utc().timestamp_micros();
                return Some(Time { micros, form: Form::Day, is_whole: true });
            }
            Some(separator @ (b'T' | b' ')) => char::from(*separator),
            Some(_) => return None,
        };
        let [hour, minute, second] = numbers(text.get(11..)?, [2, 2, 2], b':')?;
        let (mut zone, mut digits, mut nanos) = (text.get(19..)?, 0, 0);
        if let Some(rest) = zone.strip_prefix('.') {
            digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let missing = u32::try_from(9_usize.checked_sub(digits)?).ok()?;
            (nanos, zone) =
                (rest.get(..digits)?.parse::<i64>().ok()? * 10_i64.pow(missing), rest.get(digits..)?);
        }
        let micros = day.and_hms_opt(hour, minute, second)?.and_utc().timestamp_micros();
        let micros = Some(micros + nanos / 1000 - offset(zone)?).filter(|micros| MICROS.contains(micros))?;
        let form = Form::Text { separator, digits, zone: Cow::Borrowed(zone) };
        Some(Time { micros, form, is_whole: nanos % 1000 == 0 })
    }
}

impl Form<'_> {
    pub(super) fn owned(&self) -> Form<'static> {
        match self {
            Form::Count(unit) => Form::Count(unit.to_string().into()),
            Form::Day => Form::Day,
            Form::Text { separator, digits, zone } => {
                Form::Text { separator: *separator, digits: *digits, zone: zone.to_string().into() }
            }
        }
    }

    /// Returns a time as JSON in this form.
    pub(super) fn write(&self, micros: i64) -> Option<String> {
        let day = |time: DateTime<_>| format!("{:04}-{:02}-{:02}", time.year(), time.month(), time.day());
        match self {
            Form::Count(unit) => {
                let (_, power) = UNITS.iter().find(|(known, _)| known == unit)?;
                Some(decimal_text(i128::from(micros) * 1000, usize::try_from(power + 3).ok()?))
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
}

/// Returns by how many microseconds a zone is ahead of UTC.
fn offset(zone: &str) -> Option<i64> {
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
    (hours < 24 && minutes < 60).then(|| sign * i64::from(hours * 60 + minutes) * 60_000_000)
}

/// Reads numbers of these lengths at the beginning of a text, with a separator between them.
fn numbers<const N: usize>(text: &str, lengths: [usize; N], separator: u8) -> Option<[u32; N]> {
    let (mut bytes, mut found) = (text.bytes(), [0; N]);
    for (place, (number, length)) in found.iter_mut().zip(lengths).enumerate() {
        if place > 0 && bytes.next()? != separator {
            return None;
        }
        for _ in 0..length {
            *number = *number * 10 + char::from(bytes.next()?).to_digit(10)?;
        }
    }
    Some(found)
}
