//! Which rows a scan reads, and in which order it returns them.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, pluck};

/// Each file has three pages.
const FILE_ROWS: u64 = 20_000;

/// Seals four files of `s`. Row `n` has the minute `n` after 2026-03-01.
fn with_minutes() -> TestServer {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let start = chrono::DateTime::parse_from_rfc3339("2026-03-01T00:00:00Z").unwrap();
    for file in 0..4 {
        let record = |n: u64| {
            let time = (start + chrono::Duration::minutes(n.cast_signed())).to_rfc3339();
            json!({"n": n, "time": time, "event": {"created": time, "code": format!("c{n:06}")}})
        };
        server
            .seal("s", (file * FILE_ROWS..(file + 1) * FILE_ROWS).map(record).collect::<Value>().to_string());
    }
    server.restart_on_chunks("");
    server
}

/// Returns the result of a query, and the number of rows that were left to the Parquet reader.
fn scan(server: &TestServer, sql: &str) -> (Value, u64) {
    let before = server.query_rows("scanned");
    let rows = server.rows(sql);
    (rows, server.query_rows("scanned") - before)
}

#[test]
fn nested_fields_and_functions_of_a_time_skip_files_and_pages() {
    let server = with_minutes();
    for condition in [
        "event.created BETWEEN '2026-03-16' AND '2026-03-16 01:00'",
        "event.code BETWEEN 'c021600' AND 'c021660'",
        "epoch_ms(time) BETWEEN 1773619200000 AND 1773622800000",
        "epoch(event.created) BETWEEN 1773619200 AND 1773622800",
        "TIMESTAMPTZ '2026-03-16 01:00:00Z' - time BETWEEN INTERVAL 0 HOUR AND INTERVAL 1 HOUR",
        "time + INTERVAL 1 DAY BETWEEN '2026-03-17' AND '2026-03-17 01:00'",
        "time AT TIME ZONE 'Asia/Tokyo' BETWEEN '2026-03-16 09:00' AND '2026-03-16 10:00'",
    ] {
        let (rows, scanned) = scan(&server, &format!("SELECT n FROM s WHERE {condition}"));
        assert_eq!(pluck(&rows, "n"), (21_600..=21_660).collect::<Value>(), "{condition}");
        assert!(scanned < FILE_ROWS * 3 / 4, "{condition}: {scanned}");
    }
}

#[test]
fn a_local_time_that_occurs_twice_is_found_in_both_files() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    // Berlin's clocks go back at 01:00 UTC.
    server.seal("s", r#"[{"time":"2026-10-25T00:50:00Z"},{"time":"2026-10-25T01:10:00Z"}]"#);
    server.seal("s", r#"[{"time":"2026-10-25T01:55:00Z"}]"#);
    server.restart_on_chunks("");
    let late =
        server.rows("SELECT _record FROM s WHERE time AT TIME ZONE 'Europe/Berlin' > '2026-10-25 02:30'");
    assert_eq!(pluck(&late, "_record"), json!([1, 3]));
}

#[test]
fn a_filter_that_reads_ahead_keeps_the_order_and_a_limit_ends_it_early() {
    let server = with_minutes();
    // The first file takes longest, because it has the fewest rows that the cheap condition excludes.
    let slow_first = "SELECT n FROM s WHERE (n < 20000 OR n % 1000 = 0) AND reverse(event.code) > '' AND n::VARCHAR LIKE '%000'";
    for order in ["", "ORDER BY _record"] {
        let rows = server.rows(&format!("{slow_first} {order}"));
        assert_eq!(pluck(&rows, "n"), (1000..4 * FILE_ROWS).step_by(1000).collect::<Value>());
    }
    let plan = server.rows("EXPLAIN ANALYZE SELECT n FROM s WHERE n % 7 = 0 LIMIT 3").to_string();
    assert!(plan.contains("files_opened=1,"), "{plan}");
}
