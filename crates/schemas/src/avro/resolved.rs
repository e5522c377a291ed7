//! `Resolved`: an Avro schema with its imports, in a form that is the same for all of its spellings.
//!
//! Unlike the specification's Parsing Canonical Form, it keeps every attribute that Java's parser keeps. The library's
//! schemas lose some, such as those of primitive types.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde_json::{Map, Value, json};

use crate::avro::parse;
use crate::json_text::{marked_number, with_exact_numbers};
use crate::source::{FIELDS_MAX, Source, TYPES_MAX};

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Java's parser drops these wherever the specification gives them no meaning.
const RESERVED: [&str; 9] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

/// The library's parser compares each branch of a union with the others.
const BRANCHES_MAX: usize = 1000;

/// A type is JSON as in a schema. A named one is only its full name, and a primitive one without attributes its name.
#[derive(Debug)]
pub(crate) struct Resolved {
    pub(super) root: Value,
    /// By full name.
    pub(super) definitions: BTreeMap<String, Value>,
}

#[derive(Default)]
struct Resolver {
    definitions: BTreeMap<String, Value>,
    /// The full name for each name and alias that has been defined.
    names: HashMap<String, String>,
}

impl Resolved {
    pub(crate) fn new(source: &Source) -> Result<Resolved, String> {
        let mut resolver = Resolver::default();
        for (_, text) in &source.imports {
            resolver.resolve(parse(&with_exact_numbers(text))?, "");
        }
        let root = resolver.resolve(parse(&with_exact_numbers(&source.text))?, "");

        // The definitions of imports count only as far as they are used.
        let mut definitions = BTreeMap::new();
        let mut unvisited = names_in(&root);
        while let Some(name) = unvisited.pop() {
            if let Some(definition) = resolver.definitions.remove(&name) {
                unvisited.extend(fields(&definition).iter().flat_map(|field| names_in(&field["type"])));
                definitions.insert(name, definition);
            }
        }
        Ok(Resolved { root, definitions })
    }

    /// Returns a text that is equal exactly for schemas with the same meaning and attributes.
    pub(crate) fn identity(&self) -> String {
        json!([self.root, self.definitions]).to_string()
    }

    pub(crate) fn ensure_size(&self) -> Result<(), String> {
        let members = |definition: &Value| fields(definition).len() + list(&definition["symbols"]).len();
        if self.definitions.len() > TYPES_MAX
            || self.definitions.values().map(members).sum::<usize>() > FIELDS_MAX
        {
            return Err(format!(
                "a schema can have at most {TYPES_MAX} named types, and {FIELDS_MAX} fields and symbols"
            ));
        }
        let field_types = self.definitions.values().flat_map(fields).map(|field| &field["type"]);
        if field_types.chain([&self.root]).any(has_large_union) {
            return Err(format!("a union can have at most {BRANCHES_MAX} branches"));
        }
        Ok(())
    }

    /// Returns the kind of a type, such as `int`, `record` or `union`, and the JSON that has its attributes.
    pub(super) fn kind<'r>(&'r self, own: &'r Value) -> (&'r str, &'r Value) {
        let name = match own {
            Value::Array(_) => return ("union", own),
            Value::Object(_) if own.get("items").is_some() => return ("array", own),
            Value::Object(_) if own.get("values").is_some() => return ("map", own),
            Value::Object(_) => text(&own["type"]),
            _ => text(own),
        };
        match self.definitions.get(name).filter(|_| !PRIMITIVES.contains(&name)) {
            Some(definition) if definition["type"] == "error" => ("record", definition),
            Some(definition) => (text(&definition["type"]), definition),
            None => (name, own),
        }
    }
}

impl Resolver {
    fn resolve(&mut self, json: Value, namespace: &str) -> Value {
        let mut attributes = match json {
            Value::String(name) => return self.full_name(&name, namespace).into(),
            Value::Array(branches) => {
                return branches.into_iter().map(|own| self.resolve(own, namespace)).collect();
            }
            Value::Object(attributes) => attributes,
            invalid => return invalid,
        };
        let kind = match attributes.remove("type").unwrap_or_default() {
            Value::String(kind) => kind,
            nested => return self.resolve(nested, namespace),
        };

        let inner_key = match kind.as_str() {
            "record" | "error" | "enum" | "fixed" => return self.define(&kind, attributes, namespace).into(),
            "array" => Some("items"),
            "map" => Some("values"),
            _ => None,
        };
        attributes.retain(|key, _| !RESERVED.contains(&key.as_str()) || Some(key.as_str()) == inner_key);
        if let Some(inner) = inner_key.and_then(|key| attributes.get_mut(key)) {
            *inner = self.resolve(inner.take(), namespace);
            attributes.insert("type".to_owned(), kind.into());
            return attributes.into();
        }

        let name = self.full_name(&kind, namespace);
        if attributes.is_empty() {
            return name.into();
        }
        attributes.insert("type".to_owned(), name.into());
        attributes.into()
    }

    /// Adds the definition of a named type, and returns its full name.
    fn define(&mut self, kind: &str, mut attributes: Map<String, Value>, outer_namespace: &str) -> String {
        let given_namespace = attributes.get("namespace").and_then(Value::as_str).unwrap_or(outer_namespace);
        let name = qualified(attributes.get("name").map_or("", text), given_namespace);
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);

        let own_key = match kind {
            "enum" => "symbols",
            "fixed" => "size",
            _ => "fields",
        };
        attributes.retain(|key, _| {
            !RESERVED.contains(&key.as_str()) || [own_key, "aliases", "doc"].contains(&key.as_str())
        });
        attributes.insert("type".to_owned(), kind.into());
        attributes.insert("name".to_owned(), name.clone().into());
        remove_unset(&mut attributes, |alias| qualified(alias, namespace));

        for alias in attributes.get("aliases").map_or_default(list) {
            self.names.entry(text(alias).to_owned()).or_insert_with(|| name.clone());
        }
        self.names.insert(name.clone(), name.clone());
        if let Some(Value::Array(fields)) = attributes.get_mut("fields") {
            for field in fields.iter_mut().filter_map(Value::as_object_mut) {
                self.resolve_field(field, namespace);
            }
        }

        self.definitions.insert(name.clone(), attributes.into());
        name
    }

    fn resolve_field(&mut self, field: &mut Map<String, Value>, namespace: &str) {
        remove_unset(field, str::to_owned);
        if let Some(order) = field.remove("order").map(|order| text(&order).to_ascii_lowercase())
            && order != "ascending"
        {
            field.insert("order".to_owned(), order.into());
        }
        if let Some(default) = field.get_mut("default") {
            respell_numbers(default);
        }
        if let Some(own) = field.get_mut("type") {
            *own = self.resolve(own.take(), namespace);
        }
    }

    fn full_name(&self, name: &str, namespace: &str) -> String {
        if PRIMITIVES.contains(&name) {
            return name.to_owned();
        }
        let within = qualified(name, namespace);
        self.names.get(&within).or(self.names.get(name)).cloned().unwrap_or(within)
    }
}

pub(super) fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}

pub(super) fn list(json: &Value) -> &[Value] {
    json.as_array().map_or_default(Vec::as_slice)
}

pub(super) fn fields(definition: &Value) -> &[Value] {
    list(&definition["fields"])
}

pub(super) fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// Removes a `doc` or `aliases` that says nothing, and sorts the aliases.
fn remove_unset(attributes: &mut Map<String, Value>, full_alias: impl Fn(&str) -> String) {
    attributes.retain(|key, value| key != "doc" || !value.is_null());
    let aliases = attributes.remove("aliases").unwrap_or_default();
    let aliases: BTreeSet<String> = list(&aliases).iter().map(|alias| full_alias(text(alias))).collect();
    if !aliases.is_empty() {
        attributes.insert("aliases".to_owned(), json!(aliases));
    }
}

/// Clients print the default of a `double` as `1` or as `1.0`, and round it. But `-0.0` is another double than `0.0`.
fn respell_numbers(json: &mut Value) {
    if let Some(Ok(rounded)) = marked_number(json).map(str::parse::<f64>) {
        *json = rounded.into();
    }
    match json {
        Value::Array(items) => items.iter_mut().for_each(respell_numbers),
        Value::Object(entries) => entries.values_mut().for_each(respell_numbers),
        Value::Number(number) => {
            let text = number.to_string();
            if let Some(Ok(whole)) =
                text.strip_suffix(".0").filter(|whole| *whole != "-0").map(str::parse::<i64>)
            {
                *json = whole.into();
            }
        }
        _ => {}
    }
}

/// Returns the types that a type without a name consists of.
fn parts(own: &Value) -> &[Value] {
    match own.get("items").or(own.get("values")).or(own.get("type")) {
        Some(inner) => std::slice::from_ref(inner),
        None => list(own),
    }
}

fn names_in(own: &Value) -> Vec<String> {
    match own {
        Value::String(name) => vec![name.clone()],
        _ => parts(own).iter().flat_map(names_in).collect(),
    }
}

fn has_large_union(own: &Value) -> bool {
    parts(own).len() > BRANCHES_MAX || parts(own).iter().any(has_large_union)
}
