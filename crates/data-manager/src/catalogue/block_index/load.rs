//! Bulk-loads a block index, the B+ tree that finds a dataset's chunks by block. At startup, building it bottom-up
//! from sorted chunks is much faster than inserting each.

use std::mem;
use std::sync::Arc;

use crate::catalogue::block_index::change::longest_of;
use crate::catalogue::block_index::node::{DetachedNode, Node, Slot, Slots};
use crate::catalogue::chunk_ref::ReadyChunk;

/// Returns the root of a tree with the chunks that arrive in key order (first block, then order of publication). Also
/// returns the other chunks, which the caller inserts one by one.
pub(super) fn load(
    ready_chunks: impl IntoIterator<Item = Arc<ReadyChunk>>,
) -> (Option<Arc<Node>>, Vec<Arc<ReadyChunk>>) {
    let mut level = Vec::new();
    let mut out_of_order = Vec::new();
    let mut leaf_slots = Slots::new();
    let mut previous_key = (0, 0);
    for ready_chunk in ready_chunks {
        let key = (ready_chunk.first, ready_chunk.sequence());
        if key < previous_key {
            out_of_order.push(ready_chunk);
            continue;
        }
        previous_key = key;
        if leaf_slots.is_full() {
            level.push(leaf_of(mem::take(&mut leaf_slots)));
        }
        leaf_slots.push(Slot { first: ready_chunk.first, item: ready_chunk });
    }
    if !leaf_slots.is_empty() {
        level.push(leaf_of(leaf_slots));
    }

    // Each pass builds the parents of one level. `Node::over` takes as many nodes as fit into one parent.
    while level.len() > 1 {
        let mut nodes = level.into_iter().peekable();
        level = Vec::new();
        while nodes.peek().is_some() {
            level.push(DetachedNode::of(Arc::new(Node::over(nodes.by_ref()))));
        }
    }
    (level.pop().map(|root| root.slot.item), out_of_order)
}

fn leaf_of(chunks: Slots<ReadyChunk>) -> DetachedNode {
    DetachedNode::of(Arc::new(Node::Leaf { longest: longest_of(&chunks), chunks }))
}
