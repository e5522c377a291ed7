//! The optimizer rules that save work without changing a result: for timestamps in UTC, percentiles, joins and sorts.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains};

fn plan(server: &TestServer, sql: &str) -> String {
    server.rows(&format!("EXPLAIN {sql}")).to_string()
}

#[test]
fn timestamps_in_utc_need_no_calendar() {
    let server = TestServer::start("");
    let records = json!([{"ts": "1969-12-31T23:30:00Z"}, {"ts": "2024-02-29T00:00:00Z"}, {"ts": null}]);
    server.append("t", records.to_string());
    let sql = "SELECT ts::DATE AS day, hour(ts) AS hour, ts + INTERVAL '1 day 30 minutes' AS later,
           ts - INTERVAL 1 MONTH AS earlier, (ts AT TIME ZONE 'Asia/Tokyo')::DATE AS tokyo, count(*) AS n
         FROM t GROUP BY ALL HAVING max(ts) IS NULL OR max(ts) - INTERVAL 1 HOUR < min(ts) ORDER BY day";
    assert_eq!(
        server.rows(sql),
        json!([
            {"day": "1969-12-31", "hour": 23, "later": "1970-01-02T00:00:00Z", "earlier": "1969-11-30T23:30:00Z",
             "tokyo": "1970-01-01", "n": 1},
            {"day": "2024-02-29", "hour": 0, "later": "2024-03-01T00:30:00Z", "earlier": "2024-01-29T00:00:00Z",
             "tokyo": "2024-02-29", "n": 1},
            {"day": null, "hour": null, "later": null, "earlier": null, "tokyo": null, "n": 1},
        ])
    );
    assert_contains(plan(&server, sql), "DurationMicrosecond");
    for call in ["ts::DATE", "hour(ts)"] {
        assert_contains(plan(&server, &format!("SELECT {call} FROM t")), "AS Timestamp(µs))");
    }
}

#[test]
fn percentiles_of_one_value_share_its_copy() {
    let server = TestServer::start("");
    let calls = [
        "median(v)",
        "quantile_cont(v, 0.95)",
        "count(*)",
        "quantile_disc(v, 0.3)",
        "quantile_disc(v, 1)",
        "median(v) FILTER (WHERE v > 9)",
        "median(DISTINCT v // 30)",
        "percentile_cont(0.1) WITHIN GROUP (ORDER BY v DESC)",
    ];
    let query = |outputs: &str, groups: &str| {
        format!(
            "SELECT {outputs} FROM (SELECT n % 3 AS k, if(n % 3 > 0, n * n % 101, NULL) AS v FROM range(50) t(n)) {groups}"
        )
    };
    let named: Vec<_> = calls.iter().enumerate().map(|(index, call)| format!("{call} AS c{index}")).collect();
    for groups in ["", "GROUP BY k ORDER BY k", "GROUP BY ROLLUP (k) ORDER BY k"] {
        let together = query(&named.join(", "), groups);
        assert_contains(plan(&server, &together), "__percentiles");
        let rows = server.rows(&together);
        for (index, call) in named.iter().enumerate() {
            let name = format!("c{index}");
            let found: Vec<_> =
                rows.as_array().unwrap().iter().map(|row| json!({&name: row[&name]})).collect();
            assert_eq!(json!(found), server.rows(&query(call, groups)), "{call} {groups}");
        }
    }
}

#[test]
fn only_a_selective_join_filters_its_scan() {
    let server = TestServer::start("");
    server.append_numbers("t", 0..100);
    for (condition, has_filter, count) in [("", false, 100), ("WHERE n < 7", true, 7)] {
        let sql = format!(
            "SELECT count(low) AS n FROM (SELECT n, min(_record) AS low FROM t {condition} GROUP BY 1) JOIN t USING (n)"
        );
        assert_eq!(server.rows(&sql), json!([{"n": count}]));
        assert_eq!(plan(&server, &sql).contains("DynamicFilter"), has_filter, "{sql}");
    }
}

#[test]
fn a_top_k_sort_filters_its_scan_unless_one_key_contains_another() {
    let server = TestServer::start(SEAL_AT_ONCE);
    for id in 1..=8 {
        server.append("t", json!({"id": id, "n": 10 * id}).to_string());
        server.wait_sealed();
    }
    // A filter that took the stored `n` for the negated one would reject the later chunks.
    for (keys, has_filter) in [("n, id", true), ("n + id", true), ("n + id, id", false)] {
        let sql = format!("SELECT id, n FROM (SELECT id, -n AS n FROM t) ORDER BY {keys} LIMIT 1");
        assert_eq!(server.rows(&sql), json!([{"id": 8, "n": -80}]), "{sql}");
        assert_eq!(plan(&server, &sql).contains("DynamicFilter"), has_filter, "{sql}");
    }
}
