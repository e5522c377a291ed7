//! Detects conflicts: a request that reuses the id of a known chunk for different content. Pure.

use crate::catalogue::entry::{Content, Wanted};
use crate::data_chunk::{ChunkId, hex_id};
use crate::error::{Error, ErrorKind, Result};
use crate::file_spec::CheckedChunk;

/// Checks that everything except the URLs is the same, because an id stands for immutable content.
pub(super) fn same_content(id: &ChunkId, here: &Content, asked: &Content) -> Result<()> {
    if here == asked {
        return Ok(());
    }
    Err(conflict(id, &format!("already exists as {here}, but was requested as {asked}: {NEW_ID}")))
}

/// Checks that the size of the requested chunk is that of the chunk on disk. Only possible if the descriptor
/// has the size of every file.
pub(super) fn same_bytes(id: &ChunkId, here: u64, asked: &Wanted) -> Result<()> {
    match asked.bytes() {
        Some(bytes) if bytes != here => Err(conflict(
            id,
            &format!("already exists with {here} bytes, but was requested with {bytes}: {NEW_ID}"),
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
pub(super) fn same_files(id: &ChunkId, here: &CheckedChunk, asked: &CheckedChunk) -> Result<()> {
    fn differ<T: PartialEq>(here: Option<T>, asked: Option<T>) -> bool {
        here.zip(asked).is_some_and(|(here, asked)| here != asked)
    }
    let other = here.files.iter().zip(&asked.files).find(|(here, asked)| {
        differ(here.size, asked.size)
            || differ(here.sha256, asked.sha256)
            || (here.algorithm() == asked.algorithm() && differ(here.sum, asked.sum))
    });
    let Some((file, _)) = other else { return Ok(()) };
    let what = format!(
        "was requested earlier with a different size or digest for {}: chunks are immutable; if the \
         earlier request was wrong, delete the chunk first",
        file.name
    );
    Err(conflict(id, &what))
}
