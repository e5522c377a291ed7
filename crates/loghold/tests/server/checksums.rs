//! A corrupt byte of a Parquet file is an error, and never a value.

use std::fs;

use host::sim::{Random, repetitions};
use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains};

const STREAMS: u64 = 8;

/// Between them they read pages, statistics, the page index, Bloom filters and the n-gram filter.
const QUERIES: [&str; 5] = [
    "SELECT sum(cents), count(kind), count(DISTINCT order_id), sum(len(tags)) FROM T",
    "SELECT min(cents), max(cents), count(*) FROM T",
    "SELECT * FROM T WHERE order_id = 'order-0000008111'",
    "SELECT count(*) FROM T WHERE order_id LIKE '%r-00000047%'",
    "SELECT kind, sum(n) FROM T WHERE n BETWEEN 8190 AND 8200 GROUP BY 1 ORDER BY 1",
];

#[test]
fn no_flipped_bit_changes_a_result() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let row = |n: u64| json!({"n": n, "cents": n * n % 1009, "kind": format!("k{}", n % 3), "order_id": format!("order-{n:010}"), "tags": [n % 2]});
    // The metadata is most of a short file.
    for stream in 0..STREAMS {
        let first = if stream < 2 { 0 } else { 8100 };
        server.append(&format!("s{stream}"), (first..8300).map(row).collect::<Value>().to_string());
    }
    server.wait_sealed();
    let run = |server: &TestServer, stream: u64| {
        QUERIES.map(|sql| {
            let response = server.query(&sql.replace(" T", &format!(" s{stream}"))).try_send().ok()?;
            (response.status == 200).then(|| response.rows())
        })
    };
    let intact = (0..STREAMS).map(|stream| {
        let file = format!("{}/records.parquet", server.chunks(&format!("s{stream}"))[0]);
        (fs::read(server.path(&file)).unwrap(), file, run(&server, stream).map(Option::unwrap))
    });
    let intact: Vec<_> = intact.collect();

    let mut errors = 0;
    for seed in 0..repetitions(2, 1000 / STREAMS) {
        server.kill();
        let mut random = Random::new(seed);
        for (bytes, file, _) in &intact {
            let mut bytes = bytes.clone();
            let bit = usize::try_from(random.below(8 * bytes.len() as u64)).unwrap();
            bytes[bit / 8] ^= 1 << (bit % 8);
            server.write(file, bytes);
        }
        server.restart(SEAL_AT_ONCE);
        for (stream, (_, _, expected)) in (0..).zip(&intact) {
            for (result, expected) in run(&server, stream).iter().zip(expected) {
                errors += usize::from(result.is_none());
                assert!(
                    result.as_ref().is_none_or(|rows| rows == expected),
                    "seed {seed}: {result:?} in s{stream}"
                );
            }
        }
    }
    assert!(errors > 0);
}

#[test]
fn a_query_succeeds_as_soon_as_a_corrupt_file_is_rebuilt() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal_each("s", [1]);
    server.wait_first_epoch("s");
    server.seal_each("s", [2]);
    server.kill();
    server.corrupt_chunk(&server.chunks("s")[1]);
    server.restart(SEAL_AT_ONCE);
    assert_contains(server.query("FROM s").send().detail(), "do not match their checksum");
    server.run("stream accept-loss s --yes");
    assert_eq!(server.column("s", "n"), json!([1, 2]));
}

#[test]
fn corrupt_statistics_fail_a_query_a_preview_and_a_rewrite() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal("s", json!([{"name": "first-name"}, {"name": "second-name"}]).to_string());
    server.kill();
    let file = format!("{}/records.parquet", server.chunks("s")[0]);
    let mut bytes = fs::read(server.path(&file)).unwrap();
    let maximum = memchr::memmem::rfind(&bytes, b"second-name").unwrap();
    bytes[maximum] = b'g';
    server.write(&file, bytes);
    server.restart(SEAL_AT_ONCE);

    assert_contains(
        server.query("FROM s WHERE name = 'second-name'").send().detail(),
        "do not match their checksum",
    );
    assert_contains(server.get("/v1/streams/s/rows").send().detail(), "do not match their checksum");
    assert_contains(server.pipe("1", "stream erase s --yes").exit(4).stderr, "records.parquet");
    assert_contains(server.spawn("store check data/store/default/s").exit(5).stderr, "records.parquet");
}

/// The fixture has purged `card`, erased record 3 of 4, and given the consumer `mailer` to the token `billing`.
#[test]
fn stored_checksums_a_purge_an_owner_and_the_base_of_an_erasure_still_apply() {
    let mut server = TestServer::from_fixture("block-checksums-1");
    server.write("tokens", "token-of-the-analyst name=analyst read");
    server.restart("--keep all --http-token tokens");
    server.get("/v1/streams/t/records?consumer=mailer").token("token-of-the-analyst").expect(403);

    server.restart("--keep all");
    server.append("t", r#"{"n":5,"card":"5500"}"#);
    assert_eq!(server.records("t"), [br#"{"n":2}"#, br#"{"n":4}"#, br#"{"n":5}"#]);
    assert_eq!(server.column("t", "n"), json!([1, 2, 4, 5]));
    assert_eq!(server.run("stream index t -o json").json()["chunks"], 0);
}

#[test]
fn indexing_gives_the_files_of_an_earlier_version_checksums() {
    let mut server = TestServer::from_fixture("ngrams-1");
    server.restart("--take-over");
    let rows = server.rows("SELECT count(*), max(message) FROM s");
    let indexed = || server.run("stream index s -o json").json()["chunks"].clone();
    assert_eq!([indexed(), indexed()], [1, 0]);
    assert_eq!(server.rows("SELECT count(*), max(message) FROM s"), rows);
}
