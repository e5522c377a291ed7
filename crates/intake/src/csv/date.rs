//! Recognises dates and timestamps in CSV cells.
//!
//! For a new column, a record keeps its spelling, and the table reads it through a pin. So every cell that is
//! [`Format::Unambiguous`] here must be one that a pin without a format can read.

use std::io::Write;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The length of `1/2/26`.
const BYTES_MIN: usize = 6;
const BYTES_MAX: usize = 64;

/// A cell that is a date, with or without a time of day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Date {
    pub(super) format: Format,
    /// Whether the date is valid if the day comes first, and if the month does.
    pub(super) fits_order: [bool; 2],
    pub(super) time: Option<Time>,
    /// Whether a table infers its type without a pin.
    pub(super) is_rfc_3339: bool,
    /// The year, the month and the day, if the day comes first.
    numbers: [u32; 3],
    clock: Clock,
}

/// The value of a time of day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Clock {
    seconds: u32,
    fraction: Option<Digits>,
    offset_minutes: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// The year has four digits, and either comes first, or the month is a word.
    Unambiguous,
    /// `31.03.2019` or `3/31/19`.
    Numeric { separator: char, has_century: bool },
    /// `31-Mar-19`.
    NamedMonthWithoutCentury { separator: char },
}

/// How a time of day is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    /// The text between the date and the time.
    pub(super) prefix: &'static str,
    pub(super) has_seconds: bool,
    pub(super) has_fraction: bool,
    /// The `strftime` directives for AM or PM and for the zone, each with the space before it. Empty if absent.
    pub(super) half_day: &'static str,
    pub(super) zone: &'static str,
}

/// The unread rest of a cell.
#[derive(Clone, Copy)]
struct Scanner<'a>(&'a str);

/// A run of digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Digits {
    value: u32,
    len: usize,
}

impl Date {
    /// Parses a trimmed cell.
    pub(super) fn parse(text: &str) -> Option<Date> {
        // Every date has a separator after its first word or number, which most other text lacks.
        let separator = text.bytes().find(|byte| !byte.is_ascii_alphanumeric());
        let may_be_date = matches!(
            (text.bytes().next(), separator),
            (Some(b'0'..=b'9'), Some(b'-' | b'/' | b'.' | b' ')) | (Some(b'A'..=b'z'), Some(b' ' | b','))
        );
        if !(may_be_date && (BYTES_MIN..=BYTES_MAX).contains(&text.len())) {
            return None;
        }
        let mut scanner = Scanner(text);
        let mut date = scanner.date()?;
        if !scanner.0.is_empty() {
            let rest = scanner.0;
            // Only access logs join the time with a colon, and their month is a word.
            let prefix = scanner.one_of(&["T", ", ", " ", ":"])?;
            let is_year_first = text.bytes().take(4).all(|byte| byte.is_ascii_digit());
            if prefix == ":" && is_year_first {
                return None;
            }
            let (time, clock) = scanner.time(prefix, date.format == Format::Unambiguous)?;
            date.is_rfc_3339 &= time.has_seconds
                && time.half_day.is_empty()
                && rest.as_bytes().get(3) == Some(&b':')
                && rest.bytes().skip(1).all(|byte| b"0123456789:.+-Z".contains(&byte))
                && ["T", " "].contains(&prefix);
            date.time = Some(time);
            date.clock = clock;
        }
        scanner.0.is_empty().then_some(date)
    }

    /// Appends the date as a JSON string in RFC 3339. `is_month_first` decides only between two numbers.
    pub(super) fn write_rfc_3339(&self, is_month_first: bool, out: &mut Vec<u8>) -> std::io::Result<()> {
        let [year, mut month, mut day] = self.numbers;
        if is_month_first && matches!(self.format, Format::Numeric { .. }) {
            std::mem::swap(&mut month, &mut day);
        }
        write!(out, "\"{year:04}-{month:02}-{day:02}")?;
        let Clock { seconds, fraction, offset_minutes } = self.clock;
        if self.time.is_some() {
            write!(out, "T{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)?;
        }
        if let Some(Digits { value, len }) = fraction {
            write!(out, ".{value:0len$}")?;
        }
        if let Some(offset) = offset_minutes {
            write!(
                out,
                "{}{:02}:{:02}",
                if offset < 0 { '-' } else { '+' },
                offset.abs() / 60,
                offset.abs() % 60
            )?;
        }
        write!(out, "\"")
    }

    pub(super) fn is_in_first_or_last_year(&self) -> bool {
        matches!(self.numbers, [1 | 9999, ..])
    }

    fn unambiguous(year: u32, month: u32, day: u32) -> Option<Date> {
        is_valid(year, month, day).then_some(Date {
            format: Format::Unambiguous,
            fits_order: [true; 2],
            time: None,
            is_rfc_3339: false,
            numbers: [year, month, day],
            clock: Clock::default(),
        })
    }
}

/// Returns whether a trimmed cell is a time of day alone, such as `9:30`.
pub(super) fn is_time_of_day(text: &str) -> bool {
    let mut scanner = Scanner(text);
    scanner.time("", true).is_some() && scanner.0.is_empty()
}

impl Scanner<'_> {
    fn date(&mut self) -> Option<Date> {
        let has_weekday = self.name(&WEEKDAYS).is_some();
        if has_weekday {
            self.one_of(&[", ", " "])?;
        }
        if let Some(month) = self.name(&MONTHS) {
            self.one_of(&[" "])?;
            let day = self.digits(1..=2)?;
            self.one_of(&[", ", " "])?;
            return Date::unambiguous(self.digits(4..=4)?.value, month, day.value);
        }

        let first = self.digits(1..=4).filter(|first| first.len != 3)?;
        let separator = self.one_of(&["-", "/", ".", " "])?;
        if first.len <= 2
            && let Some(month) = self.name(&MONTHS)
        {
            return self
                .after_named_month(first.value, month, separator)
                .filter(|date| !has_weekday || date.format == Format::Unambiguous);
        }
        if has_weekday || separator == " " {
            return None;
        }

        let second = self.digits(1..=2)?;
        self.one_of(&[separator])?;
        if first.len == 4 {
            let day = self.digits(1..=2)?;
            if separator == "." {
                // Hungarian dates end with a point.
                self.one_of(&["."]);
            }
            let is_padded = second.len == 2 && day.len == 2;
            // `2024.1.5` is more likely a version.
            let date = Date::unambiguous(first.value, second.value, day.value)
                .filter(|_| is_padded || separator != ".")?;
            return Some(Date { is_rfc_3339: is_padded && separator == "-", ..date });
        }

        let year = self.digits(2..=4).filter(|year| year.len != 3)?;
        let has_century = year.len == 4;
        // Versions such as `6.1.7601` and `1.2.10` are no dates. 9999 stands for an open end.
        let is_plausible = if has_century {
            (1600..2200).contains(&year.value) || year.value == 9999
        } else {
            separator == "/" || first.len == 2 && second.len == 2
        };
        let year = if has_century { year.value } else { 2000 + year.value };
        let fits_order =
            [is_valid(year, second.value, first.value), is_valid(year, first.value, second.value)];
        let format = Format::Numeric { separator: separator.chars().next()?, has_century };
        (is_plausible && fits_order.contains(&true)).then_some(Date {
            format,
            fits_order,
            time: None,
            is_rfc_3339: false,
            numbers: [year, second.value, first.value],
            clock: Clock::default(),
        })
    }

    fn after_named_month(&mut self, day: u32, month: u32, separator: &'static str) -> Option<Date> {
        self.one_of(&[separator])?;
        let year = self.digits(2..=4).filter(|year| year.len != 3)?;
        if year.len == 4 {
            return Date::unambiguous(year.value, month, day);
        }
        let format = Format::NamedMonthWithoutCentury { separator: separator.chars().next()? };
        Some(Date { format, ..Date::unambiguous(2000 + year.value, month, day)? })
    }

    /// Reads a time of day. `is_lenient` admits the spellings for which `strftime` has no directive.
    fn time(&mut self, prefix: &'static str, is_lenient: bool) -> Option<(Time, Clock)> {
        let hour = self.digits(1..=2)?.value;
        self.one_of(&[":"])?;
        let mut clock = Clock { seconds: 60 * self.sixtieths()?, ..Clock::default() };
        let has_seconds = self.one_of(&[":"]).is_some();
        if has_seconds {
            clock.seconds += self.sixtieths()?;
            if self.one_of(if is_lenient { &[".", ","] } else { &["."] }).is_some() {
                clock.fraction = Some(self.digits(1..=9)?);
            }
        }
        let word = self.one_of(&[" AM", " PM", " am", " pm", "AM", "PM", "am", "pm"]);
        let (half_day, hours) = match word {
            Some(word) => (if word.starts_with(' ') { " %p" } else { "%p" }, 1..=12),
            None => ("", 0..=23),
        };
        clock.seconds +=
            3600 * word.map_or(hour, |word| hour % 12 + if word.contains(['p', 'P']) { 12 } else { 0 });
        let (zone, offset_minutes) = self.zone(is_lenient)?;
        let time = Time { prefix, has_seconds, has_fraction: clock.fraction.is_some(), half_day, zone };
        hours.contains(&hour).then_some((time, Clock { offset_minutes, ..clock }))
    }

    fn sixtieths(&mut self) -> Option<u32> {
        self.digits(2..=2).map(|digits| digits.value).filter(|value| *value < 60)
    }

    /// Returns the directive of the zone, and its offset in minutes.
    fn zone(&mut self, is_lenient: bool) -> Option<(&'static str, Option<i32>)> {
        if let Some(name) = self.one_of(&["Z", " UTC", " GMT"]) {
            return Some((name, Some(0)));
        }
        let Some(sign) = self.one_of(&["+", "-", " +", " -"]) else { return Some(("", None)) };
        let digits = self.digits(2..=4).filter(|digits| digits.len != 3)?;
        let (hours, minutes) = match digits.len {
            4 => (digits.value / 100, digits.value % 100),
            _ if self.one_of(&[":"]).is_some() => (digits.value, self.digits(2..=2)?.value),
            _ if is_lenient => (digits.value, 0),
            _ => return None,
        };
        let offset = (60 * hours + minutes).cast_signed() * if sign.ends_with('-') { -1 } else { 1 };
        (hours < 24 && minutes < 60)
            .then_some((if sign.starts_with(' ') { " %z" } else { "%z" }, Some(offset)))
    }

    #[inline]
    fn one_of(&mut self, texts: &[&'static str]) -> Option<&'static str> {
        let (text, rest) = texts.iter().find_map(|text| Some((*text, self.0.strip_prefix(text)?)))?;
        self.0 = rest;
        Some(text)
    }

    #[inline]
    fn digits(&mut self, lengths: std::ops::RangeInclusive<usize>) -> Option<Digits> {
        let len = self.0.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.0.split_at_checked(len).filter(|_| lengths.contains(&len))?;
        self.0 = rest;
        Some(Digits {
            value: digits.bytes().fold(0, |value, digit| 10 * value + u32::from(digit - b'0')),
            len,
        })
    }

    /// Reads one of the names, or its first three letters. Returns its position, counted from 1.
    fn name(&mut self, names: &[&str]) -> Option<u32> {
        let len = self.0.bytes().take_while(u8::is_ascii_alphabetic).count();
        let (word, rest) = self.0.split_at_checked(len).filter(|_| len >= 3)?;
        let is_word = |name: &str| {
            name.get(..if len == 3 { 3 } else { name.len() })
                .is_some_and(|name| name.eq_ignore_ascii_case(word))
        };
        let (position, _) = (1..).zip(names).find(|(_, name)| is_word(name))?;
        self.0 = rest;
        Some(position)
    }
}

fn is_valid(year: u32, month: u32, day: u32) -> bool {
    let is_leap_year = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    let days = match month {
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        4 | 6 | 9 | 11 => 30,
        2 => 28 + u32::from(is_leap_year),
        _ => 0,
    };
    year > 0 && (1..=days).contains(&day)
}
