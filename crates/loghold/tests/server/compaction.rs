//! Compaction of small chunks, and the deletion of replaced files.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SHORT_GRACE, TestServer, assert_contains, file_name, text, wait_until};

#[test]
fn replaced_and_orphaned_chunks_are_deleted_after_the_grace_period() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", 0..18);
    wait_until("sixteen chunks are compacted", || server.show("a")["chunks"].as_u64().unwrap() <= 3);
    assert_eq!(server.chunks("a").len(), 19, "replaced chunks stay during the grace period");
    server.kill();
    let chunks = "data/store/default/a/chunks";
    server.copy(server.chunks("a").last().unwrap(), &format!("{chunks}/18-18-0123456789abcdef-e1"));
    server.write(&format!("{chunks}/mine/notes.txt"), "mine");
    server.restart(SHORT_GRACE);
    wait_until("old manifests are deleted", || server.list("data/store/default/a/manifests").len() <= 5);
    assert_eq!(server.show("a")["chunks"], server.list(chunks).len() - 1);
    assert_eq!(server.read(&format!("{chunks}/mine/notes.txt")), "mine");
    assert_eq!(server.column("a", "n"), (0..18).collect::<Value>());
    server.assert_healthy();
    server.run("store check data/store/default/a");
}

#[test]
fn compaction_reports_a_corrupt_file_as_missing() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("a", [0]);
    let chunk = &server.chunks("a")[0];
    server.corrupt_chunk(chunk);
    server.seal_each("a", 1..18);
    server.wait_conditions(&["files_missing"]);
    assert_contains(text(&server.conditions()[0]["what"]), file_name(chunk));
    server.run("stream accept-loss a --yes");
    server.wait_conditions(&[]);
    assert_eq!(server.rows("SELECT count(*) AS n FROM a"), json!([{"n": 18}]));
}

#[test]
fn status_shows_the_bytes_that_wait_for_deletion_until_space_runs_short() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal("a", r#"{"n":1}{"n":2}"#);
    let replaced = server.chunks("a").remove(0);
    let size = server.show("a")["bytes"].as_u64();
    server.erase("a", 1);
    let pending = |server: &TestServer| server.show("a")["pending_deletion_bytes"].as_u64();
    for _ in 0..2 {
        wait_until("the replaced chunk is counted", || pending(&server) >= size);
        assert_contains(server.run("status").stdout, "waiting for deletion");
        server.restart("");
    }
    server.restart("--keep-free 900TiB");
    wait_until("it is deleted within the grace period", || pending(&server) == Some(0));
    assert!(!server.exists(&replaced));
    server.erase("a", 2);
    assert_eq!(server.column("a", "n"), json!([]));
}
