//! Adds to an Iceberg schema what an engine needs to present a nested column as the JSON of its records.
//!
//! | hint | on | says |
//! |---|---|---|
//! | `key` | a field of a struct | its key in the records, if that is not its name |
//! | `json`, `element-json` | a field, a list | that its strings are JSON |

use std::collections::HashMap;

use sealer::{Kind, Shape, ShapedColumn};
use serde_json::Value;

/// The columns by their [`ShapedColumn::name`].
type Columns<'c> = HashMap<&'c str, &'c ShapedColumn>;

pub(super) fn add_json_hints(schema: &mut Value, shape: &Shape) {
    let columns = shape.columns();
    annotate(schema, None, &columns.iter().map(|column| (column.name.as_str(), column)).collect());
}

/// Annotates the type of the column `parent`, or that of the table.
fn annotate(iceberg_type: &mut Value, parent: Option<&ShapedColumn>, columns: &Columns<'_>) {
    let Some(iceberg_type) = iceberg_type.as_object_mut() else { return };
    if let Some(element) = iceberg_type.get_mut("element")
        && let Some(items) = parent.and_then(|list| columns.get(format!("{}[]", list.name).as_str()))
    {
        annotate(element, Some(items), columns);
        if items.kind == Kind::Json {
            iceberg_type.insert("element-json".to_owned(), true.into());
        }
    }
    let fields = iceberg_type.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
    for field in fields.filter_map(Value::as_object_mut) {
        let Some(name) = field.get("name").and_then(Value::as_str) else { continue };
        let full_name = parent.map_or_else(|| name.to_owned(), |parent| format!("{}.{name}", parent.name));
        let Some(column) = columns.get(full_name.as_str()) else { continue };
        if let Some(key) = parent.and_then(|parent| key_within(parent, column)).filter(|key| key != name) {
            field.insert("key".to_owned(), key.into());
        }
        if column.kind == Kind::Json {
            field.insert("json".to_owned(), true.into());
        }
        if let Some(field_type) = field.get_mut("type") {
            annotate(field_type, Some(column), columns);
        }
    }
}

/// Returns the last key of a field's path, which is a JSON string there if it needs quotes.
fn key_within(parent: &ShapedColumn, field: &ShapedColumn) -> Option<String> {
    let step = field.path.strip_prefix(&parent.path)?.strip_prefix('.')?;
    if step.starts_with('"') { serde_json::from_str(step).ok() } else { Some(step.to_owned()) }
}
