//! The types `json` and `jsonb`, and the kernels of their functions. Each kernel takes JSON as `Utf8`.

mod entries;
mod stored;
mod value;

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, BooleanArray, Int32Array, ListArray, StringArray, StructArray,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{is_null, nullif};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::error::Result;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::json::unquote;
use crate::postgres::json::value::{Jsonb, deserialize, validated};
use crate::postgres::sql_error;
use crate::strings::json_keys;

pub use entries::{entry_fields, entry_type, object_entries};
pub(super) use stored::stored_as_jsonb;
pub use stored::{is_stored_json, json_key, with_json_hints};

/// The type of a JSON value that a query computes.
///
/// In Arrow, it is a struct whose only field has the value's text, and is named after the type. A string with field
/// metadata would lose that in `CASE`, `UNION` or `array_agg`, and then be quoted again or compared as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonKind {
    /// The text is as it was written.
    Json,
    /// The text is normalized.
    Jsonb,
}

impl JsonKind {
    /// Returns `None` for any other type, also for the structs and lists of a table.
    pub fn of(data_type: &DataType) -> Option<JsonKind> {
        let DataType::Struct(fields) = data_type else { return None };
        let [field] = &fields[..] else { return None };
        let mut kinds = [JsonKind::Json, JsonKind::Jsonb].into_iter();
        kinds.find(|kind| kind.field_name() == field.name() && *field.data_type() == DataType::Utf8)
    }

    /// Returns the Arrow type.
    pub fn data_type(self) -> DataType {
        DataType::Struct(self.fields())
    }

    /// Gives this type to strings that have its text form.
    pub fn wrap(self, texts: &ArrayRef) -> Result<ArrayRef> {
        Ok(Arc::new(StructArray::try_new(self.fields(), vec![Arc::clone(texts)], texts.logical_nulls())?))
    }

    fn fields(self) -> Fields {
        Fields::from(vec![Field::new(self.field_name(), DataType::Utf8, true)])
    }

    fn field_name(self) -> &'static str {
        match self {
            JsonKind::Json => "#json",
            JsonKind::Jsonb => "#jsonb",
        }
    }
}

/// Returns the texts of an array whose type has a [`JsonKind`]. Only `values` itself tells which rows are NULL.
pub fn json_texts(values: &dyn Array) -> Option<&StringArray> {
    JsonKind::of(values.data_type())?;
    values.as_struct().column(0).as_string_opt()
}

/// Reverts [`JsonKind::wrap`].
pub fn unwrap([values]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    Ok(nullif(values.as_struct().column(0), &is_null(values)?)?)
}

/// Applies a function to each string that is not NULL.
fn map<'t, A: Array + FromIterator<Option<T>> + 'static, T>(
    texts: &'t ArrayRef,
    mut function: impl FnMut(&'t str) -> Result<T>,
) -> Result<ArrayRef> {
    let results = texts.as_string::<i32>().iter().map(|text| text.map(&mut function).transpose());
    Ok(Arc::new(results.collect::<Result<A>>()?))
}

/// Parses each string that is not NULL, and tests it against the other operand of its row.
fn test<T>(
    texts: &ArrayRef,
    operands: impl IntoIterator<Item = Option<T>>,
    mut predicate: impl FnMut(&Jsonb, T) -> Result<bool>,
) -> Result<ArrayRef> {
    let results = texts.as_string::<i32>().iter().zip(operands).map(|(json, operand)| {
        json.zip(operand).map(|(json, operand)| predicate(&Jsonb::parse(json)?, operand)).transpose()
    });
    Ok(Arc::new(results.collect::<Result<BooleanArray>>()?))
}

/// The cast to `json`: fails unless each string is valid.
pub fn validate([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, |json| validated(json).map(|_| json))
}

/// The cast to `jsonb`: sorts the keys, keeps the last of duplicates, and respells numbers and strings.
pub fn normalize([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, normalized)
}

fn normalized(json: &str) -> Result<String> {
    let mut text = Vec::with_capacity(json.len());
    Jsonb::parse(json)?.write(&mut text);
    String::from_utf8(text).map_err(|error| sql_error("XX000", error.to_string()))
}

/// Returns bytes that compare as `jsonb` values do.
pub fn sort_keys([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<BinaryArray, _>(texts, |json| Ok(Jsonb::parse(json)?.sort_key()))
}

/// Returns each value as `->>` does: a string without its quotes, and NULL for JSON's null.
pub fn as_text([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    let texts =
        texts.as_string::<i32>().iter().map(|json| json.map(str::trim).filter(|json| *json != "null"));
    Ok(Arc::new(texts.map(|json| json.map(unquote)).collect::<StringArray>()))
}

fn type_name(json: &str) -> Result<&'static str> {
    Ok(match validated(json)?.as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b't' | b'f') => "boolean",
        Some(b'n') => "null",
        _ => "number",
    })
}

/// Returns the text, or fails if it has another type than the one that the `action` needs.
fn with_type<'j>(json: &'j str, wanted: &str, action: &str) -> Result<&'j str> {
    match type_name(json)? {
        actual if actual == wanted => Ok(json),
        actual => Err(sql_error("22023", format!("cannot {action} a JSON {actual}"))),
    }
}

/// `jsonb_typeof`.
pub fn type_names([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, type_name)
}

/// Fails unless each value is a number.
pub fn numbers([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, |json| with_type(json, "number", "get a number from"))
}

/// Fails unless each value is a boolean.
pub fn booleans([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, |json| with_type(json, "boolean", "get a boolean from"))
}

/// `jsonb_array_length`.
pub fn array_lengths([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<Int32Array, _>(texts, |json| {
        let elements: Vec<IgnoredAny> = deserialize(with_type(json, "array", "get the array length of")?)?;
        Ok(i32::try_from(elements.len()).unwrap_or(i32::MAX))
    })
}

/// Returns the keys of each object as a list.
pub fn object_keys([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    let objects = map::<StringArray, _>(texts, |json| with_type(json, "object", "get the keys of"))?;
    Ok(Arc::new(json_keys(objects.as_string())))
}

/// Returns the elements of each array as a list of this kind, or else as a list of what `->>` gives.
pub fn array_elements(texts: &ArrayRef, kind: Option<JsonKind>) -> Result<ArrayRef> {
    let mut elements = Vec::new();
    let mut lengths = Vec::with_capacity(texts.len());
    for json in texts.as_string::<i32>() {
        let row: Vec<&RawValue> =
            deserialize(with_type(json.unwrap_or("[]"), "array", "extract elements from")?)?;
        lengths.push(row.len());
        elements.extend(row.into_iter().map(RawValue::get));
    }
    let elements: ArrayRef = Arc::new(StringArray::from(elements));
    let elements = match kind {
        Some(kind) => kind.wrap(&elements)?,
        None => as_text([&elements])?,
    };
    let field = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), elements, None)?))
}

/// Removes the blanks between the elements of each array, as `to_json` of an SQL array has none.
pub fn compact_arrays([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    map::<StringArray, _>(texts, |json| {
        let elements: Vec<&RawValue> = deserialize(json)?;
        Ok(format!("[{}]", elements.into_iter().map(RawValue::get).collect::<Vec<_>>().join(",")))
    })
}

/// Turns scalars into the JSON strings that are the keys of an object.
pub fn quote_keys([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    if texts.null_count() > 0 {
        return Err(sql_error("22023", "the key of a JSON object must not be NULL"));
    }
    map::<StringArray, _>(texts, |json| {
        Ok(if json.starts_with('"') { json.to_owned() } else { format!("\"{json}\"") })
    })
}

/// `@>`. The right side is parsed only if it differs from that of the previous row.
pub fn contains([texts, parts]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    let mut parsed = ("null", Jsonb::Null);
    test(texts, parts.as_string::<i32>(), |value, part| {
        if parsed.0 != part {
            parsed = (part, Jsonb::parse(part)?);
        }
        Ok(value.contains(&parsed.1))
    })
}

/// `?`.
pub fn has_key([texts, keys]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    test(texts, keys.as_string::<i32>(), |value, key| Ok(value.has_key(key)))
}

/// `?|`.
pub fn has_any_key([texts, lists]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    test(texts, lists.as_list::<i32>().iter(), |value, keys| {
        Ok(keys.as_string::<i32>().iter().flatten().any(|key| value.has_key(key)))
    })
}

/// `?&`.
pub fn has_all_keys([texts, lists]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    test(texts, lists.as_list::<i32>().iter(), |value, keys| {
        Ok(keys.as_string::<i32>().iter().flatten().all(|key| value.has_key(key)))
    })
}
