//! Bulk-loads the tree of a block index from sorted chunks, bottom-up.

use std::mem;
use std::sync::Arc;

use crate::catalogue::block_index::change::longest_of;
use crate::catalogue::block_index::node::{DetachedNode, Node, Slot, Slots};
use crate::catalogue::chunk_ref::ReadyChunk;

/// Returns the tree of all chunks that are in order, and the chunks that are not. The caller inserts those
/// one by one.
pub(super) fn load(
    ready: impl IntoIterator<Item = Arc<ReadyChunk>>,
) -> (Option<Arc<Node>>, Vec<Arc<ReadyChunk>>) {
    let mut level = Vec::new();
    let mut out_of_order = Vec::new();
    let mut chunks = Slots::new();
    let mut last = (0, 0);
    for ready_chunk in ready {
        let key = (ready_chunk.first, ready_chunk.sequence());
        if key < last {
            out_of_order.push(ready_chunk);
            continue;
        }
        last = key;
        if chunks.is_full() {
            level.push(leaf_of(mem::take(&mut chunks)));
        }
        chunks.push(Slot { first: ready_chunk.first, item: ready_chunk });
    }
    if !chunks.is_empty() {
        level.push(leaf_of(chunks));
    }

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
