//! Array kernels for operations in which Arrow's own differ from SQL.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int64Array, make_comparator,
};
use datafusion::arrow::compute::{SortOptions, try_binary};
use datafusion::arrow::datatypes::{ArrowNativeTypeOp, Float64Type};
use datafusion::error::{DataFusionError, Result};
use query_wire::{QueryError, QueryErrorKind};

/// Clears the sign bit of each NaN. Arrow orders floats by their bits, so a negative NaN is below all numbers, and
/// differs from a positive one.
pub fn canonical_nans(values: &ArrayRef) -> ArrayRef {
    match values.as_primitive_opt::<Float64Type>() {
        Some(floats) if floats.values().iter().any(|value| value.is_nan()) => {
            let canonical: Float64Array = floats.unary(|value| if value.is_nan() { f64::NAN } else { value });
            Arc::new(canonical)
        }
        _ => Arc::clone(values),
    }
}

/// Compares rows, structs or lists element by element, and returns -1, 0 or 1.
///
/// # Errors
/// If a NULL element decides the order. Engines disagree on that, and either choice would select rows that lack the value.
pub fn compare_nested(left: &dyn Array, right: &dyn Array) -> Result<Int64Array> {
    let nulls_first = make_comparator(left, right, SortOptions::default().nulls_first())?;
    let nulls_last = make_comparator(left, right, SortOptions::default().nulls_last())?;
    let compare = |row| {
        if left.is_null(row) || right.is_null(row) {
            return Ok(None);
        }
        let order = nulls_first(row, row);
        if order != nulls_last(row, row) {
            return Err(query_error(
                "cannot order rows, structs or lists that contain NULL",
                "compare the elements one by one, as in a < 2 OR (a = 2 AND b < 0)",
            ));
        }
        Ok(Some(order as i64))
    };
    (0..left.len()).map(compare).collect()
}

/// Divides decimals without a scale, and drops the fraction. Arrow's division would add four decimal places.
pub fn divide_integers(dividends: &Decimal128Array, divisors: &Decimal128Array) -> Result<Decimal128Array> {
    let quotients: Decimal128Array = try_binary(dividends, divisors, ArrowNativeTypeOp::div_checked)?;
    Ok(quotients.with_data_type(dividends.data_type().clone()))
}

/// Returns the error for an invalid query or value.
pub fn query_error(message: impl Into<String>, hint: impl Into<String>) -> DataFusionError {
    DataFusionError::External(Box::new(QueryError::new(QueryErrorKind::Query, message).hint(hint)))
}

/// Drops the fraction. `None` for NaN, and for a number of more than 38 digits.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(crate) fn to_integer(number: f64) -> Option<i128> {
    (number.abs() < 1e38).then_some(number as i128)
}

#[expect(clippy::cast_precision_loss, reason = "callers want the nearest double")]
pub(crate) fn to_float(number: i128) -> f64 {
    number as f64
}
