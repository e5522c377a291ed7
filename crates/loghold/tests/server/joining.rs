//! Directories that are behind their table, or have diverged from it. The simulation in `streams` has the general cases.

use serde_json::json;

use crate::harness::kafka::EARLIEST;
use crate::harness::{SEAL_AT_ONCE, SECRET, TestServer, assert_contains, wait_until};

const UNSEALED: &str = "--store ./store --seal-after 1h --keep all";

fn take_over(server: &mut TestServer, backup: &str) {
    server.restore(backup);
    server.restart(&format!("--take-over {UNSEALED}"));
}

#[test]
fn a_log_keeps_its_records_and_skips_the_ids_whose_rows_have_expired() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("t", [1, 2]);
    server.commit("t", "slow", 1);
    server.run("backup data copy --without-tables");
    server.seal_each("t", [3, 4]);
    server.run("stream set t expire=1s --yes");
    wait_until("the rows have expired", || server.rows("SELECT n FROM t") == json!([]));
    server.run("stream set t expire=never");
    server.seal_each("t", [5]);
    take_over(&mut server, "copy");
    assert_contains(server.log(), "records that the consumer has not read");
    server.append_numbers("t", [6]);
    server.restart(UNSEALED);
    assert_eq!(server.record_ids("t"), json!([1, 2, 5, 6]));
    assert_eq!(server.kafka().numbers(0, 1), [(1, 2), (4, 5), (5, 6)]);
    assert_contains(server.run("stream show t").stdout, "slow, 3 records behind");
    server.assert_healthy();
    server.run("backup data second");
}

#[test]
fn a_record_that_equals_the_last_sealed_one_is_recovered() {
    let mut server = TestServer::start(UNSEALED);
    server.append_numbers("t", [1, 2]);
    server.run("stream set t keep=1d");
    server.kill();
    server.rename("data", "first");
    server.restart(&format!("--store ./store --take-over {SEAL_AT_ONCE}"));
    server.seal_each("t", [1]);
    take_over(&mut server, "first");
    assert_eq!(server.column("t", "n"), json!([1, 1, 2]));
}

#[test]
fn the_general_ttl_spares_a_compacted_topic_until_it_is_confirmed_to_be_none() {
    let server = TestServer::start(&format!("--expire 1s {SEAL_AT_ONCE}"));
    server.kafka().create_topic(1, "compact");
    server.kafka().send(0, [1]);
    server.seal_each("other", [1]);
    wait_until("other rows have expired", || server.rows("SELECT n FROM other") == json!([]));
    assert_eq!(server.column("t", "n"), json!([1]));
    let refusal = server.request("PATCH", "/v1/streams/t?cleanup-policy=delete").send();
    assert_contains(refusal.text(), "unconfirmed");
}

#[test]
fn an_erased_last_record_of_a_partition_holds_back_no_trim_and_moves_no_commit() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    kafka.send(0, [1, 2]);
    kafka.send(1, [3]);
    kafka.commit("g", &[(0, 1), (1, 1)], "");
    server.erase("t", 2);
    server.trim("t", 4);
    assert_eq!(kafka.list_offsets(&[(0, EARLIEST)]), [2]);
    kafka.commit("g", &[(0, 1)], "");
    server.restart(SEAL_AT_ONCE);
    let mut kafka = server.kafka();
    kafka.send(0, [4]);
    assert_eq!(kafka.committed("g", 2), [1, 1]);
    assert_eq!(kafka.numbers(0, 1), [(2, 4)]);
}

#[test]
fn a_drop_purges_the_log_after_its_consumers_and_also_that_of_an_older_backup() {
    let mut server = TestServer::start(UNSEALED);
    server.append("t", json!({"n": 1, "card": SECRET}).to_string());
    server.run("backup data copy --without-tables");
    server.commit("t", "slow", 0);
    server.run("stream drop-column t card --purge-log --yes");
    wait_until("the purge waits", || server.run("stream show t").stdout.contains("read past them: slow"));
    assert_eq!(server.record_ids("t"), json!([1]));
    server.commit("t", "slow", 1);
    wait_until("the log is purged", || server.files_with_secret("data/streams").is_empty());
    take_over(&mut server, "copy");
    wait_until("the restored log is purged", || server.files_with_secret("data/streams").is_empty());
    assert_eq!(server.column("t", "n"), json!([1]));
}

#[test]
fn the_newest_value_of_a_key_wins_in_whichever_order_two_directories_return() {
    for order in [["older", "newer"], ["newer", "older"]] {
        let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
        server.kafka().create_topic(1, "compact");
        server.kafka().send(0, [1]);
        server.wait_sealed();
        for (number, name) in [(2, "older"), (3, "newer")] {
            server.restart(&format!("--take-over {UNSEALED}"));
            server.kafka().send(0, [number]);
            server.kill();
            server.rename("data", name);
        }
        server.write("data/notes.txt", "");
        for name in order {
            server.restore(name);
            server.restart(&format!("--take-over {SEAL_AT_ONCE}"));
            server.wait_sealed();
        }
        assert_eq!(server.kafka().numbers(0, 0).last().unwrap().1, 3, "{order:?}");
    }
}

/// Returns a stopped server whose backup `copy` ends before a lost chunk, with the records 2 and 3 of partition 1.
fn backup_before_lost_chunk(policy: &str) -> TestServer {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    let mut kafka = server.kafka();
    kafka.create_topic(3, policy);
    kafka.send(1, [1]);
    server.wait_sealed();
    server.run("backup data copy --without-tables");
    kafka.send(1, [2, 3]);
    server.wait_sealed();
    server.seal_each("t", [4]);
    server.kill();
    server.remove(&server.chunks_in("store", "t")[1]);
    server
}

#[test]
fn a_log_skips_only_a_lost_chunk_and_keeps_the_offsets_after_it() {
    let mut server = backup_before_lost_chunk("delete");
    take_over(&mut server, "copy");
    server.restart(UNSEALED);
    let mut kafka = server.kafka();
    assert_eq!(kafka.numbers(0, 0), [(0, 4)]);
    assert_eq!([0, 1, 2].map(|partition| kafka.send(partition, [5])), [1, 3, 0]);
}

#[test]
fn a_trimmed_log_from_before_the_second_partition_keeps_its_offsets_beside_erased_records() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("t", [1]);
    let mut kafka = server.kafka();
    kafka.commit("g", &[(0, 1)], "");
    server.erase("t", 1);
    wait_until("the log drops the erased record", || kafka.list_offsets(&[(0, EARLIEST)]) == [1]);
    server.run("backup data copy --without-tables");
    server.run("stream set t partitions=2 --yes");
    server.seal_each("t", [2]);
    kafka.send(1, [3, 4]);
    server.wait_sealed();
    server.erase("t", 3);
    take_over(&mut server, "copy");
    let mut kafka = server.kafka();
    assert_eq!([kafka.numbers(0, 1), kafka.numbers(1, 0)], [[(1, 2)], [(1, 4)]]);
}

#[test]
fn a_compacted_topic_that_cannot_be_refilled_rejects_clients_until_the_loss_is_accepted() {
    let mut server = backup_before_lost_chunk("compact");
    take_over(&mut server, "copy");
    assert_contains(server.post("t", "{}").expect(503).detail(), "cannot be joined with its table");
    server.run("stream accept-loss t --yes");
    assert_eq!(server.record_ids("t"), json!([1, 4]));
    assert_eq!(server.kafka().send(1, [5]), 3);
}

#[test]
fn an_erased_record_does_not_return_from_a_backup_after_the_table_has_lost_it() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("t", [1]);
    server.restart(UNSEALED);
    server.while_paused(|| server.copy("store/default/t", "table"));
    server.append_numbers("t", [2, 3]);
    server.run("backup data copy --without-tables");
    server.erase("t", 2);
    server.kill();
    for dir in ["data", "store/default/t"] {
        server.remove(dir);
    }
    server.rename("table", "store/default/t");
    server.restart(&format!("--store ./store --take-over {SEAL_AT_ONCE}"));
    server.run("stream accept-loss t --yes");
    server.seal_each("t", [4]);
    take_over(&mut server, "copy");
    assert_eq!(server.column("t", "n"), json!([1, 4, 3]));
}

#[test]
fn a_key_that_more_partitions_have_moved_keeps_its_newer_value() {
    for (partitions, expected) in [(2, json!([1, 3, 2])), (3, json!([1, 3]))] {
        let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
        server.kafka().create_topic(2, "compact");
        server.kafka().send(0, [1]);
        server.wait_sealed();
        server.restart(UNSEALED);
        server.kafka().send(0, [2]);
        server.kill();
        server.rename("data", "first");
        server.restart(&format!("--store ./store --take-over {SEAL_AT_ONCE}"));
        if partitions == 3 {
            server.run("stream set t partitions=3");
        }
        server.kafka().send(partitions - 1, [3]);
        server.wait_sealed();
        take_over(&mut server, "first");
        assert_eq!(server.column("t", "n"), expected);
    }
}

/// Moves the folders as a restore from the journal does.
#[test]
fn a_file_that_has_grown_between_its_loads_on_two_servers_is_stored_once() {
    // In the end, the file is the first server's again. It is refused if the table has records that it lacks.
    for (first, second, code, expected) in [
        ("1234", "12345", 4, json!([1, 2, 4, 5])),
        ("123456", "1234", 0, json!([1, 2, 4, 5, 6])),
        ("1278", "1234", 4, json!([1, 2, 4, 7, 8])),
    ] {
        let mut server = TestServer::start(UNSEALED);
        let load = |server: &TestServer, digits: &str| {
            let lines: Vec<_> = digits.chars().map(|digit| format!("{{\"n\": {digit}}}\n")).collect();
            server.write("file.jsonl", lines.concat());
            server.spawn("append t file.jsonl --resume")
        };
        load(&server, "12").exit(0);
        server.terminate();
        server.copy("data/streams/t", "replicated");
        server.restart(UNSEALED);
        load(&server, first).exit(0);
        server.kill();
        server.rename("data/streams/t", "diverged");
        server.rename("replicated", "data/streams/t");
        server.restart(UNSEALED);
        load(&server, second).exit(0);
        server.erase("t", 3);
        server.kill();
        std::fs::create_dir(server.path("data/strays")).unwrap();
        server.rename("diverged", "data/strays/t.1");
        server.restart(UNSEALED);
        load(&server, first).exit(code);
        assert_eq!(server.column("t", "n"), expected, "{first} and {second}");
    }
}

/// Returns a server whose directory `first` has the unsealed records 3 and 4, while its successor has got 5 and 6 under the same
/// ids.
fn with_fork() -> TestServer {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.seal_each("t", [1]);
    server.restart(UNSEALED);
    server.append_numbers("t", [2]);
    server.copy("data", "second");
    server.append_numbers("t", [3, 4]);
    switch(&mut server, "first", "second", UNSEALED);
    server.append_numbers("t", [5, 6]);
    server
}

/// Keeps the running server's directory as `current`, and lets `next` take over.
fn switch(server: &mut TestServer, current: &str, next: &str, options: &str) {
    server.kill();
    server.rename("data", current);
    server.rename(next, "data");
    server.restart(&format!("--take-over {options}"));
}

#[test]
fn an_erasure_on_one_side_of_a_fork_withholds_no_record_of_the_other() {
    let sealed = format!("--store ./store {SEAL_AT_ONCE}");
    let mut server = with_fork();
    switch(&mut server, "second", "first", &sealed);
    server.wait_sealed();
    server.erase("t", 3);
    switch(&mut server, "first", "second", &sealed);
    assert_eq!(server.column("t", "n"), json!([1, 2, 4, 5, 6]));
}

#[test]
fn records_that_are_recovered_twice_are_not_withheld_because_their_first_ids_are_erased() {
    let sealed = format!("--store ./store {SEAL_AT_ONCE}");
    let mut server = with_fork();
    server.restart(&sealed);
    server.wait_sealed();
    server.erase("t", 3);
    server.erase("t", 4);
    switch(&mut server, "second", "first", UNSEALED);
    switch(&mut server, "first", "second", &sealed);
    server.seal_each("t", [7]);
    switch(&mut server, "second", "first", &sealed);
    assert_eq!(server.column("t", "n"), json!([1, 2, 7, 3, 4]));
}
