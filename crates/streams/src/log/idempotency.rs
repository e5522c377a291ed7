//! Deduplication of appends by idempotency key: a retry with the same key is stored only once.
//!
//! For deduplication by producer sequence number, see `producers`.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use budget::{Budget, MemoryPool};
use rtrans::{AppendKey, KeyedAppend, Level, TransId};
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::log::append::Appended;

/// The lower and upper limit on the idempotency keys cached per log. The lower one is the number that the log itself
/// persists across restarts.
const CACHED_KEYS: RangeInclusive<usize> = 1024..=100_000;

/// The approximate memory use of one cached key.
const KEY_BYTES: usize = 175;

/// The memory pools for deduplication state (idempotency keys and producers), shared by all logs of a process. Logs
/// that need more than the minimum number of keys get equal shares. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct DedupPools {
    quota_count: Arc<AtomicUsize>,
    keys: MemoryPool,
    pub(crate) producers: MemoryPool,
}

impl DedupPools {
    pub(crate) fn from_budget(budget: &Budget) -> DedupPools {
        DedupPools {
            quota_count: Arc::default(),
            keys: budget.keys.clone(),
            producers: budget.clients.clone(),
        }
    }
}

impl Default for DedupPools {
    fn default() -> DedupPools {
        DedupPools::from_budget(&Budget::default())
    }
}

/// The deduplication cache of one log: the outcome of each recent append, by idempotency key.
#[derive(Debug, Default)]
pub(crate) struct IdempotencyCache {
    entries: HashMap<[u8; 16], CachedAppend>,
    /// The keys in insertion order, for FIFO eviction.
    order: VecDeque<[u8; 16]>,
    /// The log's share of the process-wide key pool. Set once the cache has outgrown the minimum that every log may
    /// keep.
    quota: Option<KeyQuota>,
}

/// One log's share of the memory pool for keys. Dropping the quota enlarges the shares of the other logs.
#[derive(Debug)]
struct KeyQuota {
    pools: DedupPools,
    reservation: budget::Reservation,
}

impl KeyQuota {
    fn new(pools: &DedupPools) -> KeyQuota {
        pools.quota_count.fetch_add(1, Ordering::Relaxed);
        KeyQuota { pools: pools.clone(), reservation: budget::Reservation::default() }
    }

    fn keys_max(&self) -> usize {
        let total = self.pools.keys.capacity_bytes() / KEY_BYTES;
        (total / self.pools.quota_count.load(Ordering::Relaxed).max(1))
            .clamp(*CACHED_KEYS.start(), *CACHED_KEYS.end())
    }

    /// Resizes this log's memory reservation to `keys` idempotency keys, and returns how many it may keep. The minimum
    /// that every log may keep needs no reservation.
    fn resize(&mut self, keys: usize) -> usize {
        let wanted = keys.min(self.keys_max());
        let bytes = wanted.saturating_sub(*CACHED_KEYS.start()) * KEY_BYTES;
        self.reservation.shrink(bytes);
        if self.pools.keys.try_grow(&mut self.reservation, bytes) {
            wanted
        } else {
            CACHED_KEYS.start() + self.reservation.bytes() / KEY_BYTES
        }
    }
}

impl Drop for KeyQuota {
    fn drop(&mut self) {
        self.pools.quota_count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct CachedAppend {
    digest: u32,
    outcome: Arc<OnceCell<Appended>>,
}

impl IdempotencyCache {
    /// Builds the cache from the keyed appends that the log has persisted.
    pub(crate) fn from_log(appends: impl IntoIterator<Item = KeyedAppend>) -> IdempotencyCache {
        let mut keys = IdempotencyCache::default();
        keys.add_from_log(appends);
        keys
    }

    /// Drops the idempotency keys of appends that a truncation removed in whole or in part. The cache is filtered
    /// rather than rebuilt from `in_log`, the keys that the log has persisted, because those are only the newest.
    pub(crate) fn roll_back(&mut self, last_kept: Option<TransId>, in_log: Vec<KeyedAppend>) {
        let end = TransId::after(last_kept).get();
        let is_kept =
            |appended: &Appended| appended.first.is_none_or(|first| first.get() + appended.records <= end);
        self.entries.retain(|_, attempt| attempt.outcome.get().is_some_and(is_kept));
        self.order.retain(|key| self.entries.contains_key(key));
        self.add_from_log(in_log);
    }

    fn add_from_log(&mut self, appends: impl IntoIterator<Item = KeyedAppend>) {
        for append in appends.into_iter().filter(|append| append.key.series().is_none()) {
            // Appends whose idempotency keys are read back from the log count as durable.
            let appended = Appended {
                first: Some(append.first),
                records: append.count.into(),
                durability: Level::Disk,
                offset: None,
            };
            self.insert(append.key, Arc::new(OnceCell::new_with(Some(appended))));
        }
    }

    /// Returns the cell in which an append and its retries share their outcome, by idempotency key. The cell is empty
    /// for a new key. Fails if the key was already used with different content.
    pub(crate) fn get_or_insert(
        &mut self,
        key: AppendKey,
        pools: &DedupPools,
    ) -> Result<Arc<OnceCell<Appended>>, Error> {
        if let Some(attempt) = self.entries.get(&key.key) {
            if attempt.digest != key.digest {
                return Err(Error::KeyReused);
            }
            return Ok(Arc::clone(&attempt.outcome));
        }
        let outcome = Arc::new(OnceCell::new());
        self.insert(key, Arc::clone(&outcome));
        if self.order.len() > *CACHED_KEYS.start() {
            self.quota.get_or_insert_with(|| KeyQuota::new(pools));
            self.evict_excess();
        }
        Ok(outcome)
    }

    /// Evicts the oldest keys that exceed this log's quota. The quota shrinks as more logs share the pool.
    pub(crate) fn evict_excess(&mut self) {
        let Some(quota) = &mut self.quota else { return };
        let keys_max = quota.resize(self.order.len());
        for oldest in self.order.drain(..self.order.len().saturating_sub(keys_max)) {
            self.entries.remove(&oldest);
        }
        if self.order.capacity() > 2 * (keys_max + 1) {
            self.entries.shrink_to_fit();
            self.order.shrink_to_fit();
        }
    }

    fn insert(&mut self, key: AppendKey, outcome: Arc<OnceCell<Appended>>) {
        if self.entries.insert(key.key, CachedAppend { digest: key.digest, outcome }).is_none() {
            self.order.push_back(key.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::log::append::Append;

    fn append_key(key: &str, type_no: u32, body: &[u8]) -> AppendKey {
        Append { type_no, key: Some(key.to_owned()), ..Append::new(body.to_vec()) }.append_key().unwrap()
    }

    #[test]
    fn a_key_stands_for_one_append() {
        let mut keys = IdempotencyCache::default();
        let pools = DedupPools::default();
        let key = |key: &str, body: &[u8]| append_key(key, 1, body);
        let first = keys.get_or_insert(key("k", b"a"), &pools).unwrap();
        assert!(Arc::ptr_eq(&first, &keys.get_or_insert(key("k", b"a"), &pools).unwrap()));
        assert_matches!(keys.get_or_insert(key("k", b"b"), &pools), Err(Error::KeyReused));
        assert!(keys.get_or_insert(append_key("k", 2, b"a"), &pools).is_err());
        for number in 0..*CACHED_KEYS.end() {
            keys.get_or_insert(key(&number.to_string(), b"a"), &pools).unwrap();
        }
        assert!(
            !Arc::ptr_eq(&first, &keys.get_or_insert(key("k", b"a"), &pools).unwrap()),
            "it was forgotten"
        );
        assert_eq!(keys.entries.len(), *CACHED_KEYS.end());
    }

    #[test]
    fn all_logs_share_one_pool_and_each_keeps_its_last_keys() {
        let pools = DedupPools::default();
        let mut all = Vec::new();
        let key = |number: u128| AppendKey { key: number.to_le_bytes(), digest: 0 };
        for _ in 0..8 {
            let mut keys = IdempotencyCache::default();
            (0..60_000).for_each(|number| drop(keys.get_or_insert(key(number), &pools)));
            all.push(keys);
        }
        // The caches that were filled first hold more than an equal share of the memory pool. Evict their excess keys,
        // so that the other caches can grow to their share.
        all.iter_mut().for_each(IdempotencyCache::evict_excess);
        for keys in &mut all {
            (60_000..120_000).for_each(|number| drop(keys.get_or_insert(key(number), &pools)));
        }
        assert_eq!(all.iter().map(|keys| keys.entries.len()).sum::<usize>(), 400_000);
        assert!(pools.keys.reserved_bytes() > 390_000 * KEY_BYTES);
        assert!(all.iter().all(|keys| keys.entries.contains_key(&key(119_999).key)));
        all.truncate(1);
        assert_eq!(all[0].quota.as_ref().unwrap().keys_max(), *CACHED_KEYS.end());
    }

    #[test]
    fn an_append_of_an_earlier_process_is_known() {
        let key = append_key("k", 1, b"a");
        let mut keys = IdempotencyCache::from_log([KeyedAppend { key, first: TransId::FIRST, count: 2 }]);
        let outcome = keys.get_or_insert(key, &DedupPools::default()).unwrap();
        assert_eq!(
            outcome.get().map(|appended| (appended.first, appended.records)),
            Some((Some(TransId::FIRST), 2))
        );
    }
}
