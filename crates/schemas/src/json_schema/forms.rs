//! `Form`: what a JSON schema demands at its outermost level. A schema with several kinds of keywords demands each of them.

use std::iter::successors;

use serde_json::Value;

use crate::json_schema::links::Links;
use crate::json_schema::{INDIRECTIONS_MAX, JsonSchema};

/// Listing this many members of a combination takes as long as one comparison.
const MEMBERS_PER_STEP: usize = 8;

/// The keywords that imply a type, in a schema that names none.
const IMPLIED_TYPES: [(&str, &[&str]); 4] = [
    (
        "object",
        &[
            "properties",
            "required",
            "additionalProperties",
            "patternProperties",
            "unevaluatedProperties",
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ],
    ),
    (
        "array",
        &[
            "items",
            "prefixItems",
            "additionalItems",
            "unevaluatedItems",
            "minItems",
            "maxItems",
            "uniqueItems",
        ],
    ),
    ("number", &["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"]),
    ("string", &["minLength", "maxLength", "pattern"]),
];

/// A schema, or one kind of its keywords.
#[derive(Clone, Copy)]
pub(super) struct Node<'s> {
    links: &'s Links<'s>,
    json: &'s Value,
    part: Part<'s>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Part<'s> {
    Whole,
    /// All keywords but `$ref`.
    Siblings,
    Keyword(&'static str),
    /// The keywords for values of this type.
    Typed(&'s str),
}

pub(super) enum Form<'s> {
    Anything,
    Nothing,
    /// A reference that leads nowhere, to several schemas, or in a circle.
    Unresolved(&'s str),
    /// It lies behind more than `INDIRECTIONS_MAX` references and wrappers.
    TooDeep,
    /// The target of a `$ref`, and the keywords beside it.
    Refined([Node<'s>; 2]),
    Enum(&'s [Value]),
    Not(Node<'s>),
    AllOf(Vec<Node<'s>>),
    AnyOf(Vec<Node<'s>>),
    OneOf(Vec<Node<'s>>),
    Typed(&'s str),
}

impl<'s> Node<'s> {
    pub(super) fn root(schema: &'s JsonSchema, links: &'s Links<'s>) -> Node<'s> {
        Node { links, json: &schema.root, part: Part::Whole }
    }

    pub(super) fn json(self) -> &'s Value {
        self.json
    }

    pub(super) fn key(self) -> (*const Value, Part<'s>) {
        (self.json, self.part)
    }

    /// Returns a schema within this one. A missing one, which is null, allows anything.
    pub(super) fn child(self, json: &'s Value) -> Node<'s> {
        Node { json, part: Part::Whole, ..self }
    }

    /// Follows `$ref`s, and combinations with only one member. Adds the work to `steps`.
    pub(super) fn simplified(mut self, steps: &mut usize) -> (Node<'s>, Form<'s>) {
        for _ in 0..INDIRECTIONS_MAX {
            // Their targets depend on the path by which a value is reached.
            if let Some(dynamic) = self.json["$dynamicRef"].as_str().or(self.json["$recursiveRef"].as_str()) {
                return (self, Form::Unresolved(dynamic));
            }
            if let (Part::Whole, Some(reference)) = (self.part, self.json["$ref"].as_str()) {
                *steps += 1;
                let mut chain = successors(self.links.get(self.json), |link| self.links.get(link.target));
                let Some(link) = chain.next().filter(|_| chain.nth(INDIRECTIONS_MAX).is_none()) else {
                    return (self, Form::Unresolved(reference));
                };
                let target = self.child(link.target);
                if !link.ignores_siblings && !self.parts().is_empty() {
                    return (self, Form::Refined([target, Node { part: Part::Siblings, ..self }]));
                }
                self = target;
                continue;
            }

            let form = self.form();
            let (Form::AllOf(members) | Form::AnyOf(members) | Form::OneOf(members)) = &form else {
                return (self, form);
            };
            let listed = if self.part == Part::Keyword("type") {
                list(&self.json["type"]).len()
            } else {
                members.len()
            };
            *steps += listed / MEMBERS_PER_STEP;
            let [only] = members[..] else { return (self, form) };
            self = only;
        }
        (self, Form::TooDeep)
    }

    fn form(self) -> Form<'s> {
        let json = self.json();
        let members = |key: &str| list(&json[key]).iter().map(|member| self.child(member)).collect();
        match self.part {
            Part::Whole if *json == false => Form::Nothing,
            Part::Whole | Part::Siblings => match self.parts() {
                parts if parts.is_empty() => Form::Anything,
                parts => Form::AllOf(parts.into_iter().map(|part| Node { part, ..self }).collect()),
            },
            Part::Typed(name) => Form::Typed(name),
            Part::Keyword("const") => Form::Enum(std::slice::from_ref(&json["const"])),
            Part::Keyword("enum") => Form::Enum(list(&json["enum"])),
            Part::Keyword("not") => Form::Not(self.child(&json["not"])),
            Part::Keyword("allOf") => Form::AllOf(members("allOf")),
            Part::Keyword("anyOf") => Form::AnyOf(members("anyOf")),
            Part::Keyword("oneOf") => Form::OneOf(members("oneOf")),
            Part::Keyword(_) => {
                let names = match &json["type"] {
                    Value::Array(names) => names.as_slice(),
                    name => std::slice::from_ref(name),
                };
                Form::AnyOf(
                    names
                        .iter()
                        .filter_map(Value::as_str)
                        .map(|name| Node { part: Part::Typed(name), ..self })
                        .collect(),
                )
            }
        }
    }

    fn parts(self) -> Vec<Part<'s>> {
        let has = |key: &&str| self.json().get(key).is_some();
        let keywords = ["type", "const", "enum", "not", "allOf", "anyOf", "oneOf"];
        let mut parts: Vec<Part<'s>> = keywords.into_iter().filter(has).map(Part::Keyword).collect();
        if !has(&"type") {
            let implied = IMPLIED_TYPES.iter().filter(|(_, keywords)| keywords.iter().any(has));
            parts.extend(implied.map(|(name, _)| Part::Typed(name)));
        }
        parts
    }
}

pub(super) fn list(json: &Value) -> &[Value] {
    json.as_array().map_or_default(Vec::as_slice)
}
