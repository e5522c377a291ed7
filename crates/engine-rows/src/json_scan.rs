//! Finds a value in JSON text without building any values. The scan validates the whole text, so a match that precedes
//! a syntax error does not count.

use std::fmt;

use serde::de::{DeserializeOwned, Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// One segment of a path: a key in an object, or an index in an array. That of a JSON Pointer or a list can be both.
pub(crate) struct Step {
    pub(crate) key: Option<String>,
    pub(crate) index: Option<isize>,
}

impl Step {
    pub(crate) fn from_key(key: &str) -> Step {
        Step { key: Some(key.to_owned()), index: None }
    }

    pub(crate) fn from_index(index: &str) -> Step {
        Step { key: None, index: index.parse().ok() }
    }
}

/// Returns the raw JSON at a path, or `None` if the path is missing or the JSON is invalid. A negative index counts
/// from the end, and the last of duplicate keys wins.
pub(crate) fn value_at_path<'j>(json: &'j str, steps: &[Step]) -> Option<&'j str> {
    steps.iter().try_fold(json.trim(), |json, step| match json.as_bytes().first()? {
        b'{' => member(json, step.key.as_deref()?),
        b'[' => {
            let index = step.index?;
            let from_end =
                || serde_json::from_str::<Vec<IgnoredAny>>(json).ok()?.len().checked_add_signed(index);
            element(json, usize::try_from(index).ok().or_else(from_end)?)
        }
        _ => None,
    })
}

/// Finds the value of this key in an object. Strings without escapes and positive integers are most of an event's
/// attributes, and are skipped here. All other values are left to `serde_json`.
fn member<'j>(json: &'j str, key: &str) -> Option<&'j str> {
    let mut found = None;
    let mut rest = after(b'{', json.as_bytes())?;
    loop {
        let is_match;
        (is_match, rest) = match plain_string(rest) {
            Some((name, rest)) => (name == key.as_bytes(), rest),
            None => parse::<String>(rest).map(|(name, rest)| (name == key, rest))?,
        };
        let value = after(b':', rest)?;
        rest = skip_value(value)?;
        if is_match {
            found = Some(json.len() - value.len()..json.len() - rest.len());
        }
        match after(b',', rest) {
            Some(next) => rest = next,
            None => return json.get(found.filter(|_| after(b'}', rest).is_some_and(<[u8]>::is_empty))?),
        }
    }
}

/// Skips a delimiter and the whitespace around it.
#[inline]
fn after(delimiter: u8, json: &[u8]) -> Option<&[u8]> {
    match json {
        [first, rest @ ..] if *first == delimiter => Some(skip_whitespace(rest)),
        _ => skip_whitespace(json).strip_prefix(&[delimiter]).map(skip_whitespace),
    }
}

#[inline]
fn skip_whitespace(mut json: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] = json {
        json = rest;
    }
    json
}

#[inline]
fn skip_value(json: &[u8]) -> Option<&[u8]> {
    if let Some((_, rest)) = plain_string(json) {
        return Some(rest);
    }
    if let [b'1'..=b'9', digits @ ..] = json
        && let rest @ [b',' | b'}', ..] =
            digits.get(digits.iter().position(|byte| !byte.is_ascii_digit())?..)?
    {
        return Some(rest);
    }
    parse::<IgnoredAny>(json).map(|(_, rest)| rest)
}

/// If `json` starts with a string without escapes, returns its content and what follows it. Tests eight bytes at a time.
#[inline]
fn plain_string(json: &[u8]) -> Option<(&[u8], &[u8])> {
    const ONES: u64 = u64::MAX / 0xFF;
    // Sets the high bit of the first byte that is below `limit`, and of no earlier byte.
    let below = |word: u64, limit: u8| word.wrapping_sub(ONES * u64::from(limit)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let content = json.strip_prefix(b"\"")?;
    let mut rest = content;
    let offset = loop {
        let Some((word, next)) = rest.split_first_chunk() else {
            break rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
        };
        let word = u64::from_le_bytes(*word);
        let special = equal(word, b'"') | equal(word, b'\\') | below(word, b' ');
        if special != 0 {
            break special.trailing_zeros() as usize / 8;
        }
        rest = next;
    };
    let (content, rest) = content.split_at_checked(content.len() - rest.len() + offset)?;
    Some((content, rest.strip_prefix(b"\"")?))
}

/// Returns the value at the start of `json`, and what follows it.
fn parse<T: DeserializeOwned>(json: &[u8]) -> Option<(T, &[u8])> {
    let mut values = serde_json::Deserializer::from_slice(json).into_iter();
    let value = values.next()?.ok()?;
    Some((value, json.get(values.byte_offset()..)?))
}

fn element(json: &str, index: usize) -> Option<&str> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let found = deserializer.deserialize_any(Element(index)).ok()??;
    deserializer.end().ok()?;
    Some(found.get())
}

/// Finds the element with this index in an array.
struct Element(usize);

impl<'j> Visitor<'j> for Element {
    type Value = Option<&'j RawValue>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'j>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        for _ in 0..self.0 {
            if array.next_element::<IgnoredAny>()?.is_none() {
                return Ok(None);
            }
        }
        let found = array.next_element()?;
        while array.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }
}
