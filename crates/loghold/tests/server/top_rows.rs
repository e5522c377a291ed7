//! The first rows by key, and the window functions that depend only on a row's position. Each query is compared with an
//! equivalent one that `DataFusion`'s own operators execute.

use serde_json::json;

use crate::harness::{TestServer, assert_contains};

/// With this limit a batch has 2,048 rows.
const SMALL_MEMORY: &str = "--query-memory 128MiB";

/// Three batches. All columns but `n` and `s` have ties, and `k`, `v` and `f` have NULLs.
const TABLE: &str =
    "WITH t AS (SELECT n, nullif('k' || n * 7 % 61, 'k0') AS k, n % 2 AS j, nullif(n * 13 % 97, 3) AS v,
    CASE n % 59 WHEN 0 THEN 0 / 0 WHEN 1 THEN NULL ELSE (n % 7 - 3) * 0.0 END AS f, {a: n, b: [n]} AS s
    FROM range(4200) t(n))";

fn plan(server: &TestServer, sql: &str) -> String {
    server.rows(&format!("EXPLAIN {sql}")).to_string()
}

/// Returns the result of a query over a window function, which `place` names. A further function over the same
/// window turns both rewrites off.
fn windowed(function: &str, window: &str, condition: &str, is_reference: bool) -> String {
    let other = if is_reference { "count(*) OVER w" } else { "1" };
    format!(
        "{TABLE} SELECT s, place FROM (SELECT *, {function} OVER w AS place, {other} AS other FROM t WINDOW w AS ({window}))
         WHERE ({condition}) AND other > 0 ORDER BY n"
    )
}

#[track_caller]
fn assert_same_rows(cases: &[(&str, &str, &str)], drops_rows: bool) {
    let server = TestServer::start(SMALL_MEMORY);
    for (function, window, condition) in cases {
        let sql = windowed(function, window, condition, false);
        let expected = server.rows(&windowed(function, window, condition, true));
        assert_ne!(expected, json!([]), "{sql}");
        assert_eq!(server.rows(&sql), expected, "{sql}");
        assert_eq!(plan(&server, &sql).contains("TopRowsExec"), drops_rows, "{sql}");
    }
}

#[test]
fn only_the_top_rows_are_sorted() {
    let cases = [
        ("row_number()", "PARTITION BY k ORDER BY n DESC", "place = 1"),
        ("row_number()", "PARTITION BY k, j ORDER BY v DESC NULLS FIRST, n", "place < 2 AND n % 3 = 0"),
        ("row_number()", "PARTITION BY f ORDER BY k, n DESC", "3 >= place"),
        ("rank()", "ORDER BY v", "place <= 50"),
        ("dense_rank()", "PARTITION BY k ORDER BY f DESC", "place = 1"),
        ("max(v)", "PARTITION BY k", "v = place"),
        ("max(f)", "PARTITION BY n % 100", "place = f AND n < 500"),
    ];
    assert_same_rows(&cases, true);
}

#[test]
fn rows_that_other_conditions_need_are_kept() {
    let cases = [
        ("row_number()", "PARTITION BY k ORDER BY n", "place = 1 OR n = 4000"),
        ("dense_rank()", "PARTITION BY j ORDER BY v", "place = 2"),
        ("max(v) FILTER (WHERE v < 50)", "PARTITION BY k", "v = place"),
    ];
    assert_same_rows(&cases, false);
}

#[test]
fn positions_continue_across_batches() {
    let server = TestServer::start(SMALL_MEMORY);
    let query = |other: &str| {
        format!(
            "{TABLE} SELECT row_number() OVER w, lag(s) OVER w, lag(v, 3, -1) OVER w, lead(k, 2, 'none') OVER w,
               lead(n, -1) OVER w, {other} OVER w > 0 FROM t WINDOW w AS (PARTITION BY k ORDER BY n) ORDER BY n"
        )
    };
    let csv = |sql: &str| server.query(sql).header("Accept", "text/csv").expect(200).text();
    let sql = query("rank()");
    let reference = query("count(*)");
    assert!(csv(&sql).lines().skip(1).eq(csv(&reference).lines().skip(1)));
    assert_contains(plan(&server, &sql), "PositionWindowExec");
    assert_contains(plan(&server, &reference), "BoundedWindowAggExec");
}

#[test]
fn grouped_first_and_last_follow_the_sort_order() {
    let server = TestServer::start(SMALL_MEMORY);
    // A list as a sort key selects `DataFusion`'s accumulator.
    let rows = |n: &str| {
        server.rows(&format!(
            "{TABLE} SELECT k, arg_max(s, {n}) AS a, first(n ORDER BY v DESC NULLS FIRST, {n}) AS b,
               last(s ORDER BY f, {n}) AS c, first_value(nullif(j, 0) * n ORDER BY {n}) IGNORE NULLS AS d,
               first(n ORDER BY {n}) FILTER (WHERE v > 95) AS e FROM t GROUP BY k ORDER BY k"
        ))
    };
    assert_eq!(rows("n"), rows("[n]"));
    let distinct = plan(&server, &format!("{TABLE} SELECT DISTINCT ON (k) n FROM t ORDER BY k, v"));
    assert_contains(distinct, "first_value(t.n) ORDER BY [t.v ASC NULLS LAST]");

    let tied = format!(
        "{TABLE} SELECT count(*) AS keys, bool_and(s.a = n AND is_odd = (n % 2 = 1)) AS is_one_row
         FROM (SELECT DISTINCT ON (k) n, s, n % 2 = 1 AS is_odd FROM t ORDER BY k, f)"
    );
    assert_eq!(server.rows(&tied), json!([{"keys": 61, "is_one_row": true}]));
}

#[test]
fn top_rows_that_exceed_the_memory_limit_spill() {
    let server = TestServer::start(SMALL_MEMORY);
    // 56 MB of rows win, twice the threshold for spilling. Each of the last 1,000 beats one of the first.
    let table = "WITH t AS (SELECT n, n % 8000 AS k, repeat('x', 7000) || n AS text FROM range(9000) t(n))";
    let expected = json!([{"keys": 8000, "oldest": 1000}]);
    for latest in [
        "SELECT n, text FROM t QUALIFY row_number() OVER (PARTITION BY k ORDER BY n DESC) = 1",
        "SELECT max(n) AS n, arg_max(text, n) AS text FROM t GROUP BY k",
    ] {
        let sql = format!(
            "{table} SELECT count(*) AS keys, min(n) AS oldest FROM ({latest}) WHERE ends_with(text, 'x' || n)"
        );
        assert_eq!(server.rows(&sql), expected, "{latest}");
    }
}
