//! `Immutable`: marks a request for an object that never changes, such as a file of a sealed chunk. The cache then
//! need not *revalidate* it, that is, check with the store whether it was replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// An extension of [`GetOptions`](object_store::GetOptions) which says that the object is content-addressed.
///
/// Once the cache knows a version, it does not revalidate it, so cached bytes cost no request. They are served even
/// after the object was deleted or repaired, until [`CachedStore::revalidate`](crate::CachedStore::revalidate).
#[derive(Clone, Debug, Default)]
pub struct Immutable {
    downloaded_bytes: Arc<AtomicU64>,
}

impl Immutable {
    /// Returns how many bytes were downloaded for the requests with this value or one of its clones.
    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn count_download(&self, bytes: usize) {
        self.downloaded_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}
