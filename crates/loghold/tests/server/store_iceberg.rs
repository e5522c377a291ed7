//! The Iceberg table in a directory store: its history, and what removals, restores and stops do to it.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SECRET, TestServer, wait_until};

const TABLE: &str = "data/store/default/a";

fn metadata(server: &TestServer) -> Value {
    let number = server.read(&format!("{TABLE}/metadata/version-hint.text"));
    serde_json::from_str(&server.read(&format!("{TABLE}/metadata/v{number}.metadata.json"))).unwrap()
}

/// Returns the operation and the number of rows of each snapshot.
fn history(server: &TestServer) -> Value {
    let metadata = metadata(server);
    let summaries = metadata["snapshots"].as_array().unwrap().iter().map(|snapshot| &snapshot["summary"]);
    summaries.map(|summary| json!([summary["operation"], summary["total-records"]])).collect()
}

fn start_with_table() -> TestServer {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("a", json!({"n": 1, "mail": SECRET}).to_string());
    server.wait_first_epoch("a");
    server.run(&format!("store iceberg {TABLE}"));
    server
}

#[test]
fn each_seal_is_a_snapshot_with_its_parent_after_a_clean_stop() {
    let mut server = start_with_table();
    server.seal_each("a", [2, 3]);
    server.terminate();
    assert_eq!(history(&server), json!([["append", "1"], ["append", "2"], ["append", "3"]]));
    let snapshots = &metadata(&server)["snapshots"];
    assert_eq!(snapshots[2]["parent-snapshot-id"], snapshots[1]["snapshot-id"]);
}

#[test]
fn an_erasure_and_a_drop_leave_no_value_in_any_snapshot_or_bound() {
    for removal in ["stream erase a --where n=1 --yes", "stream drop-column a mail --yes"] {
        let mut server = start_with_table();
        server.seal("a", r#"{"n":2,"mail":"b"}"#);
        assert!(server.files_with_secret(TABLE).iter().any(|file| file.contains("/metadata/m-")));
        server.run(removal);
        wait_until("the history is gone", || history(&server)[0][0] == "overwrite");

        server.restart("--grace 1s");
        wait_until("the value is gone", || server.files_with_secret(TABLE).is_empty());
        server.assert_healthy();
    }
}

#[test]
fn a_restored_store_gets_a_true_table_whose_numbers_do_not_go_back() {
    let mut server = start_with_table();
    server.run("backup data copy");
    server.seal_each("a", [2, 3]);
    server.terminate();
    let before = metadata(&server)["last-sequence-number"].as_u64();
    server.copy(&format!("{TABLE}/metadata"), "newer");
    server.restore("copy");
    server.copy("newer", &format!("{TABLE}/metadata"));

    server.restart(SEAL_AT_ONCE);
    server.run(&format!("store iceberg {TABLE}"));
    assert_eq!(history(&server), json!([["append", "1"]]));
    assert!(metadata(&server)["last-sequence-number"].as_u64() > before);
}

#[test]
fn the_catalog_points_at_the_tables_that_are_turned_on() {
    let mut server = start_with_table();
    server.seal("b", r#"{"n":1}"#);
    let load = |server: &TestServer, table: &str| {
        server.catalog("GET", &format!("/v1/bucket/namespaces/default/tables/{table}")).send()
    };
    assert_eq!(load(&server, "a").json()["metadata"], metadata(&server));
    assert!(load(&server, "b").text().contains("--store-iceberg"));
    server.restart("--store-iceberg");
    wait_until("all tables are published", || load(&server, "b").json()["metadata"].is_object());
}

#[test]
fn a_backup_that_goes_on_with_other_rows_repeats_no_snapshot_id() {
    let mut server = start_with_table();
    server.run("backup data copy");
    server.seal_each("a", [2]);
    server.terminate();
    let before = metadata(&server);
    server.restore("copy");
    server.restart(&format!("{SEAL_AT_ONCE} --store-iceberg"));
    server.seal_each("a", [102]);
    server.terminate();
    assert_eq!(metadata(&server)["last-sequence-number"], before["last-sequence-number"]);
    assert_ne!(metadata(&server)["current-snapshot-id"], before["current-snapshot-id"]);
}

#[test]
fn lost_avro_files_are_written_again_and_a_lost_hint_keeps_no_erased_value() {
    for lost in ["/m-", "/snap-", "/version-hint"] {
        let mut server = start_with_table();
        server.seal("a", r#"{"n":2,"mail":"b"}"#);
        server.terminate();
        let files = |server: &TestServer| {
            server.files(&format!("{TABLE}/iceberg")).into_iter().filter(|file| file.contains(lost))
        };
        files(&server).for_each(|file| server.remove(&file));
        server.restart("--grace 1s");
        server.run("stream erase a --where n=1 --yes");
        wait_until("the value is gone", || server.files_with_secret(TABLE).is_empty());
        wait_until("the files are back", || files(&server).count() > 0);
    }
}

#[test]
fn metadata_that_cannot_be_written_delays_no_erasure_of_rows() {
    let mut server = start_with_table();
    server.seal("a", r#"{"n":2,"mail":"b"}"#);
    server.terminate();
    let blocker = format!("{TABLE}/metadata/version-hint.text");
    server.remove(&blocker);
    server.write(&format!("{blocker}/file"), "");
    server.restart("--grace 1s");
    server.run("stream erase a --where n=1 --yes");
    wait_until("the rows are gone", || server.files_with_secret(&format!("{TABLE}/chunks")).is_empty());
    assert!(!server.show("a")["erasing"].is_null());

    server.remove(&blocker);
    server.restart("--grace 1s");
    wait_until("the bounds are gone", || server.files_with_secret(TABLE).is_empty());
}

#[test]
fn the_metadata_of_another_program_stays() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("a", r#"{"n":1}"#);
    let foreign = format!("{TABLE}/metadata/v1.metadata.json");
    server.write(&foreign, "{}");
    assert!(server.run(&format!("store iceberg {TABLE}")).stdout.contains("iceberg/records"));
    server.run("stream rm a --yes");
    wait_until("the table is deleted", || !server.exists(&format!("{TABLE}/manifests")));
    assert_eq!(server.read(&foreign), "{}");
}

#[test]
fn a_corrupt_list_is_written_again() {
    let mut server = start_with_table();
    server.terminate();
    let list = |server: &TestServer| {
        let url = metadata(server)["snapshots"][0]["manifest-list"].as_str().unwrap().to_owned();
        format!("{TABLE}/iceberg/records/metadata/{}", url.rsplit('/').next().unwrap())
    };
    let corrupt = list(&server);
    server.write(&corrupt, "no Avro");
    server.run(&format!("store iceberg {TABLE}"));
    assert_ne!(list(&server), corrupt);
    assert_eq!(history(&server), json!([["append", "1"]]));
}

#[test]
fn reading_a_list_leaves_the_registry_lenient_about_names() {
    let mut server = start_with_table();
    server.seal_each("a", [2]);
    server.kill();
    server.restart("");
    wait_until("the server has read the table's list", || history(&server).as_array().unwrap().len() == 2);

    let schema = json!({"type": "record", "name": "Value", "namespace": "my-db.orders", "fields": []});
    server.register("orders-value", &schema);
}

#[test]
fn the_copies_of_earlier_versions_are_removed_and_the_table_stays_on() {
    let mut server = start_with_table();
    server.terminate();
    let folder = format!("{TABLE}/iceberg/records/metadata");
    server.write(&format!("{folder}/v1.metadata.json"), metadata(&server).to_string());
    server.write(&format!("{folder}/version-hint.text"), "1");

    server.restart(SEAL_AT_ONCE);
    server.seal_each("a", [2]);
    server.terminate();
    assert!(!server.exists(&format!("{folder}/v1.metadata.json")));
    assert_eq!(history(&server), json!([["append", "1"], ["append", "2"]]));
}
