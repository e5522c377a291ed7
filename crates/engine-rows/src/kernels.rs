//! Array kernels for operations in which Arrow's own differ from SQL.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Float64Array, Int64Array, StringArray, StringBuilder, make_comparator,
};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::Float64Type;
use datafusion::common::exec_datafusion_err;
use datafusion::error::{DataFusionError, Result};
use query_wire::{QueryError, QueryErrorKind};
use regex::Regex;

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
            let fault = QueryError::new(
                QueryErrorKind::Query,
                "cannot order rows, structs or lists that contain NULL",
            )
            .hint("compare the elements one by one, as in a < 2 OR (a = 2 AND b < 0)");
            return Err(DataFusionError::External(Box::new(fault)));
        }
        Ok(Some(order as i64))
    };
    (0..left.len()).map(compare).collect()
}

/// Returns a capture group of the first match, or an empty string if the pattern or the group does not match.
///
/// # Errors
/// If a pattern is invalid, or a group is negative.
pub fn regexp_extract(
    texts: &StringArray,
    patterns: &StringArray,
    groups: &Int64Array,
) -> Result<StringArray> {
    let mut extracted = StringBuilder::new();
    let mut cached: Option<Regex> = None;
    for row in texts.iter().zip(patterns).zip(groups) {
        let ((Some(text), Some(pattern)), Some(group)) = row else {
            extracted.append_null();
            continue;
        };
        let group =
            usize::try_from(group).map_err(|_| exec_datafusion_err!("a capture group cannot be negative"))?;
        let regex = match cached.take() {
            Some(regex) if regex.as_str() == pattern => regex,
            _ => Regex::new(pattern)
                .map_err(|error| exec_datafusion_err!("invalid regular expression: {error}"))?,
        };
        let found = regex.captures(text).and_then(|captures| captures.get(group));
        extracted.append_value(found.map_or("", |found| found.as_str()));
        cached = Some(regex);
    }
    Ok(extracted.finish())
}
