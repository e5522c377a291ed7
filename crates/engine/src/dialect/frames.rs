//! Window frames: the offsets of `RANGE`, and aggregates over frames that slide.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, ExprSchemable, LogicalPlan, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, cast,
};
use engine_rows::{parse_interval, query_error, sql_type_name, total_function_for, window_aggregate};

const DAY_NS: i64 = 86_400_000_000_000;
/// It holds every integer, and its sums do not overflow.
const WIDE_INTEGER: DataType = DataType::Decimal128(20, 0);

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

    if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
        let argument = params.args.first().and_then(|argument| argument.get_type(schema).ok());
        let argument = argument.unwrap_or(DataType::Null);
        let exact = total_function_for(function, &argument);
        *function = Arc::new(window_aggregate(exact.as_ref().unwrap_or(function), &argument));
    }
    Ok(())
}

/// Sorts by a decimal where a `RANGE` adds an offset to an integer. If that sum overflows, `DataFusion` extends the frame
/// to the end of the partition, and so takes in the rows whose key is NULL. All calls of a window must keep the same keys.
pub(super) fn with_wide_range_keys(plan: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let LogicalPlan::Window(window) = &plan else { return Ok(plan) };
    let narrow_keys = narrow_keys(&window.window_expr, schema);
    if narrow_keys.is_empty() {
        return Ok(plan);
    }
    let names = NamePreserver::new(&plan);
    let widened = plan.map_expressions(|mut expr| {
        let name = names.save(&expr);
        let unaliased = match &mut expr {
            Expr::Alias(alias) => &mut *alias.expr,
            other => other,
        };
        if let Expr::WindowFunction(call) = unaliased {
            let params = &mut call.params;
            let sort_keys = params.order_by.iter_mut().map(|key| &mut key.expr);
            for key in params.partition_by.iter_mut().chain(sort_keys).filter(|key| narrow_keys.contains(key))
            {
                *key = cast(key.clone(), WIDE_INTEGER);
            }
        }
        Ok(Transformed::yes(name.restore(expr)))
    })?;
    Ok(widened.data)
}

/// Returns the integer keys whose sum with an offset may overflow.
fn narrow_keys(calls: &[Expr], schema: &DFSchema) -> Vec<Expr> {
    let mut keys = Vec::new();
    for call in calls {
        let Expr::WindowFunction(call) = call.clone().unalias() else { continue };
        for (key, offset) in range_offsets(&call) {
            if !key.get_type(schema).is_ok_and(|key_type| key_type.is_integer()) {
                continue;
            }
            // `DataFusion` rejects a fraction for an integer, but would round it for a decimal.
            let Ok(offset) = offset.parse::<u64>() else { return Vec::new() };
            // A record id is far from overflowing, and needs no sort as long as it is a plain column.
            let is_record = key.try_as_col().is_some_and(|column| column.name == "_record");
            if !is_record || offset > u64::from(u32::MAX) {
                keys.push(key.clone());
            }
        }
    }
    keys
}

/// Returns each offset of a `RANGE` frame, with the sort key that it is added to.
fn range_offsets(call: &WindowFunction) -> impl Iterator<Item = (&Expr, &str)> {
    let frame = &call.params.window_frame;
    let key = call.params.order_by.first().filter(|_| frame.units == WindowFrameUnits::Range);
    [&frame.start_bound, &frame.end_bound].into_iter().filter_map(move |bound| match bound {
        WindowFrameBound::Preceding(ScalarValue::Utf8(Some(offset)))
        | WindowFrameBound::Following(ScalarValue::Utf8(Some(offset))) => Some((&key?.expr, offset.as_str())),
        _ => None,
    })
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
