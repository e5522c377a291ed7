//! The part of the HTTP API that lets a load resume: the header that says which records of which files an append has,
//! and the list of those files with their progress.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rtrans::{SourceKey, TransId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{FileLabel, LabelUpdate, LoadMode, Source, SourceList, SourcePart};

pub const SOURCES_HEADER: &str = "loghold-sources";

/// The limit on the keys in one header. It keeps the header below the 8 KiB that proxies take by default.
pub const HEADER_KEYS_MAX: usize = 80;

/// The most labels in one request.
pub const LABELS_MAX: usize = 2048;

const MODES: [(LoadMode, &str); 3] =
    [(LoadMode::Resume, "resume"), (LoadMode::First, "first"), (LoadMode::Again, "again")];

/// The files that were appended to a stream.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SourcesReport {
    /// Those that the stream would forget first come first.
    pub sources: Vec<SourceReport>,
    /// Always true: the server stores labels.
    pub has_labels: bool,
    /// Whether the stream may contain records from files that it does not track.
    pub is_incomplete: bool,
    /// Whether a recovery has lost the progress of loads, so that none may resume until `load-progress` is reset.
    pub is_progress_lost: bool,
    /// The consumers that would get the records of a load. A token without the scope `read` gets empty names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consumers: Vec<String>,
}

/// The load progress of one file.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SourceReport {
    /// The 40 bytes by which the client identifies the file, in URL-safe Base64.
    pub key: String,
    /// The number of records appended from the start of the file.
    pub records: u64,
    /// Whether the stream may have lost some of them.
    pub is_doubtful: bool,
    /// The id of the last of them, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_record: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<Label>,
}

/// Where a file is, and which version of it the stream has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Label {
    /// Empty if the file has no path.
    pub path: String,
    /// The client's hashes of the file, in URL-safe Base64.
    pub(crate) state: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LabelsRequest {
    pub sources: Vec<LabelRequest>,
}

/// Replaces the label of a source.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LabelRequest {
    pub key: String,
    pub label: Label,
    /// The label that the source must have now.
    pub expected: Option<Label>,
    /// How many labels must have the new path now.
    pub expected_at_path: Option<usize>,
    /// How many first records of the source the stream has from elsewhere.
    #[serde(default)]
    pub inherited: u64,
    /// The key of the source that must have those records.
    pub inherited_from: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LabelsResponse {
    /// False if an expectation has failed. Then no label was stored.
    pub is_stored: bool,
}

impl SourcesReport {
    /// Returns the report of a stream without files.
    pub fn new() -> SourcesReport {
        SourcesReport { has_labels: true, ..SourcesReport::default() }
    }
}

impl From<SourceList> for SourcesReport {
    fn from(list: SourceList) -> SourcesReport {
        let sources =
            list.sources.into_iter().map(|Source { key, progress, last_record, label }| SourceReport {
                last_record: last_record.map(TransId::get),
                key: encode_key(&key),
                records: progress.records,
                is_doubtful: progress.is_doubtful,
                label: label.map(|label| Label::new(label.path, &label.state)),
            });
        SourcesReport {
            sources: sources.collect(),
            has_labels: true,
            is_incomplete: list.is_incomplete,
            is_progress_lost: list.is_progress_lost,
            consumers: list.consumers,
        }
    }
}

impl Label {
    pub fn new(path: String, state: &[u8]) -> Label {
        Label { path, state: URL_SAFE_NO_PAD.encode(state) }
    }

    pub fn decode(&self) -> Option<FileLabel> {
        Some(FileLabel { path: self.path.clone(), state: URL_SAFE_NO_PAD.decode(&self.state).ok()? })
    }
}

impl LabelRequest {
    pub fn decode(&self) -> Option<LabelUpdate> {
        Some(LabelUpdate {
            key: decode_key(&self.key)?,
            label: self.label.decode()?,
            expected: match &self.expected {
                Some(label) => Some(label.decode()?),
                None => None,
            },
            expected_at_path: self.expected_at_path,
            inherited: self.inherited,
            inherited_from: match &self.inherited_from {
                Some(key) => Some(decode_key(key)?),
                None => None,
            },
        })
    }
}

pub fn encode_key(key: &SourceKey) -> String {
    URL_SAFE_NO_PAD.encode(key.0)
}

pub fn decode_key(text: &str) -> Option<SourceKey> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok().map(SourceKey)
}

/// Returns the value of [`SOURCES_HEADER`].
pub fn format_parts(parts: &[SourcePart]) -> String {
    let format_part = |part: &SourcePart| {
        let mode = MODES.iter().find(|(mode, _)| *mode == part.mode).map_or("", |(_, name)| name);
        let earlier = part.earlier.map(|(key, shared)| format!(";{};{shared}", encode_key(&key)));
        format!(
            "{};{};{};{mode}{}",
            encode_key(&part.key),
            part.start,
            part.count,
            earlier.unwrap_or_default()
        )
    };
    parts.iter().map(format_part).collect::<Vec<_>>().join(",")
}

/// Parses the value of [`SOURCES_HEADER`].
pub fn parse_parts(text: &str) -> Result<Vec<SourcePart>, String> {
    let parts: Option<Vec<_>> = text.split(',').map(parse_part).collect();
    parts
        .filter(|parts| parts.len() <= HEADER_KEYS_MAX)
        .ok_or_else(|| format!("expected up to {HEADER_KEYS_MAX} items of the form KEY;START;COUNT;MODE"))
}

fn parse_part(text: &str) -> Option<SourcePart> {
    let fields: Vec<&str> = text.trim().split(';').collect();
    let ([key, start, count, mode], rest) = fields.split_first_chunk()?;
    let earlier = match rest {
        [] => None,
        [key, shared] => Some((decode_key(key)?, shared.parse().ok()?)),
        _ => return None,
    };
    Some(SourcePart {
        key: decode_key(key)?,
        start: start.parse().ok()?,
        count: count.parse().ok()?,
        mode: MODES.iter().find(|(_, name)| name == mode)?.0,
        earlier,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_read_back_and_a_malformed_one_is_rejected() {
        let key = SourceKey([251; 40]);
        let plain = SourcePart { key, start: 0, count: 7, mode: LoadMode::First, earlier: None };
        let parts =
            [plain, SourcePart { start: 3, mode: LoadMode::Resume, earlier: Some((key, 3)), ..plain }];
        assert_eq!(parse_parts(&format_parts(&parts)).unwrap(), parts);
        let key = encode_key(&key);
        for rest in ["0;7", "0;7;once", "-1;7;first", "0;7;first;x", "0;7;first,"] {
            assert!(parse_parts(&format!("{key};{rest}")).is_err(), "{rest}");
        }
        assert!(parse_parts("AAAA;0;7;first").is_err());
        assert!(parse_parts(&format_parts(&[plain; HEADER_KEYS_MAX + 1])).is_err());
    }
}
