//! Recognizes functions of a timestamp that keep or reverse its order, such as `epoch_ms(time)` and `now() - time`. The
//! bounds of the timestamp then give bounds of the function.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use crate::table::leaves::{Leaf, string_literal};

type Expr = Arc<dyn PhysicalExpr>;

/// Local time goes back when the offset changes, but by less than this. So it keeps the order of instants that are this
/// far apart.
const ZONE_MARGIN_US: i64 = 2 * 86_400_000_000;

/// A function that depends only on one timestamp in microseconds.
#[derive(Clone, Debug)]
pub(super) struct Monotonic {
    pub(super) leaf: Leaf,
    pub(super) is_decreasing: bool,
    /// By how much the bounds of the timestamp must be widened.
    pub(super) margin_us: i64,
}

/// The effect of one node on the order of its operand.
enum Step {
    Increasing,
    Decreasing,
    LocalTime,
}

impl Monotonic {
    pub(super) fn of(expr: &Expr, schema: &Schema) -> Option<Monotonic> {
        if let Some(leaf) = Leaf::of(expr, schema) {
            let is_timestamp = matches!(leaf.data_type, DataType::Timestamp(TimeUnit::Microsecond, _));
            return is_timestamp.then_some(Monotonic { leaf, is_decreasing: false, margin_us: 0 });
        }
        let (operand, step) = step_of(expr, schema)?;
        let inner = Monotonic::of(operand, schema)?;
        Some(match step {
            Step::Increasing => inner,
            Step::Decreasing => Monotonic { is_decreasing: !inner.is_decreasing, ..inner },
            Step::LocalTime => Monotonic { margin_us: inner.margin_us + ZONE_MARGIN_US, ..inner },
        })
    }
}

fn step_of<'e>(expr: &'e Expr, schema: &Schema) -> Option<(&'e Expr, Step)> {
    let literal =
        |expr: &'e Expr| expr.downcast_ref::<Literal>().map(Literal::value).filter(|it| !it.is_null());
    let is_in_utc = |expr: &Expr| expr.data_type(schema).is_ok_and(|data_type| is_utc_timestamp(&data_type));

    if let Some(cast) = expr.downcast_ref::<CastExpr>() {
        let keeps_order = match cast.cast_type() {
            DataType::Interval(_) => matches!(cast.expr().data_type(schema), Ok(DataType::Duration(_))),
            to => is_in_utc(cast.expr()) && (is_utc_timestamp(to) || *to == DataType::Int64),
        };
        return keeps_order.then_some((cast.expr(), Step::Increasing));
    }

    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        let left = binary.left();
        let right = binary.right();
        return match (literal(left), binary.op(), literal(right)) {
            (_, Operator::Divide, Some(ScalarValue::Int64(Some(1..)))) => Some((left, Step::Increasing)),
            (_, Operator::Plus | Operator::Minus, Some(offset))
                if has_fixed_length(offset) && is_in_utc(left) =>
            {
                Some((left, Step::Increasing))
            }
            (Some(_), Operator::Minus, _) if is_in_utc(left) && is_in_utc(right) => {
                Some((right, Step::Decreasing))
            }
            _ => None,
        };
    }

    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    let is_epoch = |part| string_literal(part).is_some_and(|part| part.eq_ignore_ascii_case("epoch"));
    match (call.name(), call.args()) {
        ("date_part" | "pg_time_extract" | "pg_time_date_part", [part, time])
            if is_epoch(part) && is_in_utc(time) =>
        {
            Some((time, Step::Increasing))
        }
        ("timezone" | "pg_time_timezone", [zone, time])
            if string_literal(zone).is_some() && Leaf::of(time, schema).is_some() =>
        {
            Some((time, Step::LocalTime))
        }
        ("pg_time_-", [now, time])
            if literal(now).is_some() && now.data_type(schema).ok() == time.data_type(schema).ok() =>
        {
            is_in_utc(time).then_some((time, Step::Decreasing))
        }
        ("in_days", [interval]) => Some((interval, Step::Increasing)),
        _ => None,
    }
}

/// A month has none: the 30th and the 31st can end up on the same day.
fn has_fixed_length(offset: &ScalarValue) -> bool {
    match offset {
        ScalarValue::IntervalMonthDayNano(Some(interval)) => interval.months == 0,
        _ => matches!(offset.data_type(), DataType::Duration(_)),
    }
}

fn is_utc_timestamp(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, zone) if matches!(zone.as_deref(), None | Some("UTC" | "+00:00")))
}
