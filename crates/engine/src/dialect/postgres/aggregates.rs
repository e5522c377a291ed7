//! The aggregates whose results differ from `DataFusion`'s: `string_agg` with `DISTINCT`, which is sorted, and the exact
//! `sum`, `avg`, variance and standard deviation of integers and numerics.
//!
//! The hook for aggregates sees no types. So a call expands to all the aggregates that it may need, and the hook for the
//! scalar function around them keeps those that fit.

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::isnan;
use datafusion::logical_expr::{cast, lit, when};
use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments, Ident, Value};
use engine_rows::postgres::{SQUARE, VARIABLE_NUMERIC, VARIANCE};

use crate::dialect::comparisons::Operand;
use crate::dialect::macros::{is_distinct, positional_arguments};
use crate::dialect::parser::fill_template;
use crate::dialect::postgres::casts::{converted, to_numeric};
use crate::dialect::postgres::kernel::call_kernel;
use crate::dialect::postgres::overloads::call;
use crate::dialect::syntax::{call_of, function_name};
use crate::dialect::volatility::volatile_operand_error;

/// The digits that `DataFusion` adds to the precision of a decimal for its sum. It does not check for an overflow.
const SUM_DIGITS: u8 = 10;

/// The most places that a square keeps.
const SQUARE_SCALE_MAX: i8 = 36;

/// Rewrites `string_agg(DISTINCT …)` to use `array_agg`, which `arrays` then sorts. An `ORDER BY` on the call itself would
/// not do, because `DataFusion` rejects a query in which two of them have different orders.
pub(super) fn sort_distinct_strings(expr: &mut Expr) -> Result<()> {
    if let Expr::Function(function) = expr
        && function_name(function) == "string_agg"
        && is_distinct(function)
        && function.over.is_none()
        && let Some([value, separator @ Expr::Value(literal)]) = positional_arguments(function).as_deref()
        && matches!(literal.value, Value::SingleQuotedString(_))
    {
        let mut values = function.clone();
        values.name = Ident::new("array_agg").into();
        if let FunctionArguments::List(list) = &mut values.args {
            list.args.truncate(1);
        }
        // Without any string, the result is NULL and not empty.
        values.filter = Some(Box::new(match &function.filter {
            Some(filter) => fill_template("($1) IS NOT NULL AND ($2)", &[value, filter])?,
            None => fill_template("($1) IS NOT NULL", &[value])?,
        }));
        *expr = call_of("array_to_string", [Expr::Function(values), (*separator).clone()]);
    }
    Ok(())
}

fn is_exact(number: &Operand) -> bool {
    number.data_type.is_integer() || number.data_type.is_decimal()
}

/// Converts the argument of `sum`, so that the sum of `integer` is a `bigint`, and no sum overflows. The common dialect
/// widens a `bigint`, and checks the sums of other decimals.
pub(super) fn summand(value: Operand) -> Result<Option<Operand>> {
    let to = match value.data_type {
        // A plain cast gives the call a name that differs from that of `sum(x::bigint)`.
        DataType::Int8 | DataType::Int16 | DataType::Int32 => {
            return Ok(Some(Operand { expr: cast(value.expr, DataType::Int64), data_type: DataType::Int64 }));
        }
        DataType::Decimal128(_, 19..) => return summand(converted(value, &VARIABLE_NUMERIC)?),
        DataType::Decimal256(_, scale) => DataType::Decimal256(76 - SUM_DIGITS, scale),
        _ => return Ok(None),
    };
    converted(value, &to).map(Some)
}

/// Returns the summand for a sum of squares. That of a float is never used.
pub(super) fn square(value: Operand) -> Operand {
    let scale = match value.data_type {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
            scale.min(SQUARE_SCALE_MAX / 2) * 2
        }
        _ if is_exact(&value) => 0,
        _ => return value,
    };
    call_kernel(&SQUARE, vec![value.expr], DataType::Decimal256(76 - SUM_DIGITS, scale))
}

/// Plans `avg`, a variance or a standard deviation. `approximate` is the aggregate of `DataFusion`.
pub(super) fn statistic(name: &str, [approximate, count, sum, squares]: [Operand; 4]) -> Result<Operand> {
    if !is_exact(&sum) {
        return if name.ends_with("_pop") { of_population(approximate, sum) } else { Ok(approximate) };
    }
    if count.expr.is_volatile() {
        return Err(volatile_operand_error(&format!("{name} of integers or numerics")));
    }
    if name == "avg" {
        // Without rows the sum is NULL, so nothing is divided by zero.
        return call("/", vec![to_numeric(sum)?, count]);
    }
    let lost_degrees = lit(i32::from(name.ends_with("_samp")));
    let variance =
        call_kernel(&VARIANCE, vec![count.expr, sum.expr, squares.expr, lost_degrees], VARIABLE_NUMERIC);
    if name.starts_with("stddev") { call("sqrt", vec![variance]) } else { Ok(variance) }
}

/// Corrects the variance or the standard deviation of a single value that is NaN or infinite, for which `DataFusion` returns 0.
pub(super) fn of_population(statistic: Operand, sum: Operand) -> Result<Operand> {
    if !sum.data_type.is_floating() {
        return Ok(statistic);
    }
    let expr = when(isnan(sum.expr.clone() - sum.expr), lit(f64::NAN)).otherwise(statistic.expr)?;
    Ok(Operand { expr, ..statistic })
}
