//! The sandbox, memory limit and lifetime of query engine processes.

use std::assert_matches;
use std::fs;

use rustix::process::{Pid, Signal, getpid, getpriority_process, kill_process};
use serde_json::json;

use crate::harness::procfs::{engines, is_alive, open_files, peak_memory_bytes};
use crate::harness::{TestServer, assert_contains, read_response, wait_until};

const ENDLESS: &str = "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9";

#[test]
fn sql_reads_no_file_and_changes_nothing() {
    let server = TestServer::start("");
    server.append_numbers("people", [1]);
    server.write("secret.csv", "word\nhidden\n");
    let secret = server.path("secret.csv").display().to_string();
    server.query(&format!("FROM '{secret}'")).expect(404);
    for sql in [
        &format!("FROM read_csv('{secret}')"),
        &format!("CREATE EXTERNAL TABLE s STORED AS CSV LOCATION '{secret}'"),
        &format!("COPY (SELECT 1) TO '{}'", server.path("made.csv").display()),
        "SELECT 1 AS n INTO other",
        "EXPLAIN ANALYZE INSERT INTO people VALUES (1)",
        "DELETE FROM people",
        "SET datafusion.execution.batch_size = 1",
        "SELECT 1; DROP TABLE people",
    ] {
        assert!(!server.query(sql).expect(400).text().contains("hidden"), "{sql}");
    }
    assert!(!server.exists("made.csv"));
    assert_eq!(server.column("people", "n"), json!([1]));

    host::needs_linux!("/proc");
    let engine = wait_for_engine(&server);
    // The program that runs the tests may leak descriptors to all its descendants.
    let inherited = open_files(getpid());
    for file in open_files(engine).iter().filter(|file| !inherited.contains(file)) {
        assert_matches!(file.split(':').next(), Some("pipe" | "anon_inode" | "socket"), "{file}");
    }
    assert_eq!(
        fs::read(format!("/proc/{engine}/environ")).unwrap(),
        b"GLIBC_TUNABLES=glibc.malloc.hugetlb=1\0"
    );
    assert_eq!(fs::read(format!("/proc/{engine}/oom_score_adj")).unwrap(), b"1000\n");
    assert_eq!(getpriority_process(Some(engine)), Ok(19.min(getpriority_process(None).unwrap() + 7)));
}

#[test]
fn a_query_beyond_its_memory_limit_fails_alone() {
    host::needs_linux!("a memory limit");
    let server = TestServer::start("--query-memory 192MiB --query-disk 0");
    for sql in [
        "SELECT repeat('x', 1000) || n AS text FROM range(100000000) t(n) ORDER BY text",
        "SELECT length(repeat(n || 'x', 500000000)) FROM range(1) t(n)",
    ] {
        let error = server.query(sql).expect(422);
        assert_eq!(error.detail(), "the query needs more than 192 MiB of memory");
        assert_contains(error.hint(), "--query-memory");
        assert_eq!(server.rows("SELECT 1 AS n"), json!([{"n": 1}]));
    }
}

#[test]
fn a_large_limit_allocates_nothing_for_rows_that_do_not_exist() {
    let server = TestServer::start("");
    server.append("t", r#"{"id":1,"city":"b"}{"id":2,"city":"a"}{"id":3,"city":"b"}"#);
    for (sql, count) in [
        ("SELECT DISTINCT city FROM t ORDER BY city", 2),
        ("SELECT city, max(id) AS m FROM t GROUP BY city ORDER BY m DESC", 2),
        ("SELECT city, count(*) AS n FROM t GROUP BY city ORDER BY n", 2),
        ("SELECT id FROM t ORDER BY city, id", 3),
        ("SELECT id, row_number() OVER (ORDER BY id) AS n FROM t ORDER BY id", 3),
        ("SELECT id FROM t", 3),
    ] {
        let all = server.rows(sql);
        assert_eq!(all.as_array().unwrap().len(), count);
        for limit in ["10000", "1000000", "1000 * 1000", "9223372036854775807"] {
            assert_eq!(server.rows(&format!("{sql} LIMIT {limit}")), all, "{sql} LIMIT {limit}");
        }
        assert_eq!(server.rows(&format!("{sql} LIMIT 10 OFFSET 1000000000")), json!([]));
        let nested = format!("SELECT (SELECT count(*) FROM ({sql} LIMIT 1000000000)) AS n");
        assert_eq!(server.rows(&nested), json!([{"n": count}]));
    }
}

#[test]
fn an_engine_is_killed_at_the_query_timeout() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--query-time 1s");
    assert_contains(server.query(ENDLESS).expect(504).hint(), "--query-time");
    let terms: Vec<_> = (0..30_000).map(|n| format!("random() = {n}")).collect();
    let slow_to_plan = server.query(&format!("SELECT 1 WHERE {}", terms.join(" OR "))).send();
    assert_matches!(slow_to_plan.status, 400 | 504, "{}", slow_to_plan.text());
    wait_until("the engines exit", || engines(&server).is_empty());
}

#[test]
fn an_engine_is_killed_when_its_client_disconnects() {
    host::needs_linux!("/proc");
    let server = TestServer::start("");
    let query = server.begin_query(ENDLESS);
    let engine = wait_for_engine(&server);
    drop(query);
    wait_until("the engine exits", || !is_alive(engine));
}

#[test]
fn a_killed_engine_fails_only_its_query() {
    host::needs_linux!("/proc");
    let server = TestServer::start("");
    let query = server.begin_query(ENDLESS);
    kill_process(wait_for_engine(&server), Signal::KILL).unwrap();
    assert_contains(read_response(query), "killed");
    assert_eq!(server.rows("SELECT 1 AS n"), json!([{"n": 1}]));
}

#[test]
fn a_shutdown_cancels_running_queries() {
    host::needs_linux!("/proc");
    let mut server = TestServer::start("");
    let query = server.begin_query(ENDLESS);
    wait_for_engine(&server);
    server.terminate();
    assert_contains(read_response(query), "HTTP/1.1 503");
}

#[test]
fn an_engine_exits_when_its_server_is_killed() {
    host::needs_linux!("/proc");
    let mut server = TestServer::start("");
    server.rows("SELECT 1");
    let _query = server.begin_query(ENDLESS);
    let engine = wait_for_engine(&server);
    server.kill();
    wait_until("the engine exits", || !is_alive(engine));
}

#[test]
fn the_server_does_not_expand_query_parameters() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--memory 512MiB --queries 1");
    let body = format!(r#"{{"sql":"SELECT 1","parameters":[{}1]}}"#, "1,".repeat(500_000));
    server.rows("SELECT 1");
    let before = peak_memory_bytes(server.process().pid());
    assert_contains(server.query(&body).expect(400).detail(), "no parameter $1");
    let growth = peak_memory_bytes(server.process().pid()) - before;
    assert!(growth < 16 * body.len(), "{growth} bytes");
}

fn wait_for_engine(server: &TestServer) -> Pid {
    wait_until("an engine runs", || !engines(server).is_empty());
    engines(server)[0]
}
