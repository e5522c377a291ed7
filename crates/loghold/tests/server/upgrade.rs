//! Data directories of earlier releases.

use serde_json::{Value, json};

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
    assert_contains(server.post("orders", "{}").expect(503).detail(), "is waiting for its store");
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

#[test]
fn stored_zones_and_both_versions_of_parsers_apply_to_later_records() {
    let mut server = TestServer::from_fixture("shapes-4-parsers");
    server.restart(SEAL_AT_ONCE);
    let records = r#"2026-03-01 10:30:00,5  INFO up
{"old":"2026-03-01 10:30:00 INFO up","pod":"2026-03-01T09:30:00Z stdout F up","mac":"2026-03-01T09:30:00Z mac A B[1]: up","at":"01.03.2026 18:30"}
"#;
    server.write("again.log", records);
    server.run("append s again.log --format lines");
    server.wait_sealed();
    let sql = "SELECT hour(coalesce(time, s.at)) AS hour, level, old.level AS old, pod.tag, mac.app FROM s ORDER BY _record";
    let line = json!({"hour": 9, "level": "INFO", "old": null, "tag": null, "app": null});
    let object = json!({"hour": 9, "level": null, "old": "10:30:00", "tag": "F", "app": "A B"});
    assert_eq!(server.rows(sql), json!([line, object, line, object]));
    assert_eq!(rebuilt(&server, "s"), records.repeat(2));
}

#[test]
fn stored_number_and_time_formats_apply_to_later_records() {
    let mut server = TestServer::from_fixture("shapes-3-formats");
    server.restart(SEAL_AT_ONCE);
    let stored = r#"{"comma":"1.200","point":"1,200","zoned":"01.03.2026 10:30 +0100","local":"03/01/2026 10:30","log":"no pairs"}"#;
    let later = r#"{"comma":"2,500","point":"2,500","zoned":"02.04.2026 11:00 +0200","local":"04/02/2026 11:00","log":"none either"}"#;
    server.seal("s", later);
    assert_eq!(server.column("s", "comma"), json!([1200.0, 2.5]));
    assert_eq!(server.column("s", "point"), json!([1200.0, 2500.0]));
    assert_eq!(server.column("s", "zoned"), json!(["2026-03-01T09:30:00Z", "2026-04-02T09:00:00Z"]));
    assert_eq!(server.column("s", "s.local"), json!(["2026-03-01T10:30:00", "2026-04-02T11:00:00"]));
    assert_eq!(rebuilt(&server, "s"), format!("{stored}\n{later}\n"));

    // The count of strings that do not match the pin of `log` continues from the stored one.
    let chunk = server.chunks("s").pop().unwrap();
    let schema: Value = serde_json::from_str(&server.read(&format!("{chunk}/_shape-1.json"))).unwrap();
    let log = schema["root"]["fields"].as_array().unwrap().iter().find(|field| field["key"] == "log");
    assert_eq!(log.unwrap()["tally"]["unmatched"], json!({"times": 2, "first": 1}));
}

/// Opens `offsets-2-repaired`, whose topic has three records in each of three partitions. Its log was corrupt twice, and
/// was then replaced by an intact copy.
///
/// - The group `timeline` committed while the start of the log's timeline was destroyed.
/// - The group `end` committed the estimated end offsets 4, 5 and 4 while the last record was corrupt. The offset index
///   has the same estimates.
fn open_repaired_fixture() -> TestServer {
    let mut server = TestServer::from_fixture("offsets-2-repaired");
    server.restart("--keep all");
    server
}

#[test]
fn stored_offsets_with_a_lost_timeline_recognize_their_log_by_the_append_time() {
    assert_eq!(open_repaired_fixture().kafka().committed("timeline", 3), [1, 2, 3]);
}

#[test]
fn stored_offset_estimates_are_corrected_once_the_corrupt_record_is_readable() {
    let server = open_repaired_fixture();
    let mut kafka = server.kafka();
    assert_eq!([0, 1, 2].map(|partition| kafka.send(partition, [10])), [3, 3, 3]);
    assert_eq!(kafka.committed("end", 3), [3, 3, 3]);
}

/// In `offsets-2-renumbered`, the group had read 1 and 2 when another server added 4, 5 and 6 to the table. The returning
/// server was killed right after it had exchanged its log for the renumbered copy.
#[test]
fn stored_offsets_for_a_renumbered_log_apply_after_a_crash() {
    let mut server = TestServer::from_fixture("offsets-2-renumbered");
    for (number, offset) in [(7, 6), (8, 7)] {
        server.restart(&format!("--keep all {SEAL_AT_ONCE}"));
        assert_eq!(server.kafka().send(0, [number]), offset);
        assert_eq!(server.kafka().committed_with_metadata("g", 1), [(5, "note".to_owned())]);
        wait_until("the log replacement is finished", || !server.exists("data/streams/t/log/joining.json"));
    }
    assert_eq!(server.kafka().numbers(0, 5), [(5, 3), (6, 7), (7, 8)]);
    assert_eq!(server.column("t", "n"), json!([1, 4, 5, 6, 2, 3, 7, 8]));
}

#[test]
fn stored_claim_ids_recognize_a_store_that_was_restored_to_an_earlier_claim() {
    let mut server = TestServer::from_fixture("offsets-2-repaired");
    server.remove("data/store/_claims/default/00000000000000000003.json");
    server.restart("--keep all");
    assert_eq!(server.append_numbers("t", [10]), 10);
}

/// Opens `sources-1`, a backup of three streams, and moves their input files to `files`.
///
/// - `finished` has complete loads that use every field of a source key. One file grew between two loads.
/// - `partial` has the first request of a load: two of five records.
/// - `lost` got `1.jsonl` to `5.jsonl`. The loss of the first one's chunk was accepted. Then the log was restored from a
///   backup without the third, which stored control 10 and a doubtful control 9. Accepting the loss of the fourth one's
///   chunk stored control 11.
fn open_sources_fixture() -> TestServer {
    let mut server = TestServer::from_fixture("sources-1");
    server.rename("data/files", "files");
    server.restart("--keep all");
    server
}

/// Resumes a load, and returns how many records were appended and skipped.
#[track_caller]
fn resume(server: &TestServer, arguments: &str) -> [u64; 2] {
    let report = server.run(&format!("append {arguments} --resume -o json")).json();
    ["records", "skipped"].map(|field| report[field].as_u64().unwrap())
}

fn has_untracked_files(server: &TestServer, stream: &str) -> bool {
    server.get(&format!("/v1/streams/{stream}/sources")).expect(200).json()["is_incomplete"]
        .as_bool()
        .unwrap()
}

#[test]
fn stored_source_keys_identify_the_files_of_finished_loads() {
    let server = open_sources_fixture();
    let select = "SELECT n, padding, word, day, _text FROM finished ORDER BY _record";
    let mut rows = server.rows(select);
    assert_eq!(resume(&server, "finished files/finished"), [0, 6]);
    assert_eq!(resume(&server, "finished files/each.json --each items"), [0, 2]);
    assert_eq!(resume(&server, "finished files/text.log --format lines"), [0, 1]);
    assert_eq!(server.rows(select), rows);
    assert!(!has_untracked_files(&server, "finished"));

    for row in rows.as_array_mut().unwrap() {
        row.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    }
    let expected = json!([
        {"n": 1, "padding": "x".repeat(1024)}, {"n": 2}, {"n": 3}, {"n": 3}, {"n": 4, "word": "four"},
        {"n": 5, "day": 1}, {"n": 6}, {"n": 7}, {"_text": "a line"},
    ]);
    assert_eq!(rows, expected);

    let grown = "files/finished/a-grown.jsonl";
    server.write(grown, server.read(grown) + "{\"n\":8}\n");
    assert_eq!(resume(&server, "finished files/finished"), [1, 6]);
    assert_eq!(server.column("finished", "n"), json!([1, 2, 3, 3, 4, 5, 6, 7, null, 8]));
    server.assert_healthy();
}

#[test]
fn stored_source_progress_resumes_a_load_with_each_missing_record_once() {
    let mut server = open_sources_fixture();
    assert_eq!(server.column("partial", "n"), json!([1, 2]));
    assert_eq!(resume(&server, "partial files/partial.jsonl"), [3, 2]);
    server.restart("--keep all");
    assert_eq!(resume(&server, "partial files/partial.jsonl"), [0, 5]);
    assert_eq!(server.by_record("partial"), json!({"1": 1, "2": 2, "3": 3, "4": 4, "5": 5}));
}

#[test]
fn stored_source_progress_tells_which_files_may_have_lost_records() {
    let server = open_sources_fixture();
    assert!(has_untracked_files(&server, "lost"));
    assert_eq!(resume(&server, "lost files/lost/2.jsonl files/lost/5.jsonl"), [0, 2]);
    for doubtful in ["files/lost/1.jsonl", "files/lost/4.jsonl"] {
        server.fail(4, &format!("append lost {doubtful} --resume"));
    }
    assert_eq!(server.by_record("lost"), json!({"2": 2, "3": 3, "5": 5}));

    let doubtful = "lost files/lost/1.jsonl files/lost/4.jsonl";
    server.run(&format!("append {doubtful} --again"));
    assert_eq!(resume(&server, doubtful), [0, 2]);
    assert_eq!(server.column("lost", "n"), json!([2, 3, 5, 1, 4]));
}

/// In `guesses-1`, the stream has the first two rows of `a.csv`, and all of `b.jsonl`. The files were in another directory.
#[test]
fn stored_labels_and_guesses_apply_to_a_later_load() {
    let mut server = TestServer::from_fixture("guesses-1");
    server.rename("data/files", "files");
    server.restart("--keep all");
    server.rename("files/a.csv", "files/a.csv.1");
    server.grow("files/a.csv.1", "34\n;01.04.2026;1.300;7\n");
    server.replace("files/b.jsonl", "100", "101");
    assert_contains(server.fail(4, "append s files --resume"), "1 file refused: files/b.jsonl");
    let rows = server.rows("SELECT * EXCLUDE (_record, _appended_at, _rest, _exact, _raw, n) FROM s WHERE n IS NULL ORDER BY _record");
    let expected = json!([
        {"late": null, "day": "2026-03-31", "amount": 1200.5, "unknown": null},
        {"late": 1, "day": null, "amount": null, "unknown": null},
        {"late": 1234, "day": null, "amount": null, "unknown": null},
        {"late": null, "day": "2026-04-01", "amount": 1300.0, "unknown": 7},
    ]);
    assert_eq!(rows, expected);
    assert_eq!(server.rows("DESCRIBE s")[0]["column_name"], "late");
}

/// In `recovery-0.1.5`, the server had appended record 2 of the diverged log of `half` again, but not yet record 3.
#[test]
fn a_diverged_log_that_was_half_appended_again_is_completed() {
    let mut server = TestServer::from_fixture("recovery-0.1.5");
    server.restart("--keep all");
    assert_eq!(server.column("half", "n"), json!([1, 10, 2, 3]));
    assert_eq!(server.list("data/strays"), [""; 0]);
}

/// Both fixtures have the streams `erased` and `dropped`. The first is a backup from between the erasures of 4 and 2. The
/// second had its column `card` dropped for record 1.
#[test]
fn stored_erasures_and_drops_hold_for_an_older_log_and_for_resealed_chunks() {
    for fixture in ["recovery-0.1.5", "streams-4"] {
        let mut server = TestServer::from_fixture(fixture);
        server.restart("--keep all --take-over");
        assert_eq!(server.record_ids("erased"), json!([1, 3, 5]), "{fixture}");
        server.terminate();
        server.remove("data/store/default/dropped/chunks");
        server.restart("--keep all");
        server.run("stream accept-loss dropped --yes");
        assert_eq!(server.column("dropped", "card"), json!([null, "b"]), "{fixture}");
    }
}

/// In `expired-0.1.5`, the first three rows of `t` had expired, and compaction has merged their empty chunk with later ones.
/// Then record 30 was erased. A consumer keeps all 36 records in the log.
#[test]
fn records_whose_rows_had_expired_are_not_taken_for_erased_ones() {
    let mut server = TestServer::from_fixture("expired-0.1.5");
    let ids_from = |first| json!((first..=36).filter(|id| *id != 30).collect::<Vec<_>>());
    for _ in 0..2 {
        server.restart("--keep all");
        assert_eq!(server.column("t", "_record"), ids_from(4));
        assert_eq!(server.record_ids("t"), ids_from(1));
    }
}

/// In `streams-4`, the server had recovered the diverged log of `half`, but not yet deleted it.
#[test]
fn stored_recovered_runs_and_bitmaps_of_erased_ids_are_recognized() {
    let mut server = TestServer::from_fixture("streams-4");
    server.restart("--keep all");
    assert_eq!(server.column("half", "n"), json!([1, 10, 2, 3]));
    assert_eq!(server.record_ids("many"), json!([1, 1100]));
}

/// The compacted topic of `definitions-1` has a sealed record of an `int`, and an unsealed one of a `double`.
#[test]
fn stored_schemas_views_and_decoded_records_are_read() {
    let mut server = TestServer::from_fixture("definitions-1");
    server.restart("");
    assert_eq!(server.rows("SELECT _key_json, n FROM latest"), json!([{"_key_json": "\"k\"", "n": 2.5}]));
    assert_eq!(server.get("/subjects/t-value/versions").expect(200).json(), json!([1, 2]));
    assert_eq!(server.kafka().list_offsets(&[(0, -2)]), [1]);
    server.run("stream pin t n text");
    assert_eq!(
        server.column("t", "[n, (_encoded IS NULL)::text]"),
        json!([["1", "false"], ["2.5", "false"]])
    );
    assert_eq!(server.column("units", "at::text"), json!(["1970-01-02"]));
}

/// In `shapes-5`, two wrapped lines are sealed.
#[test]
fn stored_wrapped_lines_are_rebuilt_with_their_objects() {
    let mut server = TestServer::from_fixture("shapes-5");
    server.restart("");
    assert_eq!(
        server.rows("SELECT n, file FROM s ORDER BY n"),
        json!([{"n": 1, "file": "a.log"}, {"n": 2, "file": null}])
    );
    assert_eq!(rebuilt(&server, "s"), "{\"_text\":\"n=1\",\"file\":\"a.log\"}\n{\"_text\":\"n=2\"}\n");
}

/// In `before-rule-6`, all three rows are sealed. The second and third have a misfit in each of `day`, `at` and `took_time`.
#[test]
fn rows_from_before_rule_6_keep_their_values_until_the_suggested_pins() {
    let mut server = TestServer::from_fixture("before-rule-6");
    server.restart(SEAL_AT_ONCE);
    let counts = "SELECT count(day) AS day, count(at) AS at, count(took_time) AS took FROM s";
    assert_eq!(server.rows(counts), json!([{"day": 1, "at": 1, "took": 1}]));
    server.query("SELECT version FROM s").expect(400);
    server.seal("s", r#"{"at":"2026-03-04 10:00:00 +0000","@version":"1"}"#);
    assert_eq!(server.rows(counts), json!([{"day": 1, "at": 2, "took": 1}]));
    assert_eq!(server.column("s", "version_1"), json!(["1"].repeat(4)));

    let shown = server.show("s");
    for column in shown["columns"].as_array().unwrap().iter().filter(|column| column["misfits"] != 0) {
        server.run(&format!("stream pin s {} {}", column["path"], column["mend"]));
    }
    assert_eq!(server.rows(counts), json!([{"day": 3, "at": 4, "took": 3}]));
}

/// In `shapes-6`, a promoted column, a renamed one and a table-only record are sealed, and in the log.
#[test]
fn stored_promotions_names_and_table_only_records_are_read() {
    let mut server = TestServer::from_fixture("shapes-6");
    server.restart("--keep all");
    assert_eq!(
        server.column("s", "[day::text, version_1, version_2]"),
        json!([
            ["2026-03-01T00:00:00", "1", null],
            ["2026-03-02T10:00:00", null, "2.4"],
            [null, null, "old"]
        ])
    );
    assert_eq!(server.record_ids("s"), json!([1, 2]));
}

/// In `streams-6`, the log has dropped three table-only records, and has the ordinary one that followed them.
#[test]
fn a_consumer_continues_after_the_stored_run_of_table_only_records() {
    let mut server = TestServer::from_fixture("streams-6");
    server.restart("--keep all");
    assert_eq!(server.kafka().list_offsets(&[(0, -2)]), [3]);
    assert_eq!(server.kafka().numbers(0, 0), [(3, 4)]);
    assert_eq!(server.column("t", "n"), json!([1, 2, 3, 4]));
}
