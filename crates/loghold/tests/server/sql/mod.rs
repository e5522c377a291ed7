//! Runs every `.slt` file of this directory, once on unsealed records and once with a chunk for each append.
//!
//! Result values are JSON, with `NULL` for null. An error reads `STATUS [LINE,COLUMN] MESSAGE; hint: HINT`.
//! Loghold's SQL only reads, so two statements of this runner create the tables:
//!
//! - `.append STREAM`, with one record on each following line
//! - `.loghold ARGUMENTS`, which runs a command
//!
//! `LOGHOLD_SLT=NAME` runs only the files whose names contain `NAME`.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use serde::Deserializer;
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use sqllogictest::{DB, DBOutput, DefaultColumnType, Runner};

use crate::harness::{SEAL_AT_ONCE, TestServer, text};

#[test]
fn slt_files_pass_on_unsealed_records() {
    run_files(Storage::Log);
}

#[test]
fn slt_files_pass_on_sealed_chunks() {
    run_files(Storage::Chunks);
}

#[derive(Clone, Copy, PartialEq)]
enum Storage {
    Log,
    Chunks,
}

fn run_files(storage: Storage) {
    let mut failures = Vec::new();
    for file in files("sql") {
        let mut runner = Runner::new(|| async { Ok(Database::start(storage)) });
        for record in sqllogictest::parse_file(&file).unwrap() {
            if let Err(error) = runner.run(record) {
                failures.push(error.to_string());
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

pub(crate) fn files(folder: &str) -> Vec<PathBuf> {
    let filter = std::env::var("LOGHOLD_SLT").unwrap_or_default();
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/server").join(folder);
    let mut files: Vec<_> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "slt"));
    files.retain(|file| file.file_name().unwrap().to_string_lossy().contains(&filter));
    files.sort();
    assert!(!files.is_empty(), "no .slt file matches `{filter}`");
    files
}

struct Database {
    server: TestServer,
    storage: Storage,
}

impl Database {
    fn start(storage: Storage) -> Database {
        let options = if storage == Storage::Chunks { SEAL_AT_ONCE } else { "--seal-after 1h" };
        Database { server: TestServer::start(options), storage }
    }
}

impl DB for Database {
    type Error = io::Error;
    type ColumnType = DefaultColumnType;

    fn run(&mut self, sql: &str) -> io::Result<DBOutput<DefaultColumnType>> {
        if run_setup_statement(&self.server, sql) {
            if self.storage == Storage::Chunks && sql.starts_with(".append ") {
                self.server.wait_sealed();
            }
            return Ok(DBOutput::StatementComplete(0));
        }
        let response = self.server.query(sql).send();
        if response.status != 200 {
            return Err(io::Error::other(format_error(&response.json())));
        }
        let body = response.text();
        let parse = |line| serde_json::Deserializer::from_str(line).deserialize_map(RowValues).expect(line);
        Ok(DBOutput::Rows { types: Vec::new(), rows: body.lines().map(parse).collect() })
    }
}

/// Runs `.append` or `.loghold`. Returns false for any other statement.
pub(crate) fn run_setup_statement(server: &TestServer, statement: &str) -> bool {
    if let Some(append) = statement.strip_prefix(".append ") {
        let (stream, records) = append.split_once('\n').expect("records follow the stream's name");
        server.append(stream, records);
    } else if let Some(arguments) = statement.strip_prefix(".loghold ") {
        server.run(arguments);
    } else {
        return false;
    }
    true
}

fn format_error(problem: &Value) -> String {
    let position = problem.get("place").map_or_default(|place| format!(" {place}"));
    let hint = problem["hint"].as_str().map_or_default(|hint| format!("; hint: {hint}"));
    format!("{}{position} {}{hint}", problem["status"], text(&problem["detail"]))
}

/// Reads the values of a JSON object in their order, with all their digits.
struct RowValues;

impl<'de> Visitor<'de> for RowValues {
    type Value = Vec<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut row: A) -> Result<Vec<String>, A::Error> {
        let mut values = Vec::new();
        while let Some((_, value)) = row.next_entry::<IgnoredAny, &RawValue>()? {
            values.push(if value.get() == "null" { "NULL" } else { value.get() }.to_owned());
        }
        Ok(values)
    }
}
