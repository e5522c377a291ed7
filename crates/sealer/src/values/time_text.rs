//! Parses the timestamps and dates that records contain as strings, and formats timestamps for tables and JSON output.
//!
//! The precision is one nanosecond. Nothing is rounded, so a timestamp with a zone is rejected if it has finer digits
//! or is a leap second.

use std::borrow::Cow;
use std::time::SystemTime;

use chrono::{
    DateTime, Datelike, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Offset, SecondsFormat, TimeZone,
    Utc,
};

/// Formats a timestamp as in sealed tables and JSON output: RFC 3339 in UTC, with six fractional digits unless all
/// are 0.
pub fn time_text(time: SystemTime) -> String {
    // The fallback is never needed: no record is appended after the last time that chrono supports.
    let micros = host::unix_time(time).as_micros();
    let time = i64::try_from(micros).ok().and_then(DateTime::from_timestamp_micros);
    rfc3339(time.unwrap_or(DateTime::<Utc>::MAX_UTC))
}

/// The result of parsing a string as a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextTime {
    /// Not a timestamp. The string may be a number.
    None,
    /// Nanoseconds since 1970.
    Nanos(i128),
    /// A timestamp for which neither the string nor the plan names a zone.
    NoZone,
    /// A date without a time of day, for which the plan names no zone.
    Day,
    /// Four digits, which are more likely a year than a number of seconds.
    Year,
}

/// Common formats of timestamps without a zone.
const LOCAL_FORMATS: [&str; 6] = [
    "%Y-%m-%dT%H:%M:%S%.f",
    "%Y-%m-%d %H:%M:%S%.f",
    "%Y/%m/%d %H:%M:%S%.f",
    "%Y-%m-%dT%H:%M",
    "%Y-%m-%d %H:%M",
    "%Y%m%d%H%M%S",
];

/// Parses a string as a timestamp. `zone` applies if the string has none.
pub(crate) fn time_in_text(text: &str, zone: Option<FixedOffset>) -> TextTime {
    let text = text.trim();
    if let Some(nanos) = nanos_of_text(text) {
        return TextTime::Nanos(nanos);
    }

    // Digits alone are a number, unless they have the length of `2023`, `20230713` or `20230713173811`.
    if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        match text.len() {
            4 => return TextTime::Year,
            8 | 14 => {}
            _ => return TextTime::None,
        }
    }

    // Python's `logging` writes `10:00:00,123`.
    let text = text.replacen(',', ".", 1);
    let time = LOCAL_FORMATS.iter().find_map(|format| NaiveDateTime::parse_from_str(&text, format).ok());
    let (time, result_without_zone) = match (time, parse_day(&text)) {
        (Some(time), _) => (time, TextTime::NoZone),
        (None, Some(day)) => (day.and_time(NaiveTime::MIN), TextTime::Day),
        (None, None) => return TextTime::None,
    };

    let time = zone.and_then(|zone| time.and_local_timezone(zone).single());
    time.map_or(result_without_zone, |time| TextTime::Nanos(nanos_of(&time)))
}

fn nanos_of(time: &DateTime<impl TimeZone>) -> i128 {
    i128::from(time.timestamp()) * 1_000_000_000 + i128::from(time.timestamp_subsec_nanos())
}

/// Parses `2024-05-01`, `2024/05/01` and `20240501`.
fn parse_day(text: &str) -> Option<NaiveDate> {
    let formats = if text.len() == 8 { ["%Y%m%d"; 2] } else { ["%Y-%m-%d", "%Y/%m/%d"] };
    formats.iter().find_map(|format| NaiveDate::parse_from_str(text, format).ok())
}

/// Parses a date, or a timestamp at midnight, as days since 1970.
pub(crate) fn date_of_text(text: &str) -> Option<i32> {
    let text = text.trim();
    let day = parse_day(text).or_else(|| {
        // Not a plain date, so expect `YYYY-MM-DD`, one separator, and a time of day that is all zeros.
        let (date, time) = text.split_at_checked(10)?;
        let rest = time.get(1..)?.strip_prefix("00:00:00")?.trim_start_matches(['.', '0']);
        let is_midnight = !rest.starts_with(|digit: char| digit.is_ascii_digit());
        let is_time = matches!(time_in_text(text, Some(Utc.fix())), TextTime::Nanos(_));
        parse_day(date).filter(|_| is_midnight && is_time)
    })?;
    Some(day.num_days_from_ce() - NaiveDate::default().num_days_from_ce())
}

/// Parses a timestamp with a zone as nanoseconds since 1970. Accepts RFC 3339 and the formats of `date`, databases,
/// mail and web servers: `2023-07-13T17:38:11.25Z`, `... 19:38:11+0200`, `... 17:38:11 UTC`, `Thu, 13 Jul 2023
/// 17:38:11 GMT`, `13/Jul/2023:17:38:11 +0000`.
pub(crate) fn nanos_of_text(text: &str) -> Option<i128> {
    nanos_of_common_format(text.as_bytes()).or_else(|| nanos_of_any_format(text))
}

/// The fast path for the most common form, `2023-07-13T17:38:11.25Z`, since every record may have a timestamp.
fn nanos_of_common_format(text: &[u8]) -> Option<i128> {
    let (&[y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1, b'T', time @ ..], rest) =
        text.split_first_chunk::<19>()?
    else {
        return None;
    };
    let [h0, h1, b':', i0, i1, b':', s0, s1] = time else { return None };
    let fraction_digits = match rest.strip_suffix(b"Z")? {
        [] => [].as_slice(),
        [b'.', fraction_digits @ ..] if (1..=9).contains(&fraction_digits.len()) => fraction_digits,
        _ => return None,
    };

    let number = |digits: &[u8]| {
        digits.iter().try_fold(0, |number: u32, digit| {
            digit.is_ascii_digit().then(|| number * 10 + u32::from(digit - b'0'))
        })
    };
    let date = NaiveDate::from_ymd_opt(
        number(&[y0, y1, y2, y3])?.cast_signed(),
        number(&[m0, m1])?,
        number(&[d0, d1])?,
    )?;
    let nanos = number(fraction_digits)? * 10u32.pow(9 - u32::try_from(fraction_digits.len()).ok()?);
    let time = date.and_hms_nano_opt(number(&[h0, h1])?, number(&[i0, i1])?, number(&[s0, s1])?, nanos)?;
    Some(nanos_of(&time.and_utc()))
}

/// The general path of [`nanos_of_text`], which tries each format in turn.
fn nanos_of_any_format(text: &str) -> Option<i128> {
    let text = text.strip_suffix(" UTC").map_or(Cow::Borrowed(text), |time| format!("{time}Z").into());
    let time = DateTime::parse_from_rfc3339(&text)
        .or_else(|_| DateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M:%S%.f%#z"))
        .or_else(|_| DateTime::parse_from_str(&text, "%Y-%m-%d %H:%M:%S%.f%#z"))
        .or_else(|_| DateTime::parse_from_rfc2822(&text))
        .or_else(|_| DateTime::parse_from_str(&text, "%d/%b/%Y:%H:%M:%S %z"))
        .ok()?;

    // chrono ignores fractional digits after the ninth, so count them here.
    let after_point = text.split_once('.').map_or("", |(_, rest)| rest);
    let fraction_digits =
        after_point.split(|letter: char| !letter.is_ascii_digit()).next()?.trim_end_matches('0');
    let is_leap_second = time.timestamp_subsec_nanos() >= 1_000_000_000;
    (fraction_digits.len() <= 9 && !is_leap_second).then(|| nanos_of(&time))
}

/// Formats a timestamp in UTC, with 0, 6 or 9 fractional digits, whichever is the fewest that lose nothing.
pub(crate) fn rfc3339(time: DateTime<Utc>) -> String {
    let format = match time.timestamp_subsec_nanos() {
        0 => SecondsFormat::Secs,
        nanos if nanos.is_multiple_of(1000) => SecondsFormat::Micros,
        _ => SecondsFormat::Nanos,
    };
    time.to_rfc3339_opts(format, true)
}

#[cfg(test)]
mod tests {
    use host::sim::Random;

    use super::*;

    #[test]
    fn known_times_are_read() {
        for (text, nanos) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2023-07-13T17:38:11Z", 1_689_269_891_000_000_000),
            ("2000-02-29T23:59:59.000001Z", 951_868_799_000_001_000),
            ("1969-12-31T23:59:59.5Z", -500_000_000),
            ("2023-07-13T19:38:11+02:00", 1_689_269_891_000_000_000),
            ("2023-07-13T19:38:11+0200", 1_689_269_891_000_000_000),
            ("2023-07-13 17:38:11+00", 1_689_269_891_000_000_000),
            ("2023-07-13 17:38:11 UTC", 1_689_269_891_000_000_000),
            ("2023-07-13T17:38:11.123456789Z", 1_689_269_891_123_456_789),
            ("2023-07-13T17:38:11.120000000000Z", 1_689_269_891_120_000_000),
            ("Thu, 13 Jul 2023 17:38:11 GMT", 1_689_269_891_000_000_000),
            ("13/Jul/2023:19:38:11 +0200", 1_689_269_891_000_000_000),
        ] {
            assert_eq!(nanos_of_text(text), Some(nanos), "{text}");
            let time = DateTime::from_timestamp_nanos(i64::try_from(nanos).unwrap());
            assert_eq!(nanos_of_text(&rfc3339(time)), Some(nanos), "{text}");
        }
    }

    #[test]
    fn the_quick_way_reads_a_time_as_the_other_does_or_leaves_it() {
        let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
        let mut dice = Random::new(seed);
        let mut read = 0;
        for _ in 0..20_000 {
            let places = usize::try_from(dice.below(11)).unwrap();
            let part = format!(".{:011}", dice.below(100_000_000_000));
            let mut text = format!(
                "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}{}Z",
                dice.below(10_000),
                dice.below(14),
                dice.below(32),
                dice.below(25),
                dice.below(61),
                dice.below(61),
                if places == 0 { "" } else { &part[..=places] }
            );
            if dice.once_in(4) {
                let at = usize::try_from(dice.below(text.len() as u64)).unwrap();
                text.replace_range(
                    at..=at,
                    ["0", "9", "-", ":", ".", "Z", "+", " ", "t"][usize::try_from(dice.below(9)).unwrap()],
                );
            }
            if let Some(nanos) = nanos_of_common_format(text.as_bytes()) {
                assert_eq!(nanos_of_any_format(&text), Some(nanos), "seed {seed}: {text}");
                read += 1;
            }
        }
        assert!(read > 10_000, "{read} of them are times");
    }

    #[test]
    fn six_digits_are_shown_where_a_second_is_not_whole() {
        let text = |micros| rfc3339(DateTime::from_timestamp_micros(micros).unwrap());
        assert_eq!(text(1_689_269_891_000_000), "2023-07-13T17:38:11Z");
        assert_eq!(text(1_689_269_891_250_000), "2023-07-13T17:38:11.250000Z");
        assert_eq!(text(-1), "1969-12-31T23:59:59.999999Z");
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for text in [
            "",
            "2023-07-13",
            "2023-02-29T00:00:00Z",
            "2023-13-01T00:00:00Z",
            "2023-01-01T24:00:00Z",
            "2023-01-01T00:00:60Z",
            "2023-01-01T00:00:00",
            "2023-01-01T00:00:00.1234567891Z",
            "é",
        ] {
            assert_eq!(nanos_of_text(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_without_a_zone_is_known_from_a_number_and_from_a_day() {
        let zone = "+02:00".parse().ok();
        for (text, without, with) in [
            ("2023-07-13 19:38:11", TextTime::NoZone, Some(1_689_269_891)),
            ("2023-07-13T19:38:11.000", TextTime::NoZone, Some(1_689_269_891)),
            ("2023-07-13 19:38:11,000", TextTime::NoZone, Some(1_689_269_891)),
            ("2023/07/13 19:38:11", TextTime::NoZone, Some(1_689_269_891)),
            ("20230713193811", TextTime::NoZone, Some(1_689_269_891)),
            ("2023-07-13", TextTime::Day, Some(1_689_199_200)),
            ("20230713", TextTime::Day, Some(1_689_199_200)),
            ("1534614057.321", TextTime::None, None),
            ("1534614057", TextTime::None, None),
            ("soon", TextTime::None, None),
        ] {
            assert_eq!(time_in_text(text, None), without, "{text}");
            let with = with.map_or(TextTime::None, |seconds: i128| TextTime::Nanos(seconds * 1_000_000_000));
            assert_eq!(time_in_text(text, zone), with, "{text}");
        }
        assert_eq!(time_in_text("2023", zone), TextTime::Year);
    }

    #[test]
    fn a_day_is_a_date_and_so_is_the_midnight_with_which_it_begins() {
        for text in [
            "1970-01-02",
            "19700102",
            "1970-01-02T00:00:00Z",
            "1970-01-02 00:00:00.000+02:00",
            "1970-01-02 00:00:00",
        ] {
            assert_eq!(date_of_text(text), Some(1), "{text}");
        }
        for text in [
            "",
            "1970-13-01",
            "1970-01-02T00:00:00.5Z",
            "1970-01-02 01:00:00",
            "1970-01-02 x",
            "é970-01-02 0",
        ] {
            assert_eq!(date_of_text(text), None, "{text}");
        }
    }
}
