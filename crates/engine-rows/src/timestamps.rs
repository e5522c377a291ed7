//! Kernels for timestamps: `date_diff`, and time zones that differ from row to row.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Int64Array, StringArray, UInt64Array, new_empty_array, new_null_array,
};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{DatePart, cast, date_part, interleave, take};
use datafusion::arrow::datatypes::{DataType, Field, Int32Type, TimeUnit, TimestampMicrosecondType};
use datafusion::common::ScalarValue;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::functions::datetime::timezone;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionArgs};

use crate::kernels::query_error;

const SECOND_US: i64 = 1_000_000;

/// Counts the boundaries of a unit between two timestamps in microseconds. As in `DuckDB`, weeks are the exception:
/// they count seven whole days each.
pub fn date_diff(units: &StringArray, starts: &ArrayRef, ends: &ArrayRef) -> Result<ArrayRef> {
    for_each_key(units, &DataType::Int64, |unit, rows| {
        let unit = unit.to_lowercase();
        let is_week = matches!(unit.as_str(), "week" | "weeks" | "w" | "weekofyear");
        let count =
            |times: &ArrayRef| count_units(if is_week { "day" } else { &unit }, &take(times, rows, None)?);
        let difference = numeric::sub(&count(ends)?, &count(starts)?)?;
        Ok(if is_week { numeric::div(&difference, &Int64Array::new_scalar(7))? } else { difference })
    })
}

/// Numbers the units consecutively, and returns the number of the unit that contains each timestamp.
fn count_units(unit: &str, times: &ArrayRef) -> Result<Int64Array> {
    let part = |part| -> Result<Int64Array> {
        Ok(date_part(times, part)?.as_primitive::<Int32Type>().unary(i64::from))
    };
    let years = |length: i64| -> Result<Int64Array> { Ok(part(DatePart::Year)?.unary(|year| year / length)) };
    let months = |length: i64| -> Result<Int64Array> {
        let years = part(DatePart::Year)?;
        let months = part(DatePart::Month)?;
        Ok(years.iter().zip(&months).map(|(year, month)| Some((year? * 12 + month? - 1) / length)).collect())
    };
    let microseconds = |length: i64| -> Result<Int64Array> {
        Ok(times.as_primitive::<TimestampMicrosecondType>().unary(|time| time.div_euclid(length)))
    };

    match unit {
        "millennium" | "millenniums" | "millennia" | "mil" => years(1000),
        "century" | "centuries" | "cent" => years(100),
        "decade" | "decades" | "dec" => years(10),
        "year" | "years" | "yr" | "yrs" | "y" => years(1),
        "isoyear" => part(DatePart::YearISO),
        "quarter" | "quarters" => months(3),
        "month" | "months" | "mon" | "mons" => months(1),
        "day" | "days" | "d" | "dayofmonth" | "dayofweek" | "dayofyear" | "dow" | "doy" | "isodow" => {
            microseconds(86_400 * SECOND_US)
        }
        "hour" | "hours" | "hr" | "hrs" | "h" => microseconds(3600 * SECOND_US),
        "minute" | "minutes" | "min" | "mins" | "m" => microseconds(60 * SECOND_US),
        "second" | "seconds" | "sec" | "secs" | "s" | "epoch" => microseconds(SECOND_US),
        "millisecond" | "milliseconds" | "msec" | "msecs" | "ms" => microseconds(1000),
        "microsecond" | "microseconds" | "usec" | "usecs" | "us" => microseconds(1),
        _ => Err(query_error(
            format!("date_diff has no unit '{unit}'"),
            "write 'year', 'quarter', 'month', 'week', 'day', 'hour', 'minute', 'second' or 'millisecond'",
        )),
    }
}

/// Evaluates `AT TIME ZONE` with a zone for each row: converts instants to local times, and local times to instants in UTC.
pub fn at_time_zones(zones: &StringArray, times: &ArrayRef) -> Result<ArrayRef> {
    let is_local = matches!(times.data_type(), DataType::Timestamp(_, None));
    let output = DataType::Timestamp(TimeUnit::Microsecond, is_local.then(|| "UTC".into()));
    let field = |data_type: &DataType| Arc::new(Field::new("", data_type.clone(), true));
    let options = Arc::new(ConfigOptions::default());
    for_each_key(zones, &output, |zone, rows| {
        let converted = timezone().invoke_with_args(ScalarFunctionArgs {
            args: vec![ColumnarValue::Scalar(ScalarValue::from(zone)), take(times, rows, None)?.into()],
            arg_fields: vec![field(&DataType::Utf8), field(times.data_type())],
            number_rows: rows.len(),
            return_field: field(&DataType::Timestamp(TimeUnit::Microsecond, is_local.then(|| zone.into()))),
            config_options: Arc::clone(&options),
        })?;
        Ok(cast(&converted.into_array(rows.len())?, &output)?)
    })
}

/// Calls `kernel` once for each distinct key, with the indexes of its rows, and puts the results back in row order. A
/// NULL key gives NULL.
pub(crate) fn for_each_key(
    keys: &StringArray,
    output: &DataType,
    kernel: impl Fn(&str, &UInt64Array) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    if let Some(Some(first)) = keys.iter().next()
        && keys.iter().all(|key| key == Some(first))
    {
        return kernel(first, &UInt64Array::from_iter_values(0..keys.len() as u64));
    }
    let mut groups: BTreeMap<Option<&str>, (usize, Vec<u64>)> = BTreeMap::new();
    let mut sources = Vec::with_capacity(keys.len());
    for (row, key) in (0..).zip(keys) {
        let next_group = groups.len();
        let (group, rows) = groups.entry(key).or_insert((next_group, Vec::new()));
        sources.push((*group, rows.len()));
        rows.push(row);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_unstable_by_key(|(_, (group, _))| *group);
    let mut results = Vec::new();
    for (key, (_, rows)) in groups {
        results.push(match key {
            Some(key) => kernel(key, &UInt64Array::from(rows))?,
            None => new_null_array(output, rows.len()),
        });
    }
    if results.len() <= 1 {
        return Ok(results.pop().unwrap_or_else(|| new_empty_array(output)));
    }
    Ok(interleave(&results.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>(), &sources)?)
}
