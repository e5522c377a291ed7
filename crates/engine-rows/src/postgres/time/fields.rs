//! The units of `extract` and `date_trunc`.

use chrono::Datelike;
use datafusion::error::{DataFusionError, Result};

use crate::kernels::to_float;
use crate::postgres::sql_error;
use crate::postgres::time::calendar::{date_of, make_interval, month_number, parts, start_of_month};
use crate::postgres::time::{DAY, HOUR, Interval, Kind, MINUTE, SECOND, Zone};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Microseconds,
    Milliseconds,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Dow,
    IsoDow,
    Doy,
    IsoYear,
    Julian,
    Epoch,
    Timezone,
    TimezoneHour,
    TimezoneMinute,
}

impl Unit {
    pub(super) fn find(lowercase: &str) -> Option<Unit> {
        Some(match lowercase {
            "microsecond" | "microseconds" | "us" | "usec" | "usecs" | "usecond" | "useconds" => {
                Unit::Microseconds
            }
            "millisecond" | "milliseconds" | "ms" | "msec" | "msecs" | "msecond" | "mseconds" => {
                Unit::Milliseconds
            }
            "second" | "seconds" | "s" | "sec" | "secs" => Unit::Second,
            "minute" | "minutes" | "m" | "min" | "mins" => Unit::Minute,
            "hour" | "hours" | "h" | "hr" | "hrs" => Unit::Hour,
            "day" | "days" | "d" => Unit::Day,
            "week" | "weeks" | "w" => Unit::Week,
            "month" | "months" | "mon" | "mons" => Unit::Month,
            "quarter" | "quarters" | "qtr" => Unit::Quarter,
            "year" | "years" | "y" | "yr" | "yrs" => Unit::Year,
            "decade" | "decades" | "dec" | "decs" => Unit::Decade,
            "century" | "centuries" | "c" | "cent" => Unit::Century,
            "millennium" | "millennia" | "mil" | "mils" => Unit::Millennium,
            "dow" => Unit::Dow,
            "isodow" => Unit::IsoDow,
            "doy" => Unit::Doy,
            "isoyear" => Unit::IsoYear,
            "julian" => Unit::Julian,
            "epoch" => Unit::Epoch,
            "timezone" => Unit::Timezone,
            "timezone_hour" => Unit::TimezoneHour,
            "timezone_minute" => Unit::TimezoneMinute,
            _ => return None,
        })
    }

    pub(super) fn parse(name: &str) -> Result<Unit> {
        let name = name.to_ascii_lowercase();
        Unit::find(&name).ok_or_else(|| sql_error("22023", format!("unit \"{name}\" not recognized")))
    }

    /// Returns the length of a unit that is shorter than a day.
    pub(super) fn microseconds(self) -> Option<i64> {
        match self {
            Unit::Microseconds => Some(1),
            Unit::Milliseconds => Some(1000),
            Unit::Second => Some(SECOND),
            Unit::Minute => Some(MINUTE),
            Unit::Hour => Some(HOUR),
            _ => None,
        }
    }

    /// Returns the length of a unit that is made of months.
    pub(super) fn months(self) -> Option<i64> {
        match self {
            Unit::Month => Some(1),
            Unit::Quarter => Some(3),
            Unit::Year => Some(12),
            Unit::Decade => Some(120),
            Unit::Century => Some(1200),
            Unit::Millennium => Some(12_000),
            _ => None,
        }
    }

    /// Returns the decimal places of the field. [`extract`] gives the digits without the point.
    pub(super) fn scale(self, kind: Kind) -> i8 {
        match self {
            Unit::Epoch if kind == Kind::Date => 0,
            Unit::Second | Unit::Epoch => 6,
            Unit::Milliseconds => 3,
            _ => 0,
        }
    }

    fn unsupported(self, kind: Kind) -> DataFusionError {
        let name = format!("{self:?}").to_lowercase().replace("zone", "zone_");
        sql_error(
            "0A000",
            format!("unit \"{}\" not supported for type {}", name.trim_end_matches('_'), kind.name()),
        )
    }

    /// Returns a field of the time since midnight, or of the elapsed time of an interval.
    fn of_clock(self, time: i64) -> Option<i64> {
        match self {
            Unit::Microseconds | Unit::Milliseconds | Unit::Second => Some(time % MINUTE),
            Unit::Minute => Some(time % HOUR / MINUTE),
            Unit::Hour => Some(time / HOUR),
            _ => None,
        }
    }
}

/// Returns a field of a date, a time of day or a timestamp. `zone` applies only to an instant.
pub(super) fn extract(unit: Unit, value: i64, kind: Kind, zone: Zone) -> Result<i64> {
    let local = match (kind, unit) {
        (Kind::Date, Unit::Epoch) => return Ok(value * 86_400),
        (_, Unit::Epoch) => return Ok(value),
        (Kind::Time, _) => return unit.of_clock(value).ok_or_else(|| unit.unsupported(kind)),
        (Kind::Instant, Unit::Timezone) => return Ok(zone.offset_at(value).into()),
        (Kind::Instant, Unit::TimezoneHour) => return Ok((zone.offset_at(value) / 3600).into()),
        (Kind::Instant, Unit::TimezoneMinute) => return Ok((zone.offset_at(value) / 60 % 60).into()),
        (Kind::Instant, _) => zone.local(value),
        (Kind::Date, _) => value.saturating_mul(DAY),
        _ => value,
    };
    if let Some(field) = unit.of_clock(local.rem_euclid(DAY)).filter(|_| kind != Kind::Date) {
        return Ok(field);
    }
    let date = date_of(local)?;
    // The year before the year 1 is -1.
    let year = |year: i32| i64::from(if year > 0 { year } else { year - 1 });
    Ok(match unit {
        Unit::Day => date.day().into(),
        Unit::Week => date.iso_week().week().into(),
        Unit::Month => date.month().into(),
        Unit::Quarter => date.quarter().into(),
        Unit::Year => year(date.year()),
        Unit::Decade => (date.year() / 10).into(),
        Unit::Century => year((date.year() + 99) / 100),
        Unit::Millennium => year((date.year() + 999) / 1000),
        Unit::Dow => date.weekday().num_days_from_sunday().into(),
        Unit::IsoDow => date.weekday().number_from_monday().into(),
        Unit::Doy => date.ordinal().into(),
        Unit::IsoYear => year(date.iso_week().year()),
        _ => return Err(unit.unsupported(kind)),
    })
}

/// Returns a field of an interval. Its epoch has 365.25 days to a year, and 30 to a month.
pub(super) fn extract_from_interval(unit: Unit, interval: Interval) -> Result<i128> {
    let (months, days, microseconds) = parts(interval);
    let field = match unit {
        Unit::Epoch => {
            let hours = months / 12 * 8766 + (months % 12 * 30 + days) * 24;
            return Ok(i128::from(hours) * i128::from(HOUR) + i128::from(microseconds));
        }
        Unit::Day => Some(days),
        Unit::Month => Some(months % 12),
        Unit::Quarter => Some(months % 12 / 3 + 1),
        _ => unit.months().map(|length| months / length).or_else(|| unit.of_clock(microseconds)),
    };
    field.map(i128::from).ok_or_else(|| unit.unsupported(Kind::Interval))
}

/// Converts a field for `date_part`. Like `PostgreSQL`, it adds the fraction of a second last, which decides the last bit.
pub(super) fn to_double(unit: Unit, field: i128, kind: Kind) -> f64 {
    let divisor = match unit.scale(kind) {
        0 => return to_float(field),
        3 => 1e3,
        _ => 1e6,
    };
    if unit == Unit::Epoch {
        return to_float(field) / divisor;
    }
    let fraction = field % i128::from(SECOND);
    to_float(field - fraction) / divisor + to_float(fraction) / divisor
}

/// A unit shorter than a day keeps the instant's offset, so an hour that occurs twice gives two results.
pub(super) fn truncate(unit: Unit, instant: i64, zone: Zone) -> Result<i64> {
    let local = zone.local(instant);
    if let Some(length) = unit.microseconds() {
        return Ok(instant.saturating_sub(local.rem_euclid(length)));
    }
    let midnight = local.saturating_sub(local.rem_euclid(DAY));
    let start = match unit {
        Unit::Day => midnight,
        Unit::Week => midnight - i64::from(date_of(local)?.weekday().num_days_from_monday()) * DAY,
        _ => {
            let length = unit.months().ok_or_else(|| unit.unsupported(Kind::Timestamp))?;
            // Centuries and millennia start with the year 1.
            let first = if matches!(unit, Unit::Century | Unit::Millennium) { 12 } else { 0 };
            let month = month_number(date_of(local)?);
            start_of_month(month - (month - first).rem_euclid(length))?
        }
    };
    Ok(zone.instant(start))
}

pub(super) fn truncate_interval(unit: Unit, interval: Interval) -> Result<Interval> {
    let (months, days, microseconds) = parts(interval);
    match (unit.months(), unit.microseconds()) {
        (Some(length), _) => make_interval(months / length * length, 0, 0),
        (_, Some(length)) => make_interval(months, days, microseconds / length * length),
        _ if unit == Unit::Day => make_interval(months, days, 0),
        _ => Err(unit.unsupported(Kind::Interval)),
    }
}
