//! Parses and formats timestamps. Input without a time zone is local time, as in `date`.
//!
//! Ambiguous input is rejected. Output is always in UTC, with the suffix `Z`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{
    DateTime, Datelike, Days, FixedOffset, Local, NaiveDate, NaiveDateTime, NaiveTime, Offset, SecondsFormat,
    TimeDelta, TimeZone, Timelike, Utc,
};

use quantity::parse_duration;

/// A bare number with at least this many digits is parsed as a Unix timestamp rather than as "seconds ago", which would
/// be over 30 years.
const UNIX_TIMESTAMP_DIGITS: usize = 10;

const DATE_FORMAT: &str = "%Y-%m-%d";
const TIME_FORMATS: [&str; 2] = ["%H:%M:%S%.f", "%H:%M"];

/// A timestamp from the command line, which may be relative to the current time and the local time zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeSpec {
    /// A point in time that depends on neither the current time nor the time zone.
    Absolute(SystemTime),
    /// This long before the current time.
    Ago(Duration),
    /// A date and time in the local time zone.
    Local(NaiveDateTime),
    /// A local time of day, `days_ago` days before today.
    OnDay {
        /// 0 is today, and 1 is yesterday.
        days_ago: u64,
        /// The time on the local clock.
        time_of_day: NaiveTime,
    },
}

impl TimeSpec {
    /// Resolves the timestamp, with `now` as the current time.
    pub fn resolve(self, now: SystemTime) -> SystemTime {
        match self {
            TimeSpec::Absolute(time) => time,
            TimeSpec::Ago(ago) => now.checked_sub(ago).unwrap_or(UNIX_EPOCH),
            TimeSpec::Local(time) => local_to_utc(time),
            TimeSpec::OnDay { days_ago, time_of_day: clock } => {
                let today = DateTime::<Local>::from(now).date_naive();
                local_to_utc(today.checked_sub_days(Days::new(days_ago)).unwrap_or(today).and_time(clock))
            }
        }
    }
}

/// Converts a local time to UTC. If a daylight saving change makes it ambiguous, the earlier instant is used. If a
/// change skipped it, it moves forward by the length of the gap, as in calendar programs.
///
/// Only `chrono`'s lookup from UTC to the offset is used. Its lookup from local time is off by an hour when clocks are
/// set back.
fn local_to_utc(time: NaiveDateTime) -> SystemTime {
    let utc = |offset: FixedOffset| time.checked_sub_offset(offset).unwrap_or(time);
    let offset_at = |time: NaiveDateTime| Local.offset_from_utc_datetime(&time).fix();
    let offset_after_days = |days| offset_at(time.checked_add_signed(TimeDelta::days(days)).unwrap_or(time));
    let before = offset_after_days(-1);
    let after = offset_after_days(1);
    let offset = [before, after].into_iter().find(|offset| offset_at(utc(*offset)) == *offset);
    // East of Greenwich, local times early on 1970-01-01 precede the Unix epoch, so clamp them.
    SystemTime::from(utc(offset.unwrap_or(before)).and_utc()).max(UNIX_EPOCH)
}

/// Parses a timestamp or a duration ago, in the forms that users commonly type and that `date` prints.
pub fn parse_time_spec(text: &str) -> Result<TimeSpec, String> {
    let text = text.trim();
    if let Some(seconds) = text.strip_prefix('@') {
        return parse_unix_timestamp(seconds);
    }
    let (integer, _) = text.split_once('.').unwrap_or((text, ""));
    if integer.len() >= UNIX_TIMESTAMP_DIGITS && integer.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_unix_timestamp(text);
    }

    let midnight = |days_ago| Ok(TimeSpec::OnDay { days_ago, time_of_day: NaiveTime::MIN });
    match text {
        "now" => return Ok(TimeSpec::Ago(Duration::ZERO)),
        "today" => return midnight(0),
        "yesterday" => return midnight(1),
        _ => {}
    }

    // Eight digits that form a valid `YYYYMMDD` are parsed as a date rather than as "seconds ago", which would be most
    // of a year.
    if text.len() == 8
        && let Ok(day) = NaiveDate::parse_from_str(text, "%Y%m%d")
        && day.year() >= 1970
    {
        return Ok(TimeSpec::Local(day.and_time(NaiveTime::MIN)));
    }
    if let Ok(ago) = parse_duration(text) {
        return Ok(TimeSpec::Ago(ago));
    }

    if text.contains('/') {
        return Err(format!("{text:?} is ambiguous: write the year first, as in 2026-01-31"));
    }
    if let Some(clock) = parse_time_of_day(text) {
        return Ok(TimeSpec::OnDay { days_ago: 0, time_of_day: clock });
    }

    let (moment, year) = parse_date(text).ok_or_else(|| {
        format!(
            "{text:?} is not a timestamp: write 2026-01-31, 2026-01-31T12:00:00Z, the output of `date \
             -Iseconds`, or a duration before now, such as 15m"
        )
    })?;
    if year < 1970 { Err(format!("{text:?} is before 1970")) } else { Ok(moment) }
}

/// Parses a Unix timestamp in seconds, with an optional fraction.
fn parse_unix_timestamp(text: &str) -> Result<TimeSpec, String> {
    let (integer, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(integer) || !is_number(fraction) || fraction.len() > 9 {
        return Err(format!("@{text} is not a number of seconds since 1970, such as @1767225600"));
    }
    let nanos = format!("{fraction:0<9}").parse().unwrap_or_default();
    let seconds = if integer.len() <= UNIX_TIMESTAMP_DIGITS { integer.parse().ok() } else { None };
    let time = seconds.and_then(|seconds| UNIX_EPOCH.checked_add(Duration::new(seconds, nanos)));
    time.map(TimeSpec::Absolute).ok_or_else(|| {
        format!(
            "{integer} is too large for seconds since 1970: write milliseconds after a decimal point, as \
             in @1767225600.250"
        )
    })
}

fn parse_time_of_day(text: &str) -> Option<NaiveTime> {
    let text = text.replace(',', ".");
    let clock = TIME_FORMATS.iter().find_map(|form| NaiveTime::parse_from_str(&text, form).ok());
    clock.filter(is_not_leap_second)
}

/// Parses a date with an optional time and zone. Also returns its year.
fn parse_date(text: &str) -> Option<(TimeSpec, i32)> {
    let at = |time: DateTime<Utc>| (TimeSpec::Absolute(time.into()), time.year());
    if let Ok(time) = DateTime::parse_from_rfc2822(text) {
        return Some(at(time.to_utc()));
    }
    // `date` prints a space or a T between day and time, and a comma or a point after the second.
    let text = text.replacen([' ', 't'], "T", 1).replace(',', ".").replace("UTC", "Z");
    let day = |text: &str| {
        NaiveDate::parse_from_str(text, DATE_FORMAT).ok().map(|day| day.and_time(NaiveTime::MIN))
    };
    if let Some(time) = text.strip_suffix('Z').and_then(day) {
        return Some(at(time.and_utc()));
    }
    let zoned = |clock: &&str| DateTime::parse_from_str(&text, &format!("{DATE_FORMAT}T{clock}%#z")).ok();
    if let Some(time) = TIME_FORMATS.iter().find_map(zoned) {
        return is_not_leap_second(&time).then(|| at(time.to_utc()));
    }
    let local = |clock: &&str| NaiveDateTime::parse_from_str(&text, &format!("{DATE_FORMAT}T{clock}")).ok();
    let time = day(&text).or_else(|| TIME_FORMATS.iter().find_map(local))?;
    is_not_leap_second(&time).then(|| (TimeSpec::Local(time), time.year()))
}

/// Returns `false` for a leap second, which neither record timestamps nor the system clock can represent.
fn is_not_leap_second(time: &impl Timelike) -> bool {
    time.nanosecond() < 1_000_000_000
}

/// Formats a timestamp in RFC 3339, such as `2026-01-31T12:00:00.000001Z`.
pub fn format_timestamp(time: SystemTime) -> String {
    let micros = host::unix_time(time).as_micros();
    let time = i64::try_from(micros).ok().and_then(DateTime::from_timestamp_micros);
    // A record may contain any timestamp, so clamp it to the latest one that `chrono` can represent.
    time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Micros, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a timestamp that does not depend on the local time zone, and formats it in UTC.
    fn at(text: &str) -> String {
        match parse_time_spec(text) {
            Ok(TimeSpec::Absolute(time)) => format_timestamp(time),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn times_are_shown_as_they_are_read() {
        for text in
            ["1970-01-01T00:00:00.000000Z", "2000-02-29T23:59:59.999999Z", "2026-12-31T00:00:01.000002Z"]
        {
            assert_eq!(at(text), text);
        }
        assert_eq!(
            format_timestamp(UNIX_EPOCH + Duration::from_secs(1 << 62)),
            "+262142-12-31T23:59:59.999999Z"
        );
        assert_eq!(parse_time_spec("15m"), Ok(TimeSpec::Ago(Duration::from_mins(15))));
    }

    #[test]
    fn whatever_date_prints_with_a_zone_is_read() {
        for text in [
            "2026-12-18T15:16:12Z",
            "2026-12-18 15:16:12Z",
            "2026-12-18T17:16:12+02:00",
            "2026-12-18 10:16:12-05:00",
            "2026-12-18 20:46:12 +0530",
            "2026-12-18 15:16:12+00",
            "2026-12-18T15:16:12,000000999+00:00",
            "2026-12-18 15:16:12 UTC",
            "Fri, 18 Dec 2026 17:16:12 +0200",
            "@1797606972",
            "1797606972",
            "1797606972.000000999",
        ] {
            assert_eq!(at(text), "2026-12-18T15:16:12.000000Z", "{text}");
        }
        assert_eq!(at("2024-03-01 07:08Z"), "2024-03-01T07:08:00.000000Z");
        assert_eq!(at("2024-03-01T07:08:09.5Z"), "2024-03-01T07:08:09.500000Z");
        assert_eq!(at("2024-03-01Z"), "2024-03-01T00:00:00.000000Z");
        assert_eq!(at("@0.25"), "1970-01-01T00:00:00.250000Z");
    }

    #[test]
    fn a_time_without_a_zone_is_what_the_users_clocks_show() {
        let local = |text: &str| match parse_time_spec(text) {
            Ok(TimeSpec::Local(time)) => time.to_string(),
            other => format!("{other:?}"),
        };
        assert_eq!(local("2024-02-29"), "2024-02-29 00:00:00");
        assert_eq!(local("20240229"), "2024-02-29 00:00:00");
        assert_eq!(local("2024-03-01 07:08"), "2024-03-01 07:08:00");
        assert_eq!(local("2024-03-01T07:08:09.5"), "2024-03-01 07:08:09.500");
        let noon = NaiveTime::from_hms_opt(12, 0, 0).unwrap();
        assert_eq!(parse_time_spec("12:00"), Ok(TimeSpec::OnDay { days_ago: 0, time_of_day: noon }));
        assert_eq!(
            parse_time_spec("yesterday"),
            Ok(TimeSpec::OnDay { days_ago: 1, time_of_day: NaiveTime::MIN })
        );
    }

    #[test]
    fn a_number_is_seconds_ago_unless_it_is_plainly_a_time() {
        assert_eq!(parse_time_spec("90"), Ok(TimeSpec::Ago(Duration::from_secs(90))));
        assert_eq!(parse_time_spec("20240230"), Ok(TimeSpec::Ago(Duration::from_secs(20_240_230))));
        assert_eq!(parse_time_spec("999999999"), Ok(TimeSpec::Ago(Duration::from_secs(999_999_999))));
        assert_eq!(at("1000000000"), "2001-09-09T01:46:40.000000Z");
        let milliseconds = parse_time_spec("1797606972123").unwrap_err();
        assert!(milliseconds.contains("after a decimal point"), "{milliseconds}");
    }

    #[test]
    fn what_is_not_a_timestamp_is_rejected() {
        for text in [
            "",
            "2026-02-29",
            "2026-13-01",
            "2026-1-1T25:00:00Z",
            "2026-01-01T00:00:60",
            "2026-01-01T00:00:60Z",
            "2026-01-01T00:00:00+2",
            "2026-01-01T00:00:00+02:00 or so",
            "2026-01-01 12:00 CET",
            "01/02/2026",
            "a-b-c",
            "soon",
            "1969-12-31",
            "20260-01-01",
            "2026-01-0é",
            "-15m",
            "24:00",
            "@",
            "@-1",
            "@1.",
            "@99999999999",
        ] {
            assert!(parse_time_spec(text).is_err(), "{text}");
        }
    }
}
