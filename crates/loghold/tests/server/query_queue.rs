//! How queries share the engines: the queue, short queries, stalled clients, and the replacement of engines.

use std::io::{BufRead, Read};
use std::net::TcpStream;
use std::thread;

use rustix::process::Pid;
use serde_json::json;

use crate::harness::procfs::{engines, is_alive, memory_limit_bytes};
use crate::harness::{TestServer, assert_contains, read_response, wait_until};

const ENDLESS: &str = "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9";
const ENDLESS_EXPORT: &str = "SELECT repeat('x', 1000) AS text FROM range(1000000000000)";

/// Its result is too large for a short query.
const LARGE_RESULT: &str = "SELECT repeat('x', 1000) AS text FROM range(2200)";

const LAST_CHUNK: &str = "\r\n0\r\n\r\n";

#[test]
fn a_short_query_passes_twelve_long_ones() {
    let server = TestServer::start("--queries 1 --query-memory 256MiB");
    server.append_numbers("t", [1, 2]);
    let _panels: Vec<_> = (0..12).map(|_| server.begin_query(ENDLESS)).collect();
    wait_for_queries(&server, 1, 11);
    assert_eq!(server.rows("SELECT 1 AS n"), json!([{"n": 1}]));
    assert_contains(server.query("SELECT m FROM t").expect(400).detail(), "no column m");
    wait_for_queries(&server, 1, 11);
}

#[test]
fn queries_that_are_not_short_wait_for_a_regular_engine_and_see_the_newest_rows() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--queries 1 --query-memory 512MiB");
    server.append_numbers("t", [1]);
    let blocker = occupy_the_engine(&server);
    let needs_memory = server.begin_query(
        "SELECT octet_length(repeat(repeat(n || 'x', 1000), 70000)) AS bytes, n FROM (SELECT max(n) AS n FROM t)",
    );
    wait_until("the query has failed as a short one", || {
        server.metric("loghold_query_engines_started_total") == Some(2) && engines(&server).len() == 1
    });
    server.append_numbers("t", [2]);
    thread::scope(|scope| {
        let panels: Vec<_> =
            (0..12).map(|_| scope.spawn(|| server.query(LARGE_RESULT).expect(200))).collect();
        wait_for_queries(&server, 1, 13);
        drop(blocker);
        for panel in panels {
            assert_eq!(panel.join().unwrap().text().lines().count(), 2200);
        }
    });
    assert_contains(read_response(needs_memory), r#"{"bytes":140000000,"n":2}"#);
}

#[test]
fn the_engine_for_short_queries_adds_128_mib_and_is_reused() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--queries 1 --query-memory 256MiB");
    server.append_numbers("t", [1, 2]);
    let _blocker = occupy_the_engine(&server);
    assert_eq!(server.rows("SELECT max(n) AS n FROM t"), json!([{"n": 2}]));
    assert_eq!(server.rows("SELECT n FROM t WHERE n > 2"), json!([]));
    let limits = || engines(&server).into_iter().filter_map(memory_limit_bytes).sum::<u64>();
    wait_until("both engines have their limits", || limits() == (256 + 128) << 20);
    assert_eq!(server.metric("loghold_query_engines_started_total"), Some(2));
}

#[test]
fn a_burst_of_small_queries_succeeds() {
    let server = TestServer::start("--memory 512MiB");
    let burst: Vec<_> = (0..200).map(|n| server.begin_query(&format!("SELECT {n} AS n"))).collect();
    for (n, query) in burst.into_iter().enumerate() {
        assert_contains(read_response(query), &format!(r#"{{"n":{n}}}"#));
    }
    wait_for_queries(&server, 0, 0);
}

#[test]
fn a_stalled_client_gives_way_and_its_result_does_not_look_complete() {
    let server = TestServer::start("--queries 1");
    let mut stalled = server.begin_query(ENDLESS_EXPORT);
    let mut status = [0; 12];
    stalled.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    assert_eq!(server.query(LARGE_RESULT).expect(200).text().lines().count(), 2200);
    let response = read_response(stalled);
    assert_contains(tail(&response), "broke this answer off: the client read nothing for 5");
    assert!(!response.ends_with(LAST_CHUNK));
}

#[test]
fn an_explicit_timeout_ends_an_export_that_keeps_flowing() {
    let mut server = TestServer::stopped();
    server.write("query-time.toml", "query-time = '2s'");
    for options in ["--query-time 2s", "--config query-time.toml"] {
        server.restart(options);
        let mut last_lines = String::new();
        for line in std::io::BufReader::new(server.begin_query(ENDLESS_EXPORT)).lines() {
            last_lines = format!("{}{}\r\n", tail(&last_lines), line.unwrap());
        }
        assert_contains(&last_lines, "raise the server's --query-time");
        assert!(!last_lines.ends_with(LAST_CHUNK));
    }
}

#[test]
fn a_panic_is_no_client_error_and_its_engine_is_replaced() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--query-memory 256MiB");
    for (status, sql) in [
        (500, "SELECT approx_percentile_cont(n, 0.5, 4000000000000000000) FROM range(3) t(n) GROUP BY n"),
        (422, "SELECT k, count(*) FROM (SELECT repeat(n || 'x', 500000000) k FROM range(1) t(n)) GROUP BY k"),
    ] {
        server.query("SELECT missing").expect(400);
        let [engine] = engines(&server)[..] else { panic!("a client error keeps the engine") };
        assert!(!server.query(sql).expect(status).detail().contains("task"));
        assert_is_replaced(&server, engine);
    }
}

#[test]
fn an_engine_that_stays_large_is_replaced() {
    host::needs_linux!("/proc");
    // This limit allows one thread, so the query allocates the same blocks in every run. It allows no cached pages.
    let server = TestServer::start("--query-memory 128MiB --query-disk 0");
    server.rows("SELECT 1");
    server.rows("SELECT 2");
    let [engine] = engines(&server)[..] else { panic!("a small engine is kept") };
    // The allocator serves blocks of this size from its heap, which it does not unmap.
    let fragmenting = "SELECT count(text) AS n
                       FROM (SELECT string_agg(repeat('x', 1000), '') AS text FROM range(45000) t(n) GROUP BY n % 450)";
    assert_eq!(server.rows(fragmenting), json!([{"n": 450}]));
    assert_is_replaced(&server, engine);
}

/// The exit alone would prove nothing, because an engine that is kept also exits after its idle timeout.
#[track_caller]
fn assert_is_replaced(server: &TestServer, engine: Pid) {
    assert_eq!(server.rows("SELECT 1 AS n"), json!([{"n": 1}]));
    assert!(engines(server).iter().any(|other| *other != engine), "the same engine has answered");
    wait_until("the engine exits", || !is_alive(engine));
}

/// Keeps the only regular engine busy until the connection is dropped.
fn occupy_the_engine(server: &TestServer) -> TcpStream {
    let query = server.begin_query(ENDLESS);
    wait_until("an engine runs", || !engines(server).is_empty());
    query
}

#[track_caller]
fn wait_for_queries(server: &TestServer, running: u64, queued: u64) {
    let count = |state| server.metric(&format!(r#"loghold_queries_in_progress{{state="{state}"}}"#));
    wait_until(&format!("{running} queries run and {queued} are queued"), || {
        (count("running"), count("queued")) == (Some(running), Some(queued))
    });
}

fn tail(text: &str) -> &str {
    &text[text.len().saturating_sub(500)..]
}
