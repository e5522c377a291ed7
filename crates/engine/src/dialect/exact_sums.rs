//! Keeps `sum` and `avg` exact. `DataFusion`'s totals wrap around, for decimals at 128 bits and for nanoseconds after 292
//! years, and its `avg(DISTINCT …)` removes duplicates after converting to doubles.
//! The `PostgreSQL` dialect has its own rules.
//!
//! The hook for aggregates sees no types. So a call expands to all the aggregates that it may need, and
//! [`plan_placeholder`] keeps those that fit.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Int64Type, IntervalMonthDayNanoType,
};
use datafusion::common::DFSchema;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};
use datafusion::sql::sqlparser::ast::{self, Statement};
use engine_rows::{interval_length, query_error};

use crate::dialect::macros::{is_distinct, lift_null_treatment, positional_arguments, with_clauses};
use crate::dialect::parser::fill_template;
use crate::dialect::syntax::function_name;
use crate::dialect::temporal::INTERVAL;
use crate::dialect::udf::from_kernel;
use crate::dialect::walk::rewrite_exprs;

pub(super) const PLACEHOLDERS: [&str; 4] = ["exact_mean", "exact_sum", "widened_if_exact", "widened_if_long"];

/// The most digits of a decimal whose sum cannot wrap around within ten billion rows.
const SAFE_DIGITS: u8 = 28;

/// The precision that `DataFusion` gives the sum of a widened decimal.
const WIDENED_SUM_DIGITS: u8 = DECIMAL128_MAX_PRECISION + 10;

/// The types of a length of time as a number, and of a sum of those.
const LENGTH: DataType = DataType::Decimal128(SAFE_DIGITS, 0);
const TOTAL_LENGTH: DataType = DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0);

/// Must run before `macros::expand`.
pub(super) fn expand(statement: &mut Statement) -> Result<()> {
    rewrite_exprs(statement, |expr| {
        lift_null_treatment(expr);
        let ast::Expr::Function(call) = &*expr else { return Ok(()) };
        let Some(&[value]) = positional_arguments(call).as_deref() else { return Ok(()) };
        let aggregate = |name: &str, widened: &str| {
            with_clauses(fill_template(&format!("{name}({widened}($1))"), &[value])?, call)
        };
        *expr = match function_name(call).as_str() {
            "sum" => fill_template("exact_sum($1, $2)", &[expr, &aggregate("sum", "widened_if_long")?])?,
            "avg" | "mean" => {
                let widened = if is_distinct(call) { "widened_if_exact" } else { "widened_if_long" };
                let (sum, count) = (aggregate("sum", widened)?, aggregate("count", widened)?);
                fill_template("exact_mean($1, $2, $3)", &[expr, &sum, &count])?
            }
            _ => return Ok(()),
        };
        Ok(())
    })
}

/// Returns the replacement for a call of one of the [`PLACEHOLDERS`], or `None` if it has other arguments.
pub(super) fn plan_placeholder(name: &str, arguments: &[Expr], schema: &DFSchema) -> Option<Expr> {
    // An argument of the wrong type is reported for the call that remains.
    let type_of = |expr: &Expr| expr.get_type(schema).unwrap_or(DataType::Null);
    Some(match (name, arguments) {
        ("widened_if_long", [value]) => widen(value.clone(), &type_of(value), false),
        ("widened_if_exact", [value]) => widen(value.clone(), &type_of(value), true),
        ("exact_sum", [plain, sum]) => match (type_of(plain), type_of(sum)) {
            (duration @ DataType::Duration(_), _) => cast(divide(sum.clone(), lit(1_i64)), duration),
            (INTERVAL, _) if !sum.is_volatile() => {
                from_kernel("checked_total", [INTERVAL, TOTAL_LENGTH], INTERVAL, check_totals)
                    .call(vec![plain.clone(), sum.clone()])
            }
            // This cast fails if the sum has too many digits.
            (decimal @ DataType::Decimal128(..), DataType::Decimal256(..)) => cast(sum.clone(), decimal),
            _ => plain.clone(),
        },
        ("exact_mean", [plain, sum, count]) => match (type_of(plain), type_of(sum)) {
            // The sum and the count would see different values.
            _ if sum.is_volatile() => plain.clone(),
            (duration @ DataType::Duration(_), _) => cast(divide(sum.clone(), count.clone()), duration),
            (_, DataType::Decimal256(WIDENED_SUM_DIGITS, _)) => {
                cast(sum.clone(), DataType::Float64) / cast(count.clone(), DataType::Float64)
            }
            _ => plain.clone(),
        },
        _ => return None,
    })
}

/// Converts a value whose sum could wrap around to a type whose sum cannot. With `widens_all`, also converts every other
/// integer and decimal.
fn widen(value: Expr, data_type: &DataType, widens_all: bool) -> Expr {
    let wide = |scale| DataType::Decimal256(DECIMAL128_MAX_PRECISION, scale);
    match *data_type {
        DataType::Duration(_) => cast(cast(value, DataType::Int64), LENGTH),
        INTERVAL => from_kernel("nanoseconds", [INTERVAL], LENGTH, lengths).call(vec![value]),
        DataType::Decimal128(digits, scale) if widens_all || digits > SAFE_DIGITS => cast(value, wide(scale)),
        _ if widens_all && data_type.is_integer() => cast(value, wide(0)),
        _ => value,
    }
}

#[expect(clippy::unnecessary_wraps, reason = "it is a kernel")]
fn lengths([intervals]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(intervals.unary::<_, Decimal128Type>(interval_length).with_data_type(LENGTH)))
}

/// Divides a total length, and truncates. The total of no rows is NULL, so nothing is divided by zero.
fn divide(total: Expr, count: Expr) -> Expr {
    let function = from_kernel(
        "length_per_row",
        [TOTAL_LENGTH, DataType::Int64],
        DataType::Int64,
        |[totals, counts]| {
            let pairs =
                totals.as_primitive::<Decimal128Type>().iter().zip(counts.as_primitive::<Int64Type>());
            let quotients = pairs.map(|(total, count)| total?.checked_div(count?.into()));
            let narrowed =
                quotients.map(|length| length.map(i64::try_from).transpose().map_err(|_| overflow()));
            Ok(Arc::new(narrowed.collect::<Result<Int64Array>>()?))
        },
    );
    function.call(vec![total, count])
}

/// Returns the sums of intervals, unless one has wrapped around, which moves it by at least 2^64 nanoseconds.
fn check_totals([sums, totals]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    let pairs =
        sums.as_primitive::<IntervalMonthDayNanoType>().iter().zip(totals.as_primitive::<Decimal128Type>());
    for (sum, total) in pairs.filter_map(|(sum, total)| sum.zip(total)) {
        i64::try_from(total - interval_length(sum)).map_err(|_| overflow())?;
    }
    Ok(Arc::clone(sums))
}

fn overflow() -> DataFusionError {
    query_error("overflow in a sum of intervals", "add up seconds, as in sum(epoch(x))")
}
