//! The messages between the daemon and the engine, which is a child process with nothing but two pipes. Pure.
//!
//! The daemon sends a [`Query`]. The engine asks for tables and bytes, sends its answer in pieces, and ends it. It sends
//! nothing after that end, so the next query finds the pipes empty. Both sides are one program, so nothing has a version.

mod frame;

use std::ops::Range;

pub use frame::{Lengths, frame};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

/// The first argument with which the program becomes the engine. The second is its memory in bytes.
pub const COMMAND: &str = "--be-query-engine";

/// The most bytes in one piece of an answer, or in one read.
pub const PIECE_BYTES_MAX: usize = 512 << 10;

/// A message from the daemon.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToEngine {
    /// Begins a query.
    Query(Query),
    /// Answers the [`FromEngine::Ask`] of this number. Without a fault, the frame's bytes are the answer.
    Reply(u64, Option<Fault>),
    /// Keeps the rest of the query to the cores with these numbers, or gives it all again.
    Cores(Option<Range<usize>>),
}

/// A message from the engine.
#[derive(Debug, Serialize, Deserialize)]
pub enum FromEngine {
    /// Asks for something, under a number.
    Ask(u64, Ask),
    /// The frame's bytes continue the answer.
    Piece,
    /// The answer is complete, or has failed.
    End(Option<Fault>),
}

/// What a client wants to know.
#[derive(Debug, Serialize, Deserialize)]
pub struct Query {
    /// One statement.
    pub sql: String,
    /// A JSON array or object. Only the engine parses it, because that can take fifty times its size.
    pub parameters: Option<Box<RawValue>>,
    /// The form of the answer.
    pub format: Format,
}

/// The form of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// An object on each line.
    Lines,
    /// An array of objects.
    Json,
    /// A line with the [`Heading`]s, and then an array of texts and nulls on each line.
    Cells,
    /// CSV with a header.
    Csv,
    /// CSV in which a spreadsheet takes no text for a formula.
    Sheet,
    /// Arrow's format for streams.
    Arrow,
    /// A Parquet file.
    Parquet,
}

/// A column of an answer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heading {
    /// No other column has it.
    pub name: String,
    /// As SQL writes it, such as `BIGINT`.
    #[serde(rename = "type")]
    pub kind: String,
}

/// What the engine needs.
#[derive(Debug, Serialize, Deserialize)]
pub enum Ask {
    /// The names of the tables that the client may read, as a JSON array.
    Names,
    /// A [`Table`] by its namespace and name. It stays the same until the query ends.
    Table(Option<String>, String),
    /// The [`File`]s of the table with this number, oldest first, with the bounds of the columns with these field ids.
    Files(usize, Vec<u32>),
    /// Some bytes of a file that [`Ask::Files`] has named.
    Read(String, Range<u64>),
}

/// A table at one moment.
#[derive(Debug, Serialize, Deserialize)]
pub struct Table {
    /// What the engine calls it in this query.
    pub number: usize,
    /// Its columns, as Iceberg describes them.
    pub schema: Value,
}

/// A Parquet file of a table.
#[derive(Debug, Serialize, Deserialize)]
pub struct File {
    /// A name never stands for other bytes.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// The number of its rows.
    pub rows: u64,
    /// Those that are known of the ones that were asked for.
    pub bounds: Vec<Bounds>,
}

/// No value of a column of whole numbers or times is outside these.
#[derive(Debug, Serialize, Deserialize)]
pub struct Bounds {
    /// The field id of the column.
    pub column: u32,
    /// The lower bound.
    pub least: i64,
    /// The upper bound.
    pub greatest: i64,
}

/// Why a query fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Whose fault it is.
    pub cause: Cause,
    /// A sentence for people.
    pub what: String,
    /// What may help.
    pub hint: Option<String>,
    /// The line and the column in the SQL, both from 1 on.
    pub place: Option<(u64, u64)>,
}

/// The kind of a [`Fault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The query is wrong, or does not fit the values.
    Query,
    /// The client may read no table of a name.
    NoTable,
    /// The query needs more memory than it may have.
    Memory,
    /// The query needs more time than it may have.
    Time,
    /// Another try may succeed.
    Busy,
    /// A table cannot be read.
    Table,
    /// The program has a fault.
    Engine,
}

impl Fault {
    /// Returns a fault without a hint or a place.
    pub fn new(cause: Cause, what: impl Into<String>) -> Fault {
        Fault { cause, what: what.into(), hint: None, place: None }
    }

    /// Adds a hint.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Fault {
        Fault { hint: Some(hint.into()), ..self }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.what)
    }
}

impl std::error::Error for Fault {}
