//! Finds values within JSON. It passes on their text, so a number keeps all its digits.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::error::{DataFusionError, Result};
use query_wire::{Cause, Fault};
use serde_json::value::RawValue;

use crate::json::Values;
use crate::types::is_text;

/// How a value that was found is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extracted {
    /// As JSON.
    Json,
    /// A text without its quotes, and JSON's null as that of SQL.
    Text,
}

fn field_of(array: &ArrayRef) -> FieldRef {
    Arc::new(Field::new("", array.data_type().clone(), true))
}

/// Returns each value as JSON.
pub fn to_json(array: &ArrayRef) -> Result<StringArray> {
    let field = field_of(array);
    let mut values = Values::of(&field, array)?;
    Ok((0..array.len()).map(|row| values.json(row)).collect())
}

/// Returns what each value has at its path. A text is read as JSON.
pub fn json_at(array: &ArrayRef, paths: &ArrayRef, extracted: Extracted) -> Result<StringArray> {
    let holds_json = is_text(array.data_type()) || *array.data_type() == DataType::Binary;
    let (field, of_paths, is_number) = (field_of(array), field_of(paths), paths.data_type().is_integer());
    let (mut values, mut paths) = (Values::of(&field, array)?, Values::of(&of_paths, paths)?);
    let result = |row| {
        let json = if holds_json { values.text(row) } else { values.json(row) };
        let Some((json, path)) = json.zip(paths.text(row)) else { return Ok(None) };
        let found = find(&json, &steps(&path, is_number)?);
        Ok(found.and_then(
            |found| if extracted == Extracted::Text { text_of(found) } else { Some(found.to_owned()) },
        ))
    };
    (0..array.len()).map(result).collect()
}

/// Reads a key, the place in a list from 0 on, or a path such as `$.items[0]."a.b"` or `/items/0`.
fn steps(path: &str, is_number: bool) -> Result<Vec<&str>> {
    if let Some(pointer) = path.strip_prefix('/') {
        return Ok(pointer.split('/').collect());
    }
    let Some(mut rest) =
        path.strip_prefix('$').filter(|rest| !is_number && (rest.is_empty() || rest.starts_with(['.', '['])))
    else {
        return Ok(vec![path]);
    };
    let mut steps = Vec::new();
    while !rest.is_empty() {
        let step = match (rest.strip_prefix(".\""), rest.strip_prefix('.'), rest.strip_prefix('[')) {
            (Some(quoted), ..) => quoted.split_once('"'),
            (_, Some(key), _) => Some(key.split_at(key.find(['.', '[']).unwrap_or(key.len())))
                .filter(|(key, _)| !matches!(*key, "" | "*")),
            (.., place) => place
                .and_then(|place| place.split_once(']'))
                .filter(|(place, _)| place.parse::<isize>().is_ok()),
        };
        let (step, after) = step.ok_or_else(|| {
            let what = format!("{path} is no path such as $.items[0].qty");
            DataFusionError::External(Box::new(Fault::new(Cause::Query, what)))
        })?;
        steps.push(step);
        rest = after;
    }
    Ok(steps)
}

/// A text that is no JSON has no values.
fn find<'j>(json: &'j str, steps: &[&str]) -> Option<&'j str> {
    steps.iter().try_fold(json.trim(), |json, step| {
        if json.starts_with('[') {
            let (items, place): (Vec<&RawValue>, isize) =
                (serde_json::from_str(json).ok()?, step.parse().ok()?);
            let place = usize::try_from(place).ok().or_else(|| items.len().checked_add_signed(place))?;
            items.get(place).map(|item| item.get())
        } else {
            serde_json::from_str::<HashMap<Cow<'_, str>, &RawValue>>(json)
                .ok()?
                .get(*step)
                .map(|value| value.get())
        }
    })
}

fn text_of(json: &str) -> Option<String> {
    (json != "null").then(|| serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
}
