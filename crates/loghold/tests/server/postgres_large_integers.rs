//! On the `PostgreSQL` port, a column of integers above 2^53 is a `bigint` while all its values fit.

use crate::harness::{SEAL_AT_ONCE, TestServer};

#[derive(Clone, Copy)]
struct PostgresType {
    oid: u32,
    name: &'static str,
}

const BIGINT: PostgresType = PostgresType { oid: 20, name: "bigint" };
const NUMERIC: PostgresType = PostgresType { oid: 1700, name: "numeric" };

/// Checks that a result and the catalog have the same type for `big`, and that the values are these.
#[track_caller]
fn assert_column(server: &TestServer, expected: PostgresType, values: &[&str]) {
    let mut client = server.postgres("");
    let response = client.query("SELECT big FROM t WHERE big > 0 ORDER BY _record");
    assert_eq!(response.columns, [("big".to_owned(), expected.oid)]);
    assert_eq!(response.rows.concat(), values);
    let listed = "SELECT data_type FROM information_schema.columns WHERE column_name = 'big'";
    assert_eq!(client.rows(listed), [[expected.name]]);
}

#[test]
fn a_column_becomes_numeric_with_the_first_value_beyond_64_bits() {
    let small = "9007199254740993";
    let largest = "9223372036854775807";
    let beyond = "9223372036854775808";
    let sealing = format!("--postgres 0 {SEAL_AT_ONCE}");
    let mut server = TestServer::start(&sealing);
    server.seal("t", r#"{"other":1}"#);
    server.seal("t", format!(r#"{{"big":{small}}}"#));
    // Its bounds have eight bytes, like those of a long, but in the other order.
    server.seal("t", format!(r#"{{"big":{largest}}}"#));
    server.restart("--postgres 0 --seal-after 1h");
    server.append("t", r#"{"big":-9223372036854775808}"#);
    assert_column(&server, BIGINT, &[small, largest]);

    server.append("t", format!(r#"{{"big":{beyond}}}"#));
    assert_column(&server, NUMERIC, &[small, largest, beyond]);
    server.restart(&sealing);
    server.wait_sealed();
    assert_column(&server, NUMERIC, &[small, largest, beyond]);
}

#[test]
fn a_pinned_decimal_stays_numeric() {
    let server = TestServer::start("--postgres 0");
    server.run("stream pin t big decimal(38,0)");
    server.append("t", r#"{"big":7}"#);
    assert_column(&server, NUMERIC, &["7"]);
}
