//! `to_char` and `strftime` for timestamps and intervals.

use std::fmt::Write;

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate};
use datafusion::error::Result;

use crate::postgres::sql_error;
use crate::postgres::time::calendar::{date_of, parts};
use crate::postgres::time::patterns::{Case, DAYS, Field, Item, MONTHS, unsupported};
use crate::postgres::time::zone::format_offset;
use crate::postgres::time::{DAY, HOUR, Interval, MINUTE, SECOND, Zone, out_of_range};

/// A value to format. An interval has no date, and only an instant has a zone.
struct Parts {
    years: i64,
    months: i64,
    days: i64,
    /// The microseconds since midnight, or the elapsed time of an interval.
    clock: i64,
    date: Option<NaiveDate>,
    instant: Option<(i64, Zone)>,
}

/// Formats an instant in a zone, or a local time if there is none. An empty pattern gives NULL.
pub(super) fn format_timestamp(time: i64, zone: Option<Zone>, pattern: &[Item]) -> Result<Option<String>> {
    let local = zone.map_or(time, |zone| zone.local(time));
    let date =
        Some(date_of(local)?).filter(|date| date.year() > 0).ok_or_else(|| out_of_range("timestamp"))?;
    let parts = Parts {
        years: date.year().into(),
        months: date.month().into(),
        days: date.day().into(),
        clock: local.rem_euclid(DAY),
        date: Some(date),
        instant: zone.map(|zone| (time, zone)),
    };
    parts.format(pattern)
}

pub(super) fn format_interval(interval: Interval, pattern: &[Item]) -> Result<Option<String>> {
    let (months, days, clock) = parts(interval);
    Parts { years: months / 12, months: months % 12, days, clock, date: None, instant: None }.format(pattern)
}

pub(super) fn strftime(instant: i64, zone: Zone, format: &str) -> Result<String> {
    let time = DateTime::from_timestamp_micros(instant).zip(FixedOffset::east_opt(zone.offset_at(instant)));
    let (time, offset) = time.ok_or_else(|| out_of_range("timestamp"))?;
    let mut text = String::new();
    write!(text, "{}", time.with_timezone(&offset).format(format))
        .map_err(|_| sql_error("22007", format!("\"{format}\" is not a valid format for strftime")))?;
    Ok(text)
}

impl Parts {
    fn format(&self, pattern: &[Item]) -> Result<Option<String>> {
        let mut text = String::new();
        for item in pattern {
            match *item {
                Item::Literal(literal) => text.push(literal),
                Item::Field(field) if let Some((number, width)) = self.number(field) => {
                    write!(text, "{number:0width$}")?;
                    text.extend(field.ordinal.map(|case| in_case(ordinal_suffix(number), case)));
                }
                Item::Field(field) => {
                    text.push_str(&self.word(field).ok_or_else(|| unsupported(field.keyword))?);
                }
            }
        }
        Ok((!pattern.is_empty()).then_some(text))
    }

    /// Returns the value of a numeric field, and its width.
    fn number(&self, field: Field) -> Option<(i64, usize)> {
        let fraction =
            |digits: usize| Some(((digits..6).fold(self.clock % SECOND, |rest, _| rest / 10), digits));
        // The sign of an interval's field does not count towards its width.
        let signed = |number: i64, width: usize| (number, width + usize::from(number < 0));
        let (number, width) = match field.keyword {
            "MS" => return fraction(3),
            "US" => return fraction(6),
            keyword if let Some(digits) = keyword.strip_prefix("FF") => {
                return fraction(digits.parse().ok()?);
            }
            "HH24" => signed(self.clock / HOUR, 2),
            "HH" | "HH12" if self.clock >= 0 => ((self.clock / HOUR + 11) % 12 + 1, 2),
            "MI" => signed(self.clock % HOUR / MINUTE, 2),
            "SS" => signed(self.clock % MINUTE / SECOND, 2),
            "SSSS" | "SSSSS" => (self.clock / SECOND, 0),
            "DD" => (self.days, 2),
            "MM" => signed(self.months, 2),
            "YYYY" => signed(self.years, 4),
            keyword => date_number(keyword, self.date?)?,
        };
        Some((number, if field.is_padded { width } else { 0 }))
    }

    fn word(&self, field: Field) -> Option<String> {
        let half = if self.clock % DAY >= 12 * HOUR { 'P' } else { 'A' };
        match field.keyword {
            "AM" | "PM" => return Some(in_case(&format!("{half}M"), field.case)),
            "A.M." | "P.M." => return Some(in_case(&format!("{half}.M."), field.case)),
            _ => {}
        }
        let date = self.date?;
        let month = MONTHS.get(usize::try_from(date.month0()).ok()?)?;
        let day = DAYS.get(usize::try_from(date.weekday().num_days_from_sunday()).ok()?)?;
        let width = if field.is_padded { "September".len() } else { 0 };
        let offset = self.instant.map_or(0, |(instant, zone)| zone.offset_at(instant));
        let word = match field.keyword {
            "MONTH" => &format!("{month:width$}"),
            "DAY" => &format!("{day:width$}"),
            "MON" => month.get(..3)?,
            "DY" => day.get(..3)?,
            "AD" | "BC" => "AD",
            "TZ" => &self.instant.map_or_default(|(instant, zone)| zone.abbreviation_at(instant)),
            "OF" if field.is_padded => &format_offset(offset),
            "TZH" => &format_offset(offset).chars().take("+00".len()).collect::<String>(),
            "TZM" => &format!("{:02}", offset.abs() % 3600 / 60),
            _ => return None,
        };
        Some(in_case(word, field.case))
    }
}

fn date_number(keyword: &str, date: NaiveDate) -> Option<(i64, usize)> {
    let last_digits =
        |year: i32, digits: usize| Some((i64::from(year) % 10_i64.pow(u32::try_from(digits).ok()?), digits));
    let (number, width) = match keyword {
        "YYY" | "YY" | "Y" => return last_digits(date.year(), keyword.len()),
        "IYY" | "IY" | "I" => return last_digits(date.iso_week().year(), keyword.len()),
        "IYYY" => return Some((date.iso_week().year().into(), 4)),
        "J" => return Some((i64::from(date.num_days_from_ce()) + 1_721_425, 0)),
        "Q" => (date.quarter(), 0),
        "DDD" => (date.ordinal(), 3),
        "D" => (date.weekday().number_from_sunday(), 0),
        "ID" => (date.weekday().number_from_monday(), 0),
        "IW" => (date.iso_week().week(), 2),
        "WW" => (date.ordinal0() / 7 + 1, 2),
        "W" => (date.day0() / 7 + 1, 0),
        _ => return None,
    };
    Some((number.into(), width))
}

fn ordinal_suffix(number: i64) -> &'static str {
    match (number.abs() / 10 % 10, number.abs() % 10) {
        (1, _) | (_, 0 | 4..) => "th",
        (_, 1) => "st",
        (_, 2) => "nd",
        _ => "rd",
    }
}

fn in_case(word: &str, case: Case) -> String {
    match case {
        Case::Upper => word.to_ascii_uppercase(),
        Case::Lower => word.to_ascii_lowercase(),
        Case::Capitalised => word.to_owned(),
    }
}
