//! The directory layout: the paths of published chunks, partial downloads and internal files in a data directory.
//!
//! Also parses the paths of *foreign* chunks, which other programs wrote. Two such layouts are known: SQD's
//! ([`parse_sqd_path`]), and the *seed* layout, with `block_range=` directories ([`parse_seed_path`]).

use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::data_chunk::{BlockRange, ChunkId, DatasetId, hex_id, parse_hex_id};
use crate::text::parse_digits;

/// Chunks that are being downloaded, one directory each. Glob patterns for published chunks do not match these.
pub(crate) const STAGING: &str = ".staging";
/// Deleted chunks whose files are about to be removed.
pub(crate) const TRASH: &str = ".trash";
/// Corrupt chunks, kept for inspection.
pub(crate) const QUARANTINE: &str = ".quarantine";
/// Leases (durable pins that expire), one file each.
pub(crate) const LEASES: &str = ".leases";
/// An empty marker file for each chunk that is still on disk but must not be read, named by the chunk's id.
pub(crate) const HIDDEN: &str = ".hidden";
/// The file whose lock marks the owner of the data directory.
pub(crate) const LOCK: &str = "LOCK";
/// The directory of the index.
pub(crate) const CATALOGUE: &str = ".catalogue";
/// The snapshot of the index.
pub(crate) const SNAPSHOT: &str = ".catalogue/snapshot";
/// The journal of changes since the snapshot, in [`CATALOGUE`]. Its full name is `journal.<generation>`.
pub(crate) const JOURNAL: &str = "journal";
/// The names of datasets.
pub(crate) const NAMES: &str = ".catalogue/names";
/// The mount points of the data manager's data directories.
pub(crate) const MOUNTS: &str = ".catalogue/mounts";
/// The part map in a chunk's staging directory, which lists the downloaded segments.
pub(crate) const PARTS: &str = "_parts";
/// The manifest of a chunk, in its directory.
pub(crate) const MANIFEST: &str = "_chunk.json";

/// The information in a chunk's path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChunkKey {
    pub(crate) dataset_id: DatasetId,
    pub(crate) range: BlockRange,
    pub(crate) id: ChunkId,
}

/// The information in the path of a chunk in another program's layout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ForeignChunk {
    pub(crate) dataset: ForeignDataset,
    pub(crate) range: BlockRange,
    /// The part of the path after the dataset, which identifies the chunk there.
    pub(crate) label: String,
}

/// A dataset, as another program names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ForeignDataset {
    /// A dataset id.
    Id(DatasetId),
    /// A name such as `s3://ethereum-mainnet-1`.
    Name(String),
}

/// Returns a chunk's path, relative to its data directory. The range must not be empty.
pub(crate) fn chunk_path(dataset_id: &DatasetId, range: &BlockRange, id: &ChunkId) -> PathBuf {
    // Paths have the inclusive last block, because people and query engines filter by it.
    let last = range.end.saturating_sub(1);
    PathBuf::from(format!(
        "dataset_id={}/first_block={}/last_block={last}/chunk={}",
        hex_id(dataset_id),
        range.start,
        hex_id(id),
    ))
}

/// Parses the result of [`chunk_path`]. Only the canonical spelling is accepted, so that a chunk has exactly one path.
pub(crate) fn parse_chunk_path(path: &Path) -> Option<ChunkKey> {
    let mut parts = path.to_str()?.split('/');
    let dataset_id = parse_id(parts.next()?.strip_prefix("dataset_id=")?)?;
    let first = unpadded_number(parts.next()?.strip_prefix("first_block=")?)?;
    let last = unpadded_number(parts.next()?.strip_prefix("last_block=")?)?;
    let id = parse_id(parts.next()?.strip_prefix("chunk=")?)?;
    if parts.next().is_some() {
        return None;
    }
    Some(ChunkKey { dataset_id, range: half_open(first, last)?, id })
}

/// Returns the path of a chunk's staging directory, relative to its data directory.
pub(crate) fn staging_path(id: &ChunkId) -> PathBuf {
    Path::new(STAGING).join(hex_id(id))
}

/// Returns the path in [`TRASH`] or [`QUARANTINE`] to which a chunk's directory is moved. The number
/// distinguishes two copies of one id.
pub(crate) fn aside_path(parent: &str, id: &ChunkId, number: u64) -> PathBuf {
    Path::new(parent).join(format!("{}-{number}", hex_id(id)))
}

/// Parses the last part of an [`aside_path`].
pub(crate) fn parse_set_aside_name(name: &str) -> Option<(ChunkId, u64)> {
    let (id, number) = name.split_once('-')?;
    Some((parse_id(id)?, unpadded_number(number)?))
}

/// Parses `dataset_id=<hex>/block_range=<first>_<last>`. The last block is part of the chunk.
pub(crate) fn parse_seed_path(path: &Path) -> Option<ForeignChunk> {
    let (dataset, label) = path.to_str()?.split_once('/')?;
    let digits = dataset.strip_prefix("dataset_id=")?;
    if digits.starts_with("0x") || digits.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    let dataset_id = parse_hex_id(digits)?;
    let range = seed_blocks(label)?;
    Some(ForeignChunk { dataset: ForeignDataset::Id(dataset_id), range, label: label.to_string() })
}

fn seed_blocks(name: &str) -> Option<BlockRange> {
    let (first, last) = name.strip_prefix("block_range=")?.split_once('_')?;
    half_open(unpadded_number(first)?, unpadded_number(last)?)
}

/// Parses SQD's layout, `<base64url of the dataset's name>/<top>/<first>-<last>-<hash>`. `top` is a folder that
/// groups chunks, named by a block at or before their first ones. The numbers have at least ten digits, the last
/// block is inclusive, and the hash is a short string.
pub(crate) fn parse_sqd_path(path: &Path) -> Option<ForeignChunk> {
    let (dataset, label) = path.to_str()?.split_once('/')?;
    let name = String::from_utf8(URL_SAFE_NO_PAD.decode(dataset).ok()?).ok()?;
    if name.is_empty() || name.chars().any(char::is_control) {
        return None;
    }
    let (top, chunk) = label.split_once('/')?;
    let (range, _) = sqd_blocks_and_hash(chunk)?;
    let fits_top_folder = padded_number(top)? <= range.start;
    fits_top_folder.then(|| ForeignChunk {
        dataset: ForeignDataset::Name(name),
        range,
        label: label.to_string(),
    })
}

fn sqd_blocks_and_hash(name: &str) -> Option<(BlockRange, &str)> {
    let mut parts = name.splitn(3, '-');
    let range = half_open(padded_number(parts.next()?)?, padded_number(parts.next()?)?)?;
    let hash = parts.next()?;
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-';
    ((1..=64).contains(&hash.len()) && hash.bytes().all(is_word)).then_some((range, hash))
}

/// Returns the path of a foreign chunk in the parent directory `folder`. `hash` is the end of its name in SQD's
/// layout, and is empty in the seed layout.
pub(crate) fn foreign_path(folder: &str, range: &BlockRange, hash: &str) -> String {
    let first = range.start;
    let last = range.end.saturating_sub(1);
    match hash {
        "" => format!("{folder}/block_range={first}_{last}"),
        hash => format!("{folder}/{first:010}-{last:010}-{hash}"),
    }
}

/// Splits a path into its folder and its hash. This is the inverse of [`foreign_path`].
pub(crate) fn split_foreign_path<'a>(path: &'a str, range: &BlockRange) -> Option<(&'a str, &'a str)> {
    let (folder, name) = path.rsplit_once('/')?;
    let (parsed_range, hash) =
        seed_blocks(name).map(|parsed_range| (parsed_range, "")).or_else(|| sqd_blocks_and_hash(name))?;
    (parsed_range == *range).then_some((folder, hash))
}

/// Converts an inclusive range to a half-open one. Returns `None` if it is empty, or if `last` is `u64::MAX`.
pub(crate) fn half_open(first: u64, last: u64) -> Option<BlockRange> {
    let end = last.checked_add(1)?;
    (first < end).then_some(first..end)
}

/// Parses an id in a path, such as the last part of a [`staging_path`] or a name in [`HIDDEN`]. Only lower
/// case digits after `0x` are accepted.
pub(crate) fn parse_id(text: &str) -> Option<[u8; 32]> {
    if !text.starts_with("0x") || text.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return None;
    }
    parse_hex_id(text)
}

/// Parses a number without leading zeros.
fn unpadded_number(text: &str) -> Option<u64> {
    let is_padded = text.len() > 1 && text.starts_with('0');
    if is_padded { None } else { parse_digits(text) }
}

/// Parses a number with at least ten digits. It may begin with zeros only if it has exactly ten.
fn padded_number(text: &str) -> Option<u64> {
    let is_padded_too_far = text.len() > 10 && text.starts_with('0');
    if text.len() < 10 || is_padded_too_far { None } else { parse_digits(text) }
}

#[cfg(test)]
#[path = "../../tests/unit/layout.rs"]
mod tests;
