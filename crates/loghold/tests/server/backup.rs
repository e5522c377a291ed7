//! Backups, restores and copies of a data directory.

use std::assert_matches;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, wait_until};

#[test]
fn a_stream_that_a_crash_left_half_moved_is_not_missed_by_a_backup() {
    let mut server = TestServer::start("");
    server.append_numbers("a", [1]);
    server.kill();
    fs::create_dir_all(server.path("data/.loghold-transit/streams")).unwrap();
    server.rename("data/streams/a", "data/.loghold-transit/streams/a");
    assert_contains(server.fail(1, "backup data copy"), "if its server has crashed, start it first");
    server.restart("");
    server.run("backup data copy");
    assert!(server.exists("copy/streams/a/stream.json"));
}

#[test]
fn backups_of_a_busy_server_have_every_record_acknowledged_before_them() {
    let mut server = TestServer::start(&format!("{SHORT_GRACE} --keep unseen"));
    let last = AtomicU64::new(server.append_numbers("a", [1]));
    let acknowledged = std::thread::scope(|scope| {
        let backups = scope.spawn(|| {
            [0, 1, 2].map(|number| {
                wait_until("more records arrive", || last.load(Ordering::SeqCst) > 100 * number);
                let before = last.load(Ordering::SeqCst);
                server.run(&format!("backup data copy{number}"));
                before
            })
        });
        while !backups.is_finished() {
            let id = server.append_numbers("a", [last.load(Ordering::SeqCst) + 1]);
            last.store(id, Ordering::SeqCst);
        }
        backups.join().unwrap()
    });
    assert_contains(server.fail(2, "backup data copy0"), "is not empty");
    for (number, before) in acknowledged.into_iter().enumerate() {
        server.restore(&format!("copy{number}"));
        server.restart(SEAL_AT_ONCE);
        let count = server.append_numbers("a", [server.show("a")["next"].as_u64().unwrap()]);
        server.wait_sealed();
        assert!(count > before);
        assert_eq!(server.column("a", "n"), (1..=count).collect::<Value>());
        server.assert_healthy();
    }
}

#[test]
fn an_old_backup_undoes_no_pin_erasure_or_removal() {
    let mut server = TestServer::start(&format!("--store ./store {SHORT_GRACE}"));
    server.seal("kept", json!({"n": 1, "who": SECRET}).to_string());
    server.seal_each("again", [1]);
    server.seal_each("gone", [1]);
    server.run("stream pin kept n long");
    let first = server.iceberg_metadata("again");
    server.run("backup data copy --without-tables");

    server.run("stream pin kept n text");
    server.seal("kept", r#"{"n":"two"}"#);
    server.erase("kept", 1);
    server.run("stream rm again --yes");
    server.run("stream rm gone --yes");
    server.seal_each("again", [7]);
    let second = server.iceberg_metadata("again");
    assert_ne!(first["table-uuid"], second["table-uuid"]);
    assert_ne!(first["location"], second["location"]);

    server.restore("copy");
    assert_contains(server.fail_to_start(8, "data"), "--take-over");
    server.restart(&format!("{SHORT_GRACE} --take-over"));
    assert_eq!(server.append_numbers("kept", [3]), 3);
    assert_eq!(server.append_numbers("again", [8]), 2);
    assert_eq!(server.by_record("kept"), json!({"2": "two", "3": "3"}));
    assert_eq!(server.by_record("again"), json!({"1": 7, "2": 8}));
    assert_eq!(server.stream_names(), json!(["again", "kept"]));
    server.assert_healthy();
    assert_eq!(server.list("data/set-aside").len(), 2);
    assert_eq!(server.files_with_secret("data/streams"), [""; 0]);
}

#[test]
fn a_backup_continues_after_corrupt_streams_and_can_move_to_another_store() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    for stream in ["a", "b", "c"] {
        server.seal_each(stream, [1, 2]);
    }
    server.kill();
    server.remove(&format!("{}/records.parquet", server.chunks("a")[0]));
    server.write("data/streams/b/log/metadata", "");
    let error = server.fail(5, "backup data copy");
    assert_contains(&error, "were skipped: a (");
    assert_contains(&error, "; b (its log was skipped");
    server.rename("copy/store", "store");
    server.restore("copy");
    server.restart(&format!("--store {}", server.url("store")));
    server.run("stream accept-loss a --yes");
    for stream in ["a", "b", "c"] {
        assert_eq!(server.by_record(stream), json!({"1": 1, "2": 2}));
    }
    assert_eq!(server.append_numbers("b", [3]), 3);
}

#[test]
fn only_one_of_two_copies_of_a_directory_is_served() {
    let mut server = TestServer::start("--store ./store");
    server.kill();
    server.copy("data", "copy");
    server.restart("");
    wait_until("the second start is claimed", || {
        let claims = server.list("store/_claims/default");
        claims.iter().filter(|claim| claim.rsplit('.').next() == Some("json")).count() == 2
    });
    let owner = server.path("data").canonicalize().unwrap();
    assert_contains(server.fail_to_start(8, "copy"), owner.to_str().unwrap());
}

#[test]
fn a_restored_directory_reports_what_it_lacks_and_keeps_both_histories() {
    let options = "--store ./store --seal-after 100ms";
    let mut server = TestServer::start(options);
    server.seal_each("orders", [1]);
    server.while_paused(|| server.copy("data", "copy"));
    server.seal_each("orders", [2]);
    server.seal_each("later", [7]);
    server.restore("copy");
    server.restart(options);
    server.append_numbers("orders", [3]);
    for stream in ["orders", "later"] {
        wait_until("a condition names the stream and the option", || {
            server.conditions().as_array().unwrap().iter().any(|condition| {
                condition["what"].to_string().contains(stream)
                    && condition.to_string().contains("--take-over")
            })
        });
    }
    server.restart(&format!("{options} --take-over"));
    assert_eq!(server.column("orders", "n"), json!([1, 2, 3]));
    assert_eq!(server.column("later", "n"), json!([7]));
}

#[test]
fn a_backup_is_no_more_readable_than_its_original() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1]);
    let mode = |path: &str| server.path(path).metadata().unwrap().permissions().mode() & 0o777;
    let create_public = |path: &str| {
        fs::create_dir_all(server.path(path)).unwrap();
        fs::set_permissions(server.path(path), Permissions::from_mode(0o755)).unwrap();
    };
    for target in ["first", "second", "log-copy"] {
        create_public(target);
    }
    server.run("backup data first");
    server.run("log --log data/streams/a/log backup log-copy");
    assert_eq!(["first", "log-copy"].map(mode), [0o700; 2]);
    create_public("data");
    server.run("backup data second");
    assert_eq!(["second", "second/streams", "second/store"].map(mode), [0o755, 0o700, 0o700]);
}

#[test]
fn no_corrupt_file_of_one_stream_prevents_the_backup_of_another() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    server.commit("a", "slow", 1);
    server.erase("a", 2);
    server.seal_each("b", [7]);
    server.terminate();
    let folders = ["data/streams/a", "data/store/default/a", "data/store/_streams/default/a"];
    for file in folders.iter().flat_map(|folder| server.files(folder)) {
        server.rename(&file, "intact");
        server.write(&file, "x");
        let output = server.program("backup data copy").output().unwrap();
        assert_matches!(output.status.code(), Some(0 | 5), "{file}: {output:?}");
        assert!(!server.read("copy/loghold.json").contains("unfinished"), "{file}: {output:?}");
        server.remove("copy");
        server.rename("intact", &file);
    }
    server.write("data/streams/a/erasures.json", "x");
    assert_contains(server.fail(5, "backup data copy"), "a (it was skipped");
    server.restore("copy");
    server.restart("--take-over");
    assert_eq!(server.stream_names(), json!(["b"]));
    assert_eq!(server.column("b", "n"), json!([7]));
    server.assert_healthy();
}

#[test]
fn a_manifest_of_a_newer_version_is_not_given_up_and_does_not_prevent_the_backup_of_another_stream() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [1, 2]);
    server.seal_each("b", [7]);
    server.terminate();
    let manifests = server.files("data/store/default/a/manifests");
    let last = manifests.iter().filter(|name| name.contains("/0000")).max().unwrap();
    let intact = server.read(last);
    let newer = chunk_store::checksum::add(b"{\"rows\":[],\"version\":99}\n");
    server.write(last, &newer);

    assert_contains(server.fail(5, "backup data copy"), "requires a newer Loghold");
    assert!(!server.read("copy/loghold.json").contains("unfinished"));

    server.restart("");
    assert_eq!(server.column("b", "n"), json!([7]));
    wait_until("a condition advises an update", || {
        server.conditions().to_string().contains("Update loghold")
    });
    let refused = server.program("stream accept-loss a --yes").output().unwrap();
    assert!(!refused.status.success(), "{refused:?}");
    assert_contains(String::from_utf8_lossy(&refused.stderr), "requires a newer Loghold");
    server.terminate();
    assert_eq!(server.files("data/store/default/a/manifests"), manifests);
    assert_eq!(server.read(last).as_bytes(), newer);

    server.write(last, intact);
    server.restart("");
    assert_eq!(server.column("a", "n"), json!([1, 2]));
}

#[test]
fn a_full_backup_refuses_a_store_that_is_no_copy_of_its_own_and_the_advice_works() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("a", [1]);
    server.run("backup data copy");
    server.run("stream rm a --yes");
    server.kill();
    server.copy("copy/store", "whole");
    server.copy("copy/store", "partial");
    server.remove("partial/default/a/chunks");
    for (store, code, reason) in [
        ("./store", 8, "another server has used it"),
        ("./store --take-over", 8, "another server has used it"),
        ("./partial", 2, "it lacks default/a/chunks/"),
    ] {
        assert_contains(server.fail_to_start(code, &format!("copy --store {store}")), reason);
    }
    for (options, has_spare_store) in
        [("", false), ("--store ./data/store", false), ("--store ./whole", true)]
    {
        server.copy("copy", "next");
        server.restore("next");
        server.restart(options);
        assert_eq!(server.column("a", "n"), json!([1]));
        assert_eq!(server.log().contains("once this start has succeeded"), has_spare_store, "{options}");
    }
}

#[test]
fn a_full_backup_whose_store_was_moved_away_continues_the_original_store() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("a", [1]);
    server.run("backup data copy");
    server.seal_each("a", [2]);
    server.rename("copy/store", "kept");
    server.restore("copy");
    server.restart("--store ./store --take-over");
    assert_eq!(server.column("a", "n"), json!([1, 2]));
}
