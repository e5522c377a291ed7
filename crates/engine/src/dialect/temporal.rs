//! Timestamps and intervals: their literals, their order, and the operators and functions that `DataFusion` lacks.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::error::Result;
use datafusion::functions::datetime::timezone;
use datafusion::logical_expr::{Expr, cast};
use datafusion::sql::sqlparser::ast::{self, UnaryOperator, Value};
use engine_rows::{is_string, parse_interval as parse, query_error, sql_type_name};

use crate::dialect::comparisons::Operand;
use crate::dialect::parser::{fill_template, parse_expr};
use crate::dialect::udf::from_kernel;

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

pub(super) const LOCAL_TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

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
        Ok(Arc::new(engine_rows::normalize_intervals(intervals.as_primitive())))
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

/// Returns the replacement for an `INTERVAL` expression, or `None` if `DataFusion` reads or rejects it correctly.
pub(super) fn expand_interval(interval: &ast::Interval) -> Result<Option<ast::Expr>> {
    if interval.last_field.is_some()
        || interval.leading_precision.is_some()
        || interval.fractional_seconds_precision.is_some()
    {
        return Ok(None);
    }

    let unit = interval.leading_field.as_ref().map(ToString::to_string);
    // As in `DuckDB`, a computed or quoted amount keeps its fraction only with these units.
    let keeps_fraction = |unit: &str| unit.starts_with("SECOND") || unit.starts_with("MILLISECOND");
    let text = match (&*interval.value, unit) {
        (ast::Expr::Nested(amount), Some(unit)) => {
            let sql = if keeps_fraction(&unit) { "$1 * $2::DOUBLE" } else { "$1 * trunc($2::DOUBLE)" };
            return fill_template(sql, &[&interval_literal(&format!("1 {unit}"))?, amount]).map(Some);
        }
        (ast::Expr::Value(amount), unit) => match (&amount.value, unit) {
            (Value::SingleQuotedString(amount), Some(unit))
                if !keeps_fraction(&unit)
                    && amount.parse::<f64>().is_ok_and(|amount| amount.fract() != 0.0) =>
            {
                return Err(query_error(
                    format!("INTERVAL '{amount}' {unit} would lose its fraction"),
                    format!("write INTERVAL '{amount} {unit}'"),
                ));
            }
            (Value::SingleQuotedString(amount) | Value::Number(amount, _), Some(unit)) => {
                format!("{amount} {unit}")
            }
            // The parser also reads the `'6'` of `ROWS '6' PRECEDING` as an interval, so a bare number must stay.
            (Value::SingleQuotedString(text), None) if text.parse::<f64>().is_err() => text.clone(),
            _ => return Ok(None),
        },
        (amount @ ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr }, Some(unit)) if matches!(&**expr, ast::Expr::Value(number) if matches!(number.value, Value::Number(..))) =>
        {
            format!("{amount} {unit}")
        }
        _ => return Ok(None),
    };
    interval_literal(&text).map(Some)
}

/// Parses an interval, and returns it in the one form that `DataFusion` reads in expressions and in window frames.
fn interval_literal(text: &str) -> Result<ast::Expr> {
    let interval = parse(text)?;
    // `time_bucket` tells buckets of months by that word.
    let months = if interval.months == 0 { String::new() } else { format!("{} months ", interval.months) };
    parse_expr(&format!("INTERVAL '{months}{} days {} nanoseconds'", interval.days, interval.nanoseconds))
}

/// Plans an interval times a number, or divided by one. The difference of two timestamps keeps its type, which `avg` and
/// `sum` accept.
pub(super) fn scale_interval(interval: Operand, number: Expr, is_division: bool) -> Expr {
    let types = [INTERVAL, DataType::Float64];
    let function = if is_division {
        from_kernel("divide_interval", types, INTERVAL, |[intervals, numbers]| {
            Ok(Arc::new(engine_rows::divide_intervals(intervals.as_primitive(), numbers.as_primitive())?))
        })
    } else {
        from_kernel("multiply_interval", types, INTERVAL, |[intervals, numbers]| {
            Ok(Arc::new(engine_rows::multiply_intervals(intervals.as_primitive(), numbers.as_primitive())?))
        })
    };
    let scaled = function.call(vec![cast(interval.expr, INTERVAL), cast(number, DataType::Float64)]);
    match interval.data_type {
        DataType::Duration(TimeUnit::Nanosecond) => cast(scaled, interval.data_type),
        DataType::Duration(_) => cast(scaled, DataType::Duration(TimeUnit::Microsecond)),
        _ => scaled,
    }
}

pub(super) fn date_diff(unit: Expr, start: Operand, end: Operand) -> Result<Expr> {
    let types = [DataType::Utf8, LOCAL_TIMESTAMP, LOCAL_TIMESTAMP];
    let function = from_kernel("date_diff", types, DataType::Int64, |[units, starts, ends]| {
        engine_rows::date_diff(units.as_string(), starts, ends)
    });
    let timestamp = |time: Operand| match time.data_type {
        DataType::Time32(_) | DataType::Time64(_) => {
            let microseconds =
                cast(cast(time.expr, DataType::Time64(TimeUnit::Microsecond)), DataType::Int64);
            Ok(cast(microseconds, LOCAL_TIMESTAMP))
        }
        _ => to_timestamp(time, LOCAL_TIMESTAMP, "date_diff"),
    };
    Ok(function.call(vec![unit, timestamp(start)?, timestamp(end)?]))
}

/// Plans `AT TIME ZONE`. For a local time, it returns an instant in UTC, so that the parts of the result are those of
/// the session's time zone.
pub(super) fn at_time_zone(zone: Expr, time: Operand) -> Result<Expr> {
    let in_utc = |unit| DataType::Timestamp(unit, Some("UTC".into()));
    if zone.as_literal().is_some_and(|zone| !zone.is_null()) {
        let converted = timezone().call(vec![zone, time.expr]);
        return Ok(match time.data_type {
            DataType::Timestamp(_, Some(_)) => converted,
            DataType::Timestamp(unit, None) => cast(converted, in_utc(unit)),
            _ => cast(converted, in_utc(TimeUnit::Nanosecond)),
        });
    }
    let (input, output) = match time.data_type {
        DataType::Timestamp(_, Some(_)) => (in_utc(TimeUnit::Microsecond), LOCAL_TIMESTAMP),
        _ => (LOCAL_TIMESTAMP, in_utc(TimeUnit::Microsecond)),
    };
    let function = from_kernel("at_time_zones", [DataType::Utf8, input.clone()], output, |[zones, times]| {
        engine_rows::at_time_zones(zones.as_string(), times)
    });
    Ok(function.call(vec![zone, to_timestamp(time, input, "AT TIME ZONE")?]))
}

fn to_timestamp(time: Operand, timestamp: DataType, form: &str) -> Result<Expr> {
    if time.data_type.is_numeric() || is_interval(&time.data_type) {
        let message =
            format!("{form} takes a timestamp, and not a value of type {}", sql_type_name(&time.data_type));
        return Err(query_error(message, "convert Unix seconds with to_timestamp(1767225600)"));
    }
    Ok(cast(time.expr, timestamp))
}
