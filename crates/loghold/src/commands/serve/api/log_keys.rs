//! The idempotency keys of appends. An append that is sent again with its key is in the log only once.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use rtrans::{AppendKey, KeyedAppend, Level};
use sha2::{Digest, Sha256};
use tokio::sync::OnceCell;

use crate::commands::serve::api::log::AppendRequest;
use crate::commands::serve::api::reply::Problem;
use crate::protocol::Appended;

/// How many outcomes this process remembers. The log itself keeps the last thousand keys for the next
/// process.
const KEYS_MAX: usize = 100_000;

/// The outcomes of appends, by key.
#[derive(Debug, Default)]
pub(super) struct Keys {
    known: HashMap<[u8; 16], Attempt>,
    /// The oldest key first.
    order: VecDeque<[u8; 16]>,
}

#[derive(Debug)]
struct Attempt {
    digest: u32,
    outcome: Arc<OnceCell<Appended>>,
}

/// Returns the digests of the key and of the appended content, as the log stores them.
pub(super) fn append_key(key: &str, appending: &AppendRequest) -> AppendKey {
    let key = Sha256::digest(key.as_bytes());
    let content = Sha256::new()
        .chain_update(appending.type_no.to_le_bytes())
        .chain_update([appending.form as u8])
        .chain_update(&appending.body)
        .finalize();
    // Both digests are longer than what is taken from them.
    AppendKey {
        key: key.first_chunk().copied().unwrap_or_default(),
        digest: u32::from_le_bytes(content.first_chunk().copied().unwrap_or_default()),
    }
}

impl Keys {
    /// Returns the keys of the appends that are already in the log.
    pub(super) fn of_log(appends: impl IntoIterator<Item = KeyedAppend>) -> Keys {
        let mut keys = Keys::default();
        for append in appends {
            let appended = Appended {
                first: Some(append.first.get()),
                records: append.count.into(),
                // Records that were there when the log was opened are durable.
                durability: Level::Disk.name().into(),
            };
            keys.put(append.key, Arc::new(OnceCell::new_with(Some(appended))));
        }
        keys
    }

    /// Returns the outcome of the append with this key. For a new key it is still empty. Fails if the key was
    /// used for other content.
    pub(super) fn attempt(&mut self, key: AppendKey) -> Result<Arc<OnceCell<Appended>>, Problem> {
        if let Some(attempt) = self.known.get(&key.key) {
            let is_same = attempt.digest == key.digest;
            return is_same
                .then(|| Arc::clone(&attempt.outcome))
                .ok_or_else(|| Problem::new("key_reused", "another append had this key"));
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
    use bytes::Bytes;
    use rtrans::TransId;

    use super::*;
    use crate::commands::serve::api::log::Form;

    fn appending(type_no: u32, body: &[u8]) -> AppendRequest {
        let body = Bytes::copy_from_slice(body);
        AppendRequest { type_no, level: Level::Disk, behind: None, form: Form::Whole, key: None, body }
    }

    #[test]
    fn a_key_stands_for_one_append() {
        let mut keys = Keys::default();
        let key = |key: &str, body: &[u8]| append_key(key, &appending(1, body));
        let first = keys.attempt(key("k", b"a")).unwrap();
        assert!(Arc::ptr_eq(&first, &keys.attempt(key("k", b"a")).unwrap()));
        assert_eq!(keys.attempt(key("k", b"b")).unwrap_err().code, "key_reused");
        assert!(keys.attempt(append_key("k", &appending(2, b"a"))).is_err());
        for number in 0..KEYS_MAX {
            keys.attempt(key(&number.to_string(), b"a")).unwrap();
        }
        assert!(!Arc::ptr_eq(&first, &keys.attempt(key("k", b"a")).unwrap()), "it was forgotten");
        assert_eq!(keys.known.len(), KEYS_MAX);
    }

    #[test]
    fn an_append_of_an_earlier_process_is_known() {
        let key = append_key("k", &appending(1, b"a"));
        let mut keys = Keys::of_log([KeyedAppend { key, first: TransId::FIRST, count: 2 }]);
        let outcome = keys.attempt(key).unwrap();
        assert_eq!(outcome.get().map(|appended| (appended.first, appended.records)), Some((Some(1), 2)));
    }
}
