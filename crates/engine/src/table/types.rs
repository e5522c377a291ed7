//! The types of columns: from Iceberg's to Arrow's, and from those to the names that SQL has for them.

use datafusion::arrow::datatypes::{DataType, Field, Fields, TimeUnit};
use serde_json::Value;

/// Returns the fields of an Iceberg struct, each with its id.
pub(super) fn fields(of: &Value) -> Option<Vec<(u32, Field)>> {
    let field = |field: &Value| {
        let id = u32::try_from(field.get("id")?.as_u64()?).ok()?;
        Some((id, Field::new(field.get("name")?.as_str()?, data_type(field.get("type")?)?, true)))
    };
    of.get("fields")?.as_array()?.iter().map(field).collect()
}

fn data_type(of: &Value) -> Option<DataType> {
    if let Some(items) = of.get("element") {
        return Some(DataType::List(Field::new("element", data_type(items)?, true).into()));
    }
    let Some(name) = of.as_str() else {
        return Some(DataType::Struct(fields(of)?.into_iter().map(|(_, field)| field).collect::<Fields>()));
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
            let (digits, scale) = name.strip_prefix("decimal(")?.strip_suffix(')')?.split_once(',')?;
            DataType::Decimal128(digits.trim().parse().ok()?, scale.trim().parse().ok()?)
        }
    })
}

pub(crate) fn is_text(of: &DataType) -> bool {
    matches!(of, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

/// Returns the name of a type in `DuckDB`.
pub(crate) fn sql_name(of: &DataType) -> String {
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
