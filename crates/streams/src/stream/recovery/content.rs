//! `Content`: compares a record with a row or a copy, which may be spelled differently or lack dropped values.

use std::collections::BTreeMap;

use rtrans::{Reader, Record, TransId};
use sealer::{Envelope, Shape, Stamp};
use serde_json::Value;
use serde_json::value::RawValue;

/// What a row keeps of a record, apart from its offset.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Content {
    /// The record's envelope without its value.
    envelope: Option<Vec<u8>>,
    /// JSON, or other bytes.
    value: Result<Json, Vec<u8>>,
}

/// JSON whose numbers are compared exactly, whatever their spelling. [`Value`] would round the long ones.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Json {
    Object(BTreeMap<String, Json>),
    Array(Vec<Json>),
    /// The sign and the significant digits, times ten to the power of `exponent`. Zero has no digits.
    Number {
        digits: String,
        exponent: i64,
    },
    Other(Value),
}

impl Content {
    /// Leaves out what `schema` drops from the record `id`. Pass the lower id of a record and its copy for both, because a
    /// drop may have ended between them.
    pub(super) fn without_drops(record: &Record, id: TransId, schema: Option<&Shape>) -> Content {
        let record = Record { id, ..record.clone() };
        Content::of(&schema.and_then(|schema| schema.without_dropped(&record)).unwrap_or(record))
    }

    fn of(record: &Record) -> Content {
        let envelope = Envelope::read(record.type_no, &record.bytes).map(|mut envelope| {
            envelope.value = None;
            envelope.decoded_value = None;
            envelope.keeps_sent_value = false;
            envelope.stamp = None;
            let mut bytes = Vec::new();
            envelope.write(&mut bytes);
            bytes
        });
        let value = Envelope::value_for_table_of(record.type_no, &record.bytes);
        Content { envelope, value: Json::parse(value).ok_or_else(|| value.to_vec()) }
    }
}

/// Returns whether two records differ at most in what a row does not keep.
pub(super) fn has_same_content(record: &Record, row: &Record) -> bool {
    let [stamp, row_stamp] = [record, row].map(|record| Stamp::of(record.type_no, &record.bytes));
    let is_identical = record.type_no == row.type_no && record.bytes == row.bytes;
    is_identical || (stamp == row_stamp && Content::of(record) == Content::of(row))
}

/// Returns whether the record `id` of `log` is intact, and has the content of `other`.
///
/// Such records can be the same one although their append times differ: a log gives the records of a batch with a corrupt
/// header the time of the next batch, and their rows and copies keep that time.
pub(super) fn is_alike(log: &Reader, id: TransId, other: &Record, schema: Option<&Shape>) -> bool {
    let Ok(Some(record)) = log.read(id) else { return false };
    let lower = id.min(other.id);
    Content::without_drops(&record, lower, schema) == Content::without_drops(other, lower, schema)
}

impl Json {
    /// Parses a value, which may be in the frame of a Schema Registry.
    fn parse(value: &[u8]) -> Option<Json> {
        let json = if let [0, _, _, _, _, json @ ..] = value { json } else { value };
        // This limits the depth of the recursion.
        serde_json::from_slice::<Value>(json).ok()?;
        Json::of(serde_json::from_slice(json).ok()?)
    }

    fn of(raw: &RawValue) -> Option<Json> {
        let text = raw.get();
        match text.as_bytes().first()? {
            b'{' => {
                let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
                let fields = fields.into_iter().map(|(key, value)| Some((key, Json::of(value)?)));
                fields.collect::<Option<_>>().map(Json::Object)
            }
            b'[' => {
                let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
                items.into_iter().map(Json::of).collect::<Option<_>>().map(Json::Array)
            }
            b'-' | b'0'..=b'9' => Json::number(text),
            _ => serde_json::from_str(text).ok().map(Json::Other),
        }
    }

    fn number(text: &str) -> Option<Json> {
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (integer, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let written = format!("{integer}{fraction}");
        let unpadded = written.trim_start_matches(['-', '0']);
        let significant = unpadded.trim_end_matches('0');
        if significant.is_empty() {
            return Some(Json::Number { digits: String::new(), exponent: 0 });
        }

        let sign = if text.starts_with('-') { "-" } else { "" };
        let zeros = i64::try_from(unpadded.len() - significant.len()).ok()?;
        let exponent = i64::from(power.parse::<i32>().ok()?) + zeros - i64::try_from(fraction.len()).ok()?;
        Some(Json::Number { digits: format!("{sign}{significant}"), exponent })
    }
}

#[cfg(test)]
mod tests {
    use super::Json;

    fn parse(number: &str) -> Json {
        Json::parse(format!(r#" {{"a": [{number} , "x"], "b": null}} "#).as_bytes()).unwrap()
    }

    #[test]
    fn the_spelling_of_a_number_does_not_matter() {
        for (one, other) in [
            ("20000000000000000", "2e16"),
            ("1000000000000000000", "1E+18"),
            ("-0.0250", "-25e-3"),
            ("100.0", "100"),
            ("-0.0", "0e5"),
        ] {
            assert_eq!(parse(one), parse(other));
        }
    }

    #[test]
    fn no_two_different_numbers_are_equal() {
        for (one, other) in [
            ("1152921504606846976", "1152921504606846977"),
            ("1000000000000000000000001", "1000000000000000000000002"),
            ("0.10000000000000000001", "0.1"),
            ("-1", "1"),
            ("10", "1"),
            ("1", r#""1""#),
        ] {
            assert_ne!(parse(one), parse(other));
        }
    }
}
