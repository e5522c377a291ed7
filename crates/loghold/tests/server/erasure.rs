//! Deletion of rows and of whole streams.

use std::io::BufRead;

use kafka_wire::{BatchWriter, Record};
use serde_json::{Value, json};

use crate::harness::kafka::keyed_batch;
use crate::harness::schemas::{framed, record};
use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, text, wait_until};

#[test]
fn an_erasure_selects_its_rows_by_a_condition() {
    let server = TestServer::start("");
    let people: Value = (0..9).map(|n| json!({"eMail": format!("{}@example.com", n % 3)})).collect();
    server.append("my-people", people.to_string());
    let erase = |condition: &str| format!("stream erase my-people --yes --where \"{condition}\"");
    for (condition, cause) in [
        ("emial = 'a'", "did you mean eMail?"),
        ("_record", "not a boolean expression"),
        ("length(email) -- = 3", "not a boolean expression"),
        ("email", "not a boolean expression"),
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
    for words in ["3 records from the table", "of the grace", "have read past them: reader", "backups"] {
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
fn a_preview_counts_and_shows_the_rows_and_erases_nothing() {
    let server = TestServer::start("");
    server.append_numbers("a", 1..=100);
    let question = server.fail(2, "stream erase a --where 'n > 80'");
    let dry_run = server.run("stream erase a --where 'n > 80' --dry-run --yes").stdout;
    for preview in [question, dry_run] {
        for words in ["20 of 100 rows of default.a", "_record=81  n=81", "_record=100  n=100"] {
            assert_contains(&preview, words);
        }
    }
    let preview = server.pipe("7", "stream erase a --dry-run -o json").exit(0).json();
    assert_eq!(
        preview,
        json!({"table": "default.a", "selected": 1, "rows": 100, "sample": ["_record=7  n=7"]})
    );
    server.pipe("101", "stream erase a --dry-run").exit(2);
    assert_eq!(server.show("a")["rows"], 100);
}

#[test]
fn a_date_compared_with_a_number_erases_nothing_and_the_hint_works() {
    let server = TestServer::start("");
    server.append("a", r#"{"day":"2025-01-05"}{"day":"2026-03-05"}"#);
    for condition in ["day < 20260101", "day >= 2026-01-01"] {
        assert_contains(
            server.fail(2, &format!("stream erase a --yes --where '{condition}'")),
            "'2026-01-01'",
        );
    }
    server.run("stream erase a --yes --where \"day < '2026-01-01'\"");
    assert_eq!(server.column("a", "_record"), json!([2]));
}

#[test]
#[ignore = "long sweep"]
fn one_command_erases_more_than_a_million_rows() {
    let server = TestServer::start("");
    for _ in 0..11 {
        server.append("a", "{}".repeat(100_000));
    }
    server.commit("a", "slow", 0);
    server.run("stream erase a --yes --where '_record NOT IN (1, 1050000)'");
    assert_eq!(server.column("a", "_record"), json!([1, 1_050_000]));
    assert_eq!(server.record_ids("a"), json!([1, 1_050_000]));
}

#[test]
fn readers_skip_an_erased_record_also_after_a_restart_and_in_a_backup() {
    for keep_log in ["stream set a cleanup-policy=compact log-compaction=off", "tail a --consumer slow"] {
        let mut server = TestServer::start("");
        server.append_numbers("a", [1]);
        server.run(keep_log);
        server.append("a", json!([{"n": 2}, {"password": SECRET}, {"n": 4}]).to_string());
        server.erase("a", 3);
        let check = |server: &TestServer| {
            assert_eq!(server.record_ids("a"), json!([1, 2, 4]));
            assert_eq!(server.run("tail a").stdout, "{\"n\":1}\n{\"n\":2}\n{\"n\":4}\n");
            let events =
                server.get("/v1/streams/a/records?from=3&follow").header("Accept", "text/event-stream");
            let first = events.stream().lines().map(Result::unwrap).find(|line| line.starts_with("data:"));
            assert_contains(first.unwrap(), r#""id":4"#);
        };
        check(&server);
        server.restart("");
        check(&server);
        server.run("backup data copy");
        server.restore("copy");
        server.restart("");
        check(&server);
        server.request("POST", "/v1/streams/a/truncate?last=2&force").expect(409);
        assert_eq!(server.append_numbers("a", [5]), 5);
    }
}

#[test]
fn a_directory_restored_from_before_an_erasure_does_not_serve_the_record() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.append_numbers("a", 1..=4);
    server.commit("a", "slow", 0);
    server.wait_sealed();
    server.run("backup data copy --without-tables");
    server.run("stream erase a --yes --where 'n % 2 = 0'");
    server.restore("copy");
    server.restart("--take-over");
    assert_eq!(server.record_ids("a"), json!([1, 3]));
}

#[test]
fn a_consumer_that_has_read_all_other_records_does_not_keep_an_erased_one_on_disk() {
    let server = TestServer::start(SHORT_GRACE);
    server.append("a", json!([{"n": 1}, {"password": SECRET}]).to_string());
    server.commit("a", "mailer", 0);
    server.erase("a", 2);
    assert_eq!(server.run("tail a --consumer mailer").stdout, "{\"n\":1}\n");
    wait_until("the erasure is finished", || server.show("a")["erasing"].is_null());
    assert_eq!(server.files_with_secret("data"), [""; 0]);
    server.append_numbers("a", [3]);
    assert_eq!(server.run("tail a --consumer mailer").stdout, "{\"n\":3}\n");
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
    assert_eq!(server.run("--data-dir worker chunk ls -o json").json().as_array().unwrap().len(), 1);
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

/// Brings the data manager `worker` up to date with a stream's table.
fn download(server: &TestServer, stream: &str) {
    server.run(&format!("--data-dir worker apply --from '{}'", text(&server.show(stream)["store"])));
}

#[test]
fn a_key_that_differs_from_another_only_in_case_erases_nothing_and_the_hint_works() {
    let server = TestServer::start("");
    server.append("a", r#"{"userId":1}{"userid":1}{"userId":2}"#);
    assert_contains(server.fail(2, r#"stream erase a --yes --where '"userid" = 1'"#), "write userid_2");
    server.run("stream erase a --yes --where 'userid_2 = 1'");
    server.run("stream erase a --yes --where 'userId = 2'");
    assert_eq!(server.column("a", "_record"), json!([1]));
}

#[test]
fn a_value_that_did_not_fit_its_column_is_not_erased_as_null_and_the_hint_works() {
    let server = TestServer::start("");
    server.append("a", r#"{"to":{"zip":10115},"n":1}{"to":{"zip":"SW1A"}}{"n":"many"}{"to":{"zip":7}}"#);
    let hint = "(_rest->>'$.to.zip') IS NULL";
    assert_contains(server.fail(2, r#"stream erase a --yes --where '"to".zip IS NULL'"#), hint);
    for condition in
        [r#""to".zip = 7"#, r#"coalesce("to".zip, 0) > 9 AND n = 1"#, r#"_record = 4 OR "to".zip = 7"#]
    {
        let error = server.fail(2, &format!("stream erase a --yes --where '{condition}'"));
        assert_contains(error, "cannot see to.zip in 1 record (_record 2)");
    }
    server.run(r#"stream erase a --yes --where '"to".zip = 7 AND _record BETWEEN 3 AND 4'"#);
    server.run(&format!(r#"stream erase a --yes --where "(\"to\".zip IS NULL) AND {hint}""#));
    assert_eq!(server.column("a", "_record"), json!([1, 2]));

    let erase = r#"stream erase a --yes --where "\"to\".zip = 'SW1A'""#;
    let error = server.fail(2, r#"stream erase a --yes --where '"to".zip = 1'"#);
    server.run(error.split('`').nth(1).unwrap().strip_prefix("loghold ").unwrap());
    server.run(erase);
    assert_eq!(server.column("a", "_record"), json!([1]));
}

#[test]
fn misfits_in_lists_and_in_several_columns_each_need_their_own_condition() {
    let server = TestServer::start("");
    server.append(
        "a",
        r#"{"a-b":1,"n":1,"tags":[1]}{"a-b":"x7","n":"y"}{"a-b":3,"n":"y"}{"a-b":4,"tags":["z"]}"#,
    );
    let erase = |condition: &str| format!("stream erase a --yes --where \"{condition}\"");
    for (condition, column) in [
        ("list_contains(tags, 1)", "tags[]"),
        ("a_b IS NOT NULL AND n IS NOT NULL", "a_b"),
        ("(a_b = 0 OR n IS NULL) AND (_rest->>'$.a-b') IS NULL", "n"),
    ] {
        assert_contains(server.fail(2, &erase(condition)), &format!("cannot see {column} in"));
    }
    assert_contains(server.fail(2, &erase("a_b = 1")), "compare (_rest->>'$.a-b') too");
    server.run(&erase("a_b = 1 OR (_rest->>'$.a-b') = 'x7'"));
    assert_eq!(server.column("a", "_record"), json!([3, 4]));
}

#[test]
fn a_regex_operator_that_engines_read_differently_erases_nothing_and_the_hint_works() {
    let server = TestServer::start("");
    server.append("a", r#"{"s":"a"}{"s":"cat"}{"s":"dog"}"#);
    assert_contains(server.fail(2, "stream erase a --yes --where \"s !~ 'a'\""), "regexp_matches");
    server.run("stream erase a --yes --where \"NOT regexp_matches(s, 'a')\"");
    server.run("stream erase a --yes --where \"s ~ '^a$'\"");
    assert_eq!(server.column("a", "_record"), json!([2]));
}

/// Produces a record for each letter, which is its key. A capital letter is the tombstone of that key.
fn produce_keys(server: &TestServer, letters: &str) {
    let mut writer = BatchWriter::default();
    for (offset, letter) in (0..).zip(letters.bytes()) {
        let key = [letter.to_ascii_lowercase(), 0xff];
        let value = letter.is_ascii_lowercase().then_some(&b"{}"[..]);
        let record = Record { timestamp: 1, key: Some(&key), value, headers: Vec::new() };
        assert!(writer.push(offset, &record, usize::MAX));
    }
    server.kafka().produce(&[(0, writer.finish())]);
}

#[test]
fn an_erasure_is_refused_if_an_older_row_of_a_key_becomes_current_even_if_only_the_table_has_it() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("t", [1]);
    produce_keys(&server, "aabcCdDz");
    server.erase("t", 9);
    server.trim("t", 10);
    assert_eq!(server.record_ids("t"), json!([]));
    server.restart("--seal-after 1h");
    produce_keys(&server, "bdz");
    assert_contains(
        server.pipe("3", "stream erase t --yes").exit(2).stderr,
        "for 1 key of t, an older value",
    );
    server.request("POST", "/v1/streams/t/erasures").body("[3]").expect(400);
    for policy in ["delete", "compact"] {
        server.run(&format!("stream set t cleanup-policy={policy}"));
        for (ids, keys) in
            [("[1,2,4]", 0), ("[2,3]", 0), ("[10,3]", 2), ("[6]", 1), ("[11,12]", 0), ("[0,99]", 0)]
        {
            let response =
                server.request("POST", "/v1/streams/t/erasures?dry-run=true").body(ids).expect(200);
            assert_eq!(response.json()["keys_reverted"], keys, "{policy} {ids}");
        }
    }
    produce_keys(&server, "A");
    server.request("POST", "/v1/streams/t/erasures").body("[3]").expect(200);
}

#[test]
fn the_check_recognizes_a_key_after_a_change_of_its_schema() {
    for (policy, options) in [("delete", SEAL_AT_ONCE), ("delete", ""), ("compact", "")] {
        let server = TestServer::start(options);
        server.kafka().create_topic(1, policy);
        for kind in ["int", "long"] {
            let avro = framed(server.register("t-key", &record(&[("id", json!(kind))])), &[2]);
            let connect = format!(r#"{{"schema":{{"type":"{kind}"}},"payload":7}}"#).into_bytes();
            let pairs = [avro, connect].map(|key| (Some(key), Some(b"{}".to_vec())));
            server.kafka().produce(&[(0, keyed_batch(&pairs))]);
        }
        for (ids, keys) in [("[3]", 1), ("[4]", 1), ("[1,2]", 0), ("[1,2,3,4]", 0)] {
            let response =
                server.request("POST", "/v1/streams/t/erasures?dry-run=true").body(ids).expect(200);
            assert_eq!(response.json()["keys_reverted"], keys, "{policy} {options} {ids}");
        }
    }
}

#[test]
fn the_check_for_reverted_keys_reads_only_keyed_tables_and_its_failure_fails_no_dry_run() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("t", [1]);
    server.restart_on_chunks("");
    server.remove(&format!("{}/records.parquet", server.chunks("t")[0]));
    let dry_run =
        || server.request("POST", "/v1/streams/t/erasures?dry-run=true").body("[1]").expect(200).json();
    assert_eq!(dry_run()["keys_reverted"], 0);
    produce_keys(&server, "a");
    assert_eq!(dry_run()["keys_reverted"], Value::Null);
}

#[test]
fn an_erasure_is_refused_if_its_subquery_reads_a_misfit_of_another_stream() {
    let server = TestServer::start("");
    server.append_numbers("users", 1..=3);
    server.append("has-consent", r#"{"n":1,"ok":true}"#);
    server.append("has-consent", r#"[{"n":2,"ok":"yes"},{"n":3,"ok":false}]"#);
    server.request("PUT", "/v1/views/agreed").body("SELECT n FROM has_consent WHERE ok").send();
    let erase = |subquery: &str| format!("stream erase users --yes --where \"n NOT IN ({subquery})\"");
    for subquery in ["SELECT n FROM has_consent WHERE ok", "FROM agreed"] {
        assert_contains(server.fail(2, &erase(subquery)), "cannot see ok in 1 record of has-consent");
    }
    server.run(&erase("SELECT n FROM has_consent WHERE ok OR (_rest->>'$.ok') = 'yes'"));
    assert_eq!(server.column("users", "n"), json!([1, 2]));
}
