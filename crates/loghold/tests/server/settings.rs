//! Stream settings, and their server-wide defaults.

use serde_json::json;

use crate::harness::{Process, TestServer, assert_contains, pluck, wait_until};

#[test]
fn settings_apply_at_once_and_survive_a_kill_and_a_lost_directory() {
    let mut server = TestServer::start("--store ./store --seal-after 1h");
    server.append_numbers("a", [1]);
    server.append_numbers("b", [1]);
    assert_contains(server.run("stream set a expire=30d keep=1d,1GiB").stdout, "expire=30d (stream setting)");
    server.request("PATCH", "/v1/streams/a").body(r#"{"seal-after":"10ms"}"#).expect(200);
    wait_until("the record is sealed", || server.show("a")["unsealed"] == 0);
    assert_eq!(server.show("b")["unsealed"], 1);
    assert_eq!(server.show("a")["keep"], json!(["1d", "1GiB"]));
    let id = server.show("a")["id"].take();
    let expected =
        json!({"expire": ["30d", "stream"], "keep": ["1d,1GiB", "stream"], "seal-after": ["10ms", "stream"]});

    server.restart("--store ./store --expire 1s");
    assert_eq!(server.settings("a"), expected);
    assert_eq!(server.show("a")["id"], id);

    server.kill();
    server.remove("data");
    server.restart("--store ./store --expire 1s --take-over");
    assert_eq!(server.settings("a"), expected);
    assert_eq!(server.show("a")["id"], id);
    server.request("PATCH", "/v1/streams/a").body(r#"{"keep":null}"#).expect(200);
    assert_eq!(server.settings("a")["keep"], json!(["7d", "default"]));
}

#[test]
fn a_mistyped_setting_changes_nothing() {
    let server = TestServer::start("");
    server.append_numbers("a", [1]);
    let before = server.settings("a");
    for settings in
        ["expire=30", "expiry=30d", "keep=1d expire=", "keep=1d keep=2d", "expire", "expire=never,1d"]
    {
        server.fail(2, &format!("stream set a {settings}"));
    }
    for (query, body) in [
        ("", ""),
        ("", r#"{"expire":30}"#),
        ("keep=1d", "expire=1d"),
        ("expire=1s&yes=", ""),
        ("", r#"{"expire":"1s","yes":true}"#),
    ] {
        server.request("PATCH", &format!("/v1/streams/a?{query}")).body(body).expect(400);
    }
    server.fail(3, "stream set b keep=1d");
    let conditional = server.request("POST", "/v1/streams/b/records?behind=5").body("{}").expect(409);
    assert_eq!(conditional.json()["code"], "conflict");
    assert_eq!(server.settings("a"), before);
    assert_eq!(server.stream_names(), json!(["a"]));
}

#[test]
fn server_options_apply_to_all_streams_and_are_shown() {
    let mut server = TestServer::stopped();
    let config = server.run("config show data --grace 2h -o json").json();
    let value = |name| &config.as_array().unwrap().iter().find(|row| row["name"] == name).unwrap()["value"];
    assert_eq!(["keep", "expire", "seal-after", "grace"].map(value), ["7d", "never", "1m", "2h"]);
    assert_contains(server.fail_to_start(2, "other --ack bucket"), "needs a store in a bucket");
    server.restart("");
    for _ in 0..3 {
        server.post("a", "{}").header("Idempotency-Key", "same").expect(201);
    }
    assert_eq!(server.metric(r#"loghold_stream_records_total{stream="a"}"#), Some(1));
    assert!(server.metric("loghold_log_sync_seconds_count") > Some(0));
    assert_eq!(pluck(&server.get("/v1/sealing").expect(200).json()["sealing"], "stream"), json!(["a"]));
    server.restart("--keep-free 900TiB");
    assert_contains(server.post("a", "{}").expect(503).detail(), "--keep-free");
}

#[test]
fn the_shown_configuration_hides_the_password_of_a_url() {
    let server = TestServer::stopped();
    let mut command = server.program("config show");
    let shown = Process::spawn(command.env("LOGHOLD_SOURCE", "http://user:HIDDEN@localhost/")).exit(0);
    assert_contains(&shown.stdout, "localhost");
    assert!(!shown.stdout.contains("HIDDEN") && !shown.stderr.contains("HIDDEN"), "{}", shown.stdout);
}
