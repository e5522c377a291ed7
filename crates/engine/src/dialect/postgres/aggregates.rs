//! The aggregates of integers and numerics whose results are exact: `sum`, `avg`, the variance and the standard deviation.
//!
//! The hook for aggregates sees no types. So a call expands to all the aggregates that it may need, and the hook for the
//! scalar function around them keeps those that fit.

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::nullif;
use datafusion::logical_expr::lit;
use engine_rows::postgres::VARIABLE_NUMERIC;

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::casts::{converted, to_numeric};
use crate::dialect::postgres::overloads::call;
use crate::dialect::volatility::volatile_operand_error;

/// The digits that `DataFusion` adds to the precision of a decimal for its sum. It does not check for an overflow.
const SUM_DIGITS: u8 = 10;

fn is_exact(number: &Operand) -> bool {
    number.data_type.is_integer() || number.data_type.is_decimal()
}

/// Converts the argument of `sum`, so that the sum of `integer` is a `bigint`, and no sum overflows. The common dialect
/// widens a `bigint`.
pub(super) fn summand(value: Operand) -> Result<Option<Operand>> {
    let to = match value.data_type {
        DataType::Int8 | DataType::Int16 | DataType::Int32 => DataType::Int64,
        DataType::Decimal128(precision, scale @ ..=18) if precision + SUM_DIGITS > 38 => {
            DataType::Decimal128(38 - SUM_DIGITS, scale)
        }
        DataType::Decimal128(_, 19..) => return summand(converted(value, &VARIABLE_NUMERIC)?),
        DataType::Decimal256(_, scale) => DataType::Decimal256(76 - SUM_DIGITS, scale),
        _ => return Ok(None),
    };
    converted(value, &to).map(Some)
}

/// Returns the summand for a sum of squares. That of a float is never used.
pub(super) fn square(value: Operand) -> Result<Operand> {
    if !is_exact(&value) {
        return Ok(value);
    }
    call("*", vec![converted(value.clone(), &VARIABLE_NUMERIC)?, value])
}

/// Plans `avg`, a variance or a standard deviation. `approximate` is the aggregate of `DataFusion`.
pub(super) fn statistic(name: &str, [approximate, count, sum, squares]: [Operand; 4]) -> Result<Operand> {
    if !is_exact(&sum) {
        return Ok(approximate);
    }
    if count.expr.is_volatile() {
        return Err(volatile_operand_error(&format!("{name} of integers or numerics")));
    }
    if name == "avg" {
        // Without rows the sum is NULL, so nothing is divided by zero.
        return call("/", vec![to_numeric(sum)?, count]);
    }
    let integer =
        |value: i32| converted(Operand { expr: lit(value), data_type: DataType::Int32 }, &VARIABLE_NUMERIC);
    let (count, sum) = (converted(count, &VARIABLE_NUMERIC)?, converted(sum, &VARIABLE_NUMERIC)?);
    let spread =
        call("-", vec![call("*", vec![count.clone(), squares])?, call("*", vec![sum.clone(), sum])?])?;
    let freedom = call("-", vec![count.clone(), integer(name.ends_with("_samp").into())?])?;
    let pairs = call("*", vec![count, freedom])?;
    let variance = call("/", vec![spread, Operand { expr: nullif(pairs.expr, integer(0)?.expr), ..pairs }])?;
    if name.starts_with("stddev") { call("sqrt", vec![variance]) } else { Ok(variance) }
}
