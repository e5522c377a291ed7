//! Prepares a version before a reader that begins can see it: fetches its bytes, and delays it if it cannot
//! be distinguished from the previous one.

use std::sync::Arc;
use std::time::Duration;

use buckets::Reader;
use futures_util::stream::StreamExt;
use object_store::{ObjectMeta, ObjectStoreExt, Result};

use crate::reading::{VersionCopy, is_lost, read};
use crate::store::CachedStore;
use crate::versions::{QUIET, Version};

/// How long a request waits for the bytes of a new version, and how many newer versions are tried.
const PREFETCH_TIME_MAX: Duration = Duration::from_secs(2);
const PREFETCH_TRIES_MAX: usize = 4;

impl CachedStore {
    /// Records a version for a reader that begins. The reader has to wait if this version is about to replace
    /// one that looks the same.
    pub(super) async fn record_in_turn(&self, meta: ObjectMeta, asked: Duration) -> Arc<Version> {
        let lookalikes = self.versions().unseen_lookalikes(&meta, self.now());
        for lookalike in lookalikes {
            // After a restart it is not known yet how much of it is here.
            self.copy(&lookalike).await;
        }
        let version = self.record(meta.clone(), asked);
        let pause = self.versions().pause(&meta.location, self.now());
        let Some(pause) = pause else { return version };
        tokio::time::sleep(pause).await;
        self.record(meta, self.now())
    }

    /// Returns true if an object was written a moment ago, and may soon be written again. The store's clock
    /// may differ a little.
    pub(super) fn is_new(&self, meta: &ObjectMeta) -> bool {
        let age = self.cache.shared.clock.wall().duration_since(meta.last_modified.into());
        age.unwrap_or_else(|ahead| ahead.duration()) < QUIET
    }

    /// Fetches a new version of a small object before any reader can see it. Returns this version, or a newer
    /// one if it was replaced in the meantime. The time for this is limited.
    pub(super) async fn prefetch(&self, mut meta: ObjectMeta, is_new: bool) -> ObjectMeta {
        for _ in 0..PREFETCH_TRIES_MAX {
            if !self.versions().is_to_prefetch(&meta, is_new, self.now()) {
                break;
            }
            let fetched = tokio::time::timeout(PREFETCH_TIME_MAX, self.fetch(meta.clone())).await;
            if !fetched.is_ok_and(|fetched| fetched.is_err_and(|error| is_lost(&error))) {
                break;
            }
            // The object was replaced in the meantime.
            let Ok(newer) = self.store.head(&meta.location).await else { break };
            meta = newer;
        }
        meta
    }

    /// Reads all of a version into the cache.
    async fn fetch(&self, meta: ObjectMeta) -> Result<()> {
        let size = meta.size;
        let version = Arc::new(Version::new(meta));
        let copy = self.copy(&version).await;
        // Without a place to keep the bytes, fetching them would be useless.
        if copy.is_whole() || matches!(copy, VersionCopy::Nowhere) {
            return Ok(());
        }
        let mut bytes =
            read(&self.cache, &self.store, (&version, copy), 0..size, None, &Reader::default()).await;
        while let Some(piece) = bytes.next().await {
            drop(piece?);
        }
        Ok(())
    }
}
