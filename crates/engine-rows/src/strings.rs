//! Kernels that take strings apart: regular expressions, `LIKE` patterns, substrings, and JSON arrays and objects.

use std::fmt;

use datafusion::arrow::array::{Int64Array, ListArray, ListBuilder, StringArray, StringBuilder, UInt64Array};
use datafusion::common::{exec_datafusion_err, exec_err};
use datafusion::error::Result;
use regex::Regex;
use serde::Deserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::kernels::query_error;

/// The last compiled regular expression. Nearly always, all rows have the same pattern.
#[derive(Default)]
struct RegexCache(Option<Regex>);

impl RegexCache {
    fn get(&mut self, pattern: &str) -> Result<&Regex> {
        let regex = match self.0.take() {
            Some(regex) if regex.as_str() == pattern => regex,
            _ => Regex::new(pattern)
                .map_err(|error| exec_datafusion_err!("invalid regular expression: {error}"))?,
        };
        Ok(self.0.insert(regex))
    }
}

/// Returns a capture group of the first match, or an empty string if the pattern or the group does not match.
///
/// # Errors
/// If a pattern is invalid, or a group is negative.
pub fn regexp_extract(
    texts: &StringArray,
    patterns: &StringArray,
    groups: &Int64Array,
) -> Result<StringArray> {
    let mut extracted = StringBuilder::new();
    let mut regexes = RegexCache::default();
    for row in texts.iter().zip(patterns).zip(groups) {
        let ((Some(text), Some(pattern)), Some(group)) = row else {
            extracted.append_null();
            continue;
        };
        let group =
            usize::try_from(group).map_err(|_| exec_datafusion_err!("a capture group cannot be negative"))?;
        let found = regexes.get(pattern)?.captures(text).and_then(|captures| captures.get(group));
        extracted.append_value(found.map_or("", |found| found.as_str()));
    }
    Ok(extracted.finish())
}

/// Splits each string at the matches of its pattern. As in `DuckDB`, an empty match splits off one character, and a
/// NULL pattern does not split.
pub fn regexp_split(texts: &StringArray, patterns: &StringArray) -> Result<ListArray> {
    let mut lists = ListBuilder::new(StringBuilder::new());
    let mut regexes = RegexCache::default();
    for (text, pattern) in texts.iter().zip(patterns) {
        let Some(mut rest) = text else {
            lists.append_null();
            continue;
        };
        let regex = pattern.map(|pattern| regexes.get(pattern)).transpose()?;
        while let Some(first) = rest.chars().next()
            && let Some(found) = regex.and_then(|regex| regex.find(rest))
        {
            let separator = if found.end() == 0 { first.len_utf8()..first.len_utf8() } else { found.range() };
            if separator.start == rest.len() {
                break;
            }
            lists.values().append_value(rest.split_at(separator.start).0);
            rest = rest.split_at(separator.end).1;
        }
        lists.values().append_value(rest);
        lists.append(true);
    }
    Ok(lists.finish())
}

/// Converts the replacements of `regexp_replace` to templates of the `regex` crate. In a replacement, `\1` is a capture
/// group, `\\` is a backslash, and any other character is itself.
pub fn regexp_templates(replacements: &StringArray) -> StringArray {
    let convert = |replacement: &str| {
        let mut template = String::new();
        let mut characters = replacement.chars().peekable();
        while let Some(character) = characters.next() {
            match character {
                '$' => template.push_str("$$"),
                '\\' if let Some(group) = characters.next_if(char::is_ascii_digit) => {
                    template.extend(['$', '{', group, '}']);
                }
                // `DataFusion` would take a backslash before a digit for a group. No group has the name `-`, so the
                // reference between them is empty.
                '\\' if characters.next_if_eq(&'\\').is_some() => template.push_str(r"\${-}"),
                _ => template.push(character),
            }
        }
        template
    };
    replacements.iter().map(|replacement| replacement.map(convert)).collect()
}

/// Converts `LIKE` patterns with any escape character, or none, to patterns whose escape character is the backslash.
pub fn backslash_patterns(patterns: &StringArray, escapes: &StringArray) -> Result<StringArray> {
    let convert = |(pattern, escape): (&str, &str)| -> Result<String> {
        if escape.chars().count() > 1 {
            return exec_err!("ESCAPE takes one character, and not '{escape}'");
        }
        let mut converted = String::new();
        let mut characters = pattern.chars();
        while let Some(mut character) = characters.next() {
            let is_escaped = escape.starts_with(character);
            if is_escaped {
                character = characters.next().ok_or_else(|| {
                    exec_datafusion_err!("the LIKE pattern '{pattern}' ends with its escape character")
                })?;
            }
            if character == '\\' || (is_escaped && matches!(character, '%' | '_')) {
                converted.push('\\');
            }
            converted.push(character);
        }
        Ok(converted)
    };
    patterns
        .iter()
        .zip(escapes)
        .map(|(pattern, escape)| pattern.zip(escape).map(convert).transpose())
        .collect()
}

/// Like SQL's `substring`, except that a negative start counts from the end of the string.
pub fn substring(texts: &StringArray, starts: &Int64Array, lengths: &Int64Array) -> Result<StringArray> {
    let cut = |((text, start), length): ((&str, i64), i64)| -> Result<String> {
        if length < 0 {
            return exec_err!("the length of a substring cannot be negative");
        }
        let count = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
        let start = if start < 0 { start + 1 + count } else { start };
        let positions = start..start.saturating_add(length);
        Ok((1..)
            .zip(text.chars())
            .filter(|(position, _)| positions.contains(position))
            .map(|(_, ch)| ch)
            .collect())
    };
    let rows = texts.iter().zip(starts).zip(lengths);
    rows.map(|((text, start), length)| text.zip(start).zip(length).map(cut).transpose()).collect()
}

/// Returns the keys of each JSON object in their order. Other JSON values have no keys, and invalid JSON gives NULL.
pub fn json_keys(texts: &StringArray) -> ListArray {
    let keys = |json: &str| {
        serde_json::from_str::<IgnoredAny>(json).ok()?;
        Some(serde_json::Deserializer::from_str(json).deserialize_map(ObjectKeys).unwrap_or_default())
    };
    let mut lists = ListBuilder::new(StringBuilder::new());
    for text in texts {
        lists.append_option(text.and_then(keys).map(|keys| keys.into_iter().map(Some)));
    }
    lists.finish()
}

struct ObjectKeys;

impl<'de> Visitor<'de> for ObjectKeys {
    type Value = Vec<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Vec<String>, A::Error> {
        let mut keys = Vec::new();
        while let Some((key, IgnoredAny)) = object.next_entry()? {
            keys.push(key);
        }
        Ok(keys)
    }
}

/// Returns the length of each JSON array. Other JSON values have the length 0, and invalid JSON gives NULL.
pub fn json_array_lengths(texts: &StringArray) -> UInt64Array {
    let length = |json: &str| match serde_json::from_str::<Vec<IgnoredAny>>(json) {
        Ok(items) => u64::try_from(items.len()).ok(),
        Err(_) => serde_json::from_str::<IgnoredAny>(json).ok().map(|_| 0),
    };
    texts.iter().map(|text| length(text?)).collect()
}

/// Parses each string as a JSON array, or as a plain list such as `[a, b]`, and returns its elements as strings.
///
/// # Errors
/// If a string is neither. With `is_try_cast`, a string that is not in brackets gives NULL instead.
pub fn parse_lists(texts: &StringArray, is_try_cast: bool) -> Result<ListArray> {
    let mut lists = ListBuilder::new(StringBuilder::new());
    for text in texts {
        let Some(text) = text.map(str::trim).filter(|text| *text != "null") else {
            lists.append_null();
            continue;
        };
        let inside = text.strip_circumfix('[', ']');
        match json_elements(text).or_else(|| plain_elements(inside?)) {
            Some(elements) => lists.append_value(elements),
            None if is_try_cast && inside.is_none() => lists.append_null(),
            None => {
                let hint = r#"a list is a JSON array, as in '["a", "b"]'; string_split(x, ',') splits other strings"#;
                return Err(query_error(format!("cannot cast '{text}' to a list"), hint));
            }
        }
    }
    Ok(lists.finish())
}

fn json_elements(json: &str) -> Option<Vec<Option<String>>> {
    let elements: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    let unquote = |json: &str| serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()));
    Some(elements.into_iter().map(|element| unquote(element.get())).collect())
}

/// Splits `a, 'b', NULL` at its commas. `None` if an element needs more parsing than the removal of its quotes.
fn plain_elements(inside: &str) -> Option<Vec<Option<String>>> {
    let parse = |element: &str| {
        let unquoted = element.strip_circumfix('\'', '\'').unwrap_or(element);
        let is_plain = !unquoted.contains(['\'', '"', '\\', '[', ']', '{', '}', '(', ')']);
        is_plain.then(|| (!element.eq_ignore_ascii_case("null")).then(|| unquoted.to_owned()))
    };
    inside.split(',').map(str::trim).map(parse).collect()
}
