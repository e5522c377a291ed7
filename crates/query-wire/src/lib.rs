//! The protocol between the server and the query engine, a child process whose only I/O is two pipes. This crate does
//! no I/O.
//!
//! The server sends a [`Query`]. The engine requests tables and file contents, streams the result, and sends an end
//! message. It sends nothing after that, so the pipes are empty when the next query starts. Both sides are the same
//! binary, so the protocol has no version.

mod frame;
mod memory_mode;
mod postgres;
pub mod settings;

use std::ops::Range;

pub use frame::{FrameHeader, encode_frame};
pub use memory_mode::MemoryMode;
pub use postgres::{
    CACHE_SETTING, DescribedColumn, DescribedQuery, LOCAL_PREFIX, PostgresAction, PostgresCursor,
    PostgresParameter, PostgresRequest, PostgresSession, STALE_STATEMENT, ValueFormat,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

/// The first command-line argument that makes the binary run as the engine. The second is its memory limit in bytes,
/// and the third is its [`MemoryMode`].
pub const ENGINE_FLAG: &str = "--be-query-engine";

/// The start of the syntax error for a token after a complete statement. The token follows it.
pub const UNEXPECTED_TOKEN: &str = "the query cannot go on with ";

/// The command-line argument that makes the binary print the [`Protections`] of an engine as JSON, and exit.
pub const PROBE_FLAG: &str = "--probe-query-engine";

/// What the operating system enforces on an engine.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Protections {
    /// An allocation above the memory limit fails.
    pub has_memory_limit: bool,
    /// It cannot open files outside its spill directory.
    pub has_sandbox: bool,
}

/// For tests: with this environment variable, `DataFusion`'s reader and aggregates replace those of the engine.
pub const ORACLE_VARIABLE: &str = "LOGHOLD_TEST_DATAFUSION_OPERATORS";

/// Returns how much of an engine's memory its cache of decoded pages may take. A small engine has none to spare.
pub fn page_cache_bytes(memory: u64) -> u64 {
    memory.saturating_sub(128 << 20) / 5 * 2
}

/// The maximum payload size of a result frame or of one file read.
pub const PAYLOAD_BYTES_MAX: usize = 512 << 10;

/// The maximum number of ranges in one [`EngineRequest::Read`].
pub const READ_RANGES_MAX: usize = 32;

/// The maximum size of the partial aggregates of one [`FromEngine::Aggregates`].
pub const AGGREGATES_BYTES_MAX: usize = 256 << 10;

/// How many more bytes an engine may write to spill files after each successful [`EngineRequest::SpillSpace`].
pub const SPILL_GRANT_BYTES: usize = 4 << 20;

/// A message from the server to the engine.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToEngine {
    /// Starts a query.
    Query(Query),
    /// The response to the [`FromEngine::Ask`] with this request id. Unless there is an error, the data is in the
    /// frame's payload, and the number says how many bytes were downloaded for it.
    Reply(u64, Result<u64, QueryError>),
    /// Restricts the running query to this range of CPU cores. `None` lifts the restriction.
    Cores(Option<Range<usize>>),
}

/// A message from the engine to the server.
#[derive(Debug, Serialize, Deserialize)]
pub enum FromEngine {
    /// The first message of an engine: it has its threads, and can run queries.
    Started,
    /// A request, with an id that the response repeats.
    Ask(u64, EngineRequest),
    /// The frame's payload is the next part of the query result.
    Piece,
    /// The frame's payload is partial aggregates, which the server may cache under this key.
    Aggregates(AggregatesKey),
    /// The query has finished, or has failed with this error.
    End(Option<QueryError>, ScanCounts),
}

/// Identifies the partial aggregates of some rows of a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AggregatesKey {
    /// A file that [`EngineRequest::Files`] has listed.
    pub file: String,
    /// A digest of the rows' positions, and of everything else on which the aggregates depend.
    pub digest: String,
}

/// What became of the rows in the tables that a query has scanned.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ScanCounts {
    /// The rows that the min/max bounds of files and row groups have ruled out.
    pub skipped_by_bounds: u64,
    /// The rows that n-gram filters have ruled out.
    pub skipped_by_ngrams: u64,
    /// The rows whose partial aggregates were cached.
    pub cached: u64,
    /// The rows that were left to the Parquet reader, which may skip more of them.
    pub scanned: u64,
}

/// A client's SQL query.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Query {
    /// Exactly one SQL statement.
    pub sql: String,
    /// The protocol by which it arrived. That decides the semantics of the SQL, and the format of the result.
    pub protocol: Protocol,
}

/// The part of a query that depends on the client's protocol.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Protocol {
    /// `POST /v1/query`.
    Http {
        /// The query parameters, as a JSON array or object. Only the engine parses them, because parsing can take fifty
        /// times their size in memory.
        parameters: Option<Box<RawValue>>,
        /// The format of the result.
        format: Format,
        /// The value of `now()` in microseconds since the Unix epoch, if that is not the present.
        now_micros: Option<i64>,
    },
    /// The `PostgreSQL` port.
    Postgres(Box<PostgresRequest>),
}

impl Query {
    /// Returns a query in the dialect of HTTP, without parameters.
    pub fn plain(sql: String, format: Format) -> Query {
        Query { sql, protocol: Protocol::Http { parameters: None, format, now_micros: None } }
    }

    /// Returns roughly how much memory it takes.
    pub fn size_bytes(&self) -> usize {
        let rest = match &self.protocol {
            Protocol::Http { parameters, .. } => parameters.as_ref().map_or(0, |json| json.get().len()),
            Protocol::Postgres(request) => request.size_bytes(),
        };
        self.sql.len() + rest
    }
}

/// The format of a query result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// NDJSON: one object per line.
    Lines,
    /// A JSON array of objects.
    Json,
    /// A line with the [`ResultColumn`]s, then one JSON array of strings and nulls per row.
    Cells,
    /// CSV with a header.
    Csv,
    /// CSV for spreadsheets: it has a byte order mark, and strings that look like formulas are escaped.
    Sheet,
    /// The Arrow IPC streaming format.
    Arrow,
    /// A Parquet file.
    Parquet,
}

/// The name and type of a result column.
#[derive(Debug, Serialize, Deserialize)]
pub struct ResultColumn {
    /// The column name, which is unique within the result.
    pub name: String,
    /// The SQL type, such as `BIGINT`.
    #[serde(rename = "type")]
    pub kind: String,
}

/// A request from the engine to the server.
#[derive(Debug, Serialize, Deserialize)]
pub enum EngineRequest {
    /// The names of the tables that the client may read, as a JSON array.
    Names,
    /// The same tables as a [`TableList`].
    List,
    /// The Iceberg schema of a table, by its namespace and name, or `null` if it cannot be read now. It does not count
    /// as one of the query's tables.
    Schema(String, String),
    /// A [`TableSnapshot`] by its namespace and name. The query sees the same snapshot of it until the end.
    Table(Option<String>, String),
    /// The SQL of a view by its namespace and name, or `null` if the client sees no such view.
    View(Option<String>, String),
    /// Requests the [`DataFile`]s of a table, oldest first. Holds the table's handle from its `TableSnapshot`, the field
    /// ids of the columns whose min/max bounds are wanted, and the names of the top-level columns that the scan reads.
    Files(usize, Vec<u32>, Vec<String>),
    /// Byte ranges of a file that [`EngineRequest::Files`] has listed. The response has one after the other.
    Read(String, Vec<Range<u64>>),
    /// The payload of an earlier [`FromEngine::Aggregates`]. The response is empty if it is not cached.
    Aggregates(AggregatesKey),
    /// Disk space for spill files. Holds the size of those that the query has now.
    SpillSpace(u64),
    /// Records the columns that the catalog has given a `PostgreSQL` client for a table, by its namespace and name.
    RecordColumns(String, String, Vec<DescribedColumn>),
    /// The records of a table that this client may be relying on, as a JSON array.
    RecordedColumns(Option<String>, String),
}

/// The tables that a client may read.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TableList {
    /// The namespace of the server's named streams, if it has one.
    pub own_namespace: Option<String>,
    /// The tables of that namespace, oldest first.
    pub own: Vec<String>,
    /// The namespace and name of each other table.
    pub others: Vec<(String, String)>,
    /// The name and SQL of each view. They are in the server's own namespace.
    pub views: Vec<(String, String)>,
}

/// A snapshot of a table.
#[derive(Debug, Serialize, Deserialize)]
pub struct TableSnapshot {
    /// The handle by which the engine refers to the table during this query.
    pub number: usize,
    /// The table's Iceberg schema.
    pub schema: Value,
    /// Whether the query may use the cache of partial aggregates.
    pub uses_cache: bool,
    /// A SQL condition, if the query sees only the rows that meet it.
    pub condition: Option<String>,
}

/// A Parquet file of a table.
#[derive(Debug, Serialize, Deserialize)]
pub struct DataFile {
    /// The file name. Files are immutable, and names are never reused.
    pub name: String,
    /// The file size.
    pub bytes: u64,
    /// The row count.
    pub rows: u64,
    /// The file's min/max values for the columns that the engine asked about, where known.
    pub bounds: Vec<ColumnBounds>,
}

/// Inclusive min/max bounds of an integer or timestamp column within one file.
#[derive(Debug, Serialize, Deserialize)]
pub struct ColumnBounds {
    /// The field id of the column.
    pub column: u32,
    /// The inclusive lower bound of the column's values in the file.
    pub least: i64,
    /// The inclusive upper bound of the column's values in the file.
    pub greatest: i64,
}

/// The error of a failed query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryError {
    /// The category of the error.
    pub cause: QueryErrorKind,
    /// The message for the user.
    pub what: String,
    /// A suggested fix.
    pub hint: Option<String>,
    /// The 1-based line and column in the SQL text.
    pub place: Option<(u64, u64)>,
    /// `PostgreSQL`'s five-character error code, if a more exact one is known than `cause` implies.
    pub sql_state: Option<Box<str>>,
}

/// The kind of a [`QueryError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryErrorKind {
    /// The query is invalid, or fails on the values that it reads.
    Query,
    /// The table does not exist, or the client is not authorized to read it.
    NoTable,
    /// The query exceeded its memory limit.
    Memory,
    /// The query does not fit in memory, and has no more disk space to spill to.
    Disk,
    /// The query timed out.
    Time,
    /// A transient failure: a retry may succeed.
    Busy,
    /// A table cannot be read.
    Table,
    /// An internal error.
    Engine,
}

impl QueryError {
    /// Creates an error without a hint or a position.
    pub fn new(cause: QueryErrorKind, message: impl Into<String>) -> QueryError {
        QueryError { cause, what: message.into(), hint: None, place: None, sql_state: None }
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> QueryError {
        QueryError { hint: Some(hint.into()), ..self }
    }

    /// Adds `PostgreSQL`'s error code.
    #[must_use]
    pub fn sql_state(self, code: &str) -> QueryError {
        QueryError { sql_state: Some(code.into()), ..self }
    }
}

impl std::fmt::Display for QueryError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for QueryError {}
