//! Commands with a wrong path, name or type say so, instead of succeeding silently.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains};

#[test]
fn store_commands_reject_a_data_directory_and_name_its_store() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1]);
    let before = server.list("data");
    for command in ["check", "repair", "accept-loss", "accept-loss --yes", "accept-clock", "iceberg"] {
        assert_contains(server.fail(3, &format!("store {command} data")), "/data/store;");
    }
    for (command, blocks) in [("read", "0.."), ("find", "0")] {
        assert_contains(
            server.fail(3, &format!("{command} {} {blocks}", server.url("data"))),
            "/data/store;",
        );
    }
    assert_eq!(server.list("data"), before);
    assert_eq!(server.run("store check data/store").stderr, "");
    for command in ["repair", "accept-loss", "accept-loss --yes"] {
        assert_contains(server.run(&format!("store {command} data/store")).stderr, "no table directly at");
    }
    assert_eq!(server.run("store repair data/store/default/a").stderr, "");
}

#[test]
fn store_check_names_a_store_outside_the_data_directory() {
    let mut server = TestServer::stopped();
    let store = server.url("tables");
    server.restart(&format!("--store {store}"));
    assert_contains(server.fail(3, "store check data"), &format!("its store is {store}"));
}

#[test]
fn store_check_creates_no_directory_and_says_if_it_found_no_table() {
    let server = TestServer::stopped();
    server.write("store/notes", "");
    assert_contains(server.fail(3, "store check ./stor"), "did you mean");
    assert!(!server.exists("stor"));
    assert_contains(server.run("store check store").stderr, "found no table");
}

#[test]
fn erase_warns_of_arrays_that_were_converted_to_text() {
    let server = TestServer::start("");
    server.append("a", r#"[{"id":"x","email":"ann"},{"id":7,"email":["ann"]}]"#);
    let warning = server.run(r#"stream erase a --dry-run --where "email = 'ann'""#).stderr;
    assert_contains(warning, "add OR (_exact->>'$.email') LIKE '%VALUE%'");
    let number = server.run(r#"stream erase a --dry-run --where "id = '7'""#).stderr;
    assert!(!number.contains("warning"), "{number}");
    let hinted =
        server.run(r#"stream erase a --yes --where "email = 'ann' OR (_exact->>'$.email') LIKE '%ann%'""#);
    assert!(!hinted.stderr.contains("warning"), "{hinted:?}");
    assert_eq!(server.column("a", "id"), json!([]));
}

#[test]
fn tail_explains_why_it_prints_nothing() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    assert_eq!(server.run("tail a").stderr, "");
    assert_eq!(server.run("tail a -n 0").stderr, "");
    server.erase("a", 2);
    server.trim("a", 3);
    assert_eq!(server.run("tail a").stdout, "");
    assert_contains(server.run("tail a").stderr, "the table has 1 row");
}

#[test]
fn unknown_names_get_a_suggestion() {
    let server = TestServer::start("");
    server.append("orders", r#"{"email":"ann","total":1}"#);
    let dropped = server.run("stream drop-column orders emial --yes").stderr;
    assert!(dropped.starts_with("note: the table has no column emial; did you mean email?"), "{dropped}");
    let pinned = server.run("stream pin orders totl text").stderr;
    assert!(pinned.starts_with("note: the table has no column totl; did you mean total?"), "{pinned}");
    for line in
        ["pin orders total double", "drop-column orders emial --yes", "drop-column orders email --yes"]
    {
        let notes = server.run(&format!("stream {line}")).stderr;
        assert!(!notes.contains("has no column"), "{line}: {notes}");
    }
    assert_contains(server.fail(2, "stream pin orders total INTEGER"), "use long");
    for command in ["stream show", "tail"] {
        assert_contains(server.fail(3, &format!("{command} order")), "did you mean orders?");
    }
    server.write("pay.csv", "id\n1\n");
    assert_contains(server.run("append pay.csv").stderr, "`loghold append NAME pay.csv`");
}
