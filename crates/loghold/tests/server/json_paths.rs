//! `->` and `->>` against a reference that parses each document into maps and vectors.

use std::collections::HashMap;

use serde_json::value::RawValue;
use serde_json::{Value, json};

use self::Step::{Index, Key, Pointer};
use crate::harness::{TestServer, assert_contains, pluck};

const DOCUMENTS: [&str; 12] = [
    r#"{"a":"x","b":2}"#,
    r#"{"a":1,"a":{"b":1.50e+3,"b":-0.0}}"#,
    r#"{"\u0061":"é\n\"\ud83d\ude9a","0":null}"#,
    r#"{"a":"\ud800","b":{"\ud800":1}}"#,
    r#"{"\ud800":1,"a":2}"#,
    r#"{"a":{"\ud800":1,"b":2}}"#,
    "\u{a0} { \"a\" : [ 1 , {\"b\" : \"\"} ] }\n",
    r#"[123456789012345678901234567890,"null",[true,null]]"#,
    r#"{"a":"{\"b\":1}","-1":1e999}"#,
    "\"a\tb\"",
    r#""a"b""#,
    "null",
];

/// One step of a path.
#[derive(Clone, Copy)]
enum Step {
    /// Matches only in an object.
    Key(&'static str),
    /// Matches only in an array. A negative index counts from the end.
    Index(isize),
    /// A segment of a JSON Pointer, which matches in both.
    Pointer(&'static str),
}

/// Each path in SQL, and its steps.
const PATHS: [(&str, &[Step]); 14] = [
    ("'$'", &[]),
    ("'a'", &[Key("a")]),
    ("'b'", &[Key("b")]),
    ("0", &[Index(0)]),
    ("'0'", &[Key("0")]),
    ("'/0'", &[Pointer("0")]),
    ("'1'", &[Key("1")]),
    ("3", &[Index(3)]),
    ("(-1)", &[Index(-1)]),
    ("(-4)", &[Index(-4)]),
    ("'$.a.b'", &[Key("a"), Key("b")]),
    ("'$.\"a\"[-1].b'", &[Key("a"), Index(-1), Key("b")]),
    ("'/2/1'", &[Pointer("2"), Pointer("1")]),
    ("'$[-1][-2]'", &[Index(-1), Index(-2)]),
];

fn reference<'j>(json: &'j str, steps: &[Step]) -> Option<&'j str> {
    steps.iter().try_fold(json.trim(), |json, step| match *step {
        Index(index) => item(json, index),
        Pointer(segment) if json.starts_with('[') => item(json, segment.parse().ok()?),
        Key(key) | Pointer(key) => {
            let object: HashMap<String, &RawValue> = serde_json::from_str(json).ok()?;
            object.get(key).map(|value| value.get())
        }
    })
}

fn item(json: &str, index: isize) -> Option<&str> {
    let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    let index = usize::try_from(index).ok().or_else(|| items.len().checked_add_signed(index))?;
    items.get(index).map(|item| item.get())
}

fn as_text(json: &str) -> Option<String> {
    (json != "null").then(|| serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()))
}

/// Returns each document, and each variant of it that is cut off, lacks a character or has one twice.
fn variants() -> Vec<String> {
    let mut variants = Vec::new();
    for document in DOCUMENTS {
        variants.push(document.to_owned());
        for (start, character) in document.char_indices() {
            let (before, rest) = document.split_at(start);
            let after = &rest[character.len_utf8()..];
            variants.extend([
                before.to_owned(),
                format!("{before}{after}"),
                format!("{before}{character}{rest}"),
            ]);
        }
    }
    variants
}

#[test]
fn extraction_agrees_with_a_full_parse_of_valid_and_invalid_json() {
    let server = TestServer::start("");
    let documents = variants();
    // The prefix keeps schema inference from interpreting the strings.
    let records: Value = documents.iter().map(|document| json!({"text": format!("x{document}")})).collect();
    server.append("t", records.to_string());
    for (path, steps) in PATHS {
        let rows = server.rows(&format!(
            "SELECT doc->{path} AS raw, doc->>{path} AS text, arrow_cast(doc, 'Binary')->>{path} AS bytes,
                    doc->>(CASE WHEN _record > 0 THEN {path} END) AS per_row
             FROM (SELECT substr(text, 2) AS doc, _record FROM t) ORDER BY _record"
        ));
        assert_eq!(rows.as_array().unwrap().len(), documents.len());
        for (document, row) in documents.iter().zip(rows.as_array().unwrap()) {
            let raw = reference(document, steps);
            let text = raw.and_then(as_text);
            assert_eq!(
                *row,
                json!({"raw": raw, "text": text, "bytes": text, "per_row": text}),
                "{document} at {path}"
            );
        }
    }
}

#[test]
fn dictionaries_structs_and_changing_paths_are_supported() {
    let server = TestServer::start("");
    let values = r#"(VALUES (1, '{"a":1}', 'a'), (2, NULL, '$.['), (3, '{"a":1}', NULL), (4, '{"a":2,"b":3}', 'b')) t(n, doc, path)"#;
    let column = |expression: &str| {
        pluck(&server.rows(&format!("SELECT {expression} AS v FROM {values} ORDER BY n")), "v")
    };
    for doc in ["doc", "arrow_cast(doc, 'Dictionary(Int32, Utf8)')", "arrow_cast(doc, 'LargeUtf8')"] {
        assert_eq!(column(&format!("{doc}->>'a'")), json!(["1", null, "1", "2"]), "{doc}");
        // The invalid path meets no document.
        assert_eq!(column(&format!("{doc}->>path")), json!(["1", null, null, "3"]), "{doc}");
        let error = server.query(&format!("SELECT {doc}->>'$.[' FROM {values}")).expect(400);
        assert_contains(error.detail(), "is not a JSON path");
    }
    assert_eq!(column("{'k': [n, 7]}->>'$.k[0]'"), json!(["1", "2", "3", "4"]));
}
