//! Inserts and removes single chunks in a block index, the copy-on-write B+ tree that finds a dataset's chunks by
//! block. `Arc::make_mut` copies each node on the path that a reader's snapshot still shares.
//!
//! A chunk's key is its `first` block and its `sequence` (the order of publication). A *slot* is an entry of a node.
//! An inner node also has `bounds` for each child, and a leaf has the length of its `longest` chunk.

use std::sync::Arc;

use arrayvec::ArrayVec;

use crate::catalogue::block_index::node::{
    Bounds, DetachedNode, Node, SLOTS_MAX, Slot, Slots, child_at, insertion_point, position,
};
use crate::catalogue::chunk_ref::ReadyChunk;

/// A node with fewer slots than this is merged with a sibling if possible.
const SLOTS_SPARSE: usize = SLOTS_MAX / 4;

/// Two nodes are merged if they have at most this many slots together. The space that is left keeps the new
/// node from being split again soon.
const SLOTS_MERGED_MAX: usize = SLOTS_MAX / 4 * 3;

/// Inserts a chunk. A full node is split, and its right part is returned.
pub(super) fn insert(node: &mut Arc<Node>, ready_chunk: Arc<ReadyChunk>) -> Option<DetachedNode> {
    match Arc::make_mut(node) {
        Node::Leaf { longest, chunks } => {
            let first = ready_chunk.first;
            let sequence = ready_chunk.sequence();
            let length = ready_chunk.end.saturating_sub(first);
            let index = insertion_point(chunks, first, sequence);
            let slot = Slot { first, item: ready_chunk };
            *longest = length.max(*longest);
            if !chunks.is_full() {
                chunks.insert(index, slot);
                return None;
            }

            let right = split(chunks, index, slot);
            *longest = longest_of(chunks);
            Some(DetachedNode::of(Arc::new(Node::Leaf { longest: longest_of(&right), chunks: right })))
        }
        Node::Inner { children, bounds } => {
            let detached = insert_below(children, bounds, ready_chunk)?;
            let index = child_at(children, bounds, detached.slot.first, detached.bounds.sequence) + 1;
            if !children.is_full() {
                children.insert(index, detached.slot);
                bounds.insert(index, detached.bounds);
                return None;
            }

            let children = split(children, index, detached.slot);
            let bounds = Box::new(split(bounds, index, detached.bounds));
            Some(DetachedNode::of(Arc::new(Node::Inner { children, bounds })))
        }
    }
}

/// Inserts a chunk into the child that covers its key, and updates that child's bounds. If the child was split,
/// returns its right part.
fn insert_below(
    children: &mut Slots<Node>,
    bounds: &mut ArrayVec<Bounds, SLOTS_MAX>,
    ready_chunk: Arc<ReadyChunk>,
) -> Option<DetachedNode> {
    let first = ready_chunk.first;
    let sequence = ready_chunk.sequence();
    let end = ready_chunk.end;
    let index = child_at(children, bounds, first, sequence);
    let (slot, bounds) = children.get_mut(index).zip(bounds.get_mut(index))?;
    if (first, sequence) < (slot.first, bounds.sequence) {
        slot.first = first;
        bounds.sequence = sequence;
    }
    let detached = insert(&mut slot.item, ready_chunk);
    bounds.end = if detached.is_some() { slot.item.end() } else { bounds.end.max(end) };
    detached
}

/// Removes a chunk and returns it. The node may be empty after that, which the caller must handle.
pub(super) fn remove(node: &mut Arc<Node>, first: u64, sequence: u64) -> Option<Arc<ReadyChunk>> {
    match Arc::make_mut(node) {
        Node::Leaf { longest, chunks } => {
            let removed = chunks.remove(position(chunks, first, sequence)?);
            *longest = longest_of(chunks);
            Some(removed.item)
        }
        Node::Inner { children, bounds } => {
            let index = child_at(children, bounds, first, sequence);
            let (slot, child_bounds) = children.get_mut(index).zip(bounds.get_mut(index))?;
            let removed = remove(&mut slot.item, first, sequence)?;
            child_bounds.end = slot.item.end();

            let child_len = slot.item.len();
            if child_len == 0 {
                children.remove(index);
                bounds.remove(index);
            } else if child_len < SLOTS_SPARSE && !merge(children, bounds, index) {
                // Try the left sibling instead. For the first child, the index wraps, and `merge` finds no such node.
                merge(children, bounds, index.wrapping_sub(1));
            }
            Some(removed)
        }
    }
}

/// Merges the child at `index` with the next one, if both exist and fit into one node. Returns whether it did.
fn merge(children: &mut Slots<Node>, bounds: &mut ArrayVec<Bounds, SLOTS_MAX>, index: usize) -> bool {
    let right_index = index.wrapping_add(1);
    let (Some(left), Some(right)) = (children.get(index), children.get(right_index)) else { return false };
    if left.item.len() + right.item.len() > SLOTS_MERGED_MAX {
        return false;
    }
    let right = children.remove(right_index);
    let right_bounds = bounds.remove(right_index);
    if let Some((left, left_bounds)) = children.get_mut(index).zip(bounds.get_mut(index)) {
        left_bounds.end = left_bounds.end.max(right_bounds.end);
        absorb(Arc::make_mut(&mut left.item), Arc::unwrap_or_clone(right.item));
    }
    true
}

/// Appends the slots of `right` to `left`. They must fit, and both nodes must have the same depth.
fn absorb(left: &mut Node, right: Node) {
    match (left, right) {
        (Node::Leaf { longest, chunks }, Node::Leaf { longest: right_longest, chunks: right }) => {
            *longest = right_longest.max(*longest);
            chunks.extend(right);
        }
        (Node::Inner { children, bounds }, Node::Inner { children: right, bounds: right_bounds }) => {
            children.extend(right);
            bounds.extend(*right_bounds);
        }
        (Node::Leaf { .. }, Node::Inner { .. }) | (Node::Inner { .. }, Node::Leaf { .. }) => {
            unreachable!("neighbours are equally deep")
        }
    }
}

/// Inserts an item at `index` into a full array and returns the right part.
///
/// An insertion at either end splits there instead of in the middle, so that the arrays stay full when a dataset
/// grows, or is filled in backwards.
fn split<T>(full: &mut ArrayVec<T, SLOTS_MAX>, index: usize, item: T) -> ArrayVec<T, SLOTS_MAX> {
    let split_index = if index == 0 || index == SLOTS_MAX { index } else { SLOTS_MAX / 2 };
    let mut right: ArrayVec<T, SLOTS_MAX> = full.drain(split_index..).collect();
    if index > split_index || right.is_empty() {
        right.insert(index - split_index, item);
    } else {
        full.insert(index, item);
    }
    right
}

/// Returns the length of the longest chunk, in blocks.
pub(super) fn longest_of(chunks: &[Slot<ReadyChunk>]) -> u64 {
    chunks.iter().map(|slot| slot.item.end.saturating_sub(slot.first)).max().unwrap_or(0)
}
