//! Queries that rely on the order of `_record`, over tables with several files.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, pluck, wait_until};

/// Checks the order of the table `t`, whose `n` has these values in the order of its records.
#[track_caller]
fn assert_order(server: &TestServer, numbers: &[u64]) {
    for sql in [
        "SELECT n::BIGINT AS n FROM t ORDER BY _record",
        "SELECT n::BIGINT AS n FROM (SELECT _record AS id, n FROM t WHERE n::BIGINT > 0) s ORDER BY id",
        "SELECT n::BIGINT AS n FROM t ORDER BY _record LIMIT 1000000",
    ] {
        assert_eq!(pluck(&server.rows(sql), "n"), Value::from(numbers), "{sql}");
        let plan = server.rows(&format!("EXPLAIN {sql}")).to_string();
        assert!(!plan.contains("SortExec"), "{plan}");
        assert_contains(plan, "DataSourceExec");
    }
    let places = "SELECT n::BIGINT AS n, row_number() OVER (ORDER BY _record) AS place FROM t ORDER BY place";
    assert_eq!(pluck(&server.rows(places), "n"), Value::from(numbers));
    assert_eq!(
        server.rows("SELECT first(n)::BIGINT AS first, last(n)::BIGINT AS last FROM t"),
        json!([{"first": numbers.first(), "last": numbers.last()}])
    );
}

#[test]
fn the_order_holds_without_a_sort_through_sealing_erasure_and_pins() {
    let mut server = TestServer::start("--seal-after 1s");
    for numbers in [[9, 3], [7, 1], [8, 2]] {
        server.append_numbers("t", numbers);
        server.wait_sealed();
    }
    server.restart("--seal-after 1h");
    server.append_numbers("t", [6]);
    assert_order(&server, &[9, 3, 7, 1, 8, 2, 6]);
    server.append_numbers("t", [4, 5]);
    assert_order(&server, &[9, 3, 7, 1, 8, 2, 6, 4, 5]);

    server.restart("--seal-after 1s");
    server.erase("t", 1);
    server.erase("t", 4);
    wait_until("the rows are erased", || server.rows("SELECT count(*) AS n FROM t") == json!([{"n": 7}]));
    assert_order(&server, &[3, 7, 8, 2, 6, 4, 5]);

    server.run("stream pin t n text");
    wait_until("the pin applies", || server.rows("SELECT min(n) AS n FROM t") == json!([{"n": "2"}]));
    assert_order(&server, &[3, 7, 8, 2, 6, 4, 5]);
}

#[test]
fn first_and_last_follow_the_records_or_a_sorted_subquery() {
    let server = TestServer::start("--seal-after 1s");
    server.append("teams", r#"{"odd":1,"name":"b"}{"odd":0,"name":"c"}{"odd":1,"name":"a"}"#);
    for numbers in [[5, 2], [1, 8], [7, 4], [3, 6]] {
        server.append_numbers("t", numbers);
        server.wait_sealed();
    }
    for (sql, expected) in [
        ("SELECT first(n), last(n) FROM t", "5,6"),
        ("SELECT first(n), last(n) FILTER (WHERE n % 2 = 1) FROM t WHERE n <> 5", "2,3"),
        ("SELECT first(n), last(n) FROM t GROUP BY n % 2 ORDER BY 1", "2,6 5,3"),
        ("SELECT first(n), last(n) FROM t GROUP BY ROLLUP (n % 2) ORDER BY 1, 2", "2,6 5,3 5,6"),
        ("WITH s AS (SELECT n * 10 AS m FROM t) SELECT first(m), last(m) FROM s", "50,60"),
        ("SELECT first(n ORDER BY n), last(n) FROM t", "1,6"),
        ("SELECT first(n), last(n) FROM (SELECT n FROM t ORDER BY -n)", "8,1"),
        ("SELECT first(n), last(n) FROM (SELECT n FROM t ORDER BY _record DESC LIMIT 3)", "6,4"),
        ("SELECT (SELECT last(n) FROM t), (SELECT first(n) FROM t)", "6,5"),
        ("SELECT first(n || name), last(n || name) FROM t JOIN teams ON n % 2 = odd", "5b,6c"),
        ("SELECT first(n || name), last(n || name) FROM teams JOIN t ON n % 2 = odd", "5b,3a"),
        ("SELECT first(n), last(n) FROM teams JOIN (SELECT n FROM t ORDER BY n) s ON n % 2 = odd", "1,8"),
    ] {
        let csv = server.query(sql).header("Accept", "text/csv").expect(200).text();
        let rows: Vec<&str> = csv.lines().skip(1).collect();
        assert_eq!(rows.join(" "), expected, "{sql}");
    }
}
