//! `ById`: finds the catalogue's ready (downloaded and visible) chunks by id. There may be a million of them, so this
//! hash map is built to use little memory.

use std::hash::{BuildHasher, RandomState};
use std::mem;
use std::sync::Arc;

use hashbrown::HashTable;

use crate::catalogue::chunk_ref::ReadyChunk;
use crate::data_chunk::ChunkId;

/// The multiplier of Fibonacci hashing: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The ready chunks by id.
///
/// A hash table doubles when it is full, and is then half empty. To save memory, chunks that do not fit into the main
/// table go into an overflow table, which begins small. When both are full and have the same size, they are merged. A
/// chunk takes at most 14 bytes this way, instead of 20 in a single table. With frequent removals it can take up to 21,
/// because tombstones occupy slots until the next growth.
#[derive(Debug)]
pub(crate) struct ById {
    /// Grows only when `overflow` is merged into it.
    main: HashTable<Arc<ReadyChunk>>,
    /// Chunks that do not fit into `main`.
    overflow: HashTable<Arc<ReadyChunk>>,
    seed: u64,
}

impl Default for ById {
    fn default() -> ById {
        ById { main: HashTable::new(), overflow: HashTable::new(), seed: RandomState::new().hash_one(0) }
    }
}

impl ById {
    /// Reserves space for this many chunks, so that the tables need not grow step by step. They must be
    /// empty.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.main = HashTable::with_capacity(count);
        // If more than an eighth of the table would stay empty, halve it, and leave the rest to `overflow`.
        if self.main.capacity() / 8 * 7 > count {
            self.main = HashTable::with_capacity(self.main.capacity() / 2);
        }
        self.overflow = HashTable::with_capacity(count.saturating_sub(self.main.capacity()));
    }

    /// Adds a chunk. Its id must not be in the tables yet.
    pub(crate) fn insert(&mut self, ready_chunk: Arc<ReadyChunk>) {
        let seed = self.seed;
        let id_hash = hash(seed, &ready_chunk.id);
        let rehash = |ready_chunk: &Arc<ReadyChunk>| hash(seed, &ready_chunk.id);
        let is_full = |table: &HashTable<_>| table.len() == table.capacity();
        if is_full(&self.main) && is_full(&self.overflow) && self.overflow.capacity() >= self.main.capacity()
        {
            // This reserves exactly enough: with space for one more, the table would be half empty.
            self.main.reserve(self.overflow.len(), rehash);
            for ready_chunk in mem::take(&mut self.overflow) {
                self.main.insert_unique(rehash(&ready_chunk), ready_chunk, rehash);
            }
        }
        let table = if is_full(&self.main) { &mut self.overflow } else { &mut self.main };
        table.insert_unique(id_hash, ready_chunk, rehash);
    }

    pub(crate) fn remove(&mut self, id: &ChunkId) -> Option<Arc<ReadyChunk>> {
        let id_hash = hash(self.seed, id);
        let has_id = |ready_chunk: &Arc<ReadyChunk>| ready_chunk.id == *id;
        let entry = match self.main.find_entry(id_hash, has_id) {
            Ok(entry) => entry,
            Err(_) => self.overflow.find_entry(id_hash, has_id).ok()?,
        };
        Some(entry.remove().0)
    }

    pub(crate) fn get(&self, id: &ChunkId) -> Option<&Arc<ReadyChunk>> {
        let id_hash = hash(self.seed, id);
        let has_id = |ready_chunk: &Arc<ReadyChunk>| ready_chunk.id == *id;
        self.main.find(id_hash, has_id).or_else(|| self.overflow.find(id_hash, has_id))
    }

    /// Returns all chunks, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<ReadyChunk>> {
        self.main.iter().chain(&self.overflow)
    }

    pub(crate) fn len(&self) -> usize {
        self.main.len() + self.overflow.len()
    }
}

/// Hashes the whole id with a seeded multiply-xor, which is many times faster than the standard hash.
///
/// Most ids are hashes already. But an attacker may choose them, for instance so that they share most of
/// their bytes. Therefore every byte counts, and because of the seed an attacker cannot predict which ids
/// collide.
fn hash(seed: u64, id: &ChunkId) -> u64 {
    id.as_chunks::<8>().0.iter().fold(seed, |state, word| {
        let word = state ^ u64::from_le_bytes(*word);
        let product = u128::from(word) * u128::from(MULTIPLIER);
        word.wrapping_mul(MULTIPLIER) ^ u64::try_from(product >> 64).unwrap_or_default()
    })
}

#[cfg(test)]
#[path = "../../tests/unit/by_id.rs"]
mod tests;
