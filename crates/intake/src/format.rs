//! Input formats, and what a sender declares about its input.

use std::str::FromStr;

use encoding_rs::Encoding;

use crate::compression::Compression;
use crate::lines::FirstLine;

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

/// What the user knows about a file or a pipe. Each option replaces a guess.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent options")]
pub struct ReadOptions {
    /// The encoding. A byte order mark overrides it.
    pub charset: Option<Charset>,
    /// How many lines at the start are ignored.
    pub skipped_lines: u64,
    /// The options that only CSV has.
    pub csv: CsvOptions,
    /// With [`Format::Lines`], the lines that begin a record. The others continue one.
    pub multiline: Option<FirstLine>,
    /// Whether NUL bytes before the input, and before a line of text, are ignored. A log file has them after a crash, or if
    /// it was truncated while its writer kept its offset.
    pub skips_leading_nuls: bool,
    /// Whether a bare CR never ends a line of text.
    pub keeps_carriage_returns: bool,
    /// Whether the input may still grow, so that a last record without its end is left out.
    pub may_grow: bool,
    /// Whether the writer of such an input has paused, so that a log event with complete lines has ended.
    pub is_paused: bool,
}

/// The dialect and the header of CSV.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvOptions {
    /// The byte between cells.
    pub delimiter: Option<u8>,
    /// The byte before a quote within a quoted cell. A backslash also makes `\N` NULL, and decodes a tab-separated dump.
    pub escape: Option<u8>,
    /// Whether the first row is the header, whatever it looks like.
    pub has_header: bool,
    /// The names of the columns. Without `has_header`, the first row is data.
    pub columns: Vec<String>,
}

/// A text encoding, parsed from a label of the WHATWG standard such as `shift_jis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charset(pub(crate) &'static Encoding);

impl FromStr for Charset {
    type Err = String;

    fn from_str(label: &str) -> Result<Charset, String> {
        let find = |label: &str| Encoding::for_label_no_replacement(label.as_bytes());
        // Python spells `latin-1` and `euc_jp`, and Windows `cp932`.
        let encoding = match label.to_ascii_lowercase().as_str() {
            "cp932" => find("shift_jis"),
            "utf-8-sig" => find("utf-8"),
            other => find(other)
                .or_else(|| find(&other.replace('_', "-")))
                .or_else(|| find(&other.replace('-', ""))),
        };
        encoding
            .map(Charset)
            .ok_or_else(|| "expected a name such as utf-8, windows-1251, shift_jis or gbk".to_owned())
    }
}

impl Format {
    /// Infers the format from a file's extension, ignoring what compression and rotation add, as in `.csv.1.gz` or
    /// `.log-20260301`.
    pub fn from_file_name(name: &str) -> Format {
        let name = name.to_ascii_lowercase();
        let mut extensions = name
            .split('.')
            .skip(1)
            .map(|extension| {
                extension.trim_end_matches(|last: char| last.is_ascii_digit() || "-_".contains(last))
            })
            .filter(|extension| !extension.is_empty() && !Compression::EXTENSIONS.contains(extension));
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
