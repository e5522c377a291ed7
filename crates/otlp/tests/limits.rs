//! Tests for malformed, misdirected and oversized requests. `tests/external/ingest/test_otlp.py` checks the rows of valid
//! ones.

#![expect(clippy::unwrap_used, reason = "a test fails by a panic")]

use std::assert_matches;

use intake::Error;
use otlp::{Encoding, Rows, Signal, decode};
use proptest::prelude::*;
use serde_json::{Value, json};

const LIMIT: usize = 64 << 20;

fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    [bytes, content.to_vec()].concat()
}

/// Returns a request with one resource and one scope.
fn request(resource: &[u8], items: &[Vec<u8>]) -> Vec<u8> {
    let items: Vec<u8> = items.iter().flat_map(|item| field(2, item)).collect();
    field(1, &[field(2, &items), field(1, resource)].concat())
}

fn logs(body: Vec<u8>, limit: usize) -> Result<Rows, Error> {
    decode(Signal::Logs, Encoding::Protobuf, &body.into(), 0, limit)
}

fn from_json(signal: Signal, body: &Value) -> Result<Rows, Error> {
    decode(signal, Encoding::Json, &body.to_string().into(), 0, LIMIT)
}

#[test]
fn an_item_that_cannot_be_read_costs_only_itself() {
    let valid = field(3, b"caf\xe9");
    let many = field(6, b"").repeat(100_001);
    let deep = field(5, &(0..200).fold(Vec::new(), |inner, _| field(5, &field(1, &inner))));
    let rows =
        logs(request(b"", &[vec![0xff], valid, many, deep, field(3, &vec![b'x'; 5 << 20])]), LIMIT).unwrap();
    assert_eq!(
        (&rows.lines[..], rows.rejected.unwrap().count),
        (&b"{\"severity_text\":\"caf\xe9\"}\n"[..], 4)
    );
    assert_matches!(logs(request(b"", &[vec![0xff]]), LIMIT), Err(Error::Malformed(_)));
}

#[test]
fn what_would_take_much_memory_asks_for_it_first() {
    let resource = field(1, &[field(1, b"k"), field(2, &field(1, &[b'x'; 1000]))].concat());
    for body in [request(&resource, &vec![Vec::new(); 2000]), request(b"", &[field(6, b"").repeat(10_000)])] {
        assert_matches!(logs(body.clone(), 1 << 20), Err(Error::TooLarge(_)));
        assert!(logs(body, 8 << 20).unwrap().rejected.is_none());
    }
}

#[test]
fn json_for_another_path_is_rejected_and_unknown_keys_beside_the_signal_are_not() {
    let error_message = |body| from_json(Signal::Logs, &body).unwrap_err().to_string();
    assert!(error_message(json!({ "resourceSpans": [] })).ends_with("/v1/traces"));
    assert!(error_message(json!({ "message": "hello" })).ends_with("/v1/streams/NAME/records"));
    for body in
        [json!({}), json!({ "resourceLogs": null, "later": 1 }), json!({ "resourceLogs": [{ "later": [] }] })]
    {
        assert!(from_json(Signal::Logs, &body).unwrap().lines.is_empty());
    }
}

#[test]
fn json_may_spell_numbers_and_absent_fields_in_any_way() {
    let record = json!({ "timeUnixNano": 1_772_357_400_000_000_123_u64, "severityNumber": "9", "flags": 1.0, "traceId": "AB".repeat(16), "spanId": null,
        "body": null, "attributes": [{ "key": "n", "value": { "intValue": "-9007199254740993" } }, { "key": "x", "value": { "doubleValue": "NaN" } }] });
    let rows = from_json(
        Signal::Logs,
        &json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": [record] }], "resource": null }] }),
    )
    .unwrap();
    let expected = json!({ "time": "2026-03-01T09:30:00.000000Z", "nanos": 123, "severity_number": 9, "flags": 1, "trace_id": "ab".repeat(16),
        "attributes": { "n": -9_007_199_254_740_993_i64, "x": "NaN" } });
    assert_eq!(serde_json::from_slice::<Value>(&rows.lines).unwrap(), expected);
}

fn messages() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop::sample::select(&b"\0\x01\x08\x10\x18\"\\\n"[..]), 0..3).prop_recursive(
        5,
        40,
        4,
        |inner| {
            prop::collection::vec((1..14_u8, inner), 0..4)
                .prop_map(|all| all.iter().flat_map(|(number, content)| field(*number, content)).collect())
        },
    )
}

proptest! {
    #[test]
    fn any_fields_give_a_refusal_or_an_object_on_each_line(items in prop::collection::vec(messages(), 1..4)) {
        for rows in Signal::ALL.into_iter().filter_map(|signal| decode(signal, Encoding::Protobuf, &request(b"", &items).into(), 0, LIMIT).ok()) {
            for line in String::from_utf8_lossy(&rows.lines).lines() {
                prop_assert!(serde_json::from_str::<Value>(line).is_ok_and(|row| row.is_object()), "{line}");
            }
        }
    }
}

fn rows_of(rows: &Rows) -> Vec<Value> {
    serde_json::Deserializer::from_slice(&rows.lines).into_iter().map(Result::unwrap).collect()
}

#[test]
fn keys_with_underscores_old_keys_and_huge_numbers_lose_nothing() {
    let record = json!({ "severity_text": "E", "body": { "string_value": "x" }, "attributes": [{ "key": "n", "value": { "intValue": 1e21 } }], "span_id": "0000000000000000" });
    let scopes = json!([{ "instrumentationLibrary": { "name": "old" }, "log_records": [record] }]);
    let rows =
        from_json(Signal::Logs, &json!({ "resource_logs": [{ "instrumentationLibraryLogs": scopes }] }))
            .unwrap();
    assert_eq!(
        rows_of(&rows),
        [json!({ "severity_text": "E", "body": "x", "attributes": { "n": 1e21 }, "scope_name": "old" })]
    );
}

#[test]
fn a_broken_resource_or_metric_costs_only_its_own_items() {
    let metric =
        |name: Value| json!({ "name": name, "gauge": { "data_points": [{ "as_int": 1 }, { "asInt": 2 }] } });
    let scopes = json!([{ "metrics": [metric(json!(5)), metric(json!("good"))] }]);
    let resources =
        json!([{ "resource": { "attributes": 5 }, "scopeMetrics": scopes }, { "scopeMetrics": scopes }]);
    let rows = from_json(Signal::Metrics, &json!({ "resourceMetrics": resources })).unwrap();
    assert_eq!(
        rows_of(&rows)
            .iter()
            .map(|row| (&row["name"], &row["value"]))
            .map(|both| json!(both))
            .collect::<Vec<_>>(),
        [json!(["good", 1]), json!(["good", 2])]
    );
    assert_eq!(rows.rejected.unwrap().count, 6);
}

#[test]
fn half_an_emoji_in_a_body_of_json_is_a_bad_character_of_the_row() {
    let body = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"arrayValue":{"values":[{"stringValue":"\\ud83d \ud83d"}]}}}]}]}]}"#;
    let rows = decode(Signal::Logs, Encoding::Json, &body.into(), 0, LIMIT).unwrap();
    assert!(str::from_utf8(&rows.lines).unwrap().contains(r#""body":"[\"\\\\ud83d \ud83d\"]""#));
}

#[test]
fn an_invalid_id_means_no_trace_and_a_log_record_without_times_gets_its_arrival() {
    let ids = [json!("0"), json!("abcd"), json!("x".repeat(32)), json!(0), json!("ab".repeat(8))];
    let records = ids.map(|id| json!({ "traceId": id, "spanId": "abcd" }));
    let body = json!({ "resourceLogs": [{ "scopeLogs": [{ "logRecords": records }] }] });
    let rows = decode(Signal::Logs, Encoding::Json, &body.to_string().into(), 1500, LIMIT).unwrap();
    assert_eq!(rows_of(&rows), vec![json!({ "time": "1970-01-01T00:00:01.500000Z", "nanos": 0 }); 5]);
    assert!(rows.has_arrival_time && rows.rejected.is_none());
    assert_eq!(logs(request(b"", &[field(9, b"short")]), LIMIT).unwrap().lines, b"{}\n");
}

#[test]
fn the_pieces_have_each_row_once_and_in_order_wherever_they_are_cut() {
    // Each row has 1 MiB, so the cuts fall within metrics, between them, and between scopes and resources.
    let resource = json!({ "attributes": [{ "key": "k", "value": { "stringValue": "x".repeat(1 << 20) } }] });
    let mut numbers = 0..;
    let mut metric = |count| {
        let points = numbers.by_ref().take(count).map(|number: u64| json!({ "asInt": number }));
        json!({ "name": "m", "gauge": { "dataPoints": points.chain([json!({ "asInt": "bad" })]).collect::<Value>() } })
    };
    let first =
        json!([{ "metrics": [metric(11), metric(5), metric(8)] }, { "metrics": [metric(0), metric(8)] }]);
    let second = json!([{ "metrics": [metric(3)] }]);
    let resources = [first, second].map(|scopes| json!({ "resource": resource, "scopeMetrics": scopes }));
    let rows = from_json(Signal::Metrics, &json!({ "resourceMetrics": resources })).unwrap();
    let mut pieces = vec![rows.lines];
    pieces.extend(rows.later_pieces.iter().map(|piece| piece.lines(20 << 20).unwrap()));
    let values = |lines: &Vec<u8>| {
        let rows = serde_json::Deserializer::from_slice(lines).into_iter::<Value>();
        rows.map(|row| row.unwrap()["value"].as_u64().unwrap()).collect::<Vec<_>>()
    };
    let expected: Vec<u64> = (0..35).collect();
    assert_eq!(pieces.iter().map(values).collect::<Vec<_>>(), expected.chunks(8).collect::<Vec<_>>());
    assert_eq!(rows.rejected.unwrap().count, 6);
}

#[test]
fn a_request_fails_before_its_first_piece_if_its_end_is_malformed_or_its_rows_are_too_large() {
    let resource = field(1, &[field(1, b"k"), field(2, &field(1, &vec![b'x'; 1 << 20]))].concat());
    let malformed = [request(&resource, &vec![Vec::new(); 20]), vec![0xff]].concat();
    assert_matches!(logs(malformed, LIMIT), Err(Error::Malformed(_)));
    let error = logs(request(&resource, &vec![Vec::new(); 513]), LIMIT).unwrap_err();
    assert!(error.to_string().contains("512 MiB"), "{error}");
}
