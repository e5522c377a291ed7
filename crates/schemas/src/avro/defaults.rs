//! Checks that the default of each field has the field's type, as Java's parser does.

use serde_json::Value;

use crate::avro::resolved::{Resolved, fields, list, text};

/// Nested unions of records take exponential time to try.
const STEPS_MAX: usize = 1_000_000;

impl Resolved {
    pub(crate) fn ensure_defaults(&self) -> Result<(), String> {
        let mut steps_left = STEPS_MAX;
        for (name, definition) in &self.definitions {
            for field in fields(definition) {
                if field
                    .get("default")
                    .is_some_and(|default| !self.fits(&field["type"], default, &mut steps_left))
                {
                    return Err(format!(
                        "Invalid default for field {} of {name}: it is no value of the field's type",
                        text(&field["name"])
                    ));
                }
            }
        }
        Ok(())
    }

    fn fits(&self, own: &Value, value: &Value, steps_left: &mut usize) -> bool {
        let Some(left) = steps_left.checked_sub(1) else { return false };
        *steps_left = left;

        let (kind, own) = self.kind(own);
        match (kind, value) {
            // Before version 1.12, Avro allowed only the first branch.
            ("union", _) => list(own).iter().any(|branch| self.fits(branch, value, steps_left)),
            ("null", Value::Null)
            | ("boolean", Value::Bool(_))
            | ("float" | "double", Value::Number(_))
            | ("string" | "bytes" | "enum" | "fixed", Value::String(_)) => true,
            ("float" | "double", Value::String(number)) => number.parse::<f64>().is_ok(),
            // `-0` is read as a double.
            ("int" | "long", _) if value.as_f64() == Some(0.0) => true,
            ("int", _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            ("long", _) => value.is_i64(),
            ("array", Value::Array(items)) => {
                items.iter().all(|item| self.fits(&own["items"], item, steps_left))
            }
            ("map", Value::Object(entries)) => {
                entries.values().all(|item| self.fits(&own["values"], item, steps_left))
            }
            ("record", Value::Object(entries)) => {
                fields(own).iter().all(|field| match entries.get(text(&field["name"])) {
                    Some(item) => self.fits(&field["type"], item, steps_left),
                    None => field.get("default").is_some(),
                })
            }
            _ => false,
        }
    }
}
