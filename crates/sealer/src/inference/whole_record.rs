//! Checks whether a record that a row keeps as a whole, in `_raw` or `_rest`, still agrees with the row's *cells*
//! (its column values). A query may have changed or left out cells, and the whole record then still has their former
//! values.

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::inference::document::{PARSED_BYTES_MAX, is_empty_value};
use crate::inference::envelopes::unframed;
use crate::inference::lines::{as_text, may_be_line, repaired};
use crate::inference::number::Number;
use crate::inference::time::Time;
use crate::values::json::{Json, Limits};

/// The bytes of a record that a row keeps as a whole.
#[derive(Clone, Copy, Debug)]
pub struct WholeRecord<'a>(pub &'a [u8]);

/// The cells that a table may derive from a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordCells {
    /// The cells of its keys, because the record is a JSON object.
    Keys,
    /// `_text`, or the fields that a pin parses.
    Line,
    /// No cells, because the record is binary or a JSON array.
    Nothing,
}

impl WholeRecord<'_> {
    /// Returns the cells that a table may derive from the record. Only an envelope can have Schema Registry framing.
    pub fn cells(self, has_envelope: bool) -> RecordCells {
        let bytes = with_valid_characters(unframed(self.0).map_or(self.0, |(_, json)| json));
        match parse(&bytes) {
            Some(Json::Map(_)) => RecordCells::Keys,
            json if may_be_line(self.0, json.as_ref(), has_envelope) && as_text(self.0).is_some() => {
                RecordCells::Line
            }
            _ => RecordCells::Nothing,
        }
    }

    /// Returns whether this text is the record's cell in `_text`.
    pub fn is_line(self, text: &[u8]) -> bool {
        // `_rest` has a line such as `404` without its whitespace.
        as_text(self.0).is_some_and(|line| line.as_bytes() == text) || self.has_values_of(text)
    }

    /// Returns whether the record is JSON with exactly the keys and values of `json`, in any order and spelling.
    pub fn has_values_of(self, json: &[u8]) -> bool {
        let bytes = with_valid_characters(self.0);
        parse(&bytes).zip(parse(json)).is_some_and(|(recorded, from_cells)| are_equal(&recorded, &from_cells))
    }
}

fn with_valid_characters(bytes: &[u8]) -> Cow<'_, [u8]> {
    repaired(bytes).map_or(Cow::Borrowed(bytes), Cow::Owned)
}

/// Parses JSON. Unlike the parser of inference, it keeps all entries of a repeated key.
fn parse(bytes: &[u8]) -> Option<Json<'_>> {
    let bytes = Some(bytes).filter(|bytes| bytes.len() <= PARSED_BYTES_MAX)?;
    Json::parse_leniently(bytes, Limits::NONE).map(|(json, _)| json)
}

/// Returns whether a value of the record equals that from the cells. Timestamps and numbers may differ in notation.
fn are_equal(recorded: &Json<'_>, from_cells: &Json<'_>) -> bool {
    match (recorded, from_cells) {
        (Json::Map(entries), Json::Map(from_cells)) => {
            let last_values: BTreeMap<&str, &Json<'_>> =
                entries.iter().map(|(key, value)| (&**key, value)).collect();
            // With repeated keys, only the last value has a cell. If that value is empty, the cells cannot show that
            // the column was kept, so the record's overwritten value might be one that the query has left out.
            let may_hide_value =
                last_values.len() < entries.len() && last_values.values().any(|value| is_empty_value(value));
            !may_hide_value
                && last_values.len() == from_cells.len()
                && from_cells.iter().all(|(key, from_cells)| {
                    last_values.get(&**key).is_some_and(|recorded| are_equal(recorded, from_cells))
                })
        }
        (Json::List(recorded), Json::List(from_cells)) => {
            recorded.len() == from_cells.len()
                && recorded
                    .iter()
                    .zip(from_cells)
                    .all(|(recorded, from_cells)| are_equal(recorded, from_cells))
        }
        _ if recorded == from_cells => true,
        (_, Json::Text(_)) => Time::of(recorded)
            .zip(Time::of(from_cells))
            .is_some_and(|(recorded, from_cells)| recorded.micros == from_cells.micros),
        _ => exact_double(recorded).is_some_and(|recorded| Some(recorded) == exact_double(from_cells)),
    }
}

/// Returns a number's bits as a double, if the double's shortest representation equals the number.
fn exact_double(value: &Json<'_>) -> Option<u64> {
    let (double, is_exact) = Number::of(value)?.double()?;
    is_exact.then_some(double.to_bits())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_values_of_its_cells_in_any_spelling_and_no_others() {
        for (record, cells, is_equal) in [
            (r#"{"a":1,"b":[NaN,"\ud83d"]}"#, r#"{"b":[null,"\ufffd"],"a":1.0}"#, true),
            (r#"{"t":1700000000,"n":1,"n":2}"#, r#"{"t":"2023-11-14T22:13:20.000000Z","n":2}"#, true),
            (r#"{"a":1,"b":2}"#, r#"{"a":1}"#, false),
            (r#"{"a":{"b":[1,2]}}"#, r#"{"a":{"b":[1]}}"#, false),
            (r#"{"id":1700000000123456789}"#, r#"{"id":1700000000123456000}"#, false),
            (r#"{"t":"2026-03-01T09:30:00Z"}"#, r#"{"t":"2026-03-01"}"#, false),
            (r#"{"a":"secret","a":null}"#, r#"{"a":null}"#, false),
        ] {
            assert_eq!(WholeRecord(record.as_bytes()).has_values_of(cells.as_bytes()), is_equal, "{record}");
        }
    }

    #[test]
    fn only_arrays_and_binary_records_have_no_cells() {
        let framed = [b"\0\0\0\0\x01".as_slice(), &[b'a'; 200]].concat();
        for (record, has_envelope, cells) in [
            (b"{\"a\":\"\xff\"}".as_slice(), false, RecordCells::Keys),
            (b"\0\0\0\0\x01{\"a\":1}", true, RecordCells::Keys),
            (b"404", false, RecordCells::Line),
            (&framed, false, RecordCells::Line),
            (&framed, true, RecordCells::Nothing),
            (b"[NaN]", false, RecordCells::Nothing),
            (b"\x01\x02", false, RecordCells::Nothing),
        ] {
            assert_eq!(WholeRecord(record).cells(has_envelope), cells, "{record:?}");
        }
    }
}
