//! Converts the columns of a table into an Iceberg schema. The columns come either from the plan, or from the table's
//! inferred schema (its *shape*).

use arrow_schema::{DataType, Field, Fields};
use serde_json::{Value, json};

use crate::files::field_ids::{TableColumn, type_name};
use crate::inference::{Shape, id_of};

/// Above the ids of all placeholders. A column gives its placeholder up for a lower id, and `last-column-id` must not fall.
const PLACEHOLDER_IDS_END: u32 = 1 << 25;

/// An Iceberg schema, as it appears in the table metadata.
#[derive(Debug)]
pub(crate) struct Schema {
    /// The schema id, which changes when the columns do.
    pub(crate) id: u32,
    /// No field has a higher id, now or in an earlier schema.
    pub(crate) last_column: u32,
    pub(crate) json: Value,
    /// Iceberg's name mapping from column names to field ids, for files of the first releases, which contain no ids.
    pub(crate) name_mapping: Option<String>,
}

impl Schema {
    /// Returns the schema of a table whose columns the plan defines.
    pub(crate) fn of(columns: &[TableColumn]) -> Schema {
        // Columns are only ever added, so the highest field id also serves as the schema id. A list's element has an
        // id of its own.
        let last_column = columns.iter().map(|column| column.element.unwrap_or(column.id)).max().unwrap_or(0);
        let fields = columns.iter().map(|column| {
            let is_required = ["block_number", "transid"].contains(&column.name.as_str());
            json!({"id": column.id, "name": column.name, "required": is_required, "type": iceberg_type(&column.kind, column.element)})
        });
        let json = json!({"type": "struct", "schema-id": last_column, "fields": fields.collect::<Vec<_>>()});
        let names = columns.iter().map(|column| json!({"field-id": column.id, "names": [column.name]}));
        Schema {
            id: last_column,
            last_column,
            json,
            name_mapping: Some(names.collect::<Value>().to_string()),
        }
    }

    /// Converts an inferred schema.
    pub(crate) fn of_shape(shape: &Shape) -> Schema {
        // A pinned column that no record has had yet appears too, as a placeholder.
        let shape = shape.with_unused_pins();
        let json =
            json!({"type": "struct", "schema-id": shape.version(), "fields": fields(&shape.table_fields())});
        Schema {
            id: shape.version(),
            last_column: shape.last_field_id().max(PLACEHOLDER_IDS_END),
            json,
            name_mapping: None,
        }
    }
}

fn fields(arrow_fields: &Fields) -> Value {
    let to_json = |field: &Field| json!({"id": id_of(field), "name": field.name(), "required": !field.is_nullable(), "type": type_of(field)});
    arrow_fields.iter().map(|field| to_json(field)).collect()
}

fn type_of(field: &Field) -> Value {
    match field.data_type() {
        DataType::Struct(arrow_fields) => json!({"type": "struct", "fields": fields(arrow_fields)}),
        DataType::List(items) => {
            json!({"type": "list", "element-id": id_of(items), "element": type_of(items), "element-required": false})
        }
        DataType::Timestamp(_, None) => "timestamp".into(),
        scalar => iceberg_type(&type_name(scalar), None),
    }
}

/// Returns the Iceberg type for a type name as the store's column lists (`columns-<n>.json`) spell it. `element` is
/// the field id of a list's element. Iceberg has no unsigned integers, and no timestamps finer than microseconds.
fn iceberg_type(name: &str, element: Option<u32>) -> Value {
    if let Some(items) = name.strip_circumfix("list(", ')') {
        let items = iceberg_type(items, None);
        return json!({"type": "list", "element-id": element.unwrap_or(0), "element": items, "element-required": false});
    }
    match name {
        "bool" => "boolean".into(),
        "i64" | "u32" | "u64" => "long".into(),
        "f64" => "double".into(),
        "utf8" => "string".into(),
        "timestamp_s" | "timestamp_ms" | "timestamp_us" | "timestamp_ns" => "timestamptz".into(),
        // `binary`, `date` and `decimal(P, S)` have the same names.
        other => other.into(),
    }
}
