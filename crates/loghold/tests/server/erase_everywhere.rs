//! `loghold erase --everywhere`.

use kafka_wire::{BatchWriter, Record};
use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, pluck, wait_until};

fn produce(server: &TestServer, key: &str, header: &str) {
    let headers = vec![(&b"from"[..], Some(header.as_bytes()))];
    let mut writer = BatchWriter::default();
    assert!(writer.push(
        0,
        &Record { timestamp: 1, key: Some(key.as_bytes()), value: Some(b"{}"), headers },
        usize::MAX
    ));
    server.kafka().produce(&[(0, writer.finish())]);
}

fn erase(value: &str, options: &str) -> String {
    format!("erase --everywhere '{value}' -o json {options}")
}

#[test]
fn a_value_leaves_every_stream_and_file_and_longer_words_stay() {
    let server = TestServer::start(SHORT_GRACE);
    let escaped = format!("\\u{:04x}{}", SECRET.as_bytes()[0], &SECRET[1..]);
    let people = json!([
        {"n": 1, "mail": "nobody", "user": {"tags": ["x"]}, "note": "{}"},
        {"n": 2, "mail": SECRET.to_uppercase()},
        {"n": 3, "user": {"tags": ["y", SECRET]}},
        {"n": SECRET},
        {"n": 5, "note": format!(r#"{{"to":"{escaped}"}}"#)},
    ]);
    server.seal("my-people", people.to_string());
    server.pipe(format!("login of <{SECRET}>\nlogout\n"), "append lines").exit(0);
    server.kafka().create_topic(1, "delete");
    for (key, header) in [(SECRET, "a"), ("b", SECRET), ("c", "c")] {
        produce(&server, key, header);
    }
    server.seal("dropped", json!([{"n": 1, "mail": SECRET}, {"n": 2, "mail": "x"}]).to_string());
    server.run("stream drop-column dropped mail --yes");

    let preview = server.run(&erase(SECRET, "--dry-run")).json();
    let columns = json!([
        {"only in the log:": 1},
        {"_raw": 1, "_text": 1},
        {"_rest": 1, "mail": 1, "note": 1, "user": 1},
        {"_headers": 1, "_key": 1},
    ]);
    assert_eq!(pluck(&preview["erased"], "columns"), columns);
    assert_contains(server.fail(2, &erase(SECRET, "")), "--yes");

    let done = server.pipe(format!("{SECRET}\n"), &erase("-", "--yes")).exit(0);
    assert_eq!((&done.json()["erased"], &done.json()["left"]), (&preview["erased"], &json!([])));
    assert!(!format!("{}{}{}", done.stdout, done.stderr, server.log()).contains(SECRET));
    wait_until("no file has the value", || server.files_with_secret("data").is_empty());
    let left = ["my-people", "lines", "t", "dropped"].map(|stream| server.record_ids(stream));
    assert_eq!(left, [json!([1]), json!([2]), json!([3]), json!([2])]);

    let longer = ["jo{}", "mary.{}", "{}.au"].map(|form| json!({"mail": form.replace("{}", SECRET)}));
    server.append("longer", Value::from(longer.to_vec()).to_string());
    assert_eq!(server.run(&erase(SECRET, "--yes")).json()["erased"], json!([]));
    assert_eq!(server.record_ids("longer"), json!([1, 2, 3]));
}

#[test]
fn a_value_leaves_binary_keys_and_the_parts_of_a_log_that_nobody_reads() {
    let server = TestServer::start(SHORT_GRACE);
    server.kafka().create_topic(1, "delete");
    produce(&server, &format!("\0\0\0\x0f{SECRET}"), "a");
    produce(&server, "b", &format!("\x01{}", SECRET.to_uppercase()));
    let person = json!({"n": 1, "mail": SECRET}).to_string();
    server.request("POST", "/v1/streams/trimmed/records").body(format!("{person}\n{{}}")).expect(201);
    server.append("hidden", "{}");
    server.request("POST", "/v1/streams/hidden/records?table-only=true").body(&person).expect(201);
    server.wait_sealed();
    server.trim("trimmed", 2);
    for stream in ["trimmed", "hidden"] {
        server.run(&format!("stream drop-column {stream} mail --yes"));
    }

    let receipt = server.run(&erase(SECRET, "--yes")).json();
    assert_eq!(pluck(&receipt["erased"], "columns"), json!([{"_headers": 1, "_key": 1}]));
    wait_until("no file has the value", || server.files_with_secret("data").is_empty());
    assert_eq!(["trimmed", "hidden"].map(|stream| server.record_ids(stream)), [json!([2]), json!([1])]);
}

#[test]
fn a_number_is_found_in_numeric_columns_but_is_no_record_id() {
    let server = TestServer::start("");
    server
        .append("s", json!([{"a": 2}, {"a": 22, "x": 2.5}, {"x": 2}, {"a": 1, "list": [1, 2]}]).to_string());
    server.run(&erase("2", "--yes"));
    assert_eq!(server.column("s", "_record"), json!([2]));
}

#[test]
fn whatever_the_server_still_holds_is_named_and_fails_the_command() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.append("held", json!([{"n": 1}, {"mail": SECRET}]).to_string());
    server.commit("held", "billing", 0);
    server.append("keyed", json!({"by": {SECRET: 1}}).to_string());
    server.kafka().create_topic(1, "delete");
    produce(&server, "k", "earlier");
    produce(&server, "k", SECRET);

    let output = server.spawn(&erase(SECRET, "--yes")).exit(4);
    let left = output.json()["left"].to_string();
    for cause in
        ["billing", "keyed: the value is the name of a column", "an older value would become the latest"]
    {
        assert_contains(&left, cause);
    }
    assert!(!output.stdout.contains(SECRET), "{}", output.stdout);
    assert_eq!(server.column("held", "_record"), json!([1]));

    server.commit("held", "billing", 2);
    server.run("stream pin keyed by json");
    produce(&server, "k", "later");
    wait_until("the consumer has released the log", || {
        server.get("/v1/streams/held/erasures").expect(200).json()["in_log"] == 0
    });
    assert_eq!(pluck(&server.run(&erase(SECRET, "--yes")).json()["erased"], "stream"), json!(["keyed", "t"]));
}

#[test]
fn a_receipt_lacks_the_value_even_if_a_stream_or_a_pin_is_named_after_it() {
    let server = TestServer::start("");
    server.append("dora", r#"{"name":"Dora"}"#);
    server.append("s", r#"{"DORA":1}"#);
    server.run("stream drop-column s DORA --yes");
    let output = server.spawn(&erase("Dora", "--yes")).exit(4);
    assert_eq!(output.json()["left"].as_array().unwrap().len(), 2);
    assert!(!output.stdout.to_lowercase().contains("dora"), "{}", output.stdout);
}

#[test]
fn a_token_that_sees_only_some_streams_is_refused() {
    let mut server = TestServer::stopped();
    server.write("tokens", "token-of-one-tenant administer=a*");
    server.restart("--http-token tokens");
    server.write("token", "token-of-one-tenant");
    assert_contains(server.fail(2, &erase(SECRET, "--yes --token-file token")), "cannot search all streams");
}
