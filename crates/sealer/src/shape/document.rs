//! Parses a record as JSON for schema inference, and serializes values with their keys in the original order.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem;

use crate::values::json::{Bounds, Json};

/// Longer records are kept as bytes, because their parsed values would need many times their size.
pub(super) const PARSED_BYTES_MAX: usize = 16 << 20;

/// Up to this many keys, comparing all pairs is faster than a map.
const FEW_KEYS: usize = 24;

/// Parses a record. Also returns whether parsing lost information: a duplicate key, or `NaN`.
pub(super) fn parse(bytes: &[u8], bounds: Bounds) -> Option<(Json<'_>, bool)> {
    let (mut value, has_no_number) =
        Json::parse_leniently(bytes.get(..).filter(|all| all.len() <= PARSED_BYTES_MAX)?, bounds)?;
    let has_equal_keys = keep_last_of_equal_keys(&mut value);
    Some((value, has_no_number || has_equal_keys))
}

/// Keeps only the last value of each duplicate key. Returns whether there were duplicates.
fn keep_last_of_equal_keys(value: &mut Json<'_>) -> bool {
    match value {
        Json::List(items) => {
            items.iter_mut().fold(false, |found, item| keep_last_of_equal_keys(item) | found)
        }
        Json::Map(entries) => {
            let found =
                entries.iter_mut().fold(false, |found, (_, item)| keep_last_of_equal_keys(item) | found);
            if entries.len() <= FEW_KEYS && !has_equal_keys(entries) {
                return found;
            }
            let all = entries.len();
            let mut places = HashMap::with_capacity(entries.len());
            for (key, item) in mem::take(entries) {
                let place = *places.entry(key.clone()).or_insert(entries.len());
                match entries.get_mut(place) {
                    Some((_, earlier)) => *earlier = item,
                    None => entries.push((key, item)),
                }
            }
            found || entries.len() < all
        }
        _ => false,
    }
}

fn has_equal_keys(entries: &[(Cow<'_, str>, Json<'_>)]) -> bool {
    entries.iter().enumerate().any(|(at, (key, _))| entries.iter().take(at).any(|(other, _)| other == key))
}

/// Returns whether a value is empty, and so implies no type: null, `[]`, `{}`, or any nesting of those.
#[inline]
pub(super) fn is_void(value: &Json<'_>) -> bool {
    match value {
        Json::Null => true,
        Json::List(items) => items.iter().all(is_void),
        Json::Map(entries) => entries.iter().all(|(_, item)| is_void(item)),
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
            for (place, item) in items.iter().enumerate() {
                out.push_str(if place == 0 { "" } else { "," });
                write(item, out);
            }
            out.push(']');
        }
        Json::Map(entries) => {
            out.push('{');
            for (place, (key, item)) in entries.iter().enumerate() {
                out.extend([if place == 0 { "" } else { "," }, &quoted(key), ":"]);
                write(item, out);
            }
            out.push('}');
        }
        Json::Unbuilt(text) => out.push_str(text),
        single => out.push_str(&single.to_string()),
    }
}

pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("every text can be written as JSON")
}
