//! Parses the manifest of a data portal: JSON that lists the files of one dataset, each with a block range in its name.
//!
//! Manifests that list other manifests are rejected, and so are files that are not partitioned by block range.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use url::Url;

use super::descriptor;
use super::sqd::with_size;
use data_manager::dataset::Dataset;
use data_manager::descriptor::{CHUNKS_MAX, Descriptor, check_file_name, parse_descriptors};

/// The size limit of a manifest.
pub(crate) const MANIFEST_BYTES_MAX: usize = 64 << 20;

/// The contents of a manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    /// One chunk descriptor for each file of the manifest, sorted by first block.
    pub(crate) chunks: Vec<Descriptor>,
    /// How many files have a digest that cannot be checked, because it is MD5.
    pub(crate) unchecked_digests: usize,
}

#[derive(Deserialize)]
struct ManifestDocument {
    name: Option<String>,
    files: Option<Vec<FileEntry>>,
    /// Present only in a global manifest, which lists other manifests.
    datasets: Option<BTreeMap<String, Box<RawValue>>>,
}

#[derive(Deserialize)]
struct FileEntry {
    name: String,
    #[serde(default, deserialize_with = "size")]
    n_bytes: Option<u64>,
    hash: Option<String>,
}

/// Deserializes a byte count. Also accepts a string or `1024.0`, which spreadsheets and scripts write.
fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let value = Option::<serde_json::Value>::deserialize(deserializer)?;
    let Some(value) = value.filter(|value| !value.is_null()) else { return Ok(None) };
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let integer = text.trim().trim_end_matches('0').strip_suffix('.').unwrap_or(text.trim());
    integer.parse().map(Some).map_err(|_| D::Error::custom(format!("{text} is not a number of bytes")))
}

/// Creates one chunk descriptor for each file of a manifest. `dataset` overrides the manifest's dataset name. `base` is
/// the URL of the files' directory, and ends in `/`.
pub(crate) fn read_manifest(text: &[u8], dataset: Option<&Dataset>, base: &Url) -> Result<Manifest, String> {
    if text.len() > MANIFEST_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", MANIFEST_BYTES_MAX >> 20));
    }

    let document: ManifestDocument =
        serde_json::from_slice(text).map_err(|error| match parse_descriptors(text) {
            Ok(found) if !found.is_empty() => {
                "it contains chunk descriptors: pass it to `loghold chunk get` instead".to_string()
            }
            _ if std::str::from_utf8(text).is_err() => {
                "it is not a UTF-8 manifest: save it as UTF-8".to_string()
            }
            _ => format!("it is not a JSON manifest: {error}"),
        })?;
    let Some(entries) = document.files else {
        return Err(no_files_message(document.datasets));
    };
    if entries.len() > CHUNKS_MAX {
        return Err(format!("it lists more than {CHUNKS_MAX} files"));
    }

    let dataset = match (dataset, document.name) {
        (Some(dataset), _) => dataset.clone(),
        (None, Some(name)) => Dataset::parse(&name)?,
        (None, None) => return Err("it has no name: give one with --dataset".to_string()),
    };

    let mut unchecked_digests = 0;
    let mut chunks = Vec::with_capacity(entries.len());
    for entry in entries {
        unchecked_digests += usize::from(entry.hash.is_some());
        chunks.push(chunk_descriptor(&dataset, &entry, base)?);
    }

    chunks.sort_by_key(|chunk| chunk.block_range.start);
    let overlapping = chunks.windows(2).find_map(|pair| match pair {
        [previous, next] if previous.block_range.end > next.block_range.start => next.files.keys().next(),
        _ => None,
    });
    match overlapping {
        Some(name) => Err(format!("{name} is listed twice or overlaps the file before it")),
        None => Ok(Manifest { chunks, unchecked_digests }),
    }
}

fn no_files_message(datasets: Option<BTreeMap<String, Box<RawValue>>>) -> String {
    const SHOWN_MAX: usize = 8;
    match datasets {
        None => "it lists no files: a manifest has `files` with `name` and `n_bytes`".to_string(),
        Some(datasets) => {
            let names: Vec<String> =
                datasets.keys().take(SHOWN_MAX).map(|name| format!("{name:?}")).collect();
            format!(
                "it is a global manifest, which lists datasets instead of files: import the manifest of \
                 one of {}",
                names.join(", ")
            )
        }
    }
}

fn chunk_descriptor(dataset: &Dataset, entry: &FileEntry, base: &Url) -> Result<Descriptor, String> {
    let name = &entry.name;
    check_file_name(name)?;
    let block_range = parse_block_range(name)?;
    let url = base
        .join(name)
        .map_err(|problem| format!("{name}: cannot build a URL from this name ({problem})"))?;
    let files = BTreeMap::from([(name.clone(), with_size(url, entry.n_bytes))]);
    Ok(descriptor(dataset, name, block_range, files))
}

/// Parses the inclusive range in `<dataset>__v<version>__<first>_to_<last>.parquet`, and returns it half-open.
fn parse_block_range(name: &str) -> Result<Range<u64>, String> {
    let (first, last) = name
        .strip_suffix(".parquet")
        .and_then(|stem| stem.rsplit_once("__"))
        .and_then(|(_, bounds)| bounds.split_once("_to_"))
        .ok_or_else(|| format!("{name}: its name does not end in __<first>_to_<last>.parquet"))?;
    if first.starts_with("0x") || last.starts_with("0x") {
        return Err(format!(
            "{name}: the file is partitioned by key ({first} to {last}) instead of by block range, so it \
             belongs to no chunk"
        ));
    }
    let number = |text: &str| {
        if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse::<u64>().ok() } else { None }
    };
    match (number(first), number(last).and_then(|last| last.checked_add(1))) {
        (Some(start), Some(end)) if start < end => Ok(start..end),
        _ => Err(format!("{name}: {first} to {last} is not a range of blocks")),
    }
}

#[cfg(test)]
mod tests;
