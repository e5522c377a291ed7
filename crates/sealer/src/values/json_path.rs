//! `JsonPath`: how a plan names a value in a record's JSON, such as `header.number` or `topics.0`. It has no wildcards,
//! so it selects at most one value. `Keys` tells the parser which top-level keys a plan's paths need.

use crate::values::json::Json;

/// A path in a JSON document: keys and array indices, separated by dots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonPath {
    text: String,
}

impl JsonPath {
    /// Parses a path. Returns `None` if a segment is empty.
    pub fn new(text: &str) -> Option<JsonPath> {
        (!text.split('.').any(str::is_empty)).then(|| JsonPath { text: text.to_owned() })
    }

    /// Returns the value at this path; `null` counts as missing. A key may contain dots: `a.b` is looked up within
    /// `a` first, and then as the key `a.b`.
    pub(crate) fn find<'a, 'b>(&self, document: &'a Json<'b>) -> Option<&'a Json<'b>> {
        find(document, &self.text).filter(|value| !matches!(value, Json::Null))
    }

    /// Returns whether a fully parsed document has this path. Unlike [`JsonPath::find`], it counts a null as present,
    /// whether the null is at the path or at one of its prefixes.
    pub(crate) fn is_in(&self, document: &Json<'_>) -> bool {
        prefix_splits(&self.text).any(|(prefix, rest)| {
            find(document, prefix).is_some_and(|value| rest.is_empty() || matches!(value, Json::Null))
        })
    }

    /// Like `find`, but needs no search if `key` is the index of the path's value. Get that index from [`Keys::find`],
    /// on the keys with which the document was parsed.
    pub(crate) fn find_at<'a, 'b>(&self, document: &'a Json<'b>, key: Option<usize>) -> Option<&'a Json<'b>> {
        match (document, key) {
            (Json::Fields(_, values), Some(key)) => {
                values.get(key).filter(|value| !matches!(value, Json::Null))
            }
            _ => self.find(document),
        }
    }

    /// Returns the path as it was written.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

/// Returns each way to split a path into a key and the rest: `a` and `.b.c`, `a.b` and `.c`, `a.b.c`.
fn prefix_splits(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let ends = path.match_indices('.').map(|(end, _)| end).chain([path.len()]);
    ends.map(|end| path.split_at(end))
}

/// Returns the value at `path`, even if it is null. Keys may contain dots, so each split of the path is tried.
fn find<'a, 'b>(value: &'a Json<'b>, path: &str) -> Option<&'a Json<'b>> {
    if !path.bytes().any(|byte| byte == b'.') {
        return child(value, path);
    }
    prefix_splits(path).find_map(|(key_or_index, rest)| match rest.strip_prefix('.') {
        Some(rest) => find(child(value, key_or_index)?, rest),
        None => child(value, key_or_index),
    })
}

/// Returns the value that has this key or index.
fn child<'a, 'b>(value: &'a Json<'b>, key_or_index: &str) -> Option<&'a Json<'b>> {
    match value {
        // If a key occurs twice, the last one counts.
        Json::Map(map) => {
            map.iter().rev().find(|(key, _)| is_same(key, key_or_index)).map(|(_, value)| value)
        }
        Json::Fields(keys, values) => values.get(index_of(keys, key_or_index, &mut 0)?),
        Json::List(list) => list.get(key_or_index.parse::<usize>().ok()?),
        _ => None,
    }
}

/// A fast `==` for keys. Keys of equal length mostly differ in their first byte, so checking that byte first saves
/// nine tenths of the time.
fn is_same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.as_bytes().first() == other.as_bytes().first() && one == other
}

/// Returns the index of a key. The search begins at `search_start` and wraps around. `search_start` then moves past
/// the match, so a caller that looks keys up in their order finds each at once.
#[inline]
pub(crate) fn index_of(keys: &[String], key: &str, search_start: &mut usize) -> Option<usize> {
    let (earlier_keys, later_keys) = keys.split_at_checked(*search_start)?;
    let is_match = |candidate: &String| is_same(candidate, key);
    let index = match later_keys.iter().position(is_match) {
        Some(index) => earlier_keys.len() + index,
        None => earlier_keys.iter().position(is_match)?,
    };
    *search_start = index + 1;
    Some(index)
}

/// A projection: the top-level keys whose values the parser keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    All,
    These(Vec<String>),
    /// The values of these keys, and the names of all other keys whose values are not null.
    TheseAndNames(Vec<String>),
}

impl Keys {
    /// Returns the top-level keys that these paths may start with, in order. The path `a.b` needs both `a` and `a.b`,
    /// because a key may contain dots.
    pub(crate) fn of<'a>(paths: impl IntoIterator<Item = &'a JsonPath>) -> Keys {
        let mut keys: Vec<String> = Vec::new();
        for (key, _) in paths.into_iter().flat_map(|path| prefix_splits(&path.text)) {
            if !keys.iter().any(|added_key| added_key == key) {
                keys.push(key.to_owned());
            }
        }
        Keys::These(keys)
    }

    /// Extends the projection by the names of all other keys.
    pub(crate) fn with_names(self) -> Keys {
        if let Keys::These(keys) = self { Keys::TheseAndNames(keys) } else { self }
    }

    /// Returns the selected keys, or none for [`Keys::All`].
    pub(crate) fn named(&self) -> &[String] {
        match self {
            Keys::All => &[],
            Keys::These(keys) | Keys::TheseAndNames(keys) => keys,
        }
    }

    /// Returns the index of a path's key. Returns `None` for a path with dots, whose value may be nested.
    pub(crate) fn find(&self, path: &JsonPath) -> Option<usize> {
        index_of(self.named(), &path.text, &mut 0).filter(|_| !path.text.contains('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_found_through_objects_and_arrays() {
        let document = Json::parse(
            br#"{"a": 1, "a": {"b": [1, {"c": true}]}, "n": null, "a.b.x": 2, "t.u": {"v.w": 3}}"#,
        )
        .unwrap();
        let find = |path: &str| JsonPath::new(path).unwrap().find(&document).map(ToString::to_string);
        assert_eq!(find("a.b.0"), Some("1".to_owned()));
        assert_eq!(find("a.b.1.c"), Some("true".to_owned()));
        assert_eq!(find("a.b.2"), None);
        assert_eq!(find("n"), None);
        assert_eq!(find("a.b.x"), Some("2".to_owned()));
        assert_eq!(find("t.u.v.w"), Some("3".to_owned()));
        assert_eq!(JsonPath::new("a..b"), None);
    }
}
