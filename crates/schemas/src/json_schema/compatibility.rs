//! Checks that one JSON schema allows all values of another, by the rules of Confluent's registry.
//!
//! An error begins with the name that Confluent's checker has for the change from the writer to the reader. Like that
//! checker, this one does not compare `format`, `contains`, `propertyNames` and `if`.

use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::json_schema::JsonSchema;
use crate::json_schema::forms::{Form, Node, Part};

/// Each member of a combination is compared with each of the other's. The check is recursive.
const STEPS_MAX: usize = 500_000;
const DEPTH_MAX: usize = 200;

const TOO_LARGE: &str = "the schemas are too large to be checked, so their subject needs the level NONE";

/// The keywords that limit a size or a number: the type, the keyword, and its name in errors.
const BOUNDS: [(&str, &str, &str); 12] = [
    ("string", "minLength", "MIN_LENGTH"),
    ("string", "maxLength", "MAX_LENGTH"),
    ("number", "minimum", "MINIMUM"),
    ("number", "maximum", "MAXIMUM"),
    ("number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM"),
    ("number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM"),
    ("object", "minProperties", "MIN_PROPERTIES"),
    ("object", "maxProperties", "MAX_PROPERTIES"),
    ("array", "minItems", "MIN_ITEMS"),
    ("array", "maxItems", "MAX_ITEMS"),
    ("array", "minContains", "MIN_CONTAINS"),
    ("array", "maxContains", "MAX_CONTAINS"),
];

pub(super) type Verdict = Result<(), String>;

type Key<'s> = [(*const Value, Part<'s>); 2];

#[derive(Default)]
pub(super) struct Checker<'s> {
    /// A pair that is being checked counts as compatible, which ends the recursion of recursive schemas.
    verdicts: HashMap<Key<'s>, Verdict>,
    /// The pairs that count as compatible, in the order in which their checks began.
    assumed: Vec<Key<'s>>,
    steps: usize,
    depth: usize,
}

impl JsonSchema {
    pub(crate) fn ensure_reads(&self, writer: &JsonSchema) -> Verdict {
        let mut checker = Checker::default();
        let verdict = checker.check(Node::root(self), Node::root(writer));
        if checker.steps > STEPS_MAX { Err(TOO_LARGE.to_owned()) } else { verdict }
    }
}

impl<'s> Checker<'s> {
    pub(super) fn check(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        self.spend(if self.depth > DEPTH_MAX { STEPS_MAX } else { 1 })?;
        let (reader, read) = reader.simplified();
        let (writer, written) = writer.simplified();
        let key = [reader.key(), writer.key()];
        if let Some(verdict) = self.verdicts.get(&key) {
            return verdict.clone();
        }

        let first_assumption = self.assumed.len();
        self.assumed.push(key);
        self.verdicts.insert(key, Ok(()));
        self.depth += 1;
        let verdict = self.compare(reader, &read, writer, &written);
        self.depth -= 1;

        // What has passed meanwhile may have relied on this pair.
        if verdict.is_err() {
            for assumed in self.assumed.drain(first_assumption..) {
                self.verdicts.remove(&assumed);
            }
            self.verdicts.insert(key, verdict.clone());
        }
        verdict
    }

    pub(super) fn spend(&mut self, steps: usize) -> Verdict {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(TOO_LARGE.to_owned()) } else { Ok(()) }
    }

    fn compare(
        &mut self,
        reader: Node<'s>,
        read: &Form<'s>,
        writer: Node<'s>,
        written: &Form<'s>,
    ) -> Verdict {
        match (read, written) {
            (Form::Anything, _) | (_, Form::Nothing) => Ok(()),
            (Form::Unresolved(read), Form::Unresolved(written)) if read == written => Ok(()),
            (Form::OneOf(_), Form::AnyOf(_)) => Err("COMBINED_TYPE_CHANGED".to_owned()),
            (Form::AllOf(read), Form::AllOf(written)) if read.len() > written.len() => {
                Err("PRODUCT_TYPE_EXTENDED".to_owned())
            }
            (Form::AllOf(members), Form::AllOf(_)) => {
                members.iter().try_for_each(|member| self.check(*member, writer))
            }
            (Form::AnyOf(read) | Form::OneOf(read), Form::AnyOf(written) | Form::OneOf(written)) => {
                if read.len() < written.len() {
                    return Err("SUM_TYPE_NARROWED".to_owned());
                }
                written.iter().try_for_each(|member| self.check(reader, *member))
            }
            (Form::AnyOf(members) | Form::OneOf(members), _) => {
                let mut pairs: Vec<[Node<'s>; 2]> = members.iter().map(|member| [*member, writer]).collect();
                if let Form::AllOf(parts) = written {
                    pairs.extend(parts.iter().map(|part| [reader, *part]));
                }
                self.check_any(pairs)
            }
            (_, Form::AllOf(members)) => {
                self.check_any(members.iter().map(|member| [reader, *member]).collect())
            }
            (Form::Enum(read), Form::Enum(written)) => {
                self.spend((read.len() + written.len()) / 10)?;
                let known: HashSet<&Value> = read.iter().collect();
                ensure(written.iter().all(|value| known.contains(value)), "ENUM_ARRAY_NARROWED")
            }
            (Form::Not(read), Form::Not(written)) => {
                ensure(self.check(*written, *read).is_ok(), "NOT_TYPE_EXTENDED")
            }
            (Form::Typed("integer"), Form::Typed("number")) => Err("TYPE_NARROWED".to_owned()),
            (Form::Typed("number" | "integer"), Form::Typed("number" | "integer")) => {
                self.typed("number", reader, writer)
            }
            (Form::Typed(read), Form::Typed(written)) if read == written => self.typed(read, reader, writer),
            // Kafka Connect writes a decimal as a string or as a number.
            _ => ensure(
                [reader, writer].iter().all(|own| own.json()["connect.type"] == "bytes"),
                "TYPE_CHANGED",
            ),
        }
    }

    /// Passes if one pair of a reader and a writer does. Otherwise it returns the most specific error.
    fn check_any(&mut self, pairs: Vec<[Node<'s>; 2]>) -> Verdict {
        let mut reason = "TYPE_CHANGED".to_owned();
        for [reader, writer] in pairs {
            match self.check(reader, writer) {
                Ok(()) => return Ok(()),
                Err(other) if reason == "TYPE_CHANGED" => reason = other,
                Err(_) => {}
            }
        }
        Err(reason)
    }

    fn typed(&mut self, name: &str, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        let read = reader.json();
        let written = writer.json();
        for (_, keyword, error) in BOUNDS.iter().filter(|(kind, ..)| *kind == name) {
            let is_lower = error.contains("MIN");
            match (read[keyword].as_f64(), written[keyword].as_f64()) {
                (Some(_), None) => return Err(format!("{error}_ADDED")),
                (Some(read), Some(written)) if is_lower && read > written => {
                    return Err(format!("{error}_INCREASED"));
                }
                (Some(read), Some(written)) if !is_lower && read < written => {
                    return Err(format!("{error}_DECREASED"));
                }
                _ => {}
            }
        }

        match name {
            "object" => self.object(reader, writer),
            "array" => self.array(reader, writer),
            "string" if read.get("pattern").is_some() => {
                ensure(written.get("pattern").is_some(), "PATTERN_ADDED")?;
                ensure(read["pattern"] == written["pattern"], "PATTERN_CHANGED")
            }
            "number" if let Some(step) = read["multipleOf"].as_f64() => {
                let ratio = written["multipleOf"].as_f64().ok_or("MULTIPLE_OF_ADDED")? / step;
                ensure(ratio >= 0.5 && (ratio - ratio.round()).abs() < 1e-9, "MULTIPLE_OF_CHANGED")
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn ensure(is_compatible: bool, error: &str) -> Verdict {
    if is_compatible { Ok(()) } else { Err(error.to_owned()) }
}
