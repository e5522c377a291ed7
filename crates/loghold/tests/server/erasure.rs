//! Deletion of rows and of whole streams.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SECRET, TestServer, assert_contains, text, wait_until};

#[test]
fn an_erasure_selects_its_rows_by_a_condition() {
    let server = TestServer::start("");
    let people: Value = (0..9).map(|n| json!({"eMail": format!("{}@example.com", n % 3)})).collect();
    server.append("my-people", people.to_string());
    let erase = |condition: &str| format!("stream erase my-people --yes --where \"{condition}\"");
    for (condition, cause) in [
        ("emial = 'a'", "did you mean eMail?"),
        ("_record", "not true or false"),
        ("length(email) -- = 3", "not true or false"),
        ("email", "not true or false"),
        (" ", "is empty"),
    ] {
        assert_contains(server.fail(2, &erase(condition)), cause);
    }
    server.fail(3, &erase("email = 'nobody'"));
    server.fail(2, &erase("_record = 1) OR (1 = 1"));
    assert_contains(server.fail(2, "stream erase my-people --where \"email = '1@example.com'\""), "--yes");
    assert_eq!(server.rows("SELECT count(*) AS n FROM my_people"), json!([{"n": 9}]));
    assert_contains(server.run(&erase("email = '1@example.com' -- asked")).stdout, "3 records");
    assert_eq!(server.column("my_people", "_record"), json!([1, 3, 4, 6, 7, 9]));
}

#[test]
fn an_erasure_rejects_ids_that_could_hit_another_row() {
    let server = TestServer::start("");
    server.append_numbers("a", 1..=3);
    for (ids, code, cause) in
        [("1\n4\n", 2, "no record 4"), ("0", 2, "no record 0"), ("n\n1\n", 2, "line 1"), ("", 3, "no record")]
    {
        assert_contains(server.pipe(ids, "stream erase a --yes").exit(code).stderr, cause);
    }
    assert_contains(server.pipe("1\n", "stream erase a").exit(2).stderr, "--yes");
    assert_eq!(server.column("a", "n"), json!([1, 2, 3]));
}

#[test]
fn erased_values_leave_the_table_at_once_and_every_file_after_the_grace_period() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal("a", r#"{"n":1,"mail":"b"}"#);
    server.seal("a", json!({"n": 2, "mail": SECRET}).to_string());
    server.seal("a", format!(r#"{{"n":3,"ids":{{"x":1,"1{SECRET}":2}},"mail":"{SECRET}"}}"#));
    server.run("store iceberg data/store/default/a");
    download(&server, "a");
    server.commit("a", "reader", 1);
    server.restart("--seal-after 1h");
    server.append("a", json!([{"n": 4, "mail": SECRET}, {"n": 5, "mail": "c"}]).to_string());

    let ids = server.run(&format!("query -o raw \"SELECT _record FROM a WHERE mail = '{SECRET}'\"")).stdout;
    let report = server.pipe(ids, "stream erase a --yes").exit(0).stdout;
    for words in ["3 records from the table", "of the grace", "have read them: reader", "backups"] {
        assert_contains(&report, words);
    }
    assert_eq!(server.column("a", "n"), json!([1, 5]));
    let files = server.files_with_secret("data");
    let mut dirs: Vec<_> = files.iter().filter_map(|file| file.split('/').nth(1)).collect();
    dirs.dedup();
    assert_eq!(dirs, ["store", "streams"]);

    server.restart("--grace 1s");
    server.commit("a", "reader", 5);
    wait_until("the erasure is finished", || server.show("a")["erasing"].is_null());
    download(&server, "a");
    assert_eq!(server.files_with_secret("data"), [""; 0]);
    assert_eq!(server.files_with_secret("worker"), [""; 0]);
    server.append_numbers("a", [6]);
    assert_eq!(server.column("a", "_record"), json!([1, 5, 6]));
    server.assert_healthy();
}

#[test]
fn a_removed_stream_leaves_only_a_tombstone_and_its_name_can_be_reused() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("orders", [1, 2]);
    server.seal_each("other", [1]);
    download(&server, "orders");
    assert_eq!(server.column("orders", "n"), json!([1, 2]));
    server.request("DELETE", "/v1/streams/orders").expect(200);
    let mut left = server.files("data");
    left.retain(|file| file.contains("/orders/"));
    assert_eq!(left.len(), 1, "{left:?}");
    assert_contains(server.read(&left[0]), r#""is_removed":true"#);
    assert_eq!(server.table_names(), json!(["other"]));

    server.seal("orders", r#"{"n":"text"}"#);
    assert_eq!(server.column("orders", "n"), json!(["text"]));
    download(&server, "orders");
    assert_eq!(server.run("--data-dir worker chunk ls --json").json().as_array().unwrap().len(), 1);
}

#[test]
fn a_removal_is_finished_after_a_crash() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("orders", [1]);
    server.kill();
    // The state right after the commit point of a removal.
    server.rename("data/streams/orders", "data/removed/orders");
    server.restart("");
    wait_until("the removal is finished", || !server.exists("data/removed/orders"));
    assert!(!server.exists("data/store/default/orders"));
}

/// Brings the chunk cache `worker` up to date with a stream's table.
fn download(server: &TestServer, stream: &str) {
    server.run(&format!("--data-dir worker apply --from '{}'", text(&server.show(stream)["store"])));
}
