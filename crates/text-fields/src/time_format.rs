//! `TimeFormat`: a strftime format that reads and writes timestamps.

use std::fmt::{self, Write};
use std::ops::RangeInclusive;
use std::str::FromStr;

use chrono::format::{Fixed, Item, Numeric, Parsed, StrftimeItems, parse};
use chrono::{DateTime, Datelike, FixedOffset};
use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 128;

/// `%Y` also reads `22`, which does not mean the year 22.
const YEARS: RangeInclusive<i32> = 1000..=9999;

/// A format is valid if it can read what it writes for this timestamp, 2026-03-14T15:09:26Z.
const SAMPLE: Timestamp = Timestamp { micros: 1_773_500_966_000_000, offset_minutes: 0 };

/// A strftime format that has at least a year and a month.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TimeFormat {
    text: String,
    read_items: Vec<Item<'static>>,
    write_items: Vec<Item<'static>>,
    has_zone: bool,
}

/// A point in time, with the time zone in which it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timestamp {
    /// The microseconds since 1970.
    pub micros: i64,
    /// How far the time zone is ahead of UTC.
    pub offset_minutes: i32,
}

impl TimeFormat {
    /// Returns whether the format has a UTC offset, or is a Unix time.
    pub fn has_zone(&self) -> bool {
        self.has_zone
    }

    /// Says why a new format is a mistake, if it has a field twice. It would only read the texts in which both agree. A
    /// stored format is not checked.
    pub fn mistake(&self) -> Option<String> {
        let fields: Vec<&str> = self.read_items.iter().filter_map(field_of).collect();
        let twice = fields.iter().find(|field| fields.iter().filter(|other| other == field).count() > 1)?;
        Some(format!(
            "the time format {:?} has the {twice} twice: %m is the month and %M the minute; %d is the day and %D a \
             whole date",
            self.text
        ))
    }

    /// Reads a whole text. Without an offset it counts as UTC, and a missing day, hour or minute is the first one.
    pub fn read(&self, text: &str) -> Option<Timestamp> {
        let mut parsed = self.parse(text)?;
        if parsed.timestamp().is_none() {
            if parsed.month().is_some() && parsed.day().is_none() && parsed.weekday().is_none() {
                parsed.set_day(1).ok()?;
            }
            // A minute without an hour is a mistake, such as `%M` for the month.
            if parsed.minute().is_none() {
                parsed.set_minute(0).ok()?;
                if parsed.hour_mod_12().is_none() {
                    parsed.set_hour(0).ok()?;
                }
            }
        }
        let offset = parsed.offset().unwrap_or(0);
        let local = parsed.to_naive_datetime_with_offset(offset).ok()?;
        let zone = FixedOffset::east_opt(offset).filter(|_| YEARS.contains(&local.year()))?;
        let micros = local.checked_sub_offset(zone)?.and_utc().timestamp_micros();
        Some(Timestamp { micros, offset_minutes: offset / 60 })
    }

    /// Returns the text of a timestamp.
    pub fn write(&self, timestamp: Timestamp) -> Option<String> {
        let mut text = String::new();
        self.write_to(timestamp, &mut text).map(|()| text)
    }

    /// Returns whether [`TimeFormat::write`] gives exactly this text.
    pub fn writes(&self, timestamp: Timestamp, text: &str) -> bool {
        let mut expected = Expected(text);
        self.write_to(timestamp, &mut expected).is_some() && expected.0.is_empty()
    }

    fn parse(&self, text: &str) -> Option<Parsed> {
        let mut parsed = Parsed::new();
        parse(&mut parsed, text, self.read_items.iter()).ok().map(|()| parsed)
    }

    fn write_to(&self, timestamp: Timestamp, out: &mut impl Write) -> Option<()> {
        let time = DateTime::from_timestamp_micros(timestamp.micros)?;
        let items = self.write_items.iter();
        if self.has_zone {
            let zone = FixedOffset::east_opt(timestamp.offset_minutes.checked_mul(60)?)?;
            time.with_timezone(&zone).format_with_items(items).write_to(out).ok()
        } else {
            time.naive_utc().format_with_items(items).write_to(out).ok()
        }
    }
}

/// Returns the field of a timestamp that a directive reads.
fn field_of(item: &Item<'_>) -> Option<&'static str> {
    Some(match item {
        Item::Numeric(Numeric::Year | Numeric::YearMod100, _) => "year",
        Item::Numeric(Numeric::Month, _) | Item::Fixed(Fixed::ShortMonthName | Fixed::LongMonthName) => {
            "month"
        }
        Item::Numeric(Numeric::Day, _) => "day",
        Item::Numeric(Numeric::Hour | Numeric::Hour12, _) => "hour",
        Item::Numeric(Numeric::Minute, _) => "minute",
        Item::Numeric(Numeric::Second, _) => "second",
        _ => return None,
    })
}

/// The text that has yet to be written. Writing anything else fails.
struct Expected<'t>(&'t str);

impl Write for Expected<'_> {
    fn write_str(&mut self, written: &str) -> fmt::Result {
        self.0 = self.0.strip_prefix(written).ok_or(fmt::Error)?;
        Ok(())
    }
}

impl FromStr for TimeFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<TimeFormat, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("a time format can have at most {BYTES_MAX} bytes"));
        }

        // In Python and DuckDB, `%f` is the fraction of a second. In chrono it counts nanoseconds.
        let directives = text.replace(".%f", "%.f");
        let items = |directives: &str| {
            let items = StrftimeItems::new(directives).parse_to_owned();
            items.map_err(|_| format!("the time format {text:?} has an unknown directive"))
        };
        // chrono can only read `%#z`.
        let read_items = items(&directives)?;
        let write_items = items(&directives.replace("%#z", "%z"))?;

        for item in &read_items {
            match item {
                Item::Fixed(Fixed::TimezoneName) => {
                    return Err("%Z is ambiguous: use %z for an offset, or write UTC literally".to_owned());
                }
                Item::Numeric(Numeric::Nanosecond, _) => {
                    return Err("%f needs a point before it: otherwise use %3f, %6f or %9f".to_owned());
                }
                _ => {}
            }
        }

        let mut format = TimeFormat { text: text.to_owned(), read_items, write_items, has_zone: true };
        let sample = format.write(SAMPLE).filter(|sample| format.read(sample).is_some());
        let parsed = sample.and_then(|sample| format.parse(&sample)).ok_or_else(|| {
            format!(
                "the time format {text:?} does not determine a timestamp: it needs a year and a month, and %I \
                 needs %p, as in %d.%m.%Y or %m/%d/%Y %I:%M %p"
            )
        })?;
        format.has_zone = parsed.offset().is_some() || parsed.timestamp().is_some();
        Ok(format)
    }
}

impl fmt::Display for TimeFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<TimeFormat> for String {
    fn from(format: TimeFormat) -> String {
        format.text
    }
}

impl TryFrom<String> for TimeFormat {
    type Error = String;

    fn try_from(text: String) -> Result<TimeFormat, String> {
        text.parse()
    }
}
