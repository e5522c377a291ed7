//! `Node`: a subtree of the block index, the B+ tree that finds a dataset's chunks by block, and the search in it.
//!
//! A chunk's *key* is its first block and its `sequence`, a number in the order of publication. Chunks may overlap. A
//! *slot* is an entry of a node: a chunk in a leaf, or a child in an inner node.

use std::ops::Range;
use std::sync::Arc;

use arrayvec::ArrayVec;

use crate::catalogue::chunk_ref::ReadyChunk;

/// Slots in a node. A node is small enough to be copied cheaply, and large enough that a hundred thousand
/// chunks need only three levels. All levels except the leaves stay in the CPU cache.
pub(super) const SLOTS_MAX: usize = 64;

/// How many linear steps an interpolation search takes from its guess, before the whole node is scanned.
const STEPS_MAX: usize = 4;

/// A subtree. All leaves of a tree have the same depth.
#[derive(Debug, Clone)]
pub(super) enum Node {
    /// Chunks, sorted by first block and sequence.
    Leaf {
        /// The length of the longest chunk in this leaf, in blocks. It limits the backward search for a chunk that
        /// contains a block.
        longest: u64,
        chunks: Slots<ReadyChunk>,
    },
    /// Subtrees in the same order, at least one.
    Inner {
        children: Slots<Node>,
        /// `bounds[i]` describes `children[i]`. It is stored separately because lookups rarely need it.
        bounds: Box<ArrayVec<Bounds, SLOTS_MAX>>,
    },
}

pub(super) type Slots<T> = ArrayVec<Slot<T>, SLOTS_MAX>;

/// A chunk or a child, with its search key next to it, so that a search touches no other memory.
#[derive(Debug)]
pub(super) struct Slot<T> {
    /// The first block of a chunk. For a child, no chunk in it begins earlier.
    pub(super) first: u64,
    pub(super) item: Arc<T>,
}

/// The key bounds of a child, which the parent stores so that a search can skip the child.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    /// Together with the slot's `first`, this is the separator key. All keys in this child are at least the
    /// separator, and all keys in the previous child are smaller.
    pub(super) sequence: u64,
    /// The greatest end of all chunks in the child.
    pub(super) end: u64,
}

/// A node without a parent yet, with the values that a parent stores for it.
pub(super) struct DetachedNode {
    pub(super) slot: Slot<Node>,
    pub(super) bounds: Bounds,
}

impl<T> Clone for Slot<T> {
    fn clone(&self) -> Slot<T> {
        Slot { first: self.first, item: Arc::clone(&self.item) }
    }
}

impl Node {
    /// Returns an inner node with the next nodes of a level, as many as fit.
    pub(super) fn over(nodes: impl Iterator<Item = DetachedNode>) -> Node {
        let mut children = ArrayVec::new();
        let mut bounds = Box::new(ArrayVec::new());
        for node in nodes.take(SLOTS_MAX) {
            children.push(node.slot);
            bounds.push(node.bounds);
        }
        Node::Inner { children, bounds }
    }

    /// Returns the chunk with the highest key of those that contain the block.
    pub(super) fn find(&self, block: u64) -> Option<&Arc<ReadyChunk>> {
        // Fast path: descend without backtracking. If ranges do not overlap, the chunk cannot be anywhere else.
        let mut node = self;
        // The blocks that `node` probably covers, as a hint for the search. Those of the root are unknown.
        let mut span = 0..0;
        loop {
            match node {
                Node::Leaf { longest, chunks } => {
                    let chunk = find_among(*longest, chunks, count_near(chunks, block, &span), block);
                    return if chunk.is_some() { chunk } else { self.find_anywhere(block) };
                }
                Node::Inner { children, bounds } => {
                    let started_count = count_near(children, block, &span);
                    let child_index = started_count.wrapping_sub(1);
                    let Some(child) = children.get(child_index) else { return self.find_anywhere(block) };
                    let end = match children.get(started_count) {
                        Some(next_child) => next_child.first,
                        None => bounds.get(child_index).map_or(0, |bounds| bounds.end),
                    };
                    span = child.first..end;
                    node = &child.item;
                }
            }
        }
    }

    /// The slow path of [`Node::find`] for overlapping ranges. It backtracks, and skips children by their end block.
    fn find_anywhere(&self, block: u64) -> Option<&Arc<ReadyChunk>> {
        match self {
            Node::Leaf { longest, chunks } => find_among(*longest, chunks, count_until(chunks, block), block),
            Node::Inner { children, bounds } => {
                let started_count = count_until(children, block);
                // Only the last of these children can have chunks that begin after the block. In every other
                // child, a chunk that ends after the block contains it, so the search succeeds there.
                // Therefore it follows at most two paths, however ranges overlap.
                children
                    .iter()
                    .zip(bounds.iter())
                    .take(started_count)
                    .rev()
                    .filter(|(_, bounds)| bounds.end > block)
                    .find_map(|(child, _)| child.item.find_anywhere(block))
            }
        }
    }

    pub(super) fn contains(&self, first: u64, sequence: u64) -> bool {
        match self {
            Node::Leaf { chunks, .. } => position(chunks, first, sequence).is_some(),
            Node::Inner { children, bounds } => {
                let child = children.get(child_at(children, bounds, first, sequence));
                child.is_some_and(|child| child.item.contains(first, sequence))
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Node::Leaf { chunks, .. } => chunks.len(),
            Node::Inner { children, .. } => children.len(),
        }
    }

    pub(super) fn end(&self) -> u64 {
        match self {
            Node::Leaf { chunks, .. } => chunks.iter().map(|slot| slot.item.end).max().unwrap_or(0),
            Node::Inner { bounds, .. } => bounds.iter().map(|bounds| bounds.end).max().unwrap_or(0),
        }
    }

    /// Returns the smallest key.
    pub(super) fn least(&self) -> (u64, u64) {
        match self {
            Node::Leaf { chunks, .. } => {
                chunks.first().map_or((0, 0), |slot| (slot.first, slot.item.sequence()))
            }
            Node::Inner { children, bounds } => children
                .first()
                .zip(bounds.first())
                .map_or((0, 0), |(slot, bounds)| (slot.first, bounds.sequence)),
        }
    }
}

impl DetachedNode {
    pub(super) fn of(node: Arc<Node>) -> DetachedNode {
        let (first, sequence) = node.least();
        DetachedNode { bounds: Bounds { sequence, end: node.end() }, slot: Slot { first, item: node } }
    }
}

/// Returns the number of slots that begin at or before the block.
///
/// Counting has no branch to mispredict, and all its loads can run at the same time. It first looks at one
/// slot in each group of four, which share a cache line, and then at the four slots of one group.
#[inline]
pub(super) fn count_until<T>(slots: &[Slot<T>], block: u64) -> usize {
    let (groups, rest) = slots.as_chunks::<4>();
    let whole_groups = count(groups, |[_, _, _, last]| last.first <= block);
    let count_in_last_group = match groups.get(whole_groups) {
        Some(group) => count(group, |slot| slot.first <= block),
        None => count(rest, |slot| slot.first <= block),
    };
    whole_groups * 4 + count_in_last_group
}

/// Like `filter` and `count`, without an overflow check at each step.
fn count<T>(items: &[T], test: impl Fn(&T) -> bool) -> usize {
    items.iter().fold(0, |count: usize, item| count.wrapping_add(usize::from(test(item))))
}

/// Like `count_until`, but by interpolation search, for slots that probably begin in `span`.
///
/// Neighbouring chunks have similar lengths, so the search begins where the slot would be if all had the same
/// length. That touches one or two cache lines instead of all. This matters in the leaves, because the leaves
/// of a million chunks do not fit into any cache.
#[inline]
fn count_near<T>(slots: &[Slot<T>], block: u64, span: &Range<u64>) -> usize {
    interpolation_search(slots, block, span).unwrap_or_else(|| count_until(slots, block))
}

/// Returns the number of slots that begin at or before the block, or `None` if the estimated position is not close.
#[inline]
fn interpolation_search<T>(slots: &[Slot<T>], block: u64, span: &Range<u64>) -> Option<usize> {
    let width = span.end.checked_sub(span.start)?;
    // Most nodes are full, so the CPU predicts this branch, and loads the slot before the real length is known.
    let blocks_per_slot = match slots.len() {
        SLOTS_MAX => width >> SLOTS_MAX.ilog2(),
        count => width / u64::try_from(count).ok()?.max(1),
    };
    let mut index = usize::try_from(block.checked_sub(span.start)? / blocks_per_slot.max(1)).ok()?;
    for _ in 0..STEPS_MAX {
        if slots.get(index)?.first > block {
            index = index.checked_sub(1)?;
        } else if slots.get(index + 1).is_some_and(|next| next.first <= block) {
            index += 1;
        } else {
            return Some(index + 1);
        }
    }
    None
}

/// Returns the chunk for a block, given the number of chunks that begin at or before it.
#[inline]
fn find_among(
    longest: u64,
    chunks: &[Slot<ReadyChunk>],
    started_count: usize,
    block: u64,
) -> Option<&Arc<ReadyChunk>> {
    let (last, earlier_slots) = chunks.get(..started_count)?.split_last()?;
    if block < last.item.end {
        return Some(&last.item);
    }
    // The search ends where even the longest chunk would not reach the block.
    let within_reach = earlier_slots.iter().rev().take_while(|slot| block - slot.first < longest);
    within_reach.map(|slot| &slot.item).find(|ready_chunk| block < ready_chunk.end)
}

/// Returns the position of the child that has this key, or would have it.
pub(super) fn child_at(children: &[Slot<Node>], bounds: &[Bounds], first: u64, sequence: u64) -> usize {
    let children_up_to_key = children
        .iter()
        .zip(bounds)
        .filter(|(child, bounds)| (child.first, bounds.sequence) <= (first, sequence));
    children_up_to_key.count().saturating_sub(1)
}

/// Returns the position of the chunk with this key, or where it would be inserted.
pub(super) fn insertion_point(chunks: &[Slot<ReadyChunk>], first: u64, sequence: u64) -> usize {
    chunks.partition_point(|slot| {
        slot.first < first || (slot.first == first && slot.item.sequence() < sequence)
    })
}

pub(super) fn position(chunks: &[Slot<ReadyChunk>], first: u64, sequence: u64) -> Option<usize> {
    let index = insertion_point(chunks, first, sequence);
    let slot = chunks.get(index)?;
    (slot.first == first && slot.item.sequence() == sequence).then_some(index)
}
