//! `Overlapping`: an iterator over the chunks of a block index that overlap a range.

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
                    // This avoids reading chunks that begin too early to reach the range.
                    let from = chunks.partition_point(|slot| slot.first.saturating_add(*longest) <= start);
                    let until = chunks.partition_point(|slot| slot.first < end);
                    self.leaf = chunks.get(from..until).unwrap_or_default().iter();
                }
                Node::Inner { children, bounds } => {
                    let count = children.partition_point(|child| child.first < end);
                    let both = children.iter().zip(bounds.iter()).take(count);
                    let reaching = both.filter(|(_, bounds)| bounds.end > start);
                    self.stack.extend(reaching.map(|(child, _)| &*child.item).rev());
                }
            }
        }
    }
}
