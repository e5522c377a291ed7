//! Completes timestamp literals, and parses and normalises intervals so that they compare correctly.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::compute::kernels::cast_utils::{self, IntervalParseConfig};
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, cast};
use engine_rows::is_string;

use crate::dialect::udf::from_kernel;

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

const DAY_NS: i128 = 86_400_000_000_000;

/// Turns `2026-03-01 09:00` into `2026-03-01 09:00:00`, and leaves any other string unchanged.
pub(super) fn with_seconds(time: &str) -> String {
    match time.split_at_checked("2026-03-01 09:00".len()) {
        Some((start, zone)) if start.get(13..14) == Some(":") && !zone.starts_with(':') => {
            format!("{start}:00{zone}")
        }
        _ => time.to_owned(),
    }
}

pub(super) fn is_interval(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

/// Returns a sort key for an interval: days plus nanoseconds, with 30 days to a month. Arrow compares months, days and
/// nanoseconds in that order, so it would rank 48 hours below one day.
pub(super) fn interval_key(value: Expr, data_type: &DataType) -> Expr {
    let function = from_kernel("in_days", [INTERVAL], INTERVAL, |[intervals]| {
        let keys: IntervalMonthDayNanoArray =
            intervals.as_primitive::<IntervalMonthDayNanoType>().unary_opt(normalize_interval);
        Ok(Arc::new(keys))
    });
    function.call(vec![if is_string(data_type) { parse_interval(value) } else { cast(value, INTERVAL) }])
}

pub(super) fn parse_interval(text: Expr) -> Expr {
    let function = from_kernel("parse_interval", [DataType::Utf8], INTERVAL, |[texts]| {
        let intervals = texts.as_string::<i32>().iter().map(|text| text.map(parse).transpose());
        Ok(Arc::new(intervals.collect::<Result<IntervalMonthDayNanoArray>>()?))
    });
    function.call(vec![text])
}

/// Like `parse_interval`, but evaluates to NULL for an invalid string.
pub(super) fn try_parse_interval(text: Expr) -> Expr {
    let function = from_kernel("try_parse_interval", [DataType::Utf8], INTERVAL, |[texts]| {
        let intervals = texts.as_string::<i32>().iter().map(|text| parse(text?).ok());
        Ok(Arc::new(intervals.collect::<IntervalMonthDayNanoArray>()))
    });
    function.call(vec![text])
}

/// Parses an interval. A number without a unit means seconds.
fn parse(text: &str) -> Result<IntervalMonthDayNano> {
    let config = IntervalParseConfig::new(cast_utils::IntervalUnit::Second);
    Ok(cast_utils::parse_interval_month_day_nano_config(text, config)?)
}

fn normalize_interval(interval: IntervalMonthDayNano) -> Option<IntervalMonthDayNano> {
    let days = i128::from(interval.months) * 30 + i128::from(interval.days);
    let total_ns = days * DAY_NS + i128::from(interval.nanoseconds);
    Some(IntervalMonthDayNano::new(
        0,
        (total_ns / DAY_NS).try_into().ok()?,
        (total_ns % DAY_NS).try_into().ok()?,
    ))
}
