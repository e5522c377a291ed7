//! `Overlapping`: a range scan of a block index, the B+ tree of a dataset's chunks. It yields the chunks that overlap
//! a block range, and skips each subtree whose chunks all end before the range or begin after it.

use std::ops::Range;
use std::slice;
use std::sync::Arc;

use crate::catalogue::block_index::node::{Node, Slot};
use crate::catalogue::chunk_ref::ReadyChunk;

/// Iterates in key order. It borrows the index, so it sees a single version of the tree.
pub(super) struct Overlapping<'a> {
    range: Range<u64>,
    /// The stack of subtrees to visit.
    stack: Vec<&'a Node>,
    /// The remaining chunks of the current leaf that may overlap the range.
    leaf: slice::Iter<'a, Slot<ReadyChunk>>,
}

impl<'a> Overlapping<'a> {
    pub(super) fn new(root: Option<&'a Node>, range: Range<u64>) -> Overlapping<'a> {
        let stack = if range.is_empty() { Vec::new() } else { root.into_iter().collect() };
        Overlapping { range, stack, leaf: [].iter() }
    }
}

impl<'a> Iterator for Overlapping<'a> {
    type Item = &'a Arc<ReadyChunk>;

    fn next(&mut self) -> Option<&'a Arc<ReadyChunk>> {
        let Range { start, end } = self.range;
        loop {
            if let Some(slot) = self.leaf.find(|slot| slot.item.end > start) {
                return Some(&slot.item);
            }
            match self.stack.pop()? {
                Node::Leaf { longest, chunks } => {
                    // `longest` is the length of the leaf's longest chunk, so earlier chunks cannot reach the range.
                    let first_candidate =
                        chunks.partition_point(|slot| slot.first.saturating_add(*longest) <= start);
                    let candidates_end = chunks.partition_point(|slot| slot.first < end);
                    self.leaf = chunks.get(first_candidate..candidates_end).unwrap_or_default().iter();
                }
                Node::Inner { children, bounds } => {
                    let candidates_end = children.partition_point(|child| child.first < end);
                    let candidates = children.iter().zip(bounds.iter()).take(candidates_end);
                    let overlapping_children = candidates.filter(|(_, bounds)| bounds.end > start);
                    // Reversed, so that the leftmost child is popped first.
                    self.stack.extend(overlapping_children.map(|(child, _)| &*child.item).rev());
                }
            }
        }
    }
}
