//! A client of the `PostgreSQL` port never reads values by a description that schema evolution has outdated.

use crate::harness::postgres::PostgresClient;
use crate::harness::{TestServer, assert_contains};
use crate::views::create;

const TYPES: &str = "SELECT attname, atttypid FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid WHERE relname = 'sales'";

fn start() -> TestServer {
    let server = TestServer::start("--postgres 0");
    server.append("sales", r#"{"id":1,"total":5}"#);
    server.append("other", r#"{"total":5}"#);
    server
}

/// Returns the error of a binary `COPY`.
fn copy(client: &mut PostgresClient, source: &str) -> Option<String> {
    client.query(&format!("COPY {source} TO STDOUT (FORMAT binary)")).error
}

#[test]
fn a_binary_copy_of_a_widened_column_fails_until_the_client_reads_its_type_again() {
    let server = start();
    create(&server, "totals", "SELECT total FROM sales");
    let mut client = server.postgres("");
    client.rows("SELECT udt_name FROM information_schema.columns WHERE table_schema = 'public'");
    server.append("sales", r#"{"id":2,"total":19.99}"#);
    server.append("other", r#"{"total":0.5}"#);
    for source in [
        "sales (total)",
        "public.sales",
        "\"default\".SALES",
        "(SELECT s.total + 1 FROM sales s)",
        "(SELECT total FROM totals)",
    ] {
        assert_contains(copy(&mut client, source).unwrap(), "has become double precision");
    }
    assert_eq!(copy(&mut client, "sales (id)"), None);
    client.rows("COPY sales TO STDOUT");

    for tells_nothing in [
        "SELECT attname FROM pg_attribute WHERE attrelid = 'sales'::regclass",
        "SELECT data_type FROM information_schema.columns WHERE column_name = 'nope'",
        "EXPLAIN SELECT data_type FROM information_schema.columns",
        "SELECT total FROM other",
    ] {
        client.rows(tells_nothing);
        assert!(copy(&mut client, "sales (total)").is_some(), "{tells_nothing}");
    }
    client.rows(TYPES);
    assert_eq!(copy(&mut client, "sales"), None);
    assert!(copy(&mut client, "other").is_some(), "the join has loaded the schema of another table");
}

#[test]
fn the_connections_of_one_client_share_what_they_know() {
    let server = start();
    let mut reader = server.postgres("");
    let mut pooled = server.postgres("");
    let mut stranger = server.postgres("");
    stranger.rows("SET application_name = another");
    reader.rows(TYPES);
    server.append("sales", r#"{"id":2,"total":19.99}"#);
    assert!(copy(&mut pooled, "sales (total)").is_some());
    assert_eq!(copy(&mut stranger, "sales (total)"), None);
    pooled.rows(TYPES);
    assert_eq!(copy(&mut pooled, "sales (total)"), None);
    assert!(copy(&mut reader, "sales (total)").is_some());
}

#[test]
fn a_new_column_fails_only_a_binary_copy_of_all_columns() {
    let server = start();
    let mut client = server.postgres("");
    client.rows(TYPES);
    server.append("sales", r#"{"id":2,"city":"Oslo"}"#);
    assert_contains(copy(&mut client, "sales").unwrap(), "gained or lost a column");
    assert_eq!(copy(&mut client, "sales (id, total, city)"), None);
    client.rows(TYPES);
    assert_eq!(copy(&mut client, "sales"), None);
}

#[test]
fn a_binary_copy_of_a_described_query_or_subquery_must_have_its_columns() {
    let server = start();
    let mut client = server.postgres("");
    let sources = [
        "(/* a */ SELECT total FROM sales -- b\n)",
        "(SELECT abs(total) FROM (SELECT total FROM sales) AS q)",
    ];
    client.rows("SELECT total FROM sales; SELECT 1");
    assert_eq!(sources.map(|source| copy(&mut client, source)), [None, None]);
    server.append("sales", r#"{"id":2,"total":19.99}"#);
    for source in sources {
        assert_contains(copy(&mut client, source).unwrap(), "since its query was described");
    }
    client.rows("SELECT total FROM sales");
    assert_eq!(sources.map(|source| copy(&mut client, source)), [None, None]);
    assert_eq!(copy(&mut client, "(SELECT total FROM other)"), None);
}

#[test]
fn a_prepared_statement_fails_if_a_column_of_the_same_type_has_another_name() {
    let server = TestServer::start("--postgres 0");
    server.append("users", r#"{"email":"x","city":"Oslo"}"#);
    let mut client = server.postgres("");
    client.parse("all", "SELECT * FROM users");
    client.send_bytes(b"D\0\0\0\x09Sall\0");
    let column_count = client.sync().columns.len();
    server.run("stream drop-column users email --yes");
    server.append("users", r#"{"city":"Lyon","plan":"gold"}"#);
    assert_eq!(client.query("SELECT * FROM users").columns.len(), column_count);
    client.bind("", "all");
    assert_contains(client.fetch("", 0).error.unwrap(), "cached plan must not change result type");
}

#[test]
fn a_binary_parameter_without_a_type_keeps_the_one_of_its_first_execution() {
    let server = start();
    let mut client = server.postgres("");
    client.parse("q", "SELECT id FROM sales WHERE total = $1");
    let mut execute = || {
        // `Bind` with one binary value, the `bigint` 5.
        client.send_bytes(b"B\0\0\0\x1b\0q\0\0\x01\0\x01\0\x01\0\0\0\x08\0\0\0\0\0\0\0\x05\0\0");
        client.fetch("", 0)
    };
    assert_eq!(execute().expect_rows(), [["1"]]);
    server.append("sales", r#"{"id":2,"total":19.99}"#);
    assert_contains(execute().error.unwrap(), "cached plan must not change result type");
}
