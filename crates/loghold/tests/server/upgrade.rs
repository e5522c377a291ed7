//! Data directories of earlier releases.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, text, wait_until};
use crate::parsing::rebuilt;

#[test]
fn a_version_1_log_is_renumbered_to_match_its_table() {
    let mut server = TestServer::from_fixture("streams-1-continued");
    server.restart("--keep all");
    assert_eq!(server.show("orders")["next"], 7, "no client sees the old ids");
    assert_eq!(server.by_record("orders"), json!({"1": 1, "2": 2, "3": 3, "4": 4, "5": 5, "6": 6}));
    assert_eq!(server.record_ids("orders"), json!([4, 5, 6]));
    assert_eq!(server.records("orders"), [br#"{"n":4}"#, br#"{"n":5}"#, br#"{"n":6}"#]);
    assert_eq!(server.run("tail orders --consumer billing").stdout, "{\"n\":5}\n{\"n\":6}\n");
    let retry = server.post("orders", r#"{"n":6}"#).header("Idempotency-Key", "sixth").expect(201);
    assert_eq!(retry.json()["first"], 6);
    assert_eq!(server.append_numbers("orders", [7]), 7);
    server.assert_healthy();
}

#[test]
fn a_version_1_stream_assigns_no_id_and_expires_no_row_until_its_store_responds() {
    let mut server = TestServer::from_fixture("streams-1-continued");
    server.write("data/store/_streams", "not a directory");
    server.restart("--keep all --expire 1s");
    assert_contains(server.post("orders", "{}").expect(503).detail(), "waits for its store");
    server.get("/v1/streams/orders/records").expect(503);
    server.remove("data/store/_streams");
    server.wait_conditions(&["expiry_held"]);
    wait_until("the log is readable", || server.get("/v1/streams/orders/records").send().status == 200);
    assert_eq!(server.append_numbers("orders", [7]), 7);
    assert_eq!(server.column("orders", "n"), json!([1, 2, 3, 4, 5, 6, 7]));
}

#[test]
fn a_version_1_backup_does_not_reach_a_later_stream_of_its_name() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("a", [1]);
    server.kill();
    server.copy("data", "copy");
    // The later stream reuses the directory and has no metadata in the store, as in version 1.
    for dir in ["data/streams/a", "store/default/a", "store/_streams"] {
        server.remove(dir);
    }
    server.restart(SEAL_AT_ONCE);
    server.seal_each("a", [2]);
    server.restore("copy");
    server.remove("store/_streams");
    server.write("data/streams/a/stream.json", r#"{"name":"a","pins":[]}"#);
    server.restart("--take-over");
    assert_eq!(server.by_record("a"), json!({"1": 2}));
    assert_eq!(server.list("data/set-aside").len(), 1);
}

#[test]
fn a_recreated_stream_finds_its_table_without_any_metadata() {
    for is_local_copy_lost in [false, true] {
        let mut server = TestServer::from_fixture("streams-2");
        server.remove("data/store/_streams");
        if is_local_copy_lost {
            server.remove("data/streams/orders");
            server.restart("--expire 1s --take-over");
        } else {
            server.write("data/streams/orders/stream.json", r#"{"name":"orders","pins":[]}"#);
            server.restart("--expire 1s");
        }
        assert_eq!(server.append_numbers("orders", [4]), 4);
        assert_eq!(server.by_record("orders"), json!({"1": "1", "3": "3", "4": "4"}));
        server.wait_conditions(&["expiry_held"]);
    }
}

#[test]
fn a_version_2_directory_opens_with_its_settings_and_pins() {
    let mut server = TestServer::from_fixture("streams-2");
    server.restart("--keep all --expire 1s");
    assert_eq!(server.by_record("orders"), json!({"1": "1", "3": "3"}));
    let shown = server.show("orders");
    assert_contains(text(&shown["store"]), &format!("/orders-{}", text(&shown["id"])));
    let settings =
        json!({"expire": ["never", "stream"], "keep": ["all", "default"], "seal-after": ["1ms", "stream"]});
    assert_eq!(server.settings("orders"), settings);
    assert_eq!(server.pins("orders"), json!({"n": "text"}));
    assert_eq!(server.append_numbers("orders", [4]), 4);
    assert_eq!(server.stream_names(), json!(["orders"]));
}

#[test]
fn a_table_of_rule_3_opens_with_its_parsed_and_dropped_columns() {
    let mut server = TestServer::from_fixture("shapes-3");
    server.restart(SEAL_AT_ONCE);
    server.seal("s", r#"{"log":"n=3 pw=c","day":"03.03.2026","old":3}"#);
    assert_eq!(server.column("s", "status"), json!([200, null, null, null]));
    assert_eq!(server.column("s", "log.n"), json!([null, 1, 2, 3]));
    assert_eq!(server.column("s", "day"), json!([null, "2026-03-01", "2026-03-02", "2026-03-03"]));
    assert_eq!(server.column("s", "old"), json!([null, null, 2, 3]));
    let records = r#"::1 - - [01/Mar/2026:09:30:00 +0000] "GET / HTTP/1.1" 200 5
{"log":"n=1 pw=","day":"01.03.2026"}
{"log":"n=2 pw=","day":"02.03.2026","old":2}
{"log":"n=3 pw=","day":"03.03.2026","old":3}
"#;
    assert_eq!(rebuilt(&server, "s"), records);
}
