//! Field metadata that says how a table's columns appear in JSON.
//!
//! That of a nested field is part of its parent's Arrow type, so no plan loses it. That of a whole column survives
//! aliases and subqueries, but not functions.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::error::Result;

use crate::postgres::json::normalized;
use crate::types::is_string;

const RECORD_KEY: &str = "postgres.key";
const STORED_JSON: &str = "postgres.json";

/// Records a field's key if it differs from the name, and whether its strings are JSON.
pub fn with_json_hints(mut field: Field, key: Option<&str>, is_json: bool) -> Field {
    let hints = [key.map(|key| (RECORD_KEY, key)), is_json.then_some((STORED_JSON, ""))];
    for (name, value) in hints.into_iter().flatten() {
        field.metadata_mut().insert(name.to_owned(), value.to_owned());
    }
    field
}

/// Returns the key that a struct's field has in JSON. For a table's struct, it is that of the records.
pub fn json_key(field: &Field) -> &str {
    field.metadata().get(RECORD_KEY).unwrap_or(field.name())
}

/// Returns whether a field is a table's column of the type `json`.
pub fn is_stored_json(field: &Field) -> bool {
    is_string(field.data_type()) && field.metadata().contains_key(STORED_JSON)
}

/// Returns the values of such a column as `jsonb`. One that `jsonb` cannot hold stays as it is, so that its row can
/// still be read.
pub(in crate::postgres) fn stored_as_jsonb(values: &ArrayRef) -> Result<ArrayRef> {
    let texts = cast(values, &DataType::Utf8)?;
    let respell = |json: &str| normalized(json).unwrap_or_else(|_| json.to_owned());
    Ok(Arc::new(texts.as_string::<i32>().iter().map(|json| json.map(respell)).collect::<StringArray>()))
}
