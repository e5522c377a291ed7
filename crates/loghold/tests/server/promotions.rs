//! A valid value gets a cell, and a column's name stands for no other key.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck, wait_until};
use crate::parsing::rebuilt;

#[test]
fn an_inferred_column_reads_what_a_pinned_one_reads() {
    let server = TestServer::start("");
    server.run("stream pin pinned at time");
    server.run("stream pin pinned ok bool");
    let records = r#"[{"at":"2026-03-01T10:00:00Z","ok":true}, {"at":"2026-03-01 10:00:00 +0000","ok":"false"},
        {"at":"Sun, 01 Mar 2026 10:00:00 GMT","ok":1}, {"at":"1772359200","ok":0}]"#;
    for stream in ["inferred", "pinned"] {
        server.append(stream, records);
        assert_eq!(server.column(stream, "at"), json!(["2026-03-01T10:00:00Z"].repeat(4)), "{stream}");
        assert_eq!(server.column(stream, "ok"), json!([true, false, true, false]), "{stream}");
    }
}

#[test]
fn a_date_column_widens_to_timestamps_and_stays_so_after_an_erasure_and_a_restore() {
    let records = [
        r#"{"at":"2026-03-01"}"#,
        r#"{"at":"2026-03-02T10:00:00"}"#,
        r#"{"at":"2026-03-03T10:00:00+01:00"}"#,
    ];
    for options in ["", SEAL_AT_ONCE] {
        let mut server = TestServer::start(options);
        server.append("s", records[0]);
        assert_eq!(server.column("s", "at"), json!(["2026-03-01"]));
        server.append("s", records[1]);
        wait_for_type(&server, "at", "local_time");
        assert_eq!(server.column("s", "at"), json!(["2026-03-01T00:00:00", "2026-03-02T10:00:00"]));
        server.append("s", records[2]);
        wait_for_type(&server, "at", "time");
        server.run("stream set s seal-after=1ms");
        server.wait_sealed();
        assert_eq!(rebuilt(&server, "s"), records.join("\n") + "\n");

        server.erase("s", 2);
        server.run("backup data copy");
        server.restore("copy");
        server.restart(options);
        assert_eq!(server.column("s", "at"), json!(["2026-03-01T00:00:00Z", "2026-03-03T09:00:00Z"]));
        server.assert_healthy();
    }
}

fn wait_for_type(server: &TestServer, column: &str, kind: &str) {
    wait_until(&format!("{column} is {kind}"), || server.types("s")[column] == kind);
}

#[test]
fn the_first_query_after_an_append_sees_the_promoted_column() {
    let server = TestServer::start("");
    server.append("s", r#"[{"at":"2026-03-01"}, {"at":"2026-03-02T10:00:00Z"}]"#);
    assert_eq!(server.rows("SELECT count(at) AS n FROM s"), json!([{"n": 2}]));
}

#[test]
fn a_wrong_guess_of_unix_timestamps_is_undone_but_not_by_one_stray_value_or_against_a_pin() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("s", r#"{"response_time":1500000000}"#);
    assert_eq!(server.types("s")["response_time"], "time");
    server.append("s", r#"{"response_time":52000}"#);
    wait_for_type(&server, "response_time", "long");
    assert_eq!(server.column("s", "response_time"), json!([1_500_000_000, 52_000]));

    let times: Vec<_> =
        (0..500).map(|n| json!({"ts": if n == 400 { 7 } else { 1_772_359_200 + n }})).collect();
    server.seal("stray", json!(times).to_string());
    server.run("stream pin pinned ts date");
    server.seal("pinned", r#"[{"ts":"2026-03-01"}, {"ts":"2026-03-02T10:00:00Z"}]"#);
    server.rows("SELECT * FROM stray, pinned");
    assert_eq!(
        [server.types("stray"), server.types("pinned")],
        [json!({"ts": "time"}), json!({"ts": "date"})]
    );
}

#[test]
fn a_name_never_returns_another_key() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal("together", r#"{"@version":"1","version":"2.4"}"#);
    assert_eq!(server.column("together", "version"), json!(["2.4"]));

    let old = r#"{"@version":"1","o":{"@n":1.5},"l":[{"@n":2}]}"#;
    server.seal("s", old);
    assert_eq!(server.column("s", "version"), json!(["1"]));
    server.seal("s", r#"{"@version":"3","version":"2.4","o":{"n":0},"l":[{"n":0}]}"#);
    let check = |server: &TestServer| {
        let refusal = server.query("SELECT version FROM s").expect(400).text();
        assert_contains(&refusal, "version_1");
        assert_contains(&refusal, "version_2");
        assert_eq!(server.column("s", "[version_1, version_2]"), json!([["1", null], ["3", "2.4"]]));
        let sql = "SELECT o.n_1 AS o, l[1].n_1 AS l FROM s WHERE version_1 = '1' AND o.n_1 > 1";
        assert_eq!(server.rows(sql), json!([{"o": 1.5, "l": 2}]));
    };
    check(&server);
    server.restart_on_chunks("");
    check(&server);
    server.restart_as_oracle(SEAL_AT_ONCE);
    check(&server);
    assert!(rebuilt(&server, "s").starts_with(old));
    let fields = &server.iceberg_metadata("s")["schemas"][0]["fields"];
    assert!(!pluck(fields, "name").as_array().unwrap().contains(&json!("version")), "{fields}");

    server.seal("cased", r#"{"e":"trade","E":17}"#);
    assert_contains(server.query("SELECT E FROM cased").expect(400).text(), "E_2");
}

#[test]
fn an_erasure_names_the_column_that_its_record_has_widened() {
    let server = TestServer::start("");
    server.append("s", r#"[{"qty":7,"price":1}, {"qty":0.5,"price":2}, {"qty":1,"price":2.5}]"#);
    let note = server.run("stream erase s --where 'qty < 1' --yes").stderr;
    assert!(!note.contains("price"), "{note}");
    server.follow_hints(&note);
    assert_eq!(server.types("s"), json!({"qty": "long", "price": "double"}));
}
