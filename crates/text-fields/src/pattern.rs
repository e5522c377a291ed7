//! `Pattern`: literal text with placeholders, such as `<ip> - - [<time>] <_>`.

use std::fmt;
use std::str::FromStr;

use crate::field::{Field, Hint, NIL, split_at_literal};
use crate::timestamps::BsdTime;
use crate::{padded, time_extent};

const BYTES_MAX: usize = 1024;

/// The name of a placeholder whose text gets no field.
const IGNORED: &str = "_";

/// The names of the placeholders that take a whole timestamp in version 2.
const TIME_NAMES: [&str; 6] = ["time", "timestamp", "ts", "datetime", "asctime", "event_time"];

/// Parts of regular expressions that hardly any line has literally. `\d` alone may be in a Windows path.
const REGEX_MARKS: [&str; 17] = [
    "(?P<", "(?<", "(?:", ".*", ".+", "[^", r"\[", r"\]", r">\s<", r"\s+", r"\s*", r"\S+", r"\S*", r"\d+",
    r"\d{", r"\w+", r"\w*",
];

/// Literal text with placeholders. It has to match a whole line.
///
/// A placeholder ends at the first occurrence of the literal after it, and the last one takes the rest of the line. Matching
/// never backtracks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    prefix: String,
    placeholders: Vec<Placeholder>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Placeholder {
    name: String,
    /// The text after it. Only the last placeholder may have none.
    literal: String,
}

impl Pattern {
    /// Returns the names of its fields.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.placeholders.iter().map(|placeholder| placeholder.name.as_str()).filter(|name| *name != IGNORED)
    }

    /// Says why a new pattern is a mistake, if it is written like a regular expression. A stored one is not checked.
    pub fn mistake(&self) -> Option<String> {
        let text = self.to_string();
        let anchor = text.starts_with('^').then_some("^");
        let mark = REGEX_MARKS.into_iter().find(|mark| text.contains(mark)).or(anchor)?;
        Some(format!(
            "a pattern is not a regular expression, so {mark} would be literal text: write <name> for a field \
             and <_> to skip text, as in <level> [<_>] <message>"
        ))
    }

    pub(crate) fn parse<'a>(&'a self, line: &'a str, fields: &mut Vec<Field<'a>>) -> Option<()> {
        let (last, others) = self.placeholders.split_last()?;
        let mut rest = line.strip_circumfix(&self.prefix, &last.literal)?;
        for placeholder in others {
            let (value, after) = split_at_literal(rest, &placeholder.literal)?;
            fields.extend(placeholder.field(value));
            rest = after;
        }
        fields.extend(last.field(rest));
        Some(())
    }

    /// Version 2 ignores padding, and does not split a timestamp at its spaces.
    pub(crate) fn parse_v2<'a>(
        &'a self,
        line: &'a str,
        received: Option<i64>,
        fields: &mut Vec<Field<'a>>,
    ) -> Option<()> {
        let (last, others) = self.placeholders.split_last()?;
        let mut rest = padded::strip_suffix(padded::strip_prefix(line, &self.prefix)?, &last.literal)?;
        for placeholder in others {
            rest = rest.trim_start_matches(' ');
            let (value, after) = placeholder
                .split_timestamp(rest)
                .or_else(|| padded::split_once(rest, &placeholder.literal))?;
            placeholder.add_trimmed(value, received, fields)?;
            rest = after;
        }
        last.add_trimmed(rest, received, fields)
    }
}

impl Placeholder {
    fn is_time(&self) -> bool {
        TIME_NAMES.iter().any(|name| name.eq_ignore_ascii_case(&self.name))
    }

    /// Splits off a whole timestamp and the literal after it.
    fn split_timestamp<'a>(&self, text: &'a str) -> Option<(&'a str, &'a str)> {
        if !self.is_time() {
            return None;
        }
        time_extent::lengths(text)?.into_iter().find_map(|len| {
            let (value, after) = text.split_at(len);
            Some((value, padded::strip_prefix(after, &self.literal)?))
        })
    }

    /// Returns `None` for a time that is a word or has no digit, which keeps the lines of a stack trace from matching by chance.
    fn add_trimmed<'a>(
        &'a self,
        value: &'a str,
        received: Option<i64>,
        fields: &mut Vec<Field<'a>>,
    ) -> Option<()> {
        let Some(mut field) = self.field(value.trim_matches(' ')) else { return Some(()) };
        if field.nil.is_empty() {
            // Without this padding, `-1234` after a timestamp would become its offset.
            field.nil = " ";
        }
        if self.is_time() && !field.text.is_empty() {
            let first_digit = field.text.find(|character: char| character.is_ascii_digit())?;
            if first_digit > 0 && !field.text.contains(' ') {
                return None;
            }
            if let Some(time) = BsdTime::parse(&field.text) {
                field.hint = Hint::LocalTime(received.and_then(|received| time.micros(received)));
            } else if field.text.contains([':', ' ', 'T']) {
                field.hint = Hint::Timestamp;
            }
        }
        fields.push(field);
        Some(())
    }

    fn field<'a>(&'a self, value: &'a str) -> Option<Field<'a>> {
        // A dash could be taken for the beginning of such a literal.
        let nil = if self.literal.starts_with(NIL) { "" } else { NIL };
        (self.name != IGNORED).then(|| Field { nil, ..Field::new(&self.name, value, Hint::Bare) })
    }
}

/// Splits a text that begins with `<name>` into that name and the rest.
fn split_name(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.strip_prefix('<')?.split_once('>')?;
    let is_name = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(|character| character.is_alphanumeric() || character == '_');
    is_name.then_some((name, rest))
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Pattern, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("a pattern can have at most {BYTES_MAX} bytes"));
        }

        let mut pattern = Pattern { prefix: String::new(), placeholders: Vec::new() };
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let Some((name, after)) = split_name(rest) else {
                pattern
                    .placeholders
                    .last_mut()
                    .map_or(&mut pattern.prefix, |last| &mut last.literal)
                    .push(first);
                rest = rest.split_at(first.len_utf8()).1;
                continue;
            };

            if let Some(last) = pattern.placeholders.last().filter(|last| last.literal.is_empty()) {
                return Err(format!("the pattern needs some text between <{}> and <{name}>", last.name));
            }
            if pattern.keys().any(|key| key == name) {
                return Err(format!("the pattern has <{name}> twice"));
            }
            pattern.placeholders.push(Placeholder { name: name.to_owned(), literal: String::new() });
            rest = after;
        }

        if pattern.keys().next().is_none() {
            return Err(format!(
                "{text:?} is neither a known format (json, logfmt, access_log, syslog, cri) nor a pattern such as \
                 <level> [<thread>] <message>"
            ));
        }
        Ok(pattern)
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.prefix)?;
        self.placeholders.iter().try_for_each(|Placeholder { name, literal }| write!(f, "<{name}>{literal}"))
    }
}
