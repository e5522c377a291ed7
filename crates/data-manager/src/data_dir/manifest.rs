//! `_chunk.json`: the manifest that the data manager writes into the directory of each published chunk. It lists the
//! files with their sizes and digests, so that the chunk can be verified, and the index can be rebuilt from the
//! directories.
//!
//! Other programs may read it too. It ends in its own checksum, which is verified before anything else is read.

use std::io;
use std::path::Path;

use host::Disk;
use serde::{Deserialize, Serialize};
use url::Url;
use versioned::{DecodeError, Format};

use crate::data_chunk::{BlockRange, ChunkId, DatasetId, hex_id, parse_hex_id};
use crate::data_dir::reading::read_file;
use crate::data_source::redacted;
use crate::digest::{Algorithm, Checksum, parse_hex_digest};
use crate::file_name::check_file_names;
use crate::io_errors;
use crate::on_disk::layout;
use crate::on_disk::record::Record;
use crate::on_disk::summed_json::{check_sum, encode_with_sum};
use crate::text::quoted;

/// Version 1 requires a BLAKE3 digest of every file.
const FORMAT: Format = Format { name: "chunk manifest", key: "format", newest: 2 };
/// Twice the length of a manifest with 64 files and the longest names and URLs.
const BYTES_MAX: usize = 1 << 20;
/// A longer URL is left out of the manifest.
const URL_BYTES_MAX: usize = 4096;

/// The contents of a published chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) id: ChunkId,
    pub(crate) dataset_id: DatasetId,
    /// Not empty.
    pub(crate) block_range: BlockRange,
    /// 1 to 64, sorted by name.
    pub(crate) files: Vec<ManifestFile>,
    /// Unix time in seconds.
    pub(crate) published_unix: u64,
}

/// One file of a published chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ManifestFile {
    pub(crate) name: String,
    pub(crate) size: u64,
    pub(crate) sum: Checksum,
    pub(crate) sha256: Option<[u8; 32]>,
    /// The URL that the file came from, without query and user information.
    pub(crate) url: Option<String>,
}

impl ManifestFile {
    /// Returns the URL to store in a manifest, or `None` if it is too long.
    pub(crate) fn kept_url(url: &Url) -> Option<String> {
        Some(redacted(url)).filter(|kept| kept.len() <= URL_BYTES_MAX)
    }
}

/// The JSON form of a [`Manifest`].
#[derive(Serialize, Deserialize)]
struct Document {
    format: u32,
    id: String,
    dataset_id: String,
    first_block: u64,
    last_block: u64,
    files: Vec<DocumentFile>,
    published_unix: u64,
}

#[derive(Serialize, Deserialize)]
struct DocumentFile {
    name: String,
    size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    blake3: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    xxh3: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sha256: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
}

impl Manifest {
    /// Reads and checks the manifest in a chunk's directory.
    pub(crate) fn read(disk: &Disk, chunk: &Path) -> io::Result<Manifest> {
        let bytes = read_file(disk, &chunk.join(layout::MANIFEST), BYTES_MAX as u64 + 1)?;
        Manifest::decode(&bytes).map_err(|error| match error {
            DecodeError::Corrupt(reason) => io_errors::invalid(reason),
            // This kind proves no corruption, so the chunk is left as it is.
            DecodeError::Newer(format) => io::Error::new(io::ErrorKind::Unsupported, format),
        })
    }

    /// Returns the chunk's index record. The manifest stores neither `dir`, the position of the data directory, nor
    /// `sequence`, the chunk's number in the order of publication.
    pub(crate) fn record(&self, dir: u16, sequence: u64) -> Record {
        let names: Vec<&str> = self.files.iter().map(|file| file.name.as_str()).collect();
        Record {
            id: self.id,
            dataset_id: self.dataset_id,
            block_range: self.block_range.clone(),
            bytes: self.files.iter().map(|file| file.size).fold(0, u64::saturating_add),
            names: names.join("/").into(),
            dir,
            sequence,
            foreign_path: None,
        }
    }

    /// Returns the manifest as pretty-printed JSON. The encoding is deterministic.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let document = Document {
            format: FORMAT.newest,
            id: hex_id(&self.id),
            dataset_id: hex_id(&self.dataset_id),
            first_block: self.block_range.start,
            last_block: self.block_range.end.saturating_sub(1),
            files: self.files.iter().map(DocumentFile::of).collect(),
            published_unix: self.published_unix,
        };
        encode_with_sum(&document)
    }

    /// Parses a document. The error says what is wrong with it.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Manifest, DecodeError> {
        if bytes.len() > BYTES_MAX {
            return Err(format!("it has {} bytes, and at most {BYTES_MAX} are read", bytes.len()).into());
        }

        check_sum(bytes)?;
        let document: Document = FORMAT.decode(bytes)?;

        let id = parse_hex_id(&document.id).ok_or("its id is not 64 hex digits")?;
        let dataset_id = parse_hex_id(&document.dataset_id).ok_or("its dataset_id is not 64 hex digits")?;
        let first = document.first_block;
        let last = document.last_block;
        let block_range = layout::half_open(first, last)
            .ok_or_else(|| format!("the blocks {first} to {last} are not a range"))?;

        check_file_names(document.files.iter().map(|file| file.name.as_str()))?;
        if !document.files.is_sorted_by(|left, right| left.name < right.name) {
            return Err("its files are not sorted by name".into());
        }
        if document.files.iter().map(|file| file.size).try_fold(0u64, u64::checked_add).is_none() {
            return Err("the sizes of its files add up to more than 2^64 bytes".into());
        }
        let files = document.files.into_iter().map(DocumentFile::checked).collect::<Result<_, String>>()?;
        Ok(Manifest { id, dataset_id, block_range, files, published_unix: document.published_unix })
    }
}

impl DocumentFile {
    fn of(file: &ManifestFile) -> DocumentFile {
        let hex_sum_if = |algorithm| (file.sum.algorithm() == algorithm).then(|| file.sum.to_string());
        DocumentFile {
            name: file.name.clone(),
            size: file.size,
            blake3: hex_sum_if(Algorithm::Blake3),
            xxh3: hex_sum_if(Algorithm::Xxh3),
            sha256: file.sha256.as_ref().map(hex::encode),
            url: file.url.clone(),
        }
    }

    fn checked(self) -> Result<ManifestFile, String> {
        let describe_error = |what: &str| format!("the {what} of {}", quoted(&self.name));
        let sum = match (&self.blake3, &self.xxh3) {
            (Some(text), None) => {
                parse_hex_digest(text).map(Checksum::Blake3).ok_or("blake3 is not 64 hex digits")
            }
            (None, Some(text)) => {
                parse_hex_digest(text).map(Checksum::Xxh3).ok_or("xxh3 is not 32 hex digits")
            }
            _ => Err("sum is not one of blake3 and xxh3"),
        };
        let sha256 =
            self.sha256.as_deref().map(|text| parse_hex_digest(text).ok_or("sha256 is not 64 hex digits"));
        let sum = sum.map_err(describe_error)?;
        let sha256 = sha256.transpose().map_err(describe_error)?;
        Ok(ManifestFile { name: self.name, size: self.size, sum, sha256, url: self.url })
    }
}

#[cfg(test)]
#[path = "../../tests/unit/manifest.rs"]
mod tests;
