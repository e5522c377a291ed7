//! Compares the properties of objects and the items of arrays.
//!
//! A container is *open* if it allows anything beside the members that it lists, and *closed* if it allows nothing. So a
//! new optional property is compatible only with a closed object: an open one could have had that key with any type.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;

use crate::json_schema::compatibility::{BYTES_PER_STEP, Checker, Verdict, ensure};
use crate::json_schema::forms::{Form, Node, list};
use crate::json_schema::patterns::may_overlap;

impl<'s> Checker<'s> {
    pub(super) fn object(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let read = reader.json();
        let written = writer.json();
        let names: BTreeSet<&str> = keys(&read["properties"]).chain(keys(&written["properties"])).collect();
        self.spend(names.len() + names.iter().map(|name| name.len()).sum::<usize>() / BYTES_PER_STEP)?;
        self.required(reader, writer)?;
        for name in names {
            self.property(reader, writer, name).map_err(|reason| format!("{reason} in {name:?}"))?;
        }
        self.pattern_properties(reader, writer)?;
        self.dependencies(reader, writer)?;
        self.others("ADDITIONAL_PROPERTIES", other_properties(reader), other_properties(writer))
    }

    fn required(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let read = reader.json();
        let written = writer.json();
        self.spend_on([&read["required"], &written["required"]])?;
        let was_required: HashSet<&Value> = list(&written["required"]).iter().collect();

        for name in list(&read["required"]).iter().filter(|name| !was_required.contains(name)) {
            let Some(property) = name.as_str().and_then(|name| read["properties"].get(name)) else {
                continue;
            };
            let target = match self.simplified(reader.child(property))? {
                (_, Form::Refined([target, _])) | (target, _) => target,
            };
            let has_default = property.get("default").or(target.json().get("default")).is_some();
            ensure(has_default, &format!("REQUIRED_ATTRIBUTE_ADDED in {name}"))?;
        }
        Ok(())
    }

    fn dependencies(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let read = reader.json();
        let written = writer.json();
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, dependency) in read[keyword].as_object().into_iter().flatten() {
                let earlier = written[keyword].get(name).unwrap_or(&Value::Null);
                self.spend(1 + name.len() / BYTES_PER_STEP)?;
                match dependency {
                    Value::Array(names) => {
                        self.spend_on([dependency, earlier])?;
                        let known: HashSet<&Value> = list(earlier).iter().collect();
                        ensure(names.iter().all(|name| known.contains(name)), "DEPENDENCY_ARRAY_EXTENDED")?;
                    }
                    _ if earlier.is_null() || earlier.is_array() => {
                        return Err("DEPENDENCY_SCHEMA_ADDED".to_owned());
                    }
                    _ => self.check(reader.child(dependency), writer.child(earlier))?,
                }
            }
        }
        Ok(())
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
        let Err(reason) = self.check(reader, writer) else { return Ok(()) };
        Err(match (is_listed, self.simplified(reader)?.1, self.simplified(writer)?.1) {
            ([true, false], _, Form::Anything) => format!("{noun}_ADDED_TO_OPEN_CONTENT_MODEL"),
            ([false, true], Form::Nothing, _) => format!("{noun}_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
            _ => reason,
        })
    }

    /// Compares what is allowed beside the listed members.
    fn others(&mut self, noun: &str, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let change = if matches!(self.simplified(reader)?.1, Form::Nothing) { "REMOVED" } else { "NARROWED" };
        ensure(self.check(reader, writer).is_ok(), &format!("{noun}_{change}"))
    }

    /// Compares a property that at least one of two objects lists.
    fn property(&mut self, reader: Node<'s>, writer: Node<'s>, name: &str) -> Verdict {
        let is_listed = [reader, writer].map(|own| own.json()["properties"].get(name).is_some());
        // `pattern_properties` compares the writer's patterns, so they need not be compiled for a name that both list.
        let skipped =
            if is_listed == [true, true] { &writer.json()["patternProperties"] } else { &Value::Null };
        let demands = self.demands(reader, name, skipped)?;
        let guarantees = self.demands(writer, name, skipped)?;
        for demand in demands {
            let mut verdict = Ok(());
            for guarantee in guarantees.iter().rev() {
                verdict = self.member("PROPERTY", [demand, *guarantee], is_listed);
                if verdict.is_ok() {
                    break;
                }
            }
            verdict?;
        }
        Ok(())
    }

    /// Returns the schemas that an object has for the values of a key. There is at least one, and all apply.
    fn demands(&mut self, object: Node<'s>, name: &str, skipped: &Value) -> Result<Vec<Node<'s>>, String> {
        let listed = object.json()["properties"].get(name);
        let mut schemas: Vec<Node<'s>> = listed.map(|listed| object.child(listed)).into_iter().collect();
        for (pattern, schema) in patterns(object) {
            self.spend(1 + pattern.len() / BYTES_PER_STEP)?;
            if skipped.get(pattern).is_none() && self.is_match(pattern, name)? {
                schemas.push(schema);
            }
        }
        if schemas.is_empty() {
            schemas.push(other_properties(object));
        }
        Ok(schemas)
    }

    /// Compares the properties that neither object lists, but a pattern matches.
    fn pattern_properties(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        for (pattern, schema) in patterns(reader) {
            self.spend(pattern.len() / BYTES_PER_STEP)?;
            let within = |reason| format!("{reason} in the pattern {pattern:?}");
            if let Some(earlier) = writer.json()["patternProperties"].get(pattern) {
                self.check(schema, writer.child(earlier)).map_err(within)?;
                continue;
            }
            self.member("PROPERTY", [schema, other_properties(writer)], [true, false]).map_err(within)?;
            for (other, earlier) in patterns(writer) {
                self.spend(1 + (pattern.len() + other.len()) / BYTES_PER_STEP)?;
                if may_overlap(pattern, other) {
                    let overlap = |reason| format!("{}, which may overlap {other:?}", within(reason));
                    self.check(schema, earlier).map_err(overlap)?;
                }
            }
        }

        for (pattern, earlier) in patterns(writer) {
            self.spend(1 + pattern.len() / BYTES_PER_STEP)?;
            if reader.json()["patternProperties"].get(pattern).is_none() {
                self.member("PROPERTY", [other_properties(reader), earlier], [false, true])
                    .map_err(|reason| format!("{reason} in the pattern {pattern:?}"))?;
            }
        }
        Ok(())
    }
}

fn patterns(object: Node<'_>) -> impl Iterator<Item = (&str, Node<'_>)> {
    let patterns = object.json()["patternProperties"].as_object().into_iter().flatten();
    patterns.map(move |(pattern, schema)| (pattern.as_str(), object.child(schema)))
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
