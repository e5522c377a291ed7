//! Compares local chunks with the *live* chunks of a store (those that are neither replaced nor expired), by their
//! block ranges. A follower uses this to decide when it may delete a chunk that compaction has replaced.

use std::cmp::Reverse;
use std::collections::HashSet;

use chunk_store::{Manifest, ManifestChain};
use data_manager::DataManagerImpl;
use data_manager::data_chunk::{BlockRange, ChunkId};

use crate::sealed_chunk::id_of;

/// Returns whether the chunk has any of these blocks.
pub(crate) fn overlaps(chunk: &Manifest, blocks: &BlockRange) -> bool {
    chunk.first_block < blocks.end && blocks.start <= chunk.last_block
}

/// Returns whether the data manager has a manifest's chunk ready.
pub(crate) fn is_local(manager: &DataManagerImpl, chunk: &Manifest) -> bool {
    id_of(&chunk.chunk).is_some_and(|id| manager.get_chunk(id).is_some())
}

/// Returns the live chunks that overlap these blocks.
pub(crate) fn live_chunks_in<'a>(
    chain: &'a ManifestChain,
    blocks: &'a BlockRange,
) -> impl Iterator<Item = &'a Manifest> {
    let next_live_chunk = |block: u64| chain.live_from(0, block).filter(|live| live.first_block < blocks.end);
    std::iter::successors(next_live_chunk(blocks.start), move |live| next_live_chunk(live.last_block + 1))
}

/// Returns the chunks that no other chunk contains. Any two chunks of a store are either disjoint or nested.
pub(crate) fn outermost(mut chunks: Vec<(BlockRange, ChunkId)>) -> HashSet<ChunkId> {
    chunks.sort_unstable_by_key(|(blocks, _)| (blocks.start, Reverse(blocks.end)));
    // `dedup_by` passes each chunk together with the last one that it kept, which starts at the same block or earlier.
    chunks.dedup_by(|(inner, _), (outer, _)| inner.end <= outer.end);
    chunks.into_iter().map(|(_, id)| id).collect()
}
