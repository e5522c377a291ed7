//! What the daemon and `loghold query` both know about the answer to a query.

use query_wire::Format;

pub(crate) const CSV: &str = "text/csv";
pub(crate) const ARROW: &str = "application/vnd.apache.arrow.stream";
pub(crate) const PARQUET: &str = "application/vnd.apache.parquet";

/// The media type of each format. The first one of a format is what its answers have.
pub(crate) const FORMATS: [(&str, Format); 8] = [
    ("application/x-ndjson", Format::Lines),
    ("application/jsonl", Format::Lines),
    ("application/json", Format::Json),
    (CSV, Format::Csv),
    ("text/x-loghold-sheet", Format::Sheet),
    ("application/x-loghold-cells", Format::Cells),
    (ARROW, Format::Arrow),
    (PARQUET, Format::Parquet),
];

/// Begins the last bytes of an answer that fails after its status was sent. The reason follows.
///
/// The connection is broken off too, but a proxy may hide that. To a reader of JSON or CSV, this is a text without an end, and
/// to one of Arrow it is a message that is longer than what follows.
pub(crate) const BROKEN_OFF: &str = "\n\"Loghold broke this answer off: ";

pub(crate) fn media_type(format: Format) -> &'static str {
    FORMATS.iter().find(|(_, known)| *known == format).map_or("", |(kind, _)| kind)
}
