//! Kills, restarts and log recovery.

use std::sync::Mutex;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck, wait_until};

#[test]
fn every_acknowledged_record_survives_kills_during_appends() {
    let options = "--seal-after 20ms";
    let mut server = TestServer::start(options);
    let acknowledged = Mutex::new(Vec::new());
    for round in 1..=3 {
        std::thread::scope(|scope| {
            for producer in 0..3 {
                let server = &server;
                let acknowledged = &acknowledged;
                scope.spawn(move || {
                    for sequence in 0..10_000 {
                        let n = format!("r{round}-p{producer}-{sequence}");
                        let Ok(response) = server.post("a", json!({"n": n}).to_string()).try_send() else {
                            break;
                        };
                        assert_eq!(response.status, 201, "{}", response.text());
                        acknowledged.lock().unwrap().push((response.json()["first"].to_string(), n));
                    }
                });
            }
            wait_until("more records are acknowledged", || acknowledged.lock().unwrap().len() >= 60 * round);
            server.process().signal(Signal::KILL);
        });
        server.restart(options);
        let rows = server.by_record("a");
        for (id, n) in acknowledged.lock().unwrap().iter() {
            assert_eq!(rows[id], **n, "record {id}");
        }
        assert_eq!(server.column("a", "_record"), (1..=server.records("a").len()).collect::<Value>());
    }
}

#[test]
fn consumers_and_idempotency_keys_survive_a_kill() {
    let mut server = TestServer::start("--seal-after 1h");
    for _ in 0..2 {
        let response =
            server.post("orders", r#"{"n":1}{"n":2}"#).header("Idempotency-Key", "first").expect(201);
        assert_eq!(response.json()["first"], 1);
        server.commit("orders", "billing", 1);
        server.restart("--seal-after 1h");
    }
    let unread = server.get("/v1/streams/orders/records?consumer=billing").expect(200).rows();
    assert_eq!(pluck(&unread, "id"), json!([2]));
    let trim = server.request("POST", "/v1/streams/orders/trim?keep-records=0").expect(409);
    assert_eq!(trim.json()["code"], "not_seen", "nothing is sealed");
    assert_eq!(server.show("orders")["keep"], json!(["7d"]));
}

#[test]
fn a_second_server_on_the_same_directory_fails() {
    let server = TestServer::start("");
    assert_contains(server.fail_to_start(8, "data --data-dir other"), "is already in use");
    let error = server.fail_to_start(8, "data");
    assert_contains(&error, "`loghold serve OTHER_DIR`");
    assert!(!error.contains("/hold") && !error.contains("--data-dir"), "{error}");
}

#[test]
fn a_log_that_lost_its_first_file_continues_its_table() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    server.kill();
    server.write("data/streams/a/log/0/data.0", "");
    server.restart(&format!("{SEAL_AT_ONCE} --take-over"));
    assert_eq!(server.append_numbers("a", [3]), 3);
    assert_eq!(server.by_record("a"), json!({"1": 1, "2": 2, "3": 3}));
}

#[test]
fn an_empty_metadata_file_is_rebuilt_at_the_start() {
    for file in ["data/groups.json", "data/loghold.json", "data/streams/web/stream.json"] {
        let mut server = TestServer::start("");
        server.append_numbers("Web", [1]);
        server.run("stream set Web keep=1d");
        server.commit("Web", "kafka.g", 1);
        server.kill();
        server.write(file, "");
        server.restart("");
        server.wait_conditions(&[]);
        wait_until("the stream is open", || server.get("/v1/streams/Web").send().status == 200);
        assert_eq!(server.append_numbers("Web", [2]), 2);
        assert_eq!(server.show("Web")["keep"], json!(["1d"]));
        if file == "data/groups.json" {
            wait_until("the group is found in the log", || server.read(file).contains(r#""g""#));
        }
    }
}
