//! JSON path extraction. Values are passed through as raw text, so numbers keep their full precision.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, StringBuilder};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::ColumnarValue;
use query_wire::{QueryError, QueryErrorKind};
use serde::de::IgnoredAny;

use crate::json::{ColumnEncoder, unquote};
use crate::json_scan::{Step, value_at_path};

/// The form in which an extracted value is returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtractMode {
    /// JSON text, as for `->`.
    Json,
    /// As for `->>`: a string loses its quotes, and JSON null becomes SQL NULL.
    Text,
}

/// How a path is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathSyntax {
    /// A number is an index, and a string is a key or a path such as `$.items[0]`.
    DuckDb,
    /// As for `PostgreSQL`'s `json`: a string is only a key, and each string of a list is a key or an index.
    Json,
    /// Like `Json`, but an index also treats a scalar as an array of one element.
    Jsonb,
}

fn unnamed_field(array: &ArrayRef) -> FieldRef {
    Arc::new(Field::new("", array.data_type().clone(), true))
}

/// Returns each value as JSON.
pub fn to_json(array: &ArrayRef) -> Result<StringArray> {
    let field = unnamed_field(array);
    let mut values = ColumnEncoder::new(&field, array)?;
    let mut results = StringBuilder::with_capacity(array.len(), 0);
    for row in 0..array.len() {
        results.append_option(values.json(row));
    }
    Ok(results.finish())
}

/// Extracts, for each row, the value at that row's path. String and binary inputs are parsed as JSON.
pub fn json_extract(
    array: &ArrayRef,
    paths: &ColumnarValue,
    syntax: PathSyntax,
    mode: ExtractMode,
) -> Result<ArrayRef> {
    let is_constant = matches!(paths, ColumnarValue::Scalar(_));
    if let Some(dictionary) = array.as_any_dictionary_opt() {
        let keys = dictionary.keys();
        let values = dictionary.values();
        // An invalid path is an error only if it meets a value, so rows that are all NULL must not use the dictionary.
        if is_constant && values.len() <= array.len() && array.logical_null_count() < array.len() {
            return Ok(take(&json_extract(values, paths, syntax, mode)?, keys, None)?);
        }
        return json_extract(&take(values, keys, None)?, paths, syntax, mode);
    }

    let paths = match paths {
        ColumnarValue::Scalar(path) => path.to_array()?,
        ColumnarValue::Array(paths) => Arc::clone(paths),
    };
    let value_field = unnamed_field(array);
    let path_field = unnamed_field(&paths);
    let mut values = ColumnEncoder::new(&value_field, array)?;
    let mut paths = PathColumn {
        texts: ColumnEncoder::new(&path_field, &paths)?,
        is_constant,
        is_index: paths.data_type().is_numeric(),
        is_list: paths.data_type().is_nested(),
        syntax,
        parsed: None,
        steps: Vec::new(),
    };
    let indexes_scalars = syntax == PathSyntax::Jsonb && paths.is_index;

    let mut results = StringBuilder::with_capacity(array.len(), 0);
    for row in 0..array.len() {
        let json = if values.is_text() { values.display(row) } else { values.json(row).map(Cow::Borrowed) };
        let found = match &json {
            Some(json) => paths.steps(row)?.and_then(|steps| match steps {
                [Step { index: Some(0 | -1), .. }] if indexes_scalars && is_scalar(json) => Some(json.trim()),
                _ => value_at_path(json, steps),
            }),
            None => None,
        };
        match mode {
            ExtractMode::Json => results.append_option(found),
            ExtractMode::Text => results.append_option(found.filter(|json| *json != "null").map(unquote)),
        }
    }

    Ok(Arc::new(results.finish()))
}

fn is_scalar(json: &str) -> bool {
    !json.trim_start().starts_with(['[', '{']) && serde_json::from_str::<IgnoredAny>(json).is_ok()
}

/// The path of each row. A path is parsed only if it differs from the previous one.
struct PathColumn<'a> {
    texts: ColumnEncoder<'a>,
    /// Whether `texts` has a single path for all rows.
    is_constant: bool,
    is_index: bool,
    is_list: bool,
    syntax: PathSyntax,
    /// The path from which `steps` were parsed.
    parsed: Option<String>,
    steps: Vec<Step>,
}

impl PathColumn<'_> {
    /// Returns `None` if the path is NULL.
    fn steps(&mut self, row: usize) -> Result<Option<&[Step]>> {
        if self.is_constant && self.parsed.is_some() {
            return Ok(Some(&self.steps));
        }
        let Some(path) = self.texts.display(if self.is_constant { 0 } else { row }) else { return Ok(None) };
        if self.parsed.as_deref() != Some(&*path) {
            self.steps = match self.syntax {
                _ if self.is_index => vec![Step::from_index(&path)],
                PathSyntax::DuckDb => parse_path(&path)?,
                _ if self.is_list => parse_keys(&path)?,
                _ => vec![Step::from_key(&path)],
            };
            self.parsed = Some(path.into_owned());
        }
        Ok(Some(&self.steps))
    }
}

/// Reads a JSON array of strings. A null among them matches nothing.
fn parse_keys(list: &str) -> Result<Vec<Step>> {
    let keys: Vec<Option<String>> =
        serde_json::from_str(list).map_err(|error| DataFusionError::External(Box::new(error)))?;
    let step =
        |key: Option<String>| Step { index: key.as_ref().and_then(|key| key.trim_start().parse().ok()), key };
    Ok(keys.into_iter().map(step).collect())
}

/// Splits a path into segments. Accepts a key, a path such as `$.items[0]."a.b"`, or a JSON Pointer such as `/items/0`.
fn parse_path(path: &str) -> Result<Vec<Step>> {
    if let Some(pointer) = path.strip_prefix('/') {
        let step = |segment: &str| Step {
            key: Some(segment.replace("~1", "/").replace("~0", "~")),
            index: segment.parse().ok().filter(|index| *index >= 0),
        };
        return Ok(pointer.split('/').map(step).collect());
    }

    let mut rest = match path.strip_prefix('$') {
        Some(rest) if rest.is_empty() || rest.starts_with(['.', '[']) => rest,
        _ => return Ok(vec![Step::from_key(path)]),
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
            let message = format!("{path} is not a JSON path such as $.items[0].qty");
            DataFusionError::External(Box::new(QueryError::new(QueryErrorKind::Query, message)))
        })?;
        steps.push(if rest.starts_with('[') { Step::from_index(step) } else { Step::from_key(step) });
        rest = after;
    }
    Ok(steps)
}
