//! What the readers of a log get after an erasure: every other record, for as long as retention keeps it.

use std::io::BufRead;

use serde_json::{Value, json};

use crate::harness::kafka::{EARLIEST, keyed_batch};
use crate::harness::{
    SEAL_AT_ONCE, SECRET, SHORT_GRACE, TestServer, assert_contains, pluck, text, wait_until,
};

const BASES: &str = "data/store/default/t/bases";

fn segments(server: &TestServer) -> Vec<String> {
    let mut files = server.list(BASES);
    files.retain(|file| file.rsplit('.').next() == Some("zst"));
    files
}

fn read(server: &TestServer, query: &str) -> Value {
    pluck(&server.get(&format!("/v1/streams/t/records?{query}")).expect(200).rows(), "id")
}

fn lag(server: &TestServer, name: &str) -> Value {
    let shown = server.show("t");
    shown["consumers"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["lag"].clone()
}

#[test]
fn every_reader_keeps_the_other_records_with_their_bytes_and_places() {
    let mut server = TestServer::start(SHORT_GRACE);
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    // Neither a repeated key nor a tombstone may cost a record.
    let pair = |value: Option<&str>| (Some(b"k".to_vec()), value.map(Vec::from));
    let secret = json!({"who": SECRET}).to_string();
    kafka.produce(&[(
        1,
        keyed_batch(&[pair(Some(r#"{ "b":1.50, "a":1 }"#)), pair(Some(&secret)), pair(None)]),
    )]);
    server.append("t", r#"{"z": 1,   "a": 2}"#);
    kafka.produce(&[(0, keyed_batch(&[pair(Some("plain"))]))]);
    kafka.commit("behind", &[(0, 0), (1, 0)], "");
    let seen = |server: &TestServer| {
        let mut records = server.get("/v1/streams/t/records").expect(200).rows();
        for record in records.as_array_mut().unwrap() {
            record["appended_at"] = text(&record["appended_at"])[.."2027-01-01T00:00:00.000".len()].into();
        }
        (records.as_array().unwrap().clone(), [0, 1].map(|partition| server.kafka().read(partition, 0)))
    };
    let (mut records, mut partitions) = seen(&server);
    records.remove(1);
    partitions[1].remove(1);

    server.erase("t", 2);
    assert_eq!(server.get("/v1/streams/t/erasures").expect(200).json()["in_log"], 0);
    wait_until("the bytes are gone", || server.files_with_secret("data").is_empty());
    assert_eq!(seen(&server), (records.clone(), partitions.clone()));
    assert_eq!(server.kafka().list_offsets(&[(0, EARLIEST), (1, EARLIEST), (1, 1)]), [0, 0, 0]);
    assert_eq!(server.run("tail t -n 100").stdout.lines().count(), 4);

    assert_eq!(read(&server, "consumer=new&limit=2"), json!([1, 3]));
    assert_eq!(lag(&server, "new"), 4);
    server.commit("t", "new", 3);
    server.run("backup data copy");
    server.restore("copy");
    server.restart(SHORT_GRACE);
    assert_eq!(seen(&server), (records, partitions));
    assert_eq!((read(&server, "consumer=new"), lag(&server, "new")), (json!([4, 5]), json!(2)));
    assert_eq!(read(&server, "from=2"), json!([3, 4, 5]));
    assert_eq!(read(&server, "start=1h"), json!([1, 3, 4, 5]));
    assert_eq!((server.kafka().committed("behind", 2), lag(&server, "kafka.behind")), (vec![0, 0], json!(4)));
    server.assert_healthy();
}

#[test]
fn a_second_erasure_rewrites_only_its_segment_and_a_reader_goes_on() {
    let server = TestServer::start(SEAL_AT_ONCE);
    let records: Value = (1..=30).map(|n| json!({"n": n, "pad": "x".repeat(200_000)})).collect();
    server.seal("t", records.to_string());
    // The response is larger than the buffers on its way.
    let reader = server.get("/v1/streams/t/records").stream();
    server.erase("t", 30);
    let before = segments(&server);
    server.erase("t", 29);
    let after = segments(&server);
    assert_eq!((before.len(), after.iter().filter(|segment| before.contains(segment)).count()), (5, 4));

    let lines =
        reader.lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap()["id"].clone());
    assert_eq!(lines.take(28).collect::<Value>(), (1..=28).collect::<Value>());
}

#[test]
fn a_consumer_in_the_base_skips_nothing_and_holds_back_trims_and_retention() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.append_numbers("t", 1..=6);
    server.erase("t", 6);
    assert_eq!(read(&server, "consumer=slow&limit=1"), json!([1]));
    server.commit("t", "slow", 2);
    server.append_numbers("t", 7..=8);
    assert_contains(server.pipe("7", "stream erase t --yes").exit(0).stdout, "slow");

    let trim = |query: &str| server.request("POST", &format!("/v1/streams/t/trim?{query}"));
    assert_contains(trim("before=4").expect(409).detail(), "slow");
    assert_eq!(trim("keep-records=7&dry-run=true").expect(200).json()["first"], 2);
    assert_eq!(trim("before=2").expect(200).json()["records_removed"], 1);
    assert_eq!(server.record_ids("t"), json!([2, 3, 4, 5, 8]));
    assert_eq!(server.kafka().list_offsets(&[(0, EARLIEST)]), [1]);

    server.run("stream set t keep=unseen");
    wait_until("retention reaches the consumer", || server.record_ids("t") == json!([3, 4, 5, 8]));
    assert_eq!(read(&server, "consumer=slow"), json!([3, 4, 5, 8]));
    server.commit("t", "slow", 8);
    wait_until("the base is deleted", || segments(&server).is_empty() && server.record_ids("t") == json!([]));
}

#[test]
fn a_damaged_segment_is_rebuilt_from_the_table() {
    let server = TestServer::start(SEAL_AT_ONCE);
    let mut kafka = server.kafka();
    kafka.create_topic(2, "delete");
    for round in [0, 10] {
        kafka.send(1, [round + 1, round + 2]);
        kafka.send(0, [round + 3]);
        server.erase("t", if round == 0 { 1 } else { 4 });
    }
    let intact = segments(&server).pop().unwrap();
    server.write(&segments(&server)[0], "damaged");
    wait_until("the base is whole again", || {
        let response = server.get("/v1/streams/t/records").try_send();
        response.is_ok_and(|response| pluck(&response.rows(), "id") == json!([2, 3, 5, 6]))
    });
    assert_eq!(
        [0, 1].map(|partition| kafka.numbers(partition, 0)),
        [vec![(0, 3), (1, 13)], vec![(1, 2), (3, 12)]]
    );
    assert!(server.exists(&intact));
}

#[test]
fn a_damaged_segment_whose_rows_lack_a_column_is_given_up_only_with_consent() {
    let server = TestServer::start(SEAL_AT_ONCE);
    for erased in [2, 4] {
        server.append("t", json!([{"n": 1, "m": 1}, {"n": 2}]).to_string());
        server.erase("t", erased);
    }
    server.run("stream drop-column t m --yes");
    server.write(&segments(&server)[0], "damaged");
    drop(server.get("/v1/streams/t/records").try_send());
    server.wait_conditions(&["upkeep_failing"]);
    server.follow_hints(text(&server.conditions()[0]["what"]));
    server.wait_conditions(&[]);
    assert_eq!(server.record_ids("t"), json!([3]));
}
