//! The eviction policy, a scan-resistant LRU, and the estimate of the disk space that an entry uses.
//!
//! An *entry* is the cache file of one version of an object, and is filled in *blocks* of 32 KiB. A block is *hot* if
//! several queries have read it recently, and *cold* otherwise. When the cache is full, it calls [`victims`].

use std::collections::HashMap;
use std::sync::Weak;

use crate::entry::{Entry, HEADER_BYTES, QUERY_GAP_S, Usage, table_bytes};
use crate::hot_blocks::HotBlocks;
use crate::sizes::BLOCK_BYTES;
use crate::verified::VerifiedBlocks;

/// The allocation unit of common file systems.
pub(crate) const PAGE_BYTES: u64 = 4096;

/// The overhead of a file: its inode and its directory entry.
const FILE_OVERHEAD_BYTES: u64 = 256 + 128;

/// Returns the maximum disk space of an entry that has `cached_bytes` of an object of this size.
pub(crate) fn disk_usage_of(size: u64, cached_bytes: u64) -> u64 {
    // The file is sparse, so each cached block allocates at most one page of the checksum table.
    let checksum_table_bytes = table_bytes(size).min(cached_bytes.div_ceil(BLOCK_BYTES) * PAGE_BYTES);
    FILE_OVERHEAD_BYTES + HEADER_BYTES + checksum_table_bytes + cached_bytes.next_multiple_of(PAGE_BYTES)
}

/// What the cache's index knows about an entry, whether it is open or not.
#[derive(Debug)]
pub(crate) struct EntryInfo {
    /// The hash of the store and key, which all versions of an object share.
    pub(crate) object: u64,
    pub(crate) usage: Usage,
    /// The size of the object.
    pub(crate) size: u64,
    /// How many of the object's bytes are cached.
    pub(crate) bytes: u64,
    /// The open file, while anyone holds it.
    pub(crate) entry: Weak<Entry>,
    pub(crate) verified: VerifiedBlocks,
    pub(crate) blocks: HotBlocks,
}

impl EntryInfo {
    pub(crate) fn disk_usage(&self) -> u64 {
        disk_usage_of(self.size, self.bytes)
    }

    /// Returns true while a response uses the entry. One reference does not count, because a `Version` keeps its
    /// entry open between requests.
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

/// Selects the entries to evict so that `bytes_to_free` become free. `used_bytes` is the disk space of all entries.
///
/// The order is:
///
/// 1. Superseded versions: a later query has read another version of the same object.
/// 2. Entries that only one query has read.
/// 3. All others.
///
/// Each group goes in LRU order. The most recently used hot blocks always stay, up to three quarters of the cache, so
/// a large scan only evicts itself and other scans. An entry that is being sent stays, because removing it would free
/// nothing.
pub(crate) fn victims<'a>(
    entries: impl Iterator<Item = (&'a String, &'a EntryInfo)>,
    bytes_to_free: u64,
    used_bytes: u64,
    now_s: u64,
) -> Vec<(String, Eviction)> {
    let mut entries: Vec<_> = entries.filter(|(_, info)| !info.is_being_sent()).collect();
    let mut last_use_by_object: HashMap<u64, u64> = HashMap::new();
    for (_, info) in &entries {
        let last_s = last_use_by_object.entry(info.object).or_default();
        *last_s = info.usage.last_s.max(*last_s);
    }
    let is_current = |info: &EntryInfo| {
        last_use_by_object.get(&info.object).is_none_or(|last_s| info.usage.last_s + QUERY_GAP_S > *last_s)
    };
    entries.sort_by_cached_key(|(name, info)| {
        (is_current(info), info.usage.times > 1, info.usage.last_s, *name)
    });

    // Visit the most valuable entries first, so that their hot blocks get the allowance. The first victim ends up
    // last in `candidates`.
    let mut hot_allowance_bytes = used_bytes.saturating_sub(bytes_to_free) / 4 * 3;
    let mut candidates = Vec::new();
    for (name, info) in entries.into_iter().rev() {
        let hot_bytes = (info.blocks.hot(now_s).count() as u64 * BLOCK_BYTES).min(info.bytes);
        let hot_disk_bytes = disk_usage_of(info.size, hot_bytes);
        if hot_bytes == 0 || hot_disk_bytes > hot_allowance_bytes || !is_current(info) {
            candidates.push((name, Eviction::Whole, info.disk_usage()));
            continue;
        }
        hot_allowance_bytes -= hot_disk_bytes;
        // Keeping the hot blocks means copying them, which is only worthwhile if a quarter of the entry is freed.
        if 4 * (info.bytes - hot_bytes) >= info.bytes {
            candidates.push((name, Eviction::ColdBlocks, info.disk_usage() - hot_disk_bytes));
        }
    }

    let mut freed_bytes = 0;
    let mut victims = Vec::new();
    while freed_bytes < bytes_to_free
        && let Some((name, eviction, disk_bytes)) = candidates.pop()
    {
        freed_bytes += disk_bytes;
        victims.push((name.clone(), eviction));
    }
    victims
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::usage_after_read;

    fn entry(object: u64, name: &str, last_s: u64, times: u64) -> (String, EntryInfo) {
        let info = EntryInfo {
            object,
            usage: Usage { last_s, times },
            size: 10,
            bytes: 10,
            entry: Weak::new(),
            verified: VerifiedBlocks::default(),
            blocks: HotBlocks::default(),
        };
        (name.to_owned(), info)
    }

    /// Returns the entries that are evicted to free this many tenths of an entry's disk space.
    fn gone(entries: &[(String, EntryInfo)], tenths: u64) -> Vec<String> {
        let entries = entries.iter().map(|(name, info)| (name, info));
        victims(entries, tenths * disk_usage_of(10, 10) / 10, 1 << 20, 100)
            .into_iter()
            .map(|(name, _)| name)
            .collect()
    }

    #[test]
    fn requests_of_one_query_count_once() {
        let first = usage_after_read(Usage::default(), 100).unwrap();
        assert_eq!(first, Usage { last_s: 100, times: 1 });
        assert_eq!(usage_after_read(first, 109), None);
        assert_eq!(usage_after_read(first, 110), Some(Usage { last_s: 110, times: 2 }));
        assert_eq!(
            usage_after_read(first, 50),
            Some(Usage { last_s: 50, times: 2 }),
            "the clock was set back"
        );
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
