//! Rounding that `DataFusion` gets wrong: of doubles to decimal places, of nested numbers to integers, and of timestamps to a precision.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, cast, lit, try_cast};
use engine_rows::{is_string, round_doubles, round_timestamps};

use crate::dialect::comparisons::Operand;
use crate::dialect::udf::from_kernel;

/// Returns the replacement for `round` or `trunc` of a float with decimal places. `DataFusion` would scale the value to
/// infinity if it is large.
pub(super) fn round_to_places(call: &ScalarFunction, schema: &DFSchema) -> Option<Expr> {
    let (name @ ("round" | "trunc"), [value, places]) = (call.name(), call.args.as_slice()) else {
        return None;
    };
    let [value, places] = [value, places].map(|argument| Operand::new(argument.clone(), schema));
    if !value.data_type.is_floating() || !places.data_type.is_integer() {
        return None;
    }
    let types = [DataType::Float64, DataType::Int64];
    let function = if name == "round" {
        from_kernel("round_double", types, DataType::Float64, |[values, places]| {
            round_doubles(values, places, f64::round)
        })
    } else {
        from_kernel("trunc_double", types, DataType::Float64, |[values, places]| {
            round_doubles(values, places, f64::trunc)
        })
    };
    Some(function.call(vec![cast(value.expr, DataType::Float64), cast(places.expr, DataType::Int64)]))
}

/// Rounds the input of a cast to `TIMESTAMP(0)` or `TIMESTAMP(3)`, which Arrow would truncate. `None` for other casts.
pub(super) fn round_to_precision(
    input: &Expr,
    from: &DataType,
    to: &DataType,
    is_try_cast: bool,
) -> Option<Expr> {
    let (step, zone): (i64, _) = match to {
        DataType::Timestamp(TimeUnit::Second, zone) => (1_000_000, zone),
        DataType::Timestamp(TimeUnit::Millisecond, zone) => (1000, zone),
        _ => return None,
    };
    if !is_string(from) && !matches!(from, DataType::Timestamp(..)) {
        return None;
    }
    let precise = DataType::Timestamp(TimeUnit::Microsecond, zone.clone());
    let convert = if is_try_cast { try_cast } else { cast };
    let time = convert(input.clone(), precise.clone());
    let function =
        from_kernel("round_timestamp", [precise.clone(), DataType::Int64], precise, |[times, steps]| {
            round_timestamps(times, steps)
        });
    Some(function.call(vec![time, lit(step)]))
}

/// Returns `from` with a decimal without places for each fractional number that a cast to `to` makes an integer. Arrow
/// rounds to such a decimal, but truncates to an integer.
pub(super) fn with_rounded_members(from: &DataType, to: &DataType) -> DataType {
    let rounded = |from: &Field, to: &Field| {
        Arc::new(from.clone().with_data_type(with_rounded_members(from.data_type(), to.data_type())))
    };
    match (from, to) {
        (DataType::List(from), DataType::List(to) | DataType::FixedSizeList(to, _)) => {
            DataType::List(rounded(from, to))
        }
        (DataType::FixedSizeList(from, size), DataType::List(to) | DataType::FixedSizeList(to, _)) => {
            DataType::FixedSizeList(rounded(from, to), *size)
        }
        (DataType::Struct(from), DataType::Struct(to)) => {
            let fields =
                from.iter().map(|field| rounded(field, to.find(field.name()).map_or(field, |(_, to)| to)));
            DataType::Struct(fields.collect())
        }
        _ if to.is_integer() && from.is_numeric() && !from.is_integer() => DataType::Decimal128(38, 0),
        _ => from.clone(),
    }
}
