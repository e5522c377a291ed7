//! Schemas and views through restores, failovers, and losses in the store.

use serde_json::{Value, json};

use crate::harness::kafka::{batch, keyed_batch};
use crate::harness::schemas::{framed, record};
use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, wait_until};

/// Kafka's `KAFKA_STORAGE_ERROR`, after which producers retry.
const RETRYABLE: i16 = 56;

const UNSEALED: &str = "--store ./store --seal-after 1h";

fn start_with_topic(options: &str) -> TestServer {
    let server = TestServer::start(options);
    server.kafka().create_topic(1, "delete");
    server
}

fn longs(names: &[&str]) -> Value {
    record(&names.iter().map(|name| (*name, json!("long"))).collect::<Vec<_>>())
}

fn try_produce(server: &TestServer, value: &[u8]) -> Result<i64, i16> {
    server.kafka().try_produce(&[(0, batch([value], 1))]).remove(0)
}

#[test]
fn a_schema_that_a_restore_has_lost_is_refused_until_it_is_registered_again() {
    let mut server = start_with_topic("");
    server.produce_value(&framed(server.register("t-value", &longs(&["n"])), &[2]));
    server.run("backup data copy");
    let id = server.register("other", &longs(&["n", "m"]));
    server.restore("copy");
    server.restart("--take-over");

    assert_eq!(try_produce(&server, &framed(id, &[4, 6])), Err(RETRYABLE));
    server.wait_conditions(&["schema_unknown"]);
    assert_eq!(server.register("other", &longs(&["n", "m"])), id);
    server.produce_value(&framed(id, &[4, 6]));
    assert_eq!(server.column("t", "[n, m]"), json!([[1, null], [2, 3]]));
    server.wait_conditions(&[]);
}

#[test]
fn an_undecoded_record_raises_a_condition_and_an_erasure_names_it() {
    let server = start_with_topic("");
    server.produce_value(&framed(7, b"\x02ann"));
    server.wait_conditions(&["records_undecoded"]);
    let id = server.register("t-value", &longs(&["n"]));
    server.produce_value(&framed(id, &[2]));
    assert_eq!(try_produce(&server, &framed(7, b"\x02bob")), Err(RETRYABLE));

    server.run("stream set t unknown-schemas=accept");
    server.produce_value(&framed(7, b"\x02bob"));
    server.produce_value(&framed(id, &[4]));
    server.wait_conditions(&[]);
    let preview = server.run("stream erase t --where n=1 --dry-run").stderr;
    assert_contains(
        preview,
        "could not examine 2 records whose value was not decoded in full (_record 1, 3)",
    );
    server.run(r#"stream erase t --yes --where "n=1 OR decode_lossy(_raw) LIKE '%bob%'""#);
    wait_until("the rows are erased", || server.column("t", "_record") == json!([1, 4]));
}

#[test]
fn a_declared_type_returns_after_a_pin_or_a_drop_is_undone() {
    let mut server = start_with_topic(SEAL_AT_ONCE);
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2 });
    let id = server.register("t-value", &record(&[("n", json!("long")), ("fee", decimal)]));
    let value = framed(id, &[&[2, 16][..], &1_234_567_890_123_456_789_i64.to_be_bytes()].concat());
    server.produce_value(&value);

    server.run("stream pin t fee text");
    server.restart(SEAL_AT_ONCE);
    server.run("stream pin t fee auto");
    assert_eq!(server.column("t", "fee::text"), json!(["12345678901234567.89"]));
    server.run("stream drop-column t fee --yes");
    server.run("stream pin t fee auto");
    server.produce_value(&value);
    assert_eq!(server.column("t", "fee::text"), json!([null, "12345678901234567.89"]));
    assert_eq!(server.types("t")["fee"], "decimal(30,2)");
}

#[test]
fn a_schema_that_a_pin_has_hidden_keeps_the_values_of_the_others() {
    let nested = json!({ "type": "record", "name": "V", "fields": [{ "name": "a", "type": "long" }] });
    for order in [[0, 1], [1, 0]] {
        let server = start_with_topic(SEAL_AT_ONCE);
        let kinds = [json!("long"), nested.clone()];
        let send = |at: usize| {
            let id = server.register(&format!("s{at}"), &record(&[("v", kinds[at].clone())]));
            server.produce_value(&framed(id, &[2]));
        };
        send(order[0]);
        server.run("stream pin t v json");
        send(order[1]);
        server.run("stream pin t v auto");
        assert_eq!(server.column("t", "v::text"), json!(order.map(|at| ["1", r#"{"a":1}"#][at])));
    }
}

#[test]
fn an_erasure_names_undecoded_keys_and_no_text_lines() {
    let server = start_with_topic("");
    let id = server.register("t-key", &longs(&["id"]));
    let records = [framed(id, &[2]), framed(id, &[0xff])].map(|key| (Some(key), Some(b"{}".to_vec())));
    server.kafka().produce(&[(0, keyed_batch(&records))]);
    let preview = server.run(r#"stream erase t --where "_key_json->>'id' = '1'" --dry-run"#).stderr;
    assert_contains(preview, "1 record whose key was not decoded (_record 2)");

    server.write("lines.txt", "one\ntwo\n");
    server.run("append lines lines.txt");
    assert!(
        !server.run("stream erase lines --where _record=1 --dry-run").stderr.contains("could not examine")
    );
}

#[test]
fn the_latest_rows_follow_the_order_of_events_after_an_owner_returns() {
    let mut server = start_with_topic(&format!("--store ./store {SEAL_AT_ONCE}"));
    let send = |server: &TestServer, key: &str, n: Option<u8>| {
        let value = n.map(|n| format!(r#"{{"n":{n}}}"#).into());
        server.kafka().produce(&[(0, keyed_batch(&[(Some(key.into()), value)]))]);
    };
    send(&server, "a", Some(1));
    server.wait_sealed();
    server.run("view create latest --latest t");
    server.restart(UNSEALED);
    send(&server, "a", Some(2));
    send(&server, "b", Some(2));
    server.kill();
    server.rename("data", "old");

    server.restart(&format!("--store ./store --take-over {SEAL_AT_ONCE}"));
    send(&server, "a", Some(3));
    send(&server, "b", None);
    server.wait_sealed();
    server.restore("old");
    server.restart(&format!("--take-over {UNSEALED}"));
    assert_eq!(server.column("t", "n"), json!([1, 3, null, 2, 2]));
    assert_eq!(server.rows("SELECT _key, n FROM latest"), json!([{"_key": "a", "n": 3}]));
}

#[test]
fn the_status_says_how_to_replace_a_view_that_orders_by_record() {
    let mut server = TestServer::from_fixture("definitions-1");
    server.restart("");
    let status = |server: &TestServer| {
        let output = server.run("status");
        output.stdout + &output.stderr
    };
    let before = status(&server);
    let (_, command) = before.split_once("create it again with `loghold ").unwrap();
    server.run(command.split_once('`').unwrap().0);
    assert!(!status(&server).contains("create it again"));
    assert_eq!(server.rows("SELECT n FROM latest"), json!([{"n": 2.5}]));
}

#[test]
fn lost_or_corrupt_definitions_fail_the_check_and_are_written_again_before_a_stop() {
    for is_corrupt in [true, false] {
        let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
        server.seal_each("t", [1]);
        server.register("t-value", &longs(&["n"]));
        server.register("u-value", &longs(&["m"]));
        crate::views::create(&server, "v", "FROM t");
        let check = format!("store check {}", server.url("store"));
        server.run(&check);

        let newest = server.list("store/_definitions/default").pop().unwrap();
        if is_corrupt {
            server.write(&newest, "damaged");
        } else {
            server.remove(&newest);
        }
        let output = server.spawn(&check).exit(5);
        assert_contains(output.stdout + &output.stderr, "_definitions/default/");

        server.terminate();
        server.run(&check);
        server.remove("data");
        server.restart("--store ./store --take-over");
        assert_eq!(server.rows("SELECT n FROM v"), json!([{"n": 1}]));
    }
}

/// In `streams-5`, a schema has declared `fee` as a decimal, and a person has pinned it as text.
#[test]
fn stored_declared_types_and_settings_are_read() {
    let mut server = TestServer::from_fixture("streams-5");
    server.restart("");
    assert_eq!(server.types("t")["fee"], "text");
    server.run("stream pin t fee auto");
    assert_eq!(server.types("t")["fee"], "decimal(30,2)");
    server.produce_value(&framed(7, &[2]));
}
