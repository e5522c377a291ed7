//! Parses listings of SQD's buckets, whose layout is `<top>/<first>-<last>-<hash>/<table>.parquet`. Numbers have at
//! least ten digits, and the last block is inclusive.
//!
//! Chunks without `blocks.parquet` are skipped as incomplete, because SQD's writer uploads that file last.

use std::collections::BTreeMap;
use std::ops::Range;

use url::Url;

use super::descriptor;
use data_manager::data_source::Listed;
use data_manager::dataset::Dataset;
use data_manager::descriptor::{CHUNKS_MAX, Descriptor, FILES_MAX, check_file_name};

/// A chunk is complete if it has this file.
const LAST_FILE: &str = "blocks.parquet";

/// The chunks found in the object listing of one SQD dataset, and the anomalies in that listing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    /// The complete chunks, sorted by first block.
    pub(crate) chunks: Vec<Descriptor>,
    /// Paths of chunks without `blocks.parquet`.
    pub(crate) incomplete: Vec<String>,
    /// The number of objects that belong to no chunk, and the path of the first such object.
    pub(crate) foreign: usize,
    pub(crate) foreign_example: Option<String>,
    /// Blocks between the first and the last chunk that no chunk holds.
    pub(crate) gaps: Vec<Range<u64>>,
    /// How many chunks begin before the previous one ends.
    pub(crate) overlaps: usize,
}

/// Groups the listed objects of one dataset into chunk descriptors.
pub(crate) fn read_listing(
    dataset: &Dataset,
    objects: impl IntoIterator<Item = Listed>,
) -> Result<Listing, String> {
    let mut listing = Listing::default();
    let mut chunks: BTreeMap<(u64, u64, String), BTreeMap<String, String>> = BTreeMap::new();
    for object in objects {
        let Some((chunk_path, range, name)) = split_path(&object.path) else {
            listing.foreign += 1;
            listing.foreign_example.get_or_insert(object.path);
            continue;
        };
        let files = chunks.entry((range.start, range.end, chunk_path)).or_default();
        files.insert(name, with_size(object.url, object.size));
        if files.len() > FILES_MAX {
            return Err(format!("chunk {}: more than {FILES_MAX} files", object.path));
        }
        if chunks.len() > CHUNKS_MAX {
            return Err(format!("more than {CHUNKS_MAX} chunks: list a part of the dataset"));
        }
    }

    let mut covered_to: Option<u64> = None;
    for ((start, end, path), files) in chunks {
        if !files.contains_key(LAST_FILE) {
            listing.incomplete.push(path);
            continue;
        }
        match covered_to {
            Some(covered) if start > covered => listing.gaps.push(covered..start),
            Some(covered) if start < covered => listing.overlaps += 1,
            _ => {}
        }
        covered_to = Some(covered_to.map_or(end, |covered| covered.max(end)));
        listing.chunks.push(descriptor(dataset, &path, start..end, files));
    }
    Ok(listing)
}

/// Returns the half-open range of blocks in `<top>/<first>-<last>-<hash>`, which may end with `-<word>`.
/// Returns `None` for anything else.
pub(crate) fn parse_chunk_path(path: &str) -> Option<Range<u64>> {
    let (top, name) = path.split_once('/')?;
    parse_padded_number(top)?;
    let mut parts = name.split('-');
    let first = parse_padded_number(parts.next()?)?;
    let last = parse_padded_number(parts.next()?)?;
    let hash = parts.next()?;
    let hash_is_short =
        (5..=8).contains(&hash.len()) && hash.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let is_word = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !parts.all(is_word) || !hash_is_short || first > last {
        return None;
    }
    Some(first..last.checked_add(1)?)
}

/// Splits the path of a chunk's file into the chunk's path, its block range, and the file name.
fn split_path(path: &str) -> Option<(String, Range<u64>, String)> {
    let (chunk_path, name) = path.rsplit_once('/')?;
    let range = parse_chunk_path(chunk_path)?;
    let is_table = name.strip_suffix(".parquet").is_some_and(|table| !table.is_empty());
    (is_table && check_file_name(name).is_ok()).then(|| (chunk_path.to_string(), range, name.to_string()))
}

/// Parses a number that is zero-padded to ten digits. A longer number must have no leading zero.
fn parse_padded_number(text: &str) -> Option<u64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit());
    let padded_too_far = text.len() > 10 && text.starts_with('0');
    if !plain || text.len() < 10 || padded_too_far { None } else { text.parse().ok() }
}

/// Adds `#size=` to the URL, so that the download detects a truncated body early and can show its total size.
pub(super) fn with_size(mut url: Url, size: Option<u64>) -> String {
    if let Some(size) = size {
        url.set_fragment(Some(&format!("size={size}")));
    }
    url.into()
}

#[cfg(test)]
mod tests;
