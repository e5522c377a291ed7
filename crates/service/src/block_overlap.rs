//! Compares the chunks of a hold with the live chunks of a store, by their blocks.

use std::cmp::Reverse;
use std::collections::HashSet;

use chunk_store::{Manifest, ManifestChain};
use data_manager::Hold;
use data_manager::data_chunk::{BlockRange, ChunkId};

use crate::sealed_chunk::id_of;

pub(crate) fn overlaps(chunk: &Manifest, blocks: &BlockRange) -> bool {
    chunk.first_block < blocks.end && blocks.start <= chunk.last_block
}

pub(crate) fn is_local(hold: &Hold, chunk: &Manifest) -> bool {
    id_of(&chunk.chunk).is_some_and(|id| hold.get_chunk(id).is_some())
}

/// Returns the live chunks that have some of these blocks.
pub(crate) fn live_chunks_in<'a>(
    chain: &'a ManifestChain,
    blocks: &'a BlockRange,
) -> impl Iterator<Item = &'a Manifest> {
    let from = |block: u64| chain.live_from(0, block).filter(|live| live.first_block < blocks.end);
    std::iter::successors(from(blocks.start), move |live| from(live.last_block + 1))
}

/// Returns the chunks that lie in no other one. Two chunks of a store are apart, or one contains the other.
pub(crate) fn outermost(mut chunks: Vec<(BlockRange, ChunkId)>) -> HashSet<ChunkId> {
    chunks.sort_unstable_by_key(|(blocks, _)| (blocks.start, Reverse(blocks.end)));
    chunks.dedup_by(|(inner, _), (outer, _)| inner.end <= outer.end);
    chunks.into_iter().map(|(_, id)| id).collect()
}
