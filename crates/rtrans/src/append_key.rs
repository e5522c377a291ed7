//! Idempotency keys, by which a caller recognises the retry of an append. The log stores the keys of recent appends
//! with their records. A key may belong to a *series*: the numbered appends of one producer, as in Kafka's idempotent
//! producer.

use crate::ids::TransId;

/// An idempotency key: identifies an append, so that a retry can be recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendKey {
    /// The caller's key, or a digest of it.
    pub key: [u8; 16],
    /// A digest of the appended records, to detect reuse of the key for different records.
    pub digest: u32,
}

/// The suffix and the digest that distinguish the key of a series from all other keys.
const SERIES_MARK: [u8; 2] = *b"sq";
const SERIES_DIGEST: u32 = u32::from_le_bytes(*b"SEQ1");

impl AppendKey {
    /// Returns the key of one append in a series, such as a producer's batch with a sequence number.
    ///
    /// The log retains the last eight appends of each series. These have a separate capacity, so they evict no other
    /// key, and a busy series does not evict a quiet one.
    pub fn in_series(series: u64, number: [u8; 6]) -> AppendKey {
        let mut key = [0; 16];
        let parts = series.to_le_bytes().into_iter().chain(number).chain(SERIES_MARK);
        key.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
        AppendKey { key, digest: SERIES_DIGEST }
    }

    /// Returns the arguments of [`AppendKey::in_series`], or `None` if the key is not part of a series.
    pub fn series(&self) -> Option<(u64, [u8; 6])> {
        let series_and_number =
            self.key.strip_suffix(&SERIES_MARK).filter(|_| self.digest == SERIES_DIGEST)?;
        let (series, number) = series_and_number.split_first_chunk()?;
        Some((u64::from_le_bytes(*series), number.try_into().ok()?))
    }
}

/// An append that had an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedAppend {
    /// The idempotency key.
    pub key: AppendKey,
    /// The id of the append's first record.
    pub first: TransId,
    /// The number of records in the append.
    pub count: u32,
}
