//! The values of the setting `TimeZone`.

use std::time::Duration;

use chrono_tz::{TZ_VARIANTS, Tz};

const MINUTES_PER_DAY: i32 = 24 * 60;

/// A connection's time zone.
#[derive(Debug)]
pub struct TimeZone {
    /// What `SHOW` prints. It parses to the same zone.
    pub shown: String,
    /// An IANA name, or an offset east of UTC such as `+05:30`.
    pub normalized: String,
}

impl TimeZone {
    /// Parses a zone with `PostgreSQL`'s signs: a number of hours and an interval count east of UTC, but any other
    /// offset is POSIX and counts west. So `5.5`, `-05:30` and `GMT-05:30` are all India's time.
    pub fn parse(text: &str) -> Option<TimeZone> {
        if let Some(interval) = text.strip_circumfix("interval '", '\'') {
            let hours = interval.strip_suffix(" hours").or_else(|| interval.strip_suffix(" hour"));
            let minutes_east = match hours {
                Some(hours) => decimal_minutes(hours)?,
                None if interval.contains(':') => clock_minutes(interval)?,
                None => return None,
            };
            return Some(TimeZone::unnamed(minutes_east));
        }
        if text.parse::<f64>().is_ok() {
            return decimal_minutes(text).map(TimeZone::unnamed);
        }
        let without_case = || TZ_VARIANTS.iter().copied().find(|zone| zone.name().eq_ignore_ascii_case(text));
        if let Some(zone) = text.parse::<Tz>().ok().or_else(without_case) {
            return Some(TimeZone { shown: zone.name().to_owned(), normalized: zone.name().to_owned() });
        }
        let offset = match text.strip_prefix('<') {
            Some(rest) => rest.split_once('>')?.1,
            None => text.trim_start_matches(|letter: char| letter.is_ascii_alphabetic()),
        };
        Some(TimeZone { shown: text.to_ascii_uppercase(), normalized: show_offset(-clock_minutes(offset)?) })
    }

    fn unnamed(minutes_east: i32) -> TimeZone {
        let normalized = show_offset(minutes_east);
        let (sign, digits) = normalized.strip_suffix(":00").unwrap_or(&normalized).split_at(1);
        let opposite = if sign == "+" { '-' } else { '+' };
        TimeZone { shown: format!("<{sign}{digits}>{opposite}{digits}"), normalized }
    }
}

/// Parses hours such as `-5.5`.
fn decimal_minutes(text: &str) -> Option<i32> {
    let hours: f64 = text.parse().ok()?;
    let seconds = Duration::try_from_secs_f64((hours.abs() * 3600.0).round()).ok()?.as_secs();
    let minutes = i32::try_from(seconds / 60).ok().filter(|minutes| *minutes < MINUTES_PER_DAY)?;
    seconds.is_multiple_of(60).then_some(if hours < 0.0 { -minutes } else { minutes })
}

/// Parses `-5`, `+05:30` or `05:30:00`.
fn clock_minutes(text: &str) -> Option<i32> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.contains(['+', '-']) {
        return None;
    }
    let parts: Vec<u8> = digits.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let minutes = match *parts {
        [hours @ 0..24] => i32::from(hours) * 60,
        [hours @ 0..24, minutes @ 0..60] | [hours @ 0..24, minutes @ 0..60, 0] => {
            i32::from(hours) * 60 + i32::from(minutes)
        }
        _ => return None,
    };
    Some(if text.starts_with('-') { -minutes } else { minutes })
}

fn show_offset(minutes_east: i32) -> String {
    let sign = if minutes_east < 0 { '-' } else { '+' };
    format!("{sign}{:02}:{:02}", minutes_east.abs() / 60, minutes_east.abs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_have_the_signs_that_postgresql_gives_them() {
        for (text, normalized) in [
            ("GMT-05:30", "+05:30"),
            ("+05:30", "-05:30"),
            ("utc+3", "-03:00"),
            ("<+03>-3", "+03:00"),
            ("5", "+05:00"),
            ("-5.5", "-05:30"),
            ("-0.5", "-00:30"),
            ("interval '+05:30'", "+05:30"),
            ("interval '-2 hours'", "-02:00"),
            ("europe/BERLIN", "Europe/Berlin"),
            ("Etc/GMT+5", "Etc/GMT+5"),
        ] {
            let zone = TimeZone::parse(text).unwrap();
            assert_eq!(zone.normalized, normalized, "{text}");
            assert_eq!(TimeZone::parse(&zone.shown).unwrap().normalized, normalized, "{text}");
        }
    }

    #[test]
    fn a_zone_that_is_not_a_name_or_a_fixed_offset_in_minutes_is_rejected() {
        for text in
            ["", "PST", "+0530", "GMT+0530", "nan", "24", "AAA5BBB", "GMT+-1", "1:2:3", "interval '5'"]
        {
            assert!(TimeZone::parse(text).is_none(), "{text}");
        }
    }
}
