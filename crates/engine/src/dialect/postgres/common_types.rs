//! The type that values get when they are compared, or meet in one result as in `CASE` and `UNION`.
//!
//! `DataFusion` settles such a type only after planning. That is too late here, because the meaning of an operator
//! around it depends on the type.

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use engine_rows::is_string;
use engine_rows::postgres::{numeric_type, sql_error, time};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::arrays::with_array_literals;
use crate::dialect::postgres::casts::{converted, is_untyped, scale, to_numeric, type_name};
use crate::dialect::postgres::json::{with_comparison_keys, with_one_json_type};
use crate::dialect::postgres::kernel::readable_type;

/// Returns `None` if there are no types, if they do not fit together, or if they are different nested types.
pub(super) fn common_type<'t>(types: impl Iterator<Item = &'t DataType>) -> Option<DataType> {
    let types: Vec<_> = types.map(readable_type).collect();
    let first = types.first()?;
    if types.iter().all(DataType::is_numeric) {
        let widest = [DataType::Float64, DataType::Float32].into_iter().find(|float| types.contains(float));
        return widest.or_else(|| {
            if types.iter().any(DataType::is_decimal) {
                return types.iter().map(scale).max().map(numeric_type);
            }
            let widest = types.iter().max_by_key(|integer| integer.primitive_width())?;
            Some(if *widest == DataType::UInt64 { DataType::Int64 } else { widest.clone() })
        });
    }
    if types.iter().all(|other| other == first) {
        return Some(first.clone());
    }
    let kinds: Vec<_> = types.iter().map(time::Kind::of).collect::<Option<_>>()?;
    kinds.into_iter().max().filter(|kind| *kind <= time::Kind::Instant).map(time::Kind::data_type)
}

/// Like `common_type`, but an operator has `real` only if all of its operands do.
pub(super) fn operator_type<'t>(mut types: impl Iterator<Item = &'t DataType> + Clone) -> Option<DataType> {
    match common_type(types.clone())? {
        DataType::Float32 if !types.all(|operand| *operand == DataType::Float32) => Some(DataType::Float64),
        common => Some(common),
    }
}

fn types_of(values: &[Operand]) -> impl Iterator<Item = &DataType> + Clone {
    values.iter().filter(|value| !is_untyped(value)).map(|value| &value.data_type)
}

/// Gives the untyped values the type of the others.
pub(super) fn with_typed_literals(values: Vec<Operand>) -> Result<Vec<Operand>> {
    let Some(common) = common_type(types_of(&values)) else { return Ok(values) };
    let convert = |value: Operand| match &common {
        _ if !is_untyped(&value) || (common.is_nested() && !value.data_type.is_null()) => Ok(value),
        _ if common.is_decimal() && value.as_string_literal().is_some() => to_numeric(value),
        _ => converted(value, &common),
    };
    values.into_iter().map(convert).collect()
}

/// Prepares values for a comparison. It converts only what `DataFusion` would convert inexactly, so that a column stays
/// bare and can prune files.
pub(super) fn comparable(values: Vec<Operand>) -> Result<Vec<Operand>> {
    let values = with_typed_literals(with_array_literals(with_comparison_keys(values)?)?)?;
    let Some(common) = operator_type(types_of(&values)) else { return Ok(values) };
    let convert = |value: Operand| match (&common, &value.data_type) {
        (DataType::Float64, from) if from.is_decimal() || *from == DataType::Float32 => {
            converted(value, &common)
        }
        (DataType::Decimal256(..) | DataType::Timestamp(..), _) => converted(value, &common),
        _ => Ok(value),
    };
    values.into_iter().map(convert).collect()
}

/// Gives values one type. `form` names them in the error.
pub(super) fn merged(values: Vec<Operand>, form: &str) -> Result<Vec<Operand>> {
    let values = with_typed_literals(with_array_literals(with_one_json_type(values)?)?)?;
    let Some(common) = common_type(types_of(&values)) else {
        let mut names: Vec<_> = values.iter().filter(|value| !is_untyped(value)).map(type_name).collect();
        names.dedup();
        if names.len() < 2 || types_of(&values).any(DataType::is_nested) {
            return Ok(values);
        }
        return Err(sql_error("42804", format!("{form} types {} cannot be matched", names.join(" and "))));
    };
    let convert = |value: Operand| {
        if is_string(&value.data_type) || common.is_nested() { Ok(value) } else { converted(value, &common) }
    };
    values.into_iter().map(convert).collect()
}
