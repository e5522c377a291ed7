//! Conversions between JSON values, their texts, and other values.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType::{self, Utf8};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, cast};
use engine_rows::is_string;
use engine_rows::postgres::{JsonKind, PgType, json};

use crate::dialect::comparisons::Operand;
use crate::dialect::json_path::{json_sort_key, unwrap_json};
use crate::dialect::postgres::arrays::{is_array, printed_as_jsonb};
use crate::dialect::postgres::casts::is_untyped;
use crate::dialect::udf::from_kernel;
use crate::error::rejected;

/// Returns whether a type is JSON on the port: any struct or list but a row and an array.
pub(super) fn is_json(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Struct(_) | DataType::List(_)) && !is_row(data_type) && !is_array(data_type)
}

/// Returns whether a type is that of a row such as `(a, b)`, whose fields `DataFusion` names by their position.
fn is_row(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Struct(fields)
        if fields.iter().enumerate().all(|(index, field)| *field.name() == format!("c{index}")))
}

/// Returns whether a value is a table's column of the type `json`. Clients get that as `text`.
pub(super) fn is_json_column(value: &Expr, schema: &DFSchema) -> bool {
    value.to_field(schema).is_ok_and(|(_, field)| json::is_stored_json(&field))
}

/// Converts such a column to `jsonb`, so that it is not quoted as a string. Returns any other value unchanged.
pub(super) fn with_column_as_jsonb(value: &Operand, schema: &DFSchema) -> Operand {
    if !is_json_column(&value.expr, schema) {
        return value.clone();
    }
    Operand {
        expr: wrap(JsonKind::Jsonb, normalize(value.expr.clone())),
        data_type: JsonKind::Jsonb.data_type(),
    }
}

/// Applies a kernel from strings to strings.
pub(super) fn apply(name: &'static str, kernel: fn([&ArrayRef; 1]) -> Result<ArrayRef>, text: Expr) -> Expr {
    from_kernel(name, [Utf8], Utf8, kernel).call(vec![text])
}

pub(super) fn normalize(text: Expr) -> Expr {
    apply("normalize_jsonb", json::normalize, text)
}

/// Gives a type to a text that has its form.
pub(super) fn wrap(kind: JsonKind, text: Expr) -> Expr {
    let function = match kind {
        JsonKind::Json => {
            from_kernel("as_json", [Utf8], kind.data_type(), |[texts]| JsonKind::Json.wrap(texts))
        }
        JsonKind::Jsonb => {
            from_kernel("as_jsonb", [Utf8], kind.data_type(), |[texts]| JsonKind::Jsonb.wrap(texts))
        }
    };
    function.call(vec![text])
}

/// Returns the text of a JSON value. That of a string is the string itself, which may be invalid.
pub(super) fn json_text(value: Operand) -> Result<Expr> {
    match &value.data_type {
        data_type if let Some(kind) = JsonKind::of(data_type) => Ok(unwrap_json(value.expr, kind)),
        data_type if is_json(data_type) => Ok(printed_as_jsonb(value.expr)),
        data_type if is_string(data_type) => Ok(value.expr),
        DataType::Binary => Ok(cast(value.expr, Utf8)),
        // The cast gives a parameter its type.
        DataType::Null => Ok(unwrap_json(cast(value.expr, JsonKind::Jsonb.data_type()), JsonKind::Jsonb)),
        other => {
            let message = format!("a value of type {} is not JSON", PgType::default_for(other).sql_name());
            Err(rejected("42846", message, "convert it with to_jsonb(…)"))
        }
    }
}

/// Returns the text of a cast to `kind`.
pub(super) fn cast_text(value: Operand, kind: JsonKind) -> Result<Expr> {
    let is_valid = is_json(&value.data_type);
    let is_normalized = is_valid && JsonKind::of(&value.data_type) != Some(JsonKind::Json);
    let text = json_text(value)?;
    Ok(match kind {
        JsonKind::Json if !is_valid => apply("validate_json", json::validate, text),
        JsonKind::Jsonb if !is_normalized => normalize(text),
        _ => text,
    })
}

/// Returns the text of `to_json` or `to_jsonb`, which quote a string.
pub(super) fn converted_text(value: Operand, kind: JsonKind) -> Result<Expr> {
    Ok(match (&value.data_type, kind) {
        (data_type, _) if is_json(data_type) => cast_text(value, kind)?,
        (DataType::Null, _) => cast(value.expr, Utf8),
        (DataType::Struct(_), _) => {
            return Err(rejected(
                "0A000",
                "converting a row to JSON is not supported",
                "write jsonb_build_object(…)",
            ));
        }
        (DataType::List(_), JsonKind::Json) => {
            apply("compact_json", json::compact_arrays, printed_as_jsonb(value.expr))
        }
        (DataType::List(_), JsonKind::Jsonb) => normalize(printed_as_jsonb(value.expr)),
        _ => printed_as_jsonb(value.expr),
    })
}

/// Fails unless a value can meet JSON in a comparison or in one result.
fn ensure_json(value: &Operand) -> Result<()> {
    if is_json(&value.data_type) || is_untyped(value) {
        return Ok(());
    }
    let message =
        format!("jsonb cannot be matched with {}", PgType::default_for(&value.data_type).sql_name());
    Err(rejected(
        "42883",
        message,
        "extract a string with ->> and cast it, or convert the other value with to_jsonb(…)",
    ))
}

/// Returns bytes that compare as `jsonb` does, for JSON or a literal.
pub(super) fn comparison_key(value: Operand) -> Result<Expr> {
    ensure_json(&value)?;
    json_text(value).map(json_sort_key)
}

/// Returns whether values meet as JSON. Beside an array or a row, a table's list or struct is one too.
pub(super) fn meet_as_json(values: &[Operand]) -> bool {
    let mut nested = values.iter().map(|value| &value.data_type).filter(|it| it.is_nested()).peekable();
    nested.peek().is_some() && nested.all(is_json)
}

/// Replaces values that are compared with each other by their keys, if they are JSON.
pub(in crate::dialect::postgres) fn with_comparison_keys(values: Vec<Operand>) -> Result<Vec<Operand>> {
    if !meet_as_json(&values) {
        return Ok(values);
    }
    values
        .into_iter()
        .map(|value| Ok(Operand { expr: comparison_key(value)?, data_type: DataType::Binary }))
        .collect()
}

/// Converts the values of one result to one JSON type, if they are JSON and their types differ.
pub(in crate::dialect::postgres) fn with_one_json_type(values: Vec<Operand>) -> Result<Vec<Operand>> {
    let mut types: Vec<_> = values.iter().map(|value| &value.data_type).filter(|it| !it.is_null()).collect();
    types.dedup();
    if types.len() < 2 || !meet_as_json(&values) {
        return Ok(values);
    }
    let kind = types.into_iter().find_map(JsonKind::of).unwrap_or(JsonKind::Jsonb);
    let convert = |value: Operand| {
        ensure_json(&value)?;
        Ok(Operand { expr: wrap(kind, cast_text(value, kind)?), data_type: kind.data_type() })
    };
    values.into_iter().map(convert).collect()
}
