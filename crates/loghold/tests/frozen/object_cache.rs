//! The public items of `object-cache`, as a program uses them that depends on no other crate. None of its types
//! can be built or matched in full.

use std::sync::Arc;
use std::time::Duration;

use ::object_cache::object_store::memory::InMemory;
use ::object_cache::object_store::path::Path;
use ::object_cache::object_store::{ObjectMeta, ObjectStoreExt};
use ::object_cache::{
    Cache, CacheOptions, CachedStore, Copies, Counters, Disk, FRESH, LocalCopy, Outage, QUIET,
    VERSION_TIME_MAX,
};

/// A directory that has a copy of each object.
#[derive(Debug)]
struct Directory(Disk);

impl Copies for Directory {
    fn find(&self, meta: &ObjectMeta) -> Option<LocalCopy> {
        Some(LocalCopy::new(self.0.open_file(meta.location.as_ref().as_ref()).ok()?, ()))
    }

    fn meta(&self, _: &Path) -> Option<ObjectMeta> {
        None
    }
}

#[tokio::test]
async fn a_program_reads_through_a_cache_with_copies() {
    let home = tempfile::tempdir().unwrap();
    let copies = Disk::open(&home.path().join("copies")).unwrap();
    copies.publish_file("a".as_ref(), b"rows").unwrap();
    let bucket = Arc::new(InMemory::new());
    bucket.put(&Path::from("a"), "rows".into()).await.unwrap();

    let mut options = CacheOptions::default();
    options.bytes_max = 1 << 20;
    options.free_bytes_min = 0;
    let cache = Cache::open(&home.path().join("cache"), options).unwrap();
    let store = CachedStore::new(&cache, "memory://bucket", bucket)
        .with_copies(Arc::new(Directory(copies)))
        .with_outage(Arc::new(Outage::remembering(Duration::from_mins(1))));
    assert_eq!(store.get(&Path::from("a")).await.unwrap().bytes().await.unwrap(), "rows");
    let Counters { source_bytes, local_bytes, held_bytes, .. } = cache.counters();
    assert_eq!((source_bytes, local_bytes, held_bytes), (0, 4, 0));
    assert!(!store.outage().is_away());
    assert!(store.copies_only().get(&Path::from("b")).await.is_err());
    assert_eq!([FRESH, QUIET, VERSION_TIME_MAX].map(|time| time.as_secs()), [2, 10, 24 * 3600]);
}
