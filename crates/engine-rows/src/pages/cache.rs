//! `PageCache`: the decoded pages of column chunks. It evicts the chunks that were used least recently.
//!
//! Entries never become stale, because files are immutable and their names are never reused: an erasure writes new ones.
//! All clients can share the cache, because a query learns only the names of the files that it is authorized to read.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use datafusion::arrow::array::ArrayRef;
use datafusion::execution::cache::lru_queue::LruQueue;

use crate::pages::decoder::Page;

/// The memory of an entry, and of each of its pages, besides their data.
const CHUNK_BYTES: usize = 500;
const PAGE_BYTES: usize = 100;

/// Names a column chunk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ChunkKey {
    /// The name of its file.
    pub file: Arc<str>,
    /// The index of its row group.
    pub group: usize,
    /// The index of its leaf column.
    pub column: usize,
}

/// What is known of a column chunk.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    /// The row after each data page. It is empty until that is known.
    pub(super) page_ends: Arc<[usize]>,
    pub(super) dictionary: Option<ArrayRef>,
    /// Has a slot for each data page. A page of ids is there only together with the dictionary.
    pub(super) pages: Vec<Option<Arc<Page>>>,
}

struct Entry {
    chunk: Chunk,
    bytes: usize,
    /// The last query that has used it.
    query: u64,
}

/// The cache of an engine, which runs one query at a time.
pub struct PageCache(Mutex<State>);

struct State {
    entries: LruQueue<ChunkKey, Entry>,
    bytes: usize,
    /// The part of `bytes` that the current query has used.
    current_bytes: usize,
    bytes_max: usize,
    query: u64,
}

impl Default for PageCache {
    fn default() -> PageCache {
        PageCache(Mutex::new(State {
            entries: LruQueue::new(),
            bytes: 0,
            current_bytes: 0,
            bytes_max: 0,
            query: 0,
        }))
    }
}

impl PageCache {
    /// Begins a query, which may fill the cache up to `bytes_max`.
    pub fn start_query(&self, bytes_max: usize) {
        let mut state = self.state();
        state.query += 1;
        state.current_bytes = 0;
        state.bytes_max = bytes_max;
    }

    /// Lowers the limit until the next query.
    pub fn shrink_to(&self, bytes_max: usize) {
        let mut state = self.state();
        state.bytes_max = state.bytes_max.min(bytes_max);
        state.evict();
    }

    pub(super) fn get(&self, key: &ChunkKey) -> Option<Chunk> {
        let mut state = self.state();
        let entry = state.take(key)?;
        let chunk = entry.chunk.clone();
        state.put(key.clone(), entry);
        Some(chunk)
    }

    /// Adds the dictionary of `chunk`, and one of its pages, if there is room. Returns whether there was.
    ///
    /// A query does not evict its own pages. If they do not fit, its next run at least finds the first of them.
    pub(super) fn add(&self, key: &ChunkKey, chunk: &Chunk, page: Option<(usize, &Arc<Page>)>) -> bool {
        let mut state = self.state();
        let mut entry = state.take(key).unwrap_or_else(|| {
            let pages = vec![None; chunk.pages.len()];
            let bytes = CHUNK_BYTES + pages.len() * PAGE_BYTES;
            Entry {
                chunk: Chunk { page_ends: Arc::clone(&chunk.page_ends), dictionary: None, pages },
                bytes,
                query: 0,
            }
        });

        let dictionary = chunk.dictionary.as_ref().filter(|_| entry.chunk.dictionary.is_none());
        let slot = page.and_then(|(index, page)| Some((entry.chunk.pages.get_mut(index)?, page)));
        let slot = slot.filter(|(slot, _)| slot.is_none());
        let added = dictionary.map_or(0, |it| it.get_array_memory_size())
            + slot.as_ref().map_or(0, |(_, it)| it.bytes());
        let fits = state.current_bytes + entry.bytes + added <= state.bytes_max;
        if fits {
            if let Some((slot, page)) = slot {
                *slot = Some(Arc::clone(page));
            }
            entry.chunk.dictionary = entry.chunk.dictionary.take().or_else(|| dictionary.cloned());
            entry.bytes += added;
        }

        if state.current_bytes + entry.bytes <= state.bytes_max {
            state.put(key.clone(), entry);
            state.evict();
        }
        fits
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn take(&mut self, key: &ChunkKey) -> Option<Entry> {
        self.entries.remove(key).inspect(|entry| self.subtract(entry))
    }

    fn put(&mut self, key: ChunkKey, entry: Entry) {
        self.bytes += entry.bytes;
        self.current_bytes += entry.bytes;
        self.entries.put(key, Entry { query: self.query, ..entry });
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((_, oldest)) = self.entries.pop()
        {
            self.subtract(&oldest);
        }
    }

    fn subtract(&mut self, entry: &Entry) {
        self.bytes -= entry.bytes;
        if entry.query == self.query {
            self.current_bytes -= entry.bytes;
        }
    }
}

impl fmt::Debug for PageCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PageCache").field("bytes", &self.state().bytes).finish_non_exhaustive()
    }
}
