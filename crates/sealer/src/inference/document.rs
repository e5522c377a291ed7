//! Parses a record as JSON for schema inference, and serializes values with their keys in the original order.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem;

use crate::values::json::{Json, Limits};

/// Longer records are kept as bytes, because their parsed values would need many times their size.
pub(super) const PARSED_BYTES_MAX: usize = 16 << 20;

/// Up to this many keys, comparing all pairs is faster than a map.
const FEW_KEYS: usize = 24;

/// Parses a record. Also returns whether parsing lost information: a duplicate key, or `NaN`.
pub(super) fn parse(bytes: &[u8], limits: Limits) -> Option<(Json<'_>, bool)> {
    let (mut value, has_non_finite) =
        Json::parse_leniently(bytes.get(..).filter(|all| all.len() <= PARSED_BYTES_MAX)?, limits)?;
    let has_duplicate_keys = deduplicate_keys(&mut value);
    Some((value, has_non_finite || has_duplicate_keys))
}

/// Keeps only the last value of each duplicate key. Returns whether there were duplicates.
fn deduplicate_keys(value: &mut Json<'_>) -> bool {
    match value {
        Json::List(items) => items.iter_mut().fold(false, |found, item| deduplicate_keys(item) | found),
        Json::Map(entries) => {
            let found = entries.iter_mut().fold(false, |found, (_, item)| deduplicate_keys(item) | found);
            if entries.len() <= FEW_KEYS && !has_duplicate_keys(entries) {
                return found;
            }
            let all = entries.len();
            let mut indexes = HashMap::with_capacity(entries.len());
            for (key, item) in mem::take(entries) {
                let index = *indexes.entry(key.clone()).or_insert(entries.len());
                match entries.get_mut(index) {
                    Some((_, earlier)) => *earlier = item,
                    None => entries.push((key, item)),
                }
            }
            found || entries.len() < all
        }
        _ => false,
    }
}

fn has_duplicate_keys(entries: &[(Cow<'_, str>, Json<'_>)]) -> bool {
    entries.iter().enumerate().any(|(at, (key, _))| entries.iter().take(at).any(|(other, _)| other == key))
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

pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("every text can be written as JSON")
}
