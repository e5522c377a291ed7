//! Arithmetic on dates, timestamps and intervals.

use std::ops::Range;

use chrono::{DateTime, Datelike, Months, NaiveDate, NaiveTime};
use datafusion::error::Result;

use crate::intervals::interval_length;
use crate::kernels::to_integer;
use crate::postgres::sql_error;
use crate::postgres::time::{DAY, HOUR, Interval, MINUTE, SECOND, Zone, out_of_range, rejected};

/// The timestamps that a function may return: from the year 1, in any zone, to beyond the year 200,000.
const TIMESTAMPS: Range<i64> = -719_163 * DAY..75_000_000 * DAY;

/// The start of the year 2000, from which `PostgreSQL` counts.
const YEAR_2000: i64 = 10_957 * DAY;

/// A series of times is built as one list, which then takes 32 MB.
const SERIES_LENGTH_MAX: usize = 4_000_000;

pub(super) fn checked(time: impl TryInto<i64>) -> Result<i64> {
    time.try_into().ok().filter(|time| TIMESTAMPS.contains(time)).ok_or_else(|| out_of_range("timestamp"))
}

pub(super) fn date_of(local: i64) -> Result<NaiveDate> {
    DateTime::from_timestamp_micros(local)
        .map(|time| time.date_naive())
        .ok_or_else(|| out_of_range("timestamp"))
}

pub(super) fn midnight(date: NaiveDate) -> i64 {
    date.and_time(NaiveTime::MIN).and_utc().timestamp_micros()
}

/// Returns the local time at which a day begins. Days count from 1970.
pub(super) fn start_of_day(day: i64) -> Result<i64> {
    checked(day.saturating_mul(DAY))
}

pub(super) fn add_days(day: i64, days: i64) -> Result<i64> {
    Ok(start_of_day(day.saturating_add(days)).map_err(|_| out_of_range("date"))? / DAY)
}

/// Returns the local time at which a date begins.
pub(super) fn make_date(year: i64, month: i64, day: i64) -> Result<i64> {
    let date =
        || NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?);
    let date = date().filter(|_| year > 0).ok_or_else(|| {
        sql_error("22008", format!("date field value out of range: {year}-{month:02}-{day:02}"))
    })?;
    checked(midnight(date))
}

/// Returns the microseconds since midnight. `24:00:00` and a 60th second are valid.
pub(super) fn make_time(hour: i64, minute: i64, microseconds: i64) -> Result<i64> {
    let has_valid_parts =
        (0..=24).contains(&hour) && (0..60).contains(&minute) && (0..61 * SECOND).contains(&microseconds);
    let time = has_valid_parts.then(|| hour * HOUR + minute * MINUTE + microseconds);
    time.filter(|time| *time <= DAY).ok_or_else(|| out_of_range("time field value"))
}

/// Rounds a double to an integer, a half to the even one.
pub(super) fn rounded(number: f64) -> Result<i64> {
    let integer = to_integer(number.round_ties_even()).and_then(|integer| integer.try_into().ok());
    integer.ok_or_else(|| out_of_range("date/time value"))
}

/// Converts Unix seconds. It rounds as `PostgreSQL` does, after moving to its epoch.
pub(super) fn from_unix_seconds(seconds: f64) -> Result<i64> {
    checked(rounded((seconds - 946_684_800.0) * 1e6)?.saturating_add(YEAR_2000))
}

pub(super) fn make_interval(months: i64, days: i64, microseconds: i64) -> Result<Interval> {
    let interval = || {
        Some(Interval::new(months.try_into().ok()?, days.try_into().ok()?, microseconds.checked_mul(1000)?))
    };
    interval().ok_or_else(|| out_of_range("interval"))
}

/// Returns the months, days and microseconds of an interval.
pub(super) fn parts(interval: Interval) -> (i64, i64, i64) {
    (interval.months.into(), interval.days.into(), interval.nanoseconds / 1000)
}

pub(super) fn negate(interval: Interval) -> Result<Interval> {
    interval.checked_neg().ok_or_else(|| out_of_range("interval"))
}

pub(super) fn add_intervals(left: Interval, right: Interval) -> Result<Interval> {
    left.checked_add(right).ok_or_else(|| out_of_range("interval"))
}

/// Adds the months and then the days on the zone's calendar, and then the elapsed time.
pub(super) fn add(mut instant: i64, interval: Interval, zone: Zone) -> Result<i64> {
    let (months, days, microseconds) = parts(interval);
    if months != 0 {
        instant = zone.instant(add_months(zone.local(instant), interval.months)?);
    }
    if days != 0 {
        instant = zone.instant(checked(zone.local(instant).saturating_add(days.saturating_mul(DAY)))?);
    }
    checked(instant.saturating_add(microseconds))
}

fn add_months(local: i64, months: i32) -> Result<i64> {
    let date = date_of(local)?;
    let count = Months::new(months.unsigned_abs());
    let moved = if months < 0 { date.checked_sub_months(count) } else { date.checked_add_months(count) };
    checked(midnight(moved.ok_or_else(|| out_of_range("timestamp"))?) + local.rem_euclid(DAY))
}

/// Adds the elapsed time of an interval to a time of day, around the clock.
pub(super) fn add_to_time(time: i64, interval: Interval) -> i64 {
    (time + parts(interval).2).rem_euclid(DAY)
}

/// Returns the elapsed time, with a day for each 24 hours.
pub(super) fn difference(end: i64, start: i64) -> Result<Interval> {
    let elapsed = end.checked_sub(start).ok_or_else(|| out_of_range("interval"))?;
    make_interval(0, elapsed / DAY, elapsed % DAY)
}

/// Subtracts local times field by field. A borrowed month has the length of the earlier time's month.
pub(super) fn age(end: i64, start: i64) -> Result<Interval> {
    if end < start {
        return negate(age(start, end)?);
    }
    let later = date_of(end)?;
    let earlier = date_of(start)?;
    let time = end.rem_euclid(DAY) - start.rem_euclid(DAY);
    let mut days = i64::from(later.day()) - i64::from(earlier.day()) + time.div_euclid(DAY);
    let mut months = month_number(later) - month_number(earlier);
    if days < 0 {
        days += i64::from(earlier.num_days_in_month());
        months -= 1;
    }
    make_interval(months, days, time.rem_euclid(DAY))
}

/// Counts months from the start of the year 0.
pub(super) fn month_number(date: NaiveDate) -> i64 {
    i64::from(date.year()) * 12 + i64::from(date.month0())
}

/// Returns the local time at which a month of [`month_number`] begins.
pub(super) fn start_of_month(number: i64) -> Result<i64> {
    make_date(number.div_euclid(12), number.rem_euclid(12) + 1, 1)
}

pub(super) fn justify_hours(interval: Interval) -> Result<Interval> {
    let (months, days, microseconds) = parts(interval);
    let total = i128::from(days) * i128::from(DAY) + i128::from(microseconds);
    let [days, microseconds] = [total / i128::from(DAY), total % i128::from(DAY)]
        .map(|part| i64::try_from(part).map_err(|_| out_of_range("interval")));
    make_interval(months, days?, microseconds?)
}

pub(super) fn justify_days(interval: Interval) -> Result<Interval> {
    let (months, days, microseconds) = parts(interval);
    let total = months * 30 + days;
    make_interval(total / 30, total % 30, microseconds)
}

pub(super) fn justify_interval(interval: Interval) -> Result<Interval> {
    let (months, days, microseconds) = parts(interval);
    justify_days(justify_hours(make_interval(0, months * 30 + days, microseconds)?)?)
}

/// Rounds to a number of decimal places of a second, a half away from `origin`.
fn round_from(origin: i64, time: i64, places: i64) -> i64 {
    let step = 10_i64.pow(u32::try_from(6 - places.clamp(0, 6)).unwrap_or_default());
    let distance = time.saturating_sub(origin);
    distance.saturating_add(distance.signum() * (step / 2)) / step * step + origin
}

pub(super) fn round_timestamp(time: i64, places: i64) -> i64 {
    round_from(YEAR_2000, time, places)
}

pub(super) fn round_time(time: i64, places: i64) -> i64 {
    round_from(0, time, places)
}

/// Returns the start of the bin that contains a time. All bins have the same length.
pub(super) fn bin(stride: Interval, time: i64, origin: i64) -> Result<i64> {
    let (months, days, microseconds) = parts(stride);
    if months != 0 {
        let message = "timestamps cannot be binned into intervals containing months or years";
        return Err(rejected("0A000", message, "use date_trunc or time_bucket"));
    }
    let length = i128::from(days) * i128::from(DAY) + i128::from(microseconds);
    if length <= 0 {
        return Err(sql_error("22008", "stride must be greater than zero"));
    }
    let past = match (time.checked_sub(origin), i64::try_from(length)) {
        (Some(distance), Ok(length)) => distance.rem_euclid(length),
        _ => return Err(out_of_range("interval")),
    };
    checked(time.saturating_sub(past))
}

/// Evaluates `time_bucket`. Days and months follow the zone's calendar, and shorter buckets keep their length. Without an
/// origin, months are aligned to a year, and all others to a Monday.
pub(super) fn bucket(width: Interval, instant: i64, origin: Option<i64>, zone: Zone) -> Result<i64> {
    let monday = YEAR_2000 + 2 * DAY;
    let local_origin = origin.map_or(monday, |origin| zone.local(origin));
    match parts(width) {
        (0, 0, _) => bin(width, instant, origin.unwrap_or_else(|| zone.instant(monday))),
        (months @ 1.., 0, 0) => {
            let month = month_number(date_of(zone.local(instant))?);
            let past = (month - month_number(date_of(local_origin)?)).rem_euclid(months);
            Ok(zone.instant(start_of_month(month - past)?))
        }
        (0, ..) => Ok(zone.instant(bin(width, zone.local(instant), local_origin)?)),
        _ => Err(sql_error(
            "22023",
            "time_bucket takes a positive number of months, or days and hours, but not both",
        )),
    }
}

/// Adds the step again and again, so a series of months that starts on the 31st stays on the 28th after February.
pub(super) fn series(start: i64, end: i64, step: Interval, zone: Zone) -> Result<Vec<i64>> {
    let direction = interval_length(step).signum();
    if direction == 0 {
        return Err(sql_error("22023", "step size cannot equal zero"));
    }
    let mut times = Vec::new();
    let mut time = start;
    while if direction > 0 { time <= end } else { time >= end } {
        if times.len() == SERIES_LENGTH_MAX {
            let message = format!("a series of timestamps can have at most {SERIES_LENGTH_MAX} values");
            return Err(rejected("54000", message, "choose a longer step"));
        }
        times.push(time);
        time = add(time, step, zone)?;
    }
    Ok(times)
}
