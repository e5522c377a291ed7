//! Maps Arrow types to the types and type names that clients see.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};

/// Returns whether the type is one of Arrow's string types.
pub fn is_string(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

/// Returns the name of a type in `DuckDB`.
pub fn sql_type_name(data_type: &DataType) -> String {
    let name = match data_type {
        DataType::Struct(fields) => {
            let members =
                fields.iter().map(|field| format!("{} {}", field.name(), sql_type_name(field.data_type())));
            return format!("STRUCT({})", members.collect::<Vec<_>>().join(", "));
        }
        DataType::List(items) | DataType::LargeList(items) | DataType::FixedSizeList(items, _) => {
            return format!("{}[]", sql_type_name(items.data_type()));
        }
        DataType::Decimal128(precision, scale) => return format!("DECIMAL({precision},{scale})"),
        DataType::Dictionary(_, values) => return sql_type_name(values),
        DataType::Int64 => "BIGINT",
        DataType::UInt64 => "UBIGINT",
        DataType::Float64 => "DOUBLE",
        DataType::Float32 => "FLOAT",
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => "BLOB",
        DataType::Date32 | DataType::Date64 => "DATE",
        DataType::Time32(_) | DataType::Time64(_) => "TIME",
        DataType::Timestamp(_, None) => "TIMESTAMP",
        DataType::Timestamp(_, Some(_)) => "TIMESTAMP WITH TIME ZONE",
        DataType::Interval(_) | DataType::Duration(_) => "INTERVAL",
        _ if is_string(data_type) => "VARCHAR",
        _ if data_type.is_integer() => "INTEGER",
        _ => return data_type.to_string().to_uppercase(),
    };
    name.to_owned()
}

/// Replaces Arrow's string and binary view types with plain ones, at every depth. Older Arrow readers do not support
/// views, and serializing a view would send the whole Parquet page that it points into.
pub(crate) fn without_views(data_type: &DataType) -> DataType {
    let convert_field =
        |field: &FieldRef| Arc::new(Field::clone(field).with_data_type(without_views(field.data_type())));
    match data_type {
        DataType::Utf8View => DataType::Utf8,
        DataType::BinaryView => DataType::Binary,
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(convert_field).collect()),
        DataType::List(items) => DataType::List(convert_field(items)),
        DataType::LargeList(items) => DataType::LargeList(convert_field(items)),
        DataType::Map(entries, is_sorted) => DataType::Map(convert_field(entries), *is_sorted),
        other => other.clone(),
    }
}
