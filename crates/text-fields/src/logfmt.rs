//! logfmt: `key=value` pairs with whitespace between them. A value may be quoted, with backslash escapes.
//!
//! A word without `=` makes the line a mismatch. Otherwise each word of a sentence would become a column.

use std::borrow::Cow;

use crate::field::{Field, Hint, quoted};
use crate::splice::Splice;

/// The most pairs of a line. Callers compare each key with the others.
const PAIRS_MAX: usize = 512;

pub(crate) fn parse<'a>(line: &'a str, fields: &mut Vec<Field<'a>>) -> Option<()> {
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() && fields.len() < PAIRS_MAX {
        let key_end = rest.bytes().position(|byte| byte <= b' ' || matches!(byte, b'=' | b'"'));
        let (key, value) = rest.split_at(key_end.filter(|end| *end > 0)?);
        let value = value.strip_prefix('=')?;
        let (text, hint, len) = if value.starts_with('"') {
            let (inner, after) = quoted(value)?;
            (unescape(inner), Hint::Quoted, value.len() - after.len())
        } else {
            let len = value.bytes().position(|byte| byte.is_ascii_whitespace()).unwrap_or(value.len());
            (Cow::Borrowed(value.get(..len)?), Hint::Bare, len)
        };
        let (source, after) = value.split_at(len);
        if after.bytes().next().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            return None;
        }
        fields.push(Field { key, text, hint, source: Some(source), nil: "" });
        rest = after.trim_ascii_start();
    }
    (rest.is_empty() && !fields.is_empty()).then_some(())
}

fn unescape(mut rest: &str) -> Cow<'_, str> {
    if !rest.contains('\\') {
        return Cow::Borrowed(rest);
    }
    let mut text = String::with_capacity(rest.len());
    while let Some((before, escape)) = rest.split_once('\\') {
        let (character, len) = escaped(escape);
        text.push_str(before);
        text.push(character);
        rest = escape.split_at(len).1;
    }
    Cow::Owned(text + rest)
}

/// Returns the character that the text after a backslash begins with, and its length there. An unknown escape keeps its
/// backslash, as in a Windows path.
fn escaped(escape: &str) -> (char, usize) {
    match escape.as_bytes().first() {
        Some(b'n') => ('\n', 1),
        Some(b'r') => ('\r', 1),
        Some(b't') => ('\t', 1),
        Some(byte @ (b'"' | b'\\')) => (char::from(*byte), 1),
        Some(b'u') => code_point(escape).map_or(('\\', 0), |character| (character, 5)),
        _ => ('\\', 0),
    }
}

/// Reads `u` and four hexadecimal digits.
fn code_point(escape: &str) -> Option<char> {
    let digits = escape.as_bytes().get(1..5)?;
    char::from_u32(digits.iter().try_fold(0, |sum, digit| Some(16 * sum + char::from(*digit).to_digit(16)?))?)
}

/// Moves the splices of a value to its line, in which the value is `quoted` at `start`.
pub(crate) fn relocate(splices: &mut [Splice], start: usize, quoted: &str) {
    Splice::relocate_escaped(splices, start + 1, quoted.split_at(1).1, |escape| {
        let (character, len) = escaped(escape.split_at(1).1);
        (character.len_utf8(), 1 + len)
    });
}
