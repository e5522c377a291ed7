//! A read-through disk cache for any [`ObjectStore`](object_store::ObjectStore). This is Loghold's bucket cache.
//!
//! ```
//! use std::sync::Arc;
//!
//! use object_cache::{Cache, CacheOptions, CachedStore};
//! use object_store::memory::InMemory;
//! use object_store::{ObjectStoreExt, path::Path};
//!
//! # let home = tempfile::tempdir()?;
//! # let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
//! # runtime.block_on(async {
//! let bucket = Arc::new(InMemory::new());
//! bucket.put(&Path::from("a.parquet"), "rows".into()).await?;
//!
//! let cache = Cache::open(home.path(), CacheOptions::default())?;
//! let store = CachedStore::new(&cache, "memory://bucket", bucket);
//! for _ in 0..2 {
//!     assert_eq!(store.get(&Path::from("a.parquet")).await?.bytes().await?, "rows");
//! }
//! assert_eq!(cache.counters().source_bytes, 4);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! | Where | What |
//! |---|---|
//! | [`Cache`] | one directory with a size limit, for any number of stores |
//! | [`CachedStore`] | a store that is read through the cache |
//! | [`Copies`], [`LocalCopy`] | local files that already contain objects, and that the cache does not manage |
//!
//! **Consistency.** A request gets the version that the store has, or had at most [`FRESH`] ago. A program that writes
//! through the same [`CachedStore`] reads its own writes. A request that is marked as [`Immutable`] gets the cached
//! version without revalidation.
//!
//! **Replaced objects.** A Parquet reader fetches the footer, and then the ranges that it lists. If the object is replaced
//! in between, the cache serves the earlier version for up to ten minutes, but only to a request that must mean it:
//!
//! - it names that version in `if_match`, or
//! - it reads a range of a deleted object, or
//! - its range matches only the earlier Parquet footer.
//!
//! If the ranges of a version that is being read also match the new version, new readers wait for up to three seconds.
//! Bytes of an earlier version that are not cached are lost, and their reader gets `Error::Precondition`.
//!
//! **Integrity.** Objects are cached in blocks of 32 KiB. Each block has a checksum, which is verified at every read,
//! unless the reader passes the bytes straight to a socket. A corrupt block is fetched again. Nothing is synced: after
//! a power failure, a block that did not reach the disk counts as missing.

mod buffers;
mod cache;
mod copy;
mod entry;
mod eviction;
mod fetches;
mod history;
mod hot_blocks;
mod immutable;
mod journal;
mod object_table;
mod part_bounds;
mod range_reader;
mod request_queues;
mod sizes;
mod source;
mod store;
mod verified;
mod version;

/// The types of other crates that occur in this one's signatures.
pub use {
    buckets::Outage,
    host::{Disk, File},
    object_store,
};

pub use cache::{Cache, CacheOptions, Counters};
pub use copy::{Copies, LocalCopy};
pub use history::{FRESH, QUIET};
pub use immutable::Immutable;
pub use journal::VERSION_TIME_MAX;
pub use store::CachedStore;
