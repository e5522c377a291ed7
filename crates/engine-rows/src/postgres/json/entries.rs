//! The keys and values of JSON objects, for `jsonb_each`.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, ListArray, StringArray, StructArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::error::Result;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::postgres::json::value::deserialize;
use crate::postgres::json::{JsonKind, as_text, with_type};

/// No field of a table has this name.
const KEY: &str = "#key";

/// Returns the type of an entry whose value is JSON of this kind, or else text.
pub fn entry_type(kind: Option<JsonKind>) -> DataType {
    DataType::Struct(fields(kind))
}

/// Returns the fields of the key and the value, if the type is that of an entry.
pub fn entry_fields(data_type: &DataType) -> Option<&Fields> {
    let DataType::Struct(fields) = data_type else { return None };
    (fields.first()?.name() == KEY).then_some(fields)
}

/// Returns the entries of each object as a list.
pub fn object_entries(texts: &ArrayRef, kind: Option<JsonKind>) -> Result<ArrayRef> {
    let mut entries = Vec::new();
    let mut lengths = Vec::new();
    for json in texts.as_string::<i32>() {
        let Entries(row) = deserialize(with_type(json.unwrap_or("{}"), "object", "get the entries of")?)?;
        lengths.push(row.len());
        entries.extend(row);
    }
    let keys = Arc::new(StringArray::from_iter_values(entries.iter().map(|(key, _)| key)));
    let values: ArrayRef =
        Arc::new(StringArray::from_iter_values(entries.iter().map(|(_, value)| value.get())));
    let values = match kind {
        Some(kind) => kind.wrap(&values)?,
        None => as_text([&values])?,
    };
    let entries = Arc::new(StructArray::try_new(fields(kind), vec![keys, values], None)?);
    let field = Arc::new(Field::new_list_field(entry_type(kind), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), entries, None)?))
}

fn fields(kind: Option<JsonKind>) -> Fields {
    let value = kind.map_or(DataType::Utf8, JsonKind::data_type);
    Fields::from(vec![Field::new(KEY, DataType::Utf8, true), Field::new("#value", value, true)])
}

/// The entries of an object in their order, with duplicate keys.
struct Entries<'j>(Vec<(String, &'j RawValue)>);

impl<'j> Deserialize<'j> for Entries<'j> {
    fn deserialize<D: Deserializer<'j>>(deserializer: D) -> Result<Entries<'j>, D::Error> {
        deserializer.deserialize_map(Entries(Vec::new()))
    }
}

impl<'j> Visitor<'j> for Entries<'j> {
    type Value = Entries<'j>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(mut self, mut object: A) -> Result<Entries<'j>, A::Error> {
        while let Some(entry) = object.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}
