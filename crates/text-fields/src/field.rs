//! `Field`: one named value of a line.

use std::borrow::Cow;

use crate::timestamps::access_log_time;

/// Access logs and syslog write this for a missing value.
pub(crate) const NIL: &str = "-";

/// A double keeps this many digits. A longer run of digits is an id, and stays text.
const INTEGER_DIGITS_MAX: usize = 15;
const FRACTION_DIGITS_MAX: usize = 20;

/// One named value of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// The name of the field.
    pub key: &'a str,
    /// The value, which is empty if it is missing. It is borrowed unless it had escapes.
    pub text: Cow<'a, str>,
    /// What the format says about its type.
    pub hint: Hint,
    /// The part of the line that has the value. `None` if the value is computed from a part that other fields share.
    pub(crate) source: Option<&'a str>,
    /// What stands for a missing value in that part.
    pub(crate) nil: &'static str,
}

/// What a format says about the type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Always a string.
    Text,
    /// Always an integer.
    Integer,
    /// Always a timestamp, with its microseconds since 1970 if they are known.
    Time(Option<i64>),
    /// The same for a timestamp without a zone, whose microseconds take it as UTC.
    LocalTime(Option<i64>),
    /// A date with a time of day, in a layout that the caller has to read.
    Timestamp,
    /// A quoted value, which is never a number.
    Quoted,
    /// A value whose type follows from its spelling.
    Bare,
}

impl<'a> Field<'a> {
    /// Returns a field whose value is a part of the line.
    pub(crate) fn new(key: &'a str, source: &'a str, hint: Hint) -> Field<'a> {
        let text = if source == NIL { "" } else { source };
        Field { key, text: Cow::Borrowed(text), hint, source: Some(source), nil: NIL }
    }

    /// Returns the microseconds since 1970, if the value is a timestamp of its format or of an access log.
    pub fn micros(&self) -> Option<i64> {
        match self.hint {
            Hint::Time(micros) | Hint::LocalTime(micros) => micros,
            Hint::Timestamp | Hint::Quoted | Hint::Bare => access_log_time(&self.text),
            Hint::Text | Hint::Integer => None,
        }
    }

    /// Returns whether the value is a plain decimal number. `007`, `+1`, `1e5` and long runs of digits are not.
    pub fn is_number(&self) -> bool {
        let unsigned = self.text.strip_prefix('-').unwrap_or(&self.text);
        let (integer, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
        matches!(self.hint, Hint::Integer | Hint::Bare)
            && is_digits(integer)
            && is_digits(fraction)
            && integer.len() <= INTEGER_DIGITS_MAX
            && fraction.len() <= FRACTION_DIGITS_MAX
            && (integer == "0" || !integer.starts_with('0'))
            && self.text != "-0"
    }
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Splits off the text before the first space. Without a space, the rest is empty.
pub(crate) fn word(text: &str) -> Option<(&str, &str)> {
    let end = text.bytes().position(|byte| byte == b' ').unwrap_or(text.len());
    let (word, rest) = text.split_at(end);
    (!word.is_empty()).then(|| (word, rest.strip_prefix(' ').unwrap_or(rest)))
}

/// Like `split_once`, which prepares a search in each call.
pub(crate) fn split_at_literal<'a>(text: &'a str, literal: &str) -> Option<(&'a str, &'a str)> {
    memchr::memchr_iter(*literal.as_bytes().first()?, text.as_bytes())
        .find_map(|at| Some((text.get(..at)?, text.get(at..)?.strip_prefix(literal)?)))
}

/// Splits a text that begins with a double quote into what the quotes enclose and what follows. A backslash escapes the
/// next byte.
pub(crate) fn quoted(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('"')?;
    let mut end = 0;
    loop {
        end += memchr::memchr2(b'"', b'\\', text.as_bytes().get(end..)?)?;
        if text.as_bytes().get(end) == Some(&b'"') {
            return text.get(..end).zip(text.get(end + 1..));
        }
        end += 2;
    }
}
