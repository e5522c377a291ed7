//! Parses the timestamp notations that only a column with a pinned type accepts: a quoted Unix timestamp, and any
//! unambiguous string. The parser also derives a `strftime` pattern, with which the string can be rebuilt later.
//!
//! An unambiguous string has a four-digit year. Its month is a name, or follows the year. Its zone is UTC, an offset,
//! or absent, because abbreviations such as CST stand for several zones.

use chrono::{Month, NaiveDate, Weekday};

use crate::inference::number::Number;
use crate::inference::time::{Form, MICROS, MICROS_IN_MINUTE, Time, offset};
use crate::values::json::Json;

/// The maximum length of a timestamp. JavaScript's are the longest, because they spell out the zone.
const BYTES_MAX: usize = 96;

/// The parser's state: the components found so far, and the `strftime` pattern that would reproduce the text.
#[derive(Default)]
struct PatternParser<'t> {
    /// The text that is not consumed yet.
    rest: &'t str,
    pattern: String,
    year: Option<u32>,
    month: Option<u32>,
    day: Option<u32>,
    /// The microseconds since midnight.
    clock: Option<i64>,
    /// The UTC offset in microseconds.
    offset: i64,
    has_zone: bool,
}

/// Parses a timestamp. The resulting [`Form`] (notation) may not reproduce the text exactly, so the caller has to
/// check that.
pub(super) fn read(text: &str) -> Option<Time<'static>> {
    read_with_zone(text).map(|(time, _)| time)
}

/// Parses a timestamp in any form. Returns its microseconds, and whether they are independent of the sender's zone.
pub(super) fn read_any(value: &Json<'_>) -> Option<(i64, bool)> {
    match Time::of(value) {
        Some(Time { micros, form: Form::Text { zone, .. }, .. }) => Some((micros, !zone.is_empty())),
        Some(Time { micros, form, .. }) => Some((micros, form != Form::Day)),
        None => read_with_zone(value.text()?).map(|(time, has_zone)| (time.micros, has_zone)),
    }
}

/// Like [`read`], and also returns whether the timestamp has a zone. A Unix timestamp counts as having one.
fn read_with_zone(text: &str) -> Option<(Time<'static>, bool)> {
    if text.len() > BYTES_MAX {
        return None;
    }
    if let Some(Time { micros, form: Form::Count(unit), .. }) =
        Number::of(&Json::Text(text.into())).and_then(Time::of_count)
    {
        return Some((Time { micros, form: Form::Quoted(unit), is_lossless: false }, true));
    }

    let mut parser = PatternParser { rest: text, ..PatternParser::default() };
    while let Some(first) = parser.rest.bytes().next() {
        match first {
            b'0'..=b'9' => parser.number()?,
            b' ' | b',' | b'/' | b'-' | b'.' | b':' | b'[' | b']' => parser.consume_literal(1),
            _ => parser.word()?,
        }
    }

    let day = NaiveDate::from_ymd_opt(parser.year?.cast_signed(), parser.month?, parser.day?)?;
    let micros =
        day.and_hms_opt(0, 0, 0)?.and_utc().timestamp_micros() + parser.clock.unwrap_or(0) - parser.offset;
    let form = Form::Pattern { pattern: parser.pattern, minutes: parser.offset / MICROS_IN_MINUTE };
    MICROS.contains(&micros).then_some((Time { micros, form, is_lossless: false }, parser.has_zone))
}

/// Returns the longest prefix whose bytes all satisfy `fits`.
fn prefix_while(text: &str, fits: fn(&u8) -> bool) -> &str {
    text.split_at(text.bytes().take_while(fits).count()).0
}

/// Sets a component of the timestamp. Fails if it is already set.
fn set<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

impl PatternParser<'_> {
    /// Consumes `len` bytes, and copies them into the pattern as literals.
    fn consume_literal(&mut self, len: usize) {
        let (kept, rest) = self.rest.split_at(len);
        self.pattern.push_str(kept);
        self.rest = rest;
    }

    /// Consumes one of `marks` as a literal, if a digit follows it. Returns whether it did.
    fn consume_mark(&mut self, marks: &[u8]) -> bool {
        let has_mark = matches!(self.rest.as_bytes(), [mark, b'0'..=b'9', ..] if marks.contains(mark));
        self.consume_literal(usize::from(has_mark));
        has_mark
    }

    /// Consumes `len` digits, and adds the directive `directive` to the pattern.
    fn consume_digits(&mut self, len: usize, directive: &str) -> Option<u32> {
        let (digits, rest) =
            prefix_while(self.rest, u8::is_ascii_digit).get(..len).zip(self.rest.get(len..))?;
        self.pattern.push_str(directive);
        self.rest = rest;
        digits.parse().ok()
    }

    /// Parses a run of digits as a year, a month, a day or a time of day, depending on its length and on what came
    /// before.
    fn number(&mut self) -> Option<()> {
        let len = prefix_while(self.rest, u8::is_ascii_digit).len();
        match len {
            1 | 2 if self.rest.as_bytes().get(len) == Some(&b':') => self.clock(len),
            // HHMMSS after a complete date.
            6 if self.day.is_some() && self.year.is_some() => self.clock(2),
            4 => self.consume_digits(4, "%Y").and_then(|year| set(&mut self.year, year)),
            1 | 2 if self.year.is_some() && self.month.is_none() && self.day.is_none() => self
                .consume_digits(len, if len == 1 { "%-m" } else { "%m" })
                .and_then(|month| set(&mut self.month, month)),
            1 | 2 => {
                // `Mar  1` pads its day with a space. `%e` writes that space, so it is removed from the pattern.
                let is_padded = len == 1 && self.pattern.ends_with("  ");
                self.pattern.truncate(self.pattern.len() - usize::from(is_padded));
                let directive = if is_padded {
                    "%e"
                } else if len == 1 {
                    "%-d"
                } else {
                    "%d"
                };
                self.consume_digits(len, directive).and_then(|day| set(&mut self.day, day))
            }
            // YYYYMMDD. With 14 digits, the next call parses the remaining HHMMSS.
            8 | 14 if self.pattern.is_empty() => {
                self.year = self.consume_digits(4, "%Y").filter(|year| (1900..2100).contains(year));
                self.month = self.consume_digits(2, "%m");
                self.day = self.consume_digits(2, "%d");
                self.year.map(drop)
            }
            _ => None,
        }
    }

    /// Parses the name of a month or a weekday, or a word that separates date and time.
    fn word(&mut self) -> Option<()> {
        let word = prefix_while(self.rest, u8::is_ascii_alphabetic);
        let is_short = word.len() == 3;
        let rest = self.rest.get(word.len()..)?;
        let directive = if let Ok(month) = word.parse::<Month>() {
            set(&mut self.month, month.number_from_month())?;
            if is_short { "%b" } else { "%B" }
        } else if word.parse::<Weekday>().is_ok() {
            if is_short { "%a" } else { "%A" }
        } else {
            Some(word).filter(|word| ["T", "t", "at"].contains(word))?
        };
        self.pattern.push_str(directive);
        self.rest = rest;
        Some(())
    }

    /// Parses a time of day, with optional seconds, fraction, AM or PM, and zone.
    fn clock(&mut self, hour_len: usize) -> Option<()> {
        let hour_directive_start = self.pattern.len();
        let mut hour = self.consume_digits(hour_len, if hour_len == 1 { "%-H" } else { "%H" })?;
        let has_colons = self.consume_mark(b":");
        let minute = self.consume_digits(2, "%M")?;
        let mut second = 0;
        let mut micros = 0;
        if !has_colons || self.consume_mark(b":") {
            second = self.consume_digits(2, "%S")?;
            if self.consume_mark(b".,") {
                let digits = prefix_while(self.rest, u8::is_ascii_digit);
                // Pad or truncate the fraction to six digits.
                micros = format!("{digits:0<6.6}").parse().ok()?;
                self.pattern.push_str(if digits.len() <= 3 {
                    "%3f"
                } else if digits.len() <= 6 {
                    "%6f"
                } else {
                    "%9f"
                });
                self.rest = self.rest.get(digits.len()..)?;
            }
        }

        let (spaces, word) = self.next_word();
        if let Some(half) = ["am", "pm"].iter().position(|half| half.eq_ignore_ascii_case(word)) {
            hour = Some(hour).filter(|hour| (1..=12).contains(hour))? % 12 + if half == 0 { 0 } else { 12 };
            // Replace the 24-hour directive `%H` by the 12-hour `%I`.
            let twelve_hour_pattern = self.pattern.split_off(hour_directive_start).replacen('H', "I", 1);
            self.pattern.push_str(&twelve_hour_pattern);
            self.consume_literal(spaces);
            self.pattern.push_str("%p");
            self.rest = self.rest.get(2..)?;
        }

        // A leap second counts as the second after it.
        if hour > 23
            || minute > 59
            || second > 60
            || self.rest.starts_with(|next: char| next.is_ascii_digit())
        {
            return None;
        }
        set(&mut self.clock, i64::from((hour * 60 + minute) * 60 + second) * 1_000_000 + micros)?;
        self.zone()
    }

    /// Parses the zone after a time of day, if there is one: a name for UTC, an offset, or both.
    fn zone(&mut self) -> Option<()> {
        let (spaces, word) = self.next_word();
        let is_named = ["Z", "UTC", "GMT", "UT"].iter().any(|name| name.eq_ignore_ascii_case(word));
        self.consume_literal(spaces + if is_named { word.len() } else { 0 });
        let has_offset = self.rest.starts_with(['+', '-']);
        self.has_zone = has_offset || is_named;
        if has_offset {
            let len =
                1 + prefix_while(self.rest.get(1..)?, |byte| byte.is_ascii_digit() || *byte == b':').len();
            self.offset = offset(self.rest.get(..len)?)?;
            self.consume_literal(len);
            // Go appends the zone's abbreviation, which is redundant.
            let (spaces, word) = self.next_word();
            if word.len() <= 5
                && word.bytes().all(|letter| letter.is_ascii_uppercase())
                && word.parse::<Month>().is_err()
            {
                self.consume_literal(spaces + word.len());
            }
        }

        // JavaScript and Java append the zone's name in brackets. It may be any text, so the pattern omits it.
        if self.has_zone && self.rest.trim_start().starts_with(['(', '[']) && self.rest.ends_with([')', ']'])
        {
            self.rest = "";
        }
        Some(())
    }
}

impl<'t> PatternParser<'t> {
    /// Returns the number of spaces that follow, and the word after them.
    fn next_word(&self) -> (usize, &'t str) {
        let after_spaces = self.rest.trim_start_matches(' ');
        (self.rest.len() - after_spaces.len(), prefix_while(after_spaces, u8::is_ascii_alphabetic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01T09:30:00Z
    const MOMENT: i64 = 1_772_357_400_000_000;

    #[test]
    fn common_forms_are_read_and_written_again() {
        for (text, micros_after_moment) in [
            ("1772357400000000", 0),
            ("1772357400.123", 123_000),
            ("2026-03-01 09:30:00,123", 123_000),
            ("2026-03-01t09:30z", 0),
            ("2026/03/01 09:30:00", 0),
            ("2026-03-01 10:30:00.000005 +0100 CET", 5),
            ("2026-03-01 09:30:00 UTC", 0),
            ("20260301T093000Z", 0),
            ("20260301093000", 0),
            ("01/Mar/2026:04:30:00 -0500", 0),
            ("[01/Mar/2026:09:30:00 +0000]", 0),
            ("01-Mar-2026 09:30:00.500", 500_000),
            ("Sun, 01 Mar 2026 09:30:00 GMT", 0),
            ("Sun Mar  1 09:30:00 UTC 2026", 0),
            ("Sun Mar 01 09:30:00 +0000 2026", 0),
            ("Sunday, March 1, 2026 at 9:30 PM", 720 * MICROS_IN_MINUTE),
            ("Mar 1, 2026 12:30:00 AM", -540 * MICROS_IN_MINUTE),
            ("1 March 2026", -570 * MICROS_IN_MINUTE),
        ] {
            let time = read(text).expect(text);
            assert_eq!(
                (time.micros - MOMENT, time.form.write(time.micros)),
                (micros_after_moment, Some(format!("\"{text}\"")))
            );
        }
        for text in [
            "Sun Mar 01 2026 10:30:00 GMT+0100 (Central European Standard Time)",
            "2026-03-01T10:30:00+01:00[Europe/Oslo]",
            "2026-03-01T09:29:60.000000000123Z",
        ] {
            let time = read(text).expect(text);
            assert!(time.micros == MOMENT && !format!("{:?}", time.form).contains("Europe"), "{text}");
        }
    }

    #[test]
    fn a_text_that_could_mean_several_moments_is_none() {
        for text in [
            "01/03/2026",
            "13.03.2026 09:30",
            "26-03-01",
            "Mar  1 09:30:00",
            "2026-03-01 09:30:00 CST",
            "2026-03-01 09:30:00 (Oslo)",
            "2026-03-01 09:30 10:30",
            "2026-03-01 09:305",
            "2026-02-30 09:30",
            "2026-03-01 13:30 PM",
            "2026-03",
            "12345",
            "2026-03-01 é",
            "",
        ] {
            assert!(read(text).is_none(), "{text}");
        }
    }
}
