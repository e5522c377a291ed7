//! Evicts the files of deleted chunks from the bucket cache, so that erased and expired rows do not remain there.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use chunk_store::chunk_folder;
use object_cache::{Cache, CachedStore};
use object_store::path::Path;
use sealer::Objects;
use streams::TableCache;
use tokio::task::spawn_blocking;

use crate::server::chunks::peers::layered_store::AnyStore;

/// How often the bucket cache is checked for chunks that were deleted from their bucket. Each check costs one LIST per
/// dataset that has cached files.
const EVICTION_INTERVAL: Duration = Duration::from_hours(1);

/// This server's cached copies of its streams' table files.
#[derive(Debug)]
pub(super) struct CachedTableFiles {
    pub(super) objects: Objects,
    /// The bucket cache, and the store's name in it. `None` if the store is a directory, which is read in place.
    pub(super) cache: Option<(Cache, String)>,
    pub(super) store: Option<CachedStore>,
}

impl TableCache for CachedTableFiles {
    fn evict(&self, folder: &str, age_max: Duration) -> io::Result<()> {
        self.objects.sweep_folder(folder, age_max);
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
        crate::process::runtime::current_thread_runtime().unwrap().block_on(async {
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
