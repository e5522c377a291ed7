//! Flattens a struct into one named value for each field, for the vertical layout.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Deeper structs stay JSON.
const DEPTH_MAX: usize = 16;

/// A name, and a value or NULL.
pub(super) type Field = (String, Option<String>);

/// Appends the fields of a struct, given as JSON, with names such as `properties.mag`.
pub(super) fn flatten(name: String, json: &str, fields: &mut Vec<Field>) {
    flatten_at(0, name, json, fields);
}

fn flatten_at(depth: usize, name: String, json: &str, fields: &mut Vec<Field>) {
    match serde_json::from_str(json) {
        Ok(Members(members)) if !members.is_empty() && depth < DEPTH_MAX => {
            for (key, value) in members {
                flatten_at(depth + 1, format!("{name}.{}", quote_key(key)), value.get(), fields);
            }
        }
        // A string loses its quotes. Anything else keeps its text, so that a number keeps all its digits.
        _ => fields.push((name, serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned())))),
    }
}

/// Quotes a key as SQL does, so that the key `a.b` differs from the field `b` of `a`.
fn quote_key(key: String) -> String {
    if !key.is_empty() && key.chars().all(|letter| letter.is_alphanumeric() || letter == '_') {
        key
    } else {
        format!("\"{}\"", key.replace('"', "\"\""))
    }
}

/// The members of a JSON object, in their order.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for Members<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'a> Visitor<'a> for Members<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
