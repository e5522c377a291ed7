//! `Jsonb`: a parsed JSON value, with the text form, the order and the containment of `PostgreSQL`'s `jsonb`.

use std::collections::BTreeMap;

use datafusion::error::Result;
use quantity::{TrailingZeros, show_decimal};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::postgres::sql_error;

/// The deepest nesting of a value. It bounds the recursion of all methods.
const DEPTH_MAX: usize = 128;

/// The largest exponent of a number. The text form spells out all zeros.
const EXPONENT_MAX: usize = 1000;

pub(super) enum Jsonb {
    Null,
    String(String),
    /// The digits as `numeric` prints them: without an exponent, but with the trailing zeros of the fraction.
    Number(String),
    Bool(bool),
    Array(Vec<Jsonb>),
    /// The keys are unique, and sorted by their length and then by their bytes.
    Object(Vec<(String, Jsonb)>),
}

/// Deserializes a text, and reports a syntax error as `PostgreSQL` does.
pub(super) fn deserialize<'j, T: Deserialize<'j>>(json: &'j str) -> Result<T> {
    serde_json::from_str(json)
        .map_err(|error| sql_error("22P02", format!("invalid input syntax for type json: {error}")))
}

/// Validates a text, and returns it without the whitespace around it.
pub(super) fn validated(json: &str) -> Result<&str> {
    deserialize(json).map(RawValue::get)
}

impl Jsonb {
    pub(super) fn parse(json: &str) -> Result<Jsonb> {
        Jsonb::parse_valid(validated(json)?, 0)
    }

    /// Reads each level as raw text, because `serde_json` would round the numbers to doubles.
    fn parse_valid(json: &str, depth: usize) -> Result<Jsonb> {
        if depth > DEPTH_MAX {
            return Err(sql_error("54001", format!("a jsonb value has more than {DEPTH_MAX} levels")));
        }
        let child = |child: &RawValue| Jsonb::parse_valid(child.get(), depth + 1);
        Ok(match json.as_bytes().first() {
            Some(b'{') => {
                let members: BTreeMap<String, &RawValue> = deserialize(json)?;
                let members = members.into_iter().map(|(key, value)| Ok((key, child(value)?)));
                let mut members = members.collect::<Result<Vec<_>>>()?;
                members.sort_by_key(|(key, _)| key.len());
                Jsonb::Object(members)
            }
            Some(b'[') => {
                let elements: Vec<&RawValue> = deserialize(json)?;
                Jsonb::Array(elements.into_iter().map(child).collect::<Result<_>>()?)
            }
            Some(b'"') => Jsonb::String(deserialize(json)?),
            Some(b't' | b'f') => Jsonb::Bool(json == "true"),
            Some(b'n') => Jsonb::Null,
            _ => Jsonb::Number(plain_number(json).ok_or_else(|| {
                sql_error("22003", format!("the exponent of a jsonb number is beyond {EXPONENT_MAX}"))
            })?),
        })
    }

    /// Appends the text form.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let separator = |index: usize| if index == 0 { &b""[..] } else { b", " };
        match self {
            Jsonb::Null => out.extend(b"null"),
            Jsonb::String(text) => crate::json::write(text, out),
            Jsonb::Number(digits) => out.extend(digits.as_bytes()),
            Jsonb::Bool(value) => crate::json::write(value, out),
            Jsonb::Array(elements) => {
                out.push(b'[');
                for (index, element) in elements.iter().enumerate() {
                    out.extend(separator(index));
                    element.write(out);
                }
                out.push(b']');
            }
            Jsonb::Object(members) => {
                out.push(b'{');
                for (index, (key, value)) in members.iter().enumerate() {
                    out.extend(separator(index));
                    crate::json::write(key, out);
                    out.extend(b": ");
                    value.write(out);
                }
                out.push(b'}');
            }
        }
    }

    /// Returns bytes that compare as the values do.
    pub(super) fn sort_key(&self) -> Vec<u8> {
        let mut key = Vec::new();
        // An empty array is below all other values, but only at the top level.
        if !matches!(self, Jsonb::Array(elements) if elements.is_empty()) {
            self.write_key(&mut key);
        }
        key
    }

    fn write_key(&self, out: &mut Vec<u8>) {
        // No byte of UTF-8 is 0xFF, so adding one frees 0 for the end.
        let write_string =
            |text: &str, out: &mut Vec<u8>| out.extend(text.bytes().map(|byte| byte + 1).chain([0]));
        match self {
            Jsonb::Null => out.push(0),
            Jsonb::String(text) => {
                out.push(1);
                write_string(text, out);
            }
            Jsonb::Number(number) => {
                let (integer, fraction) = significant_digits(number);
                let (tag, mask) = if integer.starts_with('-') { (2, u8::MAX) } else { (3, 0) };
                let digits = integer.bytes().chain(fraction.bytes()).chain([0]);
                out.push(tag);
                out.extend(integer.len().to_be_bytes().into_iter().chain(digits).map(|byte| byte ^ mask));
            }
            Jsonb::Bool(value) => out.extend([4, u8::from(*value)]),
            Jsonb::Array(elements) => {
                out.push(5);
                out.extend(elements.len().to_be_bytes());
                for element in elements {
                    element.write_key(out);
                }
            }
            Jsonb::Object(members) => {
                out.push(6);
                out.extend(members.len().to_be_bytes());
                for (key, value) in members {
                    write_string(key, out);
                    value.write_key(out);
                }
            }
        }
    }

    /// Evaluates `self @> part`. Only at the top level does an array contain a bare scalar.
    pub(super) fn contains(&self, part: &Jsonb) -> bool {
        match self {
            Jsonb::Array(elements) if !matches!(part, Jsonb::Array(_) | Jsonb::Object(_)) => {
                elements.iter().any(|element| element.matches(part))
            }
            _ => self.matches(part),
        }
    }

    fn matches(&self, part: &Jsonb) -> bool {
        match (self, part) {
            (Jsonb::Null, Jsonb::Null) => true,
            (Jsonb::String(own), Jsonb::String(other)) => own == other,
            (Jsonb::Number(own), Jsonb::Number(other)) => {
                significant_digits(own) == significant_digits(other)
            }
            (Jsonb::Bool(own), Jsonb::Bool(other)) => own == other,
            (Jsonb::Array(own), Jsonb::Array(wanted)) => {
                wanted.iter().all(|wanted| own.iter().any(|element| element.matches(wanted)))
            }
            (Jsonb::Object(own), Jsonb::Object(wanted)) => wanted
                .iter()
                .all(|(name, wanted)| own.iter().any(|(key, value)| key == name && value.matches(wanted))),
            _ => false,
        }
    }

    /// Evaluates `self ? name`.
    pub(super) fn has_key(&self, name: &str) -> bool {
        let is_name = |value: &Jsonb| matches!(value, Jsonb::String(text) if text == name);
        match self {
            Jsonb::Object(members) => members.iter().any(|(key, _)| key == name),
            Jsonb::Array(elements) => elements.iter().any(is_name),
            scalar => is_name(scalar),
        }
    }
}

/// Splits a plain number at its point, and drops the trailing zeros of the fraction.
fn significant_digits(number: &str) -> (&str, &str) {
    let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
    (integer, fraction.trim_end_matches('0'))
}

/// Spells a JSON number as `numeric` does: `1.50e1` is `15.0`, and `-0` is `0`. `None` if its exponent is too large.
fn plain_number(json: &str) -> Option<String> {
    let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
    let exponent =
        exponent.parse::<isize>().ok().filter(|exponent| exponent.unsigned_abs() <= EXPONENT_MAX)?;
    let magnitude = mantissa.trim_start_matches('-');
    let (integer, fraction) = magnitude.split_once('.').unwrap_or((magnitude, ""));
    let digits = format!("{integer}{fraction}");
    let unscaled = match digits.trim_start_matches('0') {
        "" => "0".to_owned(),
        digits => format!("{}{digits}", if mantissa.starts_with('-') { "-" } else { "" }),
    };
    Some(show_decimal(&unscaled, fraction.len().cast_signed() - exponent, TrailingZeros::Keep))
}
