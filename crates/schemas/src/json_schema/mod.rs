//! The columns of a JSON Schema. Its values are JSON already, and are not validated.

mod compatibility;
mod containers;
mod forms;
mod links;
mod patterns;

use serde_json::Value;

use crate::column::{self, Column, Layout};
use crate::json_text::with_exact_numbers;
use crate::source::Source;

/// The most `$ref`s and wrappers that lead to one type. They may form a cycle.
const INDIRECTIONS_MAX: usize = 32;

/// The types of Kafka Connect and Debezium that are sent as integers, by the `title` of their schema.
const CONNECT_TYPES: [(&str, &str); 6] = [
    ("org.apache.kafka.connect.data.Date", "date(days)"),
    ("org.apache.kafka.connect.data.Timestamp", "time(ms)"),
    ("io.debezium.time.Date", "date(days)"),
    ("io.debezium.time.Timestamp", "local_time(ms)"),
    ("io.debezium.time.MicroTimestamp", "local_time(us)"),
    ("io.debezium.time.NanoTimestamp", "local_time(ns)"),
];

#[derive(Debug, PartialEq)]
pub(crate) struct JsonSchema {
    root: Value,
    imports: Vec<(String, Value)>,
}

/// A type, with the document against which its `$ref`s resolve.
#[derive(Clone, Copy)]
struct Type<'s> {
    document: &'s Value,
    json: &'s Value,
}

impl PartialEq for Type<'_> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.json, other.json)
    }
}

impl JsonSchema {
    pub(crate) fn compile(source: &Source) -> Result<JsonSchema, String> {
        let parse = |text: &str| match serde_json::from_str(text) {
            Ok(json @ (Value::Object(_) | Value::Bool(_))) => Ok(json),
            Ok(_) => Err("a JSON schema is an object or a boolean".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        let imports = source.imports.iter().map(|(name, text)| Ok((name.clone(), parse(text)?)));
        Ok(JsonSchema { root: parse(&source.text)?, imports: imports.collect::<Result<_, String>>()? })
    }

    /// Compiles a schema to be compared with others, for which no number may be rounded.
    pub(crate) fn compile_exactly(source: &Source) -> Result<JsonSchema, String> {
        let exact = |text: &str| with_exact_numbers(text).into_owned();
        let imports = source.imports.iter().map(|(name, text)| (name.clone(), exact(text))).collect();
        JsonSchema::compile(&Source { format: source.format, text: exact(&source.text), imports })
    }

    /// Returns the schema without whitespace, and with sorted keys.
    pub(crate) fn identity(&self) -> String {
        self.root.to_string()
    }

    pub(crate) fn columns(&self, may_nest: &dyn Fn(&str) -> bool) -> Vec<Column> {
        let root = self.resolve(Type { document: &self.root, json: &self.root });
        // Any other value is not wrapped in an object, and so has no columns.
        if !matches!(self.layout(root), Layout::Struct(_)) {
            return Vec::new();
        }
        column::columns(root, &|own| self.layout(*own), may_nest)
    }

    fn layout<'s>(&'s self, Type { document, json }: Type<'s>) -> Layout<Type<'s>> {
        let text = |key: &str| json.get(key).and_then(Value::as_str);
        let within = |json| self.resolve(Type { document, json });
        let names: Vec<&str> = match json.get("type") {
            Some(Value::Array(names)) => {
                names.iter().filter_map(Value::as_str).filter(|name| *name != "null").collect()
            }
            _ => text("type").into_iter().collect(),
        };
        let connect_type = CONNECT_TYPES.iter().find(|(title, _)| Some(*title) == text("title"));
        let parameter = |name: &str| json.get("connect.parameters")?.get(name)?.as_str()?.parse().ok();

        match (names.as_slice(), json.get("properties"), json.get("items")) {
            (["integer"], ..) => Layout::of(connect_type.map_or("long", |(_, kind)| kind)),
            (["number"], ..) if let Some(scale) = parameter("scale") => {
                Layout::decimal(parameter("connect.decimal.precision").unwrap_or(38), scale)
            }
            (["number"], ..) => Layout::of("double"),
            (["boolean"], ..) => Layout::of("bool"),
            (["string"], ..) => Layout::of(match (text("format"), text("title")) {
                (Some("date-time"), _) | (_, Some("io.debezium.time.ZonedTimestamp")) => "time",
                (Some("date"), _) => "date",
                _ => "text",
            }),
            (["object"] | [], Some(Value::Object(properties)), _) => {
                Layout::Struct(properties.iter().map(|(key, json)| (key.clone(), within(json))).collect())
            }
            (["array"], _, Some(items @ Value::Object(_))) => Layout::List(within(items)),
            ([] | ["null"], ..) if alternatives(json).is_empty() => Layout::Unknown,
            _ => Layout::of("json"),
        }
    }

    /// Follows `$ref`s, and alternatives of which only one is not null.
    fn resolve<'s>(&'s self, mut own: Type<'s>) -> Type<'s> {
        for _ in 0..INDIRECTIONS_MAX {
            let next = match (own.json.get("$ref").and_then(Value::as_str), alternatives(own.json).as_slice())
            {
                (Some(reference), _) => self.find(own.document, reference),
                (None, &[json]) if own.json.get("properties").is_none() => Some(Type { json, ..own }),
                _ => None,
            };
            let Some(next) = next else { break };
            own = next;
        }
        own
    }

    fn find<'s>(&'s self, mut document: &'s Value, reference: &str) -> Option<Type<'s>> {
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        if !name.is_empty() {
            let documents = self.imports.iter().map(|(_, import)| import).chain([&self.root]);
            let by_id = || documents.into_iter().find(|own| own["$id"] == name || own["id"] == name);
            let by_name = self.imports.iter().find(|(known, _)| known == name).map(|(_, import)| import);
            document = by_name.or_else(by_id)?;
        }
        Some(Type { document, json: document.pointer(pointer)? })
    }
}

/// Returns the members of `oneOf` or `anyOf` that are not null.
fn alternatives(json: &Value) -> Vec<&Value> {
    let members = json.get("oneOf").or(json.get("anyOf")).and_then(Value::as_array);
    members
        .into_iter()
        .flatten()
        .filter(|member| member.get("type").is_none_or(|name| name != "null"))
        .collect()
}
