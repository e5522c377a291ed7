//! The timestamps of access logs and syslog. Each function returns microseconds since 1970.

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime};

const MONTHS: [&[u8; 3]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

const MICROS_IN_MINUTE: i64 = 60_000_000;

/// A sender's time zone and clock can put its timestamps up to this far ahead of their arrival.
const AHEAD_MICROS_MAX: i64 = 24 * 60 * MICROS_IN_MINUTE;

/// February 29 occurs at least once in this many years.
const LEAP_YEARS_APART_MAX: i32 = 8;
const LEAP_YEAR: i32 = 2000;

/// Reads `10/Oct/2000:13:55:36 -0700`.
pub(crate) fn access_log_time(text: &str) -> Option<i64> {
    let (date, rest) = text.as_bytes().split_first_chunk()?;
    let (clock, zone) = rest.split_first_chunk()?;
    let &[d0, d1, b'/', m0, m1, m2, b'/', y0, y1, y2, y3, b':'] = date else { return None };
    let &[b' ', sign @ (b'+' | b'-'), h0, h1, n0, n1] = zone else { return None };
    let hours = number(&[h0, h1]).filter(|hours| *hours < 24)?;
    let minutes = number(&[n0, n1]).filter(|minutes| *minutes < 60)?;
    let offset = i64::from(hours * 60 + minutes) * MICROS_IN_MINUTE;
    let year = number(&[y0, y1, y2, y3])?.cast_signed();
    let date = NaiveDate::from_ymd_opt(year, month([m0, m1, m2])?, number(&[d0, d1])?)?;
    let local = date.and_time(time_of_day(*clock)?).and_utc().timestamp_micros();
    Some(if sign == b'+' { local - offset } else { local + offset })
}

pub(crate) fn rfc3339_time(text: &str) -> Option<i64> {
    DateTime::parse_from_rfc3339(text).ok().map(|time| time.timestamp_micros())
}

/// A timestamp of RFC 3164, such as `Oct  1 22:14:15`. It has no year and no time zone.
pub(crate) struct BsdTime {
    month: u32,
    day: u32,
    clock: NaiveTime,
}

impl BsdTime {
    pub(crate) const BYTES: usize = 15;

    pub(crate) fn parse(text: &str) -> Option<BsdTime> {
        let (date, clock) = text.as_bytes().split_first_chunk()?;
        let &[m0, m1, m2, b' ', d0, d1, b' '] = date else { return None };
        let day = number(&[if d0 == b' ' { b'0' } else { d0 }, d1])?;
        let month = month([m0, m1, m2])?;
        NaiveDate::from_ymd_opt(LEAP_YEAR, month, day)?;
        Some(BsdTime { month, day, clock: time_of_day(clock.try_into().ok()?)? })
    }

    /// Takes it as UTC, in the latest year that does not put it well after its arrival.
    pub(crate) fn micros(&self, received_micros: i64) -> Option<i64> {
        let latest = received_micros.checked_add(AHEAD_MICROS_MAX)?;
        let year = DateTime::from_timestamp_micros(latest)?.year();
        (year - LEAP_YEARS_APART_MAX..=year)
            .rev()
            .filter_map(|year| NaiveDate::from_ymd_opt(year, self.month, self.day))
            .map(|date| date.and_time(self.clock).and_utc().timestamp_micros())
            .find(|micros| *micros <= latest)
    }
}

fn time_of_day(clock: [u8; 8]) -> Option<NaiveTime> {
    let [h0, h1, b':', m0, m1, b':', s0, s1] = clock else { return None };
    NaiveTime::from_hms_opt(number(&[h0, h1])?, number(&[m0, m1])?, number(&[s0, s1])?)
}

fn month(name: [u8; 3]) -> Option<u32> {
    (1..).zip(MONTHS).find(|(_, known)| **known == name).map(|(number, _)| number)
}

fn number(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |sum, digit| Some(10 * sum + char::from(*digit).to_digit(10)?))
}
