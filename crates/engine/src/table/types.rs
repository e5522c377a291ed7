//! Converts Iceberg types to Arrow types.

use std::collections::HashMap;

use datafusion::arrow::datatypes::{DataType, Field, Fields, TimeUnit};
use engine_rows::postgres::json::with_json_hints;
use serde_json::Value;

use crate::semantics::Semantics;

/// The key by which the server marks a `decimal(38, 0)` column whose values all fit in 64 bits.
const FITS_LONG: &str = "fits-long";

/// The field ids of the leaves whose bounds the server has as integers, by their paths.
pub(super) type BoundedLeaves = HashMap<Vec<String>, u32>;

/// Returns the longs and timestamps of an Iceberg schema, also those within structs.
pub(super) fn bounded_leaves(schema: &Value) -> BoundedLeaves {
    let mut leaves = BoundedLeaves::new();
    let mut structs = vec![(Vec::new(), schema)];
    while let Some((parent, of_struct)) = structs.pop() {
        for field in of_struct.get("fields").and_then(Value::as_array).into_iter().flatten() {
            let name = field.get("name").and_then(Value::as_str);
            let id = field.get("id").and_then(Value::as_u64).and_then(|id| u32::try_from(id).ok());
            let (Some(name), Some(id), Some(iceberg_type)) = (name, id, field.get("type")) else { continue };
            let path = || [parent.as_slice(), &[name.to_owned()]].concat();
            match iceberg_type.as_str() {
                Some("long" | "timestamp" | "timestamptz") => drop(leaves.insert(path(), id)),
                Some(_) => {}
                None => structs.push((path(), iceberg_type)),
            }
        }
    }
    leaves
}

/// Returns the fields of an Iceberg struct, each with its id. On the `PostgreSQL` port, a column of large integers is a
/// `bigint` while its values fit, because pandas and others turn a `numeric` into a double.
pub(crate) fn arrow_fields(iceberg_type: &Value, semantics: Semantics) -> Option<Vec<(u32, Field)>> {
    let field = |field: &Value| {
        let id = u32::try_from(field.get("id")?.as_u64()?).ok()?;
        let is_narrowed = semantics == Semantics::Postgres && field.get(FITS_LONG).is_some();
        let data_type =
            if is_narrowed { DataType::Int64 } else { arrow_type(field.get("type")?, semantics)? };
        let arrow_field = Field::new(field.get("name")?.as_str()?, data_type, true);
        Some((id, with_hints(arrow_field, field.get("key"), field.get("json"), semantics)))
    };
    iceberg_type.get("fields")?.as_array()?.iter().map(field).collect()
}

/// Keeps the server's hints on a field's key and on strings that are JSON. Only the `PostgreSQL` port reads them.
fn with_hints(field: Field, key: Option<&Value>, json: Option<&Value>, semantics: Semantics) -> Field {
    if semantics != Semantics::Postgres {
        return field;
    }
    with_json_hints(field, key.and_then(Value::as_str), json.is_some())
}

fn arrow_type(iceberg_type: &Value, semantics: Semantics) -> Option<DataType> {
    if let Some(items) = iceberg_type.get("element") {
        let element = Field::new("element", arrow_type(items, semantics)?, true);
        return Some(DataType::List(
            with_hints(element, None, iceberg_type.get("element-json"), semantics).into(),
        ));
    }
    let Some(name) = iceberg_type.as_str() else {
        return Some(DataType::Struct(
            arrow_fields(iceberg_type, semantics)?.into_iter().map(|(_, field)| field).collect::<Fields>(),
        ));
    };
    Some(match name {
        "boolean" => DataType::Boolean,
        "long" => DataType::Int64,
        "double" => DataType::Float64,
        "string" => DataType::Utf8,
        "binary" => DataType::Binary,
        "date" => DataType::Date32,
        "timestamp" => DataType::Timestamp(TimeUnit::Microsecond, None),
        "timestamptz" => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        _ => {
            let (precision, scale) = name.strip_circumfix("decimal(", ')')?.split_once(',')?;
            DataType::Decimal128(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
        }
    })
}
