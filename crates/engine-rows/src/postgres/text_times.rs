//! The text format of dates, times and intervals, with `DateStyle` `ISO` and `IntervalStyle` `postgres`.

use crate::json;
use crate::postgres::column::{DAY_MICROSECONDS, Interval};
use crate::postgres::text::trim_fraction;
use crate::postgres::time::Zone;

/// How a timestamp is spelled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    /// `2026-03-28 20:00:00+00`
    Sql,
    /// `2026-03-28T20:00:00+00:00`
    Json,
}

pub(super) fn write_date(days: i32, out: &mut Vec<u8>) {
    match days {
        i32::MAX => out.extend_from_slice(b"infinity"),
        i32::MIN => out.extend_from_slice(b"-infinity"),
        _ => {
            let era = write_day(days.into(), out);
            out.extend_from_slice(era);
        }
    }
}

/// Appends a timestamp. With a zone, it is the local time there, with its offset.
pub(super) fn write_timestamp(microseconds: i64, zone: Option<Zone>, style: Style, out: &mut Vec<u8>) {
    match microseconds {
        i64::MAX => return out.extend_from_slice(b"infinity"),
        i64::MIN => return out.extend_from_slice(b"-infinity"),
        _ => {}
    }
    let offset = zone.map(|zone| zone.offset_at(microseconds));
    let time = microseconds.rem_euclid(DAY_MICROSECONDS) + i64::from(offset.unwrap_or(0)) * 1_000_000;
    let era = write_day(microseconds.div_euclid(DAY_MICROSECONDS) + time.div_euclid(DAY_MICROSECONDS), out);
    out.push(if style == Style::Json { b'T' } else { b' ' });
    write_time(time.rem_euclid(DAY_MICROSECONDS).unsigned_abs(), out);
    if let Some(offset) = offset {
        write_offset(offset, style, out);
    }
    out.extend_from_slice(era);
}

/// Appends hours, minutes, seconds and their fraction. The hours of an interval may exceed 24.
pub(super) fn write_time(microseconds: u64, out: &mut Vec<u8>) {
    let seconds = microseconds / 1_000_000;
    write_padded::<2>(seconds / 3600, out);
    out.push(b':');
    write_padded::<2>(seconds / 60 % 60, out);
    out.push(b':');
    write_padded::<2>(seconds % 60, out);
    out.push(b'.');
    write_padded::<6>(microseconds % 1_000_000, out);
    trim_fraction(out);
}

/// Appends an interval. A positive part has a sign if the part before it is negative.
pub(super) fn write_interval(interval: Interval, out: &mut Vec<u8>) {
    let Interval { months, days, microseconds } = interval;
    let mut previous = 0;
    let mut write_prefix = |amount: i64, out: &mut Vec<u8>| {
        if previous != 0 {
            out.push(b' ');
        }
        if amount < 0 || previous < 0 {
            out.push(if amount < 0 { b'-' } else { b'+' });
        }
        previous = amount;
    };
    for (amount, unit) in [(months / 12, " year"), (months % 12, " mon"), (days, " day")] {
        if amount != 0 {
            write_prefix(amount.into(), out);
            json::write(&amount.unsigned_abs(), out);
            out.extend_from_slice(unit.as_bytes());
            if amount != 1 {
                out.push(b's');
            }
        }
    }
    if microseconds != 0 || (months == 0 && days == 0) {
        write_prefix(microseconds, out);
        write_time(microseconds.unsigned_abs(), out);
    }
}

/// Appends the date that is `days` after 1970 in the proleptic Gregorian calendar, and returns the suffix for its era.
/// This is Howard Hinnant's `civil_from_days`. `chrono` has fewer years than Arrow.
fn write_day(days: i64, out: &mut Vec<u8>) -> &'static [u8] {
    const CYCLE_DAYS: i64 = 146_097;
    // Years begin in March here, and the calendar repeats after a cycle of 400 of them.
    let days = days + 719_468;
    let day_of_cycle = days.rem_euclid(CYCLE_DAYS);
    let year_of_cycle =
        (day_of_cycle - day_of_cycle / 1460 + day_of_cycle / 36_524 - day_of_cycle / 146_096) / 365;
    let day_of_year = day_of_cycle - (365 * year_of_cycle + year_of_cycle / 4 - year_of_cycle / 100);
    let months_since_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * months_since_march + 2) / 5 + 1;
    let month = (months_since_march + 2) % 12 + 1;
    let year = days.div_euclid(CYCLE_DAYS) * 400 + year_of_cycle + i64::from(month <= 2);
    let (year, era): (i64, &[u8]) = if year > 0 { (year, b"") } else { (1 - year, b" BC") };
    write_padded::<4>(year.unsigned_abs(), out);
    out.push(b'-');
    write_padded::<2>(month.unsigned_abs(), out);
    out.push(b'-');
    write_padded::<2>(day.unsigned_abs(), out);
    era
}

fn write_offset(seconds_east: i32, style: Style, out: &mut Vec<u8>) {
    out.push(if seconds_east < 0 { b'-' } else { b'+' });
    let seconds = u64::from(seconds_east.unsigned_abs());
    write_padded::<2>(seconds / 3600, out);
    if seconds % 3600 != 0 || style == Style::Json {
        out.push(b':');
        write_padded::<2>(seconds / 60 % 60, out);
    }
    if seconds % 60 != 0 {
        out.push(b':');
        write_padded::<2>(seconds % 60, out);
    }
}

/// Appends a number with at least `WIDTH` digits.
pub(super) fn write_padded<const WIDTH: usize>(mut number: u64, out: &mut Vec<u8>) {
    let mut digits = [b'0'; WIDTH];
    for digit in digits.iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    if number > 0 {
        json::write(&number, out);
    }
    out.extend_from_slice(&digits);
}
