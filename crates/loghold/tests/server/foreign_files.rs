//! Loghold deletes and overwrites only its own files.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, SHORT_GRACE, TestServer, assert_contains, wait_until};

const MINE: &str = "written by the user";

#[test]
fn a_new_directory_with_foreign_entries_under_own_names_is_rejected_untouched() {
    for name in [
        "removed/2024/a.csv",
        "streams/orders/b.csv",
        "streams/orders/log/app.txt",
        "streams",
        "strays/cats/a",
        "members/list.json",
        "restoring/a",
        "store/prices.csv",
        "store/_claims/default/x",
        "store/_streams/default/t/x",
        "groups.json",
        "journal",
        "LOCK",
        "hold/LOCK",
        "hold/.trash/a",
    ] {
        let server = TestServer::stopped();
        let file = format!("data/{name}");
        server.write(&file, MINE);
        let code = if name.starts_with("hold/") { 1 } else { 2 };
        assert_contains(server.fail_to_start(code, "data"), "did not create");
        assert_eq!(server.list("data").len(), 1, "{name}");
        assert_eq!(server.files("data"), [file.as_str()]);
        assert_eq!(server.read(&file), MINE);
    }
}

#[test]
fn a_new_namespace_with_foreign_objects_is_rejected_and_the_hint_works() {
    for name in ["default/orders/p.parquet", "default/orders/chunks/2024/a", "_claims/default/insurance.pdf"]
    {
        let mut server = TestServer::stopped();
        let file = format!("lake/{name}");
        server.write(&file, MINE);
        assert_contains(server.fail_to_start(2, "data --store ./lake"), "--namespace");
        assert_eq!(server.files("lake"), [file.as_str()]);
        server.restart(&format!("--store ./lake --namespace events {SEAL_AT_ONCE}"));
        server.seal_each("orders", [1]);
        server.run("stream rm orders --yes");
        assert_eq!(server.read(&file), MINE);
    }
}

#[test]
fn foreign_files_survive_restarts_erasure_pins_retention_and_removal() {
    let mut server = TestServer::stopped();
    server.write("data/notes.txt", MINE);
    server.restart(SHORT_GRACE);
    server.seal_each("a", 1..=3);
    server.run("store iceberg data/store/default/a");
    let in_stream =
        ["b.csv", "log/0/data.0.bak", "log/.unpublished-draft", "log.next/a", "working.notes.txt"];
    let elsewhere = [
        "notes.txt",
        "removed/2024/a.csv",
        "strays/cats/a",
        "hold/.trash/a",
        "hold/.staging/a",
        "hold/.lists/a",
        "hold/.serve",
        "hold/.tables/scratch/a",
        "hold/.objects/quarterly-report-2024-final1.csv",
        "store/default/2024/p.parquet",
        "store/default/a/p.parquet",
        "store/default/a/chunks/mine/a",
        "store/default/a/manifests/2024.json",
        "store/default/a/timelines/notes",
        "store/default/a/iceberg/sales/metadata/v1.metadata.json",
    ];
    for file in in_stream {
        server.write(&format!("data/streams/a/{file}"), MINE);
    }
    for file in elsewhere {
        server.write(&format!("data/{file}"), MINE);
    }

    server.restart(SHORT_GRACE);
    server.erase("a", 2);
    server.run("stream pin a n text");
    wait_until("the erasure is finished", || server.show("a")["erasing"].is_null());
    server.run("stream set a expire=1s --yes");
    wait_until("the rows expire", || server.show("a")["rows"] == 0);
    server.terminate();
    server.restart(SHORT_GRACE);
    server.run("stream rm a --yes");
    server.restart(&format!("{SHORT_GRACE} --take-over"));

    for file in elsewhere {
        assert_eq!(server.read(&format!("data/{file}")), MINE);
    }
    let contents = |dir| server.files(dir).iter().map(|file| server.read(file)).collect::<Vec<_>>();
    assert_eq!(contents("data/set-aside"), in_stream.map(|_| MINE));
    assert_eq!(contents("data/store/default/a"), [MINE; 5], "all of Loghold's own files are gone");
    server.seal_each("a", [7]);
    assert_eq!(server.column("a", "n"), json!([7]));
}

#[test]
fn a_folder_in_removed_deletes_no_live_table() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    for stream in ["a", "b", "z"] {
        server.seal_each(stream, [1]);
    }
    server.kill();
    std::fs::create_dir(server.path("data/removed/a")).unwrap();
    server.copy("data/streams/b", "data/removed/b");
    server.rename("data/streams/z", "data/removed/z");
    server.restart("");
    wait_until("the real removal is finished", || !server.exists("data/removed/z"));
    for stream in ["a", "b"] {
        assert_eq!(server.chunks(stream).len(), 1);
        assert_eq!(server.column(stream, "n"), json!([1]));
        server.run(&format!("stream rm {stream} --yes"));
    }
}

#[test]
fn a_new_log_overwrites_no_file() {
    for file in ["log/tail", "log/LOCK"] {
        let server = TestServer::stopped();
        server.write(file, MINE);
        assert_contains(server.fail(1, "log --log log init"), "would overwrite");
        assert_eq!(server.files("log"), [file]);
        assert_eq!(server.read(file), MINE);
    }
}

#[test]
fn static_iceberg_metadata_replaces_no_foreign_table() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1]);
    let hint = "data/store/default/a/iceberg/records/metadata/version-hint.text";
    server.write(hint, "1");
    assert_contains(server.fail(6, "store iceberg data/store/default/a"), "did not write");
    assert_eq!(server.read(hint), "1");
}

#[test]
fn a_foreign_json_file_with_a_numeric_name_is_no_claim_and_no_metadata() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("orders", [1]);
    let files = ["data/store/_claims/default/2024.json", "data/store/_streams/default/orders/7.json"];
    for file in files {
        server.write(file, MINE);
    }
    server.restart(&format!("--take-over {SEAL_AT_ONCE}"));
    server.seal_each("orders", [2]);
    server.run("stream rm orders --yes");
    for file in files {
        assert_eq!(server.read(file), MINE);
    }
    assert!(!server.exists("data/store/_claims/default/00000000000000002025.json"));
}
