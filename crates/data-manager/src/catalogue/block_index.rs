//! `BlockIndex`: finds the visible chunks of one dataset by block. Readers use a clone without a lock, so it is a
//! copy-on-write B+ tree: a clone takes constant time, and a change does not affect other clones.
//!
//! Leaves store the chunks. A chunk's key is its first block and its *sequence*, a number in the order of
//! publication. Inner nodes store the highest end block of each child, as in an interval tree.

mod change;
mod load;
mod node;
mod overlapping;

use std::ops::Range;
use std::sync::Arc;

use crate::catalogue::block_index::change::{insert, remove};
use crate::catalogue::block_index::load::load;
use crate::catalogue::block_index::node::{DetachedNode, Node, Slots};
use crate::catalogue::block_index::overlapping::Overlapping;
use crate::catalogue::chunk_ref::ReadyChunk;

/// The chunks of one dataset, ordered by first block, then by order of publication. Ranges may overlap.
///
/// A clone shares all nodes with the original. A change copies the shared nodes on its path. Further changes
/// do not copy them again, because nodes that no other clone uses are changed in place.
#[derive(Debug, Clone, Default)]
pub(crate) struct BlockIndex {
    root: Option<Arc<Node>>,
}

impl BlockIndex {
    /// Builds an index of many chunks. The order does not affect lookups, but chunks sorted by first block
    /// and sequence load fast and leave full leaves.
    pub(crate) fn from_sorted(chunks: impl IntoIterator<Item = Arc<ReadyChunk>>) -> BlockIndex {
        let (root, out_of_order) = load(chunks);
        let mut index = BlockIndex { root };
        for ready_chunk in out_of_order {
            index.insert(ready_chunk);
        }
        index
    }

    /// Adds a chunk. The caller ensures that no other chunk in the index has its sequence.
    pub(crate) fn insert(&mut self, ready_chunk: Arc<ReadyChunk>) {
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf { longest: 0, chunks: Slots::new() }));
        if let Some(split_off) = insert(root, ready_chunk) {
            let children = [DetachedNode::of(Arc::clone(root)), split_off];
            *root = Arc::new(Node::over(children.into_iter()));
        }
    }

    /// Removes the chunk with this first block and sequence, and returns it. Returns `None` if there is none.
    pub(crate) fn remove(&mut self, first: u64, sequence: u64) -> Option<Arc<ReadyChunk>> {
        let root = self.root.as_mut()?;
        // Without this check, a removal that finds nothing would still copy the nodes on its path.
        if !root.contains(first, sequence) {
            return None;
        }
        let removed = remove(root, first, sequence)?;
        if root.len() == 0 {
            self.root = None;
        }
        // An inner node with a single child is not needed.
        while let Some(Node::Inner { children, .. }) = self.root.as_deref()
            && let [only_child] = children.as_slice()
        {
            self.root = Some(Arc::clone(&only_child.item));
        }
        Some(removed)
    }

    /// Returns the chunk for a block: of those that contain it, the one with the highest first block, then
    /// the one published last.
    pub(crate) fn find(&self, block: u64) -> Option<&Arc<ReadyChunk>> {
        self.root.as_ref()?.find(block)
    }

    /// Returns all chunks that overlap the range, in order.
    pub(crate) fn overlapping(&self, range: Range<u64>) -> impl Iterator<Item = &Arc<ReadyChunk>> {
        Overlapping::new(self.root.as_deref(), range)
    }

    /// Returns all chunks, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ReadyChunk>> {
        Overlapping::new(self.root.as_deref(), 0..u64::MAX)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }
}

#[cfg(test)]
#[path = "../../tests/unit/block_index.rs"]
mod tests;
