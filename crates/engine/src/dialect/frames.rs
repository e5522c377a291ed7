//! Window frames: the offsets of `RANGE`, and aggregates over frames that slide.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{ExprSchemable, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition};
use engine_rows::{parse_interval, query_error, sliding_function, sql_type_name};

const DAY_NS: i64 = 86_400_000_000_000;

pub(super) fn rewrite_frame(call: &mut WindowFunction, schema: &DFSchema) -> Result<()> {
    let params = &mut call.params;
    let frame = &mut params.window_frame;
    if frame.units == WindowFrameUnits::Range
        && let [key] = params.order_by.as_slice()
        && let Ok(key_type) = key.expr.get_type(schema)
    {
        for (bound, is_start) in [(&mut frame.start_bound, true), (&mut frame.end_bound, false)] {
            let is_outward = matches!(bound, WindowFrameBound::Preceding(_)) == is_start;
            if let WindowFrameBound::Preceding(ScalarValue::Utf8(Some(offset)))
            | WindowFrameBound::Following(ScalarValue::Utf8(Some(offset))) = bound
            {
                *offset = offset_for_key(offset, &key_type, is_outward)?;
            }
        }
    }
    if !frame.is_ever_expanding() && call.fun.name() == "string_agg" {
        return Err(query_error(
            "string_agg takes no frame whose start moves",
            "write array_to_string(list(x) OVER (…), ',')",
        ));
    }
    if !frame.is_ever_expanding()
        && params.distinct
        && let name @ ("sum" | "avg") = call.fun.name()
    {
        return Err(query_error(
            format!("{name}(DISTINCT …) takes no frame whose start moves"),
            format!("write list_{name}(list_distinct(list(x) OVER (…)))"),
        ));
    }
    if !frame.is_ever_expanding()
        && !params.distinct
        && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
        && let Some(Ok(argument)) = params.args.first().map(|argument| argument.get_type(schema))
        && let Some(sliding) = sliding_function(function, &argument)
    {
        *function = Arc::new(sliding);
    }
    Ok(())
}

/// Checks the offset of a `RANGE` bound against the type of the sort key. Over dates and timestamps, `DataFusion` would
/// read a number as months. `is_outward` says whether a larger offset widens the frame.
fn offset_for_key(offset: &str, key_type: &DataType, is_outward: bool) -> Result<String> {
    let is_number = offset.parse::<f64>().is_ok();
    let mismatch = |kind: &str, hint: &str| {
        Err(query_error(
            format!("RANGE over {} cannot have {kind} as its offset", sql_type_name(key_type)),
            hint,
        ))
    };
    match key_type {
        DataType::Date32 if offset.parse::<u32>().is_ok() => Ok(format!("{offset} days")),
        // Date arithmetic drops the hours, so round to the days that the frame contains.
        DataType::Date32 if !is_number => {
            let interval = parse_interval(offset)?;
            let has_partial_day = interval.nanoseconds.rem_euclid(DAY_NS) != 0;
            let days = i64::from(interval.days)
                + interval.nanoseconds.div_euclid(DAY_NS)
                + i64::from(has_partial_day && !is_outward);
            Ok(format!("{} months {days} days", interval.months))
        }
        DataType::Date32 | DataType::Timestamp(..) if is_number => {
            mismatch(offset, "give the offset a unit, as in INTERVAL 15 MINUTE PRECEDING")
        }
        // `DataFusion` would round the offset to the places of the key, and so take in rows that are too far away.
        DataType::Decimal128(_, scale)
            if is_number
                && let Some((whole, places)) = offset.trim_end_matches('0').split_once('.')
                && let Some((kept, dropped)) = places.split_at_checked(usize::from(scale.unsigned_abs()))
                && !dropped.is_empty()
                && !offset.contains(['e', 'E']) =>
        {
            if is_outward {
                Ok(format!("0{whole}.{kept}0"))
            } else {
                mismatch(offset, "give the offset no more places than the sort key has")
            }
        }
        _ if key_type.is_numeric() && !is_number => {
            mismatch("an interval", "write a number, as in 6 PRECEDING")
        }
        _ => Ok(offset.to_owned()),
    }
}
