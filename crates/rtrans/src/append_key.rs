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
