//! The idempotency keys of appends. An append that is sent again with its key is in the log only once.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use rtrans::{AppendKey, KeyedAppend, Level};
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::log::append::Appended;

/// How many outcomes this process remembers. The log itself keeps the last thousand keys for the next
/// process.
const KEYS_MAX: usize = 100_000;

/// The outcomes of appends, by key.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    known: HashMap<[u8; 16], Attempt>,
    /// The oldest key first.
    order: VecDeque<[u8; 16]>,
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
        for append in appends {
            // Records that were there when the log was opened are durable.
            let appended =
                Appended { first: Some(append.first), records: append.count.into(), reached: Level::Disk };
            keys.put(append.key, Arc::new(OnceCell::new_with(Some(appended))));
        }
        keys
    }

    /// Returns the outcome of the append with this key. For a new key it is still empty. Fails if the key was
    /// used for other content.
    pub(crate) fn attempt(&mut self, key: AppendKey) -> Result<Arc<OnceCell<Appended>>, Error> {
        if let Some(attempt) = self.known.get(&key.key) {
            let is_same = attempt.digest == key.digest;
            return is_same.then(|| Arc::clone(&attempt.outcome)).ok_or(Error::KeyReused);
        }
        let outcome = Arc::new(OnceCell::new());
        self.put(key, Arc::clone(&outcome));
        Ok(outcome)
    }

    fn put(&mut self, key: AppendKey, outcome: Arc<OnceCell<Appended>>) {
        if self.order.len() == KEYS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        if self.known.insert(key.key, Attempt { digest: key.digest, outcome }).is_none() {
            self.order.push_back(key.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use rtrans::TransId;

    use super::*;
    use crate::log::append::Append;

    fn append_key(key: &str, type_no: u32, body: &[u8]) -> AppendKey {
        Append { type_no, key: Some(key.to_owned()), ..Append::of(body.to_vec()) }.digests().unwrap()
    }

    #[test]
    fn a_key_stands_for_one_append() {
        let mut keys = Keys::default();
        let key = |key: &str, body: &[u8]| append_key(key, 1, body);
        let first = keys.attempt(key("k", b"a")).unwrap();
        assert!(Arc::ptr_eq(&first, &keys.attempt(key("k", b"a")).unwrap()));
        assert!(matches!(keys.attempt(key("k", b"b")), Err(Error::KeyReused)));
        assert!(keys.attempt(append_key("k", 2, b"a")).is_err());
        for number in 0..KEYS_MAX {
            keys.attempt(key(&number.to_string(), b"a")).unwrap();
        }
        assert!(!Arc::ptr_eq(&first, &keys.attempt(key("k", b"a")).unwrap()), "it was forgotten");
        assert_eq!(keys.known.len(), KEYS_MAX);
    }

    #[test]
    fn an_append_of_an_earlier_process_is_known() {
        let key = append_key("k", 1, b"a");
        let mut keys = Keys::of_log([KeyedAppend { key, first: TransId::FIRST, count: 2 }]);
        let outcome = keys.attempt(key).unwrap();
        assert_eq!(
            outcome.get().map(|appended| (appended.first, appended.records)),
            Some((Some(TransId::FIRST), 2))
        );
    }
}
