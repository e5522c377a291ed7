//! Values with schemas in tables: new versions, pins, drops, erasures and recovery.

use serde_json::{Value, json};

use crate::harness::kafka::batch;
use crate::harness::schemas::{framed, record};
use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, text, wait_until};

fn start_with_topic(options: &str, policy: &str) -> TestServer {
    let server = TestServer::start(options);
    server.kafka().create_topic(1, policy);
    server
}

/// Returns a value with the number 1 and a secret.
fn secret_value(server: &TestServer) -> Vec<u8> {
    let id = server.register("t-value", &record(&[("n", json!("long")), ("mail", json!("string"))]));
    framed(id, &[&[2, u8::try_from(2 * SECRET.len()).unwrap()], SECRET.as_bytes()].concat())
}

#[test]
fn a_new_version_promotes_its_columns_whether_or_not_the_old_rows_are_sealed() {
    let decimal =
        |scale| json!({ "type": "bytes", "logicalType": "decimal", "precision": 6, "scale": scale });
    for options in [SEAL_AT_ONCE, "--seal-after 1h"] {
        let server = start_with_topic(options, "delete");
        server.request("PUT", "/config").body(r#"{"compatibility":"NONE"}"#).expect(200);
        let old = server.register("t-value", &record(&[("id", json!("int")), ("d", decimal(1))]));
        let new = server.register("t-value", &record(&[("id", json!("double")), ("d", decimal(3))]));
        server.produce_value(&framed(old, &[2, 2, 15]));
        if options == SEAL_AT_ONCE {
            server.wait_sealed();
        }
        server.produce_value(&framed(new, &[&2.5_f64.to_le_bytes()[..], &[2, 15]].concat()));
        server.produce_value(&framed(old, &[6, 2, 15]));
        wait_until("the table has the new types", || {
            server.types("t") == json!({"id": "double", "d": "decimal(8,3)"})
        });
        assert_eq!(server.column("t", "id"), json!([1.0, 2.5, 3.0]));
        assert_eq!(server.column("t", "d::text"), json!(["1.500", "0.015", "1.500"]));
    }
}

#[test]
fn a_value_that_cannot_be_decoded_is_kept_and_counted() {
    let server = start_with_topic("", "delete");
    let id = server.register(
        "t-value",
        &record(&[("n", json!("long")), ("a", json!({"type": "array", "items": "null"}))]),
    );
    let endless = b"\x02\xfe\xff\xff\xff\xff\x0f\0";
    let sent = [
        framed(7, &[2, 0]),
        framed(id, &[2]),
        framed(id, &[2, 0, 0]),
        framed(id, endless),
        framed(id, &[2, 0]),
    ];
    server.kafka().produce(&[(0, batch(&sent, 1))]);
    assert_eq!(server.column("t", "_raw IS NULL AND n = 1"), json!([false, false, false, false, true]));
    assert_eq!(server.consumed(0), sent);
    assert_contains(server.show("t")["notes"].to_string(), "4 values had Schema Registry framing");
    wait_until("the cause is logged", || server.log().contains("its schema is 7: it is not registered"));
}

#[test]
fn a_compacted_topic_gets_the_sent_bytes_back_from_its_table_even_after_a_pin() {
    let mut server = start_with_topic(&format!("{SEAL_AT_ONCE} --store ./store"), "compact");
    let value = secret_value(&server);
    server.produce_value(&value);
    server.wait_sealed();
    server.run("stream pin t n text");
    server.kill();
    server.remove("data");
    server.restart("--store ./store --take-over");
    assert_eq!(server.consumed(0), [value]);
    assert_eq!(server.column("t", "n"), json!(["1"]));
}

#[test]
fn no_consumer_gets_json_in_the_place_of_a_lost_value() {
    let mut server = start_with_topic(&format!("{SEAL_AT_ONCE} --store ./store"), "delete");
    let value = secret_value(&server);
    server.produce_value(&value);
    server.kafka().commit("g", &[(0, 1)], "");
    assert_contains(
        server.fail(2, "stream set t cleanup-policy=compact"),
        "lack the bytes that their values were decoded from",
    );
    server.terminate();
    server.copy("data", "old");
    server.restart(&format!("{SEAL_AT_ONCE} --store ./store"));
    server.produce_value(&value);
    server.wait_sealed();
    server.restore("old");
    server.restart("--store ./store --take-over");
    server.produce_value(&value);
    assert_eq!(server.column("t", "n"), json!([1, 1, 1]));
    assert!(server.records("t").iter().all(|record| *record == value));
}

#[test]
fn a_drop_and_an_erasure_reach_both_forms_of_a_value() {
    for command in ["stream drop-column t mail --purge-log --yes", "stream erase t --where n=1 --yes"] {
        let server = start_with_topic(SHORT_GRACE, "compact");
        server.produce_value(&secret_value(&server));
        server.wait_sealed();
        assert_eq!(server.column("t", "_encoded IS NULL"), json!([false]));
        server.run("stream set t cleanup-policy=delete");
        server.run(command);
        assert_eq!(server.rows("SELECT n FROM t WHERE _encoded IS NOT NULL"), json!([]));
        wait_until("no file has the secret", || server.files_with_secret("data").is_empty());
    }
}

#[test]
fn the_suggested_pin_names_the_unit_of_a_time() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin t day date");
    server
        .seal("t", r#"{"created_at":1772357400123456,"day":20513} {"created_at":1684800000000,"day":-1825}"#);
    let notes = server.show("t")["notes"].take();
    for command in notes.as_array().unwrap().iter().filter_map(|note| text(note).split_once(": loghold ")) {
        server.run(command.1);
    }
    assert_eq!(server.column("t", "left(created_at::text, 10)"), json!(["2026-03-01", "1970-01-20"]));
    assert_eq!(server.column("t", "day::text"), json!(["2026-03-01", "1965-01-02"]));
    server.run("stream pin t created_at long");
    server.run("stream pin t day long");
    assert_eq!(
        server.column("t", "created_at + day"),
        json!([1_772_357_400_143_969_i64, 1_684_799_998_175_i64])
    );
    assert_eq!(server.column("t", "_rest"), json!([Value::Null, null]));
}

#[test]
fn a_pin_within_inferred_json_makes_it_a_struct() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("t", r#"{"after":{"city":"Oslo","iso_27001":true}}"#);
    assert_eq!(server.types("t"), json!({"after": "json"}));
    server.run("stream pin t after.iso_27001 bool");
    assert_eq!(server.rows("SELECT after.* FROM t"), json!([{"city": "Oslo", "iso_27001": true}]));
}
