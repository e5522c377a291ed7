//! Time zones: their names, and the conversion between instants and local times.

use chrono::{DateTime, Datelike, NaiveDate, Offset, TimeZone};
use chrono_tz::{OffsetComponents, OffsetName, TZ_VARIANTS, Tz, TzOffset};
use datafusion::common::internal_datafusion_err;
use datafusion::config::{ConfigOptions, ConfigTimeZone};
use datafusion::error::Result;

use crate::postgres::time::{DAY, SECOND, rejected};

/// The common ones of `PostgreSQL`'s abbreviations, with their hours east of UTC. They take precedence over the zones of
/// the same name, so `CET` has no summer time.
const ABBREVIATIONS: [(&str, i32); 23] = [
    ("Z", 0),
    ("UTC", 0),
    ("GMT", 0),
    ("WET", 0),
    ("BST", 1),
    ("CET", 1),
    ("MET", 1),
    ("CEST", 2),
    ("EET", 2),
    ("EEST", 3),
    ("JST", 9),
    ("KST", 9),
    ("AEST", 10),
    ("AEDT", 11),
    ("EDT", -4),
    ("EST", -5),
    ("CDT", -5),
    ("CST", -6),
    ("MDT", -6),
    ("MST", -7),
    ("PDT", -7),
    ("PST", -8),
    ("HST", -10),
];

/// The last year for which `chrono_tz` lists the changes of the clocks.
const LAST_LISTED_YEAR: i32 = 2099;

/// A time zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// Seconds east of UTC.
    Fixed(i32),
    /// A zone of the IANA database.
    Named(Tz),
}

impl Zone {
    /// Coordinated Universal Time.
    pub const UTC: Zone = Zone::Fixed(0);

    /// Returns the names of the IANA database.
    pub fn names() -> impl Iterator<Item = &'static str> {
        TZ_VARIANTS.iter().map(|zone| zone.name())
    }

    /// Parses a session's zone: an IANA name, or an offset east of UTC.
    pub fn of_session(name: &str) -> Result<Zone> {
        match name {
            "UTC" | "Etc/UTC" => Ok(Zone::UTC),
            _ => parse_offset(name).map(Zone::Fixed).map_or_else(|| Zone::named(name), Ok),
        }
    }

    /// Returns the zone of the session that has this configuration.
    pub fn of_config(config: &ConfigOptions) -> Result<Zone> {
        let name = config.execution.time_zone.as_ref().map(ConfigTimeZone::as_str);
        Zone::of_session(name.ok_or_else(|| internal_datafusion_err!("the session has no time zone"))?)
    }

    /// Parses the zone of `AT TIME ZONE`. As in POSIX, the offsets `+05:30` and `UTC+3` are west of UTC.
    pub(super) fn parse(name: &str) -> Result<Zone> {
        if let Some((_, hours)) = ABBREVIATIONS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) {
            return Ok(Zone::Fixed(hours * 3600));
        }
        let offset = name.trim_start_matches(|letter: char| letter.is_ascii_alphabetic());
        let is_posix = offset.split(':').next().is_some_and(|hours| hours.len() <= "+00".len());
        match parse_offset(offset) {
            Some(west) if is_posix => Ok(Zone::Fixed(-west)),
            _ => Zone::named(name),
        }
    }

    fn named(name: &str) -> Result<Zone> {
        let in_any_case = || TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(name)).copied();
        name.parse().ok().or_else(in_any_case).map(Zone::Named).ok_or_else(|| {
            rejected(
                "22023",
                format!("time zone \"{name}\" not recognized"),
                "write a name such as 'Europe/Berlin'",
            )
        })
    }

    /// Returns the seconds east of UTC at an instant.
    pub fn offset_at(self, instant: i64) -> i32 {
        match self {
            Zone::Fixed(seconds) => seconds,
            Zone::Named(zone) => named_offset(zone, instant).fix().local_minus_utc(),
        }
    }

    /// Returns whether daylight saving time applies at an instant.
    pub fn is_dst_at(self, instant: i64) -> bool {
        matches!(self, Zone::Named(zone) if !named_offset(zone, instant).dst_offset().is_zero())
    }

    /// Returns a name such as `CEST`, or an offset such as `+0545` where the zone has none.
    pub fn abbreviation_at(self, instant: i64) -> String {
        match self {
            Zone::UTC => "UTC".to_owned(),
            Zone::Fixed(seconds) => format_offset(seconds),
            Zone::Named(zone) => named_offset(zone, instant)
                .abbreviation()
                .map_or_else(|| format_offset(self.offset_at(instant)).replace(':', ""), str::to_owned),
        }
    }

    pub(super) fn local(self, instant: i64) -> i64 {
        instant.saturating_add(self.shift_at(instant))
    }

    /// As in `PostgreSQL`, a local time that occurs twice is the later instant, and one that the clocks skip has the offset
    /// from before the change.
    pub(super) fn instant(self, local: i64) -> i64 {
        let [before, after] = [-DAY, DAY].map(|distance| self.shift_at(local.saturating_add(distance)));
        let is_after = before == after || self.shift_at(local.saturating_sub(after)) == after;
        local.saturating_sub(if is_after { after } else { before })
    }

    /// Returns whether the clocks do not change for two days on either side of a time. Local times and instants then
    /// have the same order there.
    pub(super) fn is_steady_at(self, instant: i64) -> bool {
        let shift = self.shift_at(instant);
        [-2 * DAY, 2 * DAY].iter().all(|distance| self.shift_at(instant.saturating_add(*distance)) == shift)
    }

    fn shift_at(self, instant: i64) -> i64 {
        i64::from(self.offset_at(instant)) * SECOND
    }
}

/// A year that is not listed follows the rules of the last listed one with the same calendar.
fn named_offset(zone: Tz, instant: i64) -> TzOffset {
    let mut time = DateTime::from_timestamp_micros(instant).unwrap_or_default().naive_utc();
    if time.year() > LAST_LISTED_YEAR {
        let calendar = |year| NaiveDate::from_ymd_opt(year, 1, 1).map(|day| (day.weekday(), day.leap_year()));
        let twin = (0..LAST_LISTED_YEAR).rev().find(|year| calendar(*year) == calendar(time.year()));
        time = twin.and_then(|year| time.with_year(year)).unwrap_or(time);
    }
    zone.offset_from_utc_datetime(&time)
}

/// Parses `+05`, `+0530`, `+05:30` or `-05:30:15` into seconds.
pub(super) fn parse_offset(text: &str) -> Option<i32> {
    let digits = text.strip_prefix(['+', '-'])?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b':') {
        return None;
    }
    let parts: Vec<i32> = digits.split(':').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let (hours, minutes, seconds) = match *parts {
        [both] if digits.len() > 2 => (both / 100, both % 100, 0),
        [hours] => (hours, 0, 0),
        [hours, minutes] => (hours, minutes, 0),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    (hours < 24 && minutes < 60 && seconds < 60).then(|| sign * (hours * 3600 + minutes * 60 + seconds))
}

/// Formats seconds east of UTC as `+02` or `+05:30`.
pub(super) fn format_offset(seconds: i32) -> String {
    let sign = if seconds < 0 { '-' } else { '+' };
    match (seconds.abs() / 3600, seconds.abs() % 3600) {
        (hours, 0) => format!("{sign}{hours:02}"),
        (hours, rest) => format!("{sign}{hours:02}:{:02}", rest / 60),
    }
}
