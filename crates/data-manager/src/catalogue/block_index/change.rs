//! Inserts and removes single chunks in the tree of a block index.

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
            let at = insertion_point(chunks, first, sequence);
            let slot = Slot { first, item: ready_chunk };
            *longest = length.max(*longest);
            if !chunks.is_full() {
                chunks.insert(at, slot);
                return None;
            }

            let right = split(chunks, at, slot);
            *longest = longest_of(chunks);
            Some(DetachedNode::of(Arc::new(Node::Leaf { longest: longest_of(&right), chunks: right })))
        }
        Node::Inner { children, bounds } => {
            let detached = insert_below(children, bounds, ready_chunk)?;
            let at = child_at(children, bounds, detached.slot.first, detached.bounds.sequence) + 1;
            if !children.is_full() {
                children.insert(at, detached.slot);
                bounds.insert(at, detached.bounds);
                return None;
            }

            let children = split(children, at, detached.slot);
            let bounds = Box::new(split(bounds, at, detached.bounds));
            Some(DetachedNode::of(Arc::new(Node::Inner { children, bounds })))
        }
    }
}

fn insert_below(
    children: &mut Slots<Node>,
    bounds: &mut ArrayVec<Bounds, SLOTS_MAX>,
    ready_chunk: Arc<ReadyChunk>,
) -> Option<DetachedNode> {
    let first = ready_chunk.first;
    let sequence = ready_chunk.sequence();
    let end = ready_chunk.end;
    let at = child_at(children, bounds, first, sequence);
    let (slot, bounds) = children.get_mut(at).zip(bounds.get_mut(at))?;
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
            let at = child_at(children, bounds, first, sequence);
            let (slot, its_bounds) = children.get_mut(at).zip(bounds.get_mut(at))?;
            let removed = remove(&mut slot.item, first, sequence)?;
            its_bounds.end = slot.item.end();

            let count = slot.item.len();
            if count == 0 {
                children.remove(at);
                bounds.remove(at);
            } else if count < SLOTS_SPARSE && !merge(children, bounds, at) {
                merge(children, bounds, at.wrapping_sub(1));
            }
            Some(removed)
        }
    }
}

/// Merges the child at `at` with the next one, if both exist and fit into one node. Returns whether it did.
fn merge(children: &mut Slots<Node>, bounds: &mut ArrayVec<Bounds, SLOTS_MAX>, at: usize) -> bool {
    let after = at.wrapping_add(1);
    let (Some(left), Some(right)) = (children.get(at), children.get(after)) else { return false };
    if left.item.len() + right.item.len() > SLOTS_MERGED_MAX {
        return false;
    }
    let right = children.remove(after);
    let right_bounds = bounds.remove(after);
    if let Some((left, left_bounds)) = children.get_mut(at).zip(bounds.get_mut(at)) {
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

/// Inserts an item at `at` into a full array and returns the right part.
///
/// Repeated insertions at either end leave full arrays. This happens when a dataset grows, or is filled in
/// backwards.
fn split<T>(full: &mut ArrayVec<T, SLOTS_MAX>, at: usize, item: T) -> ArrayVec<T, SLOTS_MAX> {
    let cut = if at == 0 || at == SLOTS_MAX { at } else { SLOTS_MAX / 2 };
    let mut right: ArrayVec<T, SLOTS_MAX> = full.drain(cut..).collect();
    if at > cut || right.is_empty() {
        right.insert(at - cut, item);
    } else {
        full.insert(at, item);
    }
    right
}

pub(super) fn longest_of(chunks: &[Slot<ReadyChunk>]) -> u64 {
    chunks.iter().map(|slot| slot.item.end.saturating_sub(slot.first)).max().unwrap_or(0)
}
