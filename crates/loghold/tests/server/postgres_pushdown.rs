//! JSON operators, arrays and times on the `PostgreSQL` port read no more of a table than the common forms do.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains};

#[test]
fn a_long_array_prunes_files_and_a_key_reads_one_field() {
    let server = TestServer::start("--postgres 0 --seal-after 1s");
    let records = (0..100).map(|n| json!({"n": n, "customer": {"city": "Oslo", "age": n}}));
    server.seal("t", records.collect::<Value>().to_string());
    let mut client = server.postgres("");
    let beyond = (1000..1040).map(|n| n.to_string()).collect::<Vec<_>>().join(",");
    let select =
        |first| format!("SELECT customer->>'city' FROM t WHERE _record = ANY('{{{first},{beyond}}}'::int[])");

    assert_eq!(client.rows(&select(7)), [["Oslo"]]);
    let plan = client.rows(&format!("EXPLAIN {}", select(7))).concat().concat();
    assert_contains(&plan, "projection=[get_field(customer@");
    assert_contains(&plan, "DataSourceExec: file_groups={1 group: [[");
    let plan = client.rows(&format!("EXPLAIN {}", select(-7))).concat().concat();
    assert!(!plan.contains("file_groups={1 group: [["), "{plan}");
}

#[test]
fn conditions_on_times_prune_files_in_any_zone() {
    let server = TestServer::start("--postgres 0 --seal-after 1s");
    server.seal("t", json!({"time": "2020-06-01T23:30:00Z", "local": "2020-06-02T01:30:00"}).to_string());
    let mut client = server.postgres("");
    client.rows("SET TIME ZONE 'Europe/Berlin'");
    let mut reads_file = |condition: &str| {
        let plan = client.rows(&format!("EXPLAIN SELECT * FROM t WHERE {condition}")).concat().concat();
        plan.contains("file_groups={1 group: [[")
    };

    assert!(reads_file("time::date = '2020-06-02' AND local = timestamptz '2020-06-01 23:30Z'"));
    // In UTC, the first four would select the row.
    for condition in [
        "time < '2020-06-02'",
        "time::date = '2020-06-01'",
        "time < TO_TIMESTAMP('2020-06-02 01:00', 'YYYY-MM-DD HH24:MI')",
        "local > timestamptz '2020-06-02 00:00Z'",
        "time > now() - interval '1 hour'",
        "time BETWEEN current_date - 7 AND 'today'",
    ] {
        assert!(!reads_file(condition), "{condition}");
    }
}
