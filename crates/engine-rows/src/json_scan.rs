//! Finds a value in JSON text without building any values. The scan validates the whole text, so a match that precedes
//! a syntax error does not count.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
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
        b'{' => scan(json, Member(step.key.as_deref()?)),
        b'[' => {
            let index = step.index?;
            let from_end =
                || serde_json::from_str::<Vec<IgnoredAny>>(json).ok()?.len().checked_add_signed(index);
            scan(json, Element(usize::try_from(index).ok().or_else(from_end)?))
        }
        _ => None,
    })
}

fn scan<'j>(json: &'j str, visitor: impl Visitor<'j, Value = Option<&'j RawValue>>) -> Option<&'j str> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let found = deserializer.deserialize_any(visitor).ok()??;
    deserializer.end().ok()?;
    Some(found.get())
}

/// Finds the value of this key in an object.
struct Member<'k>(&'k str);

impl<'j> Visitor<'j> for Member<'_> {
    type Value = Option<&'j RawValue>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'j>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(is_match) = object.next_key_seed(KeyEquals(self.0))? {
            if is_match {
                found = Some(object.next_value()?);
            } else {
                object.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// Compares a key with this one, after its escapes are resolved.
struct KeyEquals<'k>(&'k str);

impl<'j> DeserializeSeed<'j> for KeyEquals<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'j>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for KeyEquals<'_> {
    type Value = bool;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a key")
    }

    fn visit_str<E>(self, key: &str) -> Result<bool, E> {
        Ok(key == self.0)
    }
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
