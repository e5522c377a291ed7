//! The functions behind `->` and `->>`, and `to_json`. They pass on the text of a value, so a number keeps all its digits.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use serde_json::value::RawValue;

use crate::answer::json::Values;
use crate::fault::wrong;
use crate::table::is_text;

#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonFunction(&'static str, Signature);

const AS_JSON: &str = "json_extract";
const AS_TEXT: &str = "json_extract_string";

pub(super) fn functions() -> [ScalarUDF; 3] {
    [(AS_JSON, 2), (AS_TEXT, 2), ("to_json", 1)].map(|(name, count)| {
        ScalarUDF::new_from_impl(JsonFunction(name, Signature::any(count, Volatility::Immutable)))
    })
}

impl ScalarUDFImpl for JsonFunction {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = call
            .args
            .iter()
            .map(|value| value.to_array(call.number_rows))
            .collect::<Result<Vec<ArrayRef>>>()?;
        let fields: Vec<_> =
            arrays.iter().map(|array| Arc::new(Field::new("", array.data_type().clone(), true))).collect();
        let mut columns = fields
            .iter()
            .zip(&arrays)
            .map(|(field, array)| Ok((field.data_type(), Values::of(field, array)?)));
        let (of, mut values) =
            columns.next().unwrap_or_else(|| Err(wrong(format!("{} needs a value", self.0))))?;
        let (mut paths, holds_json) = (columns.next().transpose()?, is_text(of) || *of == DataType::Binary);
        let result = |row| {
            let Some((of_path, paths)) = &mut paths else { return Ok(values.json(row)) };
            let json = if holds_json { values.text(row) } else { values.json(row) };
            let Some((json, path)) = json.zip(paths.text(row)) else { return Ok(None) };
            let found = find(&json, &steps(&path, of_path.is_integer())?);
            Ok(found
                .and_then(|found| if self.0 == AS_TEXT { text_of(found) } else { Some(found.to_owned()) }))
        };
        Ok(ColumnarValue::Array(Arc::new(
            (0..call.number_rows).map(result).collect::<Result<StringArray>>()?,
        )))
    }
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
        let (step, after) = step.ok_or_else(|| wrong(format!("{path} is no path such as $.items[0].qty")))?;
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
