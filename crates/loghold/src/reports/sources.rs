//! The part of the HTTP API that lets a load resume: the header that says which records of which files an append has,
//! and the list of those files with their progress.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rtrans::SourceKey;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{LoadMode, SourceList, SourcePart};

pub(crate) const SOURCES_HEADER: &str = "loghold-sources";

/// The limit on the keys in one header. It keeps the header below the 8 KiB that proxies take by default.
pub(crate) const HEADER_KEYS_MAX: usize = 80;

const MODES: [(LoadMode, &str); 3] =
    [(LoadMode::Resume, "resume"), (LoadMode::First, "first"), (LoadMode::Again, "again")];

/// The files that were appended to a stream.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SourcesReport {
    pub(crate) sources: Vec<SourceReport>,
    /// Whether the stream may contain records from files that it does not track.
    pub(crate) is_incomplete: bool,
}

/// The load progress of one file.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SourceReport {
    /// The 40 bytes by which the client identifies the file, in URL-safe Base64.
    pub(crate) key: String,
    /// The number of records appended from the start of the file.
    pub(crate) records: u64,
    /// Whether the stream may have lost some of them.
    pub(crate) is_doubtful: bool,
}

impl From<SourceList> for SourcesReport {
    fn from(list: SourceList) -> SourcesReport {
        let sources = list.sources.iter().map(|(key, progress)| SourceReport {
            key: encode_key(key),
            records: progress.records,
            is_doubtful: progress.is_doubtful,
        });
        SourcesReport { sources: sources.collect(), is_incomplete: list.is_incomplete }
    }
}

fn encode_key(key: &SourceKey) -> String {
    URL_SAFE_NO_PAD.encode(key.0)
}

pub(crate) fn decode_key(text: &str) -> Option<SourceKey> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok().map(SourceKey)
}

/// Returns the value of [`SOURCES_HEADER`].
pub(crate) fn format_parts(parts: &[SourcePart]) -> String {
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
pub(crate) fn parse_parts(text: &str) -> Result<Vec<SourcePart>, String> {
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
