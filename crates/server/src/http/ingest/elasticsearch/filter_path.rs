//! `FilterPath`: Elasticsearch's parameter `filter_path`, which selects the fields of a response. No I/O.

use serde_json::{Map, Value};

/// Patterns such as `items.*.status` or `-**.error`. Arrays add no segment to a path.
#[derive(Debug, Default)]
pub(super) struct FilterPath {
    included: Vec<Pattern>,
    excluded: Vec<Pattern>,
}

/// The segments of a pattern. The last is always `**`, because a match covers everything below it.
type Pattern = Vec<String>;

impl FilterPath {
    pub(super) fn parse(text: &str) -> FilterPath {
        let segments = |pattern: &str| pattern.split('.').chain(["**"]).map(str::to_owned).collect();
        let mut filter = FilterPath::default();
        for pattern in text.split(',').map(str::trim).filter(|pattern| !pattern.is_empty()) {
            match pattern.strip_prefix('-') {
                Some(excluded) => filter.excluded.push(segments(excluded)),
                None => filter.included.push(segments(pattern)),
            }
        }
        filter
    }

    /// Returns whether the response has the field at this path.
    pub(super) fn keeps(&self, path: &[&str]) -> bool {
        let key_matches = |segment: &String, key: &&str| {
            wildcard_match(
                segment.as_bytes(),
                key.as_bytes(),
                |byte| *byte == b'*',
                |left, right| left == right,
            )
        };
        let matches =
            |pattern: &Pattern| wildcard_match(pattern, path, |segment| segment == "**", key_matches);
        (self.included.is_empty() || self.included.iter().any(matches)) && !self.excluded.iter().any(matches)
    }

    pub(super) fn apply(&self, response: &Value) -> Value {
        self.select(response, &mut Vec::new()).unwrap_or_else(|| Map::new().into())
    }

    /// Returns what is kept of the value at `path`. An object or array that loses all of its content is omitted.
    fn select<'v>(&self, value: &'v Value, path: &mut Vec<&'v str>) -> Option<Value> {
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                let mut kept = Map::new();
                for (key, field) in fields {
                    path.push(key);
                    kept.extend(self.select(field, path).map(|field| (key.clone(), field)));
                    path.pop();
                }
                (!kept.is_empty()).then(|| kept.into())
            }
            Value::Array(elements) if !elements.is_empty() => {
                let kept: Vec<_> = elements.iter().filter_map(|element| self.select(element, path)).collect();
                (!kept.is_empty()).then(|| kept.into())
            }
            leaf => self.keeps(path).then(|| leaf.clone()),
        }
    }
}

/// Matches a sequence against a pattern whose wildcards stand for any number of elements, in quadratic time at worst.
fn wildcard_match<P, T>(
    pattern: &[P],
    sequence: &[T],
    is_wildcard: impl Fn(&P) -> bool,
    matches: impl Fn(&P, &T) -> bool,
) -> bool {
    let mut in_pattern = 0;
    let mut in_sequence = 0;
    // Where to continue after a mismatch: after the last wildcard, which then covers one more element.
    let mut fallback = None;
    while let Some(element) = sequence.get(in_sequence) {
        match (pattern.get(in_pattern), fallback) {
            (Some(part), _) if is_wildcard(part) => {
                in_pattern += 1;
                fallback = Some((in_pattern, in_sequence + 1));
            }
            (Some(part), _) if matches(part, element) => {
                in_pattern += 1;
                in_sequence += 1;
            }
            (_, Some(next)) => {
                (in_pattern, in_sequence) = next;
                fallback = Some((in_pattern, in_sequence + 1));
            }
            (_, None) => return false,
        }
    }
    pattern.iter().skip(in_pattern).all(is_wildcard)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patterns_select_and_exclude_fields_at_any_depth() {
        let response = json!({ "took": 1, "empty": {}, "items": [{ "a": { "id": 1, "status": 2 } }, { "b": { "id": 3 } }] });
        for (filter, expected) in [
            ("", response.clone()),
            ("took, empty", json!({ "took": 1, "empty": {} })),
            ("items.*.status", json!({ "items": [{ "a": { "status": 2 } }] })),
            ("**.st*s,t*", json!({ "took": 1, "items": [{ "a": { "status": 2 } }] })),
            ("items,-items.a", json!({ "items": [{ "b": { "id": 3 } }] })),
            ("-items,-empty", json!({ "took": 1 })),
            ("item,*.id", json!({})),
        ] {
            assert_eq!(FilterPath::parse(filter).apply(&response), expected, "{filter}");
        }
    }
}
