//! The key by which an append is recognised when it is sent again.

use crate::ids::TransId;

/// Identifies an append, so that it is recognised when it is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendKey {
    /// The caller's key, or a digest of it.
    pub key: [u8; 16],
    /// A digest of the appended records, which detects another append with the same key.
    pub digest: u32,
}

/// These tell the key of a series from every other one.
const SERIES_MARK: [u8; 2] = *b"sq";
const SERIES_DIGEST: u32 = u32::from_le_bytes(*b"SEQ1");

impl AppendKey {
    /// Returns the key of one append in a series, such as a batch of a sender that numbers its batches.
    ///
    /// The log remembers the last eight appends of each series. They have room of their own, so they push out no
    /// other key, and a busy series pushes out no quiet one.
    pub fn in_series(series: u64, number: [u8; 6]) -> AppendKey {
        let mut key = [0; 16];
        let parts = series.to_le_bytes().into_iter().chain(number).chain(SERIES_MARK);
        key.iter_mut().zip(parts).for_each(|(byte, part)| *byte = part);
        AppendKey { key, digest: SERIES_DIGEST }
    }

    /// Returns what [`AppendKey::in_series`] was given. `None` for every other key.
    pub fn series(&self) -> Option<(u64, [u8; 6])> {
        let marked = self.key.strip_suffix(&SERIES_MARK).filter(|_| self.digest == SERIES_DIGEST)?;
        let (series, number) = marked.split_first_chunk()?;
        Some((u64::from_le_bytes(*series), number.try_into().ok()?))
    }
}

/// An append that had a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedAppend {
    /// Its key.
    pub key: AppendKey,
    /// The id of its first record.
    pub first: TransId,
    /// How many records it had.
    pub count: u32,
}
