//! The fields `as_of` and `filters` of a query.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck};
use crate::views::create;

#[test]
fn a_query_as_of_a_time_has_that_clock_and_no_later_rows() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.seal("t", r#"{"n":1}"#);
    let time = server.column("t", "_appended_at")[0].clone();
    server.seal("t", r#"{"n":2}"#);
    server.append_numbers("t", [4]);
    create(
        &server,
        "total",
        "SELECT sum(n) AS n, count(*) AS rows, now() = max(_appended_at) AS is_then FROM t",
    );

    // The results of the present are cached by now.
    assert_eq!(server.rows("FROM total"), json!([{"n": 7, "rows": 3, "is_then": false}]));
    let then = server.rows(&json!({"sql": "FROM total", "as_of": time}).to_string());
    assert_eq!(then, json!([{"n": 1, "rows": 1, "is_then": true}]));
    assert_eq!(
        server.rows(&json!({"sql": "SELECT count(*) AS n FROM t", "as_of": time}).to_string()),
        json!([{"n": 1}])
    );
}

#[test]
fn a_filter_reaches_each_use_of_its_table_and_no_other() {
    let server = TestServer::start("");
    server.append_numbers("my-app", [1, 2, 4]);
    server.append_numbers("other", [8]);
    create(&server, "total", "SELECT sum(n) AS n FROM my_app");
    let sql =
        "SELECT n FROM total UNION ALL SELECT max(n) FROM my_app UNION ALL SELECT n FROM other ORDER BY n";
    let filtered = |condition: &str| json!({"sql": sql, "filters": {"my-app": condition}}).to_string();
    assert_eq!(pluck(&server.rows(&filtered("n < 4 -- comment")), "n"), json!([2, 3, 8]));
    assert_eq!(pluck(&server.rows(sql), "n"), json!([4, 7, 8]));
    assert_contains(server.query(&filtered("nothing = 1")).expect(400).detail(), "nothing");
    for (filters, cause) in
        [(json!({"total": "true"}), "no stream"), (json!({"my-app": "true", "my_app": "true"}), "the same")]
    {
        assert_contains(
            server.query(&json!({"sql": sql, "filters": filters}).to_string()).expect(400).detail(),
            cause,
        );
    }
}

#[test]
fn a_filter_reads_no_table_that_the_token_may_not() {
    let mut server = TestServer::start("");
    server.append_numbers("t", [1]);
    server.append_numbers("secret", [1]);
    server.write("tokens", "token-of-the-reader read=t\n");
    server.restart("--http-token tokens");
    for condition in ["n IN (SELECT n FROM secret)", "true) UNION ALL SELECT * FROM secret WHERE (true"] {
        let query = server.query(&json!({"sql": "FROM t", "filters": {"t": condition}}).to_string());
        assert!(query.token("token-of-the-reader").send().json()["detail"].is_string(), "{condition}");
    }
}

#[test]
fn a_malformed_time_is_refused() {
    let server = TestServer::start("");
    for time in ["yesterday", "2026-03-01", "1969-12-31T23:59:59Z", "2999-01-01T00:00:00Z"].map(Value::from) {
        let refused = server.query(&json!({"sql": "SELECT 1", "as_of": time}).to_string()).expect(400);
        assert_contains(refused.detail(), "from 1970 to 2261");
    }
}
