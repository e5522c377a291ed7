//! `Snapshot`: an immutable view of all visible chunks, by dataset and block. Readers load the current snapshot
//! without a lock, and the catalogue replaces it after each change. A chunk's *sequence* is its number in the order
//! of publication, which decides between chunks that begin at the same block.

use std::iter;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use host::Clock;

use crate::catalogue::block_index::BlockIndex;
use crate::catalogue::chunk_ref::{ChunkRef, ReadyChunk};
use crate::data_chunk::{BlockRange, DatasetId};
use crate::sync::ArcSwap;

/// A snapshot of the chunks in a block range, all of them pinned.
#[derive(Debug, Clone, Default)]
pub struct RangeView {
    /// All chunks with a block in the range, sorted by first block. If chunks overlap, all of them are
    /// included.
    pub chunks: Vec<ChunkRef>,
    /// The parts of the range that no chunk covers, in order.
    pub gaps: Vec<BlockRange>,
}

impl RangeView {
    /// Returns whether every block in the range is available.
    pub fn is_complete(&self) -> bool {
        self.gaps.is_empty()
    }
}

/// All visible chunks at one moment. A clone shares the chunks' trees with the original.
#[derive(Debug, Clone, Default)]
pub(crate) struct Snapshot {
    datasets: HashMap<Key, BlockIndex>,
}

/// A dataset's id as four words, which hash several times faster than 32 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Key(u64, u64, u64, u64);

impl Key {
    fn of(id: &DatasetId) -> Key {
        // An id has 32 bytes, so the pattern always matches.
        let [a, b, c, d] = id.as_chunks::<8>().0 else { return Key(0, 0, 0, 0) };
        Key(u64::from_le_bytes(*a), u64::from_le_bytes(*b), u64::from_le_bytes(*c), u64::from_le_bytes(*d))
    }

    fn id(self) -> DatasetId {
        let mut id = [0; 32];
        for (bytes, word) in id.as_chunks_mut::<8>().0.iter_mut().zip([self.0, self.1, self.2, self.3]) {
            *bytes = word.to_le_bytes();
        }
        id
    }
}

impl Snapshot {
    /// Builds a snapshot of many chunks. This is fastest if they are sorted by dataset, first block and
    /// sequence.
    pub(crate) fn from_sorted(chunks: impl IntoIterator<Item = Arc<ReadyChunk>>) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let mut chunks = chunks.into_iter().peekable();
        while let Some(next_chunk) = chunks.peek() {
            let key = Key::of(next_chunk.dataset_id());
            let dataset_chunks =
                iter::from_fn(|| chunks.next_if(|next_chunk| Key::of(next_chunk.dataset_id()) == key));
            match snapshot.datasets.entry(key) {
                Entry::Vacant(index) => {
                    index.insert(BlockIndex::from_sorted(dataset_chunks));
                }
                Entry::Occupied(mut index) => {
                    dataset_chunks.for_each(|ready_chunk| index.get_mut().insert(ready_chunk));
                }
            }
        }
        snapshot
    }

    /// Adds a chunk. No two chunks of a dataset may have the same sequence.
    pub(crate) fn insert(&mut self, ready_chunk: Arc<ReadyChunk>) {
        self.datasets.entry(Key::of(ready_chunk.dataset_id())).or_default().insert(ready_chunk);
    }

    /// Removes a chunk. Does nothing if it is not visible.
    pub(crate) fn remove(&mut self, ready_chunk: &ReadyChunk) {
        if let Entry::Occupied(mut index) = self.datasets.entry(Key::of(ready_chunk.dataset_id())) {
            index.get_mut().remove(ready_chunk.first, ready_chunk.sequence());
            if index.get().is_empty() {
                index.remove();
            }
        }
    }

    /// Returns the chunk for a block: of those that contain it, the one with the highest first block, then
    /// the one published last.
    pub(crate) fn find(&self, dataset_id: &DatasetId, block: u64) -> Option<&Arc<ReadyChunk>> {
        self.datasets.get(&Key::of(dataset_id))?.find(block)
    }

    /// Returns all chunks of a dataset that overlap the range, in order.
    pub(crate) fn overlapping(
        &self,
        dataset_id: &DatasetId,
        range: Range<u64>,
    ) -> impl Iterator<Item = &Arc<ReadyChunk>> {
        self.datasets
            .get(&Key::of(dataset_id))
            .into_iter()
            .flat_map(move |index| index.overlapping(range.clone()))
    }

    /// Returns the chunks in a range, pinned, and the gaps between them.
    pub(crate) fn find_range(&self, dataset_id: &DatasetId, range: Range<u64>, clock: &Clock) -> RangeView {
        let mut view = RangeView::default();
        let mut covered_end = range.start;
        for ready_chunk in self.overlapping(dataset_id, range.clone()) {
            if ready_chunk.first > covered_end {
                view.gaps.push(covered_end..ready_chunk.first);
            }
            covered_end = covered_end.max(ready_chunk.end);
            view.chunks.push(ChunkRef::pin(ready_chunk, clock));
        }
        if covered_end < range.end {
            view.gaps.push(covered_end..range.end);
        }
        view
    }

    /// Returns the available blocks of a dataset in order, as the smallest number of ranges.
    pub(crate) fn coverage(&self, dataset_id: &DatasetId) -> Vec<BlockRange> {
        let mut runs: Vec<BlockRange> = Vec::new();
        for ready_chunk in self.datasets.get(&Key::of(dataset_id)).into_iter().flat_map(BlockIndex::iter) {
            match runs.last_mut() {
                Some(run) if ready_chunk.first <= run.end => run.end = run.end.max(ready_chunk.end),
                _ => runs.push(ready_chunk.block_range()),
            }
        }
        runs
    }

    /// Returns the datasets that have a visible chunk, in no particular order.
    pub(crate) fn datasets(&self) -> impl Iterator<Item = DatasetId> {
        self.datasets.keys().map(|key| key.id())
    }

    /// Returns all visible chunks, grouped by dataset and sorted within each group.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ReadyChunk>> {
        self.datasets.values().flat_map(BlockIndex::iter)
    }
}

/// The current snapshot for readers, and the clock for pins.
#[derive(Debug)]
pub(crate) struct SnapshotCell {
    current: ArcSwap<Snapshot>,
    /// Measures how long chunks are pinned.
    pub(crate) clock: Clock,
}

impl SnapshotCell {
    pub(crate) fn new(snapshot: Snapshot, clock: Clock) -> SnapshotCell {
        SnapshotCell { current: ArcSwap::from_pointee(snapshot), clock }
    }

    /// Returns the chunk for a block, and pins it.
    pub(crate) fn find(&self, dataset_id: &DatasetId, block: u64) -> Option<ChunkRef> {
        // The guard keeps the snapshot alive, and with it the chunk, until the chunk is pinned.
        let snapshot = self.current.load();
        snapshot.find(dataset_id, block).map(|ready_chunk| ChunkRef::pin(ready_chunk, &self.clock))
    }

    /// See [`Snapshot::find_range`].
    pub(crate) fn find_range(&self, dataset_id: &DatasetId, range: Range<u64>) -> RangeView {
        self.load().find_range(dataset_id, range, &self.clock)
    }

    /// Returns the current snapshot for longer use. While it exists, removed chunks stay on disk.
    pub(crate) fn load(&self) -> Arc<Snapshot> {
        self.current.load_full()
    }

    /// Replaces the current snapshot. The catalogue's lock serializes the callers.
    pub(crate) fn publish(&self, snapshot: Snapshot) {
        self.current.store(Arc::new(snapshot));
    }
}

#[cfg(test)]
#[path = "../../tests/unit/snapshot.rs"]
mod tests;
