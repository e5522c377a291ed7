//! `KeyMap`: the last record of each key among those that one merge takes from the log. Pure.

use std::collections::HashMap;

use rtrans::TransId;
use sha2::{Digest, Sha256};

use crate::base::segment::TopicRecord;

/// A key with its partition. Among a billion keys, two have the same digest with a probability of 10^-11.
type KeyDigest = [u8; 12];

/// The memory of a bucket of `HashMap`: an entry and a control byte. It fills seven eighths of a power of two.
const BUCKET_BYTES: usize = size_of::<(KeyDigest, u32)>() + 1;

#[derive(Debug, Default)]
pub(crate) struct KeyMap {
    /// The ids are counted from this one.
    origin: u64,
    last: HashMap<KeyDigest, u32>,
}

impl KeyMap {
    /// Returns the memory of a map for `records` records, or of the largest one within `bytes_max`.
    pub(crate) fn bytes_for(records: u64, bytes_max: usize) -> usize {
        let buckets_max = 1_usize << (bytes_max / BUCKET_BYTES).max(8).ilog2();
        let records = usize::try_from(records).unwrap_or(usize::MAX).min(buckets_max);
        (records * 8 / 7 + 8).next_power_of_two().min(buckets_max) * BUCKET_BYTES
    }

    /// Allocates a map of `bytes` for the records from `first` on. It never grows.
    pub(crate) fn new(first: TransId, bytes: usize) -> KeyMap {
        KeyMap { origin: first.get(), last: HashMap::with_capacity(bytes / BUCKET_BYTES / 8 * 7) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    /// Notes the next record. Returns false if the map is full, so that the merge must end before that record.
    pub(crate) fn add(&mut self, next: &TopicRecord<'_>) -> bool {
        let Ok(index) = u32::try_from(next.record.id.get() - self.origin) else { return false };
        let Some(digest) = digest_of(next) else { return true };
        if let Some(last) = self.last.get_mut(&digest) {
            *last = index;
            return true;
        }
        let has_room = self.last.len() < self.last.capacity();
        if has_room {
            self.last.insert(digest, index);
        }
        has_room
    }

    /// Returns whether a later record has the same key. A record without a key is never superseded.
    pub(super) fn supersedes(&self, earlier: &TopicRecord<'_>) -> bool {
        let last =
            if self.is_empty() { None } else { digest_of(earlier).and_then(|key| self.last.get(&key)) };
        last.is_some_and(|index| self.origin + u64::from(*index) > earlier.record.id.get())
    }
}

fn digest_of(record: &TopicRecord<'_>) -> Option<KeyDigest> {
    let key = record.envelope()?.key?;
    Sha256::new()
        .chain_update(record.partition.to_le_bytes())
        .chain_update(key)
        .finalize()
        .first_chunk()
        .copied()
}
