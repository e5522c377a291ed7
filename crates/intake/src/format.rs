//! `Format` and `Declared`: what a sender says about its input.

use encoding_rs::Encoding;

/// How input is divided into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// JSON values, one after the other. An array at the top gives a record for each element.
    Json,
    /// A header and rows. Each row becomes a JSON object.
    Csv,
    /// Each line that is not blank is a record.
    Lines,
    /// JSON if it begins like JSON, and otherwise lines.
    JsonOrLines,
    /// JSON, CSV or lines, whichever it begins like.
    Unknown,
}

/// What the sender says about its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Declared {
    /// How the input is divided into records.
    pub format: Format,
    /// A byte order mark overrides it.
    pub(crate) charset: Option<&'static Encoding>,
}

impl Format {
    /// Returns the format that the name of a file suggests. The ending of a compression is passed over.
    pub fn of_file(name: &str) -> Format {
        let name = name.to_ascii_lowercase();
        let mut endings = name.split('.').skip(1).filter(|end| !["gz", "gzip", "zst", "zstd"].contains(end));
        match endings.by_ref().last() {
            Some("json" | "jsonl" | "ndjson" | "geojson") => Format::Json,
            Some("csv" | "tsv" | "tab") => Format::Csv,
            Some("log") => Format::JsonOrLines,
            _ => Format::Unknown,
        }
    }
}

impl From<Format> for Declared {
    fn from(format: Format) -> Declared {
        Declared { format, charset: None }
    }
}
