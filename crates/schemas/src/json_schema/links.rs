//! `Links`: the schema that each `$ref` of a document and its imports leads to.

use std::collections::HashMap;
use std::hash::Hash;
use std::ptr;

use serde_json::Value;

use crate::json_schema::JsonSchema;

/// Each relative URI repeats its base. A longer one is never resolved.
const URI_BYTES_MAX: usize = 500;

/// The values of these keywords are data, in which `$id` and `$ref` mean nothing.
const DATA: [&str; 4] = ["const", "enum", "default", "examples"];

/// The keys within these keywords are names, and not keywords.
const MAPS: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];

/// By the address of the schema that has the `$ref`. One that cannot be resolved is missing.
pub(super) struct Links<'s>(HashMap<*const Value, Link<'s>>);

#[derive(Clone, Copy)]
pub(super) struct Link<'s> {
    pub(super) target: &'s Value,
    /// Up to draft 7, the keywords beside a `$ref` are ignored.
    pub(super) ignores_siblings: bool,
}

/// A document, or a schema within it that has a URI of its own.
struct Resource<'s> {
    uri: Option<String>,
    json: &'s Value,
    document: &'s Value,
}

/// A resource is known by its index. A name that two different schemas claim has `None`.
#[derive(Default)]
struct Index<'s> {
    resources: Vec<Resource<'s>>,
    imports: HashMap<&'s str, usize>,
    uris: HashMap<String, Option<(usize, &'s Value)>>,
    anchors: HashMap<(usize, &'s str), Option<(usize, &'s Value)>>,
    referrers: Vec<(usize, &'s Value)>,
}

impl<'s> Links<'s> {
    pub(super) fn new(schema: &'s JsonSchema) -> Links<'s> {
        let mut index = Index::default();
        for (name, document) in &schema.imports {
            index.imports.insert(name, index.resources.len());
            index.add_document(name, document);
        }
        index.add_document("", &schema.root);

        let links = index.referrers.iter().filter_map(|&(resource, json)| {
            let target = index.find(resource, json["$ref"].as_str()?)?;
            let ignores_siblings = is_draft_up_to(index.resources.get(resource)?.document, 7);
            Some((ptr::from_ref(json), Link { target, ignores_siblings }))
        });
        Links(links.collect())
    }

    pub(super) fn get(&self, json: &Value) -> Option<Link<'s>> {
        self.0.get(&ptr::from_ref(json)).copied()
    }
}

impl<'s> Index<'s> {
    fn add_document(&mut self, name: &str, document: &'s Value) {
        let id = document["$id"].as_str().or(document["id"].as_str()).unwrap_or_default();
        let uri = joined(name, split(id).0);
        let resource = self.add_resource(Resource { uri, json: document, document });
        self.visit(resource, document, document);
    }

    fn add_resource(&mut self, resource: Resource<'s>) -> usize {
        let index = self.resources.len();
        if let Some(uri) = resource.uri.clone() {
            claim(&mut self.uris, uri, (index, resource.json));
        }
        self.resources.push(resource);
        index
    }

    fn visit(&mut self, mut resource: usize, document: &'s Value, json: &'s Value) {
        let keywords = match json {
            Value::Object(keywords) => keywords,
            Value::Array(items) => return items.iter().for_each(|item| self.visit(resource, document, item)),
            _ => return,
        };
        let has_reference = json["$ref"].is_string();
        let id = json[if is_draft_up_to(document, 4) { "id" } else { "$id" }].as_str();
        let id = id.filter(|_| !(has_reference && is_draft_up_to(document, 7)));
        let (name, fragment) = split(id.unwrap_or_default());
        if !name.is_empty() && !ptr::eq(json, document) {
            let uri = self.resources.get(resource).and_then(|outer| joined(outer.uri.as_deref()?, name));
            resource = self.add_resource(Resource { uri, json, document });
        }
        let anchors = [Some(fragment), json["$anchor"].as_str(), json["$dynamicAnchor"].as_str()];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            claim(&mut self.anchors, (resource, anchor), (resource, json));
        }
        if has_reference {
            self.referrers.push((resource, json));
        }

        for (keyword, inner) in keywords.iter().filter(|(keyword, _)| !DATA.contains(&keyword.as_str())) {
            match inner {
                Value::Object(schemas) if MAPS.contains(&keyword.as_str()) => {
                    schemas.values().for_each(|schema| self.visit(resource, document, schema));
                }
                _ => self.visit(resource, document, inner),
            }
        }
    }

    fn find(&self, mut resource: usize, reference: &str) -> Option<&'s Value> {
        let (name, fragment) = split(reference);
        if !name.is_empty() {
            resource = self.find_resource(resource, name)?;
        }
        let fragment = percent_decoded(fragment)?;
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Some((*self.anchors.get(&(resource, fragment.as_str()))?)?.1);
        }
        // Generators give each property an `$id`, and still point at the definitions of the document.
        let Resource { json, document, .. } = self.resources.get(resource)?;
        let target = json.pointer(&fragment).or(document.pointer(&fragment).filter(|_| name.is_empty()));
        target.filter(|target| target.is_object() || target.is_boolean())
    }

    fn find_resource(&self, from: usize, name: &str) -> Option<usize> {
        if let Some(import) = self.imports.get(name) {
            return Some(*import);
        }
        let uri = joined(self.resources.get(from)?.uri.as_deref()?, name)?;
        match self.uris.get(&uri).or(self.uris.get(name)) {
            Some(claimed) => claimed.map(|(resource, _)| resource),
            None => self.imports.get(uri.as_str()).copied(),
        }
    }
}

fn claim<'s, K: Eq + Hash>(
    names: &mut HashMap<K, Option<(usize, &'s Value)>>,
    name: K,
    own: (usize, &'s Value),
) {
    let claimed = names.entry(name).or_insert(Some(own));
    *claimed = claimed.filter(|(_, first)| ptr::eq(*first, own.1) || *first == own.1);
}

fn is_draft_up_to(document: &Value, last: u8) -> bool {
    let uri = document["$schema"].as_str().filter(|uri| uri.len() <= URI_BYTES_MAX).unwrap_or_default();
    let number = uri.split_once("/draft-").and_then(|(_, rest)| rest.get(..2)?.parse::<u8>().ok());
    number.is_some_and(|number| number <= last)
}

fn split(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves a URI without a fragment against a base, as RFC 3986 does.
fn joined(base: &str, name: &str) -> Option<String> {
    if base.len().max(name.len()) > URI_BYTES_MAX {
        return None;
    }
    if name.is_empty() {
        return Some(base.to_owned());
    }
    if name.split_once(':').is_some_and(|(scheme, _)| !scheme.contains('/')) {
        return Some(name.to_owned());
    }
    let mut path_start = 0;
    if let Some((scheme, rest)) = base.split_once("://") {
        if name.starts_with("//") {
            return Some(format!("{scheme}:{name}"));
        }
        path_start = base.len() - rest.len() + rest.find('/').unwrap_or(rest.len());
    }

    let (origin, path) = base.split_at(path_start);
    let mut segments: Vec<&str> = Vec::new();
    if !name.starts_with('/') {
        segments.extend(path.split('/'));
        if !path.is_empty() || origin.is_empty() {
            segments.pop();
        }
    }
    for segment in name.split('/').filter(|segment| *segment != ".") {
        match (segment, segments.last()) {
            ("..", Some(&"")) => {}
            ("..", Some(last)) if *last != ".." => segments.truncate(segments.len() - 1),
            _ => segments.push(segment),
        }
    }
    Some(format!("{origin}{}", segments.join("/")))
}

/// A `%` without two hexadecimal digits stands for itself.
fn percent_decoded(text: &str) -> Option<String> {
    let mut pieces = text.split('%');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        match piece.split_at_checked(2).and_then(|(digits, rest)| Some((hex::decode(digits).ok()?, rest))) {
            Some((byte, rest)) => bytes.extend(byte.into_iter().chain(rest.bytes())),
            None => bytes.extend("%".bytes().chain(piece.bytes())),
        }
    }
    String::from_utf8(bytes).ok()
}
