//! `PartMap`: records which segments of a staged chunk are on disk, so that a download can resume. This file has the
//! format, and `staging.rs` does the I/O.
//!
//! The map is stored in `_parts`, an append-only file of checksummed JSON lines. The first line is a header that
//! identifies the chunk. Each further line is a [`PartRecord`]. The *object* is a file at its source, its *total* is
//! its
//! length, and its *validator* is its version, such as an `ETag`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::data_chunk::{BlockRange, DatasetId, hex_id, parse_hex_id};
use crate::data_source::redacted;
use crate::digest::{Checksum, parse_hex_digest, segment_count, segment_len};
use crate::file_name::FILES_MAX;
use crate::file_spec::{CheckedChunk, FileSpec};
use crate::on_disk::layout;

const FORMAT: u32 = 2;
/// The most lines that are read: 1 TiB of segments. Segments in later lines are downloaded again.
const LINES_MAX: usize = 1 << 20;
/// Twice the length of a header with 64 files.
const LINE_BYTES_MAX: usize = 64 << 10;
/// A longer validator is not stored, and its file starts over after a restart.
const VALIDATOR_BYTES_MAX: usize = 1024;

/// The decoded contents of a part map.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PartMap {
    /// `None` if the header is missing or corrupt. `files` is then empty.
    header: Option<Header>,
    /// One for each file of the header, in its order.
    files: Vec<FileParts>,
    valid_len: usize,
}

/// The metadata of a partially downloaded chunk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PartialChunk {
    pub(crate) dataset_id: DatasetId,
    pub(crate) block_range: BlockRange,
    /// The chunk's size, if the length of every file is known.
    pub(crate) total_bytes: Option<u64>,
}

/// One record about a staged chunk. Files are numbered in the order of their names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartRecord<'a> {
    /// The object's length and version. Written before its first segment, and whenever they change, which invalidates
    /// the earlier segments.
    Object { file: usize, total: u64, validator: Option<&'a str> },
    /// A segment that was completely written.
    Segment { file: usize, segment: u64, len: u64, sum: Checksum },
}

/// What the records say about one file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct FileParts {
    total: Option<u64>,
    validator: Option<String>,
    /// Checksums by segment index. Each index is within `total`. A map, so that a corrupt or malicious `total` cannot
    /// cause a huge allocation.
    segments: BTreeMap<u64, Checksum>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    format: u32,
    id: String,
    dataset_id: String,
    first_block: u64,
    last_block: u64,
    files: Vec<HeaderFile>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct HeaderFile {
    name: String,
    /// The digest of the URL, without the parts that are secret or change when the URL is signed again.
    url_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sha256: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blake3: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    xxh3: Option<String>,
}

/// The stored form of a [`PartRecord`]. An object has `total`, and a segment has `segment`.
#[derive(Serialize, Deserialize, Default)]
struct Line<'a> {
    file: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<u64>,
    #[serde(borrow, skip_serializing_if = "Option::is_none")]
    validator: Option<std::borrow::Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    segment: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    len: Option<u64>,
    /// The segment's BLAKE3 checksum (its chaining value), in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    cv: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    xxh3: Option<String>,
}

impl PartMap {
    /// Returns the first line of the chunk's part map.
    pub(crate) fn header(chunk: &CheckedChunk) -> Vec<u8> {
        encode_line(&Header::of(chunk))
    }

    /// Encodes a record as a line. Write the segment's bytes first, because the line asserts that they are on disk.
    pub(crate) fn record(record: &PartRecord<'_>) -> Vec<u8> {
        encode_line(&match *record {
            PartRecord::Object { file, total, validator } => Line {
                file,
                total: Some(total),
                validator: storable_validator(validator).map(Into::into),
                ..Line::default()
            },
            PartRecord::Segment { file, segment, len, sum } => {
                let (cv, xxh3) = checksum_fields(&sum);
                Line { file, segment: Some(segment), len: Some(len), cv, xxh3, ..Line::default() }
            }
        })
    }

    /// Parses a part map up to its first incomplete or corrupt line. If the header is corrupt, the result is empty.
    pub(crate) fn decode(bytes: &[u8]) -> PartMap {
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').take(LINES_MAX);
        let header = lines.next().and_then(|raw_line| {
            let header: Header = serde_json::from_slice(verified_json(raw_line)?).ok()?;
            let is_readable = header.format == FORMAT && (1..=FILES_MAX).contains(&header.files.len());
            is_readable.then_some((header, raw_line.len()))
        });
        let Some((header, header_len)) = header else {
            return PartMap::default();
        };

        let files = vec![FileParts::default(); header.files.len()];
        let mut map = PartMap { header: Some(header), files, valid_len: header_len };
        for raw_line in lines {
            let Some(text) = verified_json(raw_line) else { break };
            map.valid_len += raw_line.len();
            // A valid line with other fields was written by a later version, and is ignored.
            if let Ok(line) = serde_json::from_slice::<Line<'_>>(text) {
                map.apply(&line);
            }
        }
        map
    }

    /// Returns the length of the valid lines, in bytes. Truncate `_parts` to this length before appending, because
    /// nothing after an incomplete line is ever read.
    pub(crate) fn valid_len(&self) -> usize {
        self.valid_len
    }

    /// Returns whether the staged files can be resumed for this descriptor. The content must be the same, and each file
    /// must come from the same URL unless its digest is known.
    pub(crate) fn is_resumable_for(&self, chunk: &CheckedChunk) -> bool {
        let Some(stored) = &self.header else { return false };
        let mut wanted = Header::of(chunk);
        for (wanted, stored) in wanted.files.iter_mut().zip(&stored.files) {
            if wanted.has_digest() {
                // The digest will verify the file, so its URL is left out of the comparison.
                wanted.url_key.clone_from(&stored.url_key);
            }
        }
        *stored == wanted
    }

    /// Returns the length of a file, if it is known.
    pub(crate) fn total(&self, file: usize) -> Option<u64> {
        self.files.get(file)?.total
    }

    /// Returns the version that a file's segments belong to.
    pub(crate) fn validator(&self, file: usize) -> Option<&str> {
        self.files.get(file)?.validator.as_deref()
    }

    /// Returns the index, length and checksum of each recorded segment of a file, in order.
    pub(crate) fn segments(&self, file: usize) -> impl Iterator<Item = (u64, u64, &Checksum)> {
        let parts = self.files.get(file);
        parts.into_iter().flat_map(FileParts::segments)
    }

    /// Returns how many bytes a resumed download would keep, assuming that no segment is corrupt. `len_of` returns the
    /// length of a file on disk.
    pub(crate) fn done_bytes(&self, len_of: impl Fn(&str) -> u64) -> u64 {
        let files = self.header.iter().flat_map(|header| &header.files).zip(&self.files);
        let kept_bytes_by_file = files.filter_map(|(file, parts)| {
            let total = parts.total?;
            let is_whole = u64::try_from(parts.segments.len()) == Ok(segment_count(total));
            // Without a validator or a digest, the remaining segments could come from another version.
            let can_resume = is_whole || parts.validator.is_some() || file.has_digest();
            let is_kept = can_resume && len_of(&file.name) >= total;
            is_kept.then(|| parts.segments().map(|(_, len, _)| len).sum::<u64>())
        });
        kept_bytes_by_file.fold(0, u64::saturating_add)
    }

    /// Returns the chunk's metadata, or `None` if there is no valid header.
    pub(crate) fn partial_chunk(&self) -> Option<PartialChunk> {
        let header = self.header.as_ref()?;
        let mut totals = header.files.iter().zip(&self.files).map(|(file, parts)| parts.total.or(file.size));
        Some(PartialChunk {
            dataset_id: parse_hex_id(&header.dataset_id)?,
            block_range: layout::half_open(header.first_block, header.last_block)?,
            total_bytes: totals.try_fold(0u64, |sum, total| sum.checked_add(total?)),
        })
    }

    /// Applies a record, unless it contradicts the descriptor or the object's length.
    fn apply(&mut self, line: &Line<'_>) {
        let size = self.header.as_ref().and_then(|header| header.files.get(line.file)?.size);
        let Some(parts) = self.files.get_mut(line.file) else { return };
        match (line.total, line.segment) {
            (Some(total), None) if size.is_none_or(|size| size == total) => {
                let validator = storable_validator(line.validator.as_deref());
                if parts.total != Some(total) || parts.validator.as_deref() != validator {
                    let validator = validator.map(str::to_string);
                    *parts = FileParts { total: Some(total), validator, segments: BTreeMap::new() };
                }
            }
            (None, Some(segment)) => {
                let blake3 = || line.cv.as_deref().and_then(parse_hex_digest).map(Checksum::Blake3);
                let xxh3 = || line.xxh3.as_deref().and_then(parse_hex_digest).map(Checksum::Xxh3);
                let total = parts.total.unwrap_or(0);
                if segment < segment_count(total)
                    && line.len == Some(segment_len(segment, total))
                    && let Some(sum) = blake3().or_else(xxh3)
                {
                    parts.segments.insert(segment, sum);
                }
            }
            _ => {}
        }
    }
}

impl FileParts {
    fn segments(&self) -> impl Iterator<Item = (u64, u64, &Checksum)> {
        let total = self.total.unwrap_or(0);
        self.segments.iter().map(move |(index, sum)| (*index, segment_len(*index, total), sum))
    }
}

impl Header {
    fn of(chunk: &CheckedChunk) -> Header {
        Header {
            format: FORMAT,
            id: hex_id(&chunk.id),
            dataset_id: hex_id(&chunk.dataset_id),
            first_block: chunk.block_range.start,
            last_block: chunk.block_range.end.saturating_sub(1),
            files: chunk.files.iter().map(HeaderFile::of).collect(),
        }
    }
}

impl HeaderFile {
    fn of(file: &FileSpec) -> HeaderFile {
        let (blake3, xxh3) = file.sum.as_ref().map_or_default(checksum_fields);
        HeaderFile {
            name: file.name.clone(),
            url_key: hex::encode(blake3::hash(redacted(&file.url).as_bytes()).as_bytes()),
            size: file.size,
            sha256: file.sha256.as_ref().map(hex::encode),
            blake3,
            xxh3,
        }
    }

    fn has_digest(&self) -> bool {
        self.sha256.is_some() || self.blake3.is_some() || self.xxh3.is_some()
    }
}

/// Returns a checksum as the BLAKE3 field and the XXH3 field of a record. One of them is `None`.
fn checksum_fields(sum: &Checksum) -> (Option<String>, Option<String>) {
    match sum {
        Checksum::Blake3(_) => (Some(sum.to_string()), None),
        Checksum::Xxh3(_) => (None, Some(sum.to_string())),
    }
}

/// Returns the validator, unless it is too long to be stored.
fn storable_validator(validator: Option<&str>) -> Option<&str> {
    validator.filter(|validator| validator.len() <= VALIDATOR_BYTES_MAX)
}

/// Returns a line: JSON, a space, the CRC-32 of the JSON, and a line feed. JSON escapes line feeds, so there
/// is no other one.
fn encode_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("numbers, strings and lists of them become JSON");
    let sum = crc32fast::hash(&line);
    line.extend_from_slice(format!(" {sum:08x}\n").as_bytes());
    line
}

/// Returns the JSON of a line, if the line is complete and intact.
fn verified_json(raw_line: &[u8]) -> Option<&[u8]> {
    if raw_line.len() > LINE_BYTES_MAX {
        return None;
    }
    // The last 10 bytes are a space, 8 hex digits and the line feed.
    let (text, sum) = raw_line.split_last_chunk::<10>()?;
    (*sum == *format!(" {:08x}\n", crc32fast::hash(text)).as_bytes()).then_some(text)
}

#[cfg(test)]
#[path = "../../tests/unit/part_map.rs"]
mod tests;
