//! Takes the files of dead chunks out of the cache, so that erased and expired values do not stay there.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use chunk_store::chunk_folder;
use object_cache::{Cache, CachedStore};
use object_store::path::Path;
use sealer::Objects;
use streams::TableCopies;
use tokio::task::spawn_blocking;

use crate::server::peers::layered_store::AnyStore;

/// How often the cache is compared with a bucket. That takes one list for each dataset with files in the cache.
const COMPARE_EVERY: Duration = Duration::from_hours(1);

/// The copies that this daemon has of the tables of its own streams.
#[derive(Debug)]
pub(super) struct OwnCopies {
    pub(super) objects: Objects,
    /// With the name under which it knows the store. `None` if engines read the store's files in place.
    pub(super) cache: Option<(Cache, String)>,
    pub(super) store: Option<CachedStore>,
}

impl TableCopies for OwnCopies {
    fn forget(&self, folder: &str, age_max: Duration) -> io::Result<()> {
        self.objects.sweep_folder(folder, age_max);
        let prefix = format!("{folder}/");
        self.cache
            .iter()
            .try_for_each(|(cache, store)| cache.remove_where(store, |key| key.starts_with(&prefix)))
    }

    fn close_files(&self) {
        if let Some(store) = &self.store {
            store.close_files();
        }
    }
}

/// Removes the cached chunks that a bucket no longer has, whichever process has removed them. It never ends.
pub(super) async fn keep_comparing(cache: Cache, name: String, store: AnyStore) {
    loop {
        tokio::time::sleep(COMPARE_EVERY).await;
        let _tried_again = compare(&cache, &name, &store).await;
    }
}

async fn compare(cache: &Cache, name: &str, store: &AnyStore) -> io::Result<()> {
    let (own, own_name) = (cache.clone(), name.to_owned());
    let cached = spawn_blocking(move || {
        let mut by_dataset: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let note = |key: &str| {
            if let Some((folder, (above, _))) =
                chunk_folder(key).and_then(|own| Some((own, own.rsplit_once('/')?)))
            {
                by_dataset.entry(above.to_owned()).or_default().insert(folder.to_owned());
            }
            false
        };
        own.remove_where(&own_name, note).map(|()| by_dataset)
    });
    let mut gone = BTreeSet::new();
    for (above, mut folders) in cached.await?? {
        for there in store
            .list_with_delimiter(Some(&Path::parse(above).map_err(io::Error::other)?))
            .await?
            .common_prefixes
        {
            folders.remove(there.as_ref());
        }
        gone.append(&mut folders);
    }
    let (cache, name) = (cache.clone(), name.to_owned());
    spawn_blocking(move || {
        cache.remove_where(&name, |key| chunk_folder(key).is_some_and(|folder| gone.contains(folder)))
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
        let (dir, store): (_, AnyStore) = (tempfile::tempdir().unwrap(), Arc::new(InMemory::new()));
        let cache = Cache::open(dir.path(), CacheOptions::default()).unwrap();
        let keys = [
            "t/chunks/0-1-0123456789abcdef-e1/a.parquet",
            "t/chunks/2-3-0123456789abcdef/a.parquet",
            "t/other",
        ];
        let mut left = BTreeSet::new();
        crate::process::runtime::runtime().unwrap().block_on(async {
            let cached = CachedStore::new(&cache, "bucket", Arc::clone(&store));
            for key in keys.map(Path::from) {
                store.put(&key, vec![7; 100].into()).await.unwrap();
                cached.get(&key).await.unwrap().bytes().await.unwrap();
            }
            for key in [keys[0], keys[2]] {
                store.delete(&key.into()).await.unwrap();
            }
            compare(&cache, "bucket", &store).await.unwrap();
        });
        cache.remove_where("bucket", |key| !left.insert(key.to_owned())).unwrap();
        assert!(left.iter().eq(&keys[1..]), "{left:?}");
    }
}
