//! The offsets of Kafka groups and producers: commits, lag, retention, searches and migration.

use kafka_wire::{BatchWriter, Record};
use serde_json::{Value, json};

use crate::harness::kafka::{EARLIEST, LATEST, batch, first_of_producer};
use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, wait_until};

fn start_with_topic(options: &str, partitions: i32) -> TestServer {
    let server = TestServer::start(options);
    server.kafka().create_topic(partitions, "delete");
    server
}

/// Returns a field of the consumer of the group `g`.
fn consumer_field(server: &TestServer, field: &str) -> Value {
    let shown = server.show("t");
    let mut consumers = shown["consumers"].as_array().unwrap().iter();
    consumers.find(|consumer| consumer["name"] == "kafka.g").unwrap()[field].clone()
}

#[test]
fn lag_counts_the_unread_records_of_each_partition() {
    let server = start_with_topic("", 3);
    let mut kafka = server.kafka();
    for partition in [0, 1, 2, 0, 1, 2] {
        kafka.send(partition, 0..50);
    }
    kafka.commit("g", &[(0, 100), (1, 100), (2, 99)], "");
    assert_eq!(consumer_field(&server, "lag"), 1);
    assert_contains(server.run("stream show t").stdout, "kafka.g, 1 record behind");
    assert_contains(server.run("status").stdout, "kafka.g is 1 record behind");
    kafka.commit("g", &[(1, 10)], "");
    assert_eq!(consumer_field(&server, "lag"), 91);
}

#[test]
fn a_partition_without_a_commit_is_kept_from_where_a_member_fetches() {
    let mut server = start_with_topic(SEAL_AT_ONCE, 2);
    let mut kafka = server.kafka();
    kafka.send(1, [1]);
    kafka.send_without_keys(0, &[2]);
    kafka.commit("g", &[(0, 1)], "");
    assert_eq!(consumer_field(&server, "lag"), 1, "nobody has fetched partition 1");

    // Fetches and commits use different connections.
    let mut fetcher = server.kafka();
    assert_eq!(fetcher.numbers(1, 1), []);
    kafka.commit("g", &[(0, 1)], "");
    assert_eq!(kafka.committed("g", 2), [1, -1]);
    drop(fetcher);
    server.wait_sealed();
    server.trim("t", 3);
    assert_eq!(kafka.list_offsets(&[(0, EARLIEST)]), [1]);

    // A record that was fetched, but not committed, is still needed.
    kafka.send(1, [3]);
    kafka.send(0, [4]);
    assert_eq!((kafka.numbers(1, 1), kafka.numbers(1, 2)), (vec![(1, 3)], vec![]));
    kafka.commit("g", &[(0, 2)], "");
    server.restart("");
    assert_eq!([consumer_field(&server, "position"), consumer_field(&server, "lag")], [2, 1]);
}

#[test]
fn a_consumer_before_an_erased_last_record_reaches_the_end() {
    let server = start_with_topic(SEAL_AT_ONCE, 1);
    let mut kafka = server.kafka();
    kafka.send_without_keys(0, &[1, 2]);
    kafka.commit("g", &[(0, 1)], "");
    server.erase("t", 2);
    assert_eq!(kafka.numbers(0, 1), []);
    server.trim("t", 3);
    assert_eq!(kafka.list_offsets(&[(0, EARLIEST)]), [2]);
    assert_eq!(kafka.numbers(0, 1), []);
}

#[test]
fn a_lookup_by_time_finds_timestamps_that_lie_ahead_also_after_a_truncation_and_a_restart() {
    const YEAR_2200: i64 = 7_258_118_400_000;
    let produce = |server: &TestServer, timestamps: &[i64]| {
        let value = vec![b' '; 100 << 10];
        for timestamp in timestamps {
            let mut writer = BatchWriter::default();
            let record = Record { timestamp: *timestamp, value: Some(&value), ..Record::default() };
            assert!(writer.push(0, &record, usize::MAX));
            server.kafka().produce(&[(0, writer.finish())]);
        }
    };
    let look_up = |server: &TestServer| {
        [6, YEAR_2200, YEAR_2200 + 1].map(|time| server.kafka().list_offsets(&[(0, time)])[0])
    };

    let mut server = start_with_topic("--seal-after 1h", 1);
    produce(&server, &[1, 2, 3, 4, YEAR_2200, 5, 6, 7]);
    assert_eq!(look_up(&server), [4, 4, -1]);
    produce(&server, &[8, YEAR_2200 + 1]);
    assert_eq!(look_up(&server), [4, 4, 9]);

    server.request("POST", "/v1/streams/t/truncate?last=1&force=true").expect(200);
    produce(&server, &[YEAR_2200 + 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
    assert_eq!(look_up(&server), [1, 1, 1]);
    server.restart("");
    assert_eq!(look_up(&server), [1, 1, 1]);
}

#[test]
fn a_commit_beyond_the_end_is_accepted_and_releases_no_record() {
    for partitions in [1, 2] {
        let mut server = start_with_topic("", partitions);
        let mut kafka = server.kafka();
        let last = partitions - 1;
        kafka.send(last, 0..3);
        kafka.commit("g", &[(0, 0), (last, 13)], "");
        kafka.send(last, 3..20);
        if partitions > 1 {
            kafka.commit("g", &[(0, 0)], "again");
        }
        server.restart("");
        let mut kafka = server.kafka();
        assert_eq!(kafka.committed("g", partitions).last(), Some(&13));
        assert_eq!(consumer_field(&server, "position").as_u64().unwrap_or(0), 0);
        kafka.commit("g", &[(last, 20)], "");
        assert_eq!(consumer_field(&server, "position"), 20);
    }
}

#[test]
fn many_producers_on_many_partitions_are_deduplicated_after_a_crash() {
    let mut server = start_with_topic("", 64);
    let send_all = |server: &TestServer| {
        let mut kafka = server.kafka();
        for producer in 0..20 {
            let batches: Vec<_> =
                (0..64).map(|index| (index, first_of_producer(batch(["{}"], 0), producer + 1))).collect();
            assert_eq!(kafka.produce(&batches), [producer; 64]);
        }
    };
    send_all(&server);
    server.restart("");
    send_all(&server);
    assert_eq!(server.show("t")["next"], 20 * 64 + 1);
}

#[test]
fn a_search_by_time_reads_the_log_once_for_all_partitions() {
    host::needs_linux!("/proc");
    let server = start_with_topic("--seal-after 1h", 64);
    let mut kafka = server.kafka();
    let in_all = |batch: Vec<u8>| (0..64).map(|index| (index, batch.clone())).collect::<Vec<_>>();
    kafka.produce(&in_all(batch(std::iter::repeat_n("{}", 2000), 1000)));
    kafka.produce(&in_all(batch(["{}"], 2000)));
    kafka.send(5, [1]);
    assert_eq!(
        kafka.list_offsets(&[(0, 1001), (1, 1000), (0, 0), (2, 2001), (5, LATEST), (63, 2000)]),
        [2000, 0, 0, -1, 2002, 2000]
    );

    let cpu_ticks = || -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", server.process().pid().as_raw_nonzero()));
        let stat = stat.unwrap();
        let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
    };
    let [one, all] = [63, 0].map(|first| {
        let searches: Vec<_> = (first..64).map(|index| (index, 2000)).collect();
        let cost = |_| {
            let before = cpu_ticks();
            assert_eq!(kafka.list_offsets(&searches), vec![2000; searches.len()]);
            cpu_ticks() - before
        };
        (0..3).map(cost).min().unwrap()
    });
    assert!(all <= 16 * (one + 1), "one partition takes {one} ticks of CPU time, and 64 take {all}");
}

#[test]
fn a_truncation_moves_back_only_the_offsets_of_removed_records() {
    let mut server = start_with_topic("--seal-after 1h", 3);
    let mut kafka = server.kafka();
    for partition in [1, 0, 2, 1] {
        kafka.send(partition, 0..2);
    }
    kafka.commit("g", &[(0, 1), (1, 4), (2, 2)], "note");
    server.request("POST", "/v1/streams/t/truncate?last=5&force=true").expect(200);
    // The log grows past its old end before the group is next read.
    assert_eq!([kafka.send(1, 0..5), kafka.send(2, 0..5)], [2, 1]);
    server.restart("");
    let expected = [1, 2, 1].map(|offset| (offset, "note".to_owned()));
    assert_eq!(server.kafka().committed_with_metadata("g", 3), expected);
}

#[test]
fn an_operator_can_move_a_group_by_its_consumer() {
    let server = start_with_topic("", 2);
    let mut kafka = server.kafka();
    for partition in [1, 0, 1] {
        kafka.send(partition, 0..2);
    }
    kafka.commit("g", &[(0, 2), (1, 4)], "");
    server.commit("t", "kafka.g", 3);
    assert_eq!(kafka.committed("g", 2), [1, 2]);
}

#[test]
fn groups_that_have_only_a_position_are_migrated() {
    let mut server = TestServer::from_fixture("group-positions");
    server.restart("");
    let mut kafka = server.kafka();
    assert_eq!([kafka.committed("early", 3), kafka.committed("late", 3)], [[2, 0, 0], [4, 2, 1]]);
    assert_eq!(server.list("data/streams/t/offsets").len(), 2);
    assert_eq!(kafka.numbers(1, 2), [(2, 8)]);
    assert_eq!(server.column("t", "n"), json!([1, 2, 3, 4, 5, 6, 7, 8]));
}

#[test]
fn an_offsets_file_of_version_1_is_migrated() {
    let mut server = TestServer::from_fixture("partitions-1");
    server.restart("--keep all");
    let shown = server.show("orders");
    let group = shown["consumers"].as_array().unwrap().iter().find(|consumer| consumer["name"] == "kafka.g");
    assert_eq!(group.unwrap()["lag"], 2);
    server.request("POST", "/v1/streams/orders/truncate?last=5&force=true").expect(200);
    let stored: Value =
        serde_json::from_str(&server.read("data/streams/orders/offsets/kafka.g.json")).unwrap();
    assert_eq!(stored["offsets"], json!({"0": [2, ""], "2": [1, "text\0"]}));
    assert_eq!((&stored["positions"], &stored["as_of"][0]), (&Value::Null, &json!(5)));
}

#[test]
fn stored_offsets_of_version_2_open_with_those_that_a_loss_has_skipped() {
    let mut server = TestServer::from_fixture("offsets-2");
    server.restart("--keep all");
    let mut kafka = server.kafka();
    assert_eq!(kafka.committed("g", 3), [2, -1, 13]);
    assert_eq!([0, 1, 2].map(|partition| kafka.send(partition, [4])), [2, 2, 3]);
    assert_eq!(server.column("t", "_offset"), json!([0, 2, 2, 2, 3]));
}

#[test]
fn deleted_records_leave_their_partition_at_once_and_the_log_later_but_keep_their_rows() {
    let mut server = TestServer::start("--seal-after 1ms --keep all");
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    kafka.send(0, [1, 2, 3]);
    kafka.send(1, [4]);
    assert_eq!(kafka.delete_records(&[(0, 2), (1, 2), (2, 0)]), [Ok(2), Err(1), Err(3)]);
    assert_eq!(kafka.delete_records(&[(0, 1)]), [Ok(2)]);
    server.wait_sealed();
    server.restart("--seal-after 1ms --keep all");
    let mut kafka = server.kafka();
    assert_eq!(kafka.list_offsets(&[(0, EARLIEST), (1, EARLIEST)]), [2, 0]);
    assert_eq!(kafka.list_offsets(&[(0, 0)]), [2]);
    assert_eq!(kafka.numbers(0, 2), [(2, 3)]);
    assert_eq!(kafka.delete_records(&[(0, LATEST), (1, LATEST)]), [Ok(3), Ok(1)]);
    wait_until("the log is trimmed", || server.records("t").is_empty());
    assert_eq!(kafka.send(0, [5]), 3);
    assert_eq!(server.column("t", "n"), json!([1, 2, 3, 4, 5]));
    server.run("stream set t cleanup-policy=compact");
    assert_eq!(kafka.delete_records(&[(0, LATEST)]), [Err(44)]);
}

#[test]
fn a_start_offset_hides_no_record_that_reuses_an_offset_after_a_truncation() {
    let server = TestServer::start("--seal-after 1h");
    let mut kafka = server.kafka();
    kafka.create_topic(1, "delete");
    kafka.send(0, [1, 2, 3]);
    assert_eq!(kafka.delete_records(&[(0, 3)]), [Ok(3)]);
    server.request("POST", "/v1/streams/t/truncate?last=1&force").expect(200);
    kafka.send(0, [4, 5, 6]);
    assert_eq!(kafka.numbers(0, 1), [(1, 4), (2, 5), (3, 6)]);
}
