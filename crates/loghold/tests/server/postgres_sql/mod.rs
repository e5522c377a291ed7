//! Runs every `.slt` file of this directory over the `PostgreSQL` port. The files share one server with the table
//! `events`, and each has its own connection.
//!
//! Result values are `PostgreSQL`'s text, with `NULL`, `(empty)`, and `\n` for a newline. An error reads
//! `SQLSTATE MESSAGE; hint: HINT`. Besides the statements and the filter of [`crate::sql`], `.describe SQL` returns the
//! name and the type OID of each column.

use std::io;
use std::sync::Arc;

use chrono::{DateTime, TimeDelta};
use serde_json::json;
use sqllogictest::{DB, DBOutput, DefaultColumnType, Runner};

use crate::harness::TestServer;
use crate::harness::postgres::PostgresClient;
use crate::sql::{files, run_setup_statement};

#[test]
fn slt_files_pass() {
    let server = Arc::new(TestServer::start("--postgres 0 --seal-after 1h"));
    server.append("events", (0..240).map(event).collect::<String>());
    let mut failures = Vec::new();
    for file in files("postgres_sql") {
        let connect = || async { Ok(Database { client: server.postgres(""), server: Arc::clone(&server) }) };
        let mut runner = Runner::new(connect);
        for record in sqllogictest::parse_file(&file).unwrap() {
            if let Err(error) = runner.run(record) {
                failures.push(error.to_string());
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Returns a line of NDJSON. Europe's clocks change five hours after the first event.
fn event(n: usize) -> String {
    let start = DateTime::parse_from_rfc3339("2026-03-28T20:00:00.250001Z").unwrap();
    let time = start + TimeDelta::minutes(7 * i64::try_from(n).unwrap());
    let is_ok = !n.is_multiple_of(4);
    let status = (n % 10 != 9).then_some(if is_ok { 200 } else { 500 });
    let body = ["read timeout after 30 s", "100% done", "Köln, \"it's\"\ta\\b\n", ""][n % 4];
    // A JSON value would sort the keys, and their order is that of the columns.
    let fields = [
        format!(r#""id":{n}"#),
        format!(r#""time":"{}""#, time.to_rfc3339()),
        format!(r#""service":"{}""#, ["api", "db", "web"][n % 3]),
        format!(r#""ms":{n}.5"#),
        format!(r#""status":{}"#, json!(status)),
        format!(r#""ok":{is_ok}"#),
        format!(r#""createdBy":"user_{}""#, n % 5),
        format!(r#""body":{}"#, json!(body)),
        format!(r#""big":{}"#, (1 << 53) + 1 + n),
        format!(r#""customer":{{"city":"{}","age":{}}}"#, ["Oslo", "Lyon"][n % 2], 20 + n % 7),
        format!(r#""tags":["a","t{}"]"#, n % 2),
    ];
    ["{", &fields.join(","), "}\n"].concat()
}

struct Database {
    server: Arc<TestServer>,
    client: PostgresClient,
}

impl DB for Database {
    type Error = io::Error;
    type ColumnType = DefaultColumnType;

    fn run(&mut self, sql: &str) -> io::Result<DBOutput<DefaultColumnType>> {
        if run_setup_statement(&self.server, sql) {
            return Ok(DBOutput::StatementComplete(0));
        }
        let described = sql.strip_prefix(".describe ");
        let response = self.client.query(described.unwrap_or(sql));
        assert!(!response.is_closed, "{sql} has closed the connection: {:?}", response.error);
        if let Some(error) = response.error {
            return Err(io::Error::other(error));
        }
        let show =
            |value: String| if value.is_empty() { "(empty)".to_owned() } else { value.replace('\n', "\\n") };
        let rows = if described.is_some() {
            response.columns.into_iter().map(|(name, oid)| vec![name, oid.to_string()]).collect()
        } else {
            response.rows.into_iter().map(|row| row.into_iter().map(show).collect()).collect()
        };
        Ok(DBOutput::Rows { types: Vec::new(), rows })
    }
}
