//! Compares the properties of objects and the items of arrays.
//!
//! A container is *open* if it allows anything beside the members that it lists, and *closed* if it allows nothing. So a
//! new optional property is compatible only with a closed object: an open one could have had that key with any type.

use std::collections::{BTreeSet, HashSet};

use regex::RegexBuilder;
use serde_json::Value;

use crate::json_schema::compatibility::{Checker, Verdict, ensure};
use crate::json_schema::forms::{Form, Node, list};

const PATTERN_BYTES_MAX: usize = 1 << 20;

/// What compiling a pattern counts, in comparisons of two schemas.
const PATTERN_STEPS: usize = 100;

impl<'s> Checker<'s> {
    pub(super) fn object(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let read = reader.json();
        let written = writer.json();
        let names: BTreeSet<&str> = keys(&read["properties"]).chain(keys(&written["properties"])).collect();
        let was_required: HashSet<&Value> = list(&written["required"]).iter().collect();
        self.spend(names.len() + list(&read["required"]).len())?;

        for name in list(&read["required"]).iter().filter(|name| !was_required.contains(name)) {
            let property = name.as_str().and_then(|name| read["properties"].get(name));
            let lacks_default = |own: &Value| {
                own.get("default").or(reader.child(own).simplified().0.json().get("default")).is_none()
            };
            ensure(!property.is_some_and(lacks_default), &format!("REQUIRED_ATTRIBUTE_ADDED in {name}"))?;
        }

        for name in names {
            let pair = [self.property(reader, name)?, self.property(writer, name)?];
            let is_listed = [read, written].map(|own| own["properties"].get(name).is_some());
            self.member("PROPERTY", pair, is_listed).map_err(|reason| format!("{reason} in {name:?}"))?;
        }

        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, dependency) in read[keyword].as_object().into_iter().flatten() {
                let earlier = written[keyword].get(name).unwrap_or(&Value::Null);
                match dependency {
                    Value::Array(names) => {
                        self.spend(names.len() * list(earlier).len() / 100)?;
                        ensure(
                            names.iter().all(|name| list(earlier).contains(name)),
                            "DEPENDENCY_ARRAY_EXTENDED",
                        )?;
                    }
                    _ if earlier.is_null() || earlier.is_array() => {
                        return Err("DEPENDENCY_SCHEMA_ADDED".to_owned());
                    }
                    _ => self.check(reader.child(dependency), writer.child(earlier))?,
                }
            }
        }
        self.others("ADDITIONAL_PROPERTIES", other_properties(reader), other_properties(writer))
    }

    pub(super) fn array(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let is_unique = |own: Node<'s>| own.json()["uniqueItems"] == true;
        ensure(!is_unique(reader) || is_unique(writer), "UNIQUE_ITEMS_ADDED")?;

        let tuples = [reader, writer].map(tuple);
        for index in 0..tuples[0].len().max(tuples[1].len()) {
            let item = |own: Node<'s>| {
                tuple(own).get(index).map_or_else(|| other_items(own), |item| own.child(item))
            };
            self.member("ITEM", [item(reader), item(writer)], tuples.map(|items| index < items.len()))
                .map_err(|reason| format!("{reason} in item {index}"))?;
        }

        if tuples.iter().all(|items| items.is_empty()) {
            return self
                .check(other_items(reader), other_items(writer))
                .map_err(|reason| format!("{reason} in the items"));
        }
        self.others("ADDITIONAL_ITEMS", other_items(reader), other_items(writer))
    }

    /// Compares a property or an item. Both arrays have the reader first.
    fn member(&mut self, noun: &str, [reader, writer]: [Node<'s>; 2], is_listed: [bool; 2]) -> Verdict {
        self.check(reader, writer).map_err(|reason| {
            match (is_listed, reader.simplified().1, writer.simplified().1) {
                ([true, false], _, Form::Anything) => format!("{noun}_ADDED_TO_OPEN_CONTENT_MODEL"),
                ([false, true], Form::Nothing, _) => format!("{noun}_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
                _ => reason,
            }
        })
    }

    /// Compares what is allowed beside the listed members.
    fn others(&mut self, noun: &str, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let change = if matches!(reader.simplified().1, Form::Nothing) { "REMOVED" } else { "NARROWED" };
        ensure(self.check(reader, writer).is_ok(), &format!("{noun}_{change}"))
    }

    /// Returns the schema that an object has for the values of a key.
    fn property(&mut self, object: Node<'s>, name: &str) -> Result<Node<'s>, String> {
        if let Some(listed) = object.json()["properties"].get(name) {
            return Ok(object.child(listed));
        }
        for (pattern, schema) in object.json()["patternProperties"].as_object().into_iter().flatten() {
            self.spend(PATTERN_STEPS)?;
            let compiled = RegexBuilder::new(pattern).size_limit(PATTERN_BYTES_MAX).build();
            let unsupported =
                |_| format!("the pattern {pattern:?} cannot be checked, so its subject needs the level NONE");
            if compiled.map_err(unsupported)?.is_match(name) {
                return Ok(object.child(schema));
            }
        }
        Ok(other_properties(object))
    }
}

fn keys(json: &Value) -> impl Iterator<Item = &str> {
    json.as_object().into_iter().flatten().map(|(key, _)| key.as_str())
}

fn other_properties(object: Node<'_>) -> Node<'_> {
    let json = object.json();
    object.child(json.get("additionalProperties").unwrap_or(&json["unevaluatedProperties"]))
}

/// Returns the schemas of the first items. Before the draft of 2020, they were a list in `items`.
fn tuple(array: Node<'_>) -> &[Value] {
    list(array.json().get("prefixItems").unwrap_or(&array.json()["items"]))
}

fn other_items(array: Node<'_>) -> Node<'_> {
    let json = array.json();
    let items = json.get("items").filter(|items| !items.is_array());
    array.child(items.or(json.get("additionalItems")).unwrap_or(&json["unevaluatedItems"]))
}
