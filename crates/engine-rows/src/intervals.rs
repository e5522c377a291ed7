//! Parsing, normalisation and scaling of intervals.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, IntervalMonthDayNanoArray, ListArray, StructArray,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::cast_utils::{
    IntervalParseConfig, IntervalUnit, parse_interval_month_day_nano_config,
};
use datafusion::arrow::datatypes::{
    self, DataType, Field, FieldRef, Int64Type, IntervalMonthDayNano, TimeUnit,
};
use datafusion::common::exec_datafusion_err;
use datafusion::error::Result;

use crate::kernels::{query_error, to_float, to_integer};

const DAY_NS: i128 = 86_400_000_000_000;

/// Parses an interval such as `2 days 3 hours`, `1 day 01:30:00` or `1 week ago`. A number without a unit means seconds.
pub fn parse_interval(text: &str) -> Result<IntervalMonthDayNano> {
    parse_words(&text.to_lowercase()).ok_or_else(|| {
        query_error(format!("'{text}' is not a valid interval"), "write it as '2 days 3 hours' or '01:30:00'")
    })
}

/// Adds the forms that Arrow's parser lacks: a clock time, quarters and `ago`.
fn parse_words(text: &str) -> Option<IntervalMonthDayNano> {
    match *text.split_whitespace().collect::<Vec<_>>() {
        [] => None,
        [_, .., "ago"] => parse_units(text.trim_end().strip_suffix("ago")?)?.checked_neg(),
        _ => parse_units(text),
    }
}

fn parse_units(text: &str) -> Option<IntervalMonthDayNano> {
    let mut total = IntervalMonthDayNano::ZERO;
    let mut others = Vec::new();
    for word in text.split_whitespace() {
        if word.contains(':') {
            total = total.checked_add(parse_clock_time(word)?)?;
        } else if matches!(word, "quarter" | "quarters") {
            let quarters: i32 = others.pop().and_then(|count: &str| count.parse().ok())?;
            total = total.checked_add(IntervalMonthDayNano::new(quarters.checked_mul(3)?, 0, 0))?;
        } else {
            others.push(word);
        }
    }
    if others.is_empty() { Some(total) } else { total.checked_add(parse_with_arrow(&others.join(" "))?) }
}

/// Parses `HOURS:MINUTES[:SECONDS[.FRACTION]]`. The sign applies to the whole.
fn parse_clock_time(word: &str) -> Option<IntervalMonthDayNano> {
    if let Some(positive) = word.strip_prefix('-') {
        return parse_clock_time(positive).filter(|_| !positive.starts_with('-'))?.checked_neg();
    }
    let (hours, minutes, seconds) = match *word.split(':').collect::<Vec<_>>() {
        [hours, minutes] => (hours, minutes, "0"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let hours: u32 = hours.parse().ok()?;
    let is_below_60 = |digits: &str| digits.parse::<u8>().is_ok_and(|number| number < 60);
    if !is_below_60(minutes) || !is_below_60(seconds.split('.').next()?) {
        return None;
    }
    parse_with_arrow(&format!("{hours} hours {minutes} minutes {seconds} seconds"))
}

fn parse_with_arrow(text: &str) -> Option<IntervalMonthDayNano> {
    parse_interval_month_day_nano_config(text, IntervalParseConfig::new(IntervalUnit::Second)).ok()
}

/// Returns the length of an interval in nanoseconds, with 30 days to a month.
pub(crate) fn interval_length(interval: IntervalMonthDayNano) -> i128 {
    let days = i128::from(interval.months) * 30 + i128::from(interval.days);
    days * DAY_NS + i128::from(interval.nanoseconds)
}

pub(crate) fn interval_of_length(nanoseconds: i128) -> Option<IntervalMonthDayNano> {
    let days = (nanoseconds / DAY_NS).try_into().ok()?;
    Some(IntervalMonthDayNano::new(0, days, (nanoseconds % DAY_NS).try_into().ok()?))
}

/// Converts intervals to whole days plus less than a day of nanoseconds, which Arrow orders by length.
pub fn normalize_intervals(intervals: &IntervalMonthDayNanoArray) -> IntervalMonthDayNanoArray {
    intervals.unary_opt(|interval| interval_of_length(interval_length(interval)))
}

/// Returns the type that [`with_intervals`] gives values of this one.
#[must_use]
pub fn with_interval_types(data_type: &DataType) -> DataType {
    let convert = |field: &FieldRef| {
        Arc::new(Field::clone(field).with_data_type(with_interval_types(field.data_type())))
    };
    match data_type {
        DataType::Duration(_) => DataType::Interval(datatypes::IntervalUnit::MonthDayNano),
        DataType::List(element) => DataType::List(convert(element)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(convert).collect()),
        other => other.clone(),
    }
}

/// Turns durations into intervals with days, also in lists and structs.
///
/// # Errors
/// If the values do not match their type.
pub fn with_intervals(values: &ArrayRef) -> Result<ArrayRef> {
    Ok(match (values.data_type(), with_interval_types(values.data_type())) {
        (DataType::Duration(unit), _) => {
            let nanoseconds = match unit {
                TimeUnit::Second => 1_000_000_000,
                TimeUnit::Millisecond => 1_000_000,
                TimeUnit::Microsecond => 1_000,
                TimeUnit::Nanosecond => 1,
            };
            let lengths = cast(values, &DataType::Int64)?;
            let intervals: IntervalMonthDayNanoArray = lengths
                .as_primitive::<Int64Type>()
                .unary_opt(|length| interval_of_length(i128::from(length) * nanoseconds));
            Arc::new(intervals)
        }
        (_, DataType::List(element)) => {
            let (_, offsets, elements, nulls) = values.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(element, offsets, with_intervals(&elements)?, nulls)?)
        }
        (_, DataType::Struct(fields)) => {
            let rows = values.as_struct();
            let members = rows.columns().iter().map(with_intervals).collect::<Result<_>>()?;
            Arc::new(StructArray::try_new_with_length(fields, members, rows.nulls().cloned(), rows.len())?)
        }
        _ => Arc::clone(values),
    })
}

/// Multiplies each interval by its factor.
pub fn multiply_intervals(
    intervals: &IntervalMonthDayNanoArray,
    factors: &Float64Array,
) -> Result<IntervalMonthDayNanoArray> {
    map_pairs(intervals, factors, |interval, factor| {
        let product = if factor.fract() == 0.0 {
            multiply_exactly(interval, factor)
        } else {
            scale(interval, |part| part * factor)
        };
        product.ok_or_else(|| exec_datafusion_err!("an interval times {factor} is out of range"))
    })
}

/// Divides each interval by its divisor.
pub fn divide_intervals(
    intervals: &IntervalMonthDayNanoArray,
    divisors: &Float64Array,
) -> Result<IntervalMonthDayNanoArray> {
    map_pairs(intervals, divisors, |interval, divisor| {
        scale(interval, |part| part / divisor)
            .ok_or_else(|| exec_datafusion_err!("an interval divided by {divisor} is out of range"))
    })
}

fn map_pairs(
    intervals: &IntervalMonthDayNanoArray,
    numbers: &Float64Array,
    operation: impl Fn(IntervalMonthDayNano, f64) -> Result<IntervalMonthDayNano>,
) -> Result<IntervalMonthDayNanoArray> {
    let pairs = intervals.iter().zip(numbers).map(|(interval, number)| interval.zip(number));
    pairs.map(|pair| pair.map(|(interval, number)| operation(interval, number)).transpose()).collect()
}

fn multiply_exactly(interval: IntervalMonthDayNano, factor: f64) -> Option<IntervalMonthDayNano> {
    let factor = to_integer(factor)?;
    Some(IntervalMonthDayNano::new(
        factor.checked_mul(interval.months.into())?.try_into().ok()?,
        factor.checked_mul(interval.days.into())?.try_into().ok()?,
        factor.checked_mul(interval.nanoseconds.into())?.try_into().ok()?,
    ))
}

fn scale(interval: IntervalMonthDayNano, operation: impl Fn(f64) -> f64) -> Option<IntervalMonthDayNano> {
    let microseconds = to_float(interval.nanoseconds.into()) / 1e3;
    scale_parts([interval.months.into(), interval.days.into(), microseconds], operation)
}

/// Scales months, days and microseconds. As in `DuckDB` and `PostgreSQL`, a fraction of a month becomes days, a fraction of a
/// day becomes seconds, and each step rounds to six decimal places.
pub(crate) fn scale_parts(parts: [f64; 3], operation: impl Fn(f64) -> f64) -> Option<IntervalMonthDayNano> {
    let round = |number: f64| (number * 1e6).round_ties_even() / 1e6;
    let [months, days, microseconds] = parts.map(operation);
    let days_of_month = round(months.fract() * 30.0);
    let seconds = round((days.fract() + days_of_month.fract()) * 86_400.0);
    let whole_days = days.trunc() + days_of_month.trunc() + (seconds / 86_400.0).trunc();
    let microseconds = microseconds + seconds % 86_400.0 * 1e6;
    Some(IntervalMonthDayNano::new(
        to_integer(months)?.try_into().ok()?,
        to_integer(whole_days)?.try_into().ok()?,
        to_integer(microseconds.round_ties_even())?.checked_mul(1000)?.try_into().ok()?,
    ))
}
