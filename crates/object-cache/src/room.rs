//! The eviction policy, a scan-resistant LRU, and the disk space that entries use.

use std::collections::HashMap;
use std::sync::Weak;

use crate::entry::{Entry, HEADER_BYTES, QUERY_S, Use, table_bytes};
use crate::hot_blocks::HotBlocks;
use crate::sizes::BLOCK_BYTES;
use crate::verified::Verified;

/// The allocation unit of common file systems.
pub(crate) const PAGE_BYTES: u64 = 4096;

/// The overhead of a file: its inode and its directory entry.
const NAME_BYTES: u64 = 256 + 128;

/// Returns the maximum disk space of an entry that has `cached` bytes of an object of this size.
pub(crate) fn room_of(size: u64, held: u64) -> u64 {
    let table = table_bytes(size).min(held.div_ceil(BLOCK_BYTES) * PAGE_BYTES);
    NAME_BYTES + HEADER_BYTES + table + held.next_multiple_of(PAGE_BYTES)
}

/// What the cache's index knows about an entry, whether it is open or not.
#[derive(Debug)]
pub(crate) struct Held {
    /// The hash of the store and key, which all versions of an object share.
    pub(crate) object: u64,
    pub(crate) usage: Use,
    /// The size of the object.
    pub(crate) size: u64,
    /// How many of the object's bytes are cached.
    pub(crate) bytes: u64,
    pub(crate) entry: Weak<Entry>,
    pub(crate) verified: Verified,
    pub(crate) blocks: HotBlocks,
}

impl Held {
    pub(crate) fn room(&self) -> u64 {
        room_of(self.size, self.bytes)
    }

    /// Returns true while a response uses the entry. Otherwise at most its `Version` holds a reference.
    fn is_being_sent(&self) -> bool {
        self.entry.strong_count() > 1
    }
}

/// How much of an entry is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eviction {
    Whole,
    /// The hot blocks stay.
    ColdBlocks,
}

/// Selects the entries to evict so that `bytes` become free. `used_bytes` is the disk space of all entries.
///
/// Superseded versions go first: those after which another version of the object was read. Then follow the entries
/// that only one query has read, and then all others. Each group goes in LRU order. The most recently used hot blocks
/// always stay, up to three quarters of the cache, so a large scan only evicts itself and other scans. An entry that
/// is being sent stays, because removing it would free nothing.
pub(crate) fn victims<'a>(
    entries: impl Iterator<Item = (&'a String, &'a Held)>,
    bytes: u64,
    room: u64,
    now_s: u64,
) -> Vec<(String, Eviction)> {
    let mut entries: Vec<_> = entries.filter(|(_, held)| !held.is_being_sent()).collect();
    let mut newest: HashMap<u64, u64> = HashMap::new();
    for (_, held) in &entries {
        let last_s = newest.entry(held.object).or_default();
        *last_s = held.usage.last_s.max(*last_s);
    }
    let is_current =
        |held: &Held| newest.get(&held.object).is_none_or(|last_s| held.usage.last_s + QUERY_S > *last_s);
    entries.sort_by_cached_key(|(name, held)| {
        (is_current(held), held.usage.times > 1, held.usage.last_s, *name)
    });

    let mut protectable = room.saturating_sub(bytes) / 4 * 3;
    let mut candidates = Vec::new();
    for (name, held) in entries.into_iter().rev() {
        let hot_bytes = (held.blocks.hot(now_s).count() as u64 * BLOCK_BYTES).min(held.bytes);
        let hot_room = room_of(held.size, hot_bytes);
        if hot_bytes == 0 || hot_room > protectable || !is_current(held) {
            candidates.push((name, Eviction::Whole, held.room()));
            continue;
        }
        protectable -= hot_room;
        // Keeping the hot blocks means copying them, which is only worthwhile if a quarter of the entry is freed.
        if 4 * (held.bytes - hot_bytes) >= held.bytes {
            candidates.push((name, Eviction::ColdBlocks, held.room() - hot_room));
        }
    }

    let mut freed = 0;
    let mut victims = Vec::new();
    while freed < bytes
        && let Some((name, eviction, room)) = candidates.pop()
    {
        freed += room;
        victims.push((name.clone(), eviction));
    }
    victims
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::used;

    fn entry(object: u64, name: &str, last_s: u64, times: u64) -> (String, Held) {
        let held = Held {
            object,
            usage: Use { last_s, times },
            size: 10,
            bytes: 10,
            entry: Weak::new(),
            verified: Verified::default(),
            blocks: HotBlocks::default(),
        };
        (name.to_owned(), held)
    }

    /// Returns the entries that go for the room of this many tenths of an entry.
    fn gone(entries: &[(String, Held)], tenths: u64) -> Vec<String> {
        let entries = entries.iter().map(|(name, held)| (name, held));
        victims(entries, tenths * room_of(10, 10) / 10, 1 << 20, 100)
            .into_iter()
            .map(|(name, _)| name)
            .collect()
    }

    #[test]
    fn requests_of_one_query_count_once() {
        let first = used(Use::default(), 100).unwrap();
        assert_eq!(first, Use { last_s: 100, times: 1 });
        assert_eq!(used(first, 109), None);
        assert_eq!(used(first, 110), Some(Use { last_s: 110, times: 2 }));
        assert_eq!(used(first, 50), Some(Use { last_s: 50, times: 2 }), "the clock was set back");
    }

    #[test]
    fn a_scan_drives_out_what_was_read_once_and_not_what_was_read_again() {
        let entries = [
            entry(1, "again", 1, 2),
            entry(2, "scan", 9, 1),
            entry(3, "older scan", 8, 1),
            entry(4, "often", 5, 7),
        ];
        let gone = |bytes| gone(&entries, bytes);
        assert_eq!(gone(0), Vec::<String>::new());
        assert_eq!(gone(11), ["older scan", "scan"]);
        assert_eq!(gone(25), ["older scan", "scan", "again"]);
    }

    #[test]
    fn a_version_that_was_replaced_goes_first_however_often_it_was_read() {
        let entries = [
            entry(1, "old", 70, 9),
            entry(1, "before", 91, 3),
            entry(1, "now", 100, 1),
            entry(2, "scan", 60, 1),
        ];
        assert_eq!(gone(&entries, 35), ["old", "scan", "now", "before"], "a query may read `before`");
    }
}
