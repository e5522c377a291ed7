//! `loghold append --table-only` loads rows that no consumer gets.

use serde_json::json;

use crate::harness::kafka::LATEST;
use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, wait_until};

const HISTORY: &str = "{\"n\":100}\n{\"n\":101}\n{\"n\":102}\n";

#[test]
fn no_reader_of_the_log_gets_the_rows_also_after_a_restore() {
    let mut server = TestServer::start("");
    server.kafka().create_topic(2, "delete");
    server.kafka().send(0, [1]);
    server.kafka().commit("billing", &[(0, 1), (1, 0)], "");
    server.commit("t", "audit", 1);
    server.write("history.jsonl", HISTORY);
    assert_eq!(server.run("append t history.jsonl --table-only").stderr, "");
    assert_eq!(server.kafka().numbers(0, 1), [], "a consumer reaches the end");
    assert_eq!(server.kafka().send(0, [2]), 4);

    for _ in 0..2 {
        server.run("append t history.jsonl");
        assert_eq!(server.column("t", "n"), json!([1, 100, 101, 102, 2]));
        assert_eq!(server.kafka().numbers(0, 0), [(0, 1), (4, 2)]);
        assert_eq!(server.kafka().numbers(1, 0), []);
        assert_eq!(server.record_ids("t"), json!([1, 5]));
        assert_eq!(server.run("tail t -o raw").stdout, "{\"n\":1}\n{\"n\":2}\n");
        server.run("backup data copy");
        server.restore("copy");
        server.restart("");
    }
    assert_eq!(server.run("tail t --consumer audit").stdout, "{\"n\":2}\n");
}

#[test]
fn an_ordinary_load_names_the_consumers_and_a_compacted_topic_takes_no_history() {
    let server = TestServer::start("");
    server.kafka().create_topic(1, "compact");
    server.write("history.jsonl", HISTORY);
    assert_contains(server.fail(2, "append t history.jsonl --table-only"), "compacted");

    let server = TestServer::start("");
    server.kafka().create_topic(1, "delete");
    server.kafka().send(0, [1]);
    server.kafka().commit("billing", &[(0, 1)], "");
    server.write("history.jsonl", HISTORY);
    let note = server.run("append t history.jsonl").stderr;
    assert_contains(&note, "billing");
    assert_contains(&note, "--table-only");
}

#[test]
fn a_truncation_gives_their_ids_to_ordinary_records() {
    let server = TestServer::start("");
    server.append_numbers("t", [1]);
    server.pipe(HISTORY, "append t --table-only").exit(0);
    server.request("POST", "/v1/streams/t/truncate?last=1").expect(200);
    server.append_numbers("t", [2, 3]);
    assert_eq!(server.record_ids("t"), json!([1, 2, 3]));
}

#[test]
#[ignore = "waits for a periodic task"]
fn the_log_drops_sealed_history_although_a_consumer_stands_before_it() {
    let mut server = TestServer::start(&format!("{SEAL_AT_ONCE} --keep all"));
    server.kafka().create_topic(1, "delete");
    server.kafka().commit("billing", &[(0, 0)], "");
    server.commit("t", "audit", 0);
    server.write("history.jsonl", HISTORY);
    server.run("append t history.jsonl --table-only");
    wait_until("the log is empty", || server.show("t")["first"].is_null());

    server.restart("");
    server.run("append t history.jsonl --table-only");
    assert_eq!(server.kafka().list_offsets(&[(0, LATEST)]), [3]);
    server.kafka().send(0, [1]);
    let committed = server.kafka().committed("billing", 1)[0];
    for offset in [0, 2, committed] {
        assert_eq!(server.kafka().numbers(0, offset), [(3, 1)], "a consumer may keep its offsets elsewhere");
    }
    assert_eq!(server.run("tail t --consumer audit").stdout, "{\"n\":1}\n");
    assert_eq!(server.column("t", "n"), json!([100, 101, 102, 1]));
    server.assert_healthy();
}
