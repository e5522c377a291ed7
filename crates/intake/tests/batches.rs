//! Tests for unwrapping batches, and for input with invalid UTF-8.

#![expect(clippy::unwrap_used, reason = "a test fails by a panic")]

use std::assert_matches;

use intake::{Error, Format, RecordReader, lines, raw_json, unwrap_batches};
use proptest::prelude::*;
use serde_json::{Value, json};

const LIMIT: usize = 1 << 20;

fn unwrapped(body: &str, path: &str) -> Result<String, Error> {
    let lines = lines(body.as_bytes(), Format::Json.into(), LIMIT)?;
    Ok(String::from_utf8(unwrap_batches(&lines, &path.parse().unwrap(), LIMIT)?).unwrap())
}

#[test]
fn each_element_is_a_record_and_keeps_the_rest_of_its_wrapper() {
    for (body, path, expected) in [
        (r#"{"R":[{"n":1.50},{ }]} {"R":[]} {"R":null}"#, "R", "{\"n\":1.50}\n{}\n"),
        (
            r#"{"s":[{"k":1,"v":[[2],{}]},{"v":[]},{"v":[3]}]} {"s":[{"v":[{}]}],"top":4}"#,
            "s[].v[]",
            concat!(
                "{\"value\":[2],\"_wrapper\":{\"k\":1}}\n{\"_wrapper\":{\"k\":1}}\n{\"value\":3}\n",
                "{\"_wrapper\":{\"_wrapper\":{\"top\":4}}}\n"
            ),
        ),
        (
            "{\"a\": \"]\\\"\",\n \"R\": [{}, 7], \"z\": NaN}",
            ".R[]",
            "{\"_wrapper\":{\"a\":\"]\\\"\",\"z\":NaN}}\n{\"value\":7,\"_wrapper\":{\"a\":\"]\\\"\",\"z\":NaN}}\n",
        ),
        (r#"{"d":{"\u0069":[{"n":1}]},"v":2}"#, "d.i", "{\"n\":1,\"_wrapper\":{\"v\":2}}\n"),
        (
            r#"[{"a.b":{"i":[[1]],"k":{}}}]"#,
            r#""a.b".i"#,
            "{\"value\":[1],\"_wrapper\":{\"a.b\":{\"k\":{}}}}\n",
        ),
    ] {
        assert_eq!(unwrapped(body, path).unwrap(), expected);
    }
}

#[test]
fn a_wrapper_without_the_array_is_rejected_with_its_keys() {
    let error_message = |body, path| unwrapped(body, path).unwrap_err().to_string();
    assert_eq!(
        error_message("{\"R\":[]}\n{\"r\":[],\"n\":1}", "R"),
        r#"line 2: there is no array at R: the object has the keys "r", "n""#
    );
    assert!(error_message(r#"{"R":{"a":1}}"#, "R").ends_with("the value has another type"));
    for path in ["", "a..b", "a[].b[].c", "a[]b", "\"a", "a.b.c.d.e.f.g.h.i"] {
        assert!(path.parse::<intake::BatchPath>().is_err(), "{path}");
    }
}

#[test]
fn a_wrapper_that_every_record_repeats_stops_at_the_limit() {
    let body = json!({ "pad": "x".repeat(10_000), "R": vec![0; 10_000] }).to_string();
    assert_matches!(unwrapped(&body, "R"), Err(Error::TooLarge(_)));
}

#[test]
fn a_byte_that_is_no_character_is_refused_with_its_line() {
    for (format, input) in [
        (Format::Json, &b"{}\n{\n \"a\":\"\xe9\"}"[..]),
        (Format::Csv, b"a,b\n\xc3\xa9,1\n\xe9,2\n"),
        (Format::Csv, b"a,b\nx,1\n\xc3\xa9\xc3\xa9\xf0\x9f,2\n"),
    ] {
        let streamed = RecordReader::open(input, format.into(), LIMIT).and_then(|mut records| {
            while records.next_record()?.is_some() {}
            Ok(())
        });
        for error in [lines(input, format.into(), LIMIT).unwrap_err(), streamed.unwrap_err()] {
            assert_matches!(error, Error::InvalidEncoding(message) if message.starts_with("line 3: "));
        }
    }
}

fn values() -> impl Strategy<Value = Value> {
    let single = prop_oneof![
        Just(Value::Null),
        any::<i64>().prop_map(Value::from),
        r#"[\]\[{}",:\\ aé]{0,6}"#.prop_map(Value::from)
    ];
    single.prop_recursive(3, 24, 4, |inner| {
        let object = prop::collection::btree_map(r#"[}",:\\a]{0,3}"#, inner.clone(), 0..4);
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(Value::from),
            object.prop_map(|all| json!(all))
        ]
    })
}

fn from_parts(json: &[u8]) -> Value {
    match json.first() {
        Some(b'[') => raw_json::elements(json).map(from_parts).collect(),
        Some(b'{') => raw_json::entries(json)
            .map(|entry| (serde_json::from_slice::<String>(entry.key).unwrap(), from_parts(entry.value)))
            .collect(),
        _ => serde_json::from_slice(json).unwrap(),
    }
}

proptest! {
    #[test]
    fn the_parts_of_a_value_are_those_that_another_parser_finds(value in values()) {
        prop_assert_eq!(&from_parts(format!("{value}").as_bytes()), &value);
        prop_assert_eq!(&from_parts(format!("{value:#}").as_bytes()), &value);
    }
}
