//! Lost and corrupt files: each is reported, and the advised command recovers the rest.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SHORT_GRACE, TestServer, assert_contains, file_name, text, wait_until};

const TABLE: &str = "data/store/default/a";
const KEEP_LOG: &str = "--seal-after 1ms --keep all";
const MINIMAL_METADATA: &str = r#"{"name":"a","pins":[]}"#;

#[test]
fn a_lost_chunk_that_has_left_the_log_costs_only_its_rows() {
    let server = with_first_epoch();
    server.seal_each("a", [2, 3]);
    server.trim("a", 3);
    let chunk = &server.chunks("a")[1];
    let rows = lose_and_recover(server, &[format!("{chunk}/records.parquet")], file_name(chunk));
    assert_eq!(rows, json!([1, 3, 4]));
}

#[test]
fn losing_the_oldest_objects_costs_only_their_rows() {
    let server = with_first_epoch();
    let oldest =
        ["manifests", "epochs", "chunks"].map(|dir| server.files(&format!("{TABLE}/{dir}"))).concat();
    server.seal_each("a", [2, 3]);
    assert_eq!(lose_and_recover(server, &oldest, "manifests/00000000000000000001.json"), json!([2, 3, 4]));
}

#[test]
fn a_lost_table_is_sealed_again_from_the_log() {
    let server = with_first_epoch();
    server.seal_each("a", [2, 3]);
    let everything = server.files(TABLE);
    assert_eq!(lose_and_recover(server, &everything, "manifests are missing"), json!([1, 2, 3, 4]));
}

#[test]
fn a_lost_newest_epoch_restores_no_erased_row() {
    lose_after_erasure(|server| vec![server.numbered("a", "epochs").pop().unwrap()]);
}

#[test]
fn a_lost_newest_manifest_restores_no_erased_row() {
    lose_after_erasure(|server| vec![server.numbered("a", "manifests").pop().unwrap()]);
}

#[test]
fn losing_all_epochs_and_manifests_restores_no_erased_row() {
    lose_after_erasure(|server| {
        [server.files(&format!("{TABLE}/epochs")), server.numbered("a", "manifests")].concat()
    });
}

#[test]
fn losing_the_whole_table_restores_no_erased_row() {
    lose_after_erasure(|server| server.files(TABLE));
}

#[test]
fn no_query_sees_an_erased_row_while_a_lost_table_is_sealed_again() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.append_numbers("a", 1..=3);
    server.commit("a", "slow", 0);
    server.erase("a", 2);
    server.rename(TABLE, "lost");
    let mut recovery = server.spawn("stream accept-loss a --yes");
    wait_until("the command ends", || {
        let response = server.get("/v1/streams/a/rows").send().json();
        assert!(response["rows"].as_array().into_iter().flatten().all(|row| row[0] != "2"), "{response}");
        !recovery.is_running()
    });
    recovery.exit(0);
    assert_eq!(server.by_record("a"), json!({"1": 1, "3": 3}));
}

#[test]
fn no_query_sees_an_erased_row_in_a_chunk_that_recovery_has_not_examined() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.append_numbers("a", 1..=3);
    server.commit("a", "slow", 0);
    server.wait_sealed();
    server.wait_first_epoch("a");
    server.while_paused(|| server.copy(TABLE, "older"));
    server.erase("a", 2);
    server.while_paused(|| {
        server.rename(TABLE, "lost");
        server.rename("older", TABLE);
    });
    wait_until("the server has read the older table", || {
        let response = server.get("/v1/streams/a/rows").send();
        let body = response.json();
        assert!(body["rows"].as_array().into_iter().flatten().all(|row| row[0] != "2"), "{body}");
        response.text().contains("erased")
    });
    server.kill();
    server.restart(SEAL_AT_ONCE);
    wait_until("the row is erased again", || server.get("/v1/streams/a/rows").send().status == 200);
    assert_eq!(server.by_record("a"), json!({"1": 1, "3": 3}));
}

#[test]
fn lost_chunks_are_sealed_again_from_the_log_without_erased_rows() {
    let server = TestServer::start(SEAL_AT_ONCE);
    for first in [1, 4, 7] {
        server.append_numbers("a", first..first + 3);
        server.wait_sealed();
    }
    server.trim("a", 2);
    server.commit("a", "slow", 1);
    server.erase("a", 5);
    for chunk in server.chunks("a") {
        server.remove(&format!("{chunk}/records.parquet"));
    }
    assert_contains(
        server.fail(2, "stream accept-loss a"),
        "seal 7 rows again from the log, permanently discard 1 row",
    );
    accept_loss(&server);
    assert_eq!(server.append_numbers("a", [10]), 10);
    assert_eq!(server.column("a", "n"), json!([2, 3, 4, 6, 7, 8, 9, 10]));
    server.wait_conditions(&[]);
}

#[test]
fn the_number_of_a_lost_manifest_is_not_reused() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", 1..=3);
    for record in [1, 2] {
        server.erase("a", record);
        wait_until("the row is erased", || server.show("a")["erasing"]["in_table"] == 0);
    }
    server.kill();
    // The manifest of the second erasure's chunk, and the only epoch that lists that chunk.
    let lost = server.numbered("a", "manifests").into_iter().nth_back(1).unwrap();
    server.remove(&lost);
    server.remove(server.numbered("a", "epochs").last().unwrap());
    server.restart(SEAL_AT_ONCE);
    server.wait_condition_mentions("cannot be erased");
    assert!(!server.exists(&lost));
    for _ in 0..3 {
        server.catalog_tables("/a").expect(503);
    }
    accept_loss(&server);
    server.wait_conditions(&[]);
    server.seal_each("a", [4]);
    assert_eq!(server.column("a", "n"), json!([3, 4]));
}

#[test]
fn a_stream_without_valid_metadata_is_unavailable_but_still_listed() {
    for is_removed in [false, true] {
        let mut server = TestServer::start("");
        server.append_numbers("a", [1]);
        server.append_numbers("b", [1]);
        server.kill();
        // Otherwise the store's copy would repair the file.
        if server.exists("data/store/_streams") {
            server.remove("data/store/_streams");
        }
        server.replace("data/streams/a/stream.json", r#""a""#, r#""c""#);
        if is_removed {
            server.remove("data/streams/a/stream.json");
        }
        // A crash during the creation of a stream leaves such a directory.
        server.run("log --log data/streams/unmade/log init");
        server.restart(SEAL_AT_ONCE);
        assert_eq!(server.table_names(), json!(["a", "b"]));
        assert_eq!(
            ["/a", "/b", "/unmade"].map(|table| server.catalog_tables(table).send().status),
            [503, 200, 404]
        );
        server.wait_conditions(&["table_failing"]);
        assert_contains(text(&server.conditions()[0]["advice"]), r#"{"name":"NAME","pins":[]}"#);
        server.kill();
        server.write("data/streams/a/stream.json", MINIMAL_METADATA);
        server.restart(SEAL_AT_ONCE);
        assert_eq!(server.column("a", "n"), json!([1]));
    }
}

#[test]
fn a_corrupt_pin_or_erasure_changes_no_row() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    server.seal_each("b", [1, 2]);
    server.run("stream pin a n text");
    server.erase("b", 1);
    server.kill();
    server.replace("data/streams/a/stream.json", r#""n""#, r#""o""#);
    server.replace("data/streams/b/erasures.json", r#""count":1"#, r#""count":2"#);
    server.restart(SEAL_AT_ONCE);
    server.wait_condition_mentions("erasures.json is corrupt: it does not match its checksum");
    wait_until("the store's metadata replaces the local copy", || {
        server.get("/v1/streams/a").send().status == 200
    });
    assert_eq!(server.pins("a"), json!({"n": "text"}));
    assert!(!server.read("data/streams/a/stream.json").contains(r#""o""#));
    server.kill();
    server.write("data/streams/a/stream.json", MINIMAL_METADATA);
    server.remove("data/streams/b/erasures.json");
    server.restart(SEAL_AT_ONCE);
    server.seal_each("a", [3]);
    assert_eq!(server.column("a", "n"), json!(["1", "2", "3"]));
    assert_eq!(server.column("b", "n"), json!([2]));
}

#[test]
fn a_corrupt_manifest_of_a_pin_loses_no_value() {
    for corrupt in 0..3 {
        let mut server = with_first_epoch();
        server.seal_each("a", [2, 3]);
        server.run("stream pin a n text");
        server.kill();
        let mut manifests = server.numbered("a", "manifests");
        manifests.retain(|manifest| server.read(manifest).contains("_shape-2.json"));
        server.replace(&manifests[corrupt], r#""rows":1"#, r#""rows":3"#);
        // A copy has no sealer, so it shows what a reader gets before the rows are rewritten.
        server.copy(TABLE, "copy");
        server.run("store accept-loss copy --yes");
        assert_contains(server.fail(6, "store iceberg copy"), "before and after a pin");
        server.restart(SEAL_AT_ONCE);
        accept_loss(&server);
        assert_eq!(server.column("a", "n"), json!(["1", "2", "3"]));
    }
}

#[test]
fn a_corrupt_timeline_note_is_reported_and_duplicates_no_row() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 1, 1]);
    server.kill();
    let notes = server.files(&format!("{TABLE}/timelines"));
    let note = notes.iter().find(|note| server.read(note).contains(r#""next":4"#)).unwrap();
    server.replace(note, r#""next":4"#, r#""next":3"#);
    assert_contains(server.fail(5, &format!("store check {TABLE}")), file_name(note));
    server.restart(SEAL_AT_ONCE);
    server.seal_each("a", [2]);
    assert_eq!(server.column("a", "n"), json!([1, 1, 1, 2]));
    server.run(&format!("store check {TABLE}"));
}

#[test]
fn a_corrupt_chunk_can_be_given_up() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    server.corrupt_chunk(&server.chunks("a")[0]);
    server.trim("a", 2);
    assert_contains(server.run("stream accept-loss a --yes").stdout, "1 row of records 1 to 1");
    assert_eq!(server.column("a", "n"), json!([2]));
}

#[test]
fn a_check_of_the_whole_store_reads_every_table() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1]);
    server.seal_each("b", [1]);
    assert_eq!(server.run("store check data/store -o json").json()[0]["chunks"], 2);
    server.kill();
    server.remove(&format!("{}/records.parquet", server.chunks("b")[0]));
    assert_contains(server.fail(5, "store check data/store"), "default/b/chunks/");
}

/// Returns a server whose table `a` has one chunk and one epoch.
fn with_first_epoch() -> TestServer {
    let server = TestServer::start(KEEP_LOG);
    server.seal_each("a", [1]);
    server.wait_first_epoch("a");
    server
}

/// Removes files, follows the advice, appends the record 4, and returns the column `n`.
fn lose_and_recover(mut server: TestServer, files: &[String], reported: &str) -> Value {
    assert_contains(server.run("stream accept-loss a").stdout, "nothing is lost");
    server.kill();
    // The list may have caught a temporary file of the running server.
    for file in files.iter().filter(|file| server.exists(file)) {
        server.remove(file);
    }
    server.restart(KEEP_LOG);
    server.wait_condition_mentions(reported);
    assert_contains(server.fail(2, "stream accept-loss a"), "--yes");
    accept_loss(&server);
    server.seal_each("a", [4]);
    let rows = server.column("a", "n");
    server.wait_conditions(&[]);
    rows
}

fn lose_after_erasure(lost: fn(&TestServer) -> Vec<String>) {
    let mut server = TestServer::start(SHORT_GRACE);
    server.seal_each("a", 1..=3);
    server.commit("a", "slow", 1);
    server.erase("a", 2);
    wait_until("only the log has the record", || server.show("a")["erasing"]["in_files"] == 0);
    server.kill();
    for file in lost(&server) {
        server.remove(&file);
    }
    server.restart(SHORT_GRACE);
    accept_loss(&server);
    server.commit("a", "slow", 3);
    wait_until("the erasure is finished", || server.show("a")["erasing"].is_null());
    server.seal_each("a", [4]);
    assert_eq!(server.by_record("a"), json!({"1": 1, "3": 3, "4": 4}));
}

#[track_caller]
fn accept_loss(server: &TestServer) {
    assert_contains(server.run("stream accept-loss a --yes").stdout, "accepted");
}

#[test]
fn no_deletion_trims_the_log_while_a_repair_is_unfinished() {
    let hint = "run `loghold stream accept-loss a` again";
    let mut server = with_first_epoch();
    server.seal_each("a", [2]);
    let lost = server.numbered("a", "manifests").pop().unwrap();
    server.seal("a", r#"{"n":3,"secret":1}"#);
    server.kill();
    server.remove(&lost);
    server.write(&format!("{TABLE}/upkeep/repair.json"), "{}");
    server.run(&format!("store accept-loss {} --yes", server.url(TABLE)));
    server.restart(KEEP_LOG);

    assert_contains(server.fail(2, "stream erase a --where n=3 --yes"), hint);
    server.run("stream drop-column a secret --purge-log --yes");
    wait_until("the purge has failed", || server.run("stream show a").stdout.contains(hint));
    assert_eq!(server.record_ids("a"), json!([1, 2, 3]));

    server.run("stream accept-loss a --yes");
    wait_until("the log is purged", || server.record_ids("a") == json!([]));
    server.run("stream erase a --where n=3 --yes");
    assert_eq!(server.column("a", "n"), json!([1, 2]));
}
