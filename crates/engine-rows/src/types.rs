//! Arrow's types as clients see them.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};

/// Returns whether it is one of Arrow's types for texts.
pub fn is_text(of: &DataType) -> bool {
    matches!(of, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

/// Returns the name of a type in `DuckDB`.
pub fn sql_name(of: &DataType) -> String {
    let name = match of {
        DataType::Struct(fields) => {
            let named =
                fields.iter().map(|field| format!("{} {}", field.name(), sql_name(field.data_type())));
            return format!("STRUCT({})", named.collect::<Vec<_>>().join(", "));
        }
        DataType::List(items) | DataType::LargeList(items) | DataType::FixedSizeList(items, _) => {
            return format!("{}[]", sql_name(items.data_type()));
        }
        DataType::Decimal128(digits, scale) => return format!("DECIMAL({digits},{scale})"),
        DataType::Dictionary(_, values) => return sql_name(values),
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
        _ if is_text(of) => "VARCHAR",
        _ if of.is_integer() => "INTEGER",
        _ => return of.to_string().to_uppercase(),
    };
    name.to_owned()
}

/// Replaces the views of texts at every depth. Older readers of Arrow do not know them, and a view would send the whole page that it points into.
pub(crate) fn without_views(of: &DataType) -> DataType {
    let inner =
        |field: &FieldRef| Arc::new(Field::clone(field).with_data_type(without_views(field.data_type())));
    match of {
        DataType::Utf8View => DataType::Utf8,
        DataType::BinaryView => DataType::Binary,
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::List(items) => DataType::List(inner(items)),
        DataType::LargeList(items) => DataType::LargeList(inner(items)),
        DataType::Map(entries, is_sorted) => DataType::Map(inner(entries), *is_sorted),
        other => other.clone(),
    }
}
