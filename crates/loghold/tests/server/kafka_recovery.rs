//! Kafka's offsets through backups, failovers and damaged logs.

use serde_json::json;

use crate::harness::kafka::{EARLIEST, LATEST, UNKNOWN_MEMBER_ID, batch};
use crate::harness::{SEAL_AT_ONCE, TestServer};

const UNSEALED: &str = "--seal-after 1h --keep all";
const LOG_FILE: &str = "data/streams/t/log/0/data.0";
const INDEX_FILE: &str = "data/streams/t/marks.json";

/// Stands for an append over HTTP, whose record has no stamp and belongs to partition 0.
const HTTP: i32 = -1;

#[test]
fn a_backup_has_the_offsets_and_members_of_groups() {
    let mut server = TestServer::start("");
    let mut kafka = server.kafka();
    kafka.create_topic(3, "delete");
    for partition in [0, 1, 2, 0, 1, 2] {
        kafka.send(partition, 0..5);
    }
    kafka.commit("g", &[(0, 10), (1, 10), (2, 9)], "note");
    server.run("backup data copy");
    server.restore("copy");
    server.restart("");
    let expected = [10, 10, 9].map(|offset| (offset, "note".to_owned()));
    assert_eq!(server.kafka().committed_with_metadata("g", 3), expected);

    let server = TestServer::from_fixture("partitions-1");
    server.run("backup data copy");
    for file in ["members/kafka.g.json", "streams/orders/offsets/kafka.g.json"] {
        assert_eq!(server.read(&format!("copy/{file}")), server.read(&format!("data/{file}")));
    }
    assert!(server.exists("copy/streams/orders/marks.json"));
}

#[test]
fn offsets_that_are_newer_than_their_log_are_limited_to_its_end() {
    let mut server = TestServer::start(UNSEALED);
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    kafka.send(0, [1, 2]);
    kafka.send(1, [3]);
    kafka.commit("g", &[(0, 0), (1, 0)], "");
    server.run("backup data copy");
    kafka.send(1, [4, 5]);
    kafka.commit("g", &[(0, 1), (1, 3)], "");
    server.copy("data/streams/t/offsets", "offsets");
    server.restore("copy");
    server.remove("data/streams/t/offsets");
    server.rename("offsets", "data/streams/t/offsets");
    server.restart(UNSEALED);
    let mut kafka = server.kafka();
    kafka.send(1, [6, 7, 8]);
    assert_eq!(kafka.committed("g", 2), [1, 1]);
}

#[test]
fn a_returning_log_gets_new_offsets_for_its_unsealed_records() {
    for policy in ["compact", "delete"] {
        let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
        let mut kafka = server.kafka();
        kafka.create_topic(2, policy);
        kafka.send(0, [1]);
        kafka.send(1, [2]);
        server.wait_sealed();
        server.restart(UNSEALED);
        let mut kafka = server.kafka();
        kafka.send(0, [3]);
        kafka.send(1, [4, 5]);
        kafka.commit("g", &[(0, 2), (1, 2)], "note");
        server.kill();
        server.rename("data", "first");

        server.restart(&format!("--store ./store --take-over {SEAL_AT_ONCE}"));
        assert_eq!(server.kafka().send(1, [6, 7, 8]), 1);
        server.wait_sealed();
        server.restore("first");
        server.restart(&format!("--take-over --keep all {SEAL_AT_ONCE}"));
        let mut kafka = server.kafka();
        kafka.send(1, [9]);
        server.wait_sealed();
        // The group goes back to read the other log's records.
        assert_eq!(kafka.committed_with_metadata("g", 2), [1, 1].map(|offset| (offset, "note".to_owned())));
        if policy == "compact" {
            // All records have the same key, so those of partition 1 would replace a newer value.
            assert_eq!(kafka.numbers(1, 0), [(0, 2), (1, 6), (2, 7), (3, 8), (4, 9)]);
            assert_eq!(server.list("data/set-aside").len(), 1);
            continue;
        }
        assert_eq!(server.column("t", "n"), json!([1, 2, 6, 7, 8, 3, 4, 5, 9]));
        assert_eq!(server.column("t", "_offset"), json!([0, 0, 1, 2, 3, 1, 4, 5, 6]));
        assert_eq!(kafka.numbers(1, 1), [(1, 6), (2, 7), (3, 8), (4, 4), (5, 5), (6, 9)]);
        assert_eq!(kafka.numbers(0, 1), [(1, 3)]);
    }
}

#[test]
fn a_refilled_topic_has_binary_values_unchanged_and_its_groups_continue() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let mut kafka = server.kafka();
    kafka.create_topic(1, "compact");
    // Protobuf messages that are JSON by chance, and a line of text.
    let values: [&[u8]; 5] = [b"\x20\x31", b"\x38\x0a", b"\x0a\x09{\"a\":123}", b"\x22\x5c\x2f\x22", b"12\n"];
    kafka.produce(&[(0, batch(values, 0))]);
    kafka.commit("g", &[(0, 2)], "");
    server.wait_sealed();
    server.kill();
    server.remove("data/streams/t/log");
    server.restart("--take-over");
    let mut kafka = server.kafka();
    assert_eq!(kafka.read(0, 0).into_iter().map(|(_, value)| value).collect::<Vec<_>>(), values);
    assert_eq!(kafka.committed("g", 1), [2]);
}

/// Appends the record `{"n":N}` to the Nth of `partitions`, loses the records `lost`, and checks all offsets.
fn check_loss(partitions: &[i32], lost: &[i64], has_index: bool) {
    let case = format!("records in {partitions:?}, lost {lost:?}, index: {has_index}");
    let mut server = TestServer::start(UNSEALED);
    let mut kafka = server.kafka();
    kafka.create_topic(3, "delete");
    for (number, partition) in (1..).zip(partitions) {
        if *partition == HTTP {
            server.append("t", json!({"n": number}).to_string());
        } else {
            kafka.send(*partition, [number]);
        }
    }
    let mut expected = [0, 1, 2].map(|partition| kafka.numbers(partition, 0));
    let ends = kafka.list_offsets(&[(0, LATEST), (1, LATEST), (2, LATEST)]);
    kafka.commit("g", &[(0, ends[0]), (1, ends[1]), (2, ends[2])], "");
    // A trim saves the offset index.
    server.trim("t", 1);
    server.terminate();
    for number in lost {
        server.replace(LOG_FILE, &format!(r#"{{"n":{number}}}"#), &format!(r#"{{"X":{number}}}"#));
    }
    if !has_index {
        server.remove(INDEX_FILE);
    }
    server.restart(UNSEALED);
    server.run("stream accept-loss t --yes");

    let mut kafka = server.kafka();
    for (partition, records) in (0..).zip(&mut expected) {
        records.retain(|(_, number)| !lost.contains(number));
        assert_eq!(kafka.numbers(partition, 0), *records, "{case}");
    }
    assert!(server.run("stream show t").stdout.contains("kafka.g, 0 records behind"), "{case}");
    let committed = kafka.committed("g", 3);
    for partition in [2, 1, 0] {
        let index = usize::try_from(partition).unwrap();
        let offset = kafka.send(partition, [100]);
        assert!(offset >= ends[index], "offset {offset} of partition {partition} is reused: {case}");
        assert_eq!(kafka.numbers(partition, committed[index]), [(offset, 100)], "{case}");
        expected[index].push((offset, 100));
    }

    server.kill();
    server.remove(INDEX_FILE);
    server.restart(UNSEALED);
    assert_eq!([0, 1, 2].map(|partition| server.kafka().numbers(partition, 0)), expected, "{case}");
}

#[test]
fn a_loss_at_the_start_of_a_log_changes_no_offset() {
    check_loss(&[1, 0, HTTP, 1, 0], &[1, 2], false);
}

#[test]
fn a_loss_in_the_middle_of_a_log_changes_no_offset() {
    for has_index in [false, true] {
        check_loss(&[0, 1, 1, HTTP, 0, 0], &[3], has_index);
    }
    check_loss(&[HTTP, 2, HTTP, 2, 1], &[2], false);
    check_loss(&[1, 1, 0, 2, HTTP, 0, 1], &[2, 4], false);
}

#[test]
fn a_loss_at_the_end_of_a_log_reuses_no_offset() {
    for has_index in [false, true] {
        check_loss(&[0, HTTP, 1, 2, 1, 0], &[4, 5, 6], has_index);
    }
    check_loss(&[0, 1, HTTP], &[2], true);
}

#[test]
fn a_table_remembers_the_offsets_that_a_loss_has_skipped() {
    let mut server = TestServer::start(UNSEALED);
    let mut kafka = server.kafka();
    kafka.create_topic(3, "delete");
    kafka.send(0, [1]);
    kafka.send(1, [2]);
    server.terminate();
    server.replace(LOG_FILE, r#"{"n":2}"#, r#"{"X":2}"#);
    if server.exists(INDEX_FILE) {
        server.remove(INDEX_FILE);
    }
    server.restart(SEAL_AT_ONCE);
    server.run("stream accept-loss t --yes");
    let mut kafka = server.kafka();
    let next = [0, 1, 2].map(|partition| kafka.send(partition, [3]) + 1);
    server.wait_sealed();
    server.kill();
    server.remove("data/streams/t/log");
    server.restart("--take-over");
    assert_eq!(server.kafka().list_offsets(&[(0, EARLIEST), (1, EARLIEST), (2, EARLIEST)]), next);
}

/// In `bases-1`, five records went to two partitions in turn, with one key each, and a sixth was erased. A member of the
/// consumer protocol is in the group `g`.
#[test]
fn a_stored_base_and_a_stored_consumer_group_are_read() {
    let mut server = TestServer::from_fixture("bases-1");
    server.restart("");
    let mut kafka = server.kafka();
    assert_eq!([kafka.numbers(0, 0), kafka.numbers(1, 0)], [[(2, 4)], [(1, 3)]]);
    assert_eq!(kafka.send(1, [5]), 3);
    assert_eq!(server.record_ids("t"), json!([4, 5, 7]));
    assert_eq!(kafka.try_commit("g", &[(0, 3)], ""), [UNKNOWN_MEMBER_ID]);
}
