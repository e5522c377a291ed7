//! Tells most stored schemas from a new one by their outermost names, without their imports and without a `Value`.

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::avro::resolved::{Resolved, fields, qualified, text};
use crate::json_text::with_exact_numbers;

#[derive(Deserialize)]
struct Outline<'t> {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    name: String,
    namespace: Option<String>,
    #[serde(default)]
    fields: Vec<Field>,
    #[serde(borrow)]
    items: Option<&'t RawValue>,
    #[serde(borrow)]
    values: Option<&'t RawValue>,
}

#[derive(Deserialize)]
struct Field {
    name: String,
}

impl Resolved {
    /// Returns false only if a schema with this text has another identity, whatever it imports.
    pub(crate) fn may_be(&self, text: &str) -> bool {
        self.may_be_type(&self.root, &with_exact_numbers(text))
    }

    fn may_be_type(&self, own: &Value, other: &str) -> bool {
        if let Ok(branches) = serde_json::from_str::<Vec<&RawValue>>(other) {
            return own.as_array().is_some_and(|own| {
                own.len() == branches.len()
                    && own.iter().zip(branches).all(|(own, other)| self.may_be_type(own, other.get()))
            });
        }
        let definition = self.definitions.get(text(own)).unwrap_or(&Value::Null);
        if let Ok(name) = serde_json::from_str::<String>(other) {
            return *own == qualified(&name, "") || definition.get("aliases").is_some();
        }

        let Ok(outline) = serde_json::from_str::<Outline<'_>>(other) else { return true };
        let name = qualified(&outline.name, outline.namespace.as_deref().unwrap_or_default());
        match (outline.kind.as_str(), outline.items, outline.values) {
            ("record" | "error", ..) => {
                let names = fields(definition).iter().map(|field| text(&field["name"]));
                *own == name && names.eq(outline.fields.iter().map(|field| field.name.as_str()))
            }
            ("enum" | "fixed", ..) => *own == name,
            ("array", Some(items), _) => self.may_be_type(&own["items"], items.get()),
            ("map", _, Some(values)) => self.may_be_type(&own["values"], values.get()),
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::avro::Resolved;
    use crate::source::{Format, Source};

    #[test]
    fn only_schemas_with_the_same_outermost_names_need_their_imports() {
        let texts = [
            r#"{"type":"record","name":"R","fields":[]}"#,
            r#"{"type":"record","name":"R","namespace":"n","fields":[]}"#,
            r#"{"type":"record","name":"R","fields":[{"name":"a","type":"Big"}]}"#,
            r#"{"type":"enum","name":"E","symbols":["A"]}"#,
            r#"{"type":"array","items":"Big"}"#,
            r#"{"type":"map","values":"Big"}"#,
            r#"["null","Big"]"#,
            r#"["null","Other"]"#,
            r#""Big""#,
        ];
        for own in texts {
            let resolved = Resolved::new(&Source::new(Format::Avro, own)).unwrap();
            for other in texts {
                assert_eq!(resolved.may_be(other), own == other, "{own} and {other}");
            }
        }
    }
}
