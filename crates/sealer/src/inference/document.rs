//! The JSON helpers of schema inference: they parse a record into a tree without duplicate keys, and serialize values
//! with their keys in the original order.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem;

use crate::values::json::{Json, Limits};

/// Longer records are kept as bytes, because their parsed values would need many times their size.
pub(super) const PARSED_BYTES_MAX: usize = 16 << 20;

/// Up to this many keys, comparing all pairs is faster than a map.
const FEW_KEYS: usize = 24;

/// Parses a record, or returns `None` if it is too long or not JSON. Also returns whether parsing lost information: a
/// duplicate key, or a non-finite number such as `NaN`.
pub(super) fn parse(bytes: &[u8], limits: Limits) -> Option<(Json<'_>, bool)> {
    let (mut value, has_non_finite) =
        Json::parse_leniently(bytes.get(..).filter(|record| record.len() <= PARSED_BYTES_MAX)?, limits)?;
    let has_duplicate_keys = deduplicate_keys(&mut value);
    Some((value, has_non_finite || has_duplicate_keys))
}

/// Keeps only the last value of each duplicate key. Returns whether there were duplicates.
fn deduplicate_keys(value: &mut Json<'_>) -> bool {
    match value {
        // `|` does not short-circuit, so every nested value is deduplicated.
        Json::List(items) => {
            items.iter_mut().fold(false, |has_duplicates, item| deduplicate_keys(item) | has_duplicates)
        }
        Json::Map(entries) => {
            let has_duplicates = entries
                .iter_mut()
                .fold(false, |has_duplicates, (_, item)| deduplicate_keys(item) | has_duplicates);
            if entries.len() <= FEW_KEYS && !has_duplicate_keys(entries) {
                return has_duplicates;
            }
            let original_len = entries.len();
            let mut indexes = HashMap::with_capacity(entries.len());
            for (key, item) in mem::take(entries) {
                let index = *indexes.entry(key.clone()).or_insert(entries.len());
                match entries.get_mut(index) {
                    Some((_, earlier_value)) => *earlier_value = item,
                    None => entries.push((key, item)),
                }
            }
            has_duplicates || entries.len() < original_len
        }
        _ => false,
    }
}

fn has_duplicate_keys(entries: &[(Cow<'_, str>, Json<'_>)]) -> bool {
    entries
        .iter()
        .enumerate()
        .any(|(index, (key, _))| entries.iter().take(index).any(|(earlier_key, _)| earlier_key == key))
}

/// Returns whether a value is empty, and so implies no type: null, `[]`, `{}`, or any nesting of those.
#[inline]
pub(super) fn is_empty_value(value: &Json<'_>) -> bool {
    match value {
        Json::Null => true,
        Json::List(items) => items.iter().all(is_empty_value),
        Json::Map(entries) => entries.iter().all(|(_, item)| is_empty_value(item)),
        _ => false,
    }
}

/// Serializes a value as compact JSON.
pub(super) fn text_of(value: &Json<'_>) -> String {
    let mut text = String::new();
    write(value, &mut text);
    text
}

fn write(value: &Json<'_>, out: &mut String) {
    match value {
        Json::List(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write(item, out);
            }
            out.push(']');
        }
        Json::Map(entries) => {
            out.push('{');
            for (index, (key, item)) in entries.iter().enumerate() {
                out.extend([if index == 0 { "" } else { "," }, &quoted(key), ":"]);
                write(item, out);
            }
            out.push('}');
        }
        Json::Unparsed(text) => out.push_str(text),
        scalar => out.push_str(&scalar.to_string()),
    }
}

/// Returns a string as a JSON literal, with quotes and escapes.
pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("every text can be written as JSON")
}
