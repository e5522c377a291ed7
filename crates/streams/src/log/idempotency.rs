//! Deduplication of appends by idempotency key: a retry with the same key is stored only once.
//!
//! For deduplication by producer sequence number, see `producers`.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use budget::{Budget, Room};
use rtrans::{AppendKey, KeyedAppend, Level, TransId};
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::log::append::Appended;

/// The range for the number of keys cached per log. The minimum is the number that the log itself persists across
/// restarts.
const KEYS: RangeInclusive<usize> = 1024..=100_000;

/// The approximate memory use of one cached key.
const KEY_BYTES: usize = 175;

/// The memory pools for deduplication state (idempotency keys and producers), shared by all logs of a process. Logs
/// that need more than the minimum number of keys get equal shares. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct KeyRoom {
    sharers: Arc<AtomicUsize>,
    keys: Room,
    pub(crate) producers: Room,
}

impl KeyRoom {
    pub(crate) fn of(budget: &Budget) -> KeyRoom {
        KeyRoom { sharers: Arc::default(), keys: budget.keys.clone(), producers: budget.clients.clone() }
    }
}

impl Default for KeyRoom {
    fn default() -> KeyRoom {
        KeyRoom::of(&Budget::default())
    }
}

/// The deduplication cache of one log: the outcome of each recent append, by idempotency key.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    known: HashMap<[u8; 16], Attempt>,
    /// The keys in insertion order, for FIFO eviction.
    order: VecDeque<[u8; 16]>,
    /// Set once the cache has outgrown the minimum number of keys.
    share: Option<Share>,
}

/// One log's share of the memory pool for keys. Dropping the quota enlarges the shares of the other logs.
#[derive(Debug)]
struct Share {
    pools: KeyRoom,
    reservation: budget::Share,
}

impl Share {
    fn of(pools: &KeyRoom) -> Share {
        pools.sharers.fetch_add(1, Ordering::Relaxed);
        Share { pools: pools.clone(), reservation: budget::Share::default() }
    }

    fn keys_max(&self) -> usize {
        let total = self.pools.keys.bytes() / KEY_BYTES;
        (total / self.pools.sharers.load(Ordering::Relaxed).max(1)).clamp(*KEYS.start(), *KEYS.end())
    }

    /// Resizes the reservation for `keys` keys, and returns how many the log may keep. The minimum number needs no
    /// reservation.
    fn fit(&mut self, keys: usize) -> usize {
        let wanted = keys.min(self.keys_max());
        let bytes = wanted.saturating_sub(*KEYS.start()) * KEY_BYTES;
        self.reservation.shrink(bytes);
        if self.pools.keys.try_grow(&mut self.reservation, bytes) {
            wanted
        } else {
            KEYS.start() + self.reservation.bytes() / KEY_BYTES
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.pools.sharers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Attempt {
    digest: u32,
    outcome: Arc<OnceCell<Appended>>,
}

impl Keys {
    /// Builds the cache from the keyed appends that the log has persisted.
    pub(crate) fn of_log(appends: impl IntoIterator<Item = KeyedAppend>) -> Keys {
        let mut keys = Keys::default();
        keys.add_from_log(appends);
        keys
    }

    /// Drops the keys of appends that a truncation removed in whole or in part. The cache is filtered rather than
    /// rebuilt, because `in_log` has only the newest keys.
    pub(crate) fn roll_back(&mut self, last_kept: Option<TransId>, in_log: Vec<KeyedAppend>) {
        let end = TransId::after(last_kept).get();
        let is_kept =
            |appended: &Appended| appended.first.is_none_or(|first| first.get() + appended.records <= end);
        self.known.retain(|_, attempt| attempt.outcome.get().is_some_and(is_kept));
        self.order.retain(|key| self.known.contains_key(key));
        self.add_from_log(in_log);
    }

    fn add_from_log(&mut self, appends: impl IntoIterator<Item = KeyedAppend>) {
        for append in appends.into_iter().filter(|append| append.key.series().is_none()) {
            // Records that were there when the log was opened are durable.
            let appended = Appended {
                first: Some(append.first),
                records: append.count.into(),
                reached: Level::Disk,
                offset: None,
            };
            self.put(append.key, Arc::new(OnceCell::new_with(Some(appended))));
        }
    }

    /// Returns the cell for the outcome of the append with this key. The cell is empty for a new key. Fails if the key
    /// was already used with different content.
    pub(crate) fn attempt(
        &mut self,
        key: AppendKey,
        pools: &KeyRoom,
    ) -> Result<Arc<OnceCell<Appended>>, Error> {
        if let Some(attempt) = self.known.get(&key.key) {
            if attempt.digest != key.digest {
                return Err(Error::KeyReused);
            }
            return Ok(Arc::clone(&attempt.outcome));
        }
        let outcome = Arc::new(OnceCell::new());
        self.put(key, Arc::clone(&outcome));
        if self.order.len() > *KEYS.start() {
            self.share.get_or_insert_with(|| Share::of(pools));
            self.fit();
        }
        Ok(outcome)
    }

    /// Evicts the oldest keys that exceed this log's quota. The quota shrinks as more logs share the pool.
    pub(crate) fn fit(&mut self) {
        let Some(quota) = &mut self.share else { return };
        let keys_max = quota.fit(self.order.len());
        for oldest in self.order.drain(..self.order.len().saturating_sub(keys_max)) {
            self.known.remove(&oldest);
        }
        if self.order.capacity() > 2 * (keys_max + 1) {
            self.known.shrink_to_fit();
            self.order.shrink_to_fit();
        }
    }

    fn put(&mut self, key: AppendKey, outcome: Arc<OnceCell<Appended>>) {
        if self.known.insert(key.key, Attempt { digest: key.digest, outcome }).is_none() {
            self.order.push_back(key.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::append::Append;

    fn append_key(key: &str, type_no: u32, body: &[u8]) -> AppendKey {
        Append { type_no, key: Some(key.to_owned()), ..Append::of(body.to_vec()) }.digests().unwrap()
    }

    #[test]
    fn a_key_stands_for_one_append() {
        let mut keys = Keys::default();
        let pools = KeyRoom::default();
        let key = |key: &str, body: &[u8]| append_key(key, 1, body);
        let first = keys.attempt(key("k", b"a"), &pools).unwrap();
        assert!(Arc::ptr_eq(&first, &keys.attempt(key("k", b"a"), &pools).unwrap()));
        assert!(matches!(keys.attempt(key("k", b"b"), &pools), Err(Error::KeyReused)));
        assert!(keys.attempt(append_key("k", 2, b"a"), &pools).is_err());
        for number in 0..*KEYS.end() {
            keys.attempt(key(&number.to_string(), b"a"), &pools).unwrap();
        }
        assert!(!Arc::ptr_eq(&first, &keys.attempt(key("k", b"a"), &pools).unwrap()), "it was forgotten");
        assert_eq!(keys.known.len(), *KEYS.end());
    }

    #[test]
    fn all_logs_share_one_room_and_each_keeps_its_last_keys() {
        let pools = KeyRoom::default();
        let mut all = Vec::new();
        let key = |number: u128| AppendKey { key: number.to_le_bytes(), digest: 0 };
        for _ in 0..8 {
            let mut keys = Keys::default();
            (0..60_000).for_each(|number| drop(keys.attempt(key(number), &pools)));
            all.push(keys);
        }
        // A log reaches its quota only after the others have released their excess.
        all.iter_mut().for_each(Keys::fit);
        for keys in &mut all {
            (60_000..120_000).for_each(|number| drop(keys.attempt(key(number), &pools)));
        }
        assert_eq!(all.iter().map(|keys| keys.known.len()).sum::<usize>(), 400_000);
        assert!(pools.keys.reserved_bytes() > 390_000 * KEY_BYTES);
        assert!(all.iter().all(|keys| keys.known.contains_key(&key(119_999).key)));
        all.truncate(1);
        assert_eq!(all[0].share.as_ref().unwrap().keys_max(), *KEYS.end());
    }

    #[test]
    fn an_append_of_an_earlier_process_is_known() {
        let key = append_key("k", 1, b"a");
        let mut keys = Keys::of_log([KeyedAppend { key, first: TransId::FIRST, count: 2 }]);
        let outcome = keys.attempt(key, &KeyRoom::default()).unwrap();
        assert_eq!(
            outcome.get().map(|appended| (appended.first, appended.records)),
            Some((Some(TransId::FIRST), 2))
        );
    }
}
