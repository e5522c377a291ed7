//! Validates a chunk *descriptor*, the `DataChunk` with which a caller requests a download. The result is a
//! `CheckedChunk`, which the rest of the crate uses.
//!
//! The descriptor gives each file a *location*: a URL or a path. A URL's fragment may have the expected size and
//! digests, as in `#size=1024&sha256=<hex>`.

use std::path::{Component, Path};

use url::Url;

use crate::data_chunk::{BlockRange, ChunkId, DataChunk, DatasetId, hex_id};
use crate::data_source::redacted;
use crate::digest::{Algorithm, Checksum, parse_hex_digest};
use crate::error::{Error, ErrorKind, Result};
use crate::file_name::{check_file_name, check_file_names};
use crate::text::{parse_digits, quoted};

/// The longest URL, in bytes. Presigned URLs with session tokens reach about 4 KiB.
pub(crate) const URL_BYTES_MAX: usize = 16 << 10;

const ADVICE: &str = "give an absolute URL such as https://data.example/blocks.parquet";

/// Follows [`ADVICE`] for a location that may be meant as a path.
const PATH_ADVICE: &str = "(in Rust, DataManagerImpl::local also accepts the path of a local file)";

/// How a location without a URL scheme is interpreted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Paths {
    /// An absolute path stands for a file URL, so `#` starts its fragment. Other paths are rejected.
    #[default]
    AsUrls,
    /// Every path is accepted, and all its characters are literal.
    Literal,
}

/// One file of a chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileSpec {
    pub(crate) name: String,
    /// Without a fragment.
    pub(crate) url: Url,
    pub(crate) size: Option<u64>,
    pub(crate) sha256: Option<[u8; 32]>,
    /// The expected checksum, which the download verifies: the BLAKE3 digest in the descriptor, or the checksum
    /// recorded when the file was published earlier.
    pub(crate) sum: Option<Checksum>,
}

/// A chunk's descriptor that has passed all checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CheckedChunk {
    pub(crate) id: ChunkId,
    pub(crate) dataset_id: DatasetId,
    /// Not empty.
    pub(crate) block_range: BlockRange,
    /// 1 to 64 files, sorted by name, without duplicates. The sum of the known sizes fits in a `u64`.
    pub(crate) files: Vec<FileSpec>,
}

impl CheckedChunk {
    /// Returns whether this descriptor has a size or a digest that the other descriptor of the chunk lacks.
    pub(crate) fn has_more_checks_than(&self, other: &CheckedChunk) -> bool {
        self.files.iter().zip(&other.files).any(|(own, other)| {
            (own.size.is_some() && other.size.is_none())
                || (own.sha256.is_some() && other.sha256.is_none())
                // `None` is less than XXH3, which is less than BLAKE3.
                || own.sum.map(|sum| sum.algorithm()) > other.sum.map(|sum| sum.algorithm())
        })
    }
}

/// Checks a descriptor.
///
/// # Errors
/// Returns [`ErrorKind::Invalid`] with the chunk, the file and the rule that is broken.
pub(crate) fn checked_chunk(chunk: DataChunk, paths: Paths) -> Result<CheckedChunk> {
    let id = chunk.id;
    check(chunk, paths)
        .map_err(|reason| Error::new(ErrorKind::Invalid, format!("chunk {}: {reason}", hex_id(&id))))
}

fn check(chunk: DataChunk, paths: Paths) -> std::result::Result<CheckedChunk, String> {
    let DataChunk { id, dataset_id, block_range, files } = chunk;
    if block_range.is_empty() {
        return Err(format!(
            "the block range {}..{} is empty: its end is the block after the last",
            block_range.start, block_range.end,
        ));
    }

    check_file_names(files.keys().map(String::as_str))?;
    let specs = files.iter().map(|(name, url_text)| FileSpec::parse(name, url_text, paths));
    let mut specs = specs.collect::<std::result::Result<Vec<_>, String>>()?;
    specs.sort_unstable_by(|left, right| left.name.cmp(&right.name));

    let sizes = specs.iter().filter_map(|spec| spec.size);
    if sizes.into_iter().try_fold(0u64, u64::checked_add).is_none() {
        return Err("the sizes of its files add up to more than 2^64 bytes".to_string());
    }
    Ok(CheckedChunk { id, dataset_id, block_range, files: specs })
}

impl FileSpec {
    /// Parses a file's name and URL. The URL's fragment may contain the file's size and digests.
    ///
    /// A path becomes a file URL, which is only fetched if local files are allowed.
    pub(crate) fn parse(name: &str, url_text: &str, paths: Paths) -> std::result::Result<FileSpec, String> {
        check_file_name(name)?;
        let with_file_name = |reason: String| format!("file {}: {reason}", quoted(name));
        if url_text.len() > URL_BYTES_MAX {
            return Err(with_file_name(format!("its URL has more than {URL_BYTES_MAX} bytes")));
        }

        let (url, fragment) = if paths == Paths::Literal && is_path(url_text) {
            (literal_path(url_text).map_err(with_file_name)?, None)
        } else {
            let (location, fragment) = url_text.split_once('#').unzip();
            (parse_location(location.unwrap_or(url_text)).map_err(with_file_name)?, fragment)
        };
        if url.as_str().len() > URL_BYTES_MAX {
            return Err(with_file_name(format!(
                "its URL has more than {URL_BYTES_MAX} bytes when it is encoded"
            )));
        }

        let mut spec = FileSpec { name: name.to_string(), url, size: None, sha256: None, sum: None };
        if let Some(fragment) = fragment {
            let advice = if url_text.starts_with('/') {
                "; if `#` is part of the path, use a file:// URL with %23 or, in Rust, DataManagerImpl::local"
            } else {
                ""
            };
            spec.read_fragment(fragment)
                .map_err(|reason| with_file_name(format!("{}: {reason}{advice}", redacted(&spec.url))))?;
        }
        Ok(spec)
    }

    /// Returns whether the descriptor has a digest of the file. If so, the source's `ETag` is irrelevant.
    pub(crate) fn has_digest(&self) -> bool {
        self.sha256.is_some() || self.sum.is_some()
    }

    /// Returns the algorithm for the checksums of the file's segments.
    pub(crate) fn algorithm(&self) -> Algorithm {
        self.sum.map_or(Algorithm::Xxh3, |sum| sum.algorithm())
    }

    /// Sets the size and digests from a URL's fragment.
    fn read_fragment(&mut self, fragment: &str) -> std::result::Result<(), String> {
        for pair in fragment.split('&') {
            // The pair is left out of the message: without a `=` it may be anything, even a secret.
            let (key, value) = pair.split_once('=').ok_or_else(|| {
                "after `#`, expected sha256=<hex>, blake3=<hex> or size=<bytes>, joined by `&`".to_string()
            })?;
            match key {
                "size" => set_once(&mut self.size, key, parse_digits(value))?,
                "sha256" => set_once(&mut self.sha256, key, parse_hex_digest(value))?,
                "blake3" => set_once(&mut self.sum, key, parse_hex_digest(value).map(Checksum::Blake3))?,
                _ => {
                    let key = quoted(key);
                    return Err(format!("the key {key} after `#` is not one of sha256, blake3, size"));
                }
            }
        }
        Ok(())
    }
}

/// Stores the parsed value of a fragment's key. `value` is `None` if it could not be parsed.
fn set_once<T>(slot: &mut Option<T>, key: &str, value: Option<T>) -> std::result::Result<(), String> {
    if slot.is_some() {
        return Err(format!("the key {key} appears twice after `#`"));
    }
    let expected = if key == "size" { "a number of bytes" } else { "64 hex digits" };
    *slot = Some(value.ok_or_else(|| format!("the value of {key} after `#` is not {expected}"))?);
    Ok(())
}

/// Returns whether a location is a path: it is not empty, and does not start with `SCHEME://`.
fn is_path(text: &str) -> bool {
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|first: char| first.is_ascii_alphabetic())
            && scheme
                .chars()
                .all(|character| character.is_ascii_alphanumeric() || matches!(character, '+' | '-' | '.'))
    };
    // The URL parser ignores leading whitespace.
    !text.is_empty() && !text.trim_start().split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme))
}

/// Returns the file URL of a path, without touching the disk. A `..` stays in the URL for the operating system to
/// resolve, because the component before it may be a symbolic link.
fn literal_path(text: &str) -> std::result::Result<Url, String> {
    let path = std::path::absolute(text)
        .map_err(|error| format!("cannot resolve its path against the working directory: {error}"))?;
    Url::from_file_path(path).map_err(|()| format!("its path cannot be written as a URL: {ADVICE}"))
}

/// Parses a URL or an absolute path. Errors omit the text, because credentials can only be redacted from a valid URL.
fn parse_location(text: &str) -> std::result::Result<Url, String> {
    if text.is_empty() {
        return Err(format!("its URL is empty: {ADVICE} {PATH_ADVICE}"));
    }
    if text.starts_with('/') {
        return parse_path(text);
    }

    let url = Url::parse(text).map_err(|error| match error {
        url::ParseError::RelativeUrlWithoutBase => format!("its URL is relative: {ADVICE} {PATH_ADVICE}"),
        other => format!("its URL cannot be read ({other}): {ADVICE}"),
    })?;

    // The parser is lenient: it would read `file:a` as the path `/a`, and `https:a` as the host `a`.
    if !text.trim_start().get(url.scheme().len()..).is_some_and(|rest| rest.starts_with("://")) {
        return Err(format!("its URL has no `://` after {}: {ADVICE}", quoted(url.scheme())));
    }
    if url.scheme() == "file" && url.host().is_some() {
        return Err("a file URL has three slashes, and no host, before the path".to_string());
    }
    Ok(url)
}

/// Returns the file URL of an absolute path, which must not contain `..`.
fn parse_path(text: &str) -> std::result::Result<Url, String> {
    if text.starts_with("//") {
        return Err(format!("its URL begins with `//` and names no scheme: {ADVICE}"));
    }
    let path = Path::new(text);
    if path.components().any(|component| component == Component::ParentDir) {
        return Err(format!("its path contains `..`: {ADVICE} {PATH_ADVICE}"));
    }
    Url::from_file_path(path).map_err(|()| format!("its path cannot be written as a URL: {ADVICE}"))
}

#[cfg(test)]
#[path = "../tests/unit/file_spec.rs"]
mod tests;
