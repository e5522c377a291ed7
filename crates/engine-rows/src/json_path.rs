//! JSON path extraction. Values are passed through as raw text, so numbers keep their full precision.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::{DataFusionError, Result};
use query_wire::{QueryError, QueryErrorKind};
use serde_json::value::RawValue;

use crate::json::ColumnEncoder;
use crate::types::is_string;

/// The form in which an extracted value is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtractMode {
    /// JSON text, as for `->`.
    Json,
    /// As for `->>`: a string loses its quotes, and JSON null becomes SQL NULL.
    Text,
}

fn unnamed_field(array: &ArrayRef) -> FieldRef {
    Arc::new(Field::new("", array.data_type().clone(), true))
}

/// Returns each value as JSON.
pub fn to_json(array: &ArrayRef) -> Result<StringArray> {
    let field = unnamed_field(array);
    let mut values = ColumnEncoder::new(&field, array)?;
    Ok((0..array.len()).map(|row| values.json_string(row)).collect())
}

/// Extracts, for each row, the value at that row's path. String and binary inputs are parsed as JSON.
pub fn json_extract(array: &ArrayRef, paths: &ArrayRef, mode: ExtractMode) -> Result<StringArray> {
    let holds_json = is_string(array.data_type()) || *array.data_type() == DataType::Binary;
    let value_field = unnamed_field(array);
    let path_field = unnamed_field(paths);
    let is_index = paths.data_type().is_integer();
    let mut values = ColumnEncoder::new(&value_field, array)?;
    let mut paths = ColumnEncoder::new(&path_field, paths)?;
    let extract_row = |row| {
        let json = if holds_json { values.display_string(row) } else { values.json_string(row) };
        let Some((json, path)) = json.zip(paths.display_string(row)) else { return Ok(None) };
        let Some(found) = value_at_path(&json, &parse_path(&path, is_index)?) else { return Ok(None) };
        Ok(match mode {
            ExtractMode::Text => unquote(found),
            ExtractMode::Json => Some(found.to_owned()),
        })
    };
    (0..array.len()).map(extract_row).collect()
}

/// Splits a path into segments. Accepts a key, a zero-based array index, a path such as `$.items[0]."a.b"`, or a JSON
/// Pointer such as `/items/0`.
fn parse_path(path: &str, is_index: bool) -> Result<Vec<&str>> {
    if let Some(pointer) = path.strip_prefix('/') {
        return Ok(pointer.split('/').collect());
    }
    let mut rest = match path.strip_prefix('$') {
        Some(rest) if !is_index && (rest.is_empty() || rest.starts_with(['.', '['])) => rest,
        _ => return Ok(vec![path]),
    };
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let step = if let Some(quoted) = rest.strip_prefix(".\"") {
            quoted.split_once('"')
        } else if let Some(unquoted) = rest.strip_prefix('.') {
            let (key, after) = unquoted.split_at(unquoted.find(['.', '[']).unwrap_or(unquoted.len()));
            (!matches!(key, "" | "*")).then_some((key, after))
        } else if let Some(subscript) = rest.strip_prefix('[') {
            subscript.split_once(']').filter(|(index, _)| index.parse::<isize>().is_ok())
        } else {
            None
        };
        let (step, after) = step.ok_or_else(|| {
            let message = format!("{path} is no path such as $.items[0].qty");
            DataFusionError::External(Box::new(QueryError::new(QueryErrorKind::Query, message)))
        })?;
        steps.push(step);
        rest = after;
    }
    Ok(steps)
}

/// Returns the raw JSON at a path, or `None` if the path is missing or the JSON is invalid. A negative index counts
/// from the end.
fn value_at_path<'j>(json: &'j str, steps: &[&str]) -> Option<&'j str> {
    steps.iter().try_fold(json.trim(), |json, step| {
        if json.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            let index: isize = step.parse().ok()?;
            let index = usize::try_from(index).ok().or_else(|| items.len().checked_add_signed(index))?;
            items.get(index).map(|item| item.get())
        } else {
            let object: HashMap<Cow<'_, str>, &RawValue> = serde_json::from_str(json).ok()?;
            object.get(*step).map(|value| value.get())
        }
    })
}

fn unquote(json: &str) -> Option<String> {
    (json != "null").then(|| serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
}
