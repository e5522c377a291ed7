//! `Rebuilder`: the inverse of schema inference, which rebuilds records from their rows. All values are preserved, but
//! not key order, whitespace or number formatting.
//!
//! A row with `_raw` has the record's bytes there, unless that is a line and `_exact` has the rest of its object. Any other row is rebuilt from its *cells* (its column values) and
//! its *remainder*: the JSON in `_rest`, with the values that fit no column, and in `_exact`, with the originals of
//! the values that a cell holds only in converted form.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use arrow_array::cast::AsArray;
use arrow_array::types::{Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_schema::ArrowError;
use rtrans::{Record, TransId, TypeNo};

use crate::inference::arrays::conform;
use crate::inference::document::quoted;
use crate::inference::envelopes;
use crate::inference::kind::Kind;
use crate::inference::lines::is_line;
use crate::inference::names::TEXT;
use crate::inference::number::decimal_text;
use crate::inference::schema::{
    APPENDED_AT, EXACT, HEADERS, KEY, PARTITION, RAW, RECORD, REST, SENT_AT, TOMBSTONE, TYPE,
};
use crate::inference::time::{Form, MICROS_IN_DAY};
use crate::inference::tree::{Node, Shape};
use crate::values::envelope::{Envelope, Stamp};
use crate::values::json::Json;

/// Rebuilds the records of a batch of rows.
#[derive(Debug)]
pub(crate) struct Rebuilder<'s> {
    shape: &'s Shape,
    rows: RecordBatch,
    /// How many system columns come before the user's.
    system_column_count: usize,
}

/// A value's part of `_rest`, and its part of `_exact`. They stay unparsed, because they may have millions of values.
type Remainder<'n> = [Option<&'n str>; 2];

impl<'s> Rebuilder<'s> {
    /// `shape` must be the schema of the rows, or a later one of the same generation.
    pub(crate) fn new(shape: &'s Shape, rows: &RecordBatch) -> Result<Rebuilder<'s>, ArrowError> {
        Ok(Rebuilder {
            shape,
            rows: conform(rows, &shape.file_schema())?,
            system_column_count: shape.system_fields().len(),
        })
    }

    /// Returns the records of all rows.
    pub(crate) fn records(&self) -> Result<Vec<Record>, ArrowError> {
        let error_for =
            |row| ArrowError::InvalidArgumentError(format!("cannot rebuild the record of row {row}"));
        (0..self.rows.num_rows()).map(|row| self.record(row).ok_or_else(|| error_for(row))).collect()
    }

    /// Rebuilds one record: first its value, and then the envelope around it, if it had one.
    fn record(&self, row: usize) -> Option<Record> {
        let cell = |name| self.rows.column_by_name(name).filter(|column| column.is_valid(row));
        let long = |name| Some(cell(name)?.as_primitive::<Int64Type>().value(row));
        let micros =
            cell(APPENDED_AT).map(|times| times.as_primitive::<TimestampMicrosecondType>().value(row));

        let bytes = if let Some(raw) = cell(RAW) {
            let raw = raw.as_binary::<i32>().value(row);
            match cell(EXACT).map(|texts| texts.as_string::<i32>().value(row)) {
                Some(others) if cell(TOMBSTONE).is_none() && is_line(raw, false) => {
                    wrapped_line(raw, others)?
                }
                _ => raw.to_vec(),
            }
        } else {
            let [rest, exact] =
                [REST, EXACT].map(|name| cell(name).map(|texts| texts.as_string::<i32>().value(row)));
            let user_columns = self.rows.columns().get(self.system_column_count..)?;
            let json = match rest.filter(|rest| !rest.starts_with('{')) {
                Some(non_object) => non_object.to_owned(),
                None => object_json(&self.shape.root, user_columns, row, [rest, exact])?,
            };
            // Restore the Schema Registry framing: a zero byte and the four-byte schema id.
            match self.shape.has_schema_ids.then(|| long(self.shape.schema_id_name())).flatten() {
                Some(id) => [&[0][..], &u32::try_from(id).ok()?.to_be_bytes(), json.as_bytes()].concat(),
                None => json.into_bytes(),
            }
        };

        // `_tombstone` is non-null exactly in the rows of envelopes.
        let (type_no, bytes) = match cell(TOMBSTONE).map(|marks| marks.as_boolean().value(row)) {
            Some(is_tombstone) => {
                let text = |name| cell(name).map(|texts| texts.as_string::<i32>().value(row));
                let sent_at =
                    cell(SENT_AT).map(|times| times.as_primitive::<TimestampMicrosecondType>().value(row));
                let stamp = long(PARTITION).and_then(|partition| {
                    let stamp_with_offset = Stamp {
                        partition: partition.try_into().ok()?,
                        count: long(self.shape.offset_name())?.cast_unsigned(),
                    };
                    // A stamp stores a count, from which `Stamp::offset` computes the Kafka offset. That function is
                    // its own inverse, so it also computes the count from the offset.
                    Some(Stamp {
                        count: stamp_with_offset.offset(long(RECORD)?.cast_unsigned()),
                        ..stamp_with_offset
                    })
                });

                let shape = self.shape;
                let encoded = shape.has_encoded_values.then(|| cell(shape.encoded_name())).flatten();
                let encoded = encoded.map(|values| values.as_binary::<i32>().value(row));
                let key_json = shape.has_decoded_keys.then(|| text(shape.key_json_name())).flatten();
                let partial_envelope = Envelope {
                    value: encoded.or((!is_tombstone).then_some(&bytes)),
                    decoded_value: encoded.map(|_| bytes.as_slice()),
                    keeps_sent_value: encoded.is_some(),
                    decoded_key: key_json.map(str::as_bytes),
                    sent_at_ms: sent_at.map(|micros| micros / envelopes::MICROS_IN_MILLI),
                    stamp,
                    ..Envelope::default()
                };
                (partial_envelope.type_no(), envelopes::rebuilt(text(KEY), text(HEADERS), &partial_envelope)?)
            }
            None => (TypeNo(long(TYPE).unwrap_or(0).try_into().ok()?), bytes),
        };

        Some(Record {
            id: TransId::new(long(RECORD)?.try_into().ok()?)?,
            type_no,
            appended_at: micros
                .and_then(|micros| UNIX_EPOCH.checked_add(Duration::from_micros(micros.try_into().ok()?))),
            bytes,
        })
    }
}

/// Rebuilds the object that had a line under `_text`. `others` is the object of its other entries.
fn wrapped_line(line: &[u8], others: &str) -> Option<Vec<u8>> {
    let line = quoted(str::from_utf8(line).ok()?);
    let others = others.strip_prefix('{')?;
    let comma = if others == "}" { "" } else { "," };
    Some(format!("{{\"{TEXT}\":{line}{comma}{others}").into_bytes())
}

/// Returns the value of a column as JSON; `None` if the record did not have its key.
fn value_json(node: &Node, column: &ArrayRef, cell_index: usize, remainder: Remainder<'_>) -> Option<String> {
    let original = remainder.into_iter().flatten().next();
    if column.is_null(cell_index) {
        return original.map(str::to_owned);
    }

    match (node.kind, original) {
        // A pin has split this string into fields.
        (Kind::Struct, _)
            if let [_, Some(string)] = remainder
                && string.starts_with('"') =>
        {
            Some(string.to_owned())
        }

        (Kind::Struct, _) => object_json(node, column.as_struct().columns(), cell_index, remainder),
        (Kind::List, _) => {
            let field = node.fields.first()?;
            let items = column.as_list::<i32>().value(cell_index);
            let parts = split_by_key(remainder)?;
            let item = |index: usize| {
                value_json(
                    field,
                    &items,
                    index,
                    parts.get(index.to_string().as_str()).copied().unwrap_or_default(),
                )
            };
            Some(format!("[{}]", (0..items.len()).map(item).collect::<Option<Vec<_>>>()?.join(",")))
        }

        // A timestamp in JSON is longer than five bytes. So `_exact` has only its one to three sub-microsecond digits
        // here, in quotes.
        (Kind::Time | Kind::LocalTime, Some(sub_micros))
            if sub_micros.len() <= 5 && !node.has_pinned_time_syntax() =>
        {
            let micros = column.as_primitive::<TimestampMicrosecondType>().value(cell_index);
            node.form.as_ref()?.write_with_sub_micros(micros, sub_micros.trim_matches('"'))
        }
        (_, Some(exact)) => Some(exact.to_owned()),
        (_, None) => scalar_json(node, column, cell_index),
    }
}

/// Rebuilds a struct as a JSON object, from its columns and from the keys that only the remainder has.
fn object_json(
    node: &Node,
    columns: &[ArrayRef],
    cell_index: usize,
    remainder: Remainder<'_>,
) -> Option<String> {
    let mut parts = split_by_key(remainder)?;
    let mut entries = Vec::new();
    for (field, column) in node.fields.iter().zip(columns) {
        let field_json =
            value_json(field, column, cell_index, parts.remove(field.key.as_str()).unwrap_or_default());
        entries.extend(field_json.map(|field_json| format!("{}:{field_json}", quoted(&field.key))));
    }
    for (key, remainder) in parts {
        entries.extend(
            remainder.into_iter().flatten().next().map(|part_text| format!("{}:{part_text}", quoted(&key))),
        );
    }
    Some(format!("{{{}}}", entries.join(",")))
}

/// Splits the remainder of an object or a list into that of each key or index.
fn split_by_key(remainder: Remainder<'_>) -> Option<BTreeMap<Cow<'_, str>, Remainder<'_>>> {
    let mut remainders: BTreeMap<_, Remainder<'_>> = BTreeMap::new();
    for (side, part_text) in remainder.into_iter().enumerate() {
        let Some(part_text) = part_text.filter(|text| text.starts_with('{')) else { continue };
        Json::each_entry(part_text, |key, part| {
            if let Some(slot) = remainders.entry(key).or_default().get_mut(side) {
                *slot = Some(part);
            }
        })?;
    }
    Some(remainders)
}

/// Formats the cell of a leaf column as JSON.
fn scalar_json(node: &Node, column: &ArrayRef, cell_index: usize) -> Option<String> {
    match node.kind {
        Kind::Struct | Kind::List => None,
        Kind::Json => Some(column.as_string::<i32>().value(cell_index).to_owned()),
        Kind::Text => Some(quoted(column.as_string::<i32>().value(cell_index))),
        Kind::Bool => Some(column.as_boolean().value(cell_index).to_string()),
        Kind::Long => Some(column.as_primitive::<Int64Type>().value(cell_index).to_string()),
        Kind::Double => {
            // A widened column also has integers, which must not get a fraction.
            let shortest = format!("{:?}", column.as_primitive::<Float64Type>().value(cell_index));
            Some(shortest.strip_suffix(".0").unwrap_or(&shortest).to_owned())
        }
        Kind::Decimal(_, scale) => {
            Some(decimal_text(column.as_primitive::<Decimal128Type>().value(cell_index), scale.into()))
        }
        Kind::Date => time_json(
            node,
            i64::from(column.as_primitive::<Date32Type>().value(cell_index)).checked_mul(MICROS_IN_DAY)?,
        ),
        Kind::Time | Kind::LocalTime => {
            time_json(node, column.as_primitive::<TimestampMicrosecondType>().value(cell_index))
        }
    }
}

/// Formats a date or a timestamp as JSON: in the pinned format or unit, or else like the column's first value.
fn time_json(node: &Node, micros: i64) -> Option<String> {
    match &node.format {
        Some(format) => Some(quoted(&format.write(node.timestamp(micros))?)),
        None if let Some(unit) = node.unit => unit.write(micros),
        None if node.kind == Kind::Date => Form::Day.write(micros),
        None => node.form.as_ref()?.write(micros),
    }
}
