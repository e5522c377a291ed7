//! The engine's switch for `DuckDB`'s semantics. No server turns it off, so this test starts an engine itself.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use query_wire::{ENGINE_FLAG, Format, FrameHeader, FromEngine, MemoryMode, Query, ToEngine, encode_frame};
use serde_json::{Value, json};

const SQL: &str = r"
    SELECT 7 / 2 AS quotient, 'ab' ~ 'a' AS matches, 'a_' LIKE 'a\_' AS escapes,
        (SELECT n FROM (VALUES (1), (NULL)) t(n) ORDER BY n DESC LIMIT 1) AS highest, CUSTOMER.City AS city, ? AS parameter
    FROM (SELECT {'city': 'Oslo'} AS customer)";

#[test]
fn duckdb_semantics_can_be_switched_off_without_losing_names_or_parameters() {
    assert_eq!(
        first_row("duckdb"),
        json!({"quotient": 3.5, "matches": false, "escapes": false, "highest": 1, "city": "Oslo", "parameter": 5})
    );
    assert_eq!(
        first_row("datafusion"),
        json!({"quotient": 3, "matches": true, "escapes": true, "highest": null, "city": "Oslo", "parameter": 5})
    );
}

fn first_row(semantics: &str) -> Value {
    let mut engine = Command::new(env!("CARGO_BIN_EXE_loghold"))
        .args([ENGINE_FLAG, &(1_u64 << 30).to_string(), MemoryMode::InMemory.name()])
        .env("LOGHOLD_ENGINE_SEMANTICS", semantics)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let parameters = Some(serde_json::value::to_raw_value(&[5]).unwrap());
    let query = ToEngine::Query(Query { sql: SQL.to_owned(), parameters, format: Format::Lines });
    engine.stdin.as_mut().unwrap().write_all(&encode_frame(&query, 0)).unwrap();
    let frames = engine.stdout.as_mut().unwrap();
    let mut rows = Vec::new();
    loop {
        let mut header = [0; 8];
        frames.read_exact(&mut header).unwrap();
        let FrameHeader(message_len, payload_len) = header.into();
        let mut frame = vec![0; message_len + payload_len];
        frames.read_exact(&mut frame).unwrap();
        let (message, payload) = frame.split_at(message_len);
        match serde_json::from_slice(message).unwrap() {
            FromEngine::Piece => rows.extend_from_slice(payload),
            FromEngine::End(None) => break,
            other => panic!("unexpected message: {other:?}"),
        }
    }
    // This closes the engine's stdin, which ends it.
    engine.wait().unwrap();
    serde_json::from_slice(&rows).unwrap()
}
