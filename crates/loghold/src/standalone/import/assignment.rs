//! Parses an assignment of the SQD network: a `FlatBuffer` (version 1) with datasets, their chunks, and the workers
//! that should hold them.
//!
//! Inconsistent chunks and URLs of local files are rejected.

use std::collections::{BTreeMap, HashSet};
use std::io::Read as _;
use std::ops::Range;

use cli::text::peer_id::PeerId;
use data_manager::dataset::Dataset;
use data_manager::descriptor::{Descriptor, FILES_MAX, check_file_name};
use sha2::{Digest, Sha256};
use url::Url;

use super::descriptor;
use super::flatbuffer::{ReadResult, Table, Vector, root};
use super::sqd::parse_chunk_path;

/// The size limit of a decompressed assignment, the SQD network's file that maps chunks to workers. One with 500,000
/// chunks has 80 MB.
pub(crate) const ASSIGNMENT_BYTES_MAX: u64 = 1 << 30;

/// The limit on the total length of the per-chunk worker lists that are read. In a `FlatBuffer` many chunks may point
/// to the same list, so the file size does not limit the work.
const WORKER_INDEXES_MAX: usize = 1 << 29;

const STRING_BYTES_MAX: usize = 1_024;

/// The vtable positions of the fields in the `FlatBuffers` schema of SQD's assignment files.
mod slot {
    pub(super) const DATASETS: usize = 0;
    pub(super) const WORKERS: usize = 1;
    pub(super) const DATASET_ID: usize = 0;
    pub(super) const DATASET_CHUNKS: usize = 1;
    pub(super) const CHUNK_FIRST_BLOCK: usize = 0;
    pub(super) const CHUNK_ID: usize = 1;
    pub(super) const CHUNK_DATASET_ID: usize = 2;
    pub(super) const CHUNK_DATASET_BASE_URL: usize = 6;
    pub(super) const CHUNK_BASE_URL: usize = 7;
    pub(super) const CHUNK_FILES: usize = 8;
    pub(super) const CHUNK_WORKERS: usize = 9;
    pub(super) const FILE_NAME: usize = 0;
    pub(super) const FILE_URL: usize = 1;
    pub(super) const WORKER_ID: usize = 0;
}

/// Decompresses a gzipped SQD assignment file. Uncompressed input is returned unchanged.
pub(crate) fn decompress(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return Ok(bytes);
    }
    let mut plain = Vec::new();
    flate2::read::MultiGzDecoder::new(bytes.as_slice())
        .take(ASSIGNMENT_BYTES_MAX + 1)
        .read_to_end(&mut plain)
        .map_err(|error| format!("the gzip data is corrupt: {error}"))?;
    if u64::try_from(plain.len()).is_ok_and(|len| len > ASSIGNMENT_BYTES_MAX) {
        return Err(format!("it decompresses to more than {} MiB", ASSIGNMENT_BYTES_MAX >> 20));
    }
    Ok(plain)
}

/// Checks a downloaded file against the digest in its name, `<time>_<SHA-256 in hex>.fb.gz`. Returns `None` if the name
/// has no digest.
pub(crate) fn verify_digest_in_name(name: &str, published: &[u8]) -> Option<Result<(), String>> {
    let stem = name.strip_suffix(".gz").unwrap_or(name);
    let stem = stem.strip_suffix(".fb").unwrap_or(stem);
    let (_, digest) = stem.rsplit_once('_')?;
    let expected = data_manager::data_chunk::parse_hex_id(digest)?;
    let actual: [u8; 32] = Sha256::digest(published).into();
    Some(if actual == expected {
        Ok(())
    } else {
        Err("its SHA-256 does not match the digest in its name: the file is corrupt or truncated".to_string())
    })
}

/// A zero-copy reader of an assignment, the SQD network's file that maps chunks to workers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Assignment<'a> {
    datasets: Vector<'a>,
    workers: Option<Vector<'a>>,
}

/// Selects which chunks are read from an SQD assignment file.
#[derive(Debug, Clone, Default)]
pub(crate) struct ChunkFilter {
    /// Only chunks of this dataset.
    pub(crate) dataset: Option<Dataset>,
    /// Only chunks of the worker with this index.
    pub(crate) worker: Option<u16>,
}

impl<'a> Assignment<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> ReadResult<Assignment<'a>> {
        let root = root(bytes)?;
        let datasets = root.table_vector(slot::DATASETS)?.ok_or("it has no datasets")?;
        Ok(Assignment { datasets, workers: root.table_vector(slot::WORKERS)? })
    }

    pub(crate) fn worker_count(&self) -> usize {
        self.workers.map_or(0, |workers| workers.len())
    }

    /// Returns a worker's index in the list of workers. Chunks refer to their workers by this index.
    pub(crate) fn worker_index(&self, peer: &PeerId) -> ReadResult<Option<u16>> {
        let Some(workers) = self.workers else { return Ok(None) };
        for (worker, number) in workers.iter_tables().zip(0..=u16::MAX) {
            if worker?.bytes(slot::WORKER_ID)? == Some(peer.0) {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }

    /// Returns the names of the first `count` datasets.
    pub(crate) fn dataset_names(&self, count: usize) -> ReadResult<Vec<&'a str>> {
        let names = self.datasets.iter_tables().take(count);
        names.map(|dataset| required_string(dataset?, slot::DATASET_ID, "a dataset's id")).collect()
    }

    /// Calls `visit` with each selected chunk, in file order, until it returns `false`. Returns the number of chunks
    /// skipped because their id has an unknown form, and the first such id.
    pub(crate) fn for_each_chunk(
        &self,
        selection: &ChunkFilter,
        mut visit: impl FnMut(Descriptor) -> bool,
    ) -> ReadResult<Option<(usize, String)>> {
        let mut indexes_left = WORKER_INDEXES_MAX;
        let mut skipped = None;

        for table in self.datasets.iter_tables() {
            let table = table?;
            let dataset = Dataset::parse(required_string(table, slot::DATASET_ID, "a dataset's id")?)?;
            if selection.dataset.as_ref().is_some_and(|wanted| wanted.id != dataset.id) {
                continue;
            }

            // Chunks may cover the same blocks, but duplicates are rejected: otherwise a small file could repeat one
            // chunk without limit.
            let mut seen_paths = HashSet::new();
            let Some(chunks) = table.table_vector(slot::DATASET_CHUNKS)? else { continue };
            for chunk in chunks.iter_tables() {
                let chunk = chunk?;
                if !is_selected(chunk, selection.worker, &mut indexes_left)? {
                    continue;
                }
                let path = required_string(chunk, slot::CHUNK_ID, "a chunk's id")?;
                if let Some(range) = parse_chunk_path(path) {
                    if !visit(chunk_descriptor(chunk, path, range, &dataset, &mut seen_paths)?) {
                        return Ok(skipped);
                    }
                } else {
                    let (count, _) = skipped.get_or_insert_with(|| (0, path.escape_debug().to_string()));
                    *count += 1;
                }
            }
        }
        Ok(skipped)
    }
}

fn is_selected(chunk: Table<'_>, worker: Option<u16>, indexes_left: &mut usize) -> ReadResult<bool> {
    let Some(worker) = worker else { return Ok(true) };
    let Some(indexes) = chunk.u16_vector(slot::CHUNK_WORKERS)? else { return Ok(false) };
    *indexes_left = indexes_left.checked_sub(indexes.len()).ok_or("its worker lists are too long")?;
    Ok(indexes.iter_u16().any(|index| index == worker))
}

fn chunk_descriptor<'a>(
    chunk: Table<'_>,
    path: &'a str,
    range: Range<u64>,
    dataset: &Dataset,
    seen_paths: &mut HashSet<&'a str>,
) -> ReadResult<Descriptor> {
    let shown = path.escape_debug();
    if chunk.u64(slot::CHUNK_FIRST_BLOCK)?.unwrap_or(0) != range.start {
        return Err(format!("chunk {shown}: its first block does not match its id"));
    }
    if required_string(chunk, slot::CHUNK_DATASET_ID, "a chunk's dataset")? != dataset.text() {
        return Err(format!("chunk {shown}: its dataset differs from the dataset that lists it"));
    }
    if !seen_paths.insert(path) {
        return Err(format!("chunk {shown}: it is listed twice"));
    }
    let files = file_urls(chunk).map_err(|problem| format!("chunk {shown}: {problem}"))?;
    Ok(descriptor(dataset, path, range, files))
}

fn file_urls(chunk: Table<'_>) -> ReadResult<BTreeMap<String, String>> {
    let base = required_string(chunk, slot::CHUNK_DATASET_BASE_URL, "its dataset's base URL")?;
    let base = join_url(
        &with_trailing_slash(base),
        &with_trailing_slash(required_string(chunk, slot::CHUNK_BASE_URL, "its base URL")?),
    )?;
    let list =
        chunk.table_vector(slot::CHUNK_FILES)?.filter(|list| list.len() > 0).ok_or("it has no files")?;
    if list.len() > FILES_MAX {
        return Err(format!("it has {} files, more than {FILES_MAX}", list.len()));
    }
    let mut files = BTreeMap::new();
    for file in list.iter_tables() {
        let file = file?;
        let name = required_string(file, slot::FILE_NAME, "a file's name")?;
        check_file_name(name)?;
        let url = join_url(base.as_str(), required_string(file, slot::FILE_URL, "a file's URL")?)?;
        // An SQD assignment file is untrusted input, so its chunk URLs must not make this machine read local files.
        if !matches!(url.scheme(), "http" | "https" | "s3" | "gs" | "az") {
            return Err(format!("{name}: the URL scheme {}: is not allowed in an assignment", url.scheme()));
        }
        if files.insert(name.to_string(), url.into()).is_some() {
            return Err(format!("{name} is listed twice"));
        }
    }
    Ok(files)
}

fn with_trailing_slash(text: &str) -> String {
    if text.ends_with('/') { text.to_string() } else { format!("{text}/") }
}

fn join_url(base: &str, relative: &str) -> ReadResult<Url> {
    Url::parse(base)
        .and_then(|base| base.join(relative))
        .map_err(|problem| format!("its base URL and file URLs do not form a valid URL ({problem})"))
}

fn required_string<'a>(table: Table<'a>, slot: usize, field: &str) -> ReadResult<&'a str> {
    table.string(slot, STRING_BYTES_MAX)?.ok_or_else(|| format!("{field} is missing"))
}

#[cfg(test)]
mod tests;
