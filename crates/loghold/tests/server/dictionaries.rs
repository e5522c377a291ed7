//! Functions that run once for each entry of a dictionary, and aggregates of their results.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, pluck};

/// Returns a row in which `kind` is short, long or missing, and `inner.kind` equals it.
fn event(n: usize, kinds: &[&str]) -> Value {
    let Some(kind) = kinds.get(n % (kinds.len() + 1)) else { return json!({"n": n}) };
    json!({"n": n, "kind": kind, "inner": {"kind": kind}})
}

/// Returns the rows of a table whose files lack the column, have it with dictionaries that differ only in their bytes, and
/// have it without a dictionary. The last rows are unsealed.
fn fill_mixed_files(server: &mut TestServer) -> Vec<Value> {
    let unique: Vec<String> = (0..8300).map(|n| format!("a kind of its own {n}")).collect();
    let unique: Vec<&str> = unique.iter().map(String::as_str).collect();
    let batch = |kinds: &[&str], rows| (0..rows).map(|n| event(n, kinds)).collect::<Vec<_>>();
    let sealed = [
        batch(&[], 5),
        batch(&["a long kind: one", "a long kind: two", "x7", ""], 50),
        batch(&["a long kind: six", "a long kind: one", "x8"], 50),
        // Only a file of more than 8,192 rows can go without a dictionary.
        batch(&unique, 8301),
    ];
    for rows in &sealed {
        server.seal("t", json!(rows).to_string());
    }
    server.restart("--seal-after 1h");
    let unsealed = batch(&["a long kind: ten", "x7"], 20);
    server.append("t", json!(unsealed).to_string());
    [sealed.concat(), unsealed].concat()
}

#[test]
fn results_are_right_over_files_with_and_without_dictionaries() {
    let mut server = TestServer::start("--seal-after 1s");
    let rows = fill_mixed_files(&mut server);
    let kinds: Vec<Option<&str>> = rows.iter().map(|row| row["kind"].as_str()).collect();

    let mut groups = BTreeMap::<_, (u64, u64)>::new();
    for (kind, row) in kinds.iter().zip(&rows) {
        let upper = kind.map_or("none".to_owned(), str::to_uppercase);
        let (all, long) = groups.entry((upper, row["n"].as_u64().unwrap() % 2 == 1)).or_default();
        *all += 1;
        *long += u64::from(kind.is_some_and(|kind| kind.contains("long")));
    }
    let expected: Value =
        groups.iter().map(|((kind, odd), (all, long))| json!([kind, odd, all, long])).collect();
    for column in ["kind", "t.inner.kind"] {
        let sql = format!(
            "SELECT coalesce(upper({column}), 'none') AS k, n % 2 = 1 AS odd, count(*) AS total,
                    count(*) FILTER ({column} LIKE '%long%') AS long FROM t GROUP BY 1, 2 ORDER BY 1, 2"
        );
        let found = server.rows(&sql);
        let row = |row: &Value| json!([row["k"], row["odd"], row["total"], row["long"]]);
        assert_eq!(found.as_array().unwrap().iter().map(row).collect::<Value>(), expected, "{sql}");

        let sql = format!(
            "SELECT substr({column}, 2) AS rest FROM t WHERE coalesce({column}, 'e') LIKE '%e' ORDER BY _record"
        );
        let matching = kinds.iter().filter(|kind| kind.is_none_or(|kind| kind.ends_with('e')));
        let expected: Value = matching.map(|kind| json!(kind.map(|kind| &kind[1..]))).collect();
        assert_eq!(pluck(&server.rows(&sql), "rest"), expected, "{sql}");
    }

    let by_kind =
        server.rows("SELECT kind, count(*) AS n FROM t WHERE kind LIKE '%long%' GROUP BY 1 ORDER BY 1");
    assert_eq!(pluck(&by_kind, "n"), json!([23, 13, 7, 10]), "{by_kind}");

    // Only the values of rows that reach a cast can fail it.
    let guarded =
        "SELECT sum(CASE WHEN kind LIKE 'x%' AND n >= 0 THEN substr(kind, 2)::BIGINT END)::BIGINT AS a,
                          (sum(substr(kind, 2)::BIGINT) FILTER (kind LIKE 'x%'))::BIGINT AS b FROM t";
    assert_eq!(server.rows(guarded), json!([{"a": 215, "b": 215}]));
    let by_key = "SELECT kind, sum(substr(kind, 2)::BIGINT) FILTER (kind LIKE 'x%') AS b FROM t GROUP BY 1";
    assert_eq!(server.rows(&format!("SELECT sum(b)::BIGINT AS b FROM ({by_key})")), json!([{"b": 215}]));
    server.query("SELECT sum(substr(kind, 2)::BIGINT) FROM t").expect(400);

    let volatile = "SELECT count(DISTINCT kind || random()::TEXT) AS n FROM t WHERE kind = 'x8'";
    assert_eq!(server.rows(volatile), json!([{"n": 12}]));

    let plan = server.rows("EXPLAIN SELECT upper(kind), count(*) FROM t GROUP BY 1").to_string();
    assert_contains(&plan, "GroupExec: gby=[upper(kind");
}

#[test]
fn no_row_is_lost_or_repeated_when_tables_grow_and_are_merged() {
    let server = TestServer::start("");
    let keys = "SELECT (CASE WHEN i >= 280000 THEN i ELSE 0 END)::TEXT AS k FROM range(340000) t(i)";
    let groups = format!("SELECT k, count(*) AS n, min(length(k)) AS digits FROM ({keys}) GROUP BY 1");
    let totals = server.rows(&format!(
        "SELECT count(*) AS groups, sum(n)::BIGINT AS rows, max(n) AS largest, sum(digits)::BIGINT AS digits FROM ({groups})"
    ));
    assert_eq!(totals, json!([{"groups": 60_001, "rows": 340_000, "largest": 280_000, "digits": 360_001}]));
}

#[test]
fn a_search_for_several_words_finds_each_within_one_string() {
    let server = TestServer::start("--seal-after 1s");
    let filler = "x".repeat(9000);
    let lines = [
        "an ERROR",
        "err",
        "or",
        "",
        "Ta\u{17f}\u{212a}",
        &filler,
        "tas",
        &filler,
        "TASK",
        "Ünknown Error",
        &filler,
        "t@sk",
    ];
    server.seal("t", lines.iter().map(|line| json!({"line": line})).collect::<Value>().to_string());

    for (condition, records) in [
        ("line ILIKE '%error%' OR line ILIKE '%task%'", json!([1, 5, 9, 10])),
        ("line ILIKE '%error%' OR line LIKE '%TASK%'", json!([1, 9, 10])),
        ("line ILIKE '%error%' OR line ILIKE '%err%' OR line ILIKE '%ünk%'", json!([1, 2, 10])),
        ("line ILIKE '%T`SK%'", json!([])),
    ] {
        let rows = server.rows(&format!("SELECT _record FROM t WHERE {condition} ORDER BY 1"));
        assert_eq!(pluck(&rows, "_record"), records, "{condition}");
    }
}

#[test]
fn the_least_and_greatest_values_come_from_bounds_that_have_no_erased_row() {
    let server = TestServer::start("--seal-after 1s");
    server.seal("t", r#"[{"n": 1}, {"n": 5}, {}, {"n": 3}, {"n": 9}]"#);
    let sql = "SELECT min(n) AS least, max(n) AS greatest FROM t";
    assert_eq!(server.rows(sql), json!([{"least": 1, "greatest": 9}]));
    assert!(!server.rows(&format!("EXPLAIN {sql}"))[1].to_string().contains("DataSourceExec"));

    server.erase("t", 1);
    server.erase("t", 5);
    assert_eq!(server.rows(sql), json!([{"least": 3, "greatest": 5}]));
    let records = "SELECT min(_record) AS least, max(_record) AS greatest FROM t";
    assert_eq!(server.rows(records), json!([{"least": 2, "greatest": 4}]));

    server.append("t", r#"{"n": -2}"#);
    assert_eq!(server.rows(sql), json!([{"least": -2, "greatest": 5}]));
}

#[test]
fn a_value_that_the_filter_excludes_does_not_decide_the_size_of_a_result() {
    let server = TestServer::start("--seal-after 1s");
    server.seal("t", json!([{"n": 3}, {"n": 2_000_000_000}, {"n": i64::MAX}, {"n": 1}]).to_string());
    let bars = server.rows("SELECT repeat('#', n) AS bar, rpad('', n, '-') AS line FROM t WHERE n < 10");
    assert_eq!(bars, json!([{"bar": "###", "line": "---"}, {"bar": "#", "line": "-"}]));
}

#[test]
fn a_large_limit_sorts_its_input_only_if_it_keeps_much_of_it() {
    let server = TestServer::start("");
    server.append_numbers("t", 0..200);
    let uses_heap = |tables: &str| {
        let plan = server.rows(&format!("EXPLAIN SELECT a.n FROM {tables} ORDER BY -a.n LIMIT 20000"));
        plan.to_string().contains("TopK")
    };
    assert!(!uses_heap("t a, t b"));
    assert!(uses_heap("t a, t b, t c"));
}

#[test]
fn the_functions_that_describe_a_rows_file_work() {
    let server = TestServer::start("--seal-after 1s");
    server.seal("t", r#"[{"n": 7}, {"n": 8}]"#);
    assert_eq!(server.rows("SELECT n FROM t WHERE file_row_index() = 1"), json!([{"n": 8}]));
    assert_eq!(
        server.rows("SELECT count(DISTINCT input_file_name()) AS files FROM t"),
        json!([{"files": 1}])
    );
}
