//! Reads the rows of a named stream's table as records.

use std::ops::Range;
use std::time::Duration;

use chunk_store::{Manifest, Store};
use rtrans::{Reader, Record, TransId};
use sealer::{Envelope, Line, Reading, Stamp};
use serde_json::Value;

use crate::error::Error;

pub(super) fn count(chunk: &Manifest) -> u64 {
    chunk.files.values().map(|file| file.rows).sum()
}

pub(super) fn ids_of(chunk: &Manifest) -> Range<u64> {
    chunk.first_transid..chunk.last_transid + 1
}

/// Reads the records with the given ids from the table, as far as it has them. Chunks are addressed by block number,
/// which in a named stream is the record id minus one.
pub(super) fn records(store: &Store, ids: Range<u64>) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let mut reading = (!ids.is_empty()).then(|| Reading::new(store, None, ids.start - 1..ids.end - 1));
    std::iter::from_fn(move || reading.as_mut()?.next_within(Duration::ZERO).transpose()).filter_map(|line| {
        match line {
            Ok(Line::Record { record, .. }) => Some(Ok(record)),
            Ok(_) => None,
            Err(error) => Some(Err(error.into())),
        }
    })
}

/// Reads the intact records with the given ids from the log, and the trimmed ones from the table.
pub(super) fn from_log_or_table(
    log: &Reader,
    store: &Store,
    ids: Range<TransId>,
) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let in_log = ids.start.max(log.first_id()).min(ids.end);
    let present = (in_log < ids.end).then(|| log.scan(in_log..ids.end)).into_iter().flatten();
    let intact = present.filter(|record| !matches!(record, Err(rtrans::Error::Corrupt(_))));
    records(store, ids.start.get()..in_log.get()).chain(intact.map(|record| Ok(record?)))
}

/// What a row keeps of a record, apart from its offset.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct Content {
    /// The record's envelope without its value.
    envelope: Option<Vec<u8>>,
    /// JSON, or other bytes.
    value: Result<Value, Vec<u8>>,
}

impl Content {
    pub(super) fn of(record: &Record) -> Content {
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
        Content { envelope, value: parse_json(value).ok_or_else(|| value.to_vec()) }
    }
}

/// Returns whether two records differ at most in what a row does not keep.
pub(super) fn has_same_content(record: &Record, row: &Record) -> bool {
    let [stamp, row_stamp] = [record, row].map(|record| Stamp::of(record.type_no, &record.bytes));
    let is_identical = record.type_no == row.type_no && record.bytes == row.bytes;
    is_identical || (stamp == row_stamp && Content::of(record) == Content::of(row))
}

/// Parses a value, which may be in the frame of a Schema Registry, so that the spelling of its numbers does not matter.
fn parse_json(value: &[u8]) -> Option<Value> {
    let json = if let [0, _, _, _, _, json @ ..] = value { json } else { value };
    let mut json = serde_json::from_slice(json).ok()?;
    normalize_numbers(&mut json);
    Some(json)
}

fn normalize_numbers(json: &mut Value) {
    match json {
        // As doubles, two large integers could be equal.
        Value::Number(number) if number.as_i128().is_some_and(|n| n.abs() > 1 << f64::MANTISSA_DIGITS) => {}
        Value::Number(number) => *json = number.as_f64().into(),
        Value::Array(items) => items.iter_mut().for_each(normalize_numbers),
        Value::Object(fields) => fields.values_mut().for_each(normalize_numbers),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
