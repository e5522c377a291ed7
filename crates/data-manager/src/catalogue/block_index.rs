//! `BlockIndex`: the visible chunks of one dataset by block, as a copy-on-write tree. A clone takes constant
//! time, and a change does not affect other clones. Leaves have the chunks, and inner nodes the highest block of
//! each child.

use std::ops::Range;
use std::sync::Arc;
use std::{mem, slice};

use arrayvec::ArrayVec;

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
        let (root, strays) = load(chunks);
        let mut index = BlockIndex { root };
        for ready_chunk in strays {
            index.insert(ready_chunk);
        }
        index
    }

    /// Adds a chunk. The caller ensures that no other chunk in the index has its sequence.
    pub(crate) fn insert(&mut self, ready_chunk: Arc<ReadyChunk>) {
        let root = self.root.get_or_insert_with(|| Arc::new(Node::Leaf { longest: 0, chunks: Slots::new() }));
        if let Some(right) = insert(root, ready_chunk) {
            let both = [Orphan::of(Arc::clone(root)), right];
            *root = Arc::new(Node::over(both.into_iter()));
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
            && let [only] = children.as_slice()
        {
            self.root = Some(Arc::clone(&only.item));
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

/// Slots in a node. A node is small enough to be copied cheaply, and large enough that a hundred thousand
/// chunks need only three levels. All levels except the leaves stay in the CPU cache.
const SLOTS_MAX: usize = 64;

/// How often a guessed position is corrected by one before the whole node is searched.
const STEPS_MAX: usize = 4;

/// A subtree. All leaves of a tree have the same depth.
#[derive(Debug, Clone)]
enum Node {
    /// Chunks, sorted by first block and sequence.
    Leaf {
        /// The most blocks that a chunk in this leaf has. A backward search for a chunk that contains a block
        /// stops where no chunk could reach it.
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

type Slots<T> = ArrayVec<Slot<T>, SLOTS_MAX>;

/// A chunk or a child, with its search key next to it, so that a search touches no other memory.
#[derive(Debug)]
struct Slot<T> {
    /// The first block of a chunk. For a child, no chunk in it begins earlier.
    first: u64,
    item: Arc<T>,
}

/// What is known about a child without a visit to it.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    /// With the slot's `first`, a lower bound: no key in the child is smaller, and every key in the previous
    /// child is.
    sequence: u64,
    /// The greatest end of all chunks in the child.
    end: u64,
}

/// A node without a parent yet, with the values that a parent stores for it.
struct Orphan {
    slot: Slot<Node>,
    bounds: Bounds,
}

impl<T> Clone for Slot<T> {
    fn clone(&self) -> Slot<T> {
        Slot { first: self.first, item: Arc::clone(&self.item) }
    }
}

impl Node {
    /// Returns an inner node with the next nodes of a level, as many as fit.
    fn over(nodes: impl Iterator<Item = Orphan>) -> Node {
        let (mut children, mut bounds) = (ArrayVec::new(), Box::new(ArrayVec::new()));
        for node in nodes.take(SLOTS_MAX) {
            children.push(node.slot);
            bounds.push(node.bounds);
        }
        Node::Inner { children, bounds }
    }

    /// Returns the chunk with the highest key of those that contain the block.
    fn find(&self, block: u64) -> Option<&Arc<ReadyChunk>> {
        // The search first goes straight down. If ranges do not overlap, the chunk cannot be anywhere else.
        let mut node = self;
        // It is not known where the root's slots begin.
        let mut span = 0..0;
        loop {
            match node {
                Node::Leaf { longest, chunks } => {
                    let found = find_among(*longest, chunks, count_near(chunks, block, &span), block);
                    return if found.is_some() { found } else { self.find_anywhere(block) };
                }
                Node::Inner { children, bounds } => {
                    let count = count_near(children, block, &span);
                    let at = count.wrapping_sub(1);
                    let Some(child) = children.get(at) else { return self.find_anywhere(block) };
                    let end = match children.get(count) {
                        Some(next) => next.first,
                        None => bounds.get(at).map_or(0, |bounds| bounds.end),
                    };
                    span = child.first..end;
                    node = &child.item;
                }
            }
        }
    }

    /// Like [`Node::find`], but uses the highest block of each child.
    fn find_anywhere(&self, block: u64) -> Option<&Arc<ReadyChunk>> {
        match self {
            Node::Leaf { longest, chunks } => find_among(*longest, chunks, count_until(chunks, block), block),
            Node::Inner { children, bounds } => {
                let count = count_until(children, block);
                // Only the last of these children can have chunks that begin after the block. In every other
                // child, a chunk that ends after the block contains it, so the search succeeds there.
                // Therefore it follows at most two paths, however ranges overlap.
                children
                    .iter()
                    .zip(bounds.iter())
                    .take(count)
                    .rev()
                    .filter(|(_, bounds)| bounds.end > block)
                    .find_map(|(child, _)| child.item.find_anywhere(block))
            }
        }
    }

    fn contains(&self, first: u64, sequence: u64) -> bool {
        match self {
            Node::Leaf { chunks, .. } => position(chunks, first, sequence).is_some(),
            Node::Inner { children, bounds } => {
                let child = children.get(child_at(children, bounds, first, sequence));
                child.is_some_and(|child| child.item.contains(first, sequence))
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf { chunks, .. } => chunks.len(),
            Node::Inner { children, .. } => children.len(),
        }
    }

    fn end(&self) -> u64 {
        match self {
            Node::Leaf { chunks, .. } => chunks.iter().map(|slot| slot.item.end).max().unwrap_or(0),
            Node::Inner { bounds, .. } => bounds.iter().map(|bounds| bounds.end).max().unwrap_or(0),
        }
    }

    /// Returns the smallest key.
    fn least(&self) -> (u64, u64) {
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

impl Orphan {
    fn of(node: Arc<Node>) -> Orphan {
        let (first, sequence) = node.least();
        Orphan { bounds: Bounds { sequence, end: node.end() }, slot: Slot { first, item: node } }
    }
}

/// Returns the number of slots that begin at or before the block.
///
/// Counting has no branch to mispredict, and all its loads can run at the same time. It first looks at one
/// slot in each group of four, which share a cache line, and then at the four slots of one group.
#[inline]
fn count_until<T>(slots: &[Slot<T>], block: u64) -> usize {
    let (fours, rest) = slots.as_chunks::<4>();
    let whole = count(fours, |[_, _, _, last]| last.first <= block);
    let left = match fours.get(whole) {
        Some(four) => count(four, |slot| slot.first <= block),
        None => count(rest, |slot| slot.first <= block),
    };
    whole * 4 + left
}

/// Like `filter` and `count`, without an overflow check at each step.
fn count<T>(items: &[T], test: impl Fn(&T) -> bool) -> usize {
    items.iter().fold(0, |count: usize, item| count.wrapping_add(usize::from(test(item))))
}

/// Like `count_until`, for slots that probably begin in `span`.
///
/// Neighbouring chunks have similar lengths, so the search begins where the slot would be if all had the same
/// length. That touches one or two cache lines instead of all. This matters in the leaves, because the leaves
/// of a million chunks do not fit into any cache.
#[inline]
fn count_near<T>(slots: &[Slot<T>], block: u64, span: &Range<u64>) -> usize {
    guess(slots, block, span).unwrap_or_else(|| count_until(slots, block))
}

#[inline]
fn guess<T>(slots: &[Slot<T>], block: u64, span: &Range<u64>) -> Option<usize> {
    let width = span.end.checked_sub(span.start)?;
    // Most nodes are full, so the processor predicts this branch and loads the slot before the real length is
    // known.
    let step = match slots.len() {
        SLOTS_MAX => width >> SLOTS_MAX.ilog2(),
        count => width / u64::try_from(count).ok()?.max(1),
    };
    let mut at = usize::try_from(block.checked_sub(span.start)? / step.max(1)).ok()?;
    for _ in 0..STEPS_MAX {
        if slots.get(at)?.first > block {
            at = at.checked_sub(1)?;
        } else if slots.get(at + 1).is_some_and(|next| next.first <= block) {
            at += 1;
        } else {
            return Some(at + 1);
        }
    }
    None
}

/// Returns the chunk for a block, given the number of chunks that begin at or before it.
#[inline]
fn find_among(
    longest: u64,
    chunks: &[Slot<ReadyChunk>],
    count: usize,
    block: u64,
) -> Option<&Arc<ReadyChunk>> {
    let (last, before) = chunks.get(..count)?.split_last()?;
    if block < last.item.end {
        return Some(&last.item);
    }
    // The search ends where even the longest chunk would not reach the block.
    let near = before.iter().rev().take_while(|slot| block - slot.first < longest);
    near.map(|slot| &slot.item).find(|ready_chunk| block < ready_chunk.end)
}

/// Returns the position of the child that has this key, or would have it.
fn child_at(children: &[Slot<Node>], bounds: &[Bounds], first: u64, sequence: u64) -> usize {
    let after = children
        .iter()
        .zip(bounds)
        .filter(|(child, bounds)| (child.first, bounds.sequence) <= (first, sequence));
    after.count().saturating_sub(1)
}

/// Returns the position of the chunk with this key, or where it would be inserted.
fn place_of(chunks: &[Slot<ReadyChunk>], first: u64, sequence: u64) -> usize {
    chunks.partition_point(|slot| {
        slot.first < first || (slot.first == first && slot.item.sequence() < sequence)
    })
}

fn position(chunks: &[Slot<ReadyChunk>], first: u64, sequence: u64) -> Option<usize> {
    let at = place_of(chunks, first, sequence);
    let slot = chunks.get(at)?;
    (slot.first == first && slot.item.sequence() == sequence).then_some(at)
}

/// Returns the tree of all chunks that are in order, and the chunks that are not. The caller inserts those
/// one by one.
fn load(ready: impl IntoIterator<Item = Arc<ReadyChunk>>) -> (Option<Arc<Node>>, Vec<Arc<ReadyChunk>>) {
    let (mut level, mut strays) = (Vec::new(), Vec::new());
    let mut chunks = Slots::new();
    let mut last = (0, 0);
    for ready_chunk in ready {
        let key = (ready_chunk.first, ready_chunk.sequence());
        if key < last {
            strays.push(ready_chunk);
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
            level.push(Orphan::of(Arc::new(Node::over(nodes.by_ref()))));
        }
    }
    (level.pop().map(|root| root.slot.item), strays)
}

fn leaf_of(chunks: Slots<ReadyChunk>) -> Orphan {
    Orphan::of(Arc::new(Node::Leaf { longest: longest_of(&chunks), chunks }))
}

/// A node with fewer slots than this is merged with a neighbour if possible.
const SLOTS_SPARSE: usize = SLOTS_MAX / 4;

/// Two nodes are merged if they have at most this many slots together. The space that is left keeps the new
/// node from being split again soon.
const SLOTS_MERGED_MAX: usize = SLOTS_MAX / 4 * 3;

/// Inserts a chunk. A full node is split, and its right part is returned.
fn insert(node: &mut Arc<Node>, ready_chunk: Arc<ReadyChunk>) -> Option<Orphan> {
    match Arc::make_mut(node) {
        Node::Leaf { longest, chunks } => {
            let (first, sequence) = (ready_chunk.first, ready_chunk.sequence());
            let length = ready_chunk.end.saturating_sub(first);
            let at = place_of(chunks, first, sequence);
            let slot = Slot { first, item: ready_chunk };
            *longest = length.max(*longest);
            if !chunks.is_full() {
                chunks.insert(at, slot);
                return None;
            }
            let right = split(chunks, at, slot);
            *longest = longest_of(chunks);
            Some(Orphan::of(Arc::new(Node::Leaf { longest: longest_of(&right), chunks: right })))
        }
        Node::Inner { children, bounds } => {
            let orphan = insert_below(children, bounds, ready_chunk)?;
            let at = child_at(children, bounds, orphan.slot.first, orphan.bounds.sequence) + 1;
            if !children.is_full() {
                children.insert(at, orphan.slot);
                bounds.insert(at, orphan.bounds);
                return None;
            }
            let children = split(children, at, orphan.slot);
            let bounds = Box::new(split(bounds, at, orphan.bounds));
            Some(Orphan::of(Arc::new(Node::Inner { children, bounds })))
        }
    }
}

fn insert_below(
    children: &mut Slots<Node>,
    bounds: &mut ArrayVec<Bounds, SLOTS_MAX>,
    ready_chunk: Arc<ReadyChunk>,
) -> Option<Orphan> {
    let (first, sequence, end) = (ready_chunk.first, ready_chunk.sequence(), ready_chunk.end);
    let at = child_at(children, bounds, first, sequence);
    let (slot, bounds) = children.get_mut(at).zip(bounds.get_mut(at))?;
    if (first, sequence) < (slot.first, bounds.sequence) {
        (slot.first, bounds.sequence) = (first, sequence);
    }
    let orphan = insert(&mut slot.item, ready_chunk);
    bounds.end = if orphan.is_some() { slot.item.end() } else { bounds.end.max(end) };
    orphan
}

/// Removes a chunk and returns it. The node may be empty after that, which the caller must handle.
fn remove(node: &mut Arc<Node>, first: u64, sequence: u64) -> Option<Arc<ReadyChunk>> {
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
    let (right, right_bounds) = (children.remove(after), bounds.remove(after));
    if let Some((left, left_bounds)) = children.get_mut(at).zip(bounds.get_mut(at)) {
        left_bounds.end = left_bounds.end.max(right_bounds.end);
        absorb(Arc::make_mut(&mut left.item), Arc::unwrap_or_clone(right.item));
    }
    true
}

/// Appends the slots of the right node, which fit and have the same depth.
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

fn longest_of(chunks: &[Slot<ReadyChunk>]) -> u64 {
    chunks.iter().map(|slot| slot.item.end.saturating_sub(slot.first)).max().unwrap_or(0)
}

/// It borrows the index, so it sees a single state of it.
struct Overlapping<'a> {
    range: Range<u64>,
    /// Subtrees to visit, the next one last.
    todo: Vec<&'a Node>,
    /// The chunks of the current leaf that are left, and long enough to reach the range.
    leaf: slice::Iter<'a, Slot<ReadyChunk>>,
}

impl<'a> Overlapping<'a> {
    fn new(root: Option<&'a Node>, range: Range<u64>) -> Overlapping<'a> {
        let todo = if range.is_empty() { Vec::new() } else { root.into_iter().collect() };
        Overlapping { range, todo, leaf: [].iter() }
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
            match self.todo.pop()? {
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
                    self.todo.extend(reaching.map(|(child, _)| &*child.item).rev());
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "../../tests/unit/block_index.rs"]
mod tests;
