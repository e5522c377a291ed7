//! Detects conflicts: a download request that reuses the id of a known chunk for different content. Chunks are
//! immutable, so the catalogue rejects such a request. A *descriptor* is the request's list of files, each with a URL
//! and optionally a size and digests.

use crate::catalogue::entry::{Content, WantedChunk};
use crate::data_chunk::{ChunkId, hex_id};
use crate::error::{Error, ErrorKind, Result};
use crate::file_spec::CheckedChunk;

/// Fails unless dataset, block range and file names are the same.
pub(super) fn same_content(id: &ChunkId, existing: &Content, requested: &Content) -> Result<()> {
    if existing == requested {
        return Ok(());
    }
    Err(conflict(id, &format!("already exists as {existing}, but was requested as {requested}: {NEW_ID}")))
}

/// Fails if the requested chunk has another size than the one on disk. Passes if the descriptor lacks a file's size.
pub(super) fn same_bytes(id: &ChunkId, existing_bytes: u64, requested: &WantedChunk) -> Result<()> {
    match requested.bytes() {
        Some(bytes) if bytes != existing_bytes => Err(conflict(
            id,
            &format!("already exists with {existing_bytes} bytes, but was requested with {bytes}: {NEW_ID}"),
        )),
        _ => Ok(()),
    }
}

const NEW_ID: &str = "chunks are immutable, so give the new content a new id";

fn conflict(id: &ChunkId, what: &str) -> Error {
    Error::new(ErrorKind::Conflict, format!("chunk {} {what}", hex_id(id)))
}

/// Checks that two descriptors of a chunk do not contradict each other. Their URLs may differ, and one may
/// lack sizes and digests that the other has, but those in both must be equal.
pub(super) fn same_files(id: &ChunkId, existing: &CheckedChunk, requested: &CheckedChunk) -> Result<()> {
    fn differ<T: PartialEq>(existing: Option<T>, requested: Option<T>) -> bool {
        existing.zip(requested).is_some_and(|(existing, requested)| existing != requested)
    }
    let first_mismatch = existing.files.iter().zip(&requested.files).find(|(existing, requested)| {
        differ(existing.size, requested.size)
            || differ(existing.sha256, requested.sha256)
            || (existing.algorithm() == requested.algorithm() && differ(existing.sum, requested.sum))
    });
    let Some((file, _)) = first_mismatch else { return Ok(()) };
    let what = format!(
        "was requested earlier with a different size or digest for {}: chunks are immutable; if the \
         earlier request was wrong, delete the chunk first",
        file.name
    );
    Err(conflict(id, &what))
}
