//! The format of query responses, shared by the server and `loghold query`.

use query_wire::Format;

pub const CSV: &str = "text/csv";
pub const ARROW: &str = "application/vnd.apache.arrow.stream";
pub const PARQUET: &str = "application/vnd.apache.parquet";

/// The accepted media types of each result format. A format's first entry is the `Content-Type` of its responses.
pub const FORMATS: [(&str, Format); 8] = [
    ("application/x-ndjson", Format::Lines),
    ("application/jsonl", Format::Lines),
    ("application/json", Format::Json),
    (CSV, Format::Csv),
    ("text/x-loghold-sheet", Format::Sheet),
    ("application/x-loghold-cells", Format::Cells),
    (ARROW, Format::Arrow),
    (PARQUET, Format::Parquet),
];

/// The marker that ends a response which fails after its HTTP status was sent. The error message follows it.
///
/// The server also aborts the connection, but a proxy may hide that. The marker makes parsers fail: it is an
/// unterminated string in JSON and CSV, and a truncated message in Arrow.
pub const ABORT_MARKER: &str = "\n\"Loghold broke this answer off: ";

pub fn media_type(format: Format) -> &'static str {
    FORMATS.iter().find(|(_, other)| *other == format).map_or("", |(media_type, _)| media_type)
}
