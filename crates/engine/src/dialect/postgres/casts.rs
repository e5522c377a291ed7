//! Casts to booleans, numbers and strings, and the types of literals.
//!
//! `DataFusion` plans `1` as a `bigint` and `'1'` as a string. In `PostgreSQL`, the first is an `integer`, and the
//! second has no type until its context gives it one.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};
use engine_rows::is_string;
use engine_rows::postgres::json::is_stored_json;
use engine_rows::postgres::{
    PgType, RowFunction, TRUNCATE_BYTES, TYPE_KEY, VARIABLE_NUMERIC, numeric_type, parse_numeric, sql_error,
};

use crate::dialect::comparisons::Operand;

use crate::dialect::postgres::kernel::{call_kernel, call_text_output, readable_type};

/// The length of the longest `name`.
const NAME_BYTES_MAX: i64 = 63;

/// Returns an expression with the type that it has in `PostgreSQL`.
pub(super) fn operand(expr: Expr, schema: &DFSchema) -> Operand {
    match expr {
        Expr::Literal(ScalarValue::Int64(Some(integer)), _) if let Ok(integer) = i32::try_from(integer) => {
            Operand { expr: lit(integer), data_type: DataType::Int32 }
        }
        _ => Operand::new(expr, schema),
    }
}

/// Returns whether it is a string literal, NULL, or a parameter whose type is not yet inferred.
pub(super) fn is_untyped(value: &Operand) -> bool {
    value.data_type.is_null() || value.as_string_literal().is_some()
}

pub(super) fn type_name(value: &Operand) -> String {
    if is_untyped(value) { "unknown".to_owned() } else { PgType::default_for(&value.data_type).sql_name() }
}

/// Plans an explicit cast. `target` is a name in `pg_type`.
pub(super) fn plan_cast(value: Expr, target: &str, modifiers: &[i64], schema: &DFSchema) -> Result<Expr> {
    let truncated = |value, bytes: i64| -> Result<Expr> {
        Ok(call_kernel(&TRUNCATE_BYTES, vec![cast_to_text(value, schema)?.expr, lit(bytes)], DataType::Utf8)
            .expr)
    };
    // A value that is declared as a `name`, a `regclass` or JSON must pass through a function to become a plain text.
    let is_declared = value
        .to_field(schema)
        .is_ok_and(|(_, field)| field.metadata().contains_key(TYPE_KEY) || is_stored_json(&field));
    let to = match (target, modifiers) {
        ("text" | "varchar", _) if is_declared => return truncated(value, i64::MAX),
        ("text" | "varchar", _) => return Ok(cast_to_text(value, schema)?.expr),
        ("name", _) => return truncated(value, NAME_BYTES_MAX),
        ("char", _) => return truncated(value, 1),
        ("bool", _) => DataType::Boolean,
        ("bytea", _) => DataType::Binary,
        ("int2", _) => DataType::Int16,
        ("int4", _) => DataType::Int32,
        ("int8" | "oid", _) => DataType::Int64,
        ("float4", _) => DataType::Float32,
        ("float8", _) => DataType::Float64,
        ("numeric", []) => VARIABLE_NUMERIC,
        ("numeric", &[precision, scale])
            if let (Ok(precision), Ok(scale)) = (precision.try_into(), scale.try_into()) =>
        {
            DataType::Decimal128(precision, scale)
        }
        _ => return internal_err!("there is no cast to {target}"),
    };
    let value = operand(value, schema);
    let result = if to == VARIABLE_NUMERIC { to_numeric(value)? } else { converted(value, &to)? };
    // A bare literal would count as an `integer`.
    Ok(if to == DataType::Int64 && result.expr.as_literal().is_some() {
        cast(result.expr, to)
    } else {
        result.expr
    })
}

/// Casts to a `numeric` without a precision, which keeps the scale of the value.
pub(super) fn to_numeric(value: Operand) -> Result<Operand> {
    if let Some(text) = value.as_string_literal() {
        let number = parse_numeric(text)?;
        return Ok(Operand { data_type: number.data_type(), expr: lit(number) });
    }
    match &value.data_type {
        decimal if decimal.is_decimal() => Ok(value),
        integer if integer.is_integer() => converted(value, &numeric_type(0)),
        _ => converted(value, &VARIABLE_NUMERIC),
    }
}

/// Casts a value. To a type that is not a boolean, a number or `bytea`, it must be untyped or of a similar type.
pub(super) fn converted(value: Operand, to: &DataType) -> Result<Operand> {
    let from = &value.data_type;
    let has_cast = match to {
        DataType::Boolean => from.is_integer(),
        DataType::Binary => from.is_binary(),
        _ => from.is_numeric() || (to.is_integer() && *from == DataType::Boolean),
    };
    let expr = match value.expr {
        expr if from == to => expr,
        Expr::Placeholder(mut placeholder) if placeholder.field.is_none() => {
            placeholder.field = Some(Arc::new(Field::new("", to.clone(), true)));
            Expr::Placeholder(placeholder)
        }
        expr if from.is_null()
            || !(to.is_numeric() || matches!(to, DataType::Boolean | DataType::Binary)) =>
        {
            cast(expr, to.clone())
        }
        _ if !has_cast && !is_string(from) => {
            let [from, to] = [from, to].map(|data_type| PgType::default_for(data_type).sql_name());
            return Err(sql_error("42846", format!("cannot cast type {from} to {to}")));
        }
        Expr::Literal(constant, _) => {
            let array = constant.cast_to(&readable_type(from))?.to_array()?;
            lit(ScalarValue::try_from_array(&RowFunction::CAST.evaluate(&[array], to)?, 0)?)
        }
        expr => call_kernel(&RowFunction::CAST, vec![expr], to.clone()).expr,
    };
    Ok(Operand { expr, data_type: to.clone() })
}

/// Casts a value of any type to text.
pub(super) fn cast_to_text(value: Expr, schema: &DFSchema) -> Result<Operand> {
    match Operand::new(value, schema) {
        boolean if boolean.data_type == DataType::Boolean => converted(boolean, &DataType::Utf8),
        other => output_text(other.expr, schema),
    }
}

/// Returns the text in which a client gets a value. It differs from the cast only for a boolean, which is `t` or `f`.
pub(super) fn output_text(value: Expr, schema: &DFSchema) -> Result<Operand> {
    match Operand::new(value, schema) {
        text if is_string(&text.data_type) => Ok(text),
        null if null.data_type.is_null() => converted(null, &DataType::Utf8),
        other => Ok(call_text_output(other.expr)),
    }
}

/// Returns the number of places of a decimal, and 0 for an integer.
pub(super) fn scale(number: &DataType) -> i64 {
    match *number {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => scale.into(),
        _ => 0,
    }
}
