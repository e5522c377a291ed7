//! Detects conflicts: a request that reuses the id of a known chunk for different content. Pure.

use crate::catalogue::entry::{Content, WantedChunk};
use crate::data_chunk::{ChunkId, hex_id};
use crate::error::{Error, ErrorKind, Result};
use crate::file_spec::CheckedChunk;

/// Checks that everything except the URLs is the same, because an id stands for immutable content.
pub(super) fn same_content(id: &ChunkId, existing: &Content, requested: &Content) -> Result<()> {
    if existing == requested {
        return Ok(());
    }
    Err(conflict(id, &format!("already exists as {existing}, but was requested as {requested}: {NEW_ID}")))
}

/// Checks that the size of the requested chunk is that of the chunk on disk. Only possible if the descriptor
/// has the size of every file.
pub(super) fn same_bytes(id: &ChunkId, existing: u64, requested: &WantedChunk) -> Result<()> {
    match requested.bytes() {
        Some(bytes) if bytes != existing => Err(conflict(
            id,
            &format!("already exists with {existing} bytes, but was requested with {bytes}: {NEW_ID}"),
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
    let other = existing.files.iter().zip(&requested.files).find(|(existing, requested)| {
        differ(existing.size, requested.size)
            || differ(existing.sha256, requested.sha256)
            || (existing.algorithm() == requested.algorithm() && differ(existing.sum, requested.sum))
    });
    let Some((file, _)) = other else { return Ok(()) };
    let what = format!(
        "was requested earlier with a different size or digest for {}: chunks are immutable; if the \
         earlier request was wrong, delete the chunk first",
        file.name
    );
    Err(conflict(id, &what))
}
