//! Maps a request's `Content-Type` to the format of its body.

use encoding_rs::{Encoding, UTF_8};

use crate::error::Error;
use crate::format::{DeclaredFormat, Format};

const ACCEPTED_TYPES: &str = "application/json, application/x-ndjson, text/csv, text/plain, or \
                        application/octet-stream for one record of bytes";

/// The kind of request body that a media type declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaType {
    /// The whole body is one binary record.
    SingleRecord,
    /// Length-prefixed binary records.
    LengthPrefixed,
    /// Text, which [`lines`](crate::lines) splits into records.
    Text(DeclaredFormat),
}

impl MediaType {
    /// Parses a `Content-Type` value. Pass an empty string if the header is absent.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an unsupported media type or charset.
    pub fn parse(content_type: &str) -> Result<MediaType, Error> {
        let lowercase = content_type.to_ascii_lowercase();
        let mut parts = lowercase.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default();
        let (family, name) = kind.split_once('/').unwrap_or((kind, ""));
        let format = match (family, name.strip_prefix("x-").unwrap_or(name)) {
            ("application", "octet-stream") => return Ok(MediaType::SingleRecord),
            ("application", "loghold-records") => return Ok(MediaType::LengthPrefixed),
            // HTTP clients send no type, a form type or a compression type by default. Those say nothing about the
            // body, so assume JSON.
            ("", "")
            | ("application", "www-form-urlencoded" | "gzip" | "zstd")
            | (
                "application" | "text",
                "json" | "ndjson" | "jsonl" | "jsonlines" | "json-lines" | "json-seq",
            ) => Format::Json,
            ("application", name) if name.ends_with("+json") || name.ends_with("+ndjson") => Format::Json,
            ("application" | "text", "csv" | "tsv" | "tab-separated-values") => Format::Csv,
            ("text", "plain") => Format::JsonOrLines,
            ("text", "log") => Format::Lines,
            ("application", "vnd.fdo.journal") => {
                return Err(Error::Unsupported(
                    "the export format of systemd-journal-upload is not supported: pipe `journalctl -f -o json` \
                     into `loghold append NAME`"
                        .to_owned(),
                ));
            }
            _ => {
                return Err(Error::Unsupported(format!(
                    "unsupported content type {kind}: send {ACCEPTED_TYPES}"
                )));
            }
        };

        let mut charset = None;
        for (name, value) in parts.filter_map(|part| part.split_once('=')) {
            match (name.trim(), value.trim().trim_matches('"')) {
                // Clients that declare ASCII often send UTF-8, which is a superset of it.
                ("charset", "us-ascii" | "ascii") => {}
                ("charset", label) => {
                    let unknown = || Error::Unsupported(format!("unsupported charset {label}: send UTF-8"));
                    charset = Some(Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(unknown)?);
                }
                ("header", "absent") => {
                    return Err(Error::Unsupported(
                        "CSV needs a first row that names the columns".to_owned(),
                    ));
                }
                _ => {}
            }
        }

        Ok(MediaType::Text(DeclaredFormat { format, charset: charset.filter(|charset| *charset != UTF_8) }))
    }
}
