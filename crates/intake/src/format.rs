//! Input formats, and the format and charset that a sender declares.

use encoding_rs::Encoding;

/// How input is split into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// A sequence of JSON values. A top-level array yields one record for each element.
    Json,
    /// A header and rows. Each row becomes a JSON object.
    Csv,
    /// Each line that is not blank is a record.
    Lines,
    /// JSON if the input starts like JSON, and otherwise lines.
    JsonOrLines,
    /// Detect JSON, CSV or lines from the start of the input.
    Unknown,
}

/// The format and charset that the sender declares for its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeclaredFormat {
    /// How the input is split into records.
    pub format: Format,
    /// The declared charset. A byte order mark overrides it.
    pub(crate) charset: Option<&'static Encoding>,
}

impl Format {
    /// Infers the format from a file's extension, ignoring compression extensions such as `.gz`.
    pub fn from_file_name(name: &str) -> Format {
        let name = name.to_ascii_lowercase();
        let mut extensions =
            name.split('.').skip(1).filter(|extension| !["gz", "gzip", "zst", "zstd"].contains(extension));
        match extensions.by_ref().last() {
            Some("json" | "jsonl" | "ndjson" | "geojson") => Format::Json,
            Some("csv" | "tsv" | "tab") => Format::Csv,
            Some("log") => Format::JsonOrLines,
            _ => Format::Unknown,
        }
    }
}

impl From<Format> for DeclaredFormat {
    fn from(format: Format) -> DeclaredFormat {
        DeclaredFormat { format, charset: None }
    }
}
