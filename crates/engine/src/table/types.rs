//! Converts Iceberg types to Arrow types.

use datafusion::arrow::datatypes::{DataType, Field, Fields, TimeUnit};
use serde_json::Value;

/// Returns the fields of an Iceberg struct, each with its id.
pub(super) fn arrow_fields(iceberg_type: &Value) -> Option<Vec<(u32, Field)>> {
    let field = |field: &Value| {
        let id = u32::try_from(field.get("id")?.as_u64()?).ok()?;
        Some((id, Field::new(field.get("name")?.as_str()?, arrow_type(field.get("type")?)?, true)))
    };
    iceberg_type.get("fields")?.as_array()?.iter().map(field).collect()
}

fn arrow_type(iceberg_type: &Value) -> Option<DataType> {
    if let Some(items) = iceberg_type.get("element") {
        return Some(DataType::List(Field::new("element", arrow_type(items)?, true).into()));
    }
    let Some(name) = iceberg_type.as_str() else {
        return Some(DataType::Struct(
            arrow_fields(iceberg_type)?.into_iter().map(|(_, field)| field).collect::<Fields>(),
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
            let (precision, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
            DataType::Decimal128(precision.trim().parse().ok()?, scale.trim().parse().ok()?)
        }
    })
}
