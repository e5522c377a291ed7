//! The recorded change events of Debezium become views that equal their source tables.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::harness::kafka::keyed_batch;
use crate::harness::{TestServer, assert_contains, json_lines, pluck, text};

const MESSAGES: &str = include_str!("../fixtures/debezium/messages.jsonl");
const SCHEMAS: &str = include_str!("../fixtures/debezium/schemas.jsonl");
const SOURCE: &str = include_str!("../fixtures/debezium/source.json");

fn start_with_schemas() -> TestServer {
    let server = TestServer::start("--postgres 0");
    server.request("PUT", "/mode").body(r#"{"mode":"IMPORT"}"#).expect(200);
    for (number, schema) in SCHEMAS.lines().enumerate() {
        server.request("POST", &format!("/subjects/s{number}/versions")).body(schema).expect(200);
    }
    server
}

/// Replaces the stream `t` by a recorded topic.
fn replay(server: &TestServer, prefix: &str, table: &str) {
    server.request("DELETE", "/v1/streams/t").send();
    let mut kafka = server.kafka();
    kafka.create_topic(1, "delete");
    let messages = json_lines(MESSAGES);
    let topic = format!("{prefix}.public.{table}");
    for message in messages.as_array().unwrap().iter().filter(|message| message["topic"] == topic) {
        let bytes = |part: &str| message[part].as_str().map(|text| BASE64_STANDARD.decode(text).unwrap());
        kafka.produce(&[(0, keyed_batch(&[(bytes("key"), bytes("value"))]))]);
    }
}

fn source(table: &str) -> Value {
    let mut rows = serde_json::from_str::<Value>(SOURCE).unwrap()[table].take();
    rows.as_array_mut().unwrap().sort_by_key(|row| row["id"].as_i64());
    rows
}

#[test]
fn the_views_equal_their_source_tables() {
    let server = start_with_schemas();
    let tables = ["moves", "widen", "toastfull", "digits"];
    let both = ["avro", "best"].into_iter().flat_map(|prefix| tables.map(|table| (prefix, table)));
    for (prefix, table) in both.chain([("best", "trunc")]) {
        replay(&server, prefix, table);
        server.run("view create latest --latest t --replace");
        let expected = source(table);
        assert_eq!(server.rows("SELECT * FROM latest ORDER BY id"), expected, "{prefix} {table}");
        let ids = server.postgres("").rows("SELECT id FROM latest ORDER BY id").concat();
        assert_eq!(format!("[{}]", ids.join(",")), pluck(&expected, "id").to_string());
    }
    replay(&server, "avro", "nokey");
    assert_contains(server.fail(2, "view create other --latest t"), "message.key.columns");
}

#[test]
fn decimals_dates_and_times_are_exact_without_a_pin() {
    let server = start_with_schemas();
    replay(&server, "avro", "items");
    server.run("view create items --latest t");
    let expected = source("items");
    for (column, expression) in [
        ("price", "price::text"),
        ("due", "due::text"),
        ("start_time", "start_time"),
        ("big", "big"),
        ("created_at", "replace(strftime(created_at, '%Y-%m-%dT%H:%M:%S.%6f'), '.000000', '')"),
        ("valid_until_at", "strftime(valid_until_at, '%Y-%m-%dT%H:%M:%S')"),
        ("seen_at", "strftime(seen_at, '%Y-%m-%dT%H:%M:%S+00:00')"),
        ("free", "rtrim(free::text, '0')"),
    ] {
        let found = pluck(&server.rows(&format!("SELECT {expression} AS v FROM items ORDER BY id")), "v");
        let expected = pluck(&expected, column);
        for (found, expected) in found.as_array().unwrap().iter().zip(expected.as_array().unwrap()) {
            let is_finite =
                !["NaN", "infinity", "-infinity"].contains(&expected.as_str().unwrap_or_default());
            assert_eq!(found, if is_finite { expected } else { &Value::Null }, "{column}");
        }
        assert_eq!(found.as_array().unwrap().len(), expected.as_array().unwrap().len());
    }
}

#[test]
fn the_protobuf_converter_gives_typed_columns() {
    let server = start_with_schemas();
    replay(&server, "proto", "items");
    assert_eq!(server.column("t", "after.price::text"), json!(["19.99", "100.00"]));
    // This converter leaves Debezium's logical types out of the schema.
    server.run("stream pin t after.due date(days)");
    assert_eq!(server.column("t", "after.due::text"), json!(["2026-03-01", "1965-01-02"]));
    // The key's schema is not under the subject `t-key`, so the topic may have keys of other types.
    assert_eq!(
        text(&server.column("t", "_key_json")[0]),
        r#"{"@schema_type":"proto.public.items.Key","id":1}"#
    );
}
