//! The kernels that several signatures share.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::common::utils::take_function_args;
use datafusion::error::Result;

use crate::intervals::{divide_intervals, multiply_intervals};
use crate::postgres::time::Kind::{Date, Instant, Interval, Timestamp};
use crate::postgres::time::calendar::{self, add, checked, make_date, make_time, negate, rounded};
use crate::postgres::time::call::Call;
use crate::postgres::time::fields::{self, Unit};
use crate::postgres::time::patterns::parse_pattern;
use crate::postgres::time::{self, DAY, Kind, SECOND, Zone, format, input};
use crate::postgres::{PgType, sql_error, to_text};
use crate::timestamps;

pub(super) fn unchanged(call: &Call<'_>) -> Result<ArrayRef> {
    let [values] = take_function_args("a cast", &call.columns)?;
    Ok(Arc::clone(values))
}

pub(super) fn parse(call: &Call<'_>, kind: Kind) -> Result<ArrayRef> {
    call.unary(&|text| input::parse(text, kind, call.session))
}

pub(super) fn try_parse(call: &Call<'_>, kind: Kind) -> Result<ArrayRef> {
    call.unary(&|text| Ok(input::parse(text, kind, call.session).ok()))
}

pub(super) fn print(call: &Call<'_>) -> Result<ArrayRef> {
    let data_type = call.kind.data_type();
    let values = cast(&unchanged(call)?, &data_type)?;
    Ok(Arc::new(to_text(&values, PgType::default_for(&data_type), call.session_name)?))
}

pub(super) fn date_of(call: &Call<'_>) -> Result<ArrayRef> {
    call.unary(&|time| Ok(call.zone().local(time).div_euclid(DAY)))
}

pub(super) fn time_of(call: &Call<'_>) -> Result<ArrayRef> {
    call.unary(&|time| Ok(call.zone().local(time).rem_euclid(DAY)))
}

pub(super) fn to_local(call: &Call<'_>, zone: Zone) -> Result<ArrayRef> {
    call.unary(&|instant| Ok(zone.local(instant)))
}

pub(super) fn to_instant(call: &Call<'_>, zone: Zone) -> Result<ArrayRef> {
    call.unary(&|local| Ok(zone.instant(local)))
}

/// Evaluates `AT TIME ZONE` with an interval east of UTC.
pub(super) fn shift(call: &Call<'_>, direction: i64) -> Result<ArrayRef> {
    call.binary(&|offset, time: i64| match calendar::parts(offset) {
        (0, 0, east) => checked(time.saturating_add(direction * (east / SECOND * SECOND))),
        _ => Err(sql_error("22023", "an interval time zone must not include months or days")),
    })
}

pub(super) fn round_timestamps(call: &Call<'_>) -> Result<ArrayRef> {
    call.binary(&|time, places| Ok(calendar::round_timestamp(time, places)))
}

pub(super) fn add_to_date(day: i64, step: time::Interval) -> Result<i64> {
    add(calendar::start_of_day(day)?, step, Zone::UTC)
}

pub(super) fn subtract(call: &Call<'_>) -> Result<ArrayRef> {
    call.binary(&|time, step| add(time, negate(step)?, call.zone()))
}

pub(super) fn multiply<'a>(columns: impl Iterator<Item = &'a ArrayRef>) -> Result<ArrayRef> {
    let [intervals, factors] = take_function_args("*", columns)?;
    let products = multiply_intervals(intervals.as_primitive(), factors.as_primitive());
    Ok(Arc::new(products.map_err(|_| time::out_of_range("interval"))?))
}

pub(super) fn divide(call: &Call<'_>) -> Result<ArrayRef> {
    let [intervals, divisors] = take_function_args("/", &call.columns)?;
    call.binary(&|_: time::Interval, divisor: f64| {
        if divisor == 0.0 { Err(sql_error("22012", "division by zero")) } else { Ok(true) }
    })?;
    let quotients = divide_intervals(intervals.as_primitive(), divisors.as_primitive());
    Ok(Arc::new(quotients.map_err(|_| time::out_of_range("interval"))?))
}

pub(super) fn extract(call: &Call<'_>) -> Result<ArrayRef> {
    let unit = Unit::parse(call.setting(0))?;
    match call.kind {
        Interval => call.unary(&|interval| fields::extract_from_interval(unit, interval)),
        kind => call.unary(&|time| fields::extract(unit, time, kind, call.session).map(i128::from)),
    }
}

/// Unlike `extract`, this takes a date for its midnight.
pub(super) fn date_part(call: &Call<'_>) -> Result<ArrayRef> {
    let unit = Unit::parse(call.setting(0))?;
    let (kind, length) = if call.kind == Date { (Timestamp, DAY) } else { (call.kind, 1) };
    let to_double = |field| fields::to_double(unit, field, kind);
    match kind {
        Interval => call.unary(&|interval| fields::extract_from_interval(unit, interval).map(to_double)),
        _ => call.unary(&|time: i64| {
            Ok(to_double(fields::extract(unit, time.saturating_mul(length), kind, call.session)?.into()))
        }),
    }
}

pub(super) fn truncate(call: &Call<'_>, zone: Zone) -> Result<ArrayRef> {
    let unit = Unit::parse(call.setting(0))?;
    call.unary(&|time| fields::truncate(unit, time, zone))
}

pub(super) fn to_char(call: &Call<'_>) -> Result<ArrayRef> {
    let pattern = parse_pattern(call.setting(0))?;
    let zone = (call.kind == Instant).then_some(call.session);
    call.unary(&|time| format::format_timestamp(time, zone, &pattern))
}

pub(super) fn make_timestamp(call: &Call<'_>, zone: Zone) -> Result<ArrayRef> {
    call.with_seconds(&|[year, month, day, hour, minute], seconds| {
        Ok(zone.instant(make_date(year, month, day)? + make_time(hour, minute, rounded(seconds * 1e6)?)?))
    })
}

pub(super) fn age(call: &Call<'_>) -> Result<ArrayRef> {
    let zone = call.zone();
    call.binary(&|end, start| calendar::age(zone.local(end), zone.local(start)))
}

pub(super) fn series(call: &Call<'_>) -> Result<ArrayRef> {
    call.ternary(&|start, end, step| calendar::series(start, end, step, call.zone()))
}

pub(super) fn bucket(call: &Call<'_>, origin: Option<i64>, zone: Zone) -> Result<ArrayRef> {
    call.binary(&|width, time| calendar::bucket(width, time, origin, zone))
}

pub(super) fn bucket_from_origin(call: &Call<'_>) -> Result<ArrayRef> {
    call.ternary(&|width, time, origin| calendar::bucket(width, time, Some(origin), call.zone()))
}

pub(super) fn strftime(call: &Call<'_>) -> Result<ArrayRef> {
    call.unary(&|time| format::strftime(time, call.zone(), call.setting(0)))
}

/// Counts days and longer units on the zone's calendar. Shorter ones do not notice a change of the clocks.
pub(super) fn date_diff(call: &Call<'_>) -> Result<ArrayRef> {
    let unit = call.setting(0);
    let is_short = Unit::parse(unit).is_ok_and(|unit| unit == Unit::Epoch || unit.microseconds().is_some());
    let zone = call.zone();
    let starts = call.binary(&|start, _: i64| Ok(zone.local(start)))?;
    let ends = call.binary(&|start: i64, end: i64| {
        Ok(if is_short {
            zone.local(start).saturating_add(end.saturating_sub(start))
        } else {
            zone.local(end)
        })
    })?;
    let units = StringArray::new_repeated(unit, starts.len());
    timestamps::date_diff(
        &units,
        &cast(&starts, &Timestamp.data_type())?,
        &cast(&ends, &Timestamp.data_type())?,
    )
}
