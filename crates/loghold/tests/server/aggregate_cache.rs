//! The cache of partial aggregates: what a repeated query saves, and that it never returns a stale result.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, wait_until};

/// Returns ten records for a day of March, one for each hour from 14:00 on.
fn day(number: u32) -> String {
    let record = |hour: u32| {
        let time = format!("2026-03-{number:02}T{hour}:00:00Z");
        json!({"time": time, "level": if hour.is_multiple_of(2) { "info" } else { "error" }, "ms": hour, "http": {"at": time}})
    };
    (14..24).map(record).collect::<Value>().to_string()
}

fn with_days(options: &str) -> TestServer {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    for number in 1..=3 {
        server.seal("s", day(number));
    }
    server.restart_on_chunks(options);
    server
}

/// Runs a query with the cache and without, and returns the rows for which it has used the cache.
#[track_caller]
fn cached_rows(server: &TestServer, sql: &str) -> u64 {
    let before = server.query_rows("cached");
    let rows = server.rows(sql);
    assert_eq!(rows, server.request("POST", "/v1/query?cache=false").body(sql).expect(200).rows(), "{sql}");
    server.query_rows("cached") - before
}

#[test]
fn a_refresh_scans_only_the_new_rows_and_those_that_its_range_cuts() {
    let server = with_days("");
    for column in ["time", "http.at"] {
        let panel = |from: &str, to: &str| {
            format!(
                "SELECT date_trunc('day', time) AS day, level, count(*) AS n, avg(ms) AS ms, max(level) AS last FROM s \
                 WHERE {column} >= '2026-{from}' AND {column} < '2026-{to}' GROUP BY ALL ORDER BY 1, 2"
            )
        };
        assert_eq!(cached_rows(&server, &panel("02-01", "03-04")), 0);
        assert_eq!(cached_rows(&server, &panel("02-02", "03-04 01:00")), 30);
        assert_eq!(cached_rows(&server, &panel("03-01 15:00", "03-04")), 20);
        assert_eq!(cached_rows(&server, &panel("03-01 16:00", "03-03 23:00")), 10);
    }
    let count = "SELECT sum(ms) AS ms FROM s WHERE time > '2026-01-01' OR time IS NULL AND _appended_at > '2026-01-01'";
    assert_eq!(cached_rows(&server, count), 0);
    server.seal("s", r#"[{"time":"2026-03-04T00:00:00Z","ms":1},{"ms":2}]"#);
    #[cfg(target_os = "linux")]
    for engine in crate::harness::procfs::engines(&server) {
        rustix::process::kill_process(engine, rustix::process::Signal::KILL).unwrap();
        wait_until("the engine has ended", || !crate::harness::procfs::is_alive(engine));
    }
    assert_eq!(cached_rows(&server, &count.replace("01-01", "01-02")), 30);
    assert_eq!(cached_rows(&server, "SELECT sum(ms) AS ms FROM s WHERE time > '2026-01-01'"), 0);
    wait_until("the plan shows that all rows are cached", || {
        server.rows(&format!("EXPLAIN ANALYZE {count}")).to_string().contains("rows_cached=32")
    });
}

#[test]
fn rows_without_a_time_do_not_make_a_refresh_scan_their_files() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.seal(
        "s",
        r#"[{"time":"2026-03-01T10:00:00Z","n":1},{"time":"2026-03-01T12:00:00Z","n":2},{"n":4}]"#,
    );
    server.restart_on_chunks("");
    let sum = |condition: &str| {
        let sql = format!("SELECT sum(n) AS n FROM s WHERE {condition}");
        (cached_rows(&server, &sql), server.rows(&sql)[0]["n"].clone())
    };
    assert_eq!(sum("time > '2026-03-01 08:00'"), (0, json!(3)));
    assert_eq!(sum("time > '2026-03-01 09:00'"), (3, json!(3)));
    assert_eq!(sum("time > '2026-03-01 11:00'"), (0, json!(2)));
    let or_arrival = |time: &str, arrival: &str| {
        sum(&format!("time > '2026-03-01 {time}' OR time IS NULL AND _appended_at > '{arrival}-01-01'"))
    };
    assert_eq!(or_arrival("08:00", "2001"), (0, json!(7)));
    assert_eq!(or_arrival("09:00", "2002"), (3, json!(7)));
    assert_eq!(or_arrival("09:00", "2200"), (0, json!(3)));
    assert_eq!(or_arrival("13:00", "2002"), (0, json!(4)));
}

#[test]
fn queries_that_differ_in_a_detail_share_no_entry() {
    let server = with_days("");
    for variants in [
        ["sum(ms + 1)", "sum(ms - 1)", "sum(ms + 1.0)", "min(ms + 1)", "max(ms + 1)"],
        [
            "count(*) FILTER (level LIKE 'I%')",
            "count(*) FILTER (level ILIKE 'I%')",
            "count(*) FILTER (level NOT LIKE 'I%')",
            "count(*) FILTER (level = 'info')",
            "count(*) FILTER (level < 'info')",
        ],
        [
            "max(ms::VARCHAR)",
            "max(ms::DOUBLE)",
            "max(time::DATE)",
            "max(time AT TIME ZONE 'Asia/Tokyo')",
            "max(time AT TIME ZONE 'UTC')",
        ],
        [
            "count(*) FILTER (level IN ('a, info', 'b', 'c', 'd'))",
            "count(*) FILTER (level IN ('a', 'info, b', 'c', 'd'))",
            "count(*) FILTER (level IN ('a', 'info', 'b', 'c', 'd'))",
            "stddev(ms * 0)",
            "var_pop(ms * 0)",
        ],
    ] {
        for aggregate in variants {
            let sql = format!("SELECT {aggregate} AS v FROM s WHERE ms % 5 > 0");
            assert_eq!([cached_rows(&server, &sql), cached_rows(&server, &sql)], [0, 30], "{aggregate}");
        }
    }
    for uncached in ["count(*) FILTER (random() < 2)", "median(ms)", "first(level)"] {
        let sql = format!("SELECT {uncached} AS v FROM s");
        assert_eq!([cached_rows(&server, &sql), cached_rows(&server, &sql)], [0, 0], "{uncached}");
    }
}

#[test]
fn a_total_has_its_row_even_if_the_scan_skips_every_row_group() {
    let server = with_days("");
    let nothing = "FROM s WHERE level > 'z'";
    assert_eq!(server.rows(&format!("SELECT count(*) AS n {nothing}")), json!([{"n": 0}]));
    let rollup = format!("SELECT ms, count(*) AS n {nothing} GROUP BY ROLLUP (ms)");
    assert_eq!(server.rows(&rollup), json!([{"ms": null, "n": 0}]));
}

#[test]
fn each_time_zone_has_its_own_entries_and_a_connection_can_bypass_them() {
    let server = with_days("--postgres 0");
    let mut client = server.postgres("");
    let mut first_day = |setting: &str| {
        client.query(setting).expect_rows();
        let before = server.query_rows("cached");
        let rows = client.rows("SELECT count(*) FROM s GROUP BY time::date ORDER BY time::date LIMIT 2");
        (rows[0][0].clone(), server.query_rows("cached") - before)
    };
    assert_eq!(first_day("SET TimeZone = 'UTC'"), ("10".to_owned(), 0));
    assert_eq!(first_day("SET TimeZone = 'Asia/Tokyo'").0, "1");
    assert_eq!(first_day("SET TimeZone = 'UTC'"), ("10".to_owned(), 30));
    assert_eq!(first_day("SET loghold.cache = false"), ("10".to_owned(), 0));
    server.write("q.sql", "SELECT sum(ms) FROM s");
    for _ in 0..2 {
        server.redirect("q.sql", "query --no-cache").exit(0);
    }
    assert_eq!(server.query_rows("cached"), 30);
}

#[test]
fn no_erasure_pin_drop_or_removal_leaves_a_stale_result() {
    let server = with_days("--grace 1s");
    let sql = "SELECT max(ms) AS most, count(level) AS levels FROM s";
    let becomes = |expected: Value| {
        wait_until(&format!("the result is {expected}"), || server.rows(sql) == json!([expected]));
        wait_until("the result is cached", || cached_rows(&server, sql) > 0);
    };
    becomes(json!({"most": 23, "levels": 30}));
    server.pipe("10\n20\n30", "stream erase s --yes").exit(0);
    wait_until("the erased values have left the cache", || {
        server.metric("loghold_aggregate_cache_bytes") == Some(0)
    });
    becomes(json!({"most": 22, "levels": 27}));
    server.run("stream pin s ms text");
    becomes(json!({"most": "22", "levels": 27}));
    server.seal("s", r#"{"ms":9}"#);
    becomes(json!({"most": "9", "levels": 27}));
    server.run("stream drop-column s level --yes");
    wait_until("the column is gone", || server.query(sql).send().status == 400);
    server.run("stream rm s --yes");
    server.seal("s", r#"{"ms":1,"level":"new"}"#);
    server.seal("s", r#"{"ms":2}"#);
    becomes(json!({"most": 2, "levels": 1}));
}

#[test]
fn many_groups_are_merged_right_and_not_cached() {
    let server = TestServer::start(SEAL_AT_ONCE);
    for numbers in [0..10, 0..20_000, 0..10, 5..15] {
        server.append_numbers("s", numbers);
        server.wait_sealed();
    }
    let sql = "SELECT copies, count(*) AS n FROM (SELECT n, count(*) AS copies FROM s GROUP BY n) GROUP BY 1 ORDER BY 1";
    for _ in 0..2 {
        assert!(cached_rows(&server, sql) <= 30);
    }
    let expected = [(1, 19_985), (2, 5), (3, 5), (4, 5)].map(|(copies, n)| json!({"copies": copies, "n": n}));
    assert_eq!(server.rows(sql), json!(expected));
}
