//! Damage that destroys a log's controls (the start of a timeline, the positions of consumers) along with its records.

use std::fs;

use serde_json::{Value, json};

use crate::harness::kafka::{LATEST, batch};
use crate::harness::{TestServer, assert_contains, wait_until};

const SEALED: &str = "--seal-after 1ms --keep all";
const UNSEALED: &str = "--seal-after 1h --keep all";
const LOG_FILE: &str = "data/streams/t/log/0/data.0";
const OFFSETS_FILE: &str = "data/streams/t/offsets/kafka.g.json";

/// The bytes of a control that begins a timeline: its kind, the length of its name, and the name.
const FORK: &[u8] = b"\x07\x04open";

fn log_bytes(server: &TestServer) -> Vec<u8> {
    fs::read(server.path(LOG_FILE)).unwrap()
}

/// Overwrites the log file with zeros, as a lost journal object does, from record `first` to the start of the last
/// timeline. That start is at the end of the first batch after a restart.
fn zero_through_fork(server: &TestServer, first: i64) {
    let mut bytes = log_bytes(server);
    let end = memchr::memmem::rfind(&bytes, FORK).unwrap() + FORK.len();
    let start = record_at(&bytes, first);
    bytes[start..end].fill(0);
    server.write(LOG_FILE, bytes);
}

/// Overwrites the log file with zeros from record `first` on.
fn zero_to_end(server: &TestServer, first: i64) {
    let mut bytes = log_bytes(server);
    let start = record_at(&bytes, first);
    bytes[start..].fill(0);
    server.write(LOG_FILE, bytes);
}

fn record_at(bytes: &[u8], number: i64) -> usize {
    memchr::memmem::find(bytes, format!(r#"{{"n":{number}}}"#).as_bytes()).unwrap()
}

/// Returns a server whose topic has the records 1 to 9, in three batches that take turns between the partitions.
fn with_three_batches(options: &str, partitions: i32) -> TestServer {
    let server = TestServer::start(options);
    let mut kafka = server.kafka();
    kafka.create_topic(partitions, "delete");
    for (batch, first) in (0..).zip([1, 4, 7]) {
        kafka.send(batch % partitions, first..first + 3);
    }
    server
}

/// Appends the record `last`, and checks that the table has the records 1 to `last`, each once and with its id.
#[track_caller]
fn assert_table_continues(server: &TestServer, last: i64) {
    server.kafka().send(0, [last]);
    server.wait_sealed();
    let expected: serde_json::Map<_, _> =
        (1..=last).map(|number| (number.to_string(), json!(number))).collect();
    assert_eq!(server.by_record("t"), Value::from(expected));
}

fn noted<const N: usize>(offsets: [i64; N]) -> [(i64, String); N] {
    offsets.map(|offset| (offset, "note".to_owned()))
}

#[test]
fn a_log_that_has_lost_its_timeline_continues_its_table() {
    for is_repaired_offline in [false, true] {
        let mut server = with_three_batches(SEALED, 3);
        server.wait_sealed();
        server.terminate();
        zero_through_fork(&server, 3);
        if is_repaired_offline {
            server.run("log repair --log data/streams/t/log --give-up --yes");
        }
        server.restart(SEALED);
        server.run("stream accept-loss t --yes");
        assert_table_continues(&server, 10);
        server.restart(SEALED);
        assert_table_continues(&server, 11);
    }
}

#[test]
fn a_log_without_its_timeline_and_its_times_is_recognized_by_rows_that_lack_a_dropped_column() {
    let mut server = TestServer::start(SEALED);
    let mut kafka = server.kafka();
    kafka.create_topic(1, "delete");
    kafka.produce(&[(0, batch((1..=6).map(|n| format!(r#"{{"n":{n},"pw":{n}}}"#)), 0))]);
    server.wait_sealed();
    server.run("stream drop-column t pw --yes");
    server.terminate();
    let mut bytes = log_bytes(&server);
    let first = memchr::memmem::find(&bytes, br#"{"n":1,"#).unwrap();
    let fork = memchr::memmem::rfind(&bytes, FORK).unwrap();
    bytes[first - 40..first + 4].fill(0);
    bytes[fork..fork + FORK.len()].fill(0);
    server.write(LOG_FILE, bytes);
    server.restart(SEALED);
    server.run("stream accept-loss t --yes");
    assert_table_continues(&server, 7);
}

#[test]
fn a_take_over_does_not_seal_the_records_of_a_lost_timeline_again() {
    let mut server = with_three_batches(SEALED, 1);
    server.restart(SEALED);
    server.kafka().send(0, [10]);
    server.kafka().send(0, [11, 12]);
    server.wait_sealed();
    server.terminate();
    zero_through_fork(&server, 10);
    server.restart(&format!("--take-over {SEALED}"));
    assert_table_continues(&server, 13);
}

#[test]
fn a_log_whose_sealed_records_are_all_damaged_continues_its_table() {
    let mut server = TestServer::start(SEALED);
    server.kafka().create_topic(1, "delete");
    server.kafka().send(0, 1..=3);
    server.wait_sealed();
    server.terminate();
    zero_through_fork(&server, 1);
    server.restart(SEALED);
    server.run("stream accept-loss t --yes");
    assert_table_continues(&server, 4);
}

#[test]
fn a_damaged_log_with_other_records_does_not_pass_for_the_sealed_one() {
    let mut server = with_three_batches(SEALED, 1);
    server.wait_sealed();
    server.kill();
    // The last records are equal, and have the same ids.
    let mut other = TestServer::start(UNSEALED);
    other.kafka().create_topic(1, "delete");
    other.kafka().send(0, [1, 2, 3]);
    other.kafka().send(0, [40, 50, 60, 7, 8, 9]);
    other.terminate();
    zero_through_fork(&other, 3);
    server.remove("data/streams/t/log");
    fs::rename(other.path("data/streams/t/log"), server.path("data/streams/t/log")).unwrap();
    server.restart(SEALED);
    assert_contains(server.fail(2, "stream accept-loss t --yes"), "does not continue its table");
}

#[test]
fn commits_survive_a_lost_timeline_and_its_repair() {
    let mut server = with_three_batches(UNSEALED, 3);
    server.kafka().commit("g", &[(0, 2), (1, 3), (2, 1)], "note");
    server.terminate();
    let intact = log_bytes(&server);
    let offsets = server.read(OFFSETS_FILE);
    zero_through_fork(&server, 3);
    server.restart(UNSEALED);
    assert_eq!(server.kafka().committed_with_metadata("g", 3), noted([2, 3, 1]));
    assert_eq!(server.read(OFFSETS_FILE), offsets);

    server.kafka().commit("g", &[(2, 2)], "note");
    server.kafka().commit("new", &[(0, 1), (1, 2), (2, 3)], "note");
    server.terminate();
    server.write(LOG_FILE, intact);
    server.restart(UNSEALED);
    assert_eq!(server.kafka().committed_with_metadata("g", 3), noted([2, 3, 2]));
    assert_eq!(server.kafka().committed_with_metadata("new", 3), noted([1, 2, 3]));
}

#[test]
fn a_group_survives_damage_to_its_position() {
    for partitions in [1, 3] {
        let mut server = with_three_batches(UNSEALED, partitions);
        server.kafka().commit("g", &[(0, 2)], "note");
        server.terminate();
        zero_to_end(&server, 9);
        server.restart(UNSEALED);
        assert_eq!(server.kafka().committed_with_metadata("g", 1), noted([2]));
        assert_contains(server.log(), "restored from its offsets file");
        server.run("stream accept-loss t --yes");
        assert_eq!(server.kafka().committed_with_metadata("g", 1), noted([2]));
        // The group has read two of the nine records, and one is lost.
        assert_contains(server.run("stream show t").stdout, "kafka.g, 6 records behind");
    }
}

#[test]
fn a_repaired_end_has_its_real_offsets_again() {
    let latest = [(0, LATEST), (1, LATEST), (2, LATEST)];
    let mut server = with_three_batches(UNSEALED, 3);
    server.kill();
    let intact = log_bytes(&server);
    zero_to_end(&server, 9);
    if server.exists("data/streams/t/marks.json") {
        server.remove("data/streams/t/marks.json");
    }
    server.restart(UNSEALED);
    let estimated = server.kafka().list_offsets(&latest);
    assert_ne!(estimated, [3, 3, 3]);
    server.kafka().commit("g", &[(0, estimated[0]), (1, estimated[1]), (2, estimated[2])], "");
    // A trim saves the offset index.
    server.trim("t", 1);
    server.terminate();
    server.write(LOG_FILE, intact);
    server.restart(UNSEALED);
    assert_eq!(server.kafka().list_offsets(&latest), [3, 3, 3]);
    server.append("t", r#"{"n":10}"#);
    assert_eq!(server.kafka().committed("g", 3), [3, 3, 3]);
    assert_eq!(server.kafka().numbers(0, 3), [(3, 10)]);
}

#[test]
fn an_erasure_of_an_unsealed_record_survives_a_lost_timeline() {
    let mut server = with_three_batches(UNSEALED, 1);
    server.kill();
    // A crash right after an erasure was requested leaves this file. A running server would seal the record at once.
    let bytes = log_bytes(&server);
    let timeline = &bytes[memchr::memmem::find(&bytes, FORK).unwrap() + FORK.len()..];
    let timeline = u64::from_le_bytes(*timeline.first_chunk().unwrap());
    let request = json!({"count": 1, "records": [8], "timeline": timeline, "last_in_log": 8});
    server.write("data/streams/t/erasures.json", json!({"requests": [request]}).to_string());
    zero_through_fork(&server, 3);
    server.restart(SEALED);
    server.run("stream accept-loss t --yes");
    server.wait_sealed();
    wait_until("the row is erased", || server.by_record("t").get("8").is_none());
    assert_eq!(server.by_record("t")["9"], 9);
}

/// Flips a bit in the header of the batch that has the record `number`, in the data directory `dir`.
fn corrupt_header(server: &TestServer, dir: &str, number: i64) {
    let file = LOG_FILE.replacen("data", dir, 1);
    let mut bytes = fs::read(server.path(&file)).unwrap();
    let record = memchr::memmem::find(&bytes, format!(r#"{{"n":{number}"#).as_bytes()).unwrap();
    let header = memchr::memmem::rfind(&bytes[..record], b"LB").unwrap();
    bytes[header + 24] ^= 1;
    server.write(&file, bytes);
}

/// Copies a directory whose last writer has appended `requests`, and corrupts the batch header of the record
/// `damaged` in `dir`. Then appends 9, seals the records, erases one, drops a column, and restores the copy.
fn restore_after_header_damage(requests: &[&[i64]], dir: &str, damaged: i64, erased: u64) -> TestServer {
    println!("{requests:?}: record {damaged} is damaged in {dir}, and {erased} erased");
    let mut server = TestServer::start(&format!("--store ./store {SEALED}"));
    server.seal_each("t", [1]);
    server.restart(&format!("--store ./store {UNSEALED}"));
    for request in requests {
        let lines: Vec<_> = request.iter().map(|number| format!(r#"{{"n":{number},"pw":1}}"#)).collect();
        server.append("t", lines.join("\n"));
    }
    // Without a later batch, the damage would pass for a torn write.
    server.commit("t", "reader", 1);
    server.kill();
    server.copy("data", "copy");

    corrupt_header(&server, dir, damaged);

    server.restart(&format!("--store ./store {SEALED}"));
    server.seal_each("t", [9]);
    server.erase("t", erased);
    server.run("stream drop-column t pw --yes");
    server.restore("copy");
    server.restart(&format!("--store ./store --take-over {SEALED}"));
    server.wait_sealed();
    server
}

#[test]
fn a_corrupt_batch_header_neither_doubles_nor_revives_a_record_of_a_restored_directory() {
    for (dir, damaged) in [("data", 2), ("copy", 2), ("data", 5), ("copy", 5)] {
        let server = restore_after_header_damage(&[&[2], &[3], &[4], &[5]], dir, damaged, 4);
        assert_eq!(server.column("t", "n"), json!([1, 2, 3, 5, 9]));
    }
}

#[test]
fn a_corrupt_header_of_a_timelines_only_batch_revives_no_record_and_warns_of_duplicates() {
    for (dir, erased, kept) in [("data", 2, 3), ("data", 3, 2), ("copy", 2, 3), ("copy", 3, 2)] {
        let server = restore_after_header_damage(&[&[2, 3]], dir, 2, erased);
        assert_eq!(server.column("t", "n"), json!([1, kept, 9, kept]));
        assert_contains(server.log(), "check the table for duplicates");
    }
}

#[test]
fn a_corrupt_header_of_a_timelines_only_record_does_not_revive_it() {
    let server = restore_after_header_damage(&[&[2]], "data", 2, 2);
    assert_eq!(server.column("t", "n"), json!([1, 9]));
}

/// Returns a server whose directory `first` has the unsealed records 3 and 4. Its successor has got `requests` under the same
/// ids, and has stopped.
fn with_successor(requests: &[&[u64]]) -> TestServer {
    let mut server = TestServer::start(&format!("--store ./store {SEALED}"));
    server.seal_each("t", [1]);
    server.restart(&format!("--store ./store {UNSEALED}"));
    server.append_numbers("t", [2]);
    server.copy("data", "successor");
    server.append_numbers("t", [3, 4]);
    server.kill();
    server.rename("data", "first");

    server.rename("successor", "data");
    server.restart(&format!("--store ./store --take-over {UNSEALED}"));
    for numbers in requests {
        server.append_numbers("t", numbers.iter().copied());
    }
    server.kill();
    server
}

fn let_first_return(server: &mut TestServer) {
    server.restore("first");
    server.restart(&format!("--store ./store --take-over {SEALED}"));
    server.wait_sealed();
}

#[test]
fn a_returning_directory_keeps_its_log_if_a_successor_with_a_corrupt_header_has_sealed_its_ids() {
    for [first, second] in [[5, 6], [3, 4]] {
        let mut server = with_successor(&[&[first], &[second]]);
        corrupt_header(&server, "data", first.try_into().unwrap());
        server.restart(&format!("--store ./store {SEALED}"));
        server.seal_each("t", [9]);

        let_first_return(&mut server);
        assert_contains(server.log(), "set-aside");
    }
}

#[test]
fn a_returning_directory_keeps_its_log_if_a_successor_has_lost_its_ids() {
    let cases: [&[&[u64]]; 3] = [&[&[5, 6], &[7]], &[&[5, 6, 7], &[8]], &[&[5], &[6]]];
    for requests in cases {
        println!("{requests:?}");
        let mut server = with_successor(requests);
        zero_through_fork(&server, 5);
        server.restart(&format!("--store ./store {SEALED}"));
        server.run("stream accept-loss t --yes");
        server.seal_each("t", [9]);

        let_first_return(&mut server);
        let log = server.log();
        let (_, path) = log.split_once("its log was moved to ").unwrap();
        let kept = server.run(&format!("log --log {}/log read", path.split([',', '\n']).next().unwrap()));
        assert_contains(&kept.stdout, r#"{"n":3}"#);
        assert_contains(&kept.stdout, r#"{"n":4}"#);
    }
}

#[test]
fn a_returning_directory_keeps_no_log_for_records_that_have_expired() {
    let mut server = TestServer::start(&format!("--store ./store {UNSEALED}"));
    server.append_numbers("t", [1, 2]);
    server.copy("data", "first");
    server.restart(&format!("--store ./store {SEALED}"));
    server.wait_sealed();
    server.run("stream set t expire=1s --yes");
    wait_until("the rows have expired", || server.rows("SELECT n FROM t") == json!([]));
    server.run("stream set t expire=never");
    server.seal_each("t", [3]);

    let_first_return(&mut server);
    assert_eq!(server.column("t", "n"), json!([3]));
    assert!(!server.log().contains("set-aside"), "{}", server.log());
}

#[test]
fn a_restore_after_an_accepted_loss_sets_no_erased_record_aside() {
    let mut server = TestServer::start(&format!("--store ./store {SEALED}"));
    server.seal_each("t", [1, 2]);
    server.restart(&format!("--store ./store {UNSEALED}"));
    server.append_numbers("t", [3, 4]);
    server.copy("data", "first");
    server.restart(&format!("--store ./store {SEALED}"));
    server.wait_sealed();
    server.seal_each("t", [5]);
    server.erase("t", 2);
    server.trim("t", 6);
    let chunks = server.chunks_in("store", "t");
    server.remove(chunks.iter().find(|chunk| chunk.contains("/2-3-")).unwrap());
    server.run("stream accept-loss t --yes");

    let_first_return(&mut server);
    assert_eq!(server.column("t", "n"), json!([1, 5]));
    assert_contains(server.log(), "the ids 3 to 4");
    assert!(!server.exists("data/set-aside"));
}
