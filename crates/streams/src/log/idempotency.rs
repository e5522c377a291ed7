//! The idempotency keys of appends. An append that is sent again with its key is in the log only once.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use budget::{Budget, Room};
use rtrans::{AppendKey, KeyedAppend, Level, TransId};
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::log::append::Appended;

/// How many keys of one log this process remembers: at least those that the log itself keeps for the next process.
const KEYS: RangeInclusive<usize> = 1024..=100_000;

/// The memory of one key.
const KEY_BYTES: usize = 175;

/// The room for keys and for producers that all logs of a process share. The logs that want more keys than the least get equal
/// parts. Cloning is cheap.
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

/// The outcomes of appends, by key.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    known: HashMap<[u8; 16], Attempt>,
    /// The oldest key first.
    order: VecDeque<[u8; 16]>,
    /// Set once it has more keys than the least.
    share: Option<Share>,
}

/// A log's claim to a part of the room. Dropping it gives the part to the others.
#[derive(Debug)]
struct Share(KeyRoom, budget::Share);

impl Share {
    fn of(room: &KeyRoom) -> Share {
        room.sharers.fetch_add(1, Ordering::Relaxed);
        Share(room.clone(), budget::Share::default())
    }

    fn keys_max(&self) -> usize {
        let all = self.0.keys.bytes() / KEY_BYTES;
        (all / self.0.sharers.load(Ordering::Relaxed).max(1)).clamp(*KEYS.start(), *KEYS.end())
    }

    /// Takes the memory for so many keys, and returns how many it may have. The least are not counted.
    fn fit(&mut self, keys: usize) -> usize {
        let (wanted, Share(room, memory)) = (keys.min(self.keys_max()), self);
        let bytes = wanted.saturating_sub(*KEYS.start()) * KEY_BYTES;
        memory.shrink(bytes);
        if room.keys.try_grow(memory, bytes) { wanted } else { KEYS.start() + memory.bytes() / KEY_BYTES }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.sharers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Attempt {
    digest: u32,
    outcome: Arc<OnceCell<Appended>>,
}

impl Keys {
    /// Returns the keys of the appends that are already in the log.
    pub(crate) fn of_log(appends: impl IntoIterator<Item = KeyedAppend>) -> Keys {
        let mut keys = Keys::default();
        keys.add_from_log(appends);
        keys
    }

    /// Forgets the keys whose appends a truncation has removed, in whole or in part. The log has only the newest keys.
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

    /// Returns the outcome of the append with this key. For a new key it is still empty. Fails if the key was
    /// used for other content.
    pub(crate) fn attempt(
        &mut self,
        key: AppendKey,
        room: &KeyRoom,
    ) -> Result<Arc<OnceCell<Appended>>, Error> {
        if let Some(attempt) = self.known.get(&key.key) {
            let is_same = attempt.digest == key.digest;
            return is_same.then(|| Arc::clone(&attempt.outcome)).ok_or(Error::KeyReused);
        }
        let outcome = Arc::new(OnceCell::new());
        self.put(key, Arc::clone(&outcome));
        if self.order.len() > *KEYS.start() {
            self.share.get_or_insert_with(|| Share::of(room));
            self.fit();
        }
        Ok(outcome)
    }

    /// Forgets the oldest keys beyond its part of the room. The part shrinks when other logs want one too.
    pub(crate) fn fit(&mut self) {
        let Some(keys_max) = self.share.as_mut().map(|share| share.fit(self.order.len())) else { return };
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
        let (mut keys, room) = (Keys::default(), KeyRoom::default());
        let key = |key: &str, body: &[u8]| append_key(key, 1, body);
        let first = keys.attempt(key("k", b"a"), &room).unwrap();
        assert!(Arc::ptr_eq(&first, &keys.attempt(key("k", b"a"), &room).unwrap()));
        assert!(matches!(keys.attempt(key("k", b"b"), &room), Err(Error::KeyReused)));
        assert!(keys.attempt(append_key("k", 2, b"a"), &room).is_err());
        for number in 0..*KEYS.end() {
            keys.attempt(key(&number.to_string(), b"a"), &room).unwrap();
        }
        assert!(!Arc::ptr_eq(&first, &keys.attempt(key("k", b"a"), &room).unwrap()), "it was forgotten");
        assert_eq!(keys.known.len(), *KEYS.end());
    }

    #[test]
    fn all_logs_share_one_room_and_each_keeps_its_last_keys() {
        let (room, mut all) = (KeyRoom::default(), Vec::new());
        let key = |number: u128| AppendKey { key: number.to_le_bytes(), digest: 0 };
        for _ in 0..8 {
            let mut keys = Keys::default();
            (0..60_000).for_each(|number| drop(keys.attempt(key(number), &room)));
            all.push(keys);
        }
        // Each log has got its part only when the others have given back what they had beyond theirs.
        all.iter_mut().for_each(Keys::fit);
        for keys in &mut all {
            (60_000..120_000).for_each(|number| drop(keys.attempt(key(number), &room)));
        }
        assert_eq!(all.iter().map(|keys| keys.known.len()).sum::<usize>(), 400_000);
        assert!(room.keys.reserved_bytes() > 390_000 * KEY_BYTES);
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
