//! Checks that one JSON schema allows all values of another, by the rules of Confluent's registry.
//!
//! An error begins with the name that Confluent's checker has for the change from the writer to the reader. Like that
//! checker, this one does not compare `format`, `contains`, `propertyNames` and `if`.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use serde_json::Value;

use crate::json_schema::JsonSchema;
use crate::json_schema::forms::{Form, Node, Part};
use crate::json_schema::links::Links;
use crate::json_schema::patterns::Pattern;
use crate::json_text::{Decimal, marked_number};

/// Each member of a combination is compared with each of the other's. The check is recursive.
const STEPS_MAX: usize = 500_000;

/// A level takes about 10 KiB of stack in a build that is not optimised, and a thread has 2 MiB.
const DEPTH_MAX: usize = 150;

/// What takes memory or grows with a text counts as steps too, so that `STEPS_MAX` bounds both time and memory.
const VERDICT_STEPS: usize = 4;
const DIVISION_STEPS: usize = 20;
pub(super) const BYTES_PER_STEP: usize = 64;

const TOO_LARGE: &str = "the schemas are too large to be checked";
const TOO_PRECISE: &str = "a number has too many digits to be checked";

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
    pub(super) patterns: HashMap<&'s str, Pattern>,
    /// Why the check has no result. It overrides all verdicts, also those of other branches.
    undecided: Option<String>,
    steps: usize,
    depth: usize,
}

impl JsonSchema {
    pub(crate) fn ensure_reads(&self, writer: &JsonSchema) -> Verdict {
        if self == writer {
            return Ok(());
        }
        let [read, written] = [self, writer].map(Links::new);
        let mut checker = Checker::default();
        let verdict = checker.check(Node::root(self, &read), Node::root(writer, &written));
        checker.undecided.map_or(verdict, Err)
    }
}

impl<'s> Checker<'s> {
    pub(super) fn check(&mut self, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        self.spend(if self.depth > DEPTH_MAX { STEPS_MAX } else { 1 })?;
        let (reader, read) = self.simplified(reader)?;
        let (writer, written) = self.simplified(writer)?;
        if is_plain(&read) && is_plain(&written) {
            return self.compare(reader, &read, writer, &written);
        }
        let key = [reader.key(), writer.key()];
        if let Some(verdict) = self.verdicts.get(&key).cloned() {
            self.spend(verdict.as_ref().err().map_or(0, String::len) / BYTES_PER_STEP)?;
            return verdict;
        }

        self.spend(VERDICT_STEPS)?;
        let first_assumption = self.assumed.len();
        self.assumed.push(key);
        self.verdicts.insert(key, Ok(()));
        self.depth += 1;
        let verdict = self.compare(reader, &read, writer, &written);
        self.depth -= 1;

        // What has passed meanwhile may have relied on this pair.
        if let Err(reason) = &verdict {
            self.spend(reason.len() / BYTES_PER_STEP)?;
            for assumed in self.assumed.drain(first_assumption..) {
                self.verdicts.remove(&assumed);
            }
            self.verdicts.insert(key, verdict.clone());
        }
        verdict
    }

    pub(super) fn simplified(&mut self, node: Node<'s>) -> Result<(Node<'s>, Form<'s>), String> {
        self.spend(0)?;
        match node.simplified(&mut self.steps) {
            (_, Form::Unresolved(reference)) => {
                Err(self.give_up(&format!("the reference {reference:?} cannot be resolved")))
            }
            (_, Form::TooDeep) => Err(self.give_up(TOO_LARGE)),
            simplified => Ok(simplified),
        }
    }

    /// Fails once the check is given up.
    pub(super) fn spend(&mut self, steps: usize) -> Verdict {
        self.steps += steps;
        if self.steps > STEPS_MAX { Err(self.give_up(TOO_LARGE)) } else { Ok(()) }
    }

    /// Ends the check. Only the first reason is reported, so the returned error is just for unwinding.
    pub(super) fn give_up(&mut self, reason: &str) -> String {
        self.steps = self.steps.max(STEPS_MAX + 1);
        self.undecided.get_or_insert_with(|| format!("{reason}, so the subject needs the level NONE"));
        String::new()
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
            (Form::Refined(read), Form::Refined(written)) => {
                read.iter().zip(written).try_for_each(|(read, written)| self.check(*read, *written))
            }
            (Form::Refined(members), _) => members.iter().try_for_each(|member| self.check(*member, writer)),
            (_, Form::Refined([target, siblings])) => {
                // These keywords do not apply to what the target lists, so the siblings alone would seem too strict.
                let has = |keyword: &str| writer.json().get(keyword).is_some();
                if has("unevaluatedProperties") || has("unevaluatedItems") {
                    return self.check(reader, *target);
                }
                self.check_any([[reader, *target], [reader, *siblings]])
            }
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
                // Most members keep their place, which saves the search among all others.
                read.iter().zip(written).try_for_each(|(in_place, member)| {
                    self.check(*in_place, *member).or_else(|_| self.check(reader, *member))
                })
            }
            (Form::AnyOf(members) | Form::OneOf(members), _) => {
                let parts = if let Form::AllOf(parts) = written { parts.as_slice() } else { &[] };
                let pairs = members.iter().map(|member| [*member, writer]);
                self.check_any(pairs.chain(parts.iter().map(|part| [reader, *part])))
            }
            (_, Form::AllOf(members)) => self.check_any(members.iter().map(|member| [reader, *member])),
            (Form::Enum(read), Form::Enum(written)) => self.enumeration(read, written),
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
    fn check_any(&mut self, pairs: impl IntoIterator<Item = [Node<'s>; 2]>) -> Verdict {
        let mut reason = "TYPE_CHANGED".to_owned();
        for [reader, writer] in pairs {
            self.spend(0)?;
            match self.check(reader, writer) {
                Ok(()) => return Ok(()),
                Err(other) if reason == "TYPE_CHANGED" => reason = other,
                Err(_) => {}
            }
        }
        Err(reason)
    }

    /// Counts the work of reading these values.
    pub(super) fn spend_on<'v>(&mut self, values: impl IntoIterator<Item = &'v Value>) -> Verdict {
        self.spend(values.into_iter().map(weight).sum::<usize>() / BYTES_PER_STEP)
    }

    fn enumeration(&mut self, read: &[Value], written: &[Value]) -> Verdict {
        self.spend_on(read.iter().chain(written))?;
        let known: HashSet<&Value> = read.iter().collect();
        ensure(written.iter().all(|value| known.contains(value)), "ENUM_ARRAY_NARROWED")
    }

    fn typed(&mut self, name: &str, reader: Node<'s>, writer: Node<'s>) -> Verdict {
        self.limits(name, reader.json(), writer.json())?;
        match name {
            "object" => self.object(reader, writer),
            "array" => self.array(reader, writer),
            _ => Ok(()),
        }
    }

    /// Compares the keywords that hold no schemas. As a function of its own, it takes no stack during the recursion.
    fn limits(&mut self, name: &str, read: &Value, written: &Value) -> Verdict {
        for (_, keyword, error) in BOUNDS.iter().filter(|(kind, ..)| *kind == name) {
            let is_lower = error.contains("MIN");
            let Some(bound) = self.number(&read[keyword])? else { continue };
            match self.number(&written[keyword])?.map(|earlier| bound.compare(&earlier)) {
                None => return Err(format!("{error}_ADDED")),
                Some(Ordering::Greater) if is_lower => return Err(format!("{error}_INCREASED")),
                Some(Ordering::Less) if !is_lower => return Err(format!("{error}_DECREASED")),
                _ => {}
            }
        }

        match name {
            "string" if read.get("pattern").is_some() => {
                self.spend_on([&read["pattern"]])?;
                ensure(written.get("pattern").is_some(), "PATTERN_ADDED")?;
                ensure(read["pattern"] == written["pattern"], "PATTERN_CHANGED")
            }
            "number" if let Some(step) = self.number(&read["multipleOf"])? => {
                let earlier = self.number(&written["multipleOf"])?.ok_or("MULTIPLE_OF_ADDED")?;
                self.spend(if earlier == step { 0 } else { DIVISION_STEPS })?;
                let is_multiple = earlier.is_multiple_of(&step).ok_or_else(|| self.give_up(TOO_PRECISE))?;
                ensure(is_multiple, "MULTIPLE_OF_CHANGED")
            }
            _ => Ok(()),
        }
    }

    fn number(&mut self, json: &Value) -> Result<Option<Decimal>, String> {
        self.spend_on([json])?;
        match Decimal::of(json) {
            None if marked_number(json).is_some() => Err(self.give_up(TOO_PRECISE)),
            number => Ok(number),
        }
    }
}

/// Returns whether a form has no schemas within it, so that comparing it again is cheaper than keeping the verdict.
fn is_plain(form: &Form<'_>) -> bool {
    match form {
        Form::Anything | Form::Nothing | Form::Enum([_]) => true,
        Form::Typed(name) => !matches!(*name, "object" | "array"),
        _ => false,
    }
}

/// Returns about the length of a value's text.
fn weight(json: &Value) -> usize {
    6 + match json {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Object(entries) => entries.iter().map(|(key, value)| key.len() + weight(value)).sum(),
        _ => 0,
    }
}

pub(super) fn ensure(is_compatible: bool, error: &str) -> Verdict {
    if is_compatible { Ok(()) } else { Err(error.to_owned()) }
}
