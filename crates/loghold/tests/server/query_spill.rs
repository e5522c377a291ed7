//! Queries that do not fit in memory: their results, their disk space, and the spill directory.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use rustix::process::{Pid, Signal, getpid, kill_process};
use serde_json::{Value, json};

use crate::harness::procfs::{engines, is_alive, open_files};
use crate::harness::{TestServer, assert_contains, read_response, wait_until};

const SMALL_MEMORY: &str = "--query-memory 128MiB";

/// 140 MB in 20,000 rows. `k` has the same values as `n`, in another order.
const WIDE: &str =
    "WITH wide AS (SELECT n, n * 7919 % 20000 AS k, repeat('x', 7000) || n AS text FROM range(20000) t(n))";

/// The same with 150 MB in 100,000 rows, for operators that hold many batches or a whole partition at a time.
const LONG: &str =
    "WITH wide AS (SELECT n, n * 7919 % 100000 AS k, repeat('x', 1500) || n AS text FROM range(100000) t(n))";

const ENDLESS_SORT: &str = "SELECT repeat('x', 1000) || n AS text FROM range(1000000000) t(n) ORDER BY text";

/// Checks that a query over `wide` fails in memory alone, and gives `expected` if it may spill.
#[track_caller]
fn assert_spills(table: &str, select: &str, expected: &Value) {
    let sql = format!("{table} {select}");
    let mut server = TestServer::start(&format!("{SMALL_MEMORY} --query-disk 0"));
    if !host::is_portable() {
        assert_eq!(server.query(&sql).expect(422).detail(), "the query needs more than 128 MiB of memory");
    }
    assert!(!server.exists("data/query-spill"));

    server.restart(SMALL_MEMORY);
    assert_eq!(&server.rows(&sql), expected);
    assert_spill_files_are_gone(&server);
}

#[test]
fn a_sort_spills() {
    assert_spills(WIDE, "SELECT n FROM wide ORDER BY text OFFSET 19998", &json!([{"n": 9998}, {"n": 9999}]));
}

#[test]
fn a_sort_with_a_large_limit_spills() {
    assert_spills(
        WIDE,
        "SELECT n FROM wide ORDER BY text LIMIT 2 OFFSET 19997",
        &json!([{"n": 9997}, {"n": 9998}]),
    );
}

#[test]
fn a_materialized_cte_spills() {
    assert_spills(
        WIDE,
        ", sample AS (SELECT text, random() AS chance FROM wide)
         SELECT count(text) = (SELECT count(text) FROM sample WHERE chance < 0.5) AS agrees FROM sample WHERE chance < 0.5",
        &json!([{"agrees": true}]),
    );
}

#[test]
fn a_grouping_spills() {
    assert_spills(
        WIDE,
        "SELECT count(*) AS groups, sum(rows) AS rows, max(rows) AS most FROM (
           SELECT count(*) AS rows FROM wide GROUP BY repeat('x', 7000) || (k % 18000))",
        &json!([{"groups": 18000, "rows": 20000, "most": 2}]),
    );
}

#[test]
fn a_grouping_that_spills_keeps_the_order_of_its_subquery() {
    assert_spills(
        WIDE,
        "SELECT count(*) AS pairs FROM (
           SELECT first(k) AS a, last(k) AS b, list(k) AS ks FROM (SELECT k FROM wide ORDER BY k DESC)
           GROUP BY repeat('x', 7000) || (k % 10000))
         WHERE a = b + 10000 AND ks[1] = a AND ks[2] = b",
        &json!([{"pairs": 10000}]),
    );
}

#[test]
fn an_ordered_string_agg_spills() {
    assert_spills(
        WIDE,
        "SELECT count(*) AS pairs FROM (
           SELECT k % 10000 AS low, string_agg(text || ':' || k, ',' ORDER BY k DESC) AS texts FROM wide GROUP BY 1)
         WHERE texts LIKE '%:' || (low + 10000) || ',%:' || low",
        &json!([{"pairs": 10000}]),
    );
}

#[test]
fn a_disk_limit_below_one_grant_is_rejected() {
    assert_contains(TestServer::start("").fail(2, "serve other --query-disk 10"), "as in 10GiB");
}

#[test]
fn a_ranking_window_spills() {
    assert_spills(
        WIDE,
        "SELECT count(text) AS rows FROM (SELECT *, row_number() OVER (ORDER BY k) AS place FROM wide) WHERE place = k + 1",
        &json!([{"rows": 20000}]),
    );
}

#[test]
fn a_window_over_whole_partitions_spills() {
    // These partitions are smaller than a batch, equal to one, and larger.
    for size in [10, 2048, 5000] {
        let sql = format!(
            "{LONG} SELECT count(text) AS rows FROM (
               SELECT *, count(*) OVER part AS size, min(k) OVER part AS low FROM wide WINDOW part AS (PARTITION BY k // {size}))
             WHERE low = k - k % {size} AND size = least({size}, 100000 - low)"
        );
        assert_eq!(TestServer::start(SMALL_MEMORY).rows(&sql), json!([{"rows": 100_000}]), "{size}");
    }
}

#[test]
fn a_join_spills() {
    assert_spills(
        LONG,
        "SELECT count(*) AS rows, count(b.k) AS matches, count(*) FILTER (WHERE a.text = b.text) AS equal
         FROM wide a LEFT JOIN wide b ON a.k = b.k AND (a.n + b.n) % 20 <> 0",
        &json!([{"rows": 100_000, "matches": 90000, "equal": 90000}]),
    );
}

#[test]
fn a_join_without_an_aggregate_spills() {
    assert_spills(
        LONG,
        "SELECT a.n FROM wide a JOIN wide b ON a.text = b.text WHERE a.n + b.n = 14",
        &json!([{"n": 7}]),
    );
}

#[test]
fn distinct_counts_spill() {
    assert_spills(
        WIDE,
        "SELECT count(DISTINCT text) AS texts, count(DISTINCT nullif(k % 10, 0)) FILTER (WHERE k % 2 = 0) AS digits,
           count(*) AS rows FROM wide",
        &json!([{"texts": 20000, "digits": 4, "rows": 20000}]),
    );
}

#[test]
fn a_join_of_a_table_with_its_summary_builds_on_the_summary() {
    let server = TestServer::start("");
    server.append_numbers("t", 0..100_000);
    let summary = "(SELECT n % 10 AS digit, min(n) AS low FROM t GROUP BY 1) s";
    for tables in [format!("t JOIN {summary}"), format!("{summary} JOIN t")] {
        let plan =
            server.rows(&format!("EXPLAIN SELECT max(low + n) FROM {tables} ON n = digit")).to_string();
        assert_contains(plan, "on=[(digit@0, n@0)]");
    }
}

#[test]
fn a_query_fails_beyond_its_disk_limit() {
    let server = TestServer::start(&format!("{SMALL_MEMORY} --query-disk 32MiB"));
    let error = server.query(ENDLESS_SORT).expect(422);
    assert_eq!(error.detail(), "the query needs more than 128 MiB of memory and 32.0 MiB of disk space");
    assert_contains(error.hint(), "--query-disk");
    assert_spill_files_are_gone(&server);
}

#[test]
fn a_nearly_full_disk_is_left_to_appends_and_queries_use_all_their_memory() {
    host::needs_linux!("a memory limit");
    let mut server = TestServer::stopped();
    let disk = rustix::fs::statvfs(server.path("")).unwrap();
    let reserve = (disk.f_blocks * disk.f_frsize / 10).clamp(128 << 20, 1 << 30);
    let keep_free = disk.f_bavail * disk.f_frsize - reserve;
    server.restart(&format!("{SMALL_MEMORY} --keep-free {keep_free}B"));

    assert_contains(server.query(ENDLESS_SORT).expect(422).detail(), "there is not enough disk space");
    server.append_numbers("t", [1]);
    let fits_in_memory = format!("{WIDE} SELECT n FROM wide WHERE n < 3400 ORDER BY text OFFSET 3399");
    assert_eq!(server.rows(&fits_in_memory), json!([{"n": 999}]));
}

#[test]
fn spill_files_are_private_and_end_with_their_query() {
    host::needs_linux!("/proc");
    let mut server = TestServer::start(SMALL_MEMORY);
    let query = server.begin_query(ENDLESS_SORT);
    let engine = wait_for_spill(&server);
    let dir = server.path("data/query-spill").canonicalize().unwrap();
    assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);
    assert_eq!(fs::read_link(format!("/proc/{engine}/cwd")).unwrap(), dir);
    let inherited = open_files(getpid());
    for file in open_files(engine).iter().filter(|file| file.starts_with('/') && !inherited.contains(file)) {
        assert!(file.starts_with(dir.to_str().unwrap()), "{file}");
    }
    server.run("backup data copy");
    assert!(!server.exists("copy/query-spill"));
    drop(query);
    assert_spill_files_are_gone(&server);

    let query = server.begin_query(ENDLESS_SORT);
    kill_process(wait_for_spill(&server), Signal::KILL).unwrap();
    assert_contains(read_response(query), "killed");
    assert_spill_files_are_gone(&server);

    let _query = server.begin_query(ENDLESS_SORT);
    let engine = wait_for_spill(&server);
    server.kill();
    wait_until("the engine exits", || !is_alive(engine));
    assert_eq!(server.list("data/query-spill"), [""; 0]);
}

#[test]
fn a_start_removes_only_its_own_files_from_the_spill_directory() {
    let mut server = TestServer::start("");
    server.rows("SELECT 1");
    server.write("data/query-spill/query-4711-0", "");
    server.write("data/query-spill/query-notes.txt", "mine");
    server.restart("");
    assert_eq!(server.list("data/query-spill"), ["data/query-spill/query-notes.txt"]);
}

#[test]
fn queries_run_in_memory_if_the_spill_directory_cannot_be_created() {
    host::needs_linux!("a memory limit");
    let server = TestServer::start(SMALL_MEMORY);
    server.write("data/query-spill", "mine");
    assert_eq!(server.rows("SELECT 1 AS n"), json!([{"n": 1}]));
    server.query(ENDLESS_SORT).expect(422);
    assert_contains(server.log(), "query-spill is not a directory");
    assert_eq!(server.read("data/query-spill"), "mine");
}

/// Returns an engine that has a spill file open.
fn spilling_engine(server: &TestServer) -> Option<Pid> {
    engines(server).into_iter().find(|engine| {
        let mut descriptors = fs::read_dir(format!("/proc/{engine}/fd")).into_iter().flatten().flatten();
        descriptors.any(|descriptor| {
            fs::read_link(descriptor.path())
                .is_ok_and(|file| file.to_string_lossy().contains("/query-spill/"))
        })
    })
}

fn wait_for_spill(server: &TestServer) -> Pid {
    let mut engine = None;
    wait_until("an engine spills", || {
        engine = spilling_engine(server);
        engine.is_some()
    });
    engine.unwrap()
}

#[track_caller]
fn assert_spill_files_are_gone(server: &TestServer) {
    host::needs_linux!("/proc");
    wait_until("the engines that have spilled exit", || engines(server).is_empty());
    assert_eq!(server.list("data/query-spill"), [""; 0]);
}
