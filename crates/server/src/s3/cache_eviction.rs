//! Keeps the caches in step with the tables: new chunks fill the bucket cache, and deleted ones are evicted, so that
//! erased and expired rows do not remain there.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use chunk_store::chunk_folder;
use futures_util::TryStreamExt;
use object_cache::{Cache, CachedStore};
use object_store::path::Path;
use sealer::Objects;
use streams::TableCache;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::aggregate_cache::AggregateCache;
use crate::chunks::peers::layered_store::AnyStore;

/// How often the bucket cache is checked for chunks that were deleted from their bucket. Each check costs one LIST per
/// dataset that has cached files.
const EVICTION_INTERVAL: Duration = Duration::from_hours(1);

/// The cache shares its disk with the logs, and does not give space back when they grow. So sealing fills it only while
/// the disk has as much to spare as the cache has taken, plus this.
const FILL_SPARE_BYTES_MIN: u64 = 1 << 30;

/// A sealer waits this long for the cache, plus a second for each few megabytes, and then reads from the bucket
/// directly.
const FILL_TIMEOUT_MIN: Duration = Duration::from_secs(5);
const FILL_BYTES_PER_SECOND: u64 = 4 << 20;

/// This server's cached copies of its streams' table files.
#[derive(Debug)]
pub(super) struct CachedTableFiles {
    pub(super) objects: Objects,
    /// The bucket cache, and the store's name in it. `None` if the store is a directory, which is read in place.
    pub(super) cache: Option<(Cache, String)>,
    pub(super) store: Option<CachedStore>,
    pub(super) aggregates: AggregateCache,
    pub(super) runtime: Handle,
}

impl TableCache for CachedTableFiles {
    fn evict(&self, folder: &str, age_max: Duration) -> io::Result<()> {
        self.objects.sweep_folder(folder, age_max);
        self.aggregates.evict(folder);
        let prefix = format!("{folder}/");
        match &self.cache {
            Some((cache, store)) => cache.remove_where(store, |key| key.starts_with(&prefix)),
            None => Ok(()),
        }
    }

    fn close_files(&self) {
        if let Some(store) = &self.store {
            store.close_files();
        }
    }

    fn fill(&self, key: &str, bytes: u64) -> Option<String> {
        let (cache, _) = self.cache.as_ref()?;
        if !cache.has_free(cache.counters().disk_bytes + bytes + FILL_SPARE_BYTES_MIN) {
            return None;
        }
        let store = self.store.clone()?;
        let path = Path::parse(key).ok()?;
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let task = self.runtime.spawn(async move { sender.send(read_back(&store, &path).await.ok()) });
        let digest =
            receiver.recv_timeout(FILL_TIMEOUT_MIN + Duration::from_secs(bytes / FILL_BYTES_PER_SECOND));
        task.abort();
        digest.ok()?
    }
}

async fn read_back(store: &CachedStore, path: &Path) -> object_store::Result<String> {
    let mut pieces = store.read_back(path).await?.into_stream();
    let mut hasher = blake3::Hasher::new();
    while let Some(piece) = pieces.try_next().await? {
        hasher.update(&piece);
    }
    Ok(hasher.finalize().to_string())
}

/// Periodically evicts the cached chunks that no longer exist in the bucket, whichever process deleted them. Never
/// returns.
pub(super) async fn eviction_loop(cache: Cache, name: String, store: AnyStore) {
    loop {
        tokio::time::sleep(EVICTION_INTERVAL).await;
        let _tried_again = evict_deleted_chunks(&cache, &name, &store).await;
    }
}

async fn evict_deleted_chunks(cache: &Cache, name: &str, store: &AnyStore) -> io::Result<()> {
    let scanned_cache = cache.clone();
    let scanned_name = name.to_owned();
    let cached = spawn_blocking(move || {
        let mut by_dataset: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        // `remove_where` is used only to enumerate the cached keys: this predicate always returns false, so nothing is
        // removed.
        let collect = |key: &str| {
            if let Some(folder) = chunk_folder(key)
                && let Some((parent, _)) = folder.rsplit_once('/')
            {
                by_dataset.entry(parent.to_owned()).or_default().insert(folder.to_owned());
            }
            false
        };
        scanned_cache.remove_where(&scanned_name, collect)?;
        io::Result::Ok(by_dataset)
    });

    let mut deleted = BTreeSet::new();
    for (parent, mut folders) in cached.await?? {
        let parent = Path::parse(parent).map_err(io::Error::other)?;
        for existing in store.list_with_delimiter(Some(&parent)).await?.common_prefixes {
            folders.remove(existing.as_ref());
        }
        deleted.append(&mut folders);
    }

    let cache = cache.clone();
    let name = name.to_owned();
    spawn_blocking(move || {
        cache.remove_where(&name, |key| chunk_folder(key).is_some_and(|folder| deleted.contains(folder)))
    })
    .await?
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use object_cache::{CacheOptions, CachedStore};
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    #[test]
    fn only_the_chunks_that_the_bucket_has_lost_leave_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let store: AnyStore = Arc::new(InMemory::new());
        let cache = Cache::open(dir.path(), CacheOptions::default()).unwrap();
        let keys = [
            "t/chunks/0-1-0123456789abcdef-e1/a.parquet",
            "t/chunks/2-3-0123456789abcdef/a.parquet",
            "t/other",
        ];
        let mut left = BTreeSet::new();
        cli::process::runtime::current_thread_runtime().unwrap().block_on(async {
            let cached = CachedStore::new(&cache, "bucket", Arc::clone(&store));
            for key in keys.map(Path::from) {
                store.put(&key, vec![7; 100].into()).await.unwrap();
                cached.get(&key).await.unwrap().bytes().await.unwrap();
            }
            for key in [keys[0], keys[2]] {
                store.delete(&key.into()).await.unwrap();
            }
            evict_deleted_chunks(&cache, "bucket", &store).await.unwrap();
        });
        cache.remove_where("bucket", |key| !left.insert(key.to_owned())).unwrap();
        assert!(left.iter().eq(&keys[1..]), "{left:?}");
    }
}
