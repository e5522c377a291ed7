//! `AggregateCache`: the partial aggregates of immutable files, so that a repeated query pays only for new rows.
//!
//! The engine computes the entries and their keys. They are kept here because an idle engine exits. An entry is a pure
//! function of its key, so none becomes stale: an erasure, a drop or a pin makes new files, which have other keys.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use host::locked;

/// The memory of an entry besides its bytes and its URL: its key, and its share of a hash table that has just grown.
const ENTRY_OVERHEAD_BYTES: usize = 256;

pub(crate) type CacheKey = [u8; 32];

/// Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct AggregateCache {
    bytes_max: usize,
    state: Arc<Mutex<State>>,
}

/// Two generations approximate LRU: when the young one has half of the memory, it replaces the old one. A hit moves an
/// entry to the young one.
#[derive(Debug, Default)]
struct State {
    young: Generation,
    old: Generation,
    evictions: Evictions,
}

#[derive(Debug, Default)]
struct Generation {
    entries: HashMap<CacheKey, Entry>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    /// The URL of the file.
    url: String,
    aggregates: Bytes,
}

/// How often [`AggregateCache::evict`] has been called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Evictions(u64);

impl AggregateCache {
    pub(crate) fn new(bytes_max: u64) -> AggregateCache {
        AggregateCache { bytes_max: usize::try_from(bytes_max).unwrap_or(usize::MAX), state: Arc::default() }
    }

    pub(crate) fn get(&self, key: &CacheKey) -> Option<Bytes> {
        let mut state = locked(&self.state);
        let entry = state.young.remove(key).or_else(|| state.old.remove(key))?;
        let aggregates = entry.aggregates.clone();
        state.insert(*key, entry, self.bytes_max);
        Some(aggregates)
    }

    /// Adds an entry, unless there has been an eviction since its query began. It might have erased values then.
    pub(crate) fn insert(&self, key: CacheKey, url: String, aggregates: &[u8], at_start: Evictions) {
        let entry = Entry { url, aggregates: Bytes::copy_from_slice(aggregates) };
        let mut state = locked(&self.state);
        if state.evictions == at_start {
            state.young.remove(&key);
            state.insert(key, entry, self.bytes_max);
        }
    }

    /// Removes the entries of the files below a folder, so that erased values do not stay in memory.
    pub(crate) fn evict(&self, folder: &str) {
        let folder = format!("/{folder}/");
        let State { young, old, evictions } = &mut *locked(&self.state);
        evictions.0 += 1;
        for generation in [young, old] {
            generation.entries.retain(|_, entry| !entry.url.contains(&folder));
            generation.bytes = generation.entries.values().map(Entry::bytes).sum();
        }
    }

    pub(crate) fn evictions(&self) -> Evictions {
        locked(&self.state).evictions
    }

    pub(crate) fn bytes(&self) -> u64 {
        let state = locked(&self.state);
        (state.young.bytes + state.old.bytes) as u64
    }
}

impl State {
    fn insert(&mut self, key: CacheKey, entry: Entry, bytes_max: usize) {
        if self.young.bytes + entry.bytes() > bytes_max / 2 {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.bytes += entry.bytes();
        self.young.entries.insert(key, entry);
    }
}

impl Generation {
    fn remove(&mut self, key: &CacheKey) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.bytes -= entry.bytes();
        Some(entry)
    }
}

impl Entry {
    fn bytes(&self) -> usize {
        self.url.len() + self.aggregates.len() + ENTRY_OVERHEAD_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_in_use_stays_while_others_pass_through_a_bounded_cache() {
        let cache = AggregateCache::new(10_000);
        for number in 0..=u8::MAX {
            cache.insert([number; 32], String::new(), &[number; 500], cache.evictions());
            assert_eq!(cache.get(&[0; 32]).unwrap(), vec![0; 500]);
            assert!(cache.bytes() <= 10_000);
        }
        assert_eq!(cache.get(&[1; 32]), None);
    }

    #[test]
    fn an_eviction_removes_its_folder_and_keeps_running_queries_from_adding_to_it() {
        let cache = AggregateCache::new(10_000);
        let at_start = cache.evictions();
        cache.insert([1; 32], "s3://b/n/a/1".to_owned(), b"erased", at_start);
        cache.insert([2; 32], "s3://b/n/ab/1".to_owned(), b"other", at_start);
        cache.evict("n/a");
        cache.insert([3; 32], "s3://b/n/a/2".to_owned(), b"erased", at_start);
        assert_eq!([1, 2, 3].map(|key| cache.get(&[key; 32]).is_some()), [false, true, false]);
    }
}
